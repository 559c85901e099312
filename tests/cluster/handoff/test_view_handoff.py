# SPDX-License-Identifier: GPL-2.0-or-later
"""Handoffs of raw views. Each test has a disk of each kind, and every write allocates a block."""
import contextlib
import errno
import hashlib

import pytest

import containers
from agents import Agent
from commands import adm, volume
from containers import BLOCK, KINDS, container, make_disk
from daemons import kill_program
from harness import csvfs
from harness.instance import VOLUME
from harness.wait import wait_until
from test_counters import locks
from test_handoff import csvadm, fails_with, hand_over, open_all, opens, prepare
from test_handoff_volumes import disks as two_volumes  # noqa: F401

BLOCKS = 1 << 14  # of each disk
NAMES = [f"d{number}" for number in range(len(KINDS))]
WRITES_BYTE, BARS_WRITERS_BYTE = 101, 201  # that QEMU locks


@pytest.fixture
def disks(cluster, place):
    return [make_disk(cluster.node("n1"), f"{place}/{kind}", kind, BLOCKS * BLOCK) for kind in KINDS]


@pytest.fixture
def named(cluster):
    """As `trio`, but the first two belong to one VM."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(Agent(node, vm=vm)) for node, vm in zip(cluster.nodes, ("views", "views", None))]


def write(agent, first, count, flush=False):
    for name in NAMES:
        assert agent.write_apart(name, first, count, BLOCK, flush) == [first + count, 0]


def finds(agent, records):
    """Each disk has so many records, and zeros behind them."""
    assert [agent.read_apart(name, 0, records + 8, BLOCK) for name in NAMES] == ["r" * records + "0" * 8] * len(NAMES)


def close_all(agent):
    for name in NAMES:
        agent.close(name)


def sound_with(agent, disks, records):
    """When nobody has the disks any more, they are sound and have these records."""
    for path in disks:
        containers.check(agent.node, path)
    open_all(agent, disks, "O_RDONLY")
    finds(agent, records)


def digests(node, disks):
    return [hashlib.sha256(node.path(container(path)).read_bytes()).hexdigest() for path in disks]


def commit(node, ident):
    assert csvadm(node, "handoff", "commit", ident)["outcome"] == "moved"


# Safety rules: V6
def test_unflushed_allocations_arrive(cluster, trio, disks):
    """The destination has read the tables before the source changes them. Afterwards the source writes nothing."""
    source, destination, third = trio
    open_all(source, disks, "O_RDWR")
    write(source, 0, 2, flush=True)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    finds(destination, 2)
    write(source, 2, 3)
    commit(source.node, ident)
    finds(destination, 5)
    write(destination, 5, 2, flush=True)
    before = digests(third.node, disks)
    for name in NAMES:
        fails_with(errno.ESTALE, source.pwrite, name, "late", 7 * BLOCK)
        fails_with(errno.ESTALE, source.pread, name, 4, 0)
        fails_with(errno.ESTALE, source.ftruncate, name, 2 * BLOCKS * BLOCK)
        fails_with(errno.ESTALE, source.punch, name, 0, BLOCK)
        source.fsync(name)
    close_all(source)
    csvadm(destination.node, "handoff", "finish", ident)
    assert digests(third.node, disks) == before
    write(destination, 7, 1)
    close_all(destination)
    sound_with(third, disks, 8)


def lock_all(agent, kind):
    for name in NAMES:
        agent.ofd_lock(name, kind, WRITES_BYTE, 1)


def reads(node):
    return volume(node)["counters"]["reads"]


def release_until_loaded(source, destination, disks):
    """The source stops writing, as QEMU does, and the destination loads the tables ahead."""
    node = destination.node
    inodes = node.run(["stat", "-c", "%i", *map(container, disks)]).stdout.split()
    wanted = {f"inode.{number}" for number in inodes}
    lock_all(source, "u")
    wait_until("the destination to fetch the inodes for writing",
               lambda: wanted <= {name for name, holder in locks(node) if holder in ("n2:PW", "n2:EX")},
               10 * node.slowness)


def reads_no_header(agent):
    """Whether a round of reads costs the volume at most one read each. A load of the headers takes many more."""
    before = reads(agent.node)
    for name in NAMES:
        agent.pread(name, 512, 0)
    return reads(agent.node) - before <= len(NAMES)


# Safety rules: V6
@pytest.mark.parametrize("resumes", [False, True])
def test_tables_are_loaded_ahead(cluster, named, disks, resumes):
    """The destination keeps them through its reopen and the commit, unless the source has written again."""
    source, destination, third = named
    open_all(source, disks, "O_RDWR")
    lock_all(source, "r")
    write(source, 0, 2, flush=True)
    ident = csvadm(source.node, "handoff", "prepare", "--vm", "views", "--to", "n2")["id"]
    open_all(destination, disks, "O_RDONLY")
    write(source, 2, 1, flush=True)
    release_until_loaded(source, destination, disks)
    finds(destination, 3)
    assert reads_no_header(destination)
    records = 3
    if resumes:
        lock_all(source, "r")
        write(source, 3, 1, flush=True)
        finds(destination, 4)
        release_until_loaded(source, destination, disks)
        finds(destination, 4)
        write(source, 4, 1)  # Only the commit flushes this one.
        records = 5
    for number, path in enumerate(disks):
        destination.open(f"w{number}", path, "O_RDWR")
    commit(source.node, ident)
    assert resumes or reads_no_header(destination)
    finds(destination, records)
    for number in range(len(disks)):
        assert destination.write_apart(f"w{number}", records, 2, BLOCK) == [records + 2, 0]
    csvadm(destination.node, "handoff", "finish", ident)
    close_all(source)
    close_all(destination)
    for number in range(len(disks)):
        destination.close(f"w{number}")
    sound_with(third, disks, records + 2)


def test_commit_overtakes_a_writer(cluster, trio, disks):
    """Every write that was acknowledged arrives, and none that was refused."""
    source, destination, _ = trio
    for path in disks:
        source.open("d0", path, "O_RDWR")
        ident = prepare(cluster, [path])
        destination.open("d0", path, "O_RDWR")
        assert source.write_apart("d0", 0, 1, BLOCK) == [1, 0]
        source.begin("write_apart", "d0", 1, BLOCKS - 9, BLOCK)
        commit(source.node, ident)
        written, error = source.finish()
        assert error in (errno.ESTALE, 0)
        assert destination.read_apart("d0", 0, written + 8, BLOCK) == "r" * written + "0" * 8
        csvadm(source.node, "handoff", "finish", ident)


def test_take_back(cluster, trio, disks):
    """A destination that has only read leaves the files alone, also when it closes them."""
    source, destination, third = trio
    open_all(source, disks, "O_RDWR")
    write(source, 0, 2)
    ident = hand_over(cluster, disks, destination)
    before = digests(third.node, disks)
    finds(destination, 2)
    for name in NAMES:
        destination.fsync(name)
    assert csvadm(source.node, "handoff", "takeback", ident)["outcome"] == "kept"
    assert digests(third.node, disks) == before
    write(source, 2, 2)
    close_all(destination)
    write(source, 4, 1)
    finds(source, 5)
    close_all(source)
    sound_with(third, disks, 5)


def test_destination_closes_without_writing(cluster, trio, disks):
    """Its close must not settle the files: they could still go back, and it has set no run mark."""
    source, destination, third = trio
    open_all(source, disks, "O_RDWR")
    write(source, 0, 2)
    ident = hand_over(cluster, disks, destination)
    finds(destination, 2)
    close_all(destination)
    assert csvadm(source.node, "handoff", "takeback", ident)["outcome"] == "kept"
    write(source, 2, 2)
    close_all(source)
    sound_with(third, disks, 4)


def test_abort(cluster, trio, disks):
    source, destination, third = trio
    open_all(source, disks, "O_RDWR")
    write(source, 0, 2, flush=True)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    finds(destination, 2)
    write(source, 2, 2)
    csvadm(source.node, "handoff", "abort", ident)
    for name in NAMES:
        with pytest.raises(OSError):
            destination.pwrite(name, "early", 4 * BLOCK)
    close_all(destination)
    write(source, 4, 1)
    close_all(source)
    sound_with(third, disks, 5)


# Safety rules: V6
def test_return_beside_the_old_process(cluster, trio, disks):
    """The old process still has its handles, and with them an old size. Their close must not disturb the new one."""
    old, away, third = trio
    open_all(old, disks, "O_RDWR")
    write(old, 0, 2)
    csvadm(away.node, "handoff", "finish", hand_over(cluster, disks, away))
    write(away, 2, 3)
    away.ftruncate("d1", 2 * BLOCKS * BLOCK)
    with Agent(old.node) as new:
        ident = hand_over(cluster, disks, new, "n2", "n1")
        assert new.size("d1") == 2 * BLOCKS * BLOCK
        csvadm(old.node, "handoff", "finish", ident)
        finds(new, 5)
        write(new, 5, 2, flush=True)
        before = digests(third.node, disks)
        for name in NAMES:
            fails_with(errno.ESTALE, old.pwrite, name, "late", 7 * BLOCK)
            old.fsync(name)
        close_all(old)
        close_all(away)
        cluster.wait_until("the old handles to go", lambda: len(csvadm(old.node, "handle", "list")["handles"]) == 3, 10)
        assert digests(third.node, disks) == before
        write(new, 7, 1)
        finds(new, 8)
        close_all(new)
    sound_with(third, disks, 8)


@pytest.mark.parametrize("outcome", ["moved", "kept"])
def test_reopened_for_reading(cluster, named, disks, outcome):
    """As QEMU does with auto-read-only: the source closes its write handles before the commit, and both sides read."""
    source, destination, third = named
    open_all(source, disks, "O_RDWR")
    write(source, 0, 2, flush=True)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDONLY")
    finds(destination, 2)
    write(source, 2, 2)
    for name, path in zip(NAMES, disks):
        source.open(f"{name}-reads", path, "O_RDONLY")
    close_all(source)
    csvadm(source.node, "handoff", "commit" if outcome == "moved" else "abort", ident)
    if outcome == "moved":
        finds(destination, 4)
    owner = destination if outcome == "moved" else source
    open_all(owner, disks, "O_RDWR")
    write(owner, 4, 2)
    finds(owner, 6)
    if outcome == "moved":
        csvadm(source.node, "handoff", "finish", ident)
    close_all(owner)
    open_all(third, disks, "O_RDONLY")
    finds(third, 6)


def test_idle_handle(cluster, trio, disks):
    """A handle whose locks say "backing file" gives its lease up. It must flush first, and later see others' writes."""
    idle, other, third = trio
    open_all(idle, disks, "O_RDWR")
    write(idle, 0, 2)
    for name in NAMES:
        idle.ofd_lock(name, "r", BARS_WRITERS_BYTE, 1)
    for path in disks:
        cluster.wait_until("the lease to be given up", lambda path=path: opens(other, path), 30)
    open_all(other, disks, "O_RDWR")
    finds(other, 2)
    write(other, 2, 2)
    close_all(other)
    for path in disks:
        containers.check(third.node, path)
    for name in NAMES:
        idle.ofd_lock(name, "r", WRITES_BYTE, 1)
    write(idle, 4, 2)
    finds(idle, 6)
    close_all(idle)
    sound_with(third, disks, 6)


