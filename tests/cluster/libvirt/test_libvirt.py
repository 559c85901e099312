# SPDX-License-Identifier: GPL-2.0-or-later
"""libvirt's own live migration with disks on csvfs: libvirtd on two nodes, csv.so as their lock manager."""
import json
import re
import uuid

import pytest

from commands import drain, noted
from harness.instance import BIN, MOUNT_POINT
from harness.wait import wait_until
from virthost import domain_xml, running, vm_migrate_hook
from vm import bootsector, disk, uefi
from vmcommands import health

PIECE = 65536  # bytes
WANTS_MS = 8000  # until an open gives up waiting for a handoff (fs/handoff/pull.c)
pytestmark = pytest.mark.qemu


@pytest.fixture(scope="module")
def hosts(file_cluster):
    """libvirtd on n1 and n2, for all tests here."""
    with running(file_cluster.nodes[:2]) as both:
        yield both


class Web1:
    """A domain with two disks on the volume; its guest writes to the first, the test through QEMU to the second."""

    def __init__(self, hosts, folder):
        self.hosts, self.folder = hosts, folder
        self.place = f"{MOUNT_POINT}/{uuid.uuid4().hex[:8]}"
        self.paths = [f"{self.place}/web1.raw", f"{self.place}/data.raw"]
        self.written = b""
        self.log, self.xml = folder / "web1.log", folder / "web1.xml"

    def start(self):
        """Makes the disks and starts the domain on the first host."""
        node, image = self.hosts[0].node, self.folder / "web1.raw"
        disk.create_raw(image, bootsector.DISK_SIZE)
        bootsector.install(image)
        node.run(["mkdir", self.place])
        node.run(["cp", image, self.paths[0]])
        node.run(["truncate", "-s", "1M", self.paths[1]])
        self.xml.write_text(domain_xml("web1", self.paths, self.log))
        self.hosts[0].virsh("create", self.xml)
        self.goes_on()

    def numbers(self):
        """Of the records that the guest has acknowledged, wherever it was."""
        text = self.log.read_text(errors="replace") if self.log.exists() else ""
        return [int(number) for number in re.findall(r"^R (\d+) 0\r?$", text, re.M)]

    def goes_on(self):
        """Waits for fifty records more."""
        before = len(self.numbers())
        wait_until("the guest to go on", lambda: len(self.numbers()) >= before + 50, 30)

    def write(self, host, value):
        """The VM's QEMU there writes the next piece of the second disk, and all that it ever wrote is on it."""
        place = len(self.written)
        host.virsh("qemu-monitor-command", "--hmp", "web1", f'qemu-io -d ide0-0-1 "write -P {value} {place} {PIECE}"')
        self.written += bytes([value]) * PIECE
        for other in self.hosts:
            other.node.run(["cp", self.paths[1], self.folder / "data.raw"])
            assert (self.folder / "data.raw").read_bytes().rstrip(b"\0") == self.written

    def holders(self):
        """Where the leases of both disks are."""
        return [csvadm(self.hosts[0], "vhd", "info", path)["lease"]["node"] for path in self.paths]

    def is_on(self, host):
        """It runs there and nowhere else, with its disks."""
        other = next(h for h in self.hosts if h is not host)
        assert (host.state("web1"), other.state("web1")) == ("running", None)
        assert self.holders() == [host.node.name] * 2
        self.goes_on()

    def nothing_lost(self):
        """Of the domain, which has ended: every acknowledged record is on its disk."""
        copy = self.folder / "copy.raw"
        self.hosts[0].node.run(["cp", self.paths[0], copy])
        assert bootsector.lost(copy, self.numbers()) == []


def csvadm(host, *words):
    return json.loads(host.node.run([BIN / "csvadm", "--json", *words]).stdout)


def handoffs(host):
    return csvadm(host, "handoff", "status")["handoffs"]


@pytest.fixture
def web1(hosts, cluster, tmp_path):
    vm = Web1(hosts, tmp_path)
    vm.start()
    yield vm
    for host in hosts:
        host.virsh("destroy", "web1", check=False)


