# SPDX-License-Identifier: GPL-2.0-or-later
"""A node that still reaches the LUN keeps its mount while it is out of the cluster, and the other nodes go on.

corosync and csvfs have their default timeouts here.
"""
import contextlib
import errno
import signal
import subprocess
from pathlib import Path

import pytest

from agents import Agent, Recorder, errno_of
from commands import adm, refused, volume
from conftest import run_cluster
from daemons import crash, kill_program, stop_pids
from harness import Cluster, csvfs, faults
from harness.instance import BIN, MOUNT_POINT
from harness.wait import Strict

MIB = 1 << 20
WAIT_S = 60
BEFORE_ISOLATION_ENDS_S = Strict(55)


@pytest.fixture(scope="module")
def file_cluster(request, instance_name):
    """Its volume is small, so that a few MiB fill an allocation group."""
    made = Cluster(instance_name, lun_size="1G", token_ms=None)
    made.isolation_ms = None
    made.format_options = ["--slots", "3"]
    yield from run_cluster(request, made)


def life(node):
    found = volume(node)
    return found["slot"], found["incarnation"]


def wait_state(cluster, name, state, reason=""):
    def reached():
        found = volume(cluster.node(name))
        return found.get("state") == state and reason in (found["reason"] or "")
    cluster.wait_until(f"{name} to be {state}: {reason}", reached, WAIT_S)


def unacknowledged_bytes(node):
    return sum(int(line.split()[2]) for line in node.run(["ss", "-Htn", "dport", ":3260"]).stdout.splitlines())


@contextlib.contextmanager
def keeping_guests(cluster, folder, names):
    """A guest on each of these nodes writes a thin image. None may see an error or lose a record, or be fenced."""
    nodes = [cluster.node(name) for name in names]
    before = [life(node) for node in nodes]
    with contextlib.ExitStack() as stack:
        guests = {}
        for node in nodes:
            node.run(["truncate", "-s", "64M", f"{folder}/{node.name}.img"])
            guests[node.name] = stack.enter_context(Recorder(node, "image", f"{folder}/{node.name}.img"))
            guests[node.name].wait_more(1)
        yield guests
        for node in nodes:
            csvfs.wait_online(node)
            guests[node.name].wait_more(2)
        assert [life(node) for node in nodes] == before
        with Agent(nodes[-1]) as reader:
            for name, guest in guests.items():
                assert reader.lost("image", f"{folder}/{name}.img", guest.acked()) == []


# Safety rules: L3
def test_corosync_restarts_on_one_node_after_another(cluster, place):
    """The second restart does not wait for the first node's return, so quorum is lost too."""
    with keeping_guests(cluster, place, ["n1", "n2", "n3"]) as guests:
        faults.stop_corosync(cluster, "n1")
        wait_state(cluster, "n2", "recovering", "node n1 (slot")
        wait_state(cluster, "n2", "recovering", "is out of the cluster but reaches the LUN")
        wait_state(cluster, "n1", "paused", "corosync does not run")
        guests["n2"].wait_more(2)
        faults.start_corosync(cluster, "n1")
        for name in ("n2", "n3"):
            faults.restart_corosync(cluster, name)


# Safety rules: L13
def test_other_nodes_get_the_locks_that_the_absent_one_lacks(cluster, place):
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    with keeping_guests(cluster, place, ["n1", "n3"]) as guests, Agent(n2, BEFORE_ISOLATION_ENDS_S) as guest, \
            Agent(n2) as rival:
        guest.open("disk", f"{place}/thin.img", "O_RDWR|O_CREAT")
        guest.ftruncate("disk", 512 * MIB)
        n2.run(["touch", f"{place}/later.img"])
        n1.run(["ls", "-l", place])  # n1 now caches the locks of that folder and of n2's images.
        cluster.net_cut("n1")
        wait_state(cluster, "n2", "recovering", "some locks wait for node n1")

        assert guest.write_apart("disk", 0, 100, MIB) == [100, 0]  # Each takes a MiB, and a group has 16.
        guest.fsync("disk")
        guest.open("later", f"{place}/later.img", "O_RDWR")
        guest.ofd_lock("later", "r", 100, 2)
        guest.open("new", f"{place}/new.img", "O_RDWR|O_CREAT")
        rival.begin("open", "disk", f"{place}/n1.img", "O_RDWR")
        guests["n1"].wait_more(2)
        assert volume(n1)["state"] == "no quorum"

        cluster.net_heal("n1")
        assert errno_of(rival.finish) == errno.EBUSY
        with Agent(n1) as reader:
            reader.open("disk", f"{place}/thin.img", "O_RDONLY")
            assert reader.read_apart("disk", 0, 101, MIB) == "r" * 100 + "0"


