# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs has quorum when corosync has it. Each test starts a cluster with its own corosync.conf.

The last node mounts first, so the tests let the others die (Cluster.mount).
"""
import subprocess

import pytest

from agents import holder
from commands import adm, refused, volume
from daemons import kill_pids, kill_program, lockd_pids
from harness import Cluster, corosync, csvfs, leftovers, logs
from harness.instance import MOUNT_POINT, ROOT, TARGET_HOST, address

VOTEQUORUM = {"provider": "corosync_votequorum"}
QNETD = address("stor", TARGET_HOST)
QDEVICE = {"model": "net", "votes": 1, "timeout": 3000, "sync_timeout": 6000,
           "net": {"host": QNETD, "tls": "off", "algorithm": "ffsplit", "tie_breaker": "highest"}}


@pytest.fixture
def start(request, instance_name):
    """start(nodes, quorum section) gives a cluster in which each node has written a file."""
    made = []

    def up(nodes, quorum_options=None, kind=Cluster):
        cluster = kind(f"{instance_name}-q", nodes=nodes)
        cluster.quorum_options = quorum_options
        cluster.down()
        made.append(cluster)
        cluster.up()
        for node in cluster.nodes:
            write(node, node.name)
        return cluster

    failed = request.session.testsfailed
    yield up
    for cluster in made:
        if request.session.testsfailed > failed:
            logs.keep(cluster.instance, ROOT / "build" / "logs" / request.node.name)
        cluster.down()
        assert leftovers.find(cluster.instance) == []


class WithDevice(Cluster):
    """corosync-qnetd runs beside the iSCSI target, and corosync-qdevice on each node."""

    def build(self):
        super().build()
        self.start_qnetd()

    def start_qnetd(self):
        self.target.run(["mkdir", "-p", "/run/corosync-qnetd"])
        self.target.spawn("qnetd", ["corosync-qnetd", "-f", "-4", "-s", "off", "-l", QNETD])

    def start_corosync(self, nodes):
        super().start_corosync(nodes)
        for node in nodes:
            node.run(["mkdir", "-p", "/run/corosync-qdevice"])
            node.spawn("qdevice", ["corosync-qdevice", "-f"])
        for node in nodes:
            self.wait_until(f"the quorum device to vote for {node.name}", lambda n=node: "A,V," in votes(n), 30)


class WithoutProvider(Cluster):
    """corosync-quorumtool lists no members here, so the start waits for csvlockd's view instead."""

    def power_on(self, nodes):
        for node in nodes:
            node.begin_power_on()
            node.finish_power_on()
            corosync.begin_start(self, node.number)
        self.start_lockd(nodes)
        for node in nodes:
            self.wait_until(f"{node.name} to see all", lambda n=node: f" {len(nodes)} members" in last_view(n), 30)


def votes(node):
    """What corosync-quorumtool says, with single spaces."""
    return " ".join(node.run(["corosync-quorumtool", "-s"], check=False).stdout.split())


def write(node, name):
    """Make a file whose content is its name; that needs new locks."""
    node.run(["dd", f"of={MOUNT_POINT}/{name}", "conv=fsync", "status=none"], input=name, timeout=60)


def life(node):
    now = volume(node)
    return now["slot"], now["incarnation"]


def goes_on(node, was, name):
    """The node works with the mount that it had, and reads what n1 wrote at the start."""
    write(node, name)
    assert node.run(["cat", f"{MOUNT_POINT}/n1", f"{MOUNT_POINT}/{name}"], timeout=60).stdout == f"n1{name}"
    csvfs.wait_online(node)
    assert life(node) == was
    assert adm(node, "status")["node"]["quorate"]


def log_of(node):
    return (node.dir / "csvlockd.log").read_text(encoding="utf-8")


def last_view(node):
    return next((line for line in reversed(log_of(node).splitlines()) if "messages of version" in line), "")