def test_freeze_and_restarted_csvlockd(named, disks):
    """Unflushed allocations outlast both. The plan is a whole VM's, so the source compares the views."""
    source, destination, third = named
    open_all(source, disks, "O_RDWR")
    write(source, 0, 2)
    ident = csvadm(source.node, "handoff", "prepare", "--vm", "views", "--to", "n2")["id"]
    open_all(destination, disks, "O_RDWR")
    kill_program(source.node, "csvlockd")
    csvfs.begin_lockd(source.node)
    csvfs.wait_lockd(source.node)
    csvfs.wait_online(source.node)
    write(source, 2, 1)
    adm(third.node, "volume", "freeze", VOLUME)
    try:
        source.begin("write_apart", "d0", 3, 1, BLOCK)
        assert csvadm(source.node, "handoff", "status", ident)["state"] == "prepared"
    finally:
        adm(third.node, "volume", "thaw", VOLUME)
    assert source.finish() == [4, 0]
    write(source, 3, 1)
    commit(source.node, ident)
    write(destination, 4, 1)
    finds(destination, 5)
    csvadm(source.node, "handoff", "finish", ident)
    close_all(destination)
    sound_with(third, disks, 5)


def test_two_volumes(cluster, two_volumes):  # noqa: F811
    stems = [f"{two_volumes[0]}-a", f"{two_volumes[1]}-b", f"{two_volumes[1]}-c"]
    disks = [make_disk(cluster.node("n1"), stem, kind, BLOCKS * BLOCK) for stem, kind in zip(stems, KINDS)]
    with Agent(cluster.node("n1")) as source, Agent(cluster.node("n2")) as destination:
        open_all(source, disks, "O_RDWR")
        write(source, 0, 3)
        ident = hand_over(cluster, disks, destination)
        assert destination.write_apart("d2", 3, 1, BLOCK) == [4, 0]  # waits for the other volume's run mark
        write(destination, 3, 2)
        csvadm(source.node, "handoff", "finish", ident)
    with Agent(cluster.node("n3")) as third:
        sound_with(third, disks, 5)
