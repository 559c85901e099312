# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm delete, move and import take all that a VM owns, and nothing that another VM uses."""
import pytest

import hypervisor
from test_handoff_volumes import disks  # noqa: F401
from test_libvirt import hosts  # noqa: F401
from test_libvirt_whole import define  # noqa: F401
from vmcommands import BUSY, VMS, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
HOME = f"{VMS}/web1"
SMALL = ("--memory", "32M", "--accel", "tcg")


def make_vm(node, *names):
    node.run(["mkdir", "-p", HOME])
    for name in names:
        csvadm(node, "vhd", "create", f"{HOME}/{name}", "--size", "8M", "--type", "dynamic")
    csvadm(node, "vm", "create", "web1", *(word for name in names for word in ("--disk", f"{HOME}/{name}")), *SMALL)


def test_the_disk_of_a_domain_that_is_shut_off_stays(nodes, hosts, disks, define, place):  # noqa: F811
    """Only n2 knows the domain that has run, and only n1 knows the one that has not."""
    n1, n2 = hosts
    make_vm(n1.node, "ran.vhd", "defined.vhd", "plugged.vhd", "base.vhd", "own.vhd")
    n2.node.run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", f"{HOME}/base.vhd@raw", "/run/local.qcow2"])
    local = "<disk type='file'><driver type='qcow2'/><source file='/run/local.qcow2'/><target dev='vdx'/></disk>"
    n1.node.run(["ln", "-s", HOME, f"{place}/link"])
    n2.virsh("define", define("ran", disk="link/ran.vhd@raw", devices=local))
    n2.virsh("start", "ran")
    n2.virsh("attach-disk", "ran", f"{HOME}/plugged.vhd@raw", "vdy", "--config", "--mode", "readonly")
    n2.virsh("destroy", "ran")
    csvadm(n1.node, "vm", "checkpoint", "create", "web1", "one")
    csvadm(n1.node, "vm", "checkpoint", "revert", "web1", "one")  # The disks have new inodes now.
    csvadm(n1.node, "vm", "checkpoint", "delete", "web1", "one")
    n1.virsh("define", define("defined", disk="link/defined.vhd@raw"))

    said = run(n1.node, 0, "vm", "move", "web1", "--volume", "vol2").stderr
    assert "libvirt domain ran has used it" in said and "the VM defined uses it" in said
    left = sorted(path.name for path in n1.node.path(HOME).iterdir())
    assert left == ["base.vhd", "defined.vhd", "plugged.vhd", "ran.vhd"]
    assert csvadm(n1.node, "vm", "delete", "web1", "--yes")["kept"] == []
    n2.virsh("start", "ran")
    n2.virsh("destroy", "ran")

    # The move has recorded the domain that has never run, so n2 knows of it too.
    hypervisor.export(n1.node.path(HOME), hypervisor.machine("other", 1, ["D:\\defined.vhd"]))
    assert "libvirt domain defined" in refused(n2.node, BUSY, "vm", "import", HOME, "--accel", "tcg")


def test_the_disk_of_a_definition_elsewhere_stays_while_that_names_it(nodes, place):  # noqa: F811
    n1, n2, _ = nodes
    make_vm(n1, "lent.vhd", "returned.vhd")
    other = n1.path(f"{place}/db.ini")
    head = f"[vm]\nname = db\nmemory = 32\naccel = tcg\n[disk 0]\npath = {HOME}/lent.vhd\n"
    other.write_text(f"{head}[disk 1]\npath = {HOME}/returned.vhd\n")
    csvadm(n1, "vm", "start", f"{place}/db.ini")
    csvadm(n1, "vm", "stop", "db", "--force")
    other.write_text(head)
    assert csvadm(n2, "vm", "delete", "web1", "--yes")["kept"] == [f"{HOME}/lent.vhd"]
    assert [path.name for path in n1.path(HOME).iterdir()] == ["lent.vhd"]


@pytest.mark.parametrize("command", [("delete", "--yes"), ("move", "--volume", "vol2")])
def test_an_imported_vm_owns_its_disks_but_not_their_template(nodes, disks, place, tmp_path, command):  # noqa: F811
    """Hyper-V has one checkpoint of the VM, which accounts for one parent."""
    n1, n2, _ = nodes
    for name in ("template.vhdx", "data.vhdx", "lent.vhdx"):
        csvadm(n1, "vhd", "create", f"{place}/{name}", "--size", "8M", "--type", "dynamic")
    csvadm(n1, "vhd", "create", f"{place}/os.avhdx", "--parent", f"{place}/template.vhdx")
    csvadm(n1, "vhd", "create", f"{place}/os_1.avhdx", "--parent", f"{place}/os.avhdx")
    keys = hypervisor.machine("web1", 1, ["D:\\os_1.avhdx", "D:\\data.vhdx"])
    hypervisor.export(n1.path(place), keys | {"global_settings/snapshots/list/size": 1})
    csvadm(n1, "vm", "import", place, "--accel", "tcg")
    with n1.path(f"{HOME}/web1.ini").open("a") as definition:
        definition.write(f"[disk 9]\npath = {place}/lent.vhdx\n")
    csvadm(n1, "vm", "checkpoint", "create", "web1", "one")
    for verb in ("revert", "delete"):
        csvadm(n1, "vm", "checkpoint", verb, "web1", "one")
    csvadm(n1, "vm", "backup", "web1", tmp_path / "backup")

    kept = csvadm(n2, "vm", command[0], "web1", *command[1:])["kept"]
    assert kept == [f"{place}/template.vhdx", f"{place}/lent.vhdx"]
    assert sorted(path.name for path in n1.path(place).glob("*vhdx") if "lent" not in path.name) == ["template.vhdx"]
    if command[0] == "move":
        csvadm(n1, "vm", "start", "web1")
