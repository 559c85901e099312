# SPDX-License-Identifier: GPL-2.0-or-later
"""Two record-checking guests write one shared disk, on every route of migration.

Guest a has it as its second disk and writes the odd slots. Guest b boots from it and writes the even ones.
"""
import contextlib

import pytest

import test_attach
from commands import adm
from harness.instance import BIN
from plainvm import PlainVm
from virthost import domain_xml, running
from vm import bootsector, paths
from vm.seriallog import SerialLog
from vmcommands import BUSY, INVALID, nodes, refused  # noqa: F401

pytestmark = pytest.mark.qemu
SECONDS = 60


class Guests:
    """The disks of both guests, and their logs."""

    def __init__(self, node, place, folder, stack, shared="shared.raw"):
        paths.build_all()
        self.folder, self.shared = folder, f"{place}/{shared}"
        self.disks = {"a": [f"{place}/a.raw", self.shared], "b": [self.shared, f"{place}/b.raw"]}
        self.logs = {name: stack.enter_context(SerialLog(folder / f"{name}.log")) for name in "ab"}
        (folder / "code").write_bytes(bootsector.code(disks=2))
        for path in {*self.disks["a"], *self.disks["b"]}:
            if not path.endswith("@raw"):
                node.run(["truncate", "-s", bootsector.DISK_SIZE, path])
        for first, _ in self.disks.values():
            node.run(["dd", f"if={folder}/code", f"of={first}", "conv=notrunc", "status=none"])

    def go_on(self, names="ab"):
        for name in names:
            self.logs[name].wait_records(20, SECONDS)

    def check(self, node):
        """Both guests have ended. Every record that they acknowledged is in its place."""
        for name, log in self.logs.items():
            log.close()
            assert log.error is None and log.missing() == []
            for at, path in enumerate(self.disks[name]):
                node.run(["dd", f"if={path}", f"of={self.folder}/copy", "bs=1M", "status=none"])
                numbers = [record.number for record in log.records if record.number % 2 == at]
                assert numbers and bootsector.lost(self.folder / "copy", numbers, 2) == []


@pytest.fixture
def stack(cluster):
    with contextlib.ExitStack() as exits:
        yield exits


@pytest.mark.parametrize("fixed, shared", [(False, "shared.raw"), (True, "shared.vhd@raw")], ids=["plain", "attach"])
def test_one_migrates_and_one_is_killed(cluster, place, tmp_path, stack, fixed, shared):
    n1, n2, n3 = cluster.nodes
    if shared.endswith("@raw"):
        adm(n1, "vhd", "create", f"{place}/shared.vhd", "--size", str(bootsector.DISK_SIZE), "--shared")
    guests = Guests(n1, place, tmp_path, stack, shared)
    adm(n1, "vhd", "share", guests.shared.removesuffix("@raw"))

    def start(name, node, incoming=False):
        attaches = fixed and name == "a"  # test_attach.Agent moves the VM web2
        return stack.enter_context(PlainVm(
            node, [(path, "raw") for path in guests.disks[name]], guests.logs[name].path, "web2" if attaches else name,
            incoming, wrapper=(BIN / "csv-vm-exec", "web2") if attaches else (), fixed=fixed, shared=[guests.shared]))

    def migrate(vm, node, finished=lambda: True):
        incoming = start("a", node, incoming=True)
        assert vm.migrate(incoming.uri) == "completed" and finished()
        vm.end()
        guests.go_on("a")
        return incoming

    a, _ = start("a", n1), start("b", n3)
    guests.go_on()
    if fixed:
        with test_attach.Agent(cluster) as agent:
            assert len(agent.prepared()["files"]) == 1
            test_attach.set_pause(a)
            a = migrate(a, n2, lambda: agent.result()[0] == 0)
    else:
        a = migrate(a, n2)
    guests.go_on()
    cluster.kill("n3")
    guests.go_on("a")
    migrate(a, n1).end()
    guests.check(n2)


