# SPDX-License-Identifier: GPL-2.0-or-later
"""The commit comes when QEMU has inactivated its images, by every route, and no fault around it loses the VM."""
import errno
import json
import time
from contextlib import ExitStack

import pytest

import test_attach
from agents import Agent
from daemons import kill_pids, lockd_pids, stop_pids
from harness import csvfs
from harness.instance import BIN
from harness.wait import wait_until
from plainvm import PlainVm, make_disks
from test_handoff import fails_with
from test_migrate import KEPT, Held, csvadm, goes_on, hooks, last_handoff, launch, qemus, web1  # noqa: F401
from test_questions import WRITES
from vm import bootsector, qmp
from vm.seriallog import SerialLog

pytestmark = pytest.mark.qemu


def restart_lockd(node, wait=True):
    """Kills csvlockd's worker; its supervisor starts the next one."""
    kill_pids(node, [lockd_pids(node)[1]])
    if wait:
        csvfs.wait_lockd(node)
        csvfs.wait_online(node)


def monitor_of(node, suffix=""):
    return qmp.Client(node.path(f"/run/csvfs/vm/web1.qmp{suffix}"))


@pytest.fixture
def qcow2(cluster, place, tmp_path):
    """The guest in an image to which QEMU writes when it inactivates it, and again when it activates it."""
    n1, path = cluster.node("n1"), f"{place}/web1.qcow2"
    (raw, _), = make_disks(n1, place, tmp_path, 1)
    n1.run(["qemu-img", "convert", "-O", "qcow2", "-o", "lazy_refcounts=on", raw, path])
    n1.run(["qemu-img", "bitmap", "--add", path, "nightly"])
    return path


def has_sound_bitmap(monitor):
    bitmap, = monitor.execute("query-block")[0]["inserted"]["dirty-bitmaps"]
    return bitmap["name"] == "nightly" and bitmap["count"] > 0 and not bitmap.get("inconsistent")


def test_bitmap_by_csvadm(cluster, place, qcow2, hooks):  # noqa: F811
    n1, n2 = cluster.nodes[:2]
    n1.run(["sh", "-c", 'cat >"$0"', f"{place}/web1.ini"],
           input=bootsector.definition("web1", "web1.qcow2", image_format="qcow2"))
    launch(n1, f"{place}/web1.ini")
    goes_on(n1)
    for source, to in ((n1, n2), (n2, n1)):
        csvadm(source, "migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}")
        goes_on(to)
        with monitor_of(to) as monitor:
            assert has_sound_bitmap(monitor)


@pytest.mark.parametrize("route, fixed", [("attach", True), ("attach", False), ("plain", True), ("plain", False)])
def test_bitmap_by_another_orchestrator(cluster, qcow2, tmp_path, route, fixed):
    n1, n2 = cluster.nodes[:2]
    how = {"disks": [(qcow2, "qcow2")], "name": "web2", "fixed": fixed, "log": tmp_path / "serial.log",
           "wrapper": (BIN / "csv-vm-exec", "web2") if route == "attach" else ()}
    with SerialLog(how["log"]) as log, PlainVm(n1, **how) as vm, ExitStack() as stack:
        log.wait_records(10, 30)
        if route == "attach":
            agent = stack.enter_context(test_attach.Agent(cluster))
            agent.prepared()
            test_attach.set_pause(vm)
        incoming = stack.enter_context(PlainVm(n2, incoming=True, **how))
        assert vm.migrate(incoming.uri) == "completed"
        if route == "attach":
            code, _, err = agent.result()
            assert code == 0, err
        log.wait_records(20, 30)
        assert has_sound_bitmap(incoming.monitor) and log.error is None
        assert csvadm(n2, "vhd", "info", qcow2)["lease"]["node"] == "n2"


@pytest.mark.parametrize("name, command, suspended", [("n1", "migrate", True), ("n1", "migrate-continue", False),
                                                      ("n2", "migrate", False), ("n2", "migrate-continue", True)])
