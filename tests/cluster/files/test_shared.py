# SPDX-License-Identifier: GPL-2.0-or-later
"""H11: processes on several nodes write one shared image."""
import errno

import pytest

from agents import Agent, errno_of
from commands import adm, refused, volume
from daemons import kill_program
from harness import csvfs

BLOCK = 4096
BUSY = 3
SECONDS = 90


def make_shared(node, path, size="4M"):
    node.run(["truncate", "-s", size, path])
    adm(node, "vhd", "share", path)
    return path


@pytest.fixture
def disk(cluster, place):
    return make_shared(cluster.node("n1"), f"{place}/shared.raw")


def block(text):
    return text.ljust(BLOCK, ".")


def open_on(agents, path):
    for agent in agents:
        agent.open("shared", path, "O_RDWR")


def test_three_writers(cluster, trio, disk):
    """Each node sees the others' writes at once, and whole sectors need no lock from another node."""
    open_on(trio, disk)
    assert adm(trio[0].node, "vhd", "info", disk)["lease"]["alive"]
    assert ("rw", "shared") in [(h["mode"], h["state"]) for h in adm(trio[2].node, "handle", "list")["handles"]]
    before = [volume(agent.node)["counters"] for agent in trio]
    for turn in range(30):
        trio[turn % 3].pwrite("shared", block(f"turn {turn}"), 0)
        assert [agent.pread("shared", BLOCK, 0) for agent in trio] == [block(f"turn {turn}")] * 3
        trio[turn % 3].fsync("shared")
    for agent, old in zip(trio, before):
        assert volume(agent.node)["counters"]["lock_requests"] - old["lock_requests"] < 5


# Safety rules: H11
def test_parts_of_one_sector(cluster, trio, disk):
    """Three nodes write neighbouring bytes at the same time, and none undoes another's."""
    open_on(trio, disk)
    for turn in range(40):
        for number, agent in enumerate(trio):
            agent.begin("pwrite", "shared", "abc"[number], 3 * turn + number)
        for agent in trio:
            agent.finish()
    assert trio[0].pread("shared", 121, 0) == "abc" * 40 + "\0"


# Safety rules: H11
def test_old_write_is_never_sent_again(cluster, place, disk):
    """Nobody flushes, and n1 stays busy so that csvfs does not either. A kept copy would return after the restart."""
    with Agent(cluster.node("n1"), SECONDS) as first, Agent(cluster.node("n2"), SECONDS) as second, \
            Agent(cluster.node("n1"), SECONDS) as neighbour:
        open_on((first, second), disk)
        neighbour.open("busy", f"{place}/busy.raw", "O_RDWR|O_CREAT")
        neighbour.fill("busy", 2 * BLOCK)
        neighbour.write_behind("busy", [block("busy")] * 2, True)
        first.pwrite("shared", block("old"), 0)
        second.pwrite("shared", block("new"), 0)
        assert first.pread("shared", BLOCK, 0) == block("new")
        cluster.target.stop()
        cluster.target.start()
        first.pwrite("shared", block("n1 is back"), BLOCK)
        first.fsync("shared")
        assert [agent.pread("shared", BLOCK, 0) for agent in (first, second)] == [block("new")] * 2


def test_fenced_node_writes_nothing(cluster, trio, disk):
    """The others write on while n1 is frozen, and n1's write fails when it wakes."""
    open_on(trio, disk)
    trio[0].pwrite("shared", block("n1"), 0)
    cluster.freeze("n1")
    trio[0].begin("pwrite", "shared", block("late"), 0)
    trio[1].pwrite("shared", block("n2"), BLOCK)
    cluster.wait_members(["n2", "n3"], ["n2", "n3"], seconds=SECONDS, quorate=True)
    trio[2].call("chmod", disk, 0o600)  # needs the lock that n1 has, and so waits for its fence
    trio[2].pwrite("shared", block("n3"), 0)
    cluster.thaw("n1")
    assert errno_of(trio[0].finish) == errno.EIO
    assert trio[1].pread("shared", 2 * BLOCK, 0) == block("n3") + block("n2")


