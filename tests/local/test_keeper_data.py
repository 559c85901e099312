# SPDX-License-Identifier: GPL-2.0-or-later
"""What csvfs has acknowledged survives its crash, and no change is made twice (C1, C2, C5)."""
import contextlib
import ctypes
import errno
import fcntl
import json
import os
import pathlib
import signal
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import shell
from harness.wait import wait_until
from kept import SERVED, _kept, _stoppable, _unmounted, open_files  # noqa: F401
from test_checkpoints import Guest, Vm, with_chains
from test_reload import MIB, STOPPING, make_disks, reload
from test_slots import slots
from vhds import opened, refuses, run, vhd, view

BLOCK = 4096
AT_FDCWD, RENAME_EXCHANGE = -100, 2
FIFREEZE, FITHAW = 0xc0045877, 0xc0045878


def exchange(one, other):
    assert ctypes.CDLL(None).renameat2(AT_FDCWD, bytes(one), AT_FDCWD, bytes(other), RENAME_EXCHANGE) == 0


# Safety rules: C2
def test_no_change_is_made_twice(stoppable):
    """csvfs dies between each change and its answer."""
    mnt = stoppable.mnt

    def once(change, *arguments):
        stoppable.stop.write_text("ONCE.signed die")
        result = change(*arguments)
        assert not stoppable.stop.exists()
        return result

    once(os.mkdir, mnt / "folder")
    fd = once(os.open, mnt / "a", os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND)
    assert (once(os.write, fd, b"one "), once(os.write, fd, b"two")) == (4, 3)
    once(os.setxattr, fd, "user.x", b"x", os.XATTR_CREATE)
    once(os.removexattr, fd, "user.x")
    once(os.fchmod, fd, 0o640)
    once(os.posix_fallocate, fd, 0, MIB)
    once(os.ftruncate, fd, 9)
    os.close(fd)
    once(os.symlink, "b", mnt / "link")
    once(exchange, mnt / "a", mnt / "link")
    once(os.link, mnt / "link", mnt / "b")
    once(os.unlink, mnt / "link")
    once(os.rename, mnt / "b", mnt / "b.img")
    once(os.rmdir, mnt / "folder")
    assert (sorted(os.listdir(mnt)), os.readlink(mnt / "a")) == (["a", "b.img"], "b")
    found = os.stat(mnt / "b.img")
    assert ((mnt / "b.img").read_bytes(), found.st_nlink, found.st_mode & 0o777) == (b"one two\0\0", 1, 0o640)
    with opened(mnt / "b.img"):  # the new name has made it an image
        assert vhd("info", mnt / "b.img")["lease"]
    stoppable.umount()


# Safety rules: C2
def test_slot_is_not_added_twice(stoppable):
    before = slots(stoppable.volume)
    stoppable.stop.write_text("SLOT.added die")
    done = stoppable.volume.csvadm("volume", "slots", stoppable.mnt, "--add", "1", check=False)
    assert slots(stoppable.volume) == before + 1
    assert done.returncode == 1 and "csvfs has crashed" in done.stderr
    stoppable.volume.csvadm("volume", "slots", stoppable.mnt, "--add", "1")
    assert slots(stoppable.volume) == before + 2
    stoppable.umount()


def test_repeated_grow_and_thaw_say_what_happened(stoppable):
    def crashed_in(verb, check=True):
        stoppable.stop.write_text("VOLUME.done die")
        done = stoppable.volume.csvadm("--json", "volume", verb, stoppable.mnt, check=check)
        assert not stoppable.stop.exists()
        return json.loads(done.stdout) if check else done.stderr

    size = stoppable.volume.image.stat().st_size
    assert "enlarge the LUN" in crashed_in("grow", check=False)
    os.truncate(stoppable.volume.image, 2 * size)
    assert {size, 2 * size} <= set(crashed_in("grow").values())
    stoppable.volume.csvadm("volume", "freeze", stoppable.mnt)
    crashed_in("thaw")
    assert "has not frozen" in crashed_in("thaw", check=False)
    stoppable.volume.csvadm("volume", "freeze", stoppable.mnt)
    stoppable.crash()
    assert "not to be trusted" in crashed_in("thaw", check=False)
    stoppable.umount()


# Safety rules: C5
def test_unflushed_writes_stay(kept):
    """The crash follows the writes at once, so the journal and the containers' tables lack them."""
    paths = [*make_disks(kept.mnt)]
    for name in ("dynamic.vhd", "dynamic.vhdx", "base.vhd"):
        vhd("create", kept.mnt / name, "--type", "dynamic", "--size", "64M", "--block-size", "2M")
    vhd("create", kept.mnt / "child.avhd", "--parent", kept.mnt / "base.vhd")
    paths += [view(kept.mnt / name) for name in ("dynamic.vhd", "dynamic.vhdx", "child.avhd")]
    fds, written = [os.open(path, os.O_RDWR) for path in paths], {}

    def check():
        for (i, at), data in written.items():
            assert os.pread(fds[i], len(data), at) == data, (paths[i].name, at)

    for turn in range(4):
        for i, fd in enumerate(fds):
            start = turn * 8 * MIB
            for at, size in ((start, BLOCK), (start + 4 * MIB + 512, 512), (60 * MIB + turn * BLOCK, BLOCK)):
                written[i, at] = bytes([len(written) + 1]) * size
                assert os.pwrite(fd, written[i, at], at) == size
        for _ in range(1 + turn % 2):
            kept.crash()
        check()
    for fd in fds:
        os.close(fd)
    for name in ("child.avhdx", "child.avhd", "dynamic.vhd", "dynamic.vhdx"):
        run("vhd", "check", kept.mnt / name)
    kept.umount()
    kept.mount()
    fds = [os.open(path, os.O_RDONLY) for path in paths]
    check()
    for fd in fds:
        os.close(fd)


