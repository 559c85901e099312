# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm delete, move and import take all that a VM owns, and nothing that another VM uses."""
import json
import os

import pytest

import hypervisor
from harness.instance import BIN
from test_handoff_volumes import disks  # noqa: F401
from test_libvirt import hosts  # noqa: F401
from test_libvirt_whole import define  # noqa: F401
from vmcommands import BUSY, INVALID, VMS, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
HOME = f"{VMS}/web1"
DOMAIN = "/etc/libvirt/qemu/far.xml"
UNREADABLE = "/etc/libvirt/qemu/folder.xml"
SMALL = ("--memory", "32M", "--accel", "tcg")


def make_vm(node, *names):
    node.run(["mkdir", "-p", HOME])
    for name in names:
        csvadm(node, "vhd", "create", f"{HOME}/{name}", "--size", "8M", "--type", "dynamic")
    csvadm(node, "vm", "create", "web1", *(word for name in names for word in ("--disk", f"{HOME}/{name}")), *SMALL)


def test_the_disk_of_a_domain_that_is_shut_off_stays(nodes, hosts, disks, define, place):  # noqa: F811
    """Only n2 knows the domain that has run and one that has not, and only n1 knows another that has not."""
    n1, n2 = hosts
    used = ["base.vhd", "below.vhd", "defined.vhd", "far.vhd", "plugged.vhd", "pooled.vhd", "ran.vhd",
            "unmounted.vhd"]
    make_vm(n1.node, *used, "own.vhd")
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
    n1.node.run(["sh", "-ec", f"cd {HOME}; cp ran.vhd copy; mv copy ran.vhd"])
    # The pool is not active, as none is before libvirtd has started. Only n1 can resolve the other paths.
    n2.virsh("pool-define-as", "home", "dir", "--target", HOME)
    n1.node.run(["ln", "-s", HOME, "/run/only-n1"])
    more = ("<disk type='volume'><source pool='home' volume='pooled.vhd'/><target dev='vdx'/></disk>"
            "<disk type='file'><source file='/run/only-n1/unmounted.vhd@raw'/><target dev='vdy'/></disk>"
            "<disk type='file'><driver type='qcow2'/><source file='/run/n1.qcow2'/><target dev='vdz'/></disk>")
    n1.node.run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", f"{HOME}/below.vhd@raw", "/run/n1.qcow2"])
    n2.virsh("define", define("far", disk="link/far.vhd@raw", devices=more))

    said = run(n1.node, 0, "vm", "move", "web1", "--volume", "vol2").stderr
    n2.virsh("pool-undefine", "home")
    assert "libvirt domain ran has used it" in said and "the VM defined uses it" in said
    left = sorted(path.name for path in n1.node.path(HOME).iterdir())
    assert left == used
    assert csvadm(n1.node, "vm", "delete", "web1", "--yes")["kept"] == []
    n2.virsh("start", "ran")
    n2.virsh("destroy", "ran")

    # The move has recorded the domain that has never run, so n2 knows of it too.
    hypervisor.export(n1.node.path(HOME), hypervisor.machine("other", 1, ["D:\\defined.vhd"]))
    assert "libvirt domain defined" in refused(n2.node, BUSY, "vm", "import", HOME, "--accel", "tcg")


@pytest.mark.parametrize("made_by", ["create", "clone", "start", "checkpoint"])
def test_a_vm_owns_its_files_after_its_folder_is_renamed(nodes, made_by):  # noqa: F811
    """A VM that lacks the records, like one of release 0.3.0, gets them at its first start or checkpoint."""
    n1, n2, _ = nodes
    name, renamed = "web2" if made_by == "clone" else "web1", f"{VMS}/renamed"
    n1.run(["sh", "-ec", f"mkdir -p {HOME}; cd {HOME}; truncate -s 4M base.raw;"
                         "qemu-img create -f qcow2 -F raw -b base.raw top.qcow2"])
    full = ["strace", "-f", "-o", "/dev/null", "-e", "inject=setxattr:error=ENOSPC"] * (made_by != "create")
    n1.run([*full, BIN / "csvadm", "vm", "create", "web1", "--disk", f"{HOME}/top.qcow2", "--uefi", "--tpm", *SMALL])
    if made_by == "clone":
        csvadm(n1, "vm", "clone", "web1", name)
    if made_by == "start":
        csvadm(n1, "vm", "start", name)
        csvadm(n1, "vm", "stop", name, "--force")
    else:
        n1.run(["touch", f"{VMS}/{name}/{name}.tpm/tpm2-00.permall"])
    if made_by == "checkpoint":
        for verb in ("create", "revert"):
            csvadm(n1, "vm", "checkpoint", verb, name, "one")
    n1.run(["mv", f"{VMS}/{name}", renamed])
    assert csvadm(n2, "vm", "delete", f"{renamed}/{name}.ini", "--yes")["kept"] == []
    assert not n2.path(renamed).exists()


