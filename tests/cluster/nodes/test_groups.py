# SPDX-License-Identifier: GPL-2.0-or-later
"""Nodes allocate in different groups, and a node that has lost its path does not stop I/O on the others."""
import errno
import subprocess
import time

import pytest

from agents import Agent, errno_of
from commands import adm, volume
from harness.instance import MOUNT_POINT, VOLUME
from harness.wait import wait_until

MIB = 1 << 20
BLOCK = 4096


@pytest.fixture
def home(cluster, place):
    """A directory for each node, made by that node, so that no test waits for a directory's lock."""
    for node in cluster.nodes:
        node.run(["mkdir", f"{place}/{node.name}"])
    yield {node.name: f"{place}/{node.name}" for node in cluster.nodes}
    cluster.heal()
    cluster.node("n2").run(["rm", "-r", place])


def requests(node):
    return volume(node)["counters"]["lock_requests"]


def groups_of(node):
    locks = adm(node, "lock", "list", VOLUME)["locks"]
    return {lock["resource"] for lock in locks
            if lock["resource"].startswith("ag.") and f"{node.name}:EX" in lock["holders"]}


def write(node, path, mib):
    node.run(["dd", "if=/dev/urandom", f"of={path}", "bs=1M", f"count={mib}", "conv=fsync"])


def discard(node, path, offset, length):
    node.run(["fallocate", "--punch-hole", "-o", str(offset), "-l", str(length), path], timeout=40)


def allocated(node, path):
    return int(node.run(["stat", "-c", "%b", path]).stdout) * 512


def cut_while_allocating(cluster, writer):
    """n1 loses its path in the middle of a write that allocates, so it cannot give its group up."""
    cluster.lun_cut("n1")
    writer.begin("pwrite", "busy", "late", 100 * MIB)
    wait_until("n1 to notice", lambda: volume(cluster.node("n1"))["state"] == "paused", 40)


def end_outage(cluster, writer):
    """All that the test has done so far was done while n1 waited for its path."""
    assert volume(cluster.node("n1"))["state"] == "paused"
    cluster.lun_heal("n1")
    writer.finish(60)


@pytest.fixture
def writer(cluster, home):
    with Agent(cluster.node("n1")) as agent:
        agent.open("busy", f"{home['n1']}/busy.img", "O_RDWR|O_CREAT")
        agent.pwrite("busy", "early", 0)
        agent.fsync("busy")
        yield agent
        cluster.lun_heal("n1")


@pytest.mark.parametrize("words", [["rm"], ["truncate", "-s", "0"], ["fallocate", "-p", "-l", "1M"],
                                   ["dd", "if=/dev/zero", "bs=1M", "seek=1", "count=1", "conv=notrunc"]],
                         ids=lambda words: words[0])
def test_nodes_stay_apart_after_one_has_changed_the_others_file(cluster, home, trio, words):
    one, two = cluster.nodes[:2]
    path = f"{home['n1']}/old.img"
    write(one, path, 1)
    two.run([*words, f"of={path}" if words[0] == "dd" else path])
    for agent in trio[:2]:
        agent.open("thin", f"{home[agent.node.name]}/thin.img", "O_RDWR|O_CREAT")
    before = requests(one) + requests(two)
    for turn in range(40):
        for agent in trio[:2]:
            agent.pwrite("thin", "data", turn * MIB)
    assert requests(one) + requests(two) - before < 10  # one shared group would take a request for each write


