# SPDX-License-Identifier: GPL-2.0-or-later
"""K1 to K5 with lock=local. test_keeper.py has the longer tests of a crash."""
import errno
import fcntl
import os
import signal
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

import test_reload
from harness.wait import wait_until
from kept import SERVED, _kept, _stoppable, _unmounted, ending, open_files, read  # noqa: F401
from test_checkpoints import Guest, Vm, is_one_instant, with_chains
from test_reload import BLOCK, STOPPING, Writer, make_disks
from test_watch import scrape
from vhds import MIB, opened, refuses, run, vhd, view


def sleeps(keeper):
    return "(csv-keeper) S" in read(keeper, "stat")


# Safety rules: K1
def test_keeper_is_replaced_and_ends_with_the_mount(kept):
    for number in (signal.SIGKILL, signal.SIGTERM):
        with ending(keeper := kept.keeper()):
            os.kill(keeper, number)
    keeper = kept.keeper()
    assert "csvfs" not in read(keeper, "comm") + read(keeper, "cmdline")
    assert str(kept.volume.image) not in open_files(keeper).values()
    (kept.mnt / "file").write_text("unflushed")
    kept.crash()
    assert kept.server() == keeper
    assert (kept.mnt / "file").read_text() == "unflushed"
    assert scrape(kept.volume)("csvfs_restarts_total") == 1
    with ending(kept.keeper()):
        kept.umount()


# Safety rules: K1
@pytest.mark.parametrize("first", ["keeper", "server"])
def test_keeper_takes_over_before_its_pid_is_stored(stoppable, first):
    """One of the two is killed. The other dies as soon as it has started the next keeper."""
    (stoppable.mnt / "file").write_text("unflushed")
    victim = getattr(stoppable, first)()
    stoppable.stop.write_text("KEEPER.spawned die")
    os.kill(victim, signal.SIGKILL)
    wait_until("a successor", lambda: SERVED in stoppable.log())
    assert not stoppable.stop.exists()
    assert (stoppable.mnt / "file").read_text() == "unflushed"
    stoppable.umount()


# Safety rules: K2
@pytest.mark.parametrize("bug", ["", "K2_ANSWERED_REPEATED"])
def test_answered_write_is_not_repeated(unmounted, bug):
    """csvfs stands still between the answer to the first overwrite and freeing its slot."""
    unmounted.mount(programs=STOPPING, CSV_BUG=bug)
    with opened(unmounted.mnt / "disk.img", os.O_RDWR | os.O_CREAT) as fd:
        unmounted.stop.write_text("WRITE.answered lie")  # only removes the file
        os.pwrite(fd, b"0" * BLOCK, 0)
        wait_until("the allocating write to pass the stop", lambda: not unmounted.stop.exists())
        unmounted.stop.write_text("WRITE.answered hold")
        os.pwrite(fd, b"1" * BLOCK, 0)
        wait_until("the stop", unmounted.held.exists)
        os.pwrite(fd, b"2" * BLOCK, 0)
        server = unmounted.server()
        for thread in os.listdir(f"/proc/{server}/task"):
            wait_until("the second write's slot to be freed", lambda: ") R " not in read(server, f"task/{thread}/stat"))
        unmounted.crash()
    unmounted.umount()
    unmounted.mount()
    assert (unmounted.mnt / "disk.img").read_bytes()[:1] == (b"1" if bug else b"2")


def test_interrupted_ftruncate_keeps_its_handle(stoppable):
    """A view can be resized only through a handle."""
    vhd("create", stoppable.mnt / "disk.vhdx", "--type", "dynamic", "--size", "64M", "--block-size", "1M")
    with opened(view(stoppable.mnt / "disk.vhdx")) as fd:
        stoppable.stop.write_text("SETATTR.decoded die")
        os.ftruncate(fd, 128 * MIB)
        assert not stoppable.stop.exists()
        assert os.fstat(fd).st_size == 128 * MIB
    stoppable.umount()


def test_interrupted_lock_of_a_writer_takes_the_lease(stoppable):
    """QEMU's lock on byte 201 alone gives the lease up, and its lock on byte 101 takes it again."""
    def mode():
        return vhd("info", stoppable.mnt / "base.img")["lease"]["mode"]

    def lock(byte):
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi", fcntl.F_RDLCK, 0, byte, 1, 0))

    with opened(stoppable.mnt / "base.img", os.O_RDWR | os.O_CREAT) as fd:
        lock(201)
        wait_until("the lease to go", lambda: mode() == "none")
        stoppable.stop.write_text("SETLK.noted die")
        lock(101)
        assert not stoppable.stop.exists()
        assert mode() == "exclusive"
    stoppable.umount()


each_scenario = pytest.mark.parametrize(
    "scenario", [test_reload.test_open_files_and_directories_stay, test_reload.test_views_keep_their_nodes_and_parents,
                 test_reload.test_cached_acl_is_still_invalidated, test_reload.test_idle_handle_stays_idle],
    ids=lambda test: test.__name__[5:])


