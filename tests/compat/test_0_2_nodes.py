# SPDX-License-Identifier: GPL-2.0-or-later
"""A node of release 0.2.0 beside a new one: locks, migration, redirected I/O and definitions, in both directions."""
import re
import struct

import pytest

import redirect
from agents import Agent
from guest import NAME, VhdxGuest
from harness.instance import MOUNT_POINT
from harness.wait import wait_until
from sharing import assert_excluded, take_lease_and_locks
from versions import NEW, V0_2
from vm import uefi

pytestmark = pytest.mark.qemu

DEFINITION = """\
[vm]
name = web2
memory = 128M
cpus = 2
accel = tcg
machine = q35
cpu = qemu64
display = vnc
kernel = kernel
initrd = initrd
append = quiet

[uefi]
code = code.fd
nvram = web2.nvram

[disk 0]
path = top.qcow2
format = qcow2
cache = none

[disk 1]
path = dynamic.vhd
format = vhd

[disk 2]
path = fixed.vhd
format = raw
size = 4194304

[disk 3]
path = shared.vhd
shared = yes

[cdrom 0]
path = tools.iso

[tpm]
state = web2.tpm

[nic 0]
bridge = vmbr0
mac = 52:54:00:12:34:56

[serial]
log = web2.log
"""
MAKE_FILES = f"""
cd {MOUNT_POINT}
qemu-img create -q -f qcow2 base.qcow2 4M
qemu-img create -q -f qcow2 -b base.qcow2 -F qcow2 top.qcow2
csvadm vhd create dynamic.vhd --size 4M --type dynamic
csvadm vhd create fixed.vhd --size 4M
csvadm vhd create shared.vhd --size 4M --shared
truncate -s 1M tools.iso initrd
mkdir web2.tpm
cp "$0" kernel
cp {uefi.CODE} code.fd
cp {uefi.VARS} web2.nvram
"""


def kernel_header():
    """As much of a Linux kernel as QEMU looks at: the signature and version of the boot protocol. It need not boot."""
    image = bytearray(8192)
    struct.pack_into("<4sH", image, 0x202, b"HdrS", 0x0202)
    return image


def share_locks(first, second):
    with Agent(first) as holder, Agent(second) as other:
        take_lease_and_locks(holder)
        assert_excluded(other)
        for name in ("image", "file"):
            holder.close(name)


def migrate_every_device(folder, source, destination):
    """Each node builds the machine with its own vm-launch, so both must read the definition alike."""
    (folder / "kernel").write_bytes(kernel_header())
    source.run(["sh", "-ec", MAKE_FILES, folder / "kernel"])
    source.write(f"{MOUNT_POINT}/web2.ini", DEFINITION)
    source.adm("vm", "start", f"{MOUNT_POINT}/web2.ini")
    for one, other in ((source, destination), (destination, source)):
        result = one.adm("migrate", "web2", "--to", other.name)
        assert result["outcome"] == "moved"
        assert sorted(file["path"] for file in result["handoff"]["files"]) == [
            "dynamic.vhd", "fixed.vhd", "top.qcow2", "web2.nvram", "web2.tpm/.lock"]
    source.adm("vm", "stop", "web2", "--force")


def write_through(cluster, guest, node, relay):
    cluster.lun_cut(node.name)
    assert redirect.wait_redirected(cluster, node) is relay
    wait_until(f"{relay.name} to list the redirection", lambda: relay.volume()["redirected_nodes"] == [node.name], 60)
    guest.assert_writes_on(node)
    cluster.lun_heal(node.name)
    node.wait_online()
    wait_until(f"{relay.name} to know that the path is back", lambda: not relay.volume()["redirected_nodes"], 60)


def test_definition_has_every_key_of_0_2():
    manual = (V0_2.tree / "docs/VMS.md").read_text(encoding="utf-8").partition("| Section | Key | Value |")[2]
    columns = "".join(re.findall(r"^\|[^|]*\|[^|]*", manual.partition("\n\n")[0], re.M))
    names = set(re.findall(r"`\[?(\w+)", columns))
    assert len(names) > 25 and names == set(re.findall(r"^\[?(\w+)", DEFINITION, re.M))


