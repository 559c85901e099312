# SPDX-License-Identifier: GPL-2.0-or-later
"""A cluster is lost with its LUN. Its VMs start on a new one, with their devices, disks, NVRAM and TPM."""
import contextlib

import pytest

from harness import Cluster
from harness.instance import MOUNT_POINT, ROOT
from test_libvirt_whole import STATES
from virthost import domain_xml, running
from vm import qmp, uefi
from vmcommands import VMS, csvadm

pytestmark = pytest.mark.qemu
MONITOR = "/run/csvfs/vm/web1.qmp"
DEVICES = "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm></devices>"
# The test reaches the guest through a second monitor and a serial line in root's files.
REACHABLE = ("<seclabel type='static' model='dac' relabel='yes'><label>+0:+0</label></seclabel>"
             "<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'><arg value='-qmp'/>"
             f"<arg value='unix:{MONITOR},server=on,wait=off'/></commandline></domain>")


class Launcher:
    chardev = "serial0"

    def __init__(self, node, _stack):
        self.node = node
        node.run(["install", "-D", "-m", "755", ROOT / "migrate/hook/vm-launch", "/etc/csvfs/hooks/vm-launch"])

    def create(self, disk, _folder):
        csvadm(self.node, "vm", "create", "web1", "--disk", disk, "--memory=128M", "--accel=tcg", "--uefi", "--tpm")
        self.node.run(["tee", "-a", f"{VMS}/web1/web1.ini"], input="[nic 0]\nconnected = no\nmac = 52:54:00:00:00:01\n")
        self.start(None)

    def start(self, _definition):
        csvadm(self.node, "vm", "start", "web1")


class Libvirt:
    chardev = "charserial0"

    def __init__(self, node, stack):
        self.node = node
        node.run(["sh", "-ec", f"cd {MOUNT_POINT}; mkdir -p tpm {STATES} /run/csvfs/vm; mount -n --bind tpm {STATES}"])
        self.host, = stack.enter_context(running([node]))

    def create(self, disk, folder):
        xml = domain_xml("web1", [disk], folder / "serial.log", (uefi.CODE, uefi.VARS, f"{VMS}/web1/web1.nvram"))
        (folder / "web1.xml").write_text(xml.replace("</devices>", DEVICES).replace("</domain>", REACHABLE))
        self.start(folder / "web1.xml")

    def start(self, definition):
        self.host.virsh("define", definition)
        self.host.virsh("start", "web1")


@contextlib.contextmanager
def site(name, manager):
    cluster = Cluster(name, nodes=1, lun_size="2G")
    cluster.down()
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.down)
        cluster.up()
        yield manager(cluster.nodes[0], stack)


def shell(manager):
    return uefi.Shell(manager.node.path(MONITOR), manager.node.dir, True, manager.chardev)


def hardware(manager):
    with qmp.Client(manager.node.path(MONITOR)) as monitor:
        pci = [(each["slot"], each["function"], each["id"]) for each in monitor.execute("query-pci")[0]["devices"]]
        return pci, [monitor.execute(query) for query in ("query-uuid", "query-memory-size-summary")], [
            each["model"] for each in monitor.execute("query-tpm")], [
            each["main-mac"] for each in monitor.execute("query-rx-filter")]


@pytest.mark.parametrize("kind", [Launcher, Libvirt])
def test_a_vm_starts_on_a_new_cluster(instance_name, tmp_path, kind):
    dest, data = tmp_path / "backup", tmp_path / "data.raw"
    data.write_bytes(bytes(range(256)) * 4096)
    with site(f"{instance_name}-old", kind) as old:
        old.node.run(["install", "-D", data, f"{VMS}/web1/os.raw"])
        old.create(f"{VMS}/web1/os.raw", tmp_path)
        with shell(old) as guest:
            csvadm(old.node, "vm", "backup", "web1", dest)
            guest.set_variable("first", b"old")
            guest.tpm_define(1)
        before = hardware(old)
        assert csvadm(old.node, "vm", "backup", "web1", dest)["disks"][0]["kind"] == "incremental"
    with site(f"{instance_name}-new", kind) as new:
        new.start(csvadm(new.node, "vm", "restore", dest)["definition"])
        with shell(new) as guest:
            assert guest.variable("first") == b"old"
            assert [guest.tpm_has(index) for index in (1, 2)] == [True, False]
            assert guest.dump("dblk BLK0 1 1") == bytes(range(256)) * 2
        assert hardware(new) == before
        new.node.run(["cmp", data, f"{VMS}/web1/web1-disk0.raw"])
