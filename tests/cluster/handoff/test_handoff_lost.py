# SPDX-License-Identifier: GPL-2.0-or-later
"""Every csvlockd dies in the middle of a handoff on two volumes, and its record with them: the leases decide (H8)."""
import contextlib
import subprocess

import pytest

from agents import Agent
from commands import adm
from daemons import kill_pids, lockd_pids
from test_handoff import lease, opens
from test_handoff_stops import stage  # noqa: F401
from test_handoff_volumes import DESTINATION, SOURCE, disks, pair, prepare, writes  # noqa: F401

from kill.stage import held_file, hold_at, let_go, stop_file  # test_handoff_stops has found that package

pytestmark = pytest.mark.usefixtures("stage")

# The request; where the first of a node's two csvfs to come there stands when the record is lost; whose the disks are.
CASES = [("commit", SOURCE, "HOLD.answer", SOURCE), ("commit", SOURCE, "COMMIT.quiet", SOURCE),
         ("commit", SOURCE, "COMMIT.transaction", DESTINATION), ("commit", SOURCE, "COMMIT.answer", DESTINATION),
         ("commit", DESTINATION, "ACTIVATE.answer", DESTINATION), ("takeback", DESTINATION, "RETURN.transaction", SOURCE),
         ("takeback", DESTINATION, "RETURN.answer", SOURCE)]


@contextlib.contextmanager
def record_lost_at(cluster, node, stop, *request):
    """No csvlockd is left. Who stands at the stop stays there until the block ends."""
    hold_at(node, stop)
    with cluster.node(SOURCE).popen(["csvadm", "handoff", *request], stderr=subprocess.DEVNULL):
        try:
            cluster.wait_until(f"somebody to stand at {stop}", held_file(node).exists, 10, every=0.01)
            for each in cluster.nodes:
                kill_pids(each, lockd_pids(each))
            yield
        finally:
            let_go(node)


def settled(node, ident):
    """What each of the node's two csvfs has logged as the outcome."""
    lines = [line for log in node.dir.glob("csvfs*.log") for line in log.read_text(encoding="utf-8").splitlines()]
    return [line.rpartition(": ")[2] for line in lines
            if f"handoff {ident[:8]} " in line and "no csvlockd knows" in line]


def states(node):
    return [handle["state"] for handle in adm(node, "handle", "list")["handles"]]


@pytest.mark.parametrize("verb, at, stop, owner", CASES, ids=[case[2] for case in CASES])
def test_one_owner(cluster, disks, pair, verb, at, stop, owner):  # noqa: F811
    has, has_not = pair if owner == SOURCE else reversed(pair)
    ident = prepare(cluster, disks, pair[1])
    if verb == "takeback":
        adm(cluster.node(SOURCE), "handoff", "commit", ident)
    with record_lost_at(cluster, cluster.node(at), stop, verb, ident):
        cluster.start_lockd(cluster.nodes)
        if stop.endswith(".transaction"):  # the owner to be reads the leases before this transaction reaches them
            early = "the disks have moved" if owner == SOURCE else "the disks are kept"
            cluster.wait_until("it to give both disks up",
                               lambda: settled(cluster.node(owner), ident) == [early] * 2, 20)
    cluster.wait_until("both disks to be the owner's", lambda: states(cluster.node(owner)) == ["leased"] * 2, 20)
    assert writes(has) == [0, 0]
    assert all(writes(has_not))
    assert [has.pread(f"d{n}", 6, 0) for n in range(2)] == ["disk 0", "disk 1"]
    assert [lease(cluster.node("n3"), path)["node"] for path in disks] == [owner] * 2
    for name in ("d0", "d1"):
        has.close(name)
    with Agent(cluster.node("n3")) as third:
        cluster.wait_until("the disks to be free", lambda: all(opens(third, path) for path in disks), 10)


def test_source_stops_watching(cluster, disks, pair):  # noqa: F811
    """The destination records that the disks stay, although its VM writes nothing. The source is then free to reload."""
    n1 = cluster.node(SOURCE)
    ident = prepare(cluster, disks, pair[1])
    with record_lost_at(cluster, cluster.node(DESTINATION), "ACTIVATE.answer", "commit", ident):
        pass
    cluster.start_lockd(cluster.nodes)
    cluster.wait_until("the source to settle", lambda: settled(n1, ident) == ["the disks have moved"] * 2, 20)
    reload = [n1.bin / "csvadm", "node", "reload"]  # the node keeps the build that stops
    cluster.wait_until("a reload", lambda: n1.run(reload, check=False).returncode == 0, 20)
    assert all(writes(pair[0]))
    assert writes(pair[1]) == [0, 0]


def test_source_dies_as_well(cluster, disks, pair):  # noqa: F811
    """Nobody is left to give the second volume's disk: the VM is not left waiting, and can be started anew."""
    (n1, n2, n3), destination = cluster.nodes, pair[1]
    ident = prepare(cluster, disks, destination)
    with record_lost_at(cluster, n1, "COMMIT.answer", "commit", ident):
        stop_file(n1).write_text("COMMIT.home hold", encoding="utf-8")
    cluster.wait_until("the first volume's leases to be home", held_file(n1).exists, 10)
    cluster.kill(SOURCE)
    cluster.start_lockd([n2, n3])
    cluster.wait_until("the handles to wait no more", lambda: sorted(states(n2)) == ["leased", "revoked"], 60)
    assert writes(destination)[1]
    for name in ("d0", "d1"):
        destination.close(name)
    with Agent(n3) as again:
        cluster.wait_until("the disks to be free", lambda: all(opens(again, path) for path in disks), 30)