def test_last_link_returns_late(cluster, place):
    with keeping_guests(cluster, place, ["n1", "n2", "n3"]):
        for name in ("n1", "n2"):
            cluster.net_cut(name)
        for node in cluster.nodes:
            wait_state(cluster, node.name, "no quorum")
        cluster.net_heal("n2")
        wait_state(cluster, "n3", "recovering", "is out of the cluster but reaches the LUN")
        cluster.net_heal("n1")


def test_handoff_that_only_the_absent_node_knew_is_forgotten(cluster, place):
    """The request is sent before corosync notices the cut, and its record is discarded when the node returns."""
    one, disk = cluster.node("n1"), f"{place}/disk.raw"
    log = one.dir / "csvlockd.log"
    with Agent(one) as agent:
        agent.open("disk", disk, "O_RDWR|O_CREAT")
        agent.pwrite("disk", "data", 0)
        start = log.stat().st_size
        cluster.net_cut("n1")
        with one.popen([BIN / "csvadm", "handoff", "prepare", disk, "--to", "n2"], stderr=subprocess.DEVNULL) as asker:
            try:
                cluster.wait_until("the record", lambda: b"preparing" in log.read_bytes()[start:], WAIT_S)
                wait_state(cluster, "n2", "recovering", "reaches the LUN")
            finally:
                cluster.net_heal("n1")
                asker.kill()
        csvfs.wait_online(one)
        agent.close("disk")
    for name in ("n2", "n1"):
        with Agent(cluster.node(name)) as agent:
            cluster.wait_until(f"{name} to open the image",
                               lambda: errno_of(agent.open, "disk", disk, "O_RDWR") == 0, WAIT_S)


def test_csvfs_crashes_while_corosync_stands_still(cluster, place):
    """The successor never hears from the group, and must take that for its silence."""
    n1 = cluster.node("n1")
    with keeping_guests(cluster, place, ["n1"]):
        corosync = [n1.pid_of("corosync")]
        stop_pids(n1, corosync)
        try:
            crash(n1)
            wait_state(cluster, "n2", "recovering", "is out of the cluster but reaches the LUN")
        finally:
            n1.signal(corosync, signal.SIGCONT)


def test_csvlockd_restarts_while_another_node_dies(cluster, place):
    """corosync orders nothing for longer than reattach_ms. Nobody waits for the dead node."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    log = Path(n2.dir / "csvlockd.log")
    seen = log.stat().st_size
    with keeping_guests(cluster, place, ["n1", "n2"]):
        kill_program(n1, "csvlockd")
        wait_state(cluster, "n2", "recovering", "node n1")
        cluster.poweroff("n3")
        csvfs.begin_lockd(n1)
        csvfs.wait_lockd(n1)
    assert b"(node n3) is out: its node has left the cluster, and its heartbeat on the LUN stood still" \
        in log.read_bytes()[seen:]


@pytest.mark.parametrize("free_slots", [True, False])
def test_mounter_does_not_fence_the_only_mount(cluster, place, free_slots):
    """Without a clean slot, a mounter would fence all others."""
    n1, n2, n3 = cluster.nodes
    with keeping_guests(cluster, place, ["n1"]):
        if free_slots:
            for node in (n2, n3):
                adm(node, "umount", MOUNT_POINT)
        faults.stop_corosync(cluster, "n1")
        if not free_slots:
            for node in (n2, n3):
                node.kill()
            cluster.power_on([n2, n3])
        log = Path(n2.dir / ("csvlockd.log" if free_slots else "csvfs.log"))
        seen = log.stat().st_size
        mount = n2.popen(["csvadm", "mount", cluster.lun, MOUNT_POINT, "-o", csvfs.mount_options(n2)])
        cluster.wait_until("n2 to notice n1's heartbeat",
                           lambda: b"node n1 is out of the cluster but" in log.read_bytes()[seen:], WAIT_S)
        faults.start_corosync(cluster, "n1")
        assert mount.wait(2 * WAIT_S) == 0


def test_wait_has_a_limit(cluster):
    """The shortest setting of any node counts."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    n2.run(["sh", "-c", "printf '[timeouts]\\nisolation_ms = 2000\\n' >/etc/csvfs/csvfs.conf"])
    adm(n2, "node", "reload")
    faults.stop_corosync(cluster, "n1")
    cluster.wait_until("n1 to be fenced", lambda: volume(n1).get("state") == "fenced", BEFORE_ISOLATION_ENDS_S)
    wait_state(cluster, "n1", "fenced", "out of the cluster for longer than isolation_ms")
    csvfs.wait_online(n2)
    n2.remove_file("/etc/csvfs/csvfs.conf")


