# SPDX-License-Identifier: GPL-2.0-or-later
"""name_to_handle_at and open_by_handle_at, after the kernel has forgotten the inode."""
import ctypes
import errno
import os
import struct

import pytest

LIBC = ctypes.CDLL(None, use_errno=True)
AT_FDCWD = -100


def handle_of(path):
    handle = ctypes.create_string_buffer(struct.pack("I", 128), 136)
    assert LIBC.name_to_handle_at(AT_FDCWD, bytes(path), handle, ctypes.byref(ctypes.c_int()), 0) == 0
    return handle.raw


def opened(mnt, handle, call, flags=os.O_RDONLY):
    """What call() returns for the descriptor."""
    mount = os.open(mnt, os.O_RDONLY)
    fd = LIBC.open_by_handle_at(mount, handle, flags)
    error = ctypes.get_errno()
    os.close(mount)
    if fd < 0:
        raise OSError(error, os.strerror(error))
    try:
        return call(fd)
    finally:
        os.close(fd)


def test_handles_survive_a_new_mount_and_a_rename(volume, mnt):
    (mnt / "a/b").mkdir(parents=True)
    (mnt / "file").write_text("content")
    (mnt / "link").symlink_to("file")
    os.mkfifo(mnt / "fifo")
    handles = {name: (handle_of(mnt / name), os.lstat(mnt / name).st_ino)
               for name in (".", "a", "a/b", "file", "link", "fifo")}
    (mnt / "file").rename(mnt / "a/b/moved")
    volume.remount()
    assert opened(mnt, handles["a/b"][0], lambda fd: os.readlink(f"/proc/self/fd/{fd}")) == str(mnt / "a/b")
    assert opened(mnt, handles["file"][0], lambda fd: os.read(fd, 100)) == b"content"
    for handle, inode in handles.values():
        assert opened(mnt, handle, os.fstat, os.O_PATH).st_ino == inode
    assert sorted(os.listdir(mnt)) == ["a", "fifo", "link"]


def test_handle_of_a_removed_file_is_stale(volume, mnt):
    (mnt / "reused").touch()
    (mnt / "freed").mkdir()
    handles = [handle_of(mnt / name) for name in ("reused", "freed")]
    inode = (mnt / "reused").stat().st_ino
    (mnt / "reused").unlink()
    volume.remount()
    for number in range(128):
        (mnt / str(number)).touch()
    assert inode in {entry.inode() for entry in os.scandir(mnt)}
    (mnt / "freed").rmdir()
    volume.remount()
    # The node id follows the handle's size and type, high word first. These blocks are no inodes at all.
    handles += [handles[0][:8] + struct.pack("II", high, low) + handles[0][16:]
                for high, low in ((256, 2), (256, 900000), (511, 2**32 - 1))]
    for handle in handles:
        with pytest.raises(OSError) as refused:
            opened(mnt, handle, os.fstat)
        assert refused.value.errno == errno.ESTALE


def test_calls_on_a_file_that_was_removed_after_its_lookup(mnt):
    """The ESTALE table of docs/internals/POSIX.md.

    Through an O_PATH descriptor, the kernel's retry also finds the old inode.
    """
    # The file is never opened. After a close it would stay usable until the kernel's RELEASE, which comes later.
    os.mknod(mnt / "file")
    fd = os.open(mnt / "file", os.O_PATH)
    (mnt / "file").unlink()
    path = f"/proc/self/fd/{fd}"
    try:
        for call, *arguments in ((os.fstat, fd), (os.stat, path), (os.open, path, os.O_RDONLY), (os.chmod, path, 0o600),
                                 (os.truncate, path, 0), (os.listxattr, path)):
            with pytest.raises(OSError) as refused:
                call(*arguments)
            assert refused.value.errno == errno.ESTALE, call
    finally:
        os.close(fd)
