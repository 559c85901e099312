# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm node reload takes a live mount of release 0.3.0 to this version and back, under a guest with a direct disk."""
import pytest

from agents import Agent
from guest import DEFINITION, NAME, QEMU, DirectGuest
from guestagent import GuestAgent
from harness.wait import wait_until
from sharing import assert_excluded, take_lease_and_locks
from test_0_2_reload import assert_metrics_kept, assert_shown, scrape, survive_crash
from test_spread import count_copies
from versions import NEW, V0_3

pytestmark = pytest.mark.qemu


def test_reload_up_and_back_with_crashes(start_cluster, tmp_path):
    cluster = start_cluster(V0_3, V0_3)
    n1, n2 = cluster.nodes
    guest = DirectGuest(cluster, tmp_path)
    n1.write(DEFINITION, n1.read(DEFINITION).replace("[vm]", "[vm]\nagent = yes"))
    guest.launch(n1)
    qemu = n1.named(QEMU)
    lun = cluster.target.backing_file(1)
    assert count_copies(lun) == 0
    with Agent(n1) as holder, Agent(n2) as other:
        take_lease_and_locks(holder)
        released = scrape(n1)
        # The group's protocol may rise in the second step. It must fall again in the third.
        for step, (node, version) in enumerate(((n1, NEW), (n2, NEW), (n1, V0_3), (n2, V0_3))):
            n1.adm("vm", "checkpoint", "create", NAME, f"step{step}")  # so that the guest writes to shared blocks
            node.install(version)
            if node is n1:  # csvadm and the mount are now of different releases.
                with GuestAgent(n1, NAME) as agent:
                    assert n1.adm("vm", "checkpoint", "create", NAME, f"mixed{step}")["frozen_filesystems"] == 2
                assert agent.calls == ["freeze", "thaw"]
            node.reload()
            assert_shown(node, version, version)
            wait_until("the spread copies of the superblock", lambda: count_copies(lun) == 8, 60)
            if V0_3 in (n1.version, n2.version):
                node.wait_group_protocol(9)
            if node is n1:
                guest.assert_writes_on(n1)
                assert_metrics_kept(released, scrape(n1))
                survive_crash(n1)
            guest.assert_runs_on(n1)
            assert_excluded(other)
            holder.pwrite("image", "still leased", 0)
    assert n1.named(QEMU) == qemu
    assert [node.volume()["recovery"] for node in cluster.nodes] == [None, None]
    guest.stop_and_check()
    cluster.check_volume()


def test_a_disk_started_by_this_version_runs_on_both(start_cluster, tmp_path):
    """Release 0.3.0 refuses the one call for all queues, before an upgrade's reload and after a rollback."""
    cluster = start_cluster(V0_3)
    n1, = cluster.nodes
    guest = DirectGuest(cluster, tmp_path)
    n1.install(NEW)
    guest.launch(n1)
    assert n1.named("csv-vm-direct")
    for version in (NEW, V0_3):
        n1.install(version)
        n1.reload()
        guest.assert_writes_on(n1)
    guest.stop_and_check()
