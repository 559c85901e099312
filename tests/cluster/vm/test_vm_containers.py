# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm on VHD and VHDX files: starting, refusals, templates and resizing, with real QEMU."""
import contextlib
import os

import pytest

from harness.wait import wait_until
from vm import qmp
from vmcommands import BUSY, INVALID, MISSING, NOBODY, VMS, csvadm, echo_guest, refused, run
from vmcommands import nodes  # noqa: F401

pytestmark = pytest.mark.qemu
FORMAT_OPTIONS = ["--no-clones"]  # so that checkpoints are chains
MIB = 1 << 20
SMALL = ["--memory", "32M", "--accel", "tcg"]


@contextlib.contextmanager
def monitor_of(node, name="web1"):
    monitor = qmp.Client(node.path(f"/run/csvfs/vm/{name}.qmp"))
    try:
        yield monitor
    finally:
        monitor.close()


def disks_of(node):
    """The name of each file as QEMU has opened it, and the size that the guest sees."""
    with monitor_of(node) as monitor:
        files = {block["node-name"]: block["file"] for block in monitor.execute("query-named-block-nodes", flat=True)}
        return [(os.path.basename(files[f"file{index}"]), block["inserted"]["image"]["virtual-size"])
                for index, block in enumerate(monitor.execute("query-block"))]


def guest_io(node, disk, command):
    """Runs a command of qemu-io on the guest's side of a disk."""
    with monitor_of(node) as monitor:
        line = f'qemu-io -d /machine/peripheral/virtio-disk{disk}/virtio-backend "{command}"'
        assert monitor.execute("human-monitor-command", **{"command-line": line}) == ""


def content(node, path, length=4):
    return node.run(["head", "-c", str(length), path]).stdout


def define(node, place, *disks):
    """A definition with these [disk] sections, each given from its path on."""
    sections = "".join(f"[disk {index}]\npath = {disk}\n" for index, disk in enumerate(disks))
    node.run(["sh", "-c", 'cat >"$0"', f"{place}/web1.ini"], input=f"[vm]\nname = web1\nmemory = 32\n{sections}")
    return f"{place}/web1.ini"


def dynamic(node, path, *options):
    csvadm(node, "vhd", "create", path, "--type", "dynamic", "--size", "8M", *options)


def migrate(source, destination):
    csvadm(source, "migrate", "web1", "--to", destination.name, "--uri", f"tcp:{destination.address('mig')}")


def stop(node):
    csvadm(node, "vm", "stop", "--all", "--force")


def name_itself(path):
    """Gives the header of a differencing VHD the ID from its own footer as that of the parent."""
    with open(path, "r+b") as file:
        footer, header = file.read(512), bytearray(file.read(1024))
        header[36:56] = bytes(4) + footer[68:84]
        header[36:40] = (~sum(header) & 0xFFFFFFFF).to_bytes(4, "big")
        os.pwrite(file.fileno(), header, 512)


