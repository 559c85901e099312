# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs crashes with lock=local, and its successor continues the mount."""
import errno
import fcntl
import mmap
import os
import random
import re
import signal
import stat
import subprocess
import threading
import time

import pytest

import test_reload
from conftest import BIN
from harness.wait import wait_until
from kept import _kept, _stoppable, _unmounted, children, ending, open_files  # noqa: F401
from test_checkpoints import Guest, Vm, with_chains
from test_reload import MIB, STOPPING, Writer, make_disks, reload, waiter
from test_watch import scrape
from vhds import opened, refuses, run

SEED = int(os.environ.get("SEED", 1))


class Worker(threading.Thread):
    """Calls step(number) again and again."""

    def __init__(self, step):
        super().__init__(daemon=True)
        self.step, self.count, self.error, self.stop = step, 0, None, False
        self.start()

    def run(self):
        try:
            while not self.stop:
                self.step(self.count)
                self.count += 1
        except (OSError, AssertionError) as error:
            self.error = error

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop = True
        self.join(30)
        assert not self.is_alive()
        if self.error:
            raise self.error


def change_names(folder, number):
    """Each call fails if it runs twice, and the next one fails if it has not run."""
    here = folder / str(number)
    here.mkdir()
    with opened(here / "a", os.O_WRONLY | os.O_CREAT | os.O_EXCL) as fd:
        os.write(fd, b"a")
        os.setxattr(fd, "user.x", b"x", os.XATTR_CREATE)
    os.link(here / "a", here / "b")
    os.symlink("b", here / "c")
    os.rename(here / "a", here / "d")
    os.removexattr(here / "d", "user.x")
    assert sorted(os.listdir(here)) == ["b", "c", "d"]
    assert ((here / "c").read_bytes(), os.stat(here / "d").st_nlink) == (b"a", 2)
    for name in "bcd":
        os.unlink(here / name)
    here.rmdir()
    with opened(folder, os.O_TMPFILE | os.O_RDWR) as fd:
        os.write(fd, b"t")
    with opened(folder / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND) as fd:
        os.write(fd, b"%d\n" % number)


