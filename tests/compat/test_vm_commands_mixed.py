# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm and TLS beside an old node, which lists no VMs and knows no TLS."""
import pytest

from guest import DEFINITION, NAME, Guest, run_launcher
from harness.instance import MOUNT_POINT
from versions import NEW, V0_1

pytestmark = pytest.mark.qemu


def set_tls(nodes, value):
    for node in nodes:
        node.write("/etc/csvfs/csvfs.conf", f"[migration]\naddress = {node.address('mig')}\ntls = {value}\n")
        node.write("/etc/csvfs/tls/keys.psk", f"csvfs:{'5a' * 32}\n", "600")


def test_vm_of_an_old_node_and_tls(start_cluster, tmp_path):
    cluster = start_cluster(V0_1, NEW, NEW)
    old, n2, n3 = cluster.nodes
    guest = Guest(cluster, tmp_path)
    old.run(["mkdir", "-p", f"{MOUNT_POINT}/vms/{NAME}"])
    old.run(["ln", "-s", DEFINITION, f"{MOUNT_POINT}/vms/{NAME}"])
    assert run_launcher(old, DEFINITION).returncode == 0
    assert [(vm["name"], vm["node"]) for vm in n2.adm("vm", "list")["vms"]] == [(NAME, "n1")]
    assert "already runs on n1" in n2.adm("vm", "start", NAME, code=3)["error"]["message"]

    set_tls([n2, n3], "yes")
    assert old.adm("migrate", NAME, "--to", "n2", code=10)["outcome"] == "kept"
    guest.assert_runs_on(old)
    set_tls([n2], "no")
    guest.migrate(old, n2)
    set_tls([n2], "yes")
    assert "requires TLS" in n2.adm("migrate", NAME, "--to", "n1", code=2)["error"]["message"]
    assert [migration["to"] for migration in n2.adm("node", "drain")["migrations"]] == ["n3"]
    assert n3.adm("handoff", "status")["handoffs"][-1]["uri"].startswith("tls:")
    guest.assert_runs_on(n3)
    guest.stop_and_check()

    n2.adm("vm", "create", "spare", "--size", "1M", "--accel", "tcg")
    assert "release 0.4.0 on n1" in n2.adm("vm", "autostart", "enable", "spare", code=1)["error"]["message"]
    assert "n1 runs a release before 0.4.0" in n2.run(["csvadm", "vm", "delete", "spare", "--yes"]).stderr
