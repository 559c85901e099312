# SPDX-License-Identifier: GPL-2.0-or-later
"""A node of release 0.1.0 knows nothing of reading beside a writer (L10), and need not."""
from agents import Agent
from harness.instance import MOUNT_POINT, VOLUME
from versions import NEW, V0_1

DISK = f"{MOUNT_POINT}/disk.raw"
BLOCK = 4096
MIB = 1 << 20


def test_old_node_reads_and_takes_over(start_cluster):
    cluster = start_cluster(NEW, NEW, V0_1)
    n1, n2, n3 = cluster.nodes
    with Agent(n1) as writer, Agent(n2) as reader, Agent(n3) as old:
        writer.open("disk", DISK, "O_RDWR|O_CREAT")
        writer.fill("disk", MIB)
        writer.ftruncate("disk", 4 * MIB)
        for agent in (reader, old):
            agent.open("disk", DISK, "O_RDONLY")
        for offset in range(MIB, MIB + 4 * BLOCK, BLOCK):
            assert reader.pread("disk", 1, 0) == "Z"
            assert old.pread("disk", 3, offset) == "\0\0\0"
            writer.pwrite("disk", "new", offset)
            assert old.pread("disk", 3, offset) == "new"
        assert "CR" in str(n3.adm("lock", "list", VOLUME))

        cluster.kill(n1.name)
        old.until_done(60, "open", "mine", DISK, "O_RDWR")
        old.punch("mine", 0, MIB)
        old.pwrite("mine", "old", 0)
        assert reader.pread("disk", 2 * BLOCK, 0) == "old".ljust(2 * BLOCK, "\0")