def test_the_record_decides_whose_a_file_is(nodes, place):  # noqa: F811
    """Nothing but the record tells of db after its folder is renamed. A copy of web1 has the same UUID."""
    n1 = nodes[0]
    make_vm(n1, "own.vhd", "away.vhd", "gold.vhd")
    n1.run(["mkdir", f"{VMS}/db"])
    csvadm(n1, "vhd", "create", f"{VMS}/db/db.vhd", "--size", "8M", "--type", "dynamic")
    csvadm(n1, "vm", "create", "db", "--disk", f"{VMS}/db/db.vhd", *SMALL)
    n1.run(["sh", "-ec", f"cd {VMS}; mv db/db.vhd web1; sed -i 's,= db.vhd,= {HOME}/db.vhd,' db/db.ini;"
                         f"mv db {place}/old;"
                         f"touch web1/notes; mv web1/away.vhd web1/gold.vhd {place};"
                         f"sed -i 's,= away,= {place}/away,; s,= gold,= child,' web1/web1.ini;"
                         "printf '[disk 9]\\npath = db.vhd\\n' >>web1/web1.ini"])
    csvadm(n1, "vhd", "create", f"{HOME}/child.vhd", "--parent", f"{place}/gold.vhd")
    n1.run(["sh", "-ec", f"cd {VMS}; cp -a web1 copy; mv copy/web1.ini copy/copy.ini;"
                         "sed -i 's/^name = web1/name = copy/' copy/copy.ini"])
    assert csvadm(n1, "vm", "delete", "copy", "--yes")["kept"] == [f"{place}/away.vhd", f"{place}/gold.vhd"]
    assert os.listdir(n1.path(f"{VMS}/copy")) == ["notes"]
    assert "db.vhd stays, because it belongs to the VM db" in run(n1, 0, "vm", "delete", "web1", "--yes").stderr
    assert sorted(os.listdir(n1.path(HOME))) == ["db.vhd", "notes"]
    assert sorted(path.name for path in n1.path(place).glob("*.vhd")) == ["away.vhd", "gold.vhd"]
    hypervisor.export(n1.path(HOME), hypervisor.machine("other", 1, ["D:\\db.vhd"]))
    assert "belongs to the VM db" in refused(n1, BUSY, "vm", "import", HOME, "--accel", "tcg")
    assert csvadm(n1, "vm", "delete", f"{place}/old/db.ini", "--yes")["kept"] == [f"{HOME}/db.vhd"]


def test_a_borrowed_disk_is_neither_reverted_nor_deleted(nodes):  # noqa: F811
    n1, disk = nodes[0], f"{HOME}/a.raw"
    n1.run(["sh", "-ec", f"mkdir -p {HOME} {VMS}/db; truncate -s 1M {disk} {VMS}/db/b.raw"])
    for name, path in ("web1", disk), ("db", f"{VMS}/db/b.raw"):
        csvadm(n1, "vm", "create", name, "--disk", path, *SMALL)
    csvadm(n1, "vm", "checkpoint", "create", "web1", "one")
    n1.run(["sh", "-ec", f"yes | head -c 1M | dd of={disk} conv=notrunc; cp {VMS}/db/db.ini {VMS}/db/before;"
                         f"printf '[disk 9]\\npath = {disk}\\n' >>{VMS}/db/db.ini"])
    for words in ["revert", "db", "one", "--partial"], ["delete", "db", "one"]:
        assert "belongs to the VM web1" in refused(n1, BUSY, "vm", "checkpoint", *words)
    n1.run(["sh", "-ec", f"cd {VMS}/db; qemu-img create -f qcow2 -F raw -b {disk} c.qcow2; mv before db.ini;"
                         "printf '[disk 9]\\npath = c.qcow2\\nformat = qcow2\\n' >>db.ini; mv ../db ../renamed"])
    assert "renamed/db.ini depends on" in refused(n1, BUSY, "vm", "checkpoint", "revert", "web1", "one")
    assert disk in csvadm(n1, "vm", "delete", "web1", "--yes")["kept"]
    assert n1.path(disk).read_bytes().startswith(b"y\n")


