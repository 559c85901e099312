# SPDX-License-Identifier: GPL-2.0-or-later
"""virsh snapshot-revert runs a snapshot's memory, and only on the disks that fit it."""
import shlex
from xml.etree import ElementTree

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from test_libvirt_containers import write
from test_libvirt_saved import CHANGED, first_check_killed, overwrite, second_hook
from test_libvirt_whole import define  # noqa: F401

pytestmark = pytest.mark.qemu


class Domain:
    def __init__(self, host, place):
        self.host, self.place = host, place
        self.reverts_external = [int(part) for part in host.virsh("--version").stdout.split(".")] >= [9, 9]
        self.second = None

    def snapshot(self, name, external=True):
        wait_until("the id of the run", lambda: self.host.run_id("web1"))
        self.host.virsh("snapshot-create-as", "web1", name, *["--memspec", f"{self.place}/{name}"] * external)

    def revert(self, name, *options, check=True):
        """libvirt names the new overlay after the present second."""
        wait_until("the next second", lambda: self.now() != self.second)
        reverted = self.host.virsh("snapshot-revert", "web1", name, *options, check=check)
        self.second = self.now()
        return reverted

    def now(self):
        return self.host.node.run(["date", "+%s"]).stdout

    def disk(self):
        return self.host.virsh("domblklist", "web1").stdout.split()[1]

    def accept(self, refusal):
        """Runs the command at the end of a refusal."""
        self.host.node.run([BIN / "csv-vm-launch", *shlex.split(refusal.rpartition("csv-vm-launch")[2])])

    def refusal(self):
        return self.host.virsh("start", "web1", check=False).stderr

    def set_disk(self, path, old_xml=None, keep=None):
        """Edits the definition as a refusal advises. keep: the element that the administrator overlooks."""
        xml = ElementTree.fromstring(old_xml or self.host.virsh("dumpxml", "web1").stdout)
        disk = xml.find("devices/disk")
        disk.find("source").set("file", path)
        if keep != "driver":
            disk.find("driver").set("type", "qcow2")
        for store in disk.findall("backingStore") * (keep != "backingStore"):
            disk.remove(store)
        self.host.virsh("define", "/dev/stdin", input=ElementTree.tostring(xml, "unicode"))

    def expect(self, *reads):
        assert self.host.state("web1") == "running"
        for read in reads:
            self.host.node.run(["qemu-io", "-r", "-U", "-c", read, self.disk()])


@pytest.fixture(params=["qcow2", "view"])
def web1(request, hosts, define, place):  # noqa: F811
    host = hosts[0]
    domain = Domain(host, place)
    domain.base = f"{place}/b.qcow2" if request.param == "qcow2" else f"{place}/a.vhd@raw"
    host.node.run(["qemu-img", "create", "-f", "qcow2", f"{place}/b.qcow2", "8M"])
    host.virsh("define", define(disk="b.qcow2", driver="qcow2") if request.param == "qcow2" else define())
    host.virsh("start", "web1")
    write(host, "write -P 97 0 4k")
    yield domain
    for name in host.virsh("snapshot-list", "web1", "--name").stdout.split():
        host.virsh("snapshot-delete", "web1", name, "--metadata")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_snapshot_with_memory_is_reverted(web1):
    """libvirt reverts to an external snapshot from 9.9 on, and before that only to an internal one."""
    host = web1.host
    web1.snapshot("one", web1.reverts_external)
    write(host, "write -P 98 0 4k")
    web1.revert("one")
    write(host, "write -P 99 4k 4k")
    host.virsh("managedsave", "web1")
    host.virsh("start", "web1")
    web1.expect("read -P 97 0 4k", "read -P 99 4k 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_snapshots_are_reverted_in_any_order_and_after_a_deletion(web1):
    def take(*numbers):
        for number in numbers:
            write(web1.host, f"write -P {number} 0 4k")
            web1.snapshot(f"s{number}", web1.reverts_external)

    def visit(*numbers):
        for number in numbers:
            write(web1.host, "write -P 99 0 4k")
            web1.revert(f"s{number}")
            web1.expect(f"read -P {number} 0 4k")

    take(1, 2, 3)
    visit(1, 1, 2, 3)
    web1.host.virsh("snapshot-delete", "web1", "s1")
    take(4)
    for name in ("s2", "s3") * web1.reverts_external:  # The deletion has written to their files.
        refusal = web1.revert(name, check=False).stderr
        assert "Deleting an older snapshot" in refusal
        web1.accept(refusal)
        web1.revert(name)
    visit(2, 3, 4)


@pytest.mark.parametrize("web1", ["view"], indirect=True)
@pytest.mark.parametrize("writer", ["a commit", "a program", "a program during the start"])
def test_a_snapshots_memory_does_not_run_on_a_written_base(web1, writer):
    """An older libvirt loads that memory only with virsh restore."""
    host = web1.host
    web1.snapshot("one")
    overlay = web1.disk()
    write(host, "write -P 98 0 4k")
    if writer == "a commit":
        host.virsh("blockcommit", "web1", "hda", "--active", "--pivot")
    host.virsh("destroy", "web1")
    if not web1.reverts_external:
        host.node.run(["rm", overlay])
    load = ["snapshot-revert", "web1", "one"] if web1.reverts_external else ["restore", f"{web1.place}/one"]
    if writer == "a program":
        overwrite(host, web1.base)
    with second_hook(host, "prepare", f"dd if=/dev/zero of={web1.base} count=1 conv=notrunc" * ("during" in writer)):
        assert CHANGED in host.virsh(*load, check=False).stderr
    refusal = host.virsh(*load, check=False).stderr
    assert CHANGED in refusal
    web1.accept(refusal)
    host.virsh(*load)
    assert host.state("web1") == "running"


def test_only_a_revert_starts_from_a_snapshots_files(web1):
    host, memory = web1.host, f"{web1.place}/one"
    before = host.virsh("dumpxml", "web1").stdout
    web1.snapshot("one")
    write(host, "write -P 98 0 4k")
    host.virsh("destroy", "web1")
    with first_check_killed(host):
        assert "is out of date" in host.virsh("restore", memory, check=False).stderr
    assert "is out of date" in host.virsh("restore", memory, check=False).stderr
    assert "is out of date: it belongs to" in host.virsh("create", "/dev/stdin", input=before, check=False).stderr
    host.virsh("start", "web1")
    web1.expect("read -P 98 0 4k")
