# SPDX-License-Identifier: GPL-2.0-or-later
"""tgt's freed maker refuses all writes (lib/scsi/pr_freed.c). The test sleeps for the default path_timeout."""
import time

import pytest

import redirect
from agents import Agent
from commands import volume
from daemons import crash
from test_join import reservation, witness
from test_outage import PATH_TIMEOUT_S
from test_redirect import key_of, life


@pytest.mark.parametrize("kind, fault", [(3, "lost session"), (1, "cut path")])
def test_io_waits_until_tgt_is_restarted(cluster, place, kind, fault):
    """One node has the fault, the second crashes, and the third is idle and notices nothing."""
    def keys():
        return reservation(cluster, idle.name)["keys"]

    maker = reservation(cluster, "n3")["keys"][0]
    faulty, crashing, idle = sorted(cluster.nodes, key=lambda node: key_of(cluster, node) != maker)
    before = [life(node) for node in cluster.nodes]
    with redirect.addresses(cluster), Agent(faulty, seconds=2 * PATH_TIMEOUT_S) as first, \
            Agent(crashing, seconds=2 * PATH_TIMEOUT_S) as second:
        for agent in (first, second):
            agent.open("disk", f"{place}/{agent.node.name}.img", "O_RDWR|O_CREAT")
            agent.pwrite("disk", "old".ljust(4096), 0)
            agent.fsync("disk")
        with cluster.target.overwrite_freed(0, kind):
            witness(cluster, idle.name, cluster.lun, "preempt", maker)
        for agent in (first, second):
            agent.write_behind("disk", ["new".ljust(4096)])
        cluster.wait_until("the advice", lambda: "restart tgt" in str(volume(faulty)["reason"]), 30)
        if fault == "cut path":
            cluster.lun_cut(faulty.name)
        else:
            cluster.target.end_connections(faulty)
        crash(crashing)
        time.sleep(PATH_TIMEOUT_S + 40)
        assert volume(faulty)["state"] == "paused" and keys().count(maker) <= 2
        cluster.target.stop()
        cluster.target.start()
        for agent in (first, second):
            assert agent.outcomes() == [0]
            agent.fsync("disk")
            assert idle.run(["head", "-c3", f"{place}/{agent.node.name}.img"]).stdout == "new"
        assert [life(node) for node in cluster.nodes] == before
