# SPDX-License-Identifier: GPL-2.0-or-later
"""A copied or mistyped definition must not make a command act on other disks than the administrator means."""
import pytest

from vmcommands import BUSY, INVALID, MISSING, VMS, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
FOLDER = f"{VMS}/web1"
DEFINITION = f"{FOLDER}/web1.ini"


def checkpoints(node, vm):
    return [each["name"] for each in csvadm(node, "vm", "checkpoint", "list", vm)["checkpoints"]]


def define(node, disks):
    node.run(["tee", DEFINITION], input=f"[vm]\nname = web1\nmemory = 32M\n{disks}")


@pytest.fixture
def two_disks(nodes):  # noqa: F811
    node = nodes[0]
    node.run(["mkdir", "-p", FOLDER])
    for name in ("a", "b"):
        csvadm(node, "vhd", "create", f"{FOLDER}/{name}.vhdx", "--size", "8M")
    define(node, "[disk 0]\npath = a.vhdx\n[disk 1]\npath = b.vhdx\n")
    csvadm(node, "vm", "checkpoint", "create", "web1", "good")
    return node


def test_path_of_a_copy_does_not_mean_the_running_original(nodes, two_disks):  # noqa: F811
    n1, n2, _ = nodes
    copy, link = f"{VMS}/copy/web1.ini", f"{VMS}/link.ini"
    n1.run(["cp", "-a", FOLDER, f"{VMS}/copy"])
    n1.run(["ln", "-s", DEFINITION, link])
    pid = csvadm(n1, "vm", "start", "web1")["pid"]
    for node in (n1, n2):
        for words in (["checkpoint", "delete", copy, "good"], ["checkpoint", "create", copy, "new"],
                      ["stop", copy, "--force"], ["start", copy], ["console", copy], ["ha", "enable", copy]):
            assert "but not from this definition" in refused(node, BUSY, "vm", *words)
        shown = csvadm(node, "vm", "show", copy)
        assert (shown["state"], shown["node"], shown["pid"], shown["definition"]) == ("stopped", None, None, copy)
        assert csvadm(node, "vm", "show", link)["state"] == "running"
    assert (csvadm(n1, "vm", "show", "web1")["pid"], checkpoints(n1, link)) == (pid, ["good"])

    n1.run(["sed", "-i", "s/^name = .*/name = web2/", copy])
    csvadm(n1, "vm", "checkpoint", "delete", copy, "good")
    assert (checkpoints(n1, copy), checkpoints(n1, "web1")) == ([], ["good"])
    assert csvadm(n1, "vm", "stop", link, "--force")["state"] == "stopped"


def test_leases_tell_a_copy_from_an_original_whose_definition_has_moved(nodes, two_disks):  # noqa: F811
    n1, n2, _ = nodes
    copy, moved = f"{VMS}/copy/web1.ini", f"{FOLDER}/moved.ini"
    n1.run(["cp", "-a", FOLDER, f"{VMS}/copy"])
    pid = csvadm(n1, "vm", "start", "web1")["pid"]
    n1.run(["setfattr", "-x", "trusted.csvfs.needed.web1.ini", FOLDER])  # as if release 0.2.0 had started it
    n1.run(["mv", DEFINITION, moved])

    def assert_copy_is_refused():
        for node in (n1, n2):
            for words in (["checkpoint", "delete", copy, "good"], ["stop", copy, "--force"], ["ha", "disable", copy]):
                assert "but not from this definition" in refused(node, BUSY, "vm", *words)
            assert csvadm(node, "vm", "show", moved)["state"] == "running"

    assert_copy_is_refused()
    n2.run(["sh", "-c", f"sed 's/^name = .*/name = web2/' {copy} >{VMS}/copy/web2.ini"])
    csvadm(n2, "vm", "start", f"{VMS}/copy/web2.ini")  # The copy's disks now have leases, but of another VM.
    assert_copy_is_refused()
    csvadm(n2, "vm", "stop", "web2", "--force")
    assert (csvadm(n1, "vm", "show", "web1")["pid"], checkpoints(n1, moved)) == (pid, ["good"])
    assert csvadm(n1, "vm", "stop", moved, "--force")["state"] == "stopped"


