# SPDX-License-Identifier: GPL-2.0-or-later
"""What programs expect of a filesystem and seldom ask for."""
import ctypes
import errno
import mmap
import os
import stat

import pytest

from conftest import as_user

USER = 4711
NOREPLACE, EXCHANGE = 1, 2
KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE = 1, 2, 16
UTIME_NOW, UTIME_OMIT = (1 << 30) - 1, (1 << 30) - 2
AT_FDCWD = -100

libc = ctypes.CDLL(None, use_errno=True)


class Timespec(ctypes.Structure):
    _fields_ = [("sec", ctypes.c_long), ("nsec", ctypes.c_long)]


def sys_call(name, *args):
    if getattr(libc, name)(*args) != 0:
        e = ctypes.get_errno()
        raise OSError(e, os.strerror(e))


def rename(src, dst, flags=0):
    sys_call("renameat2", AT_FDCWD, bytes(src), AT_FDCWD, bytes(dst), ctypes.c_uint(flags))


def fallocate(fd, mode, off, length):
    sys_call("fallocate", fd, mode, ctypes.c_long(off), ctypes.c_long(length))


def fails(code, call, *args):
    with pytest.raises(OSError) as e:
        call(*args)
    assert e.value.errno == code


# ---- rename ------------------------------------------------------------------------------------

def test_rename_noreplace(mnt):
    (mnt / "a").write_bytes(b"a")
    (mnt / "b").write_bytes(b"b")
    fails(errno.EEXIST, rename, mnt / "a", mnt / "b", NOREPLACE)
    assert (mnt / "b").read_bytes() == b"b"
    rename(mnt / "a", mnt / "c", NOREPLACE)
    assert (mnt / "c").read_bytes() == b"a"
    fails(errno.EINVAL, rename, mnt / "b", mnt / "c", NOREPLACE | EXCHANGE)


def test_rename_exchange(mnt):
    (mnt / "f").write_bytes(b"f")
    (mnt / "x" / "sub").mkdir(parents=True)
    (mnt / "y").mkdir()
    fails(errno.ENOENT, rename, mnt / "f", mnt / "none", EXCHANGE)
    rename(mnt / "f", mnt / "x" / "sub", EXCHANGE)  # a file for a directory
    assert (mnt / "x" / "sub").read_bytes() == b"f"
    assert (mnt / "f").is_dir()
    assert (mnt / "x").stat().st_nlink == 2
    assert mnt.stat().st_nlink == 5
    assert os.stat(mnt / "f" / "..").st_ino == mnt.stat().st_ino
    rename(mnt / "x", mnt / "y", EXCHANGE)
    assert (mnt / "y" / "sub").read_bytes() == b"f"
    (mnt / "y" / "deep").mkdir()
    fails(errno.EINVAL, rename, mnt / "y", mnt / "y" / "deep", EXCHANGE)


def test_rename_over_directories(mnt):
    for name in ("empty", "full", "mover"):
        (mnt / name).mkdir()
    (mnt / "full" / "f").touch()
    (mnt / "file").touch()
    fails(errno.ENOTEMPTY, os.rename, mnt / "mover", mnt / "full")
    fails(errno.ENOTDIR, os.rename, mnt / "mover", mnt / "file")
    fails(errno.EISDIR, os.rename, mnt / "file", mnt / "empty")
    ino = (mnt / "full").stat().st_ino
    os.rename(mnt / "full", mnt / "empty")
    assert (mnt / "empty").stat().st_ino == ino
    assert sorted(os.listdir(mnt)) == ["empty", "file", "mover"]
    assert mnt.stat().st_nlink == 4


def test_rename_of_links_to_one_file(mnt):
    (mnt / "a").touch()
    os.link(mnt / "a", mnt / "b")
    os.rename(mnt / "a", mnt / "b")
    assert sorted(os.listdir(mnt)) == ["a", "b"]
    os.rename(mnt / "a", mnt / "a")
    assert (mnt / "a").stat().st_nlink == 2


# ---- attributes and special files ----------------------------------------------------------------

def utimens(path, atime, mtime):
    times = (Timespec * 2)(Timespec(*atime), Timespec(*mtime))
    sys_call("utimensat", AT_FDCWD, bytes(path), times, 0)


def test_utime_now_and_omit(mnt):
    path = mnt / "f"
    path.touch()
    utimens(path, (1000, 1), (2000, 2))
    utimens(path, (0, UTIME_OMIT), (3000, 3))
    st = path.stat()
    assert (st.st_atime_ns, st.st_mtime_ns) == (1000 * 10**9 + 1, 3000 * 10**9 + 3)
    before = st.st_ctime_ns
    utimens(path, (0, UTIME_NOW), (0, UTIME_OMIT))
    st = path.stat()
    assert st.st_mtime_ns == 3000 * 10**9 + 3
    assert st.st_atime_ns >= before
    assert st.st_ctime_ns >= before
    utimens(path, (0, UTIME_OMIT), (0, UTIME_OMIT))
    assert path.stat().st_mtime_ns == 3000 * 10**9 + 3
    utimens(path, (-5, 7), (1 << 34, 999999999))  # before 1970, after 2106
    st = path.stat()
    assert (st.st_atime_ns, st.st_mtime_ns) == (-5 * 10**9 + 7, (1 << 34) * 10**9 + 999999999)


def test_mknod_large_numbers(volume):
    volume.mount()
    dev = os.makedev(4095, (1 << 20) - 1)
    os.mknod(volume.mnt / "blk", stat.S_IFBLK | 0o640, dev)
    os.mknod(volume.mnt / "plain", stat.S_IFREG | 0o604)
    volume.remount()
    st = (volume.mnt / "blk").stat()
    assert stat.S_ISBLK(st.st_mode) and st.st_rdev == dev
    assert stat.S_ISREG((volume.mnt / "plain").stat().st_mode)
    volume.umount()
    volume.check()


