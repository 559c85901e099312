# SPDX-License-Identifier: GPL-2.0-or-later
"""The handoff's kill matrix: each step with a csvfs dying there, and some of all other cells, chosen by seed.

Both sides run the test build of csvfs (make VARIANT=bugs all), which stops at places by name. `make matrix` plays all.
"""
import errno
import random
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from agents import Agent
from commands import volume
from daemons import kill_program
from harness import csvfs
from harness.instance import ROOT
from harness.seed import SEED
from test_handoff import csvadm, fails_with, open_all, opens, prepare

sys.path.append(str(ROOT / "tests" / "matrix"))

from kill import step  # noqa: E402
from kill.beds import Host  # noqa: E402
from kill.places import DESTINATION, PLACES, SIDES, SOURCE, place_named  # noqa: E402
from kill.rows import row  # noqa: E402
from kill.stage import Stage, held_file, hold_at, let_go  # noqa: E402
from kill.victims import CELLS, FROZEN, TIME_OVER  # noqa: E402

OTHERS = [cell for cell in CELLS if cell[0].name != "csvfs-killed"]
SOME = random.Random(SEED).sample(OTHERS, 10)


@pytest.fixture(scope="module")
def stage(file_cluster):
    file_cluster.heal()
    made = Stage(Host(file_cluster))
    yield made
    for node in file_cluster.nodes:
        node.options = []
    made.close()
    file_cluster.heal()


def play(stage, *cell):
    entry = step.try_step(stage, *cell)
    assert "failed" not in entry, entry["failed"]


# Safety rules: H4, H7
@pytest.mark.parametrize("victim", SIDES)
@pytest.mark.parametrize("place", PLACES, ids=[p.name for p in PLACES])
def test_dies_at(stage, place, victim):
    play(stage, row("csvfs-killed"), victim, place)


def test_source_stands_still(stage):
    """Behind the point of no return, of which nobody has heard. It is the handoff that ends csvlockd's patience."""
    log = stage.cluster.node(SOURCE).dir / "csvlockd.log"
    before = log.stat().st_size
    assert step.play(stage, FROZEN, SOURCE, place_named("COMMIT.durable"))["outcome"] == "moved"
    assert b"a handoff needs it" in log.read_bytes()[before:]


@pytest.mark.parametrize("number", range(len(SOME)))
def test_by_seed(stage, number):
    one, side, place = SOME[number]
    print(f"SEED={SEED}: {one.name} of {side} at {place.name}")
    play(stage, one, side, place)


@pytest.mark.parametrize("place, outcome", [("COMMIT.quiet", "kept"), ("COMMIT.transaction", "moved")])
def test_time_is_over_at(stage, place, outcome):
    """Given up before the transaction is written, never afterwards."""
    entry = step.play(stage, TIME_OVER, SOURCE, place_named(place))
    assert entry["outcome"] == outcome


# ---- opens and closes that the handoff overtakes ------------------------------------------------

@pytest.fixture
def disks(stage):
    """Open at the source, and nowhere when the test is over."""
    paths = [f"{stage.folder}/{uuid.uuid4().hex[:8]}.raw" for _ in range(2)]
    open_all(stage.agents[SOURCE], paths)
    yield paths
    for name in SIDES:
        let_go(stage.cluster.node(name))
    stage.new_agents()


def move_while(stage, disks, name, place, *operation):
    """The disks move while an operation of that node's process stands at a place. The handoff."""
    node, agent = stage.cluster.node(name), stage.agents[name]
    ident = prepare(stage.cluster, disks)
    if operation[0] == "close":
        open_all(agent, disks, "O_RDWR")
    hold_at(node, place)
    agent.begin(*operation)
    stage.cluster.wait_until(f"somebody to stand at {place}", held_file(node).exists, 10, every=0.01)
    assert csvadm(stage.cluster.node(SOURCE), "handoff", "commit", ident)["outcome"] == "moved"
    let_go(node)
    agent.finish()
    return ident


def test_opened_while_they_come(stage, disks):
    """Let in because they were about to come; when it is done, they are there."""
    move_while(stage, disks, DESTINATION, "OPEN.leased", "open", "d0", disks[0], "O_RDWR")
    assert stage.agents[DESTINATION].pwrite("d0", "here", 0) == 4


def test_reported_while_they_come(stage, disks):
    """The open's late report must not replace that of the handoff. The next migration would leave the disk out."""
    node, agent = stage.cluster.node(DESTINATION), stage.agents[DESTINATION]
    ident = prepare(stage.cluster, disks)
    hold_at(node, "HANDLE.telling")
    agent.begin("open", "d0", disks[0], "O_RDWR")
    stage.cluster.wait_until("the open", held_file(node).exists, 10, every=0.01)
    with ThreadPoolExecutor(1) as thread:
        commit = thread.submit(csvadm, stage.cluster.node(SOURCE), "handoff", "commit", ident)
        wait([commit], 1)  # It may wait for the open.
        let_go(node)
        assert commit.result()["outcome"] == "moved"
    agent.finish()
    csvadm(node, "handoff", "finish", ident)
    assert [handle["state"] for handle in csvadm(node, "handle", "list")["handles"]
            if handle["pid"] == agent.child.pid] == ["leased"]


