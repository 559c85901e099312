# SPDX-License-Identifier: GPL-2.0-or-later
"""One of everything that a volume can store, and a listing that shows whether it is all still there."""
import hashlib
import os
import random
import stat
import struct
import subprocess

BLOCK = 4096
# POSIX ACL, version 2: the owner rw, user 1000 r, the group r, mask r, others nothing.
ACL = struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in (
    (1, 6, 0xFFFFFFFF), (2, 4, 1000), (4, 4, 0xFFFFFFFF), (16, 4, 0xFFFFFFFF), (32, 0, 0xFFFFFFFF)))


def fill_names(top):
    (top / "a" / "b" / "c").mkdir(parents=True)
    (top / "many").mkdir()
    for number in range(80):  # more than one block of entries
        (top / "many" / f"{number:03}-{'n' * (3 * number)}").touch()
    for path in sorted((top / "many").iterdir())[::7]:
        path.unlink()
    (top / "a" / "text").write_text("hello\n")
    os.link(top / "a" / "text", top / "a" / "b" / "second name")
    (top / "a" / "b" / "c").rename(top / "moved")
    (top / os.fsdecode(b"bytes \xff\n")).touch()
    (top / "short link").symlink_to("a/text")
    (top / "long link").symlink_to("x/" * 1500 + "x")
    os.mkfifo(top / "fifo")
    os.mknod(top / "device", stat.S_IFCHR | 0o600, os.makedev(1, 3))


def fill_data(top, rng):
    (top / "plain").write_bytes(rng.randbytes(300 * BLOCK + 17))
    with open(top / "scattered.raw", "wb", buffering=0) as file:  # more extents than an inode holds
        for number in range(300):
            os.pwrite(file.fileno(), rng.randbytes(BLOCK), number * 3 * BLOCK)
    with open(top / "preallocated.img", "wb", buffering=0) as file:
        os.posix_fallocate(file.fileno(), 0, 1024 * BLOCK)
        os.pwrite(file.fileno(), rng.randbytes(512), 100 * BLOCK + 512)
    subprocess.run(["fallocate", "--punch-hole", "-o", "64K", "-l", "128K", top / "plain"], check=True)


def fill_attributes(top, rng):
    os.setxattr(top / "plain", "user.small", b"1")
    os.setxattr(top / "plain", "trusted.large", rng.randbytes(20000))
    for number in range(40):
        os.setxattr(top / "a", f"user.{number}", rng.randbytes(100))
    os.setxattr(top / "a" / "text", "system.posix_acl_access", ACL)
    os.setxattr(top / "moved", "system.posix_acl_default", ACL)
    os.chown(top / "plain", 1000, 2000)
    os.chmod(top / "plain", 0o4750)
    os.utime(top / "plain", ns=(10**18 + 1, 5 * 10**18 + 2))


def fill(top, seed):
    print(f"seed {seed}")
    rng = random.Random(seed)
    top.mkdir()
    fill_names(top)
    fill_data(top, rng)
    fill_attributes(top, rng)


def describe(path):
    info = path.lstat()
    facts = {name: getattr(info, f"st_{name}")
             for name in ("ino", "mode", "nlink", "uid", "gid", "size", "blocks", "rdev", "mtime_ns", "ctime_ns")}
    facts["xattrs"] = {name: os.getxattr(path, name, follow_symlinks=False)
                       for name in os.listxattr(path, follow_symlinks=False)
                       if not name.startswith("trusted.csvfs.chain.")}  # Only the releases list these records.
    if stat.S_ISREG(info.st_mode) and info.st_size:
        facts["sha256"] = hashlib.sha256(path.read_bytes()).hexdigest()
    if stat.S_ISLNK(info.st_mode):
        facts["target"] = os.readlink(path)
    return facts


def listing(top):
    """Everything below a directory, by name."""
    return {str(path.relative_to(top)): describe(path) for path in top.rglob("*")}


def sync(top):
    """Makes everything below a directory durable."""
    for path in [top, *top.rglob("*")]:
        if not path.is_symlink() and (path.is_dir() or path.stat().st_size):
            descriptor = os.open(path, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)
