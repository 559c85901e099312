# SPDX-License-Identifier: GPL-2.0-or-later
"""What QEMU does to its disks while the guest is paused waits for no message. Agents act as the two QEMUs."""
import contextlib
import errno
import signal

import pytest

from agents import Agent
from daemons import lockd_pids, stop_pids
from harness.wait import wait_until
from test_counters import locks, messages
from test_handoff import csvadm, fails_with
from test_questions import WRITES

NO_WRITERS = 201  # the byte by which QEMU bars other writers


@contextlib.contextmanager
def without_csvlockd(node):
    """A request that needs a message gets no answer meanwhile."""
    worker = lockd_pids(node)[1]
    stop_pids(node, [worker])
    try:
        yield
        assert node.state_of(worker) == "T", "csvlockd's supervisor has replaced it, so a request did wait"
    finally:
        node.signal([worker], signal.SIGCONT)


@pytest.fixture
def prepared(cluster, place):
    """(source, destination, disks, id): both have two disks open, in which the source has just allocated."""
    n1, n2 = cluster.nodes[:2]
    disks = [f"{place}/a.raw", f"{place}/b.raw"]
    with Agent(n1, vm="web1") as source, Agent(n2, vm="web1", incoming=True) as destination:
        for disk in disks:
            source.open(disk, disk, "O_RDWR|O_CREAT")
            source.ftruncate(disk, 8 << 20)
            source.ofd_lock(disk, "r", WRITES, 1)
            source.ofd_lock(disk, "r", NO_WRITERS, 1)
        ident = csvadm(n1, "handoff", "prepare", "--vm", "web1", "--to", "n2")["id"]
        for disk in disks:
            destination.open(disk, disk, "O_RDONLY")
            source.pwrite(disk, "from n1", 0)
            source.fsync(disk)
        yield source, destination, disks, ident
        csvadm(n1, "handoff", "abort", ident)


def holders(node, kind, disks):
    """Who holds the lock of this kind of each disk, as in "n1:PR"."""
    held = locks(node)
    return [{holder for resource, holder in held if resource == f"{kind}.{inode}"}
            for inode in node.run(["stat", "-c", "%i", *disks]).stdout.split()]


def release_until_delegated(source, destination, disks, release):
    node, sent = destination.node, messages(destination.node)[0]
    with without_csvlockd(node):  # so that it sees all of the source's messages before it asks
        for disk in disks:
            release(disk)
        source.open("again", disks[0], "O_RDONLY")
        source.posix_test("again", "w", 0, 1)
    wait_until("the destination to fetch the inodes",
               lambda: all(any(holder.startswith("n2:") for holder in each) for each in holders(node, "inode", disks)),
               10 * node.slowness)
    wait_until("its requests for the delegations", lambda: messages(node)[0] >= sent + 2 * len(disks),
               10 * node.slowness)
    node.run(["touch", f"{disks[0]}.new"])  # Its grants come after those of the delegations.


def test_source_reopens_its_disks_without_a_request(prepared):
    source, _, disks, _ = prepared
    for disk in disks:
        source.call("stat", disk)
    with without_csvlockd(source.node):
        for disk in disks:
            source.open(f"{disk} again", disk, "O_RDONLY")


@pytest.mark.parametrize("how", ["close", "unlock"])
def test_destination_locks_its_disks_without_a_request(prepared, how):
    """QEMU closes a disk that is given as -drive, and only unlocks one that is given as -blockdev."""
    source, destination, disks, _ = prepared
    release_until_delegated(source, destination, disks,
                            source.close if how == "close" else lambda disk: source.ofd_lock(disk, "u", 0, 0))
    for disk in disks:
        assert destination.pread(disk, 7, 0) == "from n1"
    with without_csvlockd(destination.node):
        for disk in disks:
            destination.ofd_lock(disk, "r", NO_WRITERS, 1)


def test_first_disk_is_delegated_before_the_last_is_released(prepared):
    source, destination, disks, _ = prepared
    release_until_delegated(source, destination, disks[:1], source.close)
    with without_csvlockd(destination.node):
        destination.ofd_lock(disks[0], "r", NO_WRITERS, 1)


def test_request_for_the_commit_does_not_overtake_the_last_release(cluster, place):
    """Without a hook, the destination's write lock asks for the commit. The source would abort if it still had one."""
    n1, n2 = cluster.nodes[:2]
    disks = [f"{place}/a.raw", f"{place}/b.raw"]
    with Agent(n1) as source, Agent(n2, incoming=True) as destination:
        for disk in disks:
            source.open(disk, disk, "O_RDWR|O_CREAT")
            source.pwrite(disk, "from n1", 0)
            source.ofd_lock(disk, "r", WRITES, 1)
        for disk in disks:
            destination.open(disk, disk, "O_RDWR")
        source.pwrite(disks[0], "more", 4 << 20)
        release_until_delegated(source, destination, disks[:1], lambda disk: source.ofd_lock(disk, "u", 0, 0))
        destination.ofd_lock(disks[0], "r", WRITES, 1)
        destination.posix_test(disks[1], "w", 0, 1)  # Its answer comes after all that the destination has sent.
        source.ofd_lock(disks[1], "u", 0, 0)
        destination.pwrite(disks[1], "from n2", 0)
        fails_with(errno.ESTALE, source.pwrite, disks[1], "late", 0)


def test_destination_fetches_the_write_lock_of_a_disk_that_it_has_read(prepared):
    """The source allocates in PW while another node reads, so the destination still has CR at the release."""
    source, destination, disks, _ = prepared
    inodes = [f"inode.{number}" for number in source.node.run(["stat", "-c", "%i", *disks]).stdout.split()]
    for disk in disks:
        destination.pread(disk, 7, 0)
        source.pwrite(disk, "more", 4 << 20)
    assert {(inode, "n2:CR") for inode in inodes} <= set(locks(destination.node))
    for disk in disks:
        source.ofd_lock(disk, "u", 0, 0)
    wait_until("the destination to fetch the inodes for writing",
               lambda: {(inode, "n2:EX") for inode in inodes} <= set(locks(destination.node)),
               10 * destination.node.slowness)


def test_source_can_resume_and_meets_the_destinations_locks(prepared):
    source, destination, disks, _ = prepared
    release_until_delegated(source, destination, disks, lambda disk: source.ofd_lock(disk, "u", 0, 0))
    destination.ofd_lock(disks[0], "r", NO_WRITERS, 1)
    fails_with(errno.EAGAIN, source.ofd_lock, disks[0], "w", NO_WRITERS, 1)
    source.ofd_lock(disks[1], "w", NO_WRITERS, 1)
    source.pwrite(disks[1], "resumed", 4 << 20)
    fails_with(errno.EAGAIN, destination.ofd_lock, disks[1], "r", NO_WRITERS, 1)


def test_an_abort_frees_the_disks(prepared):
    source, _, disks, ident = prepared
    assert holders(source.node, "use", disks) == [{"n1:PR", "n2:PR"}] * 2
    csvadm(source.node, "handoff", "abort", ident)
    wait_until("the source to give up use.I", lambda: holders(source.node, "use", disks) == [{"n2:PR"}] * 2, 10)