@pytest.mark.parametrize("place", ["relinking", "relinked"])
@pytest.mark.parametrize("later", [["two"], ["two", "three"]], ids=["parent-of-the-top", "lower"])
@with_chains
def test_disk_goes_on_if_a_lower_checkpoint_was_being_unlinked(stoppable, later, place):
    """The VHD above the merged layer gets another parent, and the crash comes just before or after that."""
    vm = Vm(stoppable.mnt, "b.vhd")
    with Guest(vm.disks) as guest:
        for name in ("one", *later):
            vm.do("create", name)
            guest.advance(40)
        kept = [vm.counts(name) for name in later]
        stoppable.stop.write_text(f"CHECKPOINT.{place} die")
        run(*vm.words("delete", "one"), code=None)
        assert not stoppable.stop.exists()
        guest.advance(100)
        stoppable.crash()
        vm.do("delete", "one")
        guest.advance()
    assert (vm.counts(), sorted(vm.states())) == ([guest.count], sorted(later))
    assert [vm.counts(name) for name in later] == kept
    stoppable.umount()


@pytest.mark.parametrize("place", ["settling", "unflushed"])
def test_disk_that_becomes_a_backing_file_keeps_its_writes(stoppable, place):
    """QEMU's lock on byte 201 alone makes csvfs flush the view and give the lease up."""
    with opened(make_disks(stoppable.mnt)[1]) as fd:
        stoppable.stop.write_text(f"IDLE.{place} die")
        os.pwrite(fd, b"x" * BLOCK, 0)
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi", fcntl.F_RDLCK, 0, 201, 1, 0))
        wait_until("a successor", lambda: SERVED in stoppable.log())
        wait_until("the lease to go", lambda: vhd("info", stoppable.mnt / "child.avhdx")["lease"]["mode"] == "none")
        assert os.pread(fd, BLOCK, 0) == b"x" * BLOCK
        stoppable.crash()
        assert os.pread(fd, BLOCK, 0) == b"x" * BLOCK
    run("vhd", "check", stoppable.mnt / "child.avhdx")
    stoppable.umount()


# Safety rules: C5
def test_view_that_lacks_its_changes_fails_until_it_is_closed(stoppable):
    """It must not show the parent's data instead, not even after another crash or a reload."""
    disk = make_disks(stoppable.mnt)[1]
    fd = os.open(disk, os.O_RDWR)
    stoppable.stop.write_text("VIEW.inherit lie")
    while stoppable.stop.exists():  # the timer may write the tables before the crash
        os.pwrite(fd, b"x" * BLOCK, os.lseek(fd, BLOCK, os.SEEK_CUR))
        stoppable.crash()
    for restart in (stoppable.crash, lambda: reload(stoppable.mnt, STOPPING), stoppable.crash):
        restart()
        refuses(errno.EIO, os.pread, fd, BLOCK, 0)
        refuses(errno.EIO, os.pwrite, fd, b"y", 0)
        refuses(errno.EIO, os.fsync, fd)
    refuses(errno.EIO, os.close, fd)
    stoppable.umount()
    stoppable.mount()
    run("vhd", "check", stoppable.mnt / "child.avhdx")


@pytest.mark.parametrize("name", ["plain", "disk.img"])
def test_time_of_an_overwrite_stays(kept, name):
    with opened(kept.mnt / name, os.O_RDWR | os.O_CREAT) as fd:
        os.write(fd, b"a" * BLOCK)
        first = os.fstat(fd).st_mtime_ns
        os.pwrite(fd, b"b" * BLOCK, 0)
        second = os.fstat(fd).st_mtime_ns
        kept.crash()
    kept.umount()
    kept.mount()
    assert os.stat(kept.mnt / name).st_mtime_ns == second > first


def test_times_of_many_files_stay(kept):
    fds = [os.open(kept.mnt / str(number), os.O_RDWR | os.O_CREAT) for number in range(20)]
    for data in (b"a", b"b"):
        for fd in reversed(fds):
            os.pwrite(fd, data * BLOCK, 0)
    times = [os.fstat(fd).st_mtime_ns for fd in fds]
    kept.crash()
    for fd in fds:
        os.close(fd)
    kept.umount()
    kept.mount()
    assert [os.stat(kept.mnt / str(number)).st_mtime_ns for number in range(20)] == times