def has_no_quorum(cluster, node, members):
    """Wait until csvlockd has formed a view of so many members without quorum."""
    cluster.wait_until(f"{node.name} to form a view of {members} without quorum",
                       lambda: f" {members} members, no quorum" in last_view(node), 30)
    assert not adm(node, "status")["node"]["quorate"]


def restart_lockd(cluster, node):
    """Kill csvlockd and wait until its supervisor has started another one that has a view."""
    starts = log_of(node).count("in cluster ")

    def has_view():
        runs = log_of(node).split("in cluster ")
        return len(runs) > starts + 1 and "messages of version" in runs[-1]

    kill_pids(node, [lockd_pids(node)[1]])
    cluster.wait_until(f"a new csvlockd on {node.name} to form a view", has_view, 30)


def mount_is_refused(cluster, node):
    refused(node, 5, "mount", cluster.lun, MOUNT_POINT, "-o", "lock=cpg", parts=("quorum",))


def names(node):
    return [each["name"] for each in adm(node, "node", "list")["nodes"]]


# Safety rules: L1
def test_two_node_reboot_with_the_link_down(start):
    """two_node includes wait_for_all: the node that boots alone must not fence the one that runs."""
    cluster = start(2)
    n1, n2 = cluster.nodes
    was = life(n2)
    cluster.kill("n1")
    goes_on(n2, was, "alone")
    cluster.net_cut("n1")
    cluster.power_on([n1])
    restart_lockd(cluster, n1)
    mount_is_refused(cluster, n1)
    restart_lockd(cluster, n2)
    goes_on(n2, was, "still")
    cluster.net_heal("n1")
    cluster.wait_members(["n1"], ["n1", "n2"], quorate=True)
    csvfs.mount(n1, cluster.lun)
    goes_on(n1, life(n1), "back")
    goes_on(n2, was, "together")


def test_two_node_loser_does_not_mount_again_while_the_link_is_down(start):
    """It has quorum and the LUN, but a new mount would fence the node that has won."""
    cluster = start(2)
    n1, n2 = cluster.nodes
    was = life(n2)
    with holder(n1):
        adm(n2, "node", "fence", "n1", "--yes")
        cluster.net_cut("n1")
        cluster.wait_members(["n1"], ["n1"], quorate=True)
    cluster.wait_until("n1 to wait for n2", lambda: any(
        "waits for node n2" in each["remount"] for each in adm(n1, "status")["remounts"]), 30, every=0.2)
    goes_on(n2, was, "apart")
    cluster.net_heal("n1")
    csvfs.wait_online(n1)
    goes_on(n2, was, "together")


def test_wait_for_all(start):
    """After quorum was lost, a majority is not enough."""
    cluster = start(3, VOTEQUORUM | {"wait_for_all": 1})
    n1, _, n3 = cluster.nodes
    was = life(n3)
    cluster.kill("n1")
    cluster.kill("n2")
    has_no_quorum(cluster, n3, 1)
    cluster.power_on([n1])
    has_no_quorum(cluster, n3, 2)
    assert volume(n3)["state"] != "online"
    restart_lockd(cluster, n3)
    has_no_quorum(cluster, n3, 2)
    cluster.start("n2")
    goes_on(n3, was, "all")


def test_nodes_added_and_removed(start):
    cluster = start(2)
    n1, n2 = cluster.nodes
    was = life(n2)
    n3 = cluster.node_class(cluster.instance, 3)
    cluster.nodes.append(n3)
    corosync.reload(cluster, [n1, n2])
    cluster.start("n3")
    assert names(n1) == names(n2) == ["n1", "n2", "n3"]
    was3 = life(n3)

    # One of three has no quorum, although it started as one of two.
    cluster.net_cut("n1")
    has_no_quorum(cluster, n1, 1)
    goes_on(n2, was, "two")
    goes_on(n3, was3, "three")
    assert "recovers" not in log_of(n1)

    # One of two has it again.
    cluster.kill("n1")
    cluster.net_heal("n1")
    cluster.start("n1")
    cluster.kill("n3")
    cluster.wait_members(["n1", "n2"], ["n1", "n2"], quorate=True)
    cluster.nodes.remove(n3)
    corosync.reload(cluster, [n1, n2])
    cluster.wait_until("n3 to leave the node list", lambda: names(n1) == names(n2) == ["n1", "n2"], 20)
    cluster.kill("n1")
    goes_on(n2, was, "alone")


