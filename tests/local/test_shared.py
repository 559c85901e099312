# SPDX-License-Identifier: GPL-2.0-or-later
"""Shared disks on one node: csvadm vhd share and unshare, and what a writer of such a disk may do."""
import contextlib
import ctypes
import errno
import json
import os
import subprocess

import pytest

from conftest import BIN, as_user
from test_leases import Holder, busy, eventually

MIB = 1 << 20
INVALID, BUSY = 2, 3
PUNCH_HOLE, ZERO_RANGE = 3, 16


@contextlib.contextmanager
def opened(path, flags=os.O_RDWR):
    fd = os.open(path, flags)
    try:
        yield fd
    finally:
        os.close(fd)


def fails(code, call, *arguments):
    with pytest.raises(OSError) as caught:
        call(*arguments)
    assert caught.value.errno == code


def fallocate(fd, mode, offset, length):
    if ctypes.CDLL(None, use_errno=True).fallocate(fd, mode, ctypes.c_long(offset), ctypes.c_long(length)):
        raise OSError(ctypes.get_errno(), "fallocate")


def vhd(volume, *words):
    return json.loads(volume.csvadm("--json", "vhd", *words).stdout)


def refused(volume, code, *words):
    done = volume.csvadm("vhd", *words, check=False)
    assert (done.returncode, done.stderr.count("\n")) == (code, 1), done.stderr
    return done.stderr


def first_hole(path):
    with opened(path, os.O_RDONLY) as fd:
        return os.lseek(fd, 0, os.SEEK_HOLE)


def mode(volume, path):
    return vhd(volume, "info", path)["lease"]["mode"]


def patchy(path, size=16 * MIB + 512):
    """Makes a file of data, holes and preallocated space, and returns its content."""
    with opened(path, os.O_RDWR | os.O_CREAT) as fd:
        os.ftruncate(fd, size)
        os.posix_fallocate(fd, 2 * MIB, 3 * MIB)
        for offset in (100, 3 * MIB + 7, 11 * MIB):
            os.pwrite(fd, b"kept" * 3000, offset)
    return path.read_bytes()


@pytest.fixture(name="disk")
def _disk(volume, mnt):
    patchy(mnt / "disk.raw")
    vhd(volume, "share", mnt / "disk.raw")
    return mnt / "disk.raw"


@pytest.mark.parametrize("name", ["quorum.raw", "quorum"])
def test_share_and_unshare(volume, mnt, name):
    path = mnt / name
    content = patchy(path)
    assert vhd(volume, "share", path)["lease"]["mode"] == "shared"
    volume.kill()
    volume.mount()
    assert path.read_bytes() == content and first_hole(path) == len(content)
    assert vhd(volume, "info", path)["lease"]["alive"] is False
    other = Holder(path)
    with opened(path) as fd:
        assert os.pwrite(fd, b"second", 4096) == 6 and os.pread(fd, 6, 4096) == b"second"
    assert vhd(volume, "share", path)["lease"]["alive"] is True
    assert "has it open" in refused(volume, BUSY, "unshare", path)
    other.close()
    assert vhd(volume, "unshare", path)["lease"]["mode"] == "none"
    other = Holder(path)
    busy(os.open, path, os.O_RDWR)
    assert "has it open" in refused(volume, BUSY, "share", path)
    other.close()


# Safety rules: H11
def test_size_and_blocks_never_change(volume, disk):
    content = disk.read_bytes()
    size = len(content)
    with opened(disk) as fd, opened(disk, os.O_WRONLY | os.O_APPEND) as appender:
        fails(errno.EFBIG, os.pwrite, fd, bytes(1024), size - 512)
        fails(errno.EFBIG, os.write, appender, b"x")
        fails(errno.EFBIG, os.posix_fallocate, fd, 0, size + 1)
        os.posix_fallocate(fd, 0, size)
        for how in (PUNCH_HOLE, ZERO_RANGE):
            fails(errno.EOPNOTSUPP, fallocate, fd, how, 0, MIB)
        for length in (0, size + MIB):
            fails(errno.EPERM, os.ftruncate, fd, length)
    fails(errno.EPERM, os.truncate, disk, 0)
    fails(errno.EPERM, os.open, disk, os.O_WRONLY | os.O_TRUNC)
    assert "vhd unshare" in refused(volume, INVALID, "resize", disk, "--size", "1G")
    assert disk.read_bytes() == content and first_hole(disk) == size


def test_qemu_discards_and_writes_zeros(disk):
    subprocess.run(["qemu-io", "-f", "raw", "-t", "none", "-d", "unmap", "-c", "write -P 7 0 2M", "-c", "discard 1M 1M",
                    "-c", "write -z -u 0 1M", disk], check=True, capture_output=True)
    assert disk.read_bytes()[:2 * MIB] == bytes(MIB) + b"\7" * MIB
    assert first_hole(disk) == disk.stat().st_size