def test_opened_while_they_go(stage, disks):
    """It had a share of the lease before that went: it must not write, until the lease is back."""
    source = stage.agents[SOURCE]
    ident = move_while(stage, disks, SOURCE, "OPEN.leased", "open", "late", disks[0], "O_RDWR")
    fails_with(errno.ESTALE, source.pwrite, "late", "second writer", 0)
    assert csvadm(stage.cluster.node(SOURCE), "handoff", "takeback", ident)["outcome"] == "kept"
    assert source.pwrite("late", "again", 0) == 5


def test_closed_while_they_come(stage, disks):
    """Nobody has the disk when the handoff is finished: another VM can."""
    ident = move_while(stage, disks, DESTINATION, "CLOSE.given", "close", "d0")
    csvadm(stage.cluster.node(DESTINATION), "handoff", "finish", ident)
    stage.cluster.wait_until("the disk to be free", lambda: opens(stage.agents["n3"], disks[0]), 10)


def test_closed_while_they_go(stage, disks):
    """The handoff reports the new state of each handle. That must not bring a closed one back into the list."""
    node, pid = stage.cluster.node(SOURCE), stage.agents[SOURCE].child.pid

    def states():
        return [handle["state"] for handle in csvadm(node, "handle", "list")["handles"] if handle["pid"] == pid]

    ident = prepare(stage.cluster, disks)
    hold_at(node, "CLOSE.told")
    stage.agents[SOURCE].close("d1")
    stage.cluster.wait_until("the close", held_file(node).exists, 10, every=0.01)
    assert csvadm(node, "handoff", "commit", ident)["outcome"] == "moved"
    stage.cluster.wait_until("the other handle to be revoked", lambda: set(states()) == {"revoked"}, 10)
    let_go(node)
    csvadm(node, "handoff", "finish", ident)
    assert states() == ["revoked"]


def test_next_handoff_finds_the_disks_before_their_locks_have_come(stage, disks):
    """The locks come when the source has written its blocks home. That can outlast the commit and the finish."""
    node, agent = stage.cluster.node(DESTINATION), stage.agents[DESTINATION]
    ident = prepare(stage.cluster, disks)
    open_all(agent, disks, "O_RDWR")
    hold_at(node, "ACTIVATE.ahead")
    assert csvadm(stage.cluster.node(SOURCE), "handoff", "commit", ident)["outcome"] == "moved"
    stage.cluster.wait_until("the wait for the locks", held_file(node).exists, 10, every=0.01)
    stage.cluster.wait_until("csvlockd to know the leases", lambda: ["leased", "leased"] == [
        handle["state"] for handle in csvadm(node, "handle", "list")["handles"] if handle["pid"] == agent.child.pid], 10)
    let_go(node)
    csvadm(node, "handoff", "finish", ident)
    csvadm(node, "handoff", "abort", prepare(stage.cluster, disks, DESTINATION, "n3"))


@pytest.mark.parametrize("how", ["handoff", "close"])
def test_lease_leaves_while_its_times_are_written(stage, disks, how):
    """csvfs writes them once a second, in a request that holds no lock and that no close waits for."""
    node, agent = stage.cluster.node(SOURCE), stage.agents[SOURCE]
    ident = prepare(stage.cluster, disks) if how == "handoff" else None
    restarts = volume(node)["restarts"]
    hold_at(node, "TIMES.leased")
    stage.cluster.wait_until("the times of an overwrite to be written",
                             lambda: agent.pwrite("d0", "x" * 4096, 0) and held_file(node).exists(), 10)
    if ident:
        assert csvadm(node, "handoff", "commit", ident)["outcome"] == "moved"
    else:
        agent.close("d0")
    time.sleep(0.3)  # The lease's lock would leave meanwhile, if nothing kept it.
    let_go(node)
    if ident:
        csvadm(node, "handoff", "finish", ident)
    stage.cluster.wait_until("the disk to be free", lambda: opens(stage.agents["n3"], disks[0]), 10)
    node.run(["sync", disks[0]])
    assert volume(node)["restarts"] == restarts


# ---- a request that the death of csvlockd overtakes ---------------------------------------------

def test_killed_between_create_and_open(stage):
    """The file is made, the lock for its open cannot come: its maker ends all the same, and the file stays."""
    node, path = stage.cluster.node(SOURCE), f"{stage.folder}/made"
    with Agent(node) as maker:
        hold_at(node, "CREATE.made")
        maker.begin("open", "f", path, "O_RDWR|O_CREAT")
        stage.cluster.wait_until("the file to be made", held_file(node).exists, 10, every=0.01)
        kill_program(node, "csvlockd")
        let_go(node)
        maker.child.kill()
        try:
            maker.child.wait(45)
        finally:
            csvfs.begin_lockd(node)
            csvfs.wait_lockd(node)
    csvfs.wait_online(node)
    assert opens(stage.agents[DESTINATION], path)