def test_vm_launch(nodes, place, tmp_path):  # noqa: F811
    """The VM "only" has no other disk. At first it finds no guest there, and just keeps the disk open."""
    n1, n2, n3 = nodes
    path = f"{place}/shared.vhd"
    paths.build_all()
    adm(n1, "vhd", "create", path, "--size", str(bootsector.DISK_SIZE))
    n1.run(["truncate", "-s", bootsector.DISK_SIZE, f"{place}/private.raw"])

    def install(disk, disks):
        (tmp_path / "code").write_bytes(bootsector.code(disks=disks))
        n1.run(["dd", f"if={tmp_path}/code", f"of={disk}", "conv=notrunc", "status=none"])

    def define(name, disks):
        text = f"[vm]\nname = {name}\nmemory = 32\n[serial]\nlog = {name}.log\n{disks}"
        n1.run(["tee", f"{place}/{name}.ini"], input=text)
        return f"{place}/{name}.ini"

    def migrate_and_stop(name, source, disks):
        with SerialLog(source.dir / "vm" / f"{name}.log") as before, SerialLog(n2.dir / "vm" / f"{name}.log") as after:
            before.wait_records(20, SECONDS)
            assert adm(source, "migrate", name, "--to", "n2", "--uri", f"tcp:{n2.address('mig')}")["outcome"] == "moved"
            after.wait_records(20, SECONDS)
            adm(n2, "vm", "stop", name, "--force")
        n1.run(["dd", f"if={path}", f"of={tmp_path}/copy", "bs=1M", "status=none"])
        numbers = [record.number for record in before.records + after.records if record.number % disks == disks - 1]
        assert bootsector.lost(tmp_path / "copy", numbers, disks) == []

    install(f"{place}/private.raw", 2)
    both = define("both", "[disk 0]\npath = private.raw\n[disk 1]\npath = shared.vhd\nshared = yes\n")
    assert f"run csvadm vhd share {path}" in refused(n1, INVALID, "vm", "start", both)
    adm(n1, "vhd", "share", path)
    assert "add shared = yes" in refused(n1, INVALID, "vm", "start", define("other", "[disk 0]\npath = shared.vhd\n"))
    adm(n1, "vm", "start", both)
    adm(n3, "vm", "create", "only", "--disk", path, "--memory", "32M", "--accel", "tcg")
    adm(n3, "vm", "start", "only")
    refused(n2, BUSY, "vm", "start", "only")
    migrate_and_stop("both", n1, 2)
    adm(n3, "vm", "stop", "only", "--force")
    install(path, 1)
    adm(n3, "vm", "start", "only")
    migrate_and_stop("only", n3, 1)


@pytest.fixture
def hosts(cluster):
    with running(cluster.nodes[:2]) as both:
        yield both


def test_libvirt_shareable(hosts, place, tmp_path, stack):
    """Nobody runs csvadm vhd share, until a disk is too large for the hook."""
    n1, n2 = hosts
    guests = Guests(n1.node, place, tmp_path, stack)

    def create(host, name, disks, shared, check=True):
        (tmp_path / "domain.xml").write_text(domain_xml(name, disks, tmp_path / f"{name}.log", shared=[shared]))
        return host.virsh("create", tmp_path / "domain.xml", check=check)

    for host, name in zip(hosts, "ab"):
        create(host, name, guests.disks[name], guests.shared)
    guests.go_on()
    for source, destination in ((n1, n2), (n2, n1)):
        source.migrate("a", destination)
        assert adm(n1.node, "vhd", "info", guests.disks["a"][0])["lease"]["node"] == destination.node.name
        guests.go_on()
    n1.virsh("destroy", "a")
    guests.go_on("b")
    n2.virsh("destroy", "b")
    guests.check(n1.node)

    big = f"{place}/big.raw"
    n1.node.run(["truncate", "-s", "2G", big])
    create(n1, "c", [big], big)
    assert f"stop that VM, and run csvadm vhd share {big}" in create(n2, "d", [big], big, check=False).stderr

    (tmp_path / "code").write_bytes(bootsector.code())
    n1.node.run(["dd", f"if={tmp_path}/code", f"of={guests.shared}", "conv=notrunc", "status=none"])
    with SerialLog(tmp_path / "only.log") as log:
        create(n2, "only", [guests.shared], guests.shared)
        log.wait_records(20, SECONDS)
        n2.migrate("only", n1)
        log.wait_records(20, SECONDS)
        assert (n1.state("only"), n2.state("only"), log.missing()) == ("running", None, [])