def test_setgid_is_inherited(mnt):
    room = mnt / "room"
    room.mkdir()
    os.chown(room, 0, 77)
    os.chmod(room, 0o2777)
    (room / "f").touch()
    (room / "d").mkdir()
    os.mkfifo(room / "p")
    os.symlink("x", room / "l")
    for name in ("f", "d", "p", "l"):
        assert os.lstat(room / name).st_gid == 77, name
    assert (room / "d").stat().st_mode & stat.S_ISGID
    assert not (room / "f").stat().st_mode & stat.S_ISGID

    def make():
        os.close(os.open(room / "g", os.O_CREAT | os.O_EXCL, 0o2775))
        os.mkdir(room / "h", 0o775)

    # Who is not of the group cannot make a program that runs with it.
    assert as_user(USER, make) == 0
    assert (room / "g").stat().st_gid == 77
    assert not (room / "g").stat().st_mode & stat.S_ISGID
    assert (room / "h").stat().st_mode & stat.S_ISGID


def test_names_of_all_bytes(volume):
    volume.mount()
    root = bytes(volume.mnt)
    names = {bytes([b]) for b in range(1, 256) if b not in b"/."} | {b"...", b".x", b"x" * 253 + b"\xff", b"%s\n\t\\"}
    for name in names:
        os.close(os.open(root + b"/" + name, os.O_CREAT | os.O_EXCL))
    volume.remount()
    assert set(os.listdir(root)) == names
    for name in names:
        os.rename(root + b"/" + name, root + b"/" + name[:-1] + b"\x01" + name[-1:])
    for name in os.listdir(root):
        os.unlink(root + b"/" + name)
    assert os.listdir(root) == []
    volume.umount()
    volume.check()


# ---- data ------------------------------------------------------------------------------------------

@pytest.mark.parametrize("off", [1 << 44, (1 << 44) - 3, (1 << 60) - 8192])
def test_sparse_far_out(mnt, off):
    fd = os.open(mnt / "f", os.O_CREAT | os.O_RDWR)
    try:
        assert os.pwrite(fd, b"far", off) == 3
    except OSError as e:  # beyond what a file may have
        assert e.errno == errno.EFBIG and off > 1 << 44
        assert os.fstat(fd).st_size == 0
        os.close(fd)
        return
    assert os.fstat(fd).st_size == off + 3
    assert os.fstat(fd).st_blocks <= 2 * 8
    assert os.pread(fd, 8, off - 5) == b"\0" * 5 + b"far"
    assert os.lseek(fd, 0, os.SEEK_DATA) == off // 4096 * 4096
    os.ftruncate(fd, off + 1)
    assert os.pread(fd, 8, off) == b"f"
    os.ftruncate(fd, 0)
    assert os.fstat(fd).st_blocks == 0
    os.close(fd)


def test_fallocate_modes_at_odd_edges(mnt):
    fd = os.open(mnt / "f", os.O_CREAT | os.O_RDWR)
    want = bytearray(os.urandom(40000))
    os.pwrite(fd, want, 0)

    def check():
        assert os.fstat(fd).st_size == len(want)
        assert os.pread(fd, len(want) + 10, 0) == want

    fallocate(fd, KEEP_SIZE, 39000, 100001)
    check()
    assert os.fstat(fd).st_blocks * 512 >= 139001
    for off, length in ((1, 1), (4095, 2), (5000, 3), (8192, 4096), (9001, 13000), (39999, 1)):
        fallocate(fd, ZERO_RANGE, off, length)
        want[off:off + length] = bytes(length)
        check()
    fallocate(fd, ZERO_RANGE | KEEP_SIZE, 39990, 5000)
    want[39990:] = bytes(10)
    check()
    fallocate(fd, PUNCH_HOLE | KEEP_SIZE, 20001, 8191)
    want[20001:28192] = bytes(8191)
    check()
    fallocate(fd, ZERO_RANGE, 39000, 3000)
    want[39000:] = bytes(3000)
    check()
    fallocate(fd, 0, 41999, 2002)
    want += bytes(2001)
    check()
    os.pwrite(fd, b"end", 44000)
    want[44000:] = b"end"
    check()
    fails(errno.EOPNOTSUPP, fallocate, fd, PUNCH_HOLE, 0, 4096)
    os.close(fd)


def test_private_mapping(mnt):
    fd = os.open(mnt / "f", os.O_CREAT | os.O_RDWR)
    os.pwrite(fd, b"a" * 10000, 0)
    with mmap.mmap(fd, 10000, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ | mmap.PROT_WRITE) as m:
        assert m[:] == b"a" * 10000
        m[5000:5003] = b"own"
        assert os.pread(fd, 3, 5000) == b"aaa"
    with mmap.mmap(fd, 10000, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ) as m:
        assert m[4999:5004] == b"aaaaa"
    os.close(fd)


# Safety rules: U1
@pytest.mark.parametrize("prot", [mmap.PROT_READ, mmap.PROT_READ | mmap.PROT_WRITE])
def test_shared_mapping_is_refused(mnt, prot):
    """By the call that asks for it, so that programs do without (docs/internals/LOCKING.md)."""
    fd = os.open(mnt / "f", os.O_CREAT | os.O_RDWR)
    os.pwrite(fd, b"a" * 10000, 0)
    fails(errno.ENODEV, lambda: mmap.mmap(fd, 10000, flags=mmap.MAP_SHARED, prot=prot))
    os.close(fd)