def test_csvlockd_restarts(cluster, web1, name, command, suspended):  # noqa: F811
    """The migration goes on, to the incoming VM that was started before."""
    if suspended:
        goes_on(cluster.node("n1"))
        with monitor_of(cluster.node("n1")) as monitor:
            monitor.execute("stop")
    with Held(cluster, first=command) as held:
        incoming = qemus(held.n2)
        restart_lockd(cluster.node(name), wait=command == "migrate")
        code, done, err = held.end()
    assert (code, done["outcome"]) == (0, "moved") and qemus(held.n2) == incoming, (code, done, err)
    if suspended:
        with monitor_of(held.n2) as monitor:
            wait_until("the guest to be there", lambda: monitor.status() == "paused", 30)
            monitor.execute("cont")
    goes_on(held.n2)


def test_csvadm_is_killed_at_the_switch_over(cluster, web1):  # noqa: F811
    """csvlockd commits without it."""
    with Held(cluster) as held:
        held.migrate.kill()
        held.migrate.wait()
        held.go_on("drop")  # QEMU discards the command of a client that has left
        goes_on(held.n2)
    csvadm(held.n1, "handoff", "finish", last_handoff(held.n1)["id"])


def test_commit_fails_when_the_guest_has_arrived(cluster, web1):  # noqa: F811
    """Its time is over.  The destination's QEMU is ended only because the source's still has the guest."""
    goes_on(cluster.node("n1"))
    with Held(cluster, options=["--max-blackout", "3000"]) as held:
        restart_lockd(held.n2)  # takes part of the time, and its successor must not lose the incoming VM
        held.n1.run(["sleep", "3"])
        code, done, err = held.end()
    assert (code, done["outcome"]) == (KEPT, "kept") and "time" in err, (code, done, err)
    goes_on(held.n1)
    assert not qemus(held.n2)


def test_destination_may_open_its_disks_slowly(cluster, place):
    """On a busy node, seconds pass between two disks of a starting QEMU. One that is never opened ends the handoff."""
    n1, n2, _ = cluster.nodes
    paths = [f"{place}/d0.raw", f"{place}/d1.raw"]
    with Agent(n1, vm="web1") as source:
        for path in paths:
            source.open(path, path, "O_RDWR|O_CREAT")
            source.ofd_lock(path, "r", WRITES, 1)
        n2.run([BIN / "csv-handoff", "fetch", "--vm", "web1", *paths])
        with Agent(n2, vm="web1", incoming=True) as there:
            began = time.monotonic()
            there.open("d0", paths[0], "O_RDWR")
            wait_until("the decision", lambda: last_handoff(n2)["outcome"] == "kept", 60, every=0.5)
            assert time.monotonic() - began > 8
            assert "d1.raw, but the destination has not opened" in last_handoff(n2)["reason"]


def test_source_dies_between_unlock_and_commit(cluster, place):
    """The disks stay, with all that was written.  The process that may hold the guest is not ended."""
    n1, n2, n3 = cluster.nodes
    path = f"{place}/web1.raw"
    with Agent(n1, vm="web1") as source:
        source.open("d0", path, "O_RDWR|O_CREAT")
        source.ofd_lock("d0", "r", WRITES, 1)
        source.pwrite("d0", "from n1", 0)
        source.fsync("d0")
        made = json.loads(n2.run([BIN / "csv-handoff", "fetch", "--vm", "web1", path]).stdout)
        assert made["uri"] is None
        with Agent(n2, vm="web1", incoming=True) as there:
            there.open("d0", path, "O_RDWR")
            stop_pids(n1, lockd_pids(n1))
            source.begin("ofd_lock", "d0", "u", WRITES, 1)
            cluster.kill("n1")
            wait_until("the decision", lambda: last_handoff(n2)["outcome"] == "kept", 60)
            assert there.pread("d0", 7, 0) == "from n1"
            fails_with(errno.EBUSY, there.pwrite, "d0", "from n2", 0)
            with Agent(n3, vm="web1") as again:
                again.open("d0", path, "O_RDWR")
                assert again.pread("d0", 7, 0) == "from n1" and there.child.poll() is None
                again.ofd_lock("d0", "r", WRITES, 1)
                wait_until("the stale copy to be ended", lambda: there.child.poll() is not None, 30)
