# SPDX-License-Identifier: GPL-2.0-or-later
"""Every csvlockd dies in the middle of a handoff on two volumes, and its record with them: the leases decide (H8)."""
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


def lose_record_at(cluster, node, stop, *request, then=None):
    """No csvlockd is left, and who stood there has gone on, to stand at `then`."""
    hold_at(node, stop)
    with cluster.node(SOURCE).popen(["csvadm", "handoff", *request], stderr=subprocess.DEVNULL):
        try:
            cluster.wait_until(f"somebody to stand at {stop}", held_file(node).exists, 10, every=0.01)
            for each in cluster.nodes:
                kill_pids(each, lockd_pids(each))
            if then:
                stop_file(node).write_text(f"{then} hold", encoding="utf-8")
        finally:
            let_go(node)


def states(node):
    return [handle["state"] for handle in adm(node, "handle", "list")["handles"]]


@pytest.mark.parametrize("verb, at, stop, owner", CASES, ids=[case[2] for case in CASES])
def test_one_owner(cluster, disks, pair, verb, at, stop, owner):  # noqa: F811
    has, has_not = pair if owner == SOURCE else reversed(pair)
    ident = prepare(cluster, disks, pair[1])
    if verb == "takeback":
        adm(cluster.node(SOURCE), "handoff", "commit", ident)
    lose_record_at(cluster, cluster.node(at), stop, verb, ident)
    cluster.start_lockd(cluster.nodes)
    cluster.wait_until("both disks to be the owner's", lambda: states(cluster.node(owner)) == ["leased"] * 2, 20)
    assert writes(has) == [0, 0]
    assert all(writes(has_not))
    assert [has.pread(f"d{n}", 6, 0) for n in range(2)] == ["disk 0", "disk 1"]
    assert [lease(cluster.node("n3"), path)["node"] for path in disks] == [owner] * 2
    for name in ("d0", "d1"):
        has.close(name)
    with Agent(cluster.node("n3")) as third:
        cluster.wait_until("the disks to be free", lambda: all(opens(third, path) for path in disks), 10)


def test_source_dies_as_well(cluster, disks, pair):  # noqa: F811
    """Nobody is left to give the second volume's disk: the VM is not left waiting, and can be started anew."""
    (n1, n2, n3), destination = cluster.nodes, pair[1]
    ident = prepare(cluster, disks, destination)
    lose_record_at(cluster, n1, "COMMIT.answer", "commit", ident, then="COMMIT.home")
    cluster.wait_until("the first volume's leases to be home", held_file(n1).exists, 10)
    cluster.kill(SOURCE)
    cluster.start_lockd([n2, n3])
    cluster.wait_until("the handles to wait no more", lambda: sorted(states(n2)) == ["leased", "revoked"], 60)
    assert writes(destination)[1]
    for name in ("d0", "d1"):
        destination.close(name)
    with Agent(n3) as again:
        cluster.wait_until("the disks to be free", lambda: all(opens(again, path) for path in disks), 30)