def test_a_copied_definition_leaves_the_checkpoints_of_a_disk_without_an_owner(
        nodes, disks, place, tmp_path):  # noqa: F811
    """Only the checkpoint's own record tells whose it is. vm delete lists all that it leaves."""
    n1, disk, cd = nodes[0], f"{place}/a.raw", f"{place}/setup.iso"
    n1.run(["truncate", "-s", "1M", disk, cd, f"{place}/code.fd"])
    csvadm(n1, "vm", "create", "web1", "--disk", disk, *SMALL)
    csvadm(n1, "vm", "checkpoint", "create", "web1", "one")
    n1.run(["sh", "-ec", f"cd {VMS}; mkdir copy; sed 's/^name = web1/name = copy/' web1/web1.ini >copy/copy.ini"])
    for verb in ("delete", "revert"):
        assert "taken for the VM web1" in refused(n1, BUSY, "vm", "checkpoint", verb, "copy", "one")
    csvadm(n1, "vm", "backup", "copy", tmp_path / "backup", "--checkpoint", "one")
    csvadm(n1, "vm", "clone", "copy", "third")
    assert "checkpoint one" in refused(n1, BUSY, "vm", "move", "copy", "--volume", "vol2")
    n1.run(["sh", "-ec", f"cd {VMS}/copy; touch nvram; printf '[cdrom 0]\\npath = {cd}\\n' >>copy.ini;"
                         f"printf '[uefi]\\ncode = {place}/code.fd\\nnvram = nvram\\n' >>copy.ini"])
    assert sorted(csvadm(n1, "vm", "delete", "copy", "--yes")["kept"]) == [
        f"{place}/a.one.raw", disk, f"{place}/code.fd", cd]
    # Once the VM has another name, no other can claim the checkpoint.
    n1.run(["sh", "-ec", f"cd {VMS}; mv web1 new; mv new/web1.ini new/new.ini; sed -i 's/= web1$/= new/' new/new.ini"])
    for verb in ("revert", "delete"):
        csvadm(n1, "vm", "checkpoint", verb, "new", "one")


def test_a_checkpoint_that_came_with_a_disk_is_not_mixed_into_a_copy(nodes, tmp_path):  # noqa: F811
    n1 = nodes[0]
    n1.run(["sh", "-ec", f"mkdir -p {HOME} {VMS}/db; truncate -s 1M {HOME}/a.raw {VMS}/db/b.raw"])
    for name, path in ("web1", f"{HOME}/a.raw"), ("db", f"{VMS}/db/b.raw"):
        csvadm(n1, "vm", "create", name, "--disk", path, *SMALL)
        csvadm(n1, "vm", "checkpoint", "create", name, "one")
    n1.run(["sh", "-ec", f"cd {VMS}; mv web1/a.* db; printf '[disk 9]\\npath = a.raw\\n' >>db/db.ini"])
    for words in ["clone", "db", "third"], ["backup", "db", tmp_path / "backup"]:
        assert "different checkpoints" in refused(n1, INVALID, "vm", *words, "--checkpoint", "one")
    n1.run(["sed", "-i", "/^.disk 9/,$d", f"{VMS}/db/db.ini"])
    done = run(n1, 0, "--json", "vm", "delete", "db", "--yes")
    assert json.loads(done.stdout)["kept"] == [f"{VMS}/db/a.one.raw"] and "a.raw" in done.stderr


def test_a_renamed_folder_is_reported_and_keeps_its_imported_disk(nodes, place):  # noqa: F811
    n1, definition = nodes[0], f"{VMS}/renamed/web1.ini"
    csvadm(n1, "vhd", "create", f"{place}/os.vhdx", "--size", "8M", "--type", "dynamic")
    hypervisor.export(n1.path(place), hypervisor.machine("web1", 1, ["D:\\os.vhdx"]))
    csvadm(n1, "vm", "import", place, "--accel", "tcg")
    n1.run(["touch", f"{VMS}/notes.ini"])
    assert run(n1, 0, "vm", "list").stderr == ""
    n1.run(["mv", HOME, f"{VMS}/renamed"])
    for words in [], ["--name", "web2"]:
        assert f"is a disk of the VM {definition}" in refused(n1, BUSY, "vm", "import", place, "--accel", "tcg", *words)
    listed = run(n1, 0, "--json", "vm", "list")
    assert json.loads(listed.stdout)["vms"] == [] and definition in listed.stderr
    findings = json.loads(n1.run([BIN / "csvadm", "--json", "doctor"], check=False).stdout)["findings"]
    assert [each["status"] for each in findings if definition in each["message"]] == ["warning"]


def test_delete_needs_the_answer_of_each_member(nodes):  # noqa: F811
    n1, _, n3 = nodes
    make_vm(n1, "own.vhd")
    n3.run(["mkdir", "-p", UNREADABLE])
    try:
        assert "cannot ask n3" in refused(n1, 1, "vm", "delete", "web1", "--yes")
    finally:
        n3.run(["rmdir", UNREADABLE])
    assert n1.path(f"{HOME}/own.vhd").exists()


