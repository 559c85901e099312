# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest with a dynamic VHD, a dynamic VHDX and a chain of three migrates by every route, and outlives its node.

It boots from the chain's base, and each of its records allocates a block.
"""
import re

import pytest

import containers
from commands import adm
from containers import BLOCK, KINDS, VIEW, container
from harness import csvfs
from harness.errors import WaitTimeout
from harness.instance import BIN
from harness.wait import wait_until
from plainvm import PORT, PlainVm, lost_records, make_disks
from test_attach import KEPT, Agent, set_pause
from test_libvirt import hosts  # noqa: F401
from test_migrate import hooks, last_handoff, qemus, records  # noqa: F401
from test_same_disks import Web1
from virthost import domain_xml
from vm import bootsector, paths
from vm.seriallog import SerialLog

NAMED = (BIN / "csv-vm-exec", "web2")
MORE = 15  # records on each node
pytestmark = pytest.mark.qemu


@pytest.fixture
def disks(cluster, place, tmp_path):
    paths.build_all()
    return make_disks(cluster.node("n1"), place, tmp_path, len(KINDS), KINDS)


@pytest.fixture
def log(tmp_path):
    with SerialLog(tmp_path / "serial.log") as followed:
        yield followed


def has_all(node, disks, numbers, tmp_path):
    """The VM has ended. Its disks are sound and have every record that it has acknowledged."""
    assert numbers == list(range(len(numbers))) and MORE <= len(numbers) < bootsector.SLOTS * len(disks)
    for path, _ in disks:
        containers.check(node, path)
    assert lost_records(node, disks, numbers, tmp_path) == []


def has_all_of(node, disks, log, tmp_path):
    log.close()
    assert log.error is None
    has_all(node, disks, [record.number for record in log.records], tmp_path)


def install(node, disks, first=0, count=1):
    """The guest will begin with record `first`, and write `count` disks."""
    bootsector.install(node.path(disks[0][0]), first, count, BLOCK)
    containers.check(node, disks[0][0])


def without_view(disks):
    """Somebody has forgotten the ending of the second disk."""
    return [disks[0], (container(disks[1][0]), "raw"), *disks[2:]]


def is_ended(node, disks, log, *name, **options):
    """csvlockd ends an incoming QEMU with these disks, perhaps before its monitor answers."""
    try:
        with PlainVm(node, disks, log.path, *name, incoming=True, **options) as incoming:
            wait_until("the incoming QEMU to be ended", lambda: incoming.child.poll() is not None, 30)
    except WaitTimeout as error:
        assert "gave up waiting for QEMU's monitor" in str(error)


def refusals(node):
    return [h["reason"] for h in adm(node, "handoff", "status")["handoffs"] if h["outcome"] == "kept" and h["reason"]]


def is_refused(node, place, view_on="source"):
    said = f"{place.rsplit('/', 1)[1]}/disk1.vhdx(@raw)? is open as a raw view on the {view_on}"
    assert any(re.search(said, reason) for reason in refusals(node)), refusals(node)


def test_csvadm_migrate(cluster, place, tmp_path, hooks):  # noqa: F811
    web1 = Web1(cluster, place, tmp_path)
    web1.shell("mkdir views")
    disks, (n1, n2) = make_disks(web1.node, f"{place}/views", tmp_path, len(KINDS), KINDS), web1.nodes
    begins = list(web1.logged)
    web1.start(*(container(path) for path, _ in disks))
    web1.moves()
    left = len(records(n1))
    web1.moves()
    web1.execute("stop")
    console = records(n1)[begins[0]:left] + records(n2)[begins[1]:] + records(n1)[left:]
    adm(n1, "vm", "stop", "web1", "--force")
    has_all(cluster.node("n3"), disks, [int(n) for n in re.findall(r"^R (\d+) 0\n", console, re.M)], tmp_path)


# Safety rules: V6
def test_attach(cluster, place, disks, log, tmp_path):
    """The first attempt lacks @raw at the destination."""
    n1, n2, n3 = cluster.nodes
    with PlainVm(n1, disks, log.path, "web2", wrapper=NAMED, fixed=True) as vm:
        log.wait_records(MORE, 60)
        set_pause(vm)
        with Agent(cluster) as agent:
            agent.prepared()
            is_ended(n2, without_view(disks), log, "web2", wrapper=NAMED, fixed=True)
            # Nobody listens there, and attach cancels the migration of a refused handoff. Either may come first.
            assert vm.migrate(f"tcp:{n2.address('mig')}:{PORT}") in ("failed", "cancelled")
            code, done, err = agent.result()
        assert (code, done["outcome"]) == (KEPT, "kept") and "@raw on both nodes" in err, err
        log.wait_records(MORE, 60)
        with Agent(cluster) as agent:
            agent.prepared()
            with PlainVm(n2, disks, log.path, "web2", incoming=True, wrapper=NAMED, fixed=True) as incoming:
                assert vm.migrate(incoming.uri) == "completed"
                assert agent.result()[1]["outcome"] == "moved"
                log.wait_records(MORE, 60)
    has_all_of(n3, disks, log, tmp_path)


@pytest.mark.parametrize("fixed", [False, True], ids=["drive", "blockdev"])
def test_without_a_hook(cluster, disks, log, tmp_path, fixed):
    """The VM comes back to a node where its first QEMU still has the disks open."""
    n1, n2, n3 = cluster.nodes
    with PlainVm(n1, disks, log.path, "first", fixed=fixed) as first:
        log.wait_records(MORE, 60)
        with PlainVm(n2, disks, log.path, incoming=True, fixed=fixed) as second:
            assert first.migrate(second.uri) == "completed"
            log.wait_records(MORE, 60)
            with PlainVm(n1, disks, log.path, incoming=True, fixed=fixed) as third:
                assert second.migrate(third.uri) == "completed"
                log.wait_records(MORE, 60)
                first.end()
                log.wait_records(MORE, 60)
                assert third.runs()
    has_all_of(n3, disks, log, tmp_path)


@pytest.mark.parametrize("view_on", ["source", "destination"])
def test_without_a_hook_and_without_the_view(cluster, place, disks, log, tmp_path, view_on):
    """csvlockd ends the incoming QEMU. The guest writes only its first disk, so the second one may be a container."""
    n1, n2, n3 = cluster.nodes
    install(n1, disks)
    right, wrong = disks[:2], without_view(disks)[:2]
    here, there = (right, wrong) if view_on == "source" else (wrong, right)
    with PlainVm(n1, here, log.path):
        log.wait_records(MORE, 60)
        is_ended(n2, there, log)
        is_refused(n1, place, view_on)
        log.wait_records(MORE, 60)
    has_all_of(n3, disks[:1], log, tmp_path)


def test_fixed_vhd_with_and_without_the_view(cluster, place, log, tmp_path):
    """Both are the same bytes, so a VM can go to a node that has no views, and come back."""
    n1, n2, n3 = cluster.nodes
    (raw, _), = make_disks(n1, place, tmp_path, 1)
    adm(n1, "vhd", "convert", raw, f"{place}/fixed.vhd")
    file, view = [(f"{place}/fixed.vhd", "raw")], [(f"{place}/fixed.vhd{VIEW}", "raw")]
    with PlainVm(n1, view, log.path, "first") as first:
        log.wait_records(MORE, 60)
        with PlainVm(n2, file, log.path, incoming=True) as second:
            assert first.migrate(second.uri) == "completed"
            log.wait_records(MORE, 60)
            with PlainVm(n1, view, log.path, incoming=True) as third:
                assert second.migrate(third.uri) == "completed"
                log.wait_records(MORE, 60)
    has_all_of(n3, file, log, tmp_path)


def test_libvirt(cluster, hosts, place, disks, log, tmp_path):  # noqa: F811
    """The first attempt gives the destination a description without @raw."""
    n1, n2 = hosts
    xml, wrong = tmp_path / "views.xml", tmp_path / "wrong.xml"
    xml.write_text(domain_xml("views", [path for path, _ in disks], log.path))
    n1.virsh("create", xml)
    try:
        log.wait_records(MORE, 60)
        described = n1.virsh("dumpxml", "--migratable", "views").stdout
        wrong.write_text(described.replace(disks[1][0], container(disks[1][0])))
        assert n1.migrate("views", n2, "--xml", wrong, check=False).returncode != 0
        is_refused(n1.node, place)
        for source, destination in ((n1, n2), (n2, n1)):
            log.wait_records(MORE, 60)
            source.migrate("views", destination)
            assert (source.state("views"), destination.state("views")) == (None, "running")
        log.wait_records(MORE, 60)
    finally:
        for host in hosts:
            host.virsh("destroy", "views", check=False)
    has_all_of(cluster.node("n3"), disks, log, tmp_path)


def test_node_dies(cluster, disks, log, tmp_path):
    """The guest starts again on another node, and goes on behind its last record."""
    n1, n2, n3 = cluster.nodes
    with PlainVm(n3, disks, log.path):
        log.wait_records(4 * MORE, 60)
        cluster.kill("n3")
    cluster.wait_members(["n1", "n2"], ["n1", "n2"], seconds=30, quorate=True)
    csvfs.wait_online(n2)
    has_all_of(n1, disks, log, tmp_path)
    numbers = [record.number for record in log.records]
    install(n2, disks, len(numbers), len(disks))
    with SerialLog(tmp_path / "again.log") as again, PlainVm(n2, disks, again.path):
        again.wait_records(MORE, 60)
    assert again.error is None
    has_all(n1, disks, numbers + [record.number for record in again.records], tmp_path)
