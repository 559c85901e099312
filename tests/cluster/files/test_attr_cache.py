# SPDX-License-Identifier: GPL-2.0-or-later
"""Attributes that a node's kernel has cached never outlive a change on another node (U1)."""
import errno
import os
import signal
import time

import pytest

from daemons import keepers_of, pid_of
from test_coherence import acl

ROUNDS = 10
MIN_HOLD_S = 0.011  # a node keeps a new lock for 10 ms, by when the cached attributes would have expired


def cache(look):
    """Looks until the lock may be taken away at once. The kernel has then just cached the attributes."""
    look()
    until = time.monotonic() + MIN_HOLD_S
    while time.monotonic() < until:
        look()


@pytest.fixture
def paths(cluster, place):
    """One file, as n1 and n2 see it. The test calls both directly, to be faster than the cache expires."""
    one, two = (cluster.node(name).path(f"{place}/file") for name in ("n1", "n2"))
    with open(one, "wb") as file:
        os.fsync(file.fileno())
    return one, two


# Safety rules: U1
def test_fstat_sees_changes_of_another_node(paths):
    with open(paths[0], "rb") as one, open(paths[1], "r+b") as two:
        for n in range(1, ROUNDS + 1):
            cache(lambda: os.fstat(one.fileno()))
            os.fchown(two.fileno(), n, 0)
            assert os.fstat(one.fileno()).st_uid == n
            cache(paths[0].stat)
            os.pwrite(two.fileno(), b"x", n)
            assert os.lseek(one.fileno(), 0, os.SEEK_END) == n + 1


def test_cached_acl_goes_with_the_lock(paths):
    with open(paths[0], "rb") as one:
        for n in range(ROUNDS):
            os.setxattr(paths[1], "system.posix_acl_access", bytes.fromhex(acl(4711, n % 8)))
            assert os.getxattr(one.fileno(), "system.posix_acl_access").hex() == acl(4711, n % 8)


def test_killed_csvfs_leaves_no_old_attributes(cluster, paths):
    pid = pid_of(cluster.node("n1"), "csvfs")
    keeper, = keepers_of(cluster.node("n1"), pid)
    one = os.open(paths[0], os.O_PATH)
    try:
        os.kill(keeper, signal.SIGSTOP)
        cache(lambda: os.fstat(one))
        os.kill(pid, signal.SIGKILL)
        os.kill(keeper, signal.SIGKILL)
        os.chown(paths[1], 4711, 0)
        with pytest.raises(OSError) as refused:
            os.fstat(one)
        assert refused.value.errno == errno.ENOTCONN
    finally:
        os.close(one)
