# SPDX-License-Identifier: GPL-2.0-or-later
"""QEMU's own live migration, of which nobody tells csvfs: the disks follow the guest, all of them or none."""
import json

import pytest

from commands import noted
from harness.errors import HarnessError
from harness.instance import BIN
from plainvm import PATH, PlainVm, lost_records, make_disks
from vm import paths
from vm.launcher import LaunchError
from vm.seriallog import SerialLog

REFUSED = 4  # the destination of this one fails before its guest runs
pytestmark = pytest.mark.qemu


def csvadm(node, *words):
    return json.loads(node.run([BIN / "csvadm", "--json", *words]).stdout)


@pytest.fixture
def plain(cluster, place, tmp_path):
    """(disks, log): three disks on the volume, and where the guest's words go, on whatever node it is."""
    paths.build_all()
    with SerialLog(tmp_path / "serial.log") as log:
        yield make_disks(cluster.node("n1"), place, tmp_path, 3), log


def moved(node):
    """Number of files of each handoff that nobody has asked for and that has moved its disks, by id."""
    return {h["id"]: len(h["files"]) for h in csvadm(node, "handoff", "status")["handoffs"]
            if h["uri"] == "implicit" and h["outcome"] == "moved"}


def owners(node, disks):
    return {csvadm(node, "vhd", "info", path)["lease"]["node"] for path, _ in disks}


@pytest.mark.parametrize("fixed, migrations", [(False, 20), (True, 6)], ids=["drive", "blockdev"])
def test_there_and_back_many_times(cluster, plain, tmp_path, fixed, migrations):
    """All disks in one handoff each time, whether QEMU has them open for writing while it waits (blockdev) or not."""
    disks, log = plain
    nodes = [cluster.node("n1"), cluster.node("n2")]
    third = cluster.node("n3")
    for node in nodes:
        assert node.run(["sh", "-c", "command -v csvadm"], check=False, env=dict(node.environment(), PATH=PATH)).stdout == ""
    known = moved(third)
    vm = PlainVm(nodes[0], disks, log.path, fixed=fixed)
    try:
        log.wait_records(30, 30)
        for number in range(migrations):
            other = nodes[(nodes.index(vm.node) + 1) % 2]
            refuses = number == REFUSED
            incoming = PlainVm(other, disks, log.path, incoming=True, memory=48 if refuses else 32, fixed=fixed)
            status = vm.migrate(incoming.uri)
            assert status == "completed" or refuses, (number, status)
            if refuses:
                incoming.end()
                assert vm.runs()
            else:
                vm.end()  # at once: it may be gone before the other one has locked anything
                vm = incoming
            log.wait_records(10, 30)
            assert owners(third, disks) == {vm.node.name}, number
            known, before = moved(third), known
            assert [known[id] for id in known.keys() - before] == ([] if refuses else [len(disks)]), number
        assert log.error is None and log.missing() == []
        numbers = [record.number for record in log.records]
    finally:
        vm.end()
    assert lost_records(third, disks, numbers, tmp_path) == []
    last, = known.keys() - before
    entry = noted(nodes[1 - nodes.index(vm.node)], last)
    assert (entry["to"], entry["outcome"], entry["driver"]) == (vm.node.name, "moved", "implicit")


def test_source_does_not_go_on(cluster, plain):
    """A guest that has moved cannot be continued at the source; another start on a third node is refused."""
    disks, log = plain
    with PlainVm(cluster.node("n1"), disks, log.path) as vm:
        log.wait_records(10, 30)
        with PlainVm(cluster.node("n2"), disks, log.path, incoming=True) as incoming:
            assert vm.migrate(incoming.uri) == "completed"
            log.wait_records(10, 30)
            with pytest.raises(LaunchError):
                vm.monitor.execute("cont")
            assert not vm.runs()
            with pytest.raises(HarnessError, match="busy"):
                PlainVm(cluster.node("n3"), disks, log.path)
            log.wait_records(10, 30)
            assert log.error is None
