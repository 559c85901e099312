# SPDX-License-Identifier: GPL-2.0-or-later
"""A node of release 0.1.0 takes a shared disk for an ordinary image."""
import errno

from agents import Agent, errno_of
from harness.instance import MOUNT_POINT
from versions import NEW, V0_1

DISK = f"{MOUNT_POINT}/shared.raw"
BLOCK = 4096


def test_old_node_and_sharers_exclude_each_other(start_cluster):
    cluster = start_cluster(NEW, NEW, V0_1)
    n1, n2, n3 = cluster.nodes
    n1.run(["truncate", "-s", "1M", DISK])
    n1.adm("vhd", "share", DISK)
    with Agent(n1) as one, Agent(n2) as two, Agent(n3) as old:
        one.open("disk", DISK, "O_RDWR")
        one.pwrite("disk", "one", 0)
        assert errno_of(old.open, "disk", DISK, "O_RDWR") == errno.EBUSY
        two.open("disk", DISK, "O_RDWR")
        for agent in (one, two):
            agent.close("disk")

        old.open("disk", DISK, "O_RDWR")
        assert old.pread("disk", 3, 0) == "one"
        assert errno_of(one.open, "disk", DISK, "O_RDWR") == errno.EBUSY
        old.punch("disk", BLOCK, 4 * BLOCK)

        handoff = n3.adm("handoff", "prepare", DISK, "--to", "n2")["id"]
        two.open("disk", DISK, "O_RDWR")
        for verb in ("commit", "finish"):
            assert n3.adm("handoff", verb, handoff)["outcome"] == "moved"
        two.pwrite("disk", "two", 0)
        assert errno_of(one.open, "disk", DISK, "O_RDWR") == errno.EBUSY
        for agent in (old, two):
            agent.close("disk")

        for number, agent in enumerate((one, two)):
            agent.until_done(60, "open", "disk", DISK, "O_RDWR")
            agent.pwrite("disk", agent.node.name * 256, BLOCK + 512 * number)  # into the hole
        assert one.pread("disk", BLOCK, BLOCK) == ("n1" * 256 + "n2" * 256).ljust(BLOCK, "\0")
    assert n1.adm("vhd", "share", DISK)["allocated"] == 1 << 20
    cluster.check_volume()
