# SPDX-License-Identifier: GPL-2.0-or-later
"""Faults of nodes, as the others and as the target see them."""
import subprocess

import pytest

from harness import faults, procs
from harness.wait import PATIENCE_S

ALL = ["n1", "n2", "n3"]
NOTICE_S = 10  # for corosync to notice a change

# Connects to the target and stays: what is left of it after a fault tells the fault's kind.
_CONNECT = "import socket, time; s = socket.create_connection(('%s', %d)); print('on', flush=True); time.sleep(600)"


def open_connection(cluster, name):
    """A TCP connection from a node to the target; returns the process that holds it."""
    child = cluster.node(name).popen(["/usr/bin/python3", "-c", _CONNECT % cluster.target.portal],
                                     stdout=subprocess.PIPE, text=True)
    assert child.stdout.readline() == "on\n"
    return child


def connections(cluster, name):
    """Connections from a node that the target holds for alive."""
    words = ["ss", "-Htn", "state", "established", "dst", cluster.node(name).address("stor")]
    return len(cluster.target.run(words).stdout.splitlines())


def test_kill_and_start(bare_cluster):
    node = bare_cluster.node("n1")
    child = node.popen(["sh", "-c", "echo on; exec sleep 600"], stdout=subprocess.PIPE, text=True)
    assert child.stdout.readline() == "on\n"
    bare_cluster.kill("n1")
    assert child.wait(PATIENCE_S) == -9
    assert not node.up and not node.pids()
    bare_cluster.wait_members(["n2", "n3"], ["n2", "n3"], NOTICE_S, quorate=True)
    bare_cluster.start("n1")
    bare_cluster.wait_members(ALL, ALL, NOTICE_S, quorate=True)


def test_kill_drops_mounts(bare_cluster):
    node = bare_cluster.node("n1")
    holder = node.pid_of("holder")
    namespace = procs.namespace_id(f"/proc/{holder}/ns/mnt")
    node.run(["mount", "-t", "tmpfs", "tmpfs", node.mount_point])
    assert node.mounted(node.mount_point)
    bare_cluster.kill("n1")
    assert not procs.in_namespaces([namespace])
    bare_cluster.start("n1")
    assert not node.mounted(node.mount_point)


def test_kill_closes_connections_poweroff_does_not(bare_cluster):
    child = open_connection(bare_cluster, "n1")
    assert connections(bare_cluster, "n1") == 1
    bare_cluster.kill("n1")
    child.wait(PATIENCE_S)
    bare_cluster.wait_until("the target to see the connection end",
                            lambda: connections(bare_cluster, "n1") == 0, 5)
    child = open_connection(bare_cluster, "n2")
    bare_cluster.poweroff("n2")
    child.wait(PATIENCE_S)
    assert connections(bare_cluster, "n2") == 1
    bare_cluster.start("n2")
    assert connections(bare_cluster, "n2") == 1


def test_freeze_and_thaw(bare_cluster):
    node = bare_cluster.node("n2")
    bare_cluster.freeze("n2")
    assert node.frozen
    assert {procs.state_of(pid) for pid in node.pids()} <= procs.STOPPED
    bare_cluster.wait_members(["n1", "n3"], ["n1", "n3"], NOTICE_S, quorate=True)
    bare_cluster.thaw("n2")
    assert not node.frozen
    bare_cluster.wait_members(ALL, ALL, NOTICE_S, quorate=True)


def test_net_cut_and_heal(bare_cluster):
    bare_cluster.net_cut("n3")
    bare_cluster.wait_members(["n1", "n2"], ["n1", "n2"], NOTICE_S, quorate=True)
    bare_cluster.wait_members(["n3"], ["n3"], NOTICE_S, quorate=False)
    bare_cluster.net_heal("n3")
    bare_cluster.wait_members(ALL, ALL, NOTICE_S, quorate=True)


def test_start_behind_a_cut(bare_cluster):
    """A node that starts with its cable out comes up alone, without quorum."""
    bare_cluster.kill("n3")
    bare_cluster.net_cut("n3")
    bare_cluster.start("n3")
    bare_cluster.wait_members(["n3"], ["n3"], NOTICE_S, quorate=False)


def hears(cluster, listener, sender, net="clus", size=100, count=1):
    """How many of these datagrams arrive. The neighbours are static, because ARP needs both directions."""
    to, source = cluster.target if listener == "tgt" else cluster.node(listener), cluster.node(sender)
    host = cluster.target.portal[0] if listener == "tgt" else to.address(net)
    mac = to.run(["ip", "-brief", "link", "show", f"{net}0"]).stdout.split()[2]
    source.run(["ip", "neigh", "replace", host, "lladdr", mac, "dev", f"{net}0", "nud", "reachable"])

    def arrived():
        return int(to.run(["nstat", "-asz", "UdpNoPorts"]).stdout.split()[2])

    before = arrived()
    source.run(["bash", "-c", f"for i in {{1..{count}}}; do printf %{size}s >/dev/udp/{host}/9; done"])
    return arrived() - before


@pytest.mark.parametrize("fault, nodes, lost", [
    (faults.mute, ["n1"], {("n2", "n1"), ("n3", "n1")}),
    (faults.deafen, ["n1"], {("n1", "n2")}),
    (faults.separate, ["n1", "n2"], {("n1", "n2"), ("n2", "n1")})], ids=["mute", "deafen", "separate"])
def test_a_cut_drops_only_its_direction(bare_cluster, fault, nodes, lost):
    ways = [("n1", "n2"), ("n2", "n1"), ("n3", "n1")]
    fault(bare_cluster, *nodes)
    assert {way for way in ways if not hears(bare_cluster, *way)} == lost
    faults.end(bare_cluster)
    assert all(hears(bare_cluster, *way) for way in lost)


def test_lossy_link_and_large_frames(bare_cluster):
    faults.lose_frames(bare_cluster, "n1")
    faults.drop_large_frames(bare_cluster, "n1")
    assert 100 < hears(bare_cluster, "n2", "n1", count=200) < 200
    assert [hears(bare_cluster, "tgt", "n1", "stor", size) for size in (600, 1010)] == [1, 0]
    bare_cluster.heal()
    assert hears(bare_cluster, "tgt", "n1", "stor", 1010)
