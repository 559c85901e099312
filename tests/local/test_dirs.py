# SPDX-License-Identifier: GPL-2.0-or-later
"""Directories that are removed while somebody has them open or works in them."""
import concurrent.futures
import errno
import json
import os
import subprocess

import pytest

from harness.wait import wait_until


def fails(code, call, *args, **named):
    with pytest.raises(OSError) as e:
        call(*args, **named)
    assert e.value.errno == code


def inodes(volume):
    """How many there are on the LUN, with and without names."""
    fd = os.open(volume.mnt, os.O_RDONLY)
    os.fsync(fd)
    os.close(fd)
    return json.loads(volume.csvadm("--json", "check", "--online", volume.image).stdout)["inodes"]


def wait_freed(volume, left=1):
    """Only `left` inodes remain, with the root.  The kernel tells when it has forgotten a directory, after the rmdir."""
    wait_until(f"at most {left} inodes", lambda: inodes(volume) <= left)


@pytest.fixture(name="replaced", params=["rmdir", "rename"])
def _replaced(request, mnt):
    """Takes the name of an empty directory away."""
    def remove(path):
        if request.param == "rmdir":
            os.rmdir(path)
        else:
            (mnt / "other").mkdir()
            os.rename(mnt / "other", path)
            os.rmdir(path)
    return remove


def test_open(volume, mnt, replaced):
    (mnt / "d").mkdir()
    fd, second = (os.open(mnt / "d", os.O_RDONLY) for _ in range(2))
    replaced(mnt / "d")
    os.close(second)
    assert os.fstat(fd).st_nlink == 0
    assert os.listdir(fd) == []
    fails(errno.ENOENT, os.mkdir, "x", dir_fd=fd)
    fails(errno.ENOENT, os.open, "x", os.O_CREAT | os.O_WRONLY, dir_fd=fd)
    fails(errno.ENOENT, os.stat, "x", dir_fd=fd)
    os.fchmod(fd, 0o711)
    assert os.fstat(fd).st_mode & 0o777 == 0o711
    wait_freed(volume, left=2)
    assert inodes(volume) == 2
    os.close(fd)
    wait_freed(volume)


def test_worked_in(volume, mnt, replaced):
    """Without a descriptor."""
    (mnt / "d").mkdir()
    os.chdir(mnt / "d")
    try:
        replaced(mnt / "d")
        assert os.stat(".").st_nlink == 0
        assert os.listdir(".") == []
        fails(errno.ENOENT, os.mkdir, "x")
        assert os.stat("..").st_ino == mnt.stat().st_ino
        wait_freed(volume, left=2)
        assert inodes(volume) == 2
    finally:
        os.chdir("/")
    wait_freed(volume)


def test_unmounted_with_one(volume):
    """The mount goes with its last user, who was in a removed directory: nothing of it stays."""
    volume.mount()
    (volume.mnt / "d").mkdir()
    fd = os.open(volume.mnt / "d", os.O_RDONLY)
    os.rmdir(volume.mnt / "d")
    subprocess.run(["umount", "-l", volume.mnt], check=True)
    os.close(fd)
    assert volume.wait_end() == 0
    assert json.loads(volume.csvadm("--json", "check", volume.image).stdout)["inodes"] == 1


def test_many_threads_create_at_once(mnt):
    """All are offered the same block for their inode, and only one gets it."""
    def fill(number):
        (mnt / str(number)).mkdir()
        for name in "abcde":
            (mnt / str(number) / name).touch(exist_ok=False)

    with concurrent.futures.ThreadPoolExecutor(200) as pool:
        list(pool.map(fill, range(200)))
    assert len(list(mnt.glob("*/*"))) == 1000
