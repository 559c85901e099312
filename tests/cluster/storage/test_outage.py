# SPDX-License-Identifier: GPL-2.0-or-later
"""The target is away for longer than the default path_timeout. The test uses the real timers."""
import time

from agents import Agent
from commands import volume
from daemons import crash
from harness import csvfs
from harness.instance import MOUNT_POINT
from test_redirect import life

PATH_TIMEOUT_S = 120


def test_io_waits_while_no_node_reaches_the_lun(cluster, place):
    """n3 has set its path_timeout, and fails. n1 crashes at the start, and its successor waits as n2 does."""
    one, two, three = cluster.nodes
    csvfs.csvadm(three, ["umount", MOUNT_POINT])
    options = f"{csvfs.mount_options(three)},path_timeout={PATH_TIMEOUT_S}"
    csvfs.csvadm(three, ["mount", cluster.lun, MOUNT_POINT, "-o", options])
    before = life(one), life(two)
    with Agent(one, seconds=2 * PATH_TIMEOUT_S) as first, Agent(two, seconds=2 * PATH_TIMEOUT_S) as second:
        for agent in (first, second):
            agent.open("disk", f"{place}/{agent.node.name}.img", "O_RDWR|O_CREAT")
            agent.pwrite("disk", "old".ljust(4096), 0)
            agent.fsync("disk")
        cluster.target.stop()
        for agent in (first, second):
            agent.write_behind("disk", ["new".ljust(4096)])
        crash(one)
        crashed = time.monotonic()
        cluster.wait_until("n3 to fail", lambda: volume(three).get("state") == "failed", 2 * PATH_TIMEOUT_S, every=2)
        time.sleep(max(5, crashed + PATH_TIMEOUT_S + 5 - time.monotonic()))
        assert volume(two)["state"] == "paused"
        cluster.target.start()
        for agent in (first, second):
            assert agent.outcomes() == [0]
            agent.fsync("disk")
            assert agent.pread("disk", 3, 0) == "new"
    assert (life(one), life(two)) == before
