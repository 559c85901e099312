# SPDX-License-Identifier: GPL-2.0-or-later
"""A node of release 0.3.0 beside a new one, on a volume with clones: locks, migration, redirected I/O and recovery."""
import copy

import pytest

import proxmox
from guest import NAME, DirectGuest
from harness.instance import MOUNT_POINT, VOLUME
from test_0_2_nodes import migrate_every_device, share_locks, write_through
from versions import NEW, V0_3, both_orders
from vm.seriallog import SerialLog

pytestmark = pytest.mark.qemu


def share_blocks(first, second):
    """Each node changes a file whose blocks the other one has shared."""
    original, clone = (f"{MOUNT_POINT}/{first.name}-{name}" for name in ("original", "clone"))
    first.write(original, "same" * 4096)
    first.adm("clone", original, clone)
    for node, path in ((second, original), (first, clone)):
        node.run(["dd", f"of={path}", "conv=notrunc,fsync"], input=node.name)
    for node, path, writer in ((first, original, second), (second, clone, first)):
        assert node.read(path) == writer.name + ("same" * 4096)[2:]
    second.run(["rm", original])


@pytest.mark.parametrize("victim, survivor", both_orders(V0_3), ids=str)
def test_nodes_work_together(start_cluster, tmp_path, victim, survivor):
    cluster = start_cluster(survivor, victim)
    there, here = cluster.nodes
    before = [node.mount_identity() for node in cluster.nodes]
    assert "clones" in here.adm("volume", "info", VOLUME)["features"]
    for node in cluster.nodes:
        cluster.wait_versions(node, survivor.name, victim.name)
        node.wait_group_protocol(9)
    share_locks(here, there)
    share_blocks(here, there)
    if victim == NEW:
        migrate_every_device(tmp_path, there, here)

    guest = DirectGuest(cluster, tmp_path)
    guest.launch(there)
    there.adm("vm", "checkpoint", "create", NAME, "one")
    guest.migrate(there, here)
    here.wait_handoffs_done()
    write_through(cluster, guest, here, there)
    here.adm("vm", "checkpoint", "create", NAME, "two")
    here.adm("vm", "checkpoint", "delete", NAME, "one")
    guest.assert_runs_on(here)
    assert [node.mount_identity() for node in cluster.nodes] == before

    guest.kill_host_and_check(here, there)


def test_a_wrong_overlay_on_an_old_mount(start_cluster, tmp_path):
    """An old csvfs does not say whose file it is, so a new csvlockd must not take it for a new disk of the VM."""
    cluster = start_cluster(NEW, V0_3)
    n1, n2 = cluster.nodes
    n2.install(NEW)
    n2.restart_lockd()
    storage = proxmox.Storage(n1, MOUNT_POINT, tmp_path)
    with proxmox.scopes(cluster.nodes), SerialLog(tmp_path / "serial.log") as log:
        source, target = proxmox.Vm(n1, storage, log), proxmox.Vm(n2, copy.copy(storage), log)
        try:
            source.start()
            log.wait_records(10, 60)
            target.storage.add_overlay(n2)
            target.assert_turned_away()
        finally:
            target.end()
            source.end()
