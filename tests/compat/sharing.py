# SPDX-License-Identifier: GPL-2.0-or-later
"""A lease and locks that a process on one node takes, and that must keep a process on another node out."""
import errno

from agents import errno_of
from harness.instance import MOUNT_POINT

IMAGE, FILE = f"{MOUNT_POINT}/disk.img", f"{MOUNT_POINT}/file"
CREATE = "O_RDWR|O_CREAT"


def take_lease_and_locks(holder):
    holder.open("image", IMAGE, CREATE)
    holder.pwrite("image", "leased", 0)
    holder.open("file", FILE, CREATE)
    holder.posix_lock("file", "w", 10, 10)
    holder.flock("file", "LOCK_EX")


def assert_excluded(other):
    """Another node cannot get what take_lease_and_locks() has taken."""
    assert errno_of(other.open, "image", IMAGE, "O_RDWR") == errno.EBUSY
    other.open("file", FILE, "O_RDWR")
    assert errno_of(other.posix_lock, "file", "w", 15, 1) == errno.EAGAIN
    assert errno_of(other.flock, "file", "LOCK_EX") == errno.EAGAIN
    other.posix_lock("file", "w", 20, 10)
    other.close("file")
