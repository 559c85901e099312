# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm node reload on a node that runs release 0.1.0, and beside one."""
import pytest

from guest import Guest
from harness.instance import MOUNT_POINT
from versions import NEW, V0_1

pytestmark = pytest.mark.qemu


def reload(node):
    done = node.adm("node", "reload")
    return done["csvlockd"], *(each["result"] for each in done["volumes"] if each["mount"] == MOUNT_POINT)


def test_guest_rides_through_an_upgrade_and_reloads(start_cluster, tmp_path):
    cluster = start_cluster(V0_1, V0_1)
    n1, n2 = cluster.nodes
    guest = Guest(cluster, tmp_path)
    guest.launch(n1)
    before = n1.mount_identity()
    n1.install(NEW)
    assert reload(n1) == ("needs restart", "needs drain")
    n1.restart_lockd()
    assert reload(n1) == ("reloaded", "needs drain")
    n1.wait_online()
    assert n1.mount_identity() == before and n1.runs("csvfs") == V0_1
    guest.migrate(n1, n2)
    n1.remount()
    guest.migrate(n2, n1)
    cluster.wait_until("the end of the migration",
                       lambda: not n1.run(["csvadm", "node", "reload"], check=False).returncode, 60)
    for _ in range(5):
        assert reload(n1) == ("reloaded", "reloaded")
        guest.assert_runs_on(n1)
    guest.migrate(n1, n2)
    guest.stop_and_check()
    cluster.check_volume()
