# SPDX-License-Identifier: GPL-2.0-or-later
"""A copy of the LUN: a replica at a second site, a write-protected snapshot, and one VM that is restored from it."""
import contextlib
import re
import signal

import pytest

from agents import Agent
from commands import adm, refused, volume
from harness.instance import BIN, MOUNT_POINT, VOLUME
from replica import copy_lun, from_other_site
from vmcommands import BUSY, VMS, create, echo_guest, nodes, run  # noqa: F401

pytestmark = pytest.mark.qemu
CLUSTER_TARGET = "tgt"
FORMAT_OPTIONS = ["--slots", "4", "--journal", "8M"]
OTHER_CLUSTER = 9
COPY = "/run/csv/copy"
# Ends csvadm after it has fenced the slots, while its own key is registered.
KILLED_IN_THE_FENCE = ["strace", "-qq", "-e", "trace=clock_nanosleep", "-e", "inject=clock_nanosleep:signal=KILL"]


def frozen_copy(cluster, protected=False):
    adm(cluster.nodes[0], "volume", "freeze", VOLUME)
    lun = copy_lun(cluster, protected)
    adm(cluster.nodes[0], "volume", "thaw", VOLUME)
    return lun


@contextlib.contextmanager
def mounted(node, lun, *options):
    node.run(["mkdir", "-p", COPY])
    adm(node, "mount", lun, COPY, *options)
    try:
        yield
    finally:
        adm(node, "umount", COPY)


def test_a_second_site_adopts_a_replica(cluster, place, load):
    n1, n2, n3 = cluster.nodes
    acked = [int(recorder.last) for recorder in load]
    lun = copy_lun(cluster)
    from_other_site(cluster)
    refused(n3, BUSY, "volume", "adopt", cluster.lun, parts=["has volume vol1 mounted", "--takeover"])
    refused(n3, BUSY, "volume", "adopt", cluster.lun, "--takeover", parts=["node n1 is writing"])
    assert volume(n1)["state"] == "online"
    for recorder in load:
        recorder.end()
    for node in cluster.nodes:
        adm(node, "umount", VOLUME)

    for _ in range(2):  # The second run gets past the key of the first.
        done = n1.run([*KILLED_IN_THE_FENCE, BIN / "csvadm", "volume", "adopt", lun], check=False)
        assert done.returncode in (-signal.SIGKILL, 128 + signal.SIGKILL), done.stderr
    refused(n2, OTHER_CLUSTER, "mount", lun, MOUNT_POINT, parts=["site-a", "csvadm volume adopt"])
    refused(n2, BUSY, "volume", "adopt", lun, parts=["reservation key", "--takeover"])
    done = adm(n2, "volume", "adopt", lun, "--takeover")
    assert done["old_cluster"] == "site-a" and done["replayed"] and done["leases_freed"] == 1
    assert done["uuid"] != done["old_uuid"] == adm(n2, "volume", "info", cluster.lun)["uuid"]
    adm(n2, "check", lun)
    try:
        for node in cluster.nodes:
            adm(node, "mount", lun, MOUNT_POINT)
        with Agent(n3) as agent:
            assert agent.lost("image", f"{place}/disk.img", acked[0]) == []
            assert agent.lost("files", f"{place}/files", acked[1]) == []
            agent.open("disk", f"{place}/disk.img", "O_RDWR")
    finally:
        for node in cluster.nodes:
            node.run([BIN / "csvadm", "umount", MOUNT_POINT], check=False)


def test_a_write_protected_snapshot_is_read_beside_the_original(cluster, place):
    n1, n2, _ = cluster.nodes
    n1.run(["sh", "-c", f"echo then >{place}/file; sync {place}/file"])
    n1.run(["mkdir", "-p", COPY])
    refused(n1, BUSY, "mount", copy_lun(cluster, protected=True), COPY, "-o", "ro",
            parts=["must be replayed", "volume freeze"])
    lun = frozen_copy(cluster, protected=True)
    n1.run(["sh", "-c", f"echo now >{place}/file"])
    written = cluster.target.backing_file(2).stat().st_mtime_ns
    refused(n1, 1, "mount", lun, COPY, parts=["read-only", "-o ro"])
    refused(n1, 1, "volume", "adopt", lun, parts=["read-only", "make it writable"])
    file = f"{place}/file".replace(MOUNT_POINT, COPY)
    with mounted(n1, lun, "-o", "ro"), mounted(n2, lun, "-o", "ro,lock=local"):
        assert {each["result"] for each in adm(n1, "node", "reload")["volumes"]} == {"reloaded"}
        cluster.target.end_connections(n2)
        for node in (n1, n2):
            assert node.run(["cat", file, f"{place}/file"]).stdout == "then\nnow\n"
        assert "Read-only" in n1.run(["touch", file], check=False).stderr
        adm(n1, "check", lun)  # It refuses a LUN that has a key.
        adm(n1, "umount", MOUNT_POINT)
        adm(n2, "volume", "freeze", VOLUME)  # The original now looks like the snapshot, but it has keys.
        refused(n1, BUSY, "mount", cluster.lun, MOUNT_POINT, "-o", "ro,lock=local", parts=["has volume vol1 mounted"])
        adm(n2, "volume", "thaw", VOLUME)
        adm(n1, "mount", cluster.lun, MOUNT_POINT)
    assert cluster.target.backing_file(2).stat().st_mtime_ns == written


