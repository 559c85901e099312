# SPDX-License-Identifier: GPL-2.0-or-later
"""A Pacemaker resource that release 0.2.0 has made keeps its VM running through the upgrade, and migrates it."""
import pytest

import havms
import pacemaker
import transcript
from guest import DEFINITION, NAME, QEMU, Guest
from versions import NEW, V0_2

pytestmark = pytest.mark.qemu

RESOURCE = f"csvfs-vm-{NAME}"
# Gives a node its own state and log of Pacemaker. dc-deadtime only delays the first election.
PREPARE = f"""
mkdir -p /run/resource-agents $(dirname {pacemaker.LOG})
touch "$0" {pacemaker.LOG}
mount -n --bind "$0" {pacemaker.LOG}
mount -n -t tmpfs tmpfs /var/lib/pacemaker
cd /var/lib/pacemaker
mkdir blackbox cib cores pengine
cibadmin --empty >cib/cib.xml
CIB_file=cib/cib.xml crm_attribute --type crm_config --name dc-deadtime --update 2s
chown -R hacluster:haclient .
"""


def start_pacemaker(cluster):
    """pacemaker.start() alone would install the agents of this tree."""
    for node in cluster.nodes:
        node.install(node.version, "install-ha")
        node.run(["sh", "-ec", PREPARE, node.dir / "pacemaker.main.log"])
        # A Pacemaker that panics reboots its machine, which here is the host.
        node.spawn(pacemaker.ROLE, ["setpriv", "--bounding-set", "-sys_boot", "pacemakerd"],
                   node.environment() | {"PCMK_logfile": pacemaker.LOG, "PCMK_logfacility": "none"})
    pacemaker.start(cluster)


def settle(node):
    node.run(["crm_resource", "--wait"], timeout=180)


def upgrade(cluster, node):
    """As in docs/UPGRADE.md. The installation and the reload run while Pacemaker monitors the VM and the node."""
    node.install(NEW, "install-ha")
    node.wait_handoffs_done()
    node.reload()
    havms.wait_ready(cluster)


def test_resource_of_0_2_runs_and_migrates(start_cluster, tmp_path):
    cluster = start_cluster(V0_2, V0_2)
    n1, n2 = cluster.nodes
    start_pacemaker(cluster)
    commands = transcript.Comparison(cluster, transcript.steps("0.2.0-ha"), tmp_path)
    guest = Guest(cluster, tmp_path)
    guest.launch(n1)
    n1.adm("vm", "ha", "enable", DEFINITION)
    havms.wait_ready(cluster)
    settle(n1)
    qemu, starts = n1.named(QEMU), havms.actions(cluster, RESOURCE, "start")

    upgrade(cluster, n1)
    assert (n1.named(QEMU), pacemaker.runs_on(n2, RESOURCE)) == (qemu, ["n1"])
    assert havms.actions(cluster, RESOURCE, "stop") == []
    guest.assert_runs_on(n1)

    # The new agent sends the VM to the old node, and after that node's upgrade csvadm brings it back.
    n1.run(["crm_standby", "--update", "on"])
    assert havms.wait_restart(cluster, n2, RESOURCE, n1) is n2
    n1.run(["crm_standby", "--delete"])
    settle(n1)
    guest.assert_runs_on(n2)
    assert (havms.actions(cluster, RESOURCE, "migrate_to"), havms.actions(cluster, RESOURCE, "start")) == (
        ["n1"], starts)
    upgrade(cluster, n2)
    guest.migrate(n2, n1)
    settle(n1)
    assert [(vm["name"], vm["state"], vm["node"]) for vm in n2.adm("vm", "ha", "list")["vms"]] == [
        (NAME, "running", "n1")]
    assert pacemaker.failures(n1) == []

    assert n1.adm("vm", "ha", "disable", NAME)["changed"]
    guest.stop_and_check()
    commands.repeat("after the upgrade")
    commands.assert_compatible()