def test_a_node_without_a_path_stops_no_image_of_another(cluster, home, writer):
    one, two = cluster.nodes[:2]
    moved, removed = f"{home['n2']}/moved.img", f"{home['n2']}/removed"
    # These lie in the group that n1 allocates from, like the disk of a VM that has migrated.
    write(one, moved, 8)
    write(one, removed, 1)
    two.run(["touch", moved, removed])
    content = two.run(["cat", moved], text=False).stdout
    cut_while_allocating(cluster, writer)
    with Agent(two) as guest:
        for turn in range(3):
            discard(two, moved, (2 * turn + 1) * MIB, MIB)
            content = content[:(2 * turn + 1) * MIB] + bytes(MIB) + content[(2 * turn + 2) * MIB:]
        two.run(["rm", removed], timeout=40)
        guest.open("disk", moved, "O_RDWR")
        guest.ftruncate("disk", 7 * MIB + 5)
        guest.pwrite("disk", "grown", 9 * MIB)
        guest.fsync("disk")
        content = content[:7 * MIB + 5] + bytes(2 * MIB - 5) + b"grown"
        guest.open("new", f"{home['n2']}/new.img", "O_RDWR|O_CREAT")
        guest.scatter("new", 300, 64 * MIB)  # more extents than the inode holds
        guest.fsync("new")
    assert two.run(["cat", moved], text=False).stdout == content
    end_outage(cluster, writer)

    assert one.run(["cat", moved], text=False).stdout == content
    wait_until("a discard to free the kept blocks",
               lambda: discard(two, moved, 0, 9 * MIB) or allocated(two, moved) == BLOCK, 30)
    assert adm(two, "check", "--online", VOLUME)["clean"]


def test_a_node_whose_group_and_free_inodes_were_taken_moves_on(cluster, home, writer):
    one, two = cluster.nodes[:2]
    write(two, f"{home['n2']}/victim", 1)
    two.run(["mv", f"{home['n2']}/victim", home["n1"]])
    one.run(["rm", f"{home['n1']}/victim"])  # n1 has the lock of the inode that n2 would use next
    cut_while_allocating(cluster, writer)
    for name in ("a", "b", "c"):
        write(two, f"{home['n2']}/{name}.img", 1)
    end_outage(cluster, writer)


def test_a_node_without_a_path_takes_no_lock_from_a_running_vm(cluster, home, writer):
    one, two = cluster.nodes[:2]
    path = f"{home['n2']}/disk.img"
    with Agent(two) as guest:
        guest.open("disk", path, "O_RDWR|O_CREAT")
        one.run(["stat", path])
        guest.pwrite("disk", "data", 0)
        cut_while_allocating(cluster, writer)
        noticed = time.monotonic()
        wait_until("two of n1's ticks, which act on its state", lambda: time.monotonic() > noticed + 2, 10)
        parked = volume(one)["counters"]
        with one.popen(["stat", path], stdout=subprocess.DEVNULL) as monitor:
            try:
                for turn in range(1, 100):
                    guest.pwrite("disk", "data", turn * MIB)
                    guest.fsync("disk")
                assert volume(one)["counters"]["lock_requests"] == parked["lock_requests"]
                end_outage(cluster, writer)
            finally:
                cluster.lun_heal("n1")
            assert monitor.wait(60) == 0


def test_unused_groups_are_given_up(cluster, home):
    one = cluster.node("n1")
    one.run(["fallocate", "-l", "2G", f"{home['n1']}/large"])
    one.run(["fstrim", MOUNT_POINT], timeout=120)
    wait_until("n1 to keep one group at most", lambda: len(groups_of(one)) <= 1, 60)


def test_the_last_free_blocks_are_found_in_other_nodes_groups(cluster, home, trio):
    for agent in trio:
        agent.open("disk", f"{home[agent.node.name]}/disk.img", "O_RDWR|O_CREAT")
        agent.pwrite("disk", "data", 0)
    filler = trio[1]
    assert errno_of(filler.fallocate, "disk", 0, 1 << 40) == errno.ENOSPC
    for agent in trio:
        assert errno_of(agent.pwrite, "disk", "data", 2 << 40) == errno.ENOSPC
    for agent in trio:
        agent.close("disk")
    # All nodes compete for a little room in one group.
    discard(cluster.node("n2"), f"{home['n2']}/disk.img", MIB, 8 * MIB)
    cluster.node("n2").run(["sync", f"{home['n2']}/disk.img"])
    script = 'for i in $(seq 15); do echo $i >"$0/$i" || exit; done'
    cluster.at_once(cluster.nodes, lambda node: node.run(["sh", "-c", script, home[node.name]], timeout=120))