def test_log_says_that_discards_were_dropped(stoppable):
    with opened(stoppable.mnt / "file", os.O_RDWR | os.O_CREAT | os.O_SYNC) as fd:
        os.write(fd, b"x" * 8 * MIB)
    stoppable.crash()
    assert "fstrim" not in stoppable.log()
    stoppable.stop.write_text("DISCARD.ready die")
    os.unlink(stoppable.mnt / "file")
    wait_until("a successor", lambda: stoppable.log().count(SERVED) == 2)
    stoppable.crash()
    assert stoppable.log().count("8 MiB of freed space were not discarded before the crash. Run fstrim") == 1
    stoppable.umount()


def test_open_file_without_a_name_stays(kept):
    with opened(kept.mnt / "gone", os.O_RDWR | os.O_CREAT) as fd:
        os.write(fd, b"u" * (8 * MIB))
        os.unlink(kept.mnt / "gone")
        kept.crash()
        (kept.mnt / "other").write_bytes(b"o" * (8 * MIB))
        assert os.pread(fd, 8 * MIB, 0) == b"u" * (8 * MIB)
        free = os.statvfs(kept.mnt).f_bfree
    wait_until("its blocks to be freed", lambda: os.statvfs(kept.mnt).f_bfree > free + 2000)
    kept.umount()


# Safety rules: C4
def test_successor_waits_while_the_lun_is_locked(stoppable):
    """The lock stands for that of the dead process, which lasts until its last request in the kernel has ended (C4)."""
    (stoppable.mnt / "file").write_text("unflushed")
    stoppable.stop.write_text("RESTART.begun hold")
    stoppable.kill()
    wait_until("the pause", stoppable.held.exists)
    with opened(stoppable.volume.image, os.O_RDWR) as fd:
        fcntl.fcntl(fd, fcntl.F_OFD_SETLKW, struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))
        stoppable.held.unlink()
        wait_until("the successor to meet the lock", lambda: "is in use" in stoppable.log())
        assert "cannot continue" not in stoppable.log()
    wait_until("a successor", lambda: SERVED in stoppable.log())
    assert (stoppable.mnt / "file").read_text() == "unflushed"
    stoppable.umount()


@contextlib.contextmanager
def freezable(folder):
    """Yields the mount point of a small filesystem of the kernel."""
    image, point = folder / "below.img", folder / "below"
    point.mkdir()
    shell.run(["mkfs.ext4", "-q", image, "512M"])
    shell.run(["mount", "-o", "loop", image, point])
    try:
        yield point
    finally:
        shell.run(["umount", "--lazy", point])


def places_of(fd, block):
    """Where a sparse file has this block."""
    found, end = [], 0
    with contextlib.suppress(OSError):  # There is no more data.
        while True:
            start = os.lseek(fd, end, os.SEEK_DATA)
            end = os.lseek(fd, start, os.SEEK_HOLE)
            found += [at for at in range(start, end, BLOCK) if os.pread(fd, BLOCK, at) == block]
    return found


# Safety rules: C4
def test_a_write_in_the_kernel_keeps_its_data(unmounted):
    """A write is sent from shared pages that a successor counts as free. A loop device reads them late."""
    def device_writes():
        return int(pathlib.Path("/sys/block", device.name, "inflight").read_text().split()[1])

    folder, old, new = unmounted.volume.dir, os.urandom(BLOCK), os.urandom(BLOCK)
    with contextlib.ExitStack() as stack:
        below = stack.enter_context(freezable(folder))
        shell.run(["cp", "--sparse=always", unmounted.volume.image, below])
        device = pathlib.Path(shell.run(["losetup", "--find", "--show", below / "lun"]).stdout.strip())
        unmounted.volume.image = device
        stack.callback(shell.run, ["losetup", "--detach", device])
        stack.callback(shell.run, ["umount", "--lazy", unmounted.mnt], check=False)
        unmounted.mount()
        files = [stack.enter_context(opened(unmounted.mnt / name, os.O_RDWR | os.O_CREAT)) for name in "ab"]
        for fd in files:
            os.pwrite(fd, bytes(BLOCK), 0)
            os.fsync(fd)
        shared, = (link for link, file in open_files(unmounted.keeper()).items() if "csvfs-shared" in file)
        shared = os.open(shared, os.O_RDONLY)
        stack.callback(os.close, shared)
        with opened(below, os.O_RDONLY) as root, ThreadPoolExecutor() as pool:
            fcntl.ioctl(root, FIFREEZE, 0)
            try:
                writes = [pool.submit(os.pwrite, files[0], old, 0)]
                wait_until("the write", lambda: len(places_of(shared, old)) > 1 and device_writes())
                places = places_of(shared, old)
                os.kill(unmounted.server(), signal.SIGKILL)
                writes.append(pool.submit(os.pwrite, files[1], new, 0))
                wait_until("the successor to wait", lambda: "is in use" in unmounted.log())
                assert places_of(shared, old) == places
            finally:
                fcntl.ioctl(root, FITHAW, 0)  # A new process would wait for csvfs when it closes our files.
            assert [write.result() for write in writes] == [BLOCK] * 2
        for fd, data in zip(files, (old, new)):
            os.fsync(fd)
            assert os.pread(fd, BLOCK, 0) == data