def write_large(path, number):
    """Opens the image anew, so that crashes also meet leases that are being taken and given back."""
    data, size = mmap.mmap(-1, MIB), (1 + number * 37 % 256) * 4096
    data[:] = number.to_bytes(8, "little") * (MIB // 8)
    with opened(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT) as fd:
        assert os.pwrite(fd, memoryview(data)[:size], number % 16 * MIB) == size
    with opened(path, os.O_RDONLY) as fd:
        assert os.pread(fd, size, number % 16 * MIB) == data[:size]


def test_kills_at_random_moments(kept):
    """Some kills hit a successor that is still starting."""
    print("seed", SEED)
    rng, (raw, vhdx), kills = random.Random(SEED), make_disks(kept.mnt), int(os.environ.get("KILLS", 40))
    with Writer(raw, SEED) as one, Writer(vhdx, SEED + 1) as two, \
            Worker(lambda number: change_names(kept.mnt, number)) as names, \
            Worker(lambda number: write_large(kept.mnt / "large.img", number)) as large:
        for turn in range(kills // 2):
            kept.kill()
            time.sleep(rng.random() * 0.05)
            kept.kill(signal.SIGABRT if turn % 5 == 0 else signal.SIGKILL)
            one.advance()
            two.advance()
            time.sleep(rng.random() * 0.05)
            assert not names.error and not large.error
    assert names.count and large.count
    assert scrape(kept.volume)("csvfs_restarts_total") == kills
    print("pauses, ms:", sorted(float(ms) for ms in re.findall(r"after a pause of (\S+) ms", kept.log())))
    kept.umount()
    kept.mount()
    one.verify(raw)
    two.verify(vhdx)
    assert (kept.mnt / "log").read_text().split() == [str(number) for number in range(names.count)]
    assert sorted(os.listdir(kept.mnt)) == ["base.vhdx", "child.avhdx", "large.img", "log", "thin.raw"]
    run("vhd", "check", kept.mnt / "child.avhdx")


def test_nothing_piles_up(kept):
    def size():
        shared = [link for link, file in open_files(kept.keeper()).items() if "csvfs-shared" in file]
        return len(os.listdir(f"/proc/{kept.server()}/fd")), len(os.listdir(f"/proc/{kept.keeper()}/fd")), \
            os.stat(shared[0]).st_blocks // 2048

    sizes = []
    with opened(make_disks(kept.mnt)[1]) as fd:
        for _ in range(10):
            kept.crash()
            os.pwrite(fd, b"x", 0)
            sizes.append(size())
    assert all(min(column[-3:]) <= max(column[:3]) for column in zip(*sizes)), sizes


@pytest.mark.parametrize("place", ["begun", "opened", "restored", "serving"])
def test_successor_is_killed_too(stoppable, place):
    raw, vhdx = make_disks(stoppable.mnt)
    with Writer(raw, 4) as one, Writer(vhdx, 5) as two:
        one.advance()
        two.advance()
        stoppable.stop.write_text(f"RESTART.{place} die")
        stoppable.crash()
        one.advance()
        two.advance()
    assert scrape(stoppable.volume)("csvfs_restarts_total") == 2
    one.verify(raw)
    two.verify(vhdx)
    stoppable.umount()


@pytest.mark.parametrize("call", ["lockf", "flock"])
def test_locks_and_their_waiters_stay(kept, monkeypatch, call):
    monkeypatch.setattr(test_reload, "reload", lambda mnt: kept.crash())
    test_reload.test_locks_and_their_waiters_stay(kept.mnt, call)


def test_signal_during_the_pause_ends_a_wait(stoppable):
    with open(stoppable.mnt / "file", "w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        child = waiter(stoppable.mnt / "file", "lockf")
        stoppable.stop.write_text("RESTART.restored hold")
        stoppable.kill()
        wait_until("the pause", stoppable.held.exists)
        child.send_signal(signal.SIGINT)
        stoppable.held.unlink()
        assert child.wait(30) == -signal.SIGINT


def test_lease_of_an_interrupted_open_goes_with_its_handle(stoppable):
    image = stoppable.mnt / "disk.img"
    image.touch()
    for place in ("OPEN.leased", "CLOSE.given"):
        stoppable.stop.write_text(f"{place} die")
        with opened(image) as fd:
            os.write(fd, b"x")
            assert not test_reload.another_may_write(image)
        wait_until("the lease to end", lambda: test_reload.another_may_write(image))
        assert not stoppable.stop.exists()
    stoppable.umount()


def test_file_is_freed_if_its_close_was_interrupted(stoppable):
    (stoppable.mnt / "file").write_bytes(b"x" * 8 * MIB)
    with opened(stoppable.mnt / "file"):
        os.unlink(stoppable.mnt / "file")
        free = os.statvfs(stoppable.mnt).f_bfree
        stoppable.stop.write_text("CLOSE.given die")
    wait_until("its space", lambda: os.statvfs(stoppable.mnt).f_bfree > free + 2000)


def test_file_is_freed_if_its_open_was_interrupted(stoppable):
    """The first O_TMPFILE has made an inode that nobody gets."""
    stoppable.stop.write_text("OPEN.leased die")
    os.close(os.open(stoppable.mnt, os.O_TMPFILE | os.O_RDWR))
    wait_until("the orphan to be freed", lambda: "1 inodes without a name freed" in stoppable.log())


@with_chains
def test_checkpoints_between_and_during_crashes(stoppable):
    vm = Vm(stoppable.mnt, "a.vhdx", "b.vhd")
    with Guest(vm.disks) as guest:
        stoppable.stop.write_text("CHECKPOINT.durable die")
        vm.do("create", "one")
        guest.advance()
        for words in (("create", "two"), ("delete", "one")):
            vm.do(*words)
            stoppable.crash()
            guest.advance()
        for place in ("marked", "merging"):
            stoppable.stop.write_text(f"CHECKPOINT.{place} die")
            run(*vm.words("delete", "two"), code=None)
            assert not stoppable.stop.exists()
            guest.advance()
        vm.do("delete", "two")
        stoppable.crash()
        guest.advance()
    assert vm.counts() == [guest.count] * 2
    stoppable.umount()


@pytest.mark.parametrize("place", ["instant", "copying"])
def test_a_guest_survives_a_crash_in_a_clone(stoppable, place):
    vm = Vm(stoppable.mnt, "a.vhdx", "b.vhd")
    with Guest(vm.disks) as guest:
        guest.advance()
        stoppable.stop.write_text(f"CLONE.{place} die")
        assert "run the command again" in run(*vm.words("create", "one"), code=1).stderr
        assert not stoppable.stop.exists()
        guest.advance()
        vm.has_only()
        vm.do("create", "one")
        kept = vm.counts("one")
        stoppable.crash()
        guest.advance(200)
    assert (vm.counts(), vm.counts("one")) == ([guest.count] * 2, kept)
    stoppable.umount()


def test_crashes_and_reloads_in_turn(kept):
    raw, vhdx = make_disks(kept.mnt)
    with Writer(raw, 6) as one, Writer(vhdx, 7) as two:
        for programs in (STOPPING, BIN, STOPPING):
            reload(kept.mnt, programs)
            one.advance()
            kept.crash()
            two.advance()
            assert test_reload.program_of(kept.server()) == (programs / "csvfs").resolve()
        kept.stop.write_text("RELOAD.continued die")  # the new program's own keeper takes over
        assert "ended without an answer" in reload(kept.mnt, STOPPING, code=1)
        one.advance()
        two.advance()
    assert scrape(kept.volume)("csvfs_restarts_total") == 4
    one.verify(raw)
    two.verify(vhdx)
    kept.umount()


def test_successor_runs_the_same_program_after_an_upgrade(unmounted, tmp_path):
    subprocess.run(["cp", BIN / "csvfs", tmp_path], check=True)
    unmounted.mount(programs=tmp_path)
    (tmp_path / "csvfs").unlink()
    os.symlink("/bin/false", tmp_path / "csvfs")
    unmounted.crash()
    unmounted.crash()
    unmounted.umount()


def test_unmount_during_the_pause(stoppable):
    (stoppable.mnt / "file").write_text("unflushed")
    stoppable.stop.write_text("RESTART.begun hold")
    stoppable.kill()
    wait_until("the pause", stoppable.held.exists)
    with ending(stoppable.server(), stoppable.keeper()):
        subprocess.run(["umount", "--lazy", "--no-canonicalize", "--internal-only", stoppable.mnt], check=True)
        stoppable.held.unlink()
    stoppable.volume.check()
    stoppable.mount()
    assert (stoppable.mnt / "file").read_text() == "unflushed"


def test_sigterm_still_unmounts(kept):
    """systemd signals every process of a unit."""
    kept.crash()
    pids = kept.keeper(), kept.server()
    with ending(*pids):
        for pid in pids:
            os.kill(pid, signal.SIGTERM)
    assert not os.path.ismount(kept.mnt) and kept.servers() == []
    kept.volume.check()


def test_read_only_mount(kept):
    (kept.mnt / "file").write_bytes(b"text")
    kept.umount()
    kept.mount("ro")
    with opened(kept.mnt / "file", os.O_RDONLY) as fd:
        kept.crash()
        assert stat.S_ISREG(os.fstat(fd).st_mode) and os.read(fd, 9) == b"text"
    kept.umount()


def test_no_second_mount_during_the_pause(stoppable):
    stoppable.stop.write_text("RESTART.begun hold")
    stoppable.kill()
    wait_until("the pause", stoppable.held.exists)
    (elsewhere := stoppable.volume.dir / "elsewhere").mkdir()
    second, line = stoppable.volume.start(where=elsewhere)
    second.terminate()
    second.communicate()
    assert line.startswith("error busy")


def test_mount_is_dead_if_the_keeper_is_killed_too(kept):
    kept.kill_both()
    refuses(errno.ENOTCONN, os.statvfs, kept.mnt)


def test_foreground_mount_has_no_keeper(volume, mnt):
    """Whoever has started it supervises it."""
    reload(mnt)
    assert children(volume.proc.pid) == []