# Safety rules: K3
@each_scenario
def test_what_survives_a_reload_survives_a_crash(kept, monkeypatch, scenario):
    monkeypatch.setattr(test_reload, "reload", lambda mnt: (kept.crash(), kept.crash()))
    scenario(kept.mnt)
    kept.umount()


@each_scenario
def test_reload_and_crash_continue_each_other(kept, monkeypatch, scenario):
    """The crash finds the rows that the first reload has loaded, and the second reload saves what it has restored."""
    reload = test_reload.reload
    monkeypatch.setattr(test_reload, "reload", lambda mnt: (reload(mnt), kept.crash(), reload(mnt)))
    scenario(kept.mnt)
    kept.umount()


# Safety rules: K4, V8
@pytest.mark.parametrize("verb", ["create", "delete"])
@pytest.mark.parametrize("where", ["prepared", "flushed", "exchanging", "transaction", "nodes", "handles", "durable"])
@with_chains
def test_guest_survives_a_crash_in_the_switch_of_a_checkpoint(stoppable, where, verb):
    vm = Vm(stoppable.mnt, "a.vhdx", "b.vhd")
    with Guest(vm.disks) as guest:
        for fd in guest.fds:
            fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi", fcntl.F_RDLCK, 0, 101, 1, 0))
        guest.advance()
        if verb == "delete":
            vm.do("create", "one")
        stoppable.stop.write_text(f"CHECKPOINT.{where} die")
        run(*vm.words(verb, "one"), code=None)
        assert not stoppable.stop.exists()
        guest.advance()
        for disk in vm.disks:
            with opened(view(disk), os.O_RDONLY) as fd:
                held = fcntl.fcntl(fd, fcntl.F_OFD_GETLK, struct.pack("hhqqi", fcntl.F_WRLCK, 0, 101, 1, 0))
                assert struct.unpack("hhqqi", held)[0] == fcntl.F_RDLCK
        if verb == "create":
            assert list(vm.states()) == ([] if where in ("prepared", "flushed") else ["one"])
        if verb == "create" and vm.states():
            frozen = vm.counts("one")
            guest.advance()
            assert is_one_instant(frozen) and vm.counts("one") == frozen
        if vm.states():
            vm.do("delete", "one")
        guest.advance()
    assert guest.error is None and vm.counts() == [guest.count] * 2
    vm.has_only()
    stoppable.umount()


# Safety rules: K5
@pytest.mark.parametrize("how", ["lies", "aside", "deep"], ids=["assertion", "other-thread", "stack-overflow"])
def test_request_that_crashes_every_successor_fails_alone(stoppable, how):
    raw, vhdx = make_disks(stoppable.mnt)
    stoppable.stop.write_text(f"CRASHES.poison {how}")
    with Writer(raw, 2) as one, Writer(vhdx, 3) as two:
        for restarts in (3, 6):
            refuses(errno.EIO, os.stat, stoppable.mnt / "poison")
            one.advance()
            two.advance()
            assert scrape(stoppable.volume)("csvfs_restarts_total") == restarts
    assert "has crashed csvfs 3 times" in stoppable.log()
    one.verify(raw)
    two.verify(vhdx)
    stoppable.umount()


# Safety rules: K5
def test_close_that_crashes_every_successor_gives_the_lease_up(stoppable):
    with opened(stoppable.mnt / "disk.img", os.O_RDWR | os.O_CREAT) as fd:
        os.write(fd, b"x")
        stoppable.stop.write_text("CLOSE.crashes lies")
    wait_until("the close to fail", lambda: "has crashed csvfs 3 times" in stoppable.log())
    stoppable.stop.unlink()
    wait_until("the lease to end", lambda: test_reload.another_may_write(stoppable.mnt / "disk.img"))
    assert (stoppable.mnt / "disk.img").read_bytes() == b"x"
    stoppable.umount()


@pytest.mark.parametrize("place, goes_on", [("restored", False), ("declared", True)])
def test_deadline_ends_when_the_successor_may_wait_for_others(stoppable, place, goes_on):
    """The successor stands at the place, and gets a keeper whose clock is 20 s ahead."""
    stoppable.stop.write_text(f"RESTART.{place} hold")
    stoppable.kill()
    wait_until("the pause", stoppable.held.exists)
    successor, keeper = stoppable.server(), stoppable.keeper()
    wait_until("the keeper to sleep", lambda: sleeps(keeper))
    stoppable.stop.write_text("KEEPER.late lie")
    os.kill(keeper, signal.SIGKILL)
    wait_until("the next keeper", lambda: not stoppable.stop.exists())
    if goes_on:
        keeper = stoppable.keeper()
        wait_until("it to sleep", lambda: sleeps(keeper))
        stoppable.held.unlink()
        os.statvfs(stoppable.mnt)
        assert stoppable.server() == successor
    else:
        wait_until("the keeper to give up", lambda: "the last restart has taken more than 20 s" in stoppable.log())
        wait_until("the mount to fail", lambda: not os.path.exists(stoppable.mnt))