# Safety rules: H5
def test_there_and_back(hosts, web1):
    """Nothing but `virsh migrate` is called, and both disks go along."""
    n1, n2 = hosts
    web1.write(n1, 1)
    n1.migrate("web1", n2)
    web1.is_on(n2)
    assert [(vm["name"], vm["node"], vm["manager"]) for vm in csvadm(n1, "vm", "list")["vms"]] == [("web1", "n2", "libvirt")]
    web1.write(n2, 2)
    first = handoffs(n1)[-1]
    assert (first["from"], first["to"], first["outcome"], first["state"]) == ("n1", "n2", "moved", "done")
    entry = noted(n1.node, first["id"])
    assert (entry["from"], entry["to"], entry["outcome"], entry["driver"]) == ("n1", "n2", "moved", "hook")
    assert entry["blackout_ms"] == first["ms"]["blackout"] > 0
    assert entry["storage_step_ms"] > 0 and entry["bytes"] is None
    # n2's QEMU had come by -incoming, and must not wait for disks now. It would wait each time, unlike a busy machine.
    for again in range(3):
        if again:
            n1.migrate("web1", n2)
            web1.is_on(n2)
        n2.migrate("web1", n1)
        web1.is_on(n1)
        if handoffs(n2)[-1]["ms"]["blackout"] < WANTS_MS:
            break
    else:
        pytest.fail("each migration back has paused the guest for as long as an open waits for a handoff")
    web1.write(n1, 3)
    n1.virsh("destroy", "web1")
    web1.nothing_lost()


@pytest.mark.parametrize("suspended", [False, True])
def test_qemu_writes_after_the_guest_has_stopped(hosts, cluster, place, tmp_path, suspended):
    """It does so with what was in flight, by chance; with a persistent bitmap always, and as late as it can."""
    n1, n2 = hosts
    path, xml = f"{place}/web3.qcow2", tmp_path / "web3.xml"
    n1.node.run(["qemu-img", "create", "-f", "qcow2", path, "16M"])
    n1.node.run(["qemu-img", "bitmap", "--add", path, "backup"])
    xml.write_text(domain_xml("web3", [path], tmp_path / "web3.log").replace("type='raw'", "type='qcow2'"))
    n1.virsh("create", xml)
    try:
        n1.virsh("qemu-monitor-command", "--hmp", "web3", 'qemu-io -d ide0-0-0 "write -P 7 1M 64k"')
        if suspended:
            n1.virsh("suspend", "web3")
        n1.migrate("web3", n2)
        if suspended:
            n2.virsh("resume", "web3")
        assert (n2.state("web3"), handoffs(n1)[-1]["outcome"]) == ("running", "moved")
        n2.node.run(["qemu-io", "-r", "-U", "-c", "read -P 7 1M 64k", path])
    finally:
        for host in hosts:
            host.virsh("destroy", "web3", check=False)


def test_destination_fails(hosts, web1):
    """The disks have moved when libvirt finds that it cannot keep the domain there: they come back, and the guest goes on."""
    n1, n2 = hosts
    n2.node.run(["mkdir", "-p", "/etc/libvirt/qemu"])
    n2.node.run(["mount", "-n", "-t", "tmpfs", "-o", "ro", "tmpfs", "/etc/libvirt/qemu"])
    try:
        done = n1.migrate("web1", n2, "--persistent", check=False)
    finally:
        n2.node.run(["umount", "-n", "/etc/libvirt/qemu"])
    assert done.returncode != 0 and "Read-only" in done.stderr, done.stderr
    web1.is_on(n1)
    last = handoffs(n1)[-1]
    assert (last["to"], last["outcome"], last["owner"]) == ("n2", "kept", "n1")
    assert last["files"][0]["epoch"] > 1  # they were away
    entry = noted(n1.node, last["id"])
    assert (entry["vm"], entry["outcome"]) == ("web1", "kept") and entry["error"]
    n1.migrate("web1", n2)
    web1.is_on(n2)


def test_runs_once(hosts, web1):
    """Another node cannot start it, and is told where it runs."""
    n1, n2 = hosts
    n2.virsh("define", web1.xml)
    refused = n2.virsh("start", "web1", check=False)
    n2.virsh("undefine", "web1")
    assert refused.returncode != 0 and "VM web1 runs on node n1" in refused.stderr, refused.stderr
    web1.is_on(n1)


def test_moves_nothing_else(hosts, web1):
    """Suspend, resume, save, restore, the end of a guest: no handoff, and the disks stay."""
    n1, _ = hosts
    before = handoffs(n1)
    n1.virsh("suspend", "web1")
    assert web1.holders() == ["n1", "n1"]
    n1.virsh("resume", "web1")
    web1.is_on(n1)
    n1.virsh("save", "web1", web1.folder / "saved")
    n1.virsh("restore", web1.folder / "saved")
    web1.is_on(n1)
    n1.virsh("qemu-monitor-command", "--hmp", "web1", "quit", check=False)
    wait_until("the domain to end", lambda: n1.state("web1") is None, 20)
    assert handoffs(n1) == before and web1.holders() == [None, None]