def test_a_vm_from_a_template_boots_and_grows(nodes, place, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    base, large, raw = f"{place}/base.vhdx", f"{place}/large.vhdx", f"{VMS}/web1/web1-disk3.raw"
    csvadm(n1, "vhd", "convert", echo_guest(tmp_path), base, "--type", "dynamic")
    dynamic(n1, large, "--logical-sector-size", "4096")
    csvadm(n1, "vhd", "create", f"{place}/fixed.vhd", "--size", "2M")
    before = n1.run(["sha256sum", base]).stdout
    made = csvadm(n1, "vm", "create", "web1", "--template", base, "--disk", large, "--disk", f"{place}/fixed.vhd@raw",
                  "--size", "1M", *SMALL)
    assert [(disk["format"], disk["size"]) for disk in made["disks"]] == [
        ("vhdx", MIB), ("vhdx", 8 * MIB), ("vhd", 2 * MIB), ("raw", MIB)]
    csvadm(n1, "vm", "start", "web1")
    wait_until("the guest", lambda: b"+" in (n1.dir / "vm" / "web1.log").read_bytes(), 60)
    with monitor_of(n1) as monitor:
        assert [monitor.execute("qom-get", path=f"/machine/peripheral/virtio-disk{disk}", property="logical_block_size")
                for disk in (0, 1)] == [512, 4096]
    guest_io(n1, 0, "write -P 97 0 4k")
    guest_io(n1, 1, "write -P 98 0 4M")
    guest_io(n1, 1, "flush")
    full = csvadm(n1, "vhd", "info", f"{large}@raw")
    assert (full["path"], full["type"], full["lease"]["vm"]) == (large, "dynamic", "web1")
    guest_io(n1, 1, "discard 1M 3M")
    assert csvadm(n1, "vhd", "info", large)["allocated"] <= full["allocated"] - 3 * MIB

    assert "web1 on n1; run this command on that node" in refused(n2, BUSY, "vhd", "resize", large, "--size", "9M")
    assert "shrinking" in refused(n1, INVALID, "vhd", "resize", large, "--size", "4M")
    assert "4096" in refused(n1, INVALID, "vhd", "resize", large, "--size", str(9 * MIB + 512))
    for path in (made["disks"][0]["disk"], f"{large}@raw", f"{place}/fixed.vhd", raw):
        assert csvadm(n1, "vhd", "resize", path, "--size", "40M")["virtual_size"] == 40 * MIB
    grown = [(name, 40 * MIB) for name in ("web1-disk0.vhdx@raw", "large.vhdx@raw", "fixed.vhd@raw", "web1-disk3.raw")]
    assert disks_of(n1) == grown
    migrate(n1, n2)
    assert disks_of(n2) == grown
    guest_io(n2, 1, "write -P 99 39M 1M")
    guest_io(n2, 1, "flush")
    stop(n2)
    assert content(n1, f"{VMS}/web1/web1-disk0.vhdx@raw") == "aaaa" and n1.run(["sha256sum", base]).stdout == before
    assert n1.run(["cat", f"{large}@raw"]).stdout == "b" * MIB + "\0" * (38 * MIB) + "c" * MIB


def test_raw_and_qcow2_disks_grow_and_only_thin_ones_give_space_back(nodes, place):  # noqa: F811
    n1, n2, _ = nodes
    n1.run(["sh", "-ec", f"""cd {place}; truncate -s 8M thin.raw direct.raw; qemu-img create -f qcow2 thin.qcow2 8M
        for name in reserved released shared; do fallocate -l 8M $name.raw; done
        setfattr -n user.csvfs.thin released.raw shared.raw; head -c 8M /dev/urandom >written.raw
        qemu-img create -f qcow2 -o preallocation=falloc reserved.qcow2 8M"""])
    csvadm(n1, "vhd", "share", f"{place}/shared.raw")
    frees = {"thin.raw": True, "thin.qcow2": True, "released.raw": True, "reserved.raw": False, "written.raw": False,
             "reserved.qcow2": False}

    def check(node, frees):
        for index, name in enumerate(frees):
            for command in ("write -P 97 0 4M", "flush"):
                guest_io(node, index, command)
            before = csvadm(node, "vhd", "info", f"{place}/{name}")["allocated"]
            for command in ("discard 1M 3M", "flush"):
                guest_io(node, index, command)
            freed = before - csvadm(node, "vhd", "info", f"{place}/{name}")["allocated"]
            assert freed >= 2 * MIB if frees[name] else freed == 0, name

    disks = [f"{name}\nformat = {name.partition('.')[2]}" for name in frees]
    csvadm(n1, "vm", "start", define(n1, place, *disks, "direct.raw\nio = direct"))
    with monitor_of(n1) as monitor:  # The guest of an older release has not seen this feature, and must still migrate.
        status = monitor.execute("x-query-virtio-status", path="/machine/peripheral/direct-disk6/virtio-backend")
    assert "VIRTIO_BLK_F_FLUSH" in str(status["host-features"])
    assert "VIRTIO_BLK_F_DISCARD" not in str(status["host-features"])
    assert "on that node" in refused(n2, BUSY, "vhd", "resize", f"{place}/thin.qcow2", "--size", "9M")
    assert "of this format" in refused(n1, BUSY, "vhd", "resize", f"{place}/thin.qcow2", "--size", "9M", "--format=raw")
    assert csvadm(n1, "vhd", "resize", f"{place}/thin.qcow2", "--size", "9M")["virtual_size"] == 9 * MIB
    assert "not reserved" in run(n1, 0, "vhd", "resize", f"{place}/reserved.qcow2", "--size", "9M").stderr
    migrate(n1, n2)
    assert disks_of(n2)[1] == ("thin.qcow2", 9 * MIB)
    check(n2, frees)
    stop(n2)
    csvadm(n1, "vm", "start", define(n1, place, "shared.raw\nshared = yes", "thin.raw"))
    check(n1, {"shared.raw": False, "thin.raw": True})


# Safety rules: V4
def test_definitions_of_the_first_release(nodes, place):  # noqa: F811
    """The guest also turns its raw disk into a perfect VHDX, which must change nothing."""
    n1, n2, _ = nodes
    csvadm(n1, "vhd", "create", f"{place}/fixed.vhd", "--size", "2M")
    dynamic(n1, f"{place}/model.vhdx")
    dynamic(n1, f"{place}/target.vhd")
    n1.run(["sh", "-ec", f"cd {place}; truncate -s 3M raw.vhdx@raw; truncate -r model.vhdx raw.vhdx;"
            "qemu-img create -f qcow2 qcow2.vhdx 5M; ln -s target.vhd link"])
    length = int(n1.run(["stat", "-c", "%s", f"{place}/model.vhdx"]).stdout)
    definition = define(n1, place, "fixed.vhd\nformat = raw\nsize = 2M", "raw.vhdx", "raw.vhdx@raw",
                        "qcow2.vhdx\nformat = qcow2", "link")
    expected = [("fixed.vhd@raw", 2 * MIB), ("raw.vhdx", length), ("raw.vhdx@raw", 3 * MIB), ("qcow2.vhdx", 5 * MIB),
                ("target.vhd@raw", 8 * MIB)]
    assert "'raw.vhdx' runs as a raw disk" in run(n1, 0, "vm", "start", definition).stderr
    assert disks_of(n1) == expected
    assert "remove size from the definition" in refused(n1, BUSY, "vhd", "resize", f"{place}/fixed.vhd", "--size", "3M")
    guest_io(n1, 1, f"write -s {place}/model.vhdx 0 {length}")
    assert csvadm(n1, "vhd", "info", f"{place}/raw.vhdx")["format"] == "vhdx"
    migrate(n1, n2)
    assert disks_of(n2) == expected
    stop(n2)
    assert "add --format raw" in refused(n1, INVALID, "vhd", "resize", f"{place}/raw.vhdx", "--size", "1G")
    csvadm(n1, "vm", "start", definition)
    assert disks_of(n1) == expected
    stop(n1)
    n1.run(["mv", f"{place}/raw.vhdx", f"{place}/meant.vhdx"])
    csvadm(n1, "vm", "start", define(n1, place, "meant.vhdx\nformat = vhdx"))
    assert csvadm(n1, "vhd", "resize", f"{place}/meant.vhdx", "--size", "9M")["virtual_size"] == 9 * MIB


def test_a_broken_chain_gets_one_error(nodes, place):  # noqa: F811
    n1 = nodes[0]
    dynamic(n1, f"{place}/base.vhdx")
    dynamic(n1, f"{place}/table.vhd")
    for child, parent in (("middle", "base.vhdx"), ("top", "middle.avhdx")):
        csvadm(n1, "vhd", "create", f"{place}/{child}.avhdx", "--parent", f"{place}/{parent}")

    def start(status, disk):
        return refused(n1, status, "vm", "start", define(n1, place, disk))

    def overwrite(name, offset):
        n1.run(["dd", f"of={place}/{name}", "bs=1", f"seek={offset}", "conv=notrunc,fsync"], input="\x7f" * 16)

    for line in (start(BUSY, "base.vhdx"), refused(n1, BUSY, "vm", "create", "web1", "--disk", f"{place}/base.vhdx")):
        assert f"the newest is {place}/top.avhdx" in line
    n1.run(["sh", "-ec", f"cd {place}; mv top.avhdx middle.avhdx /run; rm base.vhdx; mv /run/*.avhdx ."])
    assert "cannot find the parent .\\base.vhdx" in start(MISSING, "top.avhdx")
    dynamic(n1, f"{place}/base.vhdx")
    assert "another disk or has changed" in start(INVALID, "top.avhdx")
    for header in (64, 128):
        overwrite("base.vhdx", header * 1024 + 100)
    assert "checksum" in start(INVALID, "base.vhdx")
    csvadm(n1, "vhd", "create", f"{place}/loop.avhd", "--parent", f"{place}/table.vhd")
    n1.run(["sh", "-ec", f"cd {place}; mkdir loop; mv loop.avhd loop/table.vhd"])
    name_itself(n1.path(f"{place}/loop/table.vhd"))
    assert "is a loop" in start(INVALID, "loop/table.vhd")
    overwrite("table.vhd", 1536)
    assert "the disk is damaged" in start(INVALID, "table.vhd")
    n1.run(["touch", f"{place}/shadowed.vhdx@raw"])
    dynamic(n1, f"{place}/shadowed.vhdx")
    assert "another file has the name of its view" in start(INVALID, "shadowed.vhdx")
    assert "is not a VHD or VHDX" in refused(n1, INVALID, "vm", "create", "web1", "--template", f"{place}/web1.ini")


def test_a_user_reaches_only_parents_that_they_may_read(nodes, place):  # noqa: F811
    n1 = nodes[0]
    dynamic(n1, f"{place}/base.vhdx")
    csvadm(n1, "vm", "create", "web1", "--template", f"{place}/base.vhdx", *SMALL)
    n1.run(["chown", NOBODY, f"{VMS}/web1/web1-disk0.vhdx"])
    assert "nobody can make the VM use this file but may not read it" in refused(n1, INVALID, "vm", "start", "web1")
    n1.run(["chown", "-R", f"{NOBODY}:{NOBODY}", f"{VMS}/web1"])
    assert "may not read it" in refused(n1, INVALID, "vm", "start", "web1")
    n1.run(["chmod", "644", f"{place}/base.vhdx"])
    pid = csvadm(n1, "vm", "start", "web1")["pid"]
    assert n1.run(["ps", "-o", "uid=", pid]).stdout.strip() == str(NOBODY)
    guest_io(n1, 0, "write -P 97 0 4k")
    guest_io(n1, 0, "flush")
    stop(n1)
    assert content(n1, f"{VMS}/web1/web1-disk0.vhdx@raw") == "aaaa"


def test_a_definition_gives_no_right_to_checkpoints(nodes, place):  # noqa: F811
    """A user's definition reaches for root's disk by its path, by a link, and by the name of root's running VM."""
    n1, disk, guest = nodes[0], f"{place}/private/root.vhdx", f"{VMS}/guest/guest.ini"
    n1.run(["sh", "-ec", f"chmod 755 {place}; mkdir -m 700 {place}/private"])
    dynamic(n1, disk)
    made = csvadm(n1, "vm", "create", "web1", "--disk", disk, *SMALL)
    csvadm(n1, "vm", "checkpoint", "create", "web1", "nightly")
    n1.run(["dd", f"of={disk}@raw", "conv=notrunc,fsync"], input="kept")
    n1.run(["install", "-d", "-o", NOBODY, f"{VMS}/guest"])

    def write(name, sections=""):
        n1.run(["rm", "-f", guest])
        n1.run(["tee", guest], input=f"[vm]\nname = {name}\nmemory = 32\n{sections}")

    def is_refused(vm, text, status=INVALID):
        for verb, name in (("list", "nightly"), ("create", "new"), ("revert", "nightly"), ("delete", "nightly")):
            assert text in refused(n1, status, "vm", "checkpoint", verb, vm, name)

    denied = "permission denied: user nobody can make the VM use this file"
    write("guest", f"[disk 0]\npath = {disk}\nformat = vhdx\n")
    is_refused("guest", denied)
    n1.run(["ln", "-sf", made["definition"], guest])
    is_refused("guest", "defines web1, not guest")
    is_refused(guest, denied)
    own = f"{VMS}/guest/own.raw"
    n1.run(["sh", "-ec", f"truncate -s 1M {own}; chown {NOBODY} {own}"])
    n1.run(["tee", "-a", made["definition"]], input=f"[disk 1]\npath = {own}\n")
    write("web1", f"[disk 0]\npath = {own}\n")
    csvadm(n1, "vm", "start", "web1")
    is_refused(guest, "but not from this definition", BUSY)
    n1.run(["setfattr", "-x", "trusted.csvfs.needed.web1.ini", f"{VMS}/web1"])  # as if release 0.2.0 had started it
    n1.run(["mv", made["definition"], f"{place}/moved.ini"])  # Now the lease of the user's disk speaks for the user.
    is_refused(guest, denied)
    n1.run(["mv", f"{place}/moved.ini", made["definition"]])
    stop(n1)
    assert content(n1, f"{disk}@raw") == "kept"
    n1.run(["chown", "-R", NOBODY, f"{place}/private"])
    write("guest", f"[disk 0]\npath = {disk}\n")
    assert "was taken for the VM web1" in refused(n1, BUSY, "vm", "checkpoint", "revert", "guest", "nightly")
    assert content(n1, f"{disk}@raw") == "kept"
    n1.run(["rm", made["definition"]])
    csvadm(n1, "vm", "checkpoint", "revert", "guest", "nightly")
    assert content(n1, f"{disk}@raw") == "\0" * 4


def test_no_vm_writes_a_template(nodes, place):  # noqa: F811
    n1, n2, _ = nodes
    dynamic(n1, f"{place}/base.vhdx")
    csvadm(n1, "vm", "create", "clone", "--template", f"{place}/base.vhdx", *SMALL)
    definition = define(n1, place, "base.vhdx")
    assert f"the newest is {VMS}/clone/clone-disk0.vhdx" in refused(n2, BUSY, "vm", "start", definition)
    csvadm(n1, "vm", "start", "clone")
    csvadm(n1, "vm", "create", "twin", "--template", f"{place}/base.vhdx", *SMALL)
    done = n2.run(["/etc/csvfs/hooks/vm-launch", definition], check=False)
    assert done.returncode == BUSY and "is in use as a parent" in done.stderr


def test_a_qcow2_snapshot_of_a_view(nodes, place):  # noqa: F811
    """A checkpoint has given the disk another inode and type before. The snapshot replaces that new file."""
    n1, n2, _ = nodes
    csvadm(n1, "vhd", "create", f"{place}/disk.vhd", "--size", "8M")
    definition = define(n1, place, "disk.vhd\nsize = 8M")
    csvadm(n1, "vm", "start", definition)
    csvadm(n1, "vm", "checkpoint", "create", "web1", "first")
    guest_io(n1, 0, "write -P 97 0 4k")
    with monitor_of(n1) as monitor:
        monitor.execute("blockdev-snapshot-sync", **{"node-name": "disk0", "snapshot-node-name": "top",
                                                     "format": "qcow2", "snapshot-file": f"{place}/top.qcow2"})
    guest_io(n1, 0, "write -P 98 4k 4k")
    define(n1, place, "top.qcow2\nformat = qcow2")
    migrate(n1, n2)
    stop(n2)
    n1.run(["qemu-io", "-r", "-c", "read -P 97 0 4k", "-c", "read -P 98 4k 4k", f"{place}/top.qcow2"])
    assert "is out of date" in run(n1, INVALID, "vm", "start", define(n1, place, "disk.vhd")).stderr
    frozen = csvadm(n1, "vhd", "info", f"{place}/disk.vhd")["chain"][1]["path"]
    assert sorted(os.listxattr(n1.path(frozen))) == ["trusted.csvfs.owner", "user.csvfs.history"]