def test_mount_that_cannot_serve_ends_its_keeper(unmounted):
    unmounted.stop.write_text("MOUNT.threads lie")
    subprocess.run([STOPPING / "csvfs", unmounted.volume.image, unmounted.mnt, "-o",
                    f"lock=local,log={unmounted.volume.log}"], env=os.environ | {"CSV_STOP_FILE": str(unmounted.stop)},
                   check=True, timeout=60)
    wait_until("its end", lambda: "unmounted" in unmounted.log() and not unmounted.servers())
    assert not os.path.ismount(unmounted.mnt) and str(unmounted.mnt) not in read("self", "mounts")
    unmounted.volume.check()


@pytest.mark.parametrize("option, name", [("--fsize", "ulimit -f"), ("--as", "ulimit -v")])
def test_limit_that_is_too_low_for_the_shared_memory(unmounted, option, name):
    """csvfs raises a soft limit, and names a hard one. A sanitizer's build could not start at all."""
    def mount(limits):
        return subprocess.run(["prlimit", f"{option}={limits}", STOPPING / "csvfs", unmounted.volume.image,
                               unmounted.mnt, "-o", f"lock=local,log={unmounted.volume.log}"],
                              capture_output=True, text=True, check=False, timeout=60)

    refused = mount(8 << 30)
    assert refused.returncode == 1 and name in refused.stderr and refused.stderr.count("\n") == 1, refused.stderr
    assert mount(f"{8 << 30}:unlimited").returncode == 0
    unmounted.crash()
    unmounted.umount()


# Safety rules: K1
def test_keeper_gives_up_if_no_successor_starts(stoppable):
    """The caller gets an error instead of waiting for ever, and the volume can be mounted again."""
    with opened(stoppable.mnt / "file", os.O_RDWR | os.O_CREAT | os.O_SYNC) as fd, ThreadPoolExecutor(1) as pool:
        os.write(fd, b"flushed")
        stoppable.stop.write_text("RESTART.crashes lies")
        stoppable.kill()
        with pytest.raises(OSError) as error:
            pool.submit(os.pread, fd, 1, 0).result(30)
        assert error.value.errno in (errno.ENOTCONN, errno.ECONNABORTED)
        assert "csvfs has died 11 times in a row" in stoppable.log()
        os.dup2(0, fd)  # its close reports the dead mount
    stoppable.volume.csvadm("umount", stoppable.mnt)
    stoppable.mount()
    assert (stoppable.mnt / "file").read_bytes() == b"flushed"


def test_mount_fails_only_when_the_last_successor_has_ended(stoppable):
    """Otherwise `csvadm umount` would find a process, and wait for a result that it never reports."""
    keeper = stoppable.keeper()
    stoppable.volume.image.unlink()
    stoppable.volume.image.write_bytes(bytes(MIB))
    stoppable.stop.write_text("RESTART.ending hold")
    stoppable.kill()
    wait_until("the successor to give up", stoppable.held.exists)
    assert "/dev/fuse" in open_files(keeper).values()
    with ending(keeper):
        stoppable.held.unlink()
    assert "csvfs was dead" in stoppable.volume.csvadm("umount", stoppable.mnt).stderr


def test_bug_keeper_never_gives_up(unmounted):
    unmounted.mount(programs=STOPPING, CSV_BUG="K1_NEVER_GIVES_UP")
    unmounted.stop.write_text("RESTART.crashes lies")
    unmounted.kill()
    wait_until("a twelfth restart", lambda: "this is restart 12 " in unmounted.log())
    unmounted.stop.unlink()
    os.statvfs(unmounted.mnt)


def test_bug_share_is_forgotten(unmounted):
    unmounted.mount(programs=STOPPING, CSV_BUG="K3_SHARE_FORGOTTEN")
    with opened(unmounted.mnt / "disk.img", os.O_RDWR | os.O_CREAT):
        assert not test_reload.another_may_write(unmounted.mnt / "disk.img")
        unmounted.crash()
        wait_until("a second writer", lambda: test_reload.another_may_write(unmounted.mnt / "disk.img"))


@with_chains
def test_bug_guest_writes_into_the_checkpoint(unmounted):
    unmounted.mount(programs=STOPPING, CSV_BUG="K4_CHAIN_STAYS")
    vm = Vm(unmounted.mnt, "b.vhd")
    with opened(view(vm.disks[0])) as fd:
        unmounted.stop.write_text("CHECKPOINT.transaction die")
        run(*vm.words("create", "one"), code=None)
        os.pwrite(fd, b"after the checkpoint", 0)
    assert b"after the checkpoint" in vm.files("one")[0].read_bytes()


def test_bug_one_request_ends_the_mount(unmounted):
    unmounted.mount(programs=STOPPING, CSV_BUG="K5_NOBODY_BLAMED")
    unmounted.stop.write_text("CRASHES.poison lies")
    with pytest.raises(OSError) as error:
        os.stat(unmounted.mnt / "poison")
    assert error.value.errno in (errno.ENOTCONN, errno.ECONNABORTED)