# Safety rules: L3
def test_absent_node_waits_for_its_old_writes(request, instance_name):
    """On any target but tgt, a node writes nothing for 10 s after a crash or a broken session, not even a heartbeat."""
    other = Cluster(f"{instance_name}-any", lun_size="2G", target="tgt-renamed")
    other.isolation_ms = None
    with contextlib.contextmanager(run_cluster)(request, other), keeping_guests(other, MOUNT_POINT, ["n1"]), \
            Agent(other.node("n1"), WAIT_S) as writer:
        n1 = other.node("n1")
        writer.open("f", f"{MOUNT_POINT}/f", "O_RDWR|O_CREAT")
        writer.pwrite("f", "a" * 4096, 0)
        writer.fsync("f")

        def hold_a_write():
            faults.drop_large_frames(other, "n1")  # The check of the LUN that precedes the write must pass.
            writer.begin("pwrite", "f", "b" * 4096, 0)
            other.wait_until("a write to be under way", lambda: unacknowledged_bytes(n1) >= 4096, WAIT_S, every=0.01)
            other.lun_cut("n1")
            faults.end(other)

        hold_a_write()
        crash(n1)
        other.lun_heal("n1")
        other.net_cut("n1")
        writer.finish()
        wait_state(other, "n2", "recovering", "is out of the cluster but reaches the LUN")
        hold_a_write()
        assert n1.run(["ss", "-Htn", "--kill", "state", "established", "dport", ":3260"]).stdout
        other.lun_heal("n1")
        writer.finish()
        other.net_heal("n1")


def test_loser_of_a_split_does_not_fence_the_winner(request, instance_name):
    """Each of two nodes has quorum alone. The winner's VMs must not depend on what anybody does on the other node."""
    pair = Cluster(f"{instance_name}-rivals", nodes=2, lun_size="2G")
    pair.isolation_ms = 2000
    with contextlib.contextmanager(run_cluster)(request, pair):
        pair.net_cut("n1")
        loser, = pair.wait_until("a fence", lambda: [n for n in pair.nodes if volume(n)["state"] == "fenced"], WAIT_S)
        winner, = set(pair.nodes) - {loser}
        csvfs.wait_online(winner)
        with keeping_guests(pair, MOUNT_POINT, [winner.name]):
            adm(loser, "umount", MOUNT_POINT)
            refused(loser, 3, "mount", pair.lun, MOUNT_POINT, "-o", csvfs.mount_options(loser),
                    parts=[f"node {winner.name} uses the volume", "repair the cluster network"])
        winner.kill()
        csvfs.mount(loser, pair.lun)


def test_two_nodes_with_quorum_each_do_not_duel(request, instance_name):
    pair = Cluster(f"{instance_name}-pair", nodes=2, lun_size="2G")
    pair.isolation_ms = None
    with contextlib.contextmanager(run_cluster)(request, pair), \
            keeping_guests(pair, MOUNT_POINT, ["n1", "n2"]) as guests:
        pair.net_cut("n1")
        for name, guest in guests.items():
            wait_state(pair, name, "recovering", "no new locks; waits for")
            wait_state(pair, name, "recovering", "is out of the cluster but reaches the LUN")
            guest.wait_more(2)
        pair.net_heal("n1")
