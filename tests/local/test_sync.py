# SPDX-License-Identifier: GPL-2.0-or-later
"""What makes changes durable besides an fsync of each file. A crash is a SIGKILL, which loses what is not committed.

sync(2) reaches every volume on the machine, so no other test may have a mount while this file runs.
"""
import contextlib
import json
import os
import platform
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from conftest import fsync
from kept import _stoppable, _unmounted  # noqa: F401

OVERWRITE = """
import os, sys
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
os.pwrite(fd, bytes(4096), 0)
os.fsync(fd)
print(flush=True)
while True:
    os.pwrite(fd, bytes(4096), 0)
"""
KERNEL_REPORTS_SYNC = [int(number) for number in re.findall(r"\d+", platform.release())[:2]] >= [6, 18]


@contextlib.contextmanager
def busy_guest(mnt):
    """Steady writes, which keep the volume from going idle."""
    with subprocess.Popen(["/usr/bin/python3", "-c", OVERWRITE, mnt / "guest.img"], stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL) as guest:
        try:
            assert guest.stdout.readline()
            yield
        finally:
            guest.kill()


def crash_and_mount(volume, *descriptors):
    volume.kill()
    for fd in descriptors:
        with contextlib.suppress(OSError):
            os.close(fd)
    volume.mount()


def sync_everything(volume):
    """As docs/LIMITS.md says: older kernels need the volume's name."""
    subprocess.run(["sync", *([] if KERNEL_REPORTS_SYNC else [volume.mnt])], check=True)


@pytest.mark.parametrize("sync", [sync_everything, lambda volume: fsync(volume.mnt)], ids=["sync", "fsync-of-root"])
def test_sync_covers_open_files_on_a_busy_volume(volume, mnt, sync):
    fd = os.open(mnt / "file", os.O_RDWR | os.O_CREAT)
    os.fsync(fd)
    with busy_guest(mnt):
        os.write(fd, b"appended")
        os.pwrite(fd, b"A", 0)
        written = os.fstat(fd).st_mtime_ns
        sync(volume)
        crash_and_mount(volume, fd)
    assert ((mnt / "file").read_bytes(), (mnt / "file").stat().st_mtime_ns) == (b"Appended", written)


def test_interrupted_sync_ends(stoppable):
    stoppable.stop.write_text("SYNC.begun die")
    with ThreadPoolExecutor(1) as pool:
        pool.submit(sync_everything, stoppable.volume).result(600)  # sync(2) also waits for the disks of others
    assert not stoppable.stop.exists()
    stoppable.umount()


def test_fsync_covers_attributes(volume, mnt):
    fd = os.open(mnt / "file", os.O_RDWR | os.O_CREAT)
    os.fsync(fd)
    os.fchmod(fd, 0o604)
    os.setxattr(fd, "user.note", b"kept")
    os.fsync(fd)
    crash_and_mount(volume, fd)
    assert ((mnt / "file").stat().st_mode & 0o777, os.getxattr(mnt / "file", "user.note")) == (0o604, b"kept")


@pytest.mark.parametrize("option", ["sync", "dirsync"])
def test_synchronous_mount(volume, option):
    """Each call is the last one before a crash."""
    file = volume.mnt / "file"
    volume.mount(option)
    file.touch()
    volume.kill()
    volume.mount(option)
    file.rename(volume.mnt / "renamed")
    volume.kill()
    volume.mount(option)
    fd = os.open(volume.mnt / "renamed", os.O_WRONLY | (0 if option == "sync" else os.O_SYNC))
    os.write(fd, b"content")
    crash_and_mount(volume, fd)
    assert (volume.mnt / "renamed").read_bytes() == b"content"


def test_volume_sync_command(volume, mnt):
    fd = os.open(mnt / "file", os.O_RDWR | os.O_CREAT)
    os.fsync(fd)
    with busy_guest(mnt):
        os.write(fd, b"appended")
        done = volume.csvadm("--json", "volume", "sync", mnt / "file")
        crash_and_mount(volume, fd)
    assert json.loads(done.stdout)["mount"] == str(mnt)
    assert (mnt / "file").read_bytes() == b"appended"
    assert "not on a csvfs volume" in volume.csvadm("volume", "sync", volume.dir, check=False).stderr
