# SPDX-License-Identifier: GPL-2.0-or-later
"""A migration without a hook whose destination opens only the base of a live snapshot."""
from contextlib import ExitStack

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import PlainVm, make_disks
from test_migrate import csvadm
from vm import bootsector
from vm.seriallog import SerialLog

pytestmark = pytest.mark.qemu


def checksum(node, path):
    return node.run(["cksum", path]).stdout


def has_lease(node, path):
    return csvadm(node, "vhd", "info", path)["lease"]["mode"] != "none"


def has_given_up(vm):
    """Whether an incoming QEMU has ended or has left the guest paused. It must not run it."""
    try:
        status = vm.monitor.status()
    except ConnectionError:
        return True
    assert status != "running"
    return status != "inmigrate"


@pytest.mark.parametrize("kind, fixed, named", [("raw", False, False), ("qcow2", False, True), ("raw", True, False)])
def test_destination_cannot_run_on_the_base(cluster, place, tmp_path, kind, fixed, named):
    """The source goes on, migrates with the right disks afterwards, and can then commit its overlay."""
    n1, n2 = cluster.nodes[:2]
    (raw, _), = make_disks(n1, place, tmp_path, 1)
    base, top = f"{place}/base.{kind}", f"{place}/top.qcow2"
    n1.run(["qemu-img", "convert", "-O", kind, raw, base])
    how = {"log": tmp_path / "serial.log", "wrapper": (BIN / "csv-vm-exec", "plain") if named else ()}
    with SerialLog(how["log"]) as log, ExitStack() as stack:
        vm = stack.enter_context(PlainVm(n1, [(base, kind)], fixed=fixed, **how))
        log.wait_records(10, 30)
        vm.monitor.execute("blockdev-snapshot-sync", snapshot_file=top, snapshot_node_name="top",
                           **{"node_name" if fixed else "device": "d0"})
        wait_until("the base's lease to be given up", lambda: not has_lease(n1, base), 30)
        log.wait_records(20, 30)
        before = checksum(n2, base)
        if fixed:
            with pytest.raises(Exception, match="Device or resource busy"):
                PlainVm(n2, [(base, kind)], incoming=True, fixed=True, **how).end()
        else:
            with PlainVm(n2, [(base, kind)], incoming=True, **how) as stale:
                vm.migrate(stale.uri)
                wait_until("the incoming QEMU to give up", lambda: has_given_up(stale), 30)
            vm.monitor.execute("cont")
        assert checksum(n2, base) == before
        log.wait_records(20, 30)
        incoming = stack.enter_context(PlainVm(n2, [(top, "qcow2")], incoming=True, **how))
        assert vm.migrate(incoming.uri) == "completed"
        log.wait_records(20, 30)
        vm.end()
        wait_until("the source's files to be closed", lambda: not csvadm(n1, "handle", "list")["handles"], 30)
        incoming.monitor.execute("block-commit", device="d0", job_id="job")
        incoming.monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_READY")
        incoming.monitor.execute("job-complete", id="job")
        wait_until("the commit to end", lambda: not incoming.monitor.execute("query-jobs"), 30)
        incoming.monitor.execute("stop")
        n2.run(["qemu-img", "convert", "-U", "-f", kind, "-O", "raw", base, tmp_path / "after.raw"])
        assert log.error is None
        assert bootsector.lost(tmp_path / "after.raw", [record.number for record in log.records]) == []