def test_times_are_kept_at_the_close(volume, disk):
    os.utime(disk, (1000, 1000))
    with opened(disk) as fd:
        os.pwrite(fd, bytes(4096), 0)
    volume.remount()
    assert disk.stat().st_mtime > 1000


def test_killed_command_leaves_an_ordinary_image(volume, mnt):
    path = mnt / "disk.raw"
    content = patchy(path)
    done = subprocess.run(["strace", "-o", "/dev/null", "-e", "inject=pwrite64:signal=KILL:when=2",
                           BIN / "csvadm", "vhd", "share", path], check=False, capture_output=True)
    assert done.returncode == -9
    assert mode(volume, path) != "shared" and path.read_bytes() == content and first_hole(path) < len(content)
    vhd(volume, "share", path)
    assert mode(volume, path) == "shared" and path.read_bytes() == content


def test_full_volume(volume, mnt):
    with opened(mnt / "big.raw", os.O_RDWR | os.O_CREAT) as fd:
        os.ftruncate(fd, 8 << 30)
    done = volume.csvadm("vhd", "share", mnt / "big.raw", check=False)
    assert done.returncode and "free some space" in done.stderr
    assert mode(volume, mnt / "big.raw") != "shared"


def test_what_cannot_be_shared(volume, mnt):
    for name, kind in (("dynamic.vhd", "dynamic"), ("fixed.vhdx", "fixed")):
        create = ("create", mnt / name, "--size", "4M", "--type", kind)
        assert "cannot be shared" in refused(volume, INVALID, *create, "--shared")
        vhd(volume, *create)
        assert "cannot be shared" in refused(volume, INVALID, "share", mnt / name)
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", mnt / "a.qcow2", "4M"], check=True)
    assert "qcow2" in refused(volume, INVALID, "share", mnt / "a.qcow2")
    (mnt / "odd.raw").write_bytes(bytes(1000))
    assert "multiple of 512" in refused(volume, INVALID, "share", mnt / "odd.raw")
    assert "not on a csvfs volume" in refused(volume, INVALID, "share", volume.log)


def test_only_the_owner_shares(volume, mnt):
    path = mnt / "disk.raw"
    patchy(path)
    path.chmod(0o666)
    program = os.open(BIN / "csvadm", os.O_RDONLY)

    def share():
        done = subprocess.run([f"/proc/self/fd/{program}", "vhd", "share", path], pass_fds=[program], check=False,
                              capture_output=True, text=True)
        if done.returncode:
            raise OSError(errno.EPERM if "not permitted" in done.stderr else errno.EIO, done.stderr)

    assert as_user(1000, share) == errno.EPERM
    os.chown(path, 1000, 1000)
    assert as_user(1000, share) == 0 and mode(volume, path) == "shared"
    os.close(program)


def test_a_shared_disk_is_no_parent(volume, mnt):
    base, child = mnt / "base.vhd", mnt / "child.avhd"
    assert vhd(volume, "create", base, "--size", "4M", "--shared")["lease"]["mode"] == "shared"
    assert "cannot be a parent" in refused(volume, INVALID, "create", child, "--parent", base)
    vhd(volume, "unshare", base)
    vhd(volume, "create", child, "--parent", base)
    assert "child.avhd" in refused(volume, BUSY, "share", base)
    content = child.read_bytes()
    child.unlink()
    vhd(volume, "share", base)
    child.write_bytes(content)
    with pytest.raises(OSError):
        os.open(f"{child}@raw", os.O_RDONLY)
    assert "shared" in volume.log.read_text()


def test_view_of_a_fixed_vhd(volume, mnt):
    path, view = mnt / "disk.vhd", f"{mnt}/disk.vhd@raw"
    vhd(volume, "create", path, "--size", "4M", "--shared")
    footer = path.read_bytes()[4 * MIB:]
    other = Holder(view)
    with opened(view) as fd:
        assert os.fstat(fd).st_size == 4 * MIB
        os.pwrite(fd, b"x" * 4096, 4 * MIB - 4096)
        os.pwrite(fd, b"odd", 1)
        assert os.pread(fd, 8192, 4 * MIB - 4096) == b"x" * 4096
        with pytest.raises(OSError):
            os.pwrite(fd, bytes(512), 4 * MIB)
        fails(errno.EOPNOTSUPP, fallocate, fd, PUNCH_HOLE, 0, MIB)
        fails(errno.EPERM, os.ftruncate, fd, 8 * MIB)
        busy(os.open, path, os.O_RDWR)
    other.close()
    assert path.read_bytes() == b"\0odd".ljust(4 * MIB - 4096, b"\0") + b"x" * 4096 + footer
    os.close(eventually(os.open, path, os.O_RDWR))
