# SPDX-License-Identifier: GPL-2.0-or-later
# Safety rules of the whole file: L12
"""A crash of csvfs beside a node of release 0.1.0, and under the release's csvlockd."""
import errno
import signal

from agents import Agent, errno_of
from daemons import crash
from harness.instance import MOUNT_POINT
from versions import NEW, V0_1

DISK, FILE = f"{MOUNT_POINT}/disk.img", f"{MOUNT_POINT}/file"


def test_old_node_sees_only_a_pause(start_cluster):
    cluster = start_cluster(NEW, V0_1)
    new, old = cluster.nodes
    before = new.mount_identity()[1:]
    with Agent(new) as writer, Agent(old) as other:
        writer.open("disk", DISK, "O_RDWR|O_CREAT")
        writer.ofd_lock("disk", "w", 100, 1)
        other.open("disk", DISK, "O_RDONLY")
        for agent in (writer, other):
            agent.open("file", FILE, "O_RDWR|O_CREAT")
        for turn in range(3):
            writer.pwrite("disk", f"turn {turn}", turn << 20)
            for agent in (writer, other):
                agent.begin("count_under_lock", "file", 10)
            crash(new)
            assert (writer.finish(), other.finish()) == (None, None)
            assert other.pread("disk", 6, turn << 20) == f"turn {turn}"
        assert other.sum("file", 1) == 60
        assert errno_of(other.open, "second", DISK, "O_RDWR") == errno.EBUSY
        assert errno_of(other.ofd_lock, "disk", "r", 100, 1) == errno.EAGAIN
        assert new.mount_identity()[1:] == before

        # Release 0.1.0's csvlockd keeps no locks, so under it a crash is a death, and nobody waits for a successor.
        writer.fsync("disk")
        new.install(V0_1)
        new.restart_lockd()
        new.signal(new.named("csvfs"), signal.SIGKILL)
        other.until_done(60, "open", "second", DISK, "O_RDWR")
        assert other.pread("second", 6, 2 << 20) == "turn 2"
        assert errno_of(writer.pwrite, "disk", "late", 0) == errno.ENOTCONN