def test_the_disk_of_a_definition_elsewhere_stays_while_that_may_name_it(nodes, place):  # noqa: F811
    """db drops a disk, mail is renamed, and news is deleted after a rename."""
    n1, n2, _ = nodes
    make_vm(n1, "lent.vhd", "returned.vhd", "mail.vhd", "news.vhd")

    def write(name, *files):
        n1.path(f"{place}/{name}.ini").write_text(f"[vm]\nname = {name}\nmemory = 32\naccel = tcg\n" + "".join(
            f"[disk {number}]\npath = {HOME}/{file}.vhd\n" for number, file in enumerate(files)))

    for name, *files in (("db", "lent", "returned"), ("mail", "mail"), ("news", "news")):
        write(name, *files)
        csvadm(n1, "vm", "start", f"{place}/{name}.ini")
        csvadm(n1, "vm", "stop", name, "--force")
    write("db", "lent")
    for name in ("mail", "news"):
        n1.run(["mv", f"{place}/{name}.ini", f"{place}/old-{name}.ini"])
    csvadm(n1, "vm", "delete", f"{place}/old-news.ini", "--yes")
    assert csvadm(n2, "vm", "delete", "web1", "--yes")["kept"] == [f"{HOME}/lent.vhd", f"{HOME}/mail.vhd"]
    assert sorted(path.name for path in n1.path(HOME).iterdir()) == ["lent.vhd", "mail.vhd"]


def test_a_replaced_disk_stays_while_its_domains_node_is_down(cluster, nodes, place):  # noqa: F811
    """A copy has no record of its own. The definition outside vms also gets a disk after its last start."""
    n1, n2, n3 = nodes
    used = ["added.vhd", "domain.vhd", "lent.vhd"]
    make_vm(n1, *used, "own.vhd")
    elsewhere = n1.path(f"{place}/db.ini")
    elsewhere.write_text(f"[vm]\nname = db\nmemory = 32\naccel = tcg\n[disk 0]\npath = {HOME}/lent.vhd\n")
    csvadm(n2, "vm", "start", f"{place}/db.ini")
    csvadm(n2, "vm", "stop", "db", "--force")
    elsewhere.write_text(f"{elsewhere.read_text()}[disk 1]\npath = {HOME}/added.vhd\n")
    n3.run(["sh", "-ec", f"mkdir -p /etc/libvirt/qemu; cat >{DOMAIN}"], input=(
        f"<domain><name>far</name><devices><disk type='file'><source file='{HOME}/domain.vhd@raw'/>"
        "<target dev='vda'/></disk></devices></domain>"))
    n3.run([BIN / "csv-vm-launch", "--record-domains"])  # as csvfs-domains.path does
    n3.run(["rm", DOMAIN])
    cluster.poweroff("n3")
    try:
        n1.run(["sh", "-ec", f"cd {HOME}; for file in *.vhd; do cp $file copy; mv copy $file; done"])
        cluster.wait_until("n3 to be missed", lambda: not any(
            node["name"] == "n3" and node["state"] == "member" for node in csvadm(n1, "status")["nodes"]), 60)
        assert csvadm(n1, "vm", "delete", "web1", "--yes")["kept"] == [f"{HOME}/{name}" for name in used]
    finally:
        cluster.start("n3")


def test_the_disks_of_a_definition_with_a_typo_stay(nodes):  # noqa: F811
    n1 = nodes[0]
    used = ["base.vhd", "key.vhd", "line.vhd", "sign.vhd", "under.vhd"]
    make_vm(n1, *used, "own.vhd")
    typos = {"as-raw": "[disk 0]\npath = ../top/top.img\nformat = raw\n[disk 1]\npath = o.qcow2",
             "line": f"cpus 2\n[disk 0]\npath = {HOME}/line.vhd",
             "key": "[disk 0]\npth = ../web1/key.vhd@raw",
             "sign": f"[disk 0]\npath {HOME}/sign.vhd\n# path = {HOME}/own.vhd", "top": "[dsk 0]\npath = top.img"}
    folders = [f"{os.path.dirname(HOME)}/{name}" for name in typos]
    for folder, (name, typo) in zip(folders, typos.items()):
        n1.path(folder).mkdir()
        n1.path(f"{folder}/{name}.ini").write_text(f"[vm]\nname = {name}\n{typo}\n")
    n1.run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", f"{HOME}/base.vhd@raw", f"{folders[-1]}/top.img"])
    n1.run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", f"{HOME}/under.vhd@raw", f"{folders[0]}/o.qcow2"])
    assert sorted(csvadm(n1, "vm", "delete", "web1", "--yes")["kept"]) == [f"{HOME}/{name}" for name in used]
    n1.run(["rm", "-r", *folders])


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
    of_backup, = n1.path(place).glob("lent.backup-*")
    assert kept == [f"{place}/template.vhdx", f"{place}/lent.vhdx", f"{place}/{of_backup.name}"]
    assert sorted(path.name for path in n1.path(place).glob("*vhdx") if "lent" not in path.name) == ["template.vhdx"]
    if command[0] == "move":
        csvadm(n1, "vm", "start", "web1")
