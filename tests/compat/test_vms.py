# SPDX-License-Identifier: GPL-2.0-or-later
"""Running VMs move between old and new nodes, and survive a rolling upgrade and a rollback."""
import uuid

import pytest

import virthost
from guest import DISK, NAME, Guest
from harness.instance import MOUNT_POINT
from versions import NEW, V0_1, VM_LAUNCH, both_orders
from vm import uefi

pytestmark = pytest.mark.qemu

# With the guest's own [vm], [disk 0] and [serial], these use every section of a definition but [uefi].
DEVICES = """
[disk 1]
path = top.qcow2
format = qcow2
cache = none

[disk 2]
path = fixed.vhd
format = raw
size = 4194304

[cdrom 0]
path = tools.iso

[tpm]
state = web1.tpm

[nic 0]
bridge = vmbr0
mac = 52:54:00:12:34:56
"""
MAKE_DEVICES = f"""
cd {MOUNT_POINT}
qemu-img create -q -f qcow2 base.qcow2 4M
qemu-img create -q -f qcow2 -b base.qcow2 -F qcow2 top.qcow2
csvadm vhd create fixed.vhd --size 4M
truncate -s 1M tools.iso
mkdir web1.tpm
cp {uefi.CODE} code.fd
cp {uefi.VARS} web2.nvram
"""
UEFI_VM = """\
[vm]
name = web2
memory = 128M
cpus = 2
accel = tcg
machine = pc-i440fx-7.2
cpu = qemu64

[uefi]
code = code.fd
nvram = web2.nvram

[disk 0]
path = fixed.vhd
format = raw
size = 4194304
"""


def moved_files(result):
    return sorted(file["path"] for file in result["handoff"]["files"])


@pytest.mark.parametrize("first, second", both_orders(V0_1), ids=str)
def test_csvadm_migrates_both_ways(start_cluster, tmp_path, first, second):
    """Each node uses its own vm-launch, so both must build the same machine from one definition."""
    cluster = start_cluster(first, second)
    n1, n2 = cluster.nodes
    n1.run(["sh", "-ec", MAKE_DEVICES])
    guest = Guest(cluster, tmp_path, DEVICES)
    guest.launch(n1)
    assert n1.adm("migrate", NAME, "--to", "n2", "--dry-run")["ready"]
    writable = ["fixed.vhd", "top.qcow2", "web1.raw", "web1.tpm/.lock"]
    assert moved_files(guest.migrate(n1, n2)) == writable
    assert moved_files(guest.migrate(n2, n1)) == writable
    guest.stop_and_check()
    cluster.check_volume()


def test_uefi_vm_migrates_both_ways(start_cluster):
    n1, n2 = start_cluster(V0_1, NEW).nodes
    n1.run(["sh", "-ec", MAKE_DEVICES])
    n1.write(f"{MOUNT_POINT}/web2.ini", UEFI_VM)
    n1.run(["env", "CSV_VM_EXEC=csv-vm-exec", VM_LAUNCH, f"{MOUNT_POINT}/web2.ini"], timeout=90)
    for source, destination in ((n1, n2), (n2, n1)):
        result = source.adm("migrate", "web2", "--to", destination.name)
        assert (result["outcome"], moved_files(result)) == ("moved", ["fixed.vhd", "web2.nvram"])
        assert source.adm("vhd", "info", f"{MOUNT_POINT}/web2.nvram")["lease"]["node"] == destination.name


def replace_version(cluster, node, version, guest, host):
    """The steps of docs/UPGRADE.md on one node. The VM runs on `host`; returns where it runs afterwards."""
    node.install(version)
    node.restart_lockd()
    guest.assert_runs_on(host)
    migrations = node.adm("node", "drain")["migrations"]
    assert [migration["vm"] for migration in migrations] == ([NAME] if host is node else [])
    host = cluster.node(migrations[0]["to"]) if migrations else host
    node.remount()
    node.adm("node", "undrain")
    guest.assert_runs_on(host)
    return host


def test_rolling_upgrade_and_rollback(start_cluster, tmp_path):
    cluster = start_cluster(V0_1, V0_1, V0_1)
    guest, host = Guest(cluster, tmp_path), cluster.nodes[0]
    guest.launch(host)
    for version in (NEW, V0_1):
        waiting = list(cluster.nodes)
        while waiting:
            node = host if host in waiting else waiting[0]  # the VM's node first, so that the VM moves often
            waiting.remove(node)
            host = replace_version(cluster, node, version, guest, host)
    for node in cluster.nodes:
        assert node.volume()["recovery"] is None, f"{node.name} has fenced a node"
    guest.stop_and_check()
    cluster.check_volume()


def test_site_edited_hook_keeps_working(start_cluster, tmp_path):
    """An upgrade leaves an edited copy of the old vm-launch in /etc, and the new programs work with it."""
    cluster = start_cluster(V0_1, NEW)
    n1, n2 = cluster.nodes
    original = n1.read(VM_LAUNCH)
    edited = original.replace('"-nodefaults",', '"-nodefaults", "-smbios", "type=1,serial=site",')
    assert edited != original
    for node in cluster.nodes:
        node.write(VM_LAUNCH, edited, "755")
        node.install(NEW)
        assert node.read(VM_LAUNCH) == edited
    n1.restart_lockd()
    n1.remount()
    guest = Guest(cluster, tmp_path)
    guest.launch(n1)
    for source, destination in ((n1, n2), (n2, n1)):
        guest.migrate(source, destination)
        assert "serial=site" in destination.read(f"/proc/{destination.named('qemu-system-x86')[0]}/cmdline")
    guest.stop_and_check()


class InstalledVirtHost(virthost.VirtHost):
    """libvirtd with the lock manager and the hook that `make install` has put on the node."""

    def begin(self):
        self.node.run(["sh", "-c", virthost.MAKE_USER])
        self.write("libvirtd.conf", virthost.LIBVIRTD_CONF.format(address=self.address, uuid=uuid.uuid4()))
        self.write("qemu.conf", virthost.QEMU_CONF + 'user = "root"\ngroup = "root"\ndynamic_ownership = 0\n'
                   'remember_owner = 0\n')  # The old csvfs needs these.
        self.node.run(["mkdir", "-p", "/var/log/csvfs/vm"])
        self.node.spawn("libvirtd", ["/usr/sbin/libvirtd", "--listen"])


def test_libvirt_migrates_both_ways(start_cluster, tmp_path):
    cluster = start_cluster(V0_1, NEW)
    old, new = (InstalledVirtHost(node) for node in cluster.nodes)
    for step in (old.begin, new.begin, old.wait, new.wait):
        step()
    guest = Guest(cluster, tmp_path)
    (tmp_path / "web1.xml").write_text(virthost.domain_xml(NAME, [DISK], f"/var/log/csvfs/vm/{NAME}.log"))
    old.virsh("create", tmp_path / "web1.xml")
    guest.assert_runs_on(old.node)
    for source, destination in ((old, new), (new, old)):
        source.migrate(NAME, destination)
        assert (source.state(NAME), destination.state(NAME)) == (None, "running")
        guest.assert_runs_on(destination.node)
    guest.stop_and_check()