def test_other_nodes_accept_the_path_of_a_vm_that_takes_no_lease(nodes):  # noqa: F811
    n1, n2, _ = nodes
    path = f"{VMS}/diskless.ini"
    n1.run(["mkdir", "-p", VMS])
    n1.run(["tee", path], input="[vm]\nname = web1\nmemory = 32M\n")
    csvadm(n1, "vm", "start", path)
    assert csvadm(n2, "vm", "show", path)["node"] == n1.name
    csvadm(n1, "vm", "stop", path, "--force")


def test_checkpoints_skip_no_mistyped_disk(two_disks):
    node = two_disks
    for second in ("[dsk 1]\npath = b.vhdx", "[dsk 1]\npath = b.raw", "[disk 1]\npth = b.vhdx",
                   "[disk 0]\npath = b.vhdx", "path = b.vhdx", "[disk 1] path = b.vhdx"):
        define(node, f"[disk 0]\npath = a.vhdx\n{second}\n")
        for words in (["create", "web1", "new"], ["revert", "web1", "good"], ["delete", "web1", "good"]):
            assert "may hide a disk" in refused(node, INVALID, "vm", "checkpoint", *words), second
        assert "may hide a disk" in run(node, 0, "vm", "show", "web1").stderr
    half = csvadm(node, "vm", "checkpoint", "create", "web1", "half", "--partial")
    assert [row["disk"] for row in half["files"]] == [f"{FOLDER}/a.vhdx"]

    # A site's own hook may use other sections and keys, which may name containers too.
    define(node, "[disk 0]\npath = a.vhdx\n[disk 1]\npath = b.vhdx\norigin = gold.vhdx\n"
                 "[backup]\npath = /srv/b.vhdx\n")
    assert len(csvadm(node, "vm", "checkpoint", "create", "web1", "whole")["files"]) == 2


def test_qcow2_without_its_format_does_not_run_as_a_raw_disk(nodes):  # noqa: F811
    node = nodes[0]
    node.run(["mkdir", "-p", FOLDER])
    node.run(["qemu-img", "create", "-f", "qcow2", f"{FOLDER}/data.qcow2", "1G"])
    define(node, "[disk 0]\npath = data.qcow2\n")
    assert "set format = qcow2" in refused(node, INVALID, "vm", "start", "web1")
    for stated in ("qcow2", "raw"):
        define(node, f"[disk 0]\npath = data.qcow2\nformat = {stated}\n")
        assert csvadm(node, "vm", "start", "web1")["state"] == "running"
        csvadm(node, "vm", "stop", "web1", "--force")

    # A guest that has partitioned the file uses it as a raw disk. fdisk leaves the first 440 bytes as they are.
    node.run(["sh", "-c", rf"printf '\125\252' | dd of={FOLDER}/data.qcow2 bs=1 seek=510 conv=notrunc"])
    define(node, "[disk 0]\npath = data.qcow2\n")
    assert csvadm(node, "vm", "start", "web1")["state"] == "running"
    csvadm(node, "vm", "stop", "web1", "--force")


def test_one_file_is_not_two_disks(two_disks):
    define(two_disks, "[disk 0]\npath = a.vhdx\n[disk 1]\npath = ./a.vhdx@raw\n")
    assert "[disk 0] and [disk 1] name the same file" in refused(two_disks, INVALID, "vm", "start", "web1")


def test_a_checkpoint_names_a_missing_parent(two_disks):
    two_disks.run(["sh", "-ec", f"cd {FOLDER}; csvadm vhd create p.vhdx --size 8M; "
                                "csvadm vhd create c.vhdx --parent p.vhdx; "
                                "mv c.vhdx /run; rm p.vhdx; mv /run/c.vhdx ."])
    define(two_disks, "[disk 0]\npath = c.vhdx\n")
    assert "c.vhdx is missing" in refused(two_disks, MISSING, "vm", "checkpoint", "create", "web1", "one")
