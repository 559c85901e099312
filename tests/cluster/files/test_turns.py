# SPDX-License-Identifier: GPL-2.0-or-later
"""A node that locks a plain file again and again decides alone, and still excludes the other nodes."""
import errno
import signal

from agents import errno_of
from daemons import lockd_pids, stop_pids
from harness import procs

COUNT = 30


def test_other_nodes_see_what_was_decided_alone(trio, place):
    one, two, _ = trio
    for agent in (one, two):
        agent.open("f", f"{place}/f", "O_RDWR|O_CREAT")
    for _ in range(5):
        one.lock_and_unlock("f", 100)
        one.posix_lock("f", "w", 0, 1)
        assert errno_of(two.posix_lock, "f", "w", 0, 1) == errno.EAGAIN
        one.lock_and_unlock("f", 100)
        two.posix_lock("f", "w", 0, 1)
        two.posix_lock("f", "u", 0, 1)


def test_locks_do_not_wait_for_csvlockd(trio, place):
    one = trio[0]
    one.open("f", f"{place}/f", "O_RDWR|O_CREAT")
    one.lock_and_unlock("f", 3)
    worker = lockd_pids(one.node)[1:]
    stop_pids(one.node, worker)
    try:
        one.lock_and_unlock("f", 200)
        assert one.node.state_of(worker[0]) in procs.STOPPED
    finally:
        one.node.signal(worker, signal.SIGCONT)


def test_contending_nodes_exclude_each_other(trio, place):
    for agent in trio:
        agent.open("f", f"{place}/f", "O_RDWR|O_CREAT")
    for agent in trio:
        agent.begin("count_under_lock", "f", COUNT)
    for agent in trio:
        agent.finish()
    assert trio[0].sum("f", 1) == COUNT * len(trio)