def test_suspended(hosts, web1):
    """A guest that does not run has nothing to stop: its disks go all the same, and it is resumed there."""
    n1, n2 = hosts
    n1.virsh("suspend", "web1")
    n1.migrate("web1", n2)
    assert (n1.state("web1"), n2.state("web1")) == (None, "paused")
    assert handoffs(n1)[-1]["state"] == "done" and web1.holders() == ["n2", "n2"]
    assert health(n2.node) == ("paused", None, {"guest": "warning"})
    n2.virsh("resume", "web1")
    web1.is_on(n2)
    assert health(n2.node) == ("running", None, {})


def test_drain(hosts, web1):
    """The hook as it is shipped, but for the way to the other nodes, of which n3 has no libvirtd."""
    n1, n2 = hosts
    hook = vm_migrate_hook(n2)
    assert drain(n1.node, hook) == (0, "n2", None)
    web1.is_on(n2)
    assert "web1" not in n2.virsh("list", "--persistent", "--name").stdout
    n2.virsh("define", "/dev/stdin", input=n2.virsh("dumpxml", "--inactive", "web1").stdout)
    try:
        assert drain(n2.node, hook) == (0, "n1", None)
        assert "web1" in n1.virsh("list", "--persistent", "--name").stdout
    finally:
        for host in hosts:
            host.virsh("undefine", "web1", check=False)
    for text, mode, error in (("#!/bin/sh\nexit 0", "755", "have not moved"), (hook, "777", "not root's alone"),
                              ("#!/bin/sh\necho first; echo no way; echo; exit 1", "755", "vm-migrate: no way")):
        code, to, said = drain(n1.node, text, mode)
        assert (code, to) == (3, None) and error in said
    web1.is_on(n1)


def test_nvram(hosts, cluster, place, tmp_path):
    """libvirt makes the file and tells no lock manager of it: it is an image by its name, and QEMU has it open."""
    n1, n2 = hosts
    paths = [f"{place}/web2.raw", f"{place}/web2_VARS.fd"]
    n1.node.run(["truncate", "-s", "1M", paths[0]])
    (tmp_path / "web2.xml").write_text(domain_xml("web2", paths[:1], tmp_path / "web2.log", (uefi.CODE, uefi.VARS, paths[1])))
    n1.virsh("create", tmp_path / "web2.xml")
    for source, to in ((n1, n2), (n2, n1)):
        source.migrate("web2", to)
        assert to.state("web2") == "running"
        assert sorted(f"{MOUNT_POINT}/{file['path']}" for file in handoffs(to)[-1]["files"]) == paths
        assert [csvadm(to, "vhd", "info", path)["lease"]["node"] for path in paths] == [to.node.name] * 2
    n1.virsh("destroy", "web2")


def test_disk_in_a_storage_pool(hosts, cluster, place, tmp_path):
    """The domain names its disk by pool and volume, and not by a path."""
    n1, n2 = hosts
    path, xml = f"{place}/web4.raw", tmp_path / "web4.xml"
    n1.node.run(["truncate", "-s", "1M", path])
    xml.write_text(domain_xml("web4", [path], tmp_path / "web4.log").replace("type='file' device", "type='volume' device")
                   .replace(f"file='{path}'", "pool='vms' volume='web4.raw'"))
    try:
        for host in hosts:
            host.virsh("pool-create-as", "vms", "dir", "--target", place)
        n1.virsh("create", xml)
        for source, to in ((n1, n2), (n2, n1)):
            source.migrate("web4", to)
            assert (to.state("web4"), handoffs(source)[-1]["state"]) == ("running", "done")
            assert csvadm(to, "vhd", "info", path)["lease"]["node"] == to.node.name
    finally:
        for host in hosts:
            host.virsh("destroy", "web4", check=False)
            host.virsh("pool-destroy", "vms", check=False)


def test_arrived_suspended(hosts, web1):
    """QEMU 7.2 would abort in a second migration. The overlay is open for writing, so the VM looks as if it could move."""
    n1, n2 = hosts
    n1.virsh("suspend", "web1")
    n1.migrate("web1", n2)
    n2.virsh("snapshot-create-as", "web1", "later", "--disk-only", "--no-metadata")
    refused = n2.migrate("web1", n1, check=False)
    assert refused.returncode != 0 and "resume it first" in refused.stderr, refused.stderr
    assert n2.state("web1") == "paused"
    n2.virsh("resume", "web1")
    n2.migrate("web1", n1)
    assert (n1.state("web1"), n2.state("web1")) == ("running", None)
    web1.goes_on()
