# SPDX-License-Identifier: GPL-2.0-or-later
"""What is free goes back to the LUN: at once where much was freed, and by fstrim."""
import errno
import fcntl
import os
import struct
import subprocess

import pytest

from harness.wait import wait_until

FITRIM = 0xC0185879
MIB = 1 << 20


def taken(volume):
    """Bytes that the LUN's file takes up below."""
    return os.stat(volume.image).st_blocks * 512


def until_taken(volume, most):
    wait_until(f"the image to take at most {most} bytes", lambda: taken(volume) <= most)


def fill(path, size=64 * MIB):
    with open(path, "wb") as file:
        for _ in range(size // MIB):
            file.write(os.urandom(MIB))
        os.fsync(file.fileno())


def trim(path, start=0, length=(1 << 64) - 1, least=0):
    """ioctl FITRIM; bytes given back."""
    fd = os.open(path, os.O_RDONLY)
    try:
        answer = fcntl.ioctl(fd, FITRIM, struct.pack("QQQ", start, length, least))
    finally:
        os.close(fd)
    return struct.unpack("QQQ", answer)[1]


def sync(mnt):
    fd = os.open(mnt, os.O_RDONLY)
    os.fsync(fd)
    os.close(fd)


def test_removed_and_punched(volume, mnt):
    before = taken(volume)
    fill(mnt / "one")
    fill(mnt / "two")
    assert taken(volume) > before + 127 * MIB
    (mnt / "one").unlink()
    sync(mnt)
    until_taken(volume, before + 66 * MIB)
    subprocess.run(["fallocate", "--punch-hole", "-o", "8M", "-l", "32M", mnt / "two"], check=True)
    sync(mnt)
    until_taken(volume, before + 34 * MIB)
    with open(mnt / "two", "rb") as file:
        assert any(file.read(8 * MIB)) and not any(file.read(32 * MIB)) and any(file.read())
    os.truncate(mnt / "two", 0)
    sync(mnt)
    until_taken(volume, before + 2 * MIB)


def test_fstrim(volume):
    volume.mount("nodiscard")
    before = taken(volume)
    fill(volume.mnt / "old")
    fill(volume.mnt / "kept", 4 * MIB)
    content = (volume.mnt / "kept").read_bytes()
    (volume.mnt / "old").unlink()
    sync(volume.mnt)
    assert taken(volume) > before + 64 * MIB
    done = subprocess.run(["fstrim", "-v", volume.mnt], check=False, capture_output=True, text=True)
    assert done.returncode == 95 or "not supported" in done.stderr, done  # it was mounted so
    volume.remount()
    done = subprocess.run(["fstrim", "-v", volume.mnt], check=True, capture_output=True, text=True)
    assert "trimmed" in done.stdout, done
    assert taken(volume) < before + 6 * MIB
    assert (volume.mnt / "kept").read_bytes() == content
    free = os.statvfs(volume.mnt).f_bfree * 4096
    assert trim(volume.mnt) == free
    assert 0 < trim(volume.mnt, length=512 * MIB) < free
    for senseless in ({"least": 1 << 40}, {"length": 0}, {"length": 4095}, {"start": 4 << 30}, {"start": 2**64 - 1}):
        with pytest.raises(OSError) as refused:
            trim(volume.mnt, **senseless)
        assert refused.value.errno == errno.EINVAL, senseless
    assert trim(volume.mnt, start=(4 << 30) - 1) == 0
    volume.umount()
    volume.check()


def test_who_may(volume):
    """Root alone, and of what may be written."""
    volume.mount()
    pid = os.fork()
    if pid == 0:
        os.setresuid(1000, 1000, 1000)
        try:
            trim(volume.mnt)
        except OSError as error:
            os._exit(error.errno)
        os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == errno.EPERM
    volume.umount()
    volume.mount("ro")
    try:
        trim(volume.mnt)
        raise AssertionError("trimmed read-only")
    except OSError as error:
        assert error.errno == errno.EROFS
    volume.umount()


def test_full_volume_gets_its_space_back(volume):
    """Deleting makes room for the very next write, though what is freed has to be discarded first."""
    volume.mount()
    size = os.statvfs(volume.mnt).f_bavail * 4096
    for name in ("a", "b"):
        subprocess.run(["fallocate", "-l", str(size * 45 // 100), volume.mnt / name], check=True)
    for _ in range(5):
        (volume.mnt / "a").unlink()
        subprocess.run(["fallocate", "-l", str(size * 45 // 100), volume.mnt / "a"], check=True)
    volume.umount()
    volume.check()
