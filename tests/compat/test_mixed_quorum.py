# SPDX-License-Identifier: GPL-2.0-or-later
"""Quorum while old and new nodes are in one cluster. Release 0.1.0 counts votes itself; this version asks corosync."""
from harness.instance import MOUNT_POINT
from harness.wait import wait_until
from versions import NEW, V0_1

TIE_BREAKER = {"provider": "corosync_votequorum", "auto_tie_breaker": 1, "auto_tie_breaker_node": "highest"}


def write(node, name):
    """Makes a file whose content is its name; that needs new locks."""
    node.run(["dd", f"of={MOUNT_POINT}/{name}", "conv=fsync", "status=none"], input=name, timeout=60)


def quorate(node):
    return node.adm("status")["node"]["quorate"]


def test_new_node_wins_the_tie_and_the_old_one_returns(start_cluster):
    """The group changes from protocol 8 to 9 at the split, and back to 8 when the old node returns."""
    cluster = start_cluster(V0_1, NEW, quorum_options=TIE_BREAKER)
    old, new = cluster.nodes
    before = new.mount_identity()
    write(old, "before")
    cluster.net_cut(old.name)
    wait_until("the new node to recover the old one", lambda: new.volume()["recovery"], 60, 0.1)
    write(new, "alone")
    assert quorate(new)
    wait_until("the old node to lose quorum", lambda: not quorate(old), 60, 0.1)

    cluster.net_heal(old.name)
    wait_until("the old node to be fenced and to have quorum",
               lambda: old.volume().get("state") == "fenced" and quorate(old), 60, 0.1)
    old.adm("node", "rejoin")
    old.wait_online()
    write(old, "after")
    for node in cluster.nodes:
        assert [node.read(f"{MOUNT_POINT}/{name}") for name in ("before", "alone", "after")] == [
            "before", "alone", "after"]
    assert new.mount_identity() == before
    cluster.check_volume()
