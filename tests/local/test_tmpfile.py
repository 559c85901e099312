# SPDX-License-Identifier: GPL-2.0-or-later
"""open(O_TMPFILE), and linkat to give the file a name."""
import concurrent.futures
import errno
import json
import os
import stat
import time

import pytest

from conftest import ROOT, as_user, fsync
from harness.wait import wait_until

MIB = 1 << 20


def unnamed(folder, flags=0, mode=0o600):
    return os.open(folder, os.O_TMPFILE | os.O_RDWR | flags, mode)


def link(fd, path):
    os.link(f"/proc/self/fd/{fd}", path, src_dir_fd=fd, follow_symlinks=True)  # with a dir_fd, Python calls linkat


def link_error(fd, path):
    with pytest.raises(OSError) as refused:
        link(fd, path)
    return refused.value.errno


def test_link_publishes_the_file(volume, mnt):
    (mnt / "taken").touch()
    changed = mnt.stat().st_mtime_ns
    fd = unnamed(mnt)
    os.write(fd, b"content")
    os.setxattr(fd, "user.note", b"kept")
    assert (os.fstat(fd).st_nlink, os.listdir(mnt), mnt.stat().st_mtime_ns) == (0, ["taken"], changed)
    assert link_error(fd, mnt / "taken") == errno.EEXIST
    link(fd, mnt / "first")
    link(fd, mnt / "second")
    os.write(fd, b" and more")
    os.close(fd)
    volume.remount()
    assert (mnt / "first").read_bytes() == b"content and more"
    assert (mnt / "second").stat().st_nlink == 2
    assert os.getxattr(mnt / "first", "user.note") == b"kept"


def test_only_a_temporary_file_can_be_linked_without_a_name(mnt):
    removed = os.open(mnt / "removed", os.O_CREAT | os.O_RDWR)
    os.unlink(mnt / "removed")
    for fd in (unnamed(mnt, os.O_EXCL), removed):
        assert link_error(fd, mnt / "name") == errno.ENOENT
        os.close(fd)


def test_owner_and_mode_are_those_of_a_created_file(mnt):
    os.chown(mnt, 0, 77)
    os.chmod(mnt, 0o2777)

    def make():
        os.umask(0o027)
        for fd in (unnamed(mnt, mode=0o666), os.open(mnt / "named", os.O_CREAT, 0o666)):
            st = os.fstat(fd)
            assert (st.st_uid, st.st_gid, st.st_mode) == (1000, 77, stat.S_IFREG | 0o640)
    assert as_user(1000, make) == 0
    os.chmod(mnt, 0o755)
    assert as_user(1000, lambda: unnamed(mnt)) == errno.EACCES


def test_link_makes_an_image_as_create_does(volume, mnt):
    (mnt / "disks").mkdir()
    volume.csvadm("vhd", "mark", mnt / "disks")
    for name, image in (("plain", False), ("disk.qcow2", True), ("disks/any", True)):
        fd = unnamed(mnt / "disks")
        link(fd, mnt / name)
        os.write(fd, bytes(4096))
        os.close(fd)
        assert json.loads(volume.csvadm("--json", "vhd", "info", mnt / name).stdout)["image"] == image


def test_close_and_crash_free_it_unless_it_has_a_name(volume, mnt):
    before = os.statvfs(mnt).f_bfree
    closed, left_open, linked = (unnamed(mnt) for _ in range(3))
    for fd in (closed, left_open):
        os.posix_fallocate(fd, 0, 64 * MIB)
    os.close(closed)
    os.write(linked, b"content")
    os.fsync(linked)
    link(linked, mnt / "name")
    os.fsync(linked)
    volume.kill()
    for fd in (left_open, linked):
        with pytest.raises(OSError):
            os.close(fd)
    volume.mount()
    volume.remount()
    assert os.listdir(mnt) == ["name"] and (mnt / "name").read_bytes() == b"content"
    assert os.statvfs(mnt).f_bfree > before - 256


def test_it_takes_the_inode_of_a_file_that_is_just_being_freed(volume, monkeypatch):
    """The request that frees the old file still has the inode's locks, which must not count as the new file's."""
    stop, held = volume.dir / "stop", volume.dir / "stop.held"
    monkeypatch.setenv("CSV_STOP_FILE", str(stop))
    volume.bin = ROOT / "build" / "bugs" / "bin"
    volume.mount()
    old = os.open(volume.mnt, os.O_TMPFILE | os.O_RDWR)
    inode = os.fstat(old).st_ino
    stop.write_text("REAP.freed hold\n")
    os.close(old)
    wait_until("the stop", held.exists)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        opening = pool.submit(os.open, volume.mnt, os.O_TMPFILE | os.O_RDWR)
        concurrent.futures.wait([opening], timeout=0.5)
        held.unlink()
        new = opening.result()
    assert os.fstat(new).st_ino == inode
    os.close(new)
    volume.umount()
    volume.check()


def test_it_is_freed_although_an_answered_request_still_uses_it(volume, monkeypatch):
    stop, held = volume.dir / "stop", volume.dir / "stop.held"
    monkeypatch.setenv("CSV_STOP_FILE", str(stop))
    volume.bin = ROOT / "build" / "bugs" / "bin"
    volume.mount()
    before = os.statvfs(volume.mnt).f_bfree
    stop.write_text("REQUEST.answered hold\n")
    fd = unnamed(volume.mnt)
    wait_until("the stop", held.exists)
    os.posix_fallocate(fd, 0, 64 * MIB)
    os.close(fd)
    time.sleep(0.2)  # no event tells that the close has found the file in use
    held.unlink()
    wait_until("the free space", lambda: fsync(volume.mnt) or os.statvfs(volume.mnt).f_bfree > before - 256)
    volume.umount()
    volume.check()