def test_quorum_device(start):
    """One of two nodes goes on with the device's vote. The vote then goes and comes back within the same ring."""
    cluster = start(2, VOTEQUORUM | {"device": QDEVICE}, WithDevice)
    n2 = cluster.node("n2")
    was = life(n2)
    cluster.kill("n1")
    goes_on(n2, was, "alone")
    restart_lockd(cluster, n2)
    goes_on(n2, was, "restarted")
    kill_program(cluster.target, "qnetd")
    has_no_quorum(cluster, n2, 1)
    cluster.wait_until("the volume to have no quorum", lambda: volume(n2)["state"] == "no quorum", 20)
    with n2.popen(["timeout", "60", "mkdir", f"{MOUNT_POINT}/waits"]) as waiting:
        with pytest.raises(subprocess.TimeoutExpired):
            waiting.wait(1)
        cluster.start_qnetd()
    assert waiting.returncode == 0
    goes_on(n2, was, "again")


@pytest.mark.parametrize("options, kind", [
    pytest.param({"device": QDEVICE}, WithDevice, id="qdevice"),
    pytest.param({"auto_tie_breaker": 1, "auto_tie_breaker_node": "highest"}, Cluster, id="auto_tie_breaker")])
def test_even_split(start, options, kind):
    """Both halves reach the LUN. Only the one that corosync chooses fences."""
    cluster = start(2, VOTEQUORUM | options, kind)
    n1, n2 = cluster.nodes
    was = life(n2)
    cluster.net_cut("n1")
    has_no_quorum(cluster, n1, 1)
    goes_on(n2, was, "chosen")
    for node in cluster.nodes:
        restart_lockd(cluster, node)
    has_no_quorum(cluster, n1, 1)
    goes_on(n2, was, "restarted")
    assert "recovers" not in log_of(n1)
    with holder(n1):
        cluster.net_heal("n1")
        cluster.wait_until("n1 to find itself fenced", lambda: volume(n1).get("state") in csvfs.BAD_STATES, 30)
    goes_on(n2, was, "together")


def test_last_man_standing(start):
    cluster = start(4, VOTEQUORUM | {"last_man_standing": 1, "last_man_standing_window": 1000})
    n4 = cluster.node("n4")
    was = life(n4)
    cluster.kill("n1")
    cluster.wait_until("corosync to expect three votes", lambda: "Expected votes: 3" in votes(n4), 30)
    cluster.kill("n2")
    goes_on(n4, was, "half")
    restart_lockd(cluster, n4)
    goes_on(n4, was, "restarted")


def test_expected_votes_lowered_by_hand(start):
    cluster = start(3)
    n3 = cluster.node("n3")
    was = life(n3)
    cluster.kill("n1")
    cluster.kill("n2")
    has_no_quorum(cluster, n3, 1)
    n3.run(["corosync-quorumtool", "-e", "1"])
    goes_on(n3, was, "alone")
    restart_lockd(cluster, n3)
    goes_on(n3, was, "restarted")


def test_without_a_quorum_provider(start):
    """corosync then calls every ring quorate; csvlockd still needs a majority."""
    cluster = start(3, {}, WithoutProvider)
    n1, _, n3 = cluster.nodes
    was = life(n3)
    cluster.net_cut("n1")
    has_no_quorum(cluster, n1, 1)
    goes_on(n3, was, "majority")
    assert "recovers" not in log_of(n1)
