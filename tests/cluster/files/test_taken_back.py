# SPDX-License-Identifier: GPL-2.0-or-later
"""The grant of a lock request that was taken back never answers the next request for that lock (L11)."""
from agents import Agent
from commands import adm
from harness import csvfs
from harness.instance import MOUNT_POINT
from test_coherence import begin_and_wait
from test_handoff_ahead import without_csvlockd


# Safety rules: L11
def test_late_grant_of_a_killed_writer(cluster, place):
    """n2 asks for EX, takes that back, and asks for PR. With the first grant it would write beside n1's PR."""
    n1, n2, n3 = cluster.nodes
    path = f"{place}/file"
    n1.run(["touch", path])
    with Agent(n2) as doomed, Agent(n2) as survivor:
        doomed.open("f", path, "O_RDWR")
        survivor.open("f", path, "O_RDWR")
        n3.run(["truncate", "-s", "1", path])
        adm(n3, "umount", MOUNT_POINT)  # Now no node has the inode's lock.
        csvfs.mount(n3, cluster.lun)
        with without_csvlockd(n2):
            begin_and_wait(doomed, "pwrite", "f", "lost", 0)
            doomed.kill()
            begin_and_wait(survivor, "pread", "f", 1, 0)
        survivor.finish()
        assert n1.run(["stat", "-c", "%s", path]).stdout == "1\n"
        survivor.pwrite("f", "written", 0)
        assert n1.run(["cat", path]).stdout == "written"