def leave_with_a_qcow2_as_a_raw_disk(old, new):
    """The new node refuses to boot such a VM, but a running one must be able to leave the old node."""
    path = f"{MOUNT_POINT}/web3.ini"
    old.run(["qemu-img", "create", "-q", "-f", "qcow2", f"{MOUNT_POINT}/unused.qcow2", "4M"])
    old.write(path, "[vm]\nname = web3\nmemory = 32M\n[disk 0]\npath = unused.qcow2\n")
    old.adm("vm", "start", path)
    for one, other in ((old, new), (new, old)):
        assert one.adm("migrate", "web3", "--to", other.name)["outcome"] == "moved"
    old.adm("vm", "stop", "web3", "--force")


def test_nodes_work_together(start_cluster, tmp_path):
    cluster = start_cluster(V0_2, NEW)
    old, new = cluster.nodes
    before = [node.mount_identity() for node in cluster.nodes]
    cluster.wait_versions(new, None, NEW.name)
    migrate_every_device(tmp_path, old, new)
    leave_with_a_qcow2_as_a_raw_disk(old, new)

    guest = VhdxGuest(cluster, tmp_path)
    guest.launch(old)
    for here, there, checkpoint in ((old, new, "one"), (new, old, "two")):
        share_locks(here, there)
        write_through(cluster, guest, here, there)
        here.adm("vm", "checkpoint", "create", NAME, checkpoint)
        guest.migrate(here, there)
        there.wait_handoffs_done()
        there.adm("vm", "checkpoint", "delete", NAME, checkpoint)
    assert [node.mount_identity() for node in cluster.nodes] == before

    guest.kill_host_and_check(old, new)


def test_chains_of_0_2_are_protected_without_a_manual_step(start_cluster):
    cluster = start_cluster(V0_2, V0_2)
    old, new = cluster.nodes
    base, child, copy = (f"{MOUNT_POINT}/{name}.vhd" for name in ("gold/base", "vm/child", "vm/copy"))

    def children():
        return sorted(new.adm("vhd", "info", base)["children"])

    old.run(["mkdir", f"{MOUNT_POINT}/gold", f"{MOUNT_POINT}/vm"])
    old.adm("vhd", "create", base, "--size", "4M", "--type", "dynamic")
    old.adm("vhd", "create", child, "--parent", base)
    new.install(NEW)
    new.reload()
    assert "busy" in new.run(["truncate", "-s", "0", base], check=False).stderr
    assert children() == [child]

    # The old node copies the records with the file, and leaves them behind when it removes one.
    old.run(["cp", "-a", child, copy])
    old.run(["rm", child])
    new.run(["cmp", f"{copy}@raw", f"{base}@raw"])
    assert children() == [copy]
    old.run(["rm", copy])
    new.run(["truncate", "-s", "0", base])


def test_the_differences_that_the_manual_names(start_cluster, tmp_path):
    """docs/UPGRADE.md: install onto the definition of a running VM, and definitions that an older release refuses."""
    node, = start_cluster(NEW).nodes
    path, copy = f"{MOUNT_POINT}/vms/web1/web1.ini", tmp_path / "web1.ini"
    node.adm("vm", "create", "web1", "--size", "4M", "--memory", "32M", "--accel", "tcg")
    copy.write_text(node.read(path))
    node.adm("vm", "start", "web1")
    assert "busy" in node.run(["install", "-m", "644", copy, path], check=False).stderr
    node.run(["sh", "-ec", 'cp "$0" "$1"; install -m 644 "$0" "$1.new"; mv "$1.new" "$1"', copy, path])
    node.adm("vm", "stop", "web1", "--force")

    node.install(V0_2)
    node.reload()
    assert "uuid" in node.adm("vm", "start", "web1", code=2)["error"]["message"]
    copy.write_text(re.sub(r"^(uuid|generation_id|agent|serial) = .*\n", "", copy.read_text(), flags=re.M))
    node.run(["cp", copy, path])
    node.adm("vm", "start", "web1")
    node.run(["install", "-m", "644", copy, path])
    node.adm("vm", "stop", "web1", "--force")