def definitions(node):
    return {vm["name"]: vm["definition"] for vm in adm(node, "vm", "list")["vms"]}


def identity(node, name):
    return re.findall("uuid = .*", node.path(f"{VMS}/{name}/{name}.ini").read_text())


@pytest.mark.parametrize("protected", [True, False], ids=["write-protected", "new-uuid"])
def test_a_vm_is_restored_from_a_snapshot(cluster, nodes, tmp_path, protected):  # noqa: F811
    """The VM names its files by absolute paths. They lead to the original, where all of them change afterwards."""
    n1, n2, _ = nodes
    guest, home = echo_guest(tmp_path), f"{VMS}/db"
    n1.run(["sh", "-ec", f"""mkdir -p {home} {VMS}/base; cd {VMS}
        cp {guest} base/t.raw; cp {guest} base/cd.iso; cp {guest} base/data.raw; ln -s {VMS}/base/data.raw db/data.raw
        qemu-img create -f qcow2 -F raw -b {VMS}/base/t.raw db/db.qcow2
        {BIN}/csvadm vhd convert {guest} base/t.vhdx --type dynamic
        {BIN}/csvadm vhd create db/child.vhdx --parent base/t.vhdx"""])
    adm(n1, "vm", "create", "db", f"--disk={home}/db.qcow2", f"--disk={home}/child.vhdx", f"--iso={VMS}/base/cd.iso",
        "--memory=32M", "--accel=tcg")
    n1.run(["sh", "-ec", f"""sed -i 's,^path = db.qcow2,path = {home}/db.qcow2,' {home}/db.ini
        printf '[disk 2]\\npath = data.raw\\n' >>{home}/db.ini"""])
    old = identity(n1, "db")
    adm(n2, "vm", "start", "db")
    lun = frozen_copy(cluster, protected)
    if not protected:
        for _ in range(2):  # A second run must not hide which volume the original is.
            adm(n1, "volume", "new-uuid", lun)
        adm(n1, "volume", "label", lun, "copy")
    adm(n2, "vm", "stop", "db", "--force")
    n1.run(["sh", "-ec", f"""cd {VMS}; rm db/db.qcow2
        for file in t.raw cd.iso data.raw; do echo new | dd of=base/$file seek=1000 conv=notrunc; done
        qemu-img create -f qcow2 -F raw -b {VMS}/base/t.raw db/db.qcow2"""])
    adm(n2, "vm", "start", "db")

    source = f"{COPY}/vms/db/db.ini"
    with mounted(n1, lun, *(["-o", "ro"] if protected else [])):
        assert [vm["definition"] for vm in adm(n1, "vm", "list")["vms"]] == [f"{home}/db.ini"]
        assert f"full copy on {MOUNT_POINT}" in run(n1, 0, "vm", "clone", source, "db-old").stderr
        adm(n2, "vm", "stop", "db", "--force")
        assert adm(n1, "vm", "show", "db")["definition"] == f"{home}/db.ini"
        refused(n1, BUSY, "vm", "clone", source, "db", parts=["a VM named db exists"])
        adm(n1, "vm", "delete", "db", "--yes")
        n1.run(["rm", "-rf", home, f"{VMS}/base"])
        if protected:
            adm(n1, "vm", "clone", source, "db")
            assert identity(n1, "db") == old != identity(n1, "db-old")
        else:
            create(n1, tmp_path, "db", "--volume", VOLUME)
            create(n1, tmp_path, "own", "--volume", "copy")
            adm(n1, "vm", "start", "own")
            assert adm(n1, "vm", "clone", "own", "near", "--volume", "copy")["definition"].startswith(COPY)
            assert adm(n1, "vm", "clone", "own", "far", "--volume", VOLUME)["definition"].startswith(VMS)
            adm(n1, "vm", "stop", "own", "--force")
        assert definitions(n1)["db"] == f"{home}/db.ini"

    shown = adm(n2, "vm", "show", "db-old")
    for row in shown["disks"]:
        n2.run(["qemu-img", "compare", row["disk"].replace(".vhdx", ".vhdx@raw"), guest])
    n2.run(["cmp", shown["cdroms"][0]["cdrom"], guest])
    assert adm(n2, "vm", "start", "db-old")["state"] == "running"
