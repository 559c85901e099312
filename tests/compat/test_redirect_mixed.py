# SPDX-License-Identifier: GPL-2.0-or-later
"""A lost path beside nodes of release 0.1.0, which neither offer nor use a relay."""
from agents import Agent
from harness.instance import MOUNT_POINT
from harness.wait import wait_until
from versions import NEW, V0_1

WAIT_S = 60


def waiting_for(node, reason):
    def told():
        return [wait for wait in node.adm("status")["waiting_for"] if reason in wait["reason"]]

    wait, = wait_until(f"{node.name} to say whom it waits for", told, WAIT_S, 0.2)
    line = f"is waiting for node {wait['node']}: {wait['reason']}; {wait['advice']}"
    wait_until("the log to say so", lambda: line in (node.dir / "csvlockd.log").read_text(encoding="utf-8"), WAIT_S)
    return wait["node"]


def test_lost_paths(start_cluster):
    cluster = start_cluster(NEW, V0_1, NEW)
    first, old, last = cluster.nodes
    before = [node.mount_identity() for node in cluster.nodes]
    first.run(["mkdir", f"{MOUNT_POINT}/new", f"{MOUNT_POINT}/old"])
    with Agent(old, seconds=WAIT_S) as writer, Agent(last, seconds=WAIT_S) as reader:
        # A new node is redirected through the other new one, and the old one reads what it writes.
        cluster.lun_cut("n1")
        first.run(["sh", "-c", 'echo relayed >"$0"', f"{MOUNT_POINT}/new/file"], timeout=WAIT_S)
        assert (first.volume()["state"], first.volume()["redirected_through"]) == ("redirected", "n3")
        assert old.read(f"{MOUNT_POINT}/new/file") == "relayed\n"
        cluster.lun_heal("n1")
        first.wait_online()

        # An old node only pauses. It cannot write out its change, so it keeps the directory's lock.
        writer.call("mkdir", f"{MOUNT_POINT}/old/child")
        cluster.lun_cut("n2")
        reader.begin("call", "listdir", f"{MOUNT_POINT}/old")
        assert waiting_for(last, "keeps a lock") == "n2"
        cluster.lun_heal("n2")
        assert reader.finish() == ["child"]
    old.wait_online()
    assert [node.mount_identity() for node in cluster.nodes] == before
