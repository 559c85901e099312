# SPDX-License-Identifier: GPL-2.0-or-later
"""The kernel caches attributes (U1), and every change on the same node shows at once."""
import ctypes
import os
import resource
import struct

ROUNDS = 20
FIELDS = ("st_mode", "st_nlink", "st_uid", "st_size", "st_blocks", "st_mtime_ns", "st_ctime_ns")
AT_EMPTY_PATH, AT_STATX_FORCE_SYNC, STATX_BLOCKS, STATX_BASIC_STATS = 0x1000, 0x2000, 0x400, 0x7ff
libc = ctypes.CDLL(None)


def requests(call, count=1000):
    """FUSE requests for each call. The caller leaves the processor once for each."""
    def switches():
        usage = resource.getrusage(resource.RUSAGE_THREAD)
        return usage.ru_nvcsw + usage.ru_nivcsw

    before = switches()
    for _ in range(count):
        call()
    return (switches() - before) / count


def test_repeated_stat_needs_no_getattr(mnt):
    (mnt / "a/b").mkdir(parents=True)
    with open(mnt / "a/b/file", "w") as file, open(mnt / "disk.img", "w") as image:
        assert requests(lambda: os.fstat(file.fileno())) < 0.25 * requests(lambda: os.fstat(image.fileno()))
        assert requests(lambda: os.stat(mnt / "a/b/file")) < 5  # three LOOKUPs, and none of the four GETATTRs


def fields(fd):
    found = os.fstat(fd)
    return {name: getattr(found, name) for name in FIELDS}


def blocks(fd, mask=STATX_BLOCKS, flags=0):
    found = ctypes.create_string_buffer(256)
    assert libc.statx(fd, b"", AT_EMPTY_PATH | flags, mask, found) == 0
    return struct.unpack_from("<Q", found, 48)[0]


def uncached(fd):
    blocks(fd, STATX_BASIC_STATS, AT_STATX_FORCE_SYNC)
    return fields(fd)


def acl(mask):
    entries = (1, 6, ~0), (2, 4, 4711), (4, 0, ~0), (16, mask, ~0), (32, 0, ~0)
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def rename_to_and_fro(path, n):
    names = [path, f"{path}.moved"]
    os.rename(names[n % 2], names[1 - n % 2])


def append(fd, n):
    with open(f"/proc/self/fd/{fd}", "ab", buffering=0) as again:
        again.write(b"x" * (n + 1))


CHANGES = {
    "overwrite": lambda path, fd, n: os.pwrite(fd, b"y", 0),
    "append": lambda path, fd, n: append(fd, n),
    "truncate": lambda path, fd, n: os.ftruncate(fd, n + 2),
    "fallocate": lambda path, fd, n: os.posix_fallocate(fd, (n + 1) << 16, 4096),
    "copy": lambda path, fd, n: os.copy_file_range(fd, fd, 1, 0, (n + 1) << 16),
    "chown": lambda path, fd, n: os.fchown(fd, n + 1, 0),
    "link": lambda path, fd, n: os.link(path, f"{path}.{n}"),
    "rename": lambda path, fd, n: rename_to_and_fro(path, n),
    "xattr": lambda path, fd, n: os.setxattr(fd, f"user.{n}", b"v" * 2000),
    "acl": lambda path, fd, n: os.setxattr(fd, "system.posix_acl_access", acl(n % 8)),
}


def test_changes_to_a_file_show_at_once(mnt):
    for name, change in CHANGES.items():
        path = mnt / name
        path.write_bytes(b"x")
        with open(path, "r+b", buffering=0) as file:
            for n in range(ROUNDS):
                before = [fields(file.fileno()) for _ in range(3)][-1]
                change(path, file.fileno(), n)
                seen = fields(file.fileno())
                assert seen == uncached(file.fileno()) != before, name


# Safety rules: U1
def test_change_that_the_kernel_does_not_expect(mnt):
    """After setxattr the kernel asks only for ctime again, but large attributes also take blocks."""
    with open(mnt / "file", "wb") as file:
        for n in range(ROUNDS):
            before = [blocks(file.fileno()) for _ in range(3)][-1]
            os.setxattr(file.fileno(), f"user.{n}", b"v" * 9000)
            assert blocks(file.fileno()) > before


def test_changes_to_a_directory_show_at_once(mnt):
    folder = os.open(mnt, os.O_RDONLY)
    for n in range(ROUNDS):
        for change in (os.mkdir, os.rmdir, os.mknod):
            before = [fields(folder) for _ in range(3)][-1]
            change(f"name{n}", dir_fd=folder)
            seen = fields(folder)
            assert seen == uncached(folder) != before
    os.close(folder)