def test_lease_survives_csvlockd(cluster, trio, disk):
    writer, other, _ = trio
    open_on([writer], disk)
    kill_program(writer.node, "csvlockd")
    csvfs.begin_lockd(writer.node)
    csvfs.wait_lockd(writer.node)
    csvfs.wait_online(writer.node)
    assert adm(other.node, "vhd", "info", disk)["lease"]["alive"]
    open_on([other], disk)
    writer.pwrite("shared", block("still"), 0)
    assert other.pread("shared", BLOCK, 0) == block("still")


def test_protected_while_vms_use_it(cluster, trio, disk):
    outsider = trio[2]
    with Agent(cluster.node("n1"), vm="a") as one, Agent(cluster.node("n2"), vm="b") as two:
        open_on((one, two), disk)
        one.close("shared")
        assert errno_of(outsider.call, "unlink", disk) == errno.EBUSY
        assert errno_of(outsider.call, "rename", disk, f"{disk}.old") == errno.EBUSY
        assert errno_of(outsider.open, "x", disk, "O_RDWR") == errno.EBUSY
        refused(outsider.node, BUSY, "vhd", "unshare", disk)
        outsider.call("chown", disk, 64055, 64055)
        outsider.setxattr(disk, "user.label", "00")
        two.pwrite("shared", block("goes on"), 0)
    assert adm(outsider.node, "vhd", "unshare", disk)["lease"]["mode"] == "none"
    outsider.call("unlink", disk)


def test_view_on_all_nodes(cluster, trio, place):
    path = f"{place}/shared.vhd"
    adm(trio[0].node, "vhd", "create", path, "--size", "4M", "--shared")
    open_on(trio[:2], f"{path}@raw")
    assert errno_of(trio[2].open, "container", path, "O_RDWR") == errno.EBUSY
    trio[2].open("shared", f"{path}@raw", "O_RDONLY")
    for writer in trio[:2]:
        writer.pwrite("shared", block(writer.node.name), 0)
        assert [agent.pread("shared", BLOCK, 0) for agent in trio] == [block(writer.node.name)] * 3
    assert adm(trio[2].node, "vhd", "info", path)["type"] == "fixed"


class Moving:
    """A process on n1 with a private and a shared disk, and one on n2 that is armed for them."""

    def __init__(self, trio, place, disk):
        self.source, self.destination, self.reader = trio
        private = f"{place}/private.raw"
        self.source.open("private", private, "O_RDWR|O_CREAT")
        self.source.open("shared", disk, "O_RDWR")
        self.source.pwrite("shared", block("source"), 0)
        handoff = adm(self.source.node, "handoff", "prepare", private, "--to", "n2")
        self.id = handoff["id"]
        self.destination.open("private", private, "O_RDWR")
        open_on(trio[1:], disk)

    def outcome(self, verb):
        return adm(self.source.node, "handoff", verb, self.id)["outcome"]

    def content(self):
        return self.reader.pread("shared", BLOCK, 0)


# Safety rules: H11
def test_writes_follow_the_private_disks(cluster, trio, place, disk):
    """Only one copy of a guest writes the shared disk, and its first write there rules a take-back out (H6)."""
    vm = Moving(trio, place, disk)
    vm.destination.begin("pwrite", "shared", block("destination"), 0)
    vm.source.pwrite("shared", block("last"), 0)
    assert vm.content() == block("last")
    vm.source.write_behind("shared", [block("busy")] * 4, True)
    assert vm.outcome("commit") == "moved"
    vm.destination.finish()
    assert vm.source.outcomes() == [errno.ESTALE] * 4
    assert vm.source.node.run(["csvadm", "handoff", "takeback", vm.id], check=False).returncode == BUSY
    assert vm.outcome("finish") == "moved" and vm.content() == block("destination")


@pytest.mark.parametrize("verbs", [["abort"], ["commit", "takeback"]], ids="-".join)
def test_writes_stay_with_a_kept_vm(cluster, trio, place, disk, verbs):
    vm = Moving(trio, place, disk)
    assert [vm.outcome(verb) for verb in verbs][-1] == "kept"
    vm.source.pwrite("shared", block("goes on"), 0)
    assert errno_of(vm.destination.pwrite, "shared", block("copy"), 0) in (errno.EBUSY, errno.ESTALE)
    assert vm.content() == block("goes on")
