# SPDX-License-Identifier: GPL-2.0-or-later
"""Nodes of release 0.1.0 and new nodes in one cluster, and old and new daemons on one node."""
import errno
import json

import pytest

import records
from agents import Agent, Recorder, errno_of
from harness.instance import MOUNT_POINT, VOLUME
from harness.wait import wait_until
from metrics import Metrics
from sharing import CREATE, FILE, IMAGE, assert_excluded, take_lease_and_locks
from versions import NEW, V0_1, InstalledNode, both_orders

RECORDS = records.RECORDS * InstalledNode.slowness  # Recorder.wait_more() divides by it
both_ways = pytest.mark.parametrize("first, second", both_orders(V0_1), ids=str)


@both_ways
def test_nodes_share_a_volume(start_cluster, first, second):
    cluster = start_cluster(first, second)
    n1, n2 = cluster.nodes
    with Agent(n1) as holder, Agent(n2) as other:
        take_lease_and_locks(holder)
        assert_excluded(other)
        other.open("file", FILE, "O_RDWR")
        for turn in range(10):
            writer, reader = (holder, other) if turn % 2 else (other, holder)
            writer.pwrite("file", f"turn {turn}", 0)
            assert reader.pread("file", 6, 0) == f"turn {turn}"
        for agent in (holder, other):  # the new node asks for turns, which the old one must respect
            agent.open("counter", f"{MOUNT_POINT}/counter", CREATE)
            agent.lock_and_unlock("counter", 5)
        for agent in (holder, other):
            agent.begin("count_under_lock", "counter", 10)
        assert [holder.finish(), other.finish(), holder.sum("counter", 1)] == [None, None, 20]
        other.begin("posix_wait", "file", "w", 10, 10)
        holder.posix_lock("file", "u", 10, 10)
        other.finish()
        n2.run(["rm", FILE])
        assert holder.pread("file", 6, 0) == "turn 9"
    n1.adm("volume", "freeze", VOLUME)
    wait_until("n2 to report the freeze", lambda: n2.volume()["state"] == "frozen", 60)
    n1.adm("volume", "thaw", VOLUME)
    slots = n1.adm("volume", "slots", VOLUME, "--add", "1")["slots"]
    n1.adm("volume", "label", VOLUME, "renamed")
    n2.run(["touch", FILE])
    assert len(n2.adm("volume", "info", cluster.lun)["slots"]) == slots
    wait_until("n2 to learn the new name", lambda: n2.adm("status")["volumes"][0]["name"] == "renamed", 60)
    cluster.check_volume()


@both_ways
def test_runs_of_creates_and_unlinks(start_cluster, first, second):
    """A file that is open on one node survives its unlink on the other, also amid locks that were taken ahead."""
    cluster = start_cluster(first, second)
    n1, n2 = cluster.nodes
    n1.run(["sh", "-ec", 'for i in $(seq 80); do echo $i >"$0$i"; done', FILE])
    with Agent(n1) as holder:
        holder.open("file", f"{FILE}80", "O_RDONLY")
        n2.run(["sh", "-ec", 'rm "$0"*; for i in $(seq 80); do echo new >"$0$i"; done', FILE])
        assert holder.pread("file", 10, 0) == "80\n"
    assert n1.run(["sh", "-c", 'cat "$0"*', FILE]).stdout == "new\n" * 80
    cluster.check_volume()


@both_ways
def test_survivor_recovers_the_other_version(start_cluster, first, second):
    cluster = start_cluster(first, second)
    victim, survivor = cluster.nodes
    victim.run(["mkdir", f"{MOUNT_POINT}/files"])
    victim.run(["truncate", "-s", str(records.SIZE * records.SLOTS), IMAGE])
    with Recorder(victim, "image", IMAGE) as image, Recorder(victim, "files", f"{MOUNT_POINT}/files") as files:
        image.wait_more(RECORDS)
        files.wait_more(RECORDS)
        cluster.kill(victim.name)
        last_image, last_file = image.acked(), files.acked()
    wait_until("the recovery", lambda: survivor.volume()["recovery"], 60, 0.1)
    with Agent(survivor) as reader:
        assert reader.lost("image", IMAGE, last_image) == []
        assert reader.lost("files", f"{MOUNT_POINT}/files", last_file) == []
        take_lease_and_locks(reader)
        cluster.start(victim.name)  # it receives the lock state from the other version
        with Agent(victim) as other:
            assert_excluded(other)
    cluster.check_volume()


@both_ways
def test_csvfs_reattaches_to_the_other_csvlockd(start_cluster, first, second):
    """The mount keeps its slot, leases and locks, and no write fails."""
    cluster = start_cluster(first, first)
    n1, n2 = cluster.nodes
    n1.run(["mkdir", f"{MOUNT_POINT}/files"])
    with Agent(n1) as holder, Agent(n2) as other, Recorder(n1, "files", f"{MOUNT_POINT}/files") as files:
        take_lease_and_locks(holder)
        for node in cluster.nodes:
            node.install(second)
            node.restart_lockd()
            assert node.runs("csvfs") == first
            files.wait_more(RECORDS)
            assert_excluded(other)
            holder.pwrite("image", "still leased", 0)
            holder.fsync("image")
        assert other.lost("files", f"{MOUNT_POINT}/files", files.acked()) == []
    assert [node.volume()["recovery"] for node in cluster.nodes] == [None, None]
    cluster.check_volume()


@both_ways
def test_top_and_metrics_report_what_the_daemons_know(start_cluster, first, second):
    """This version's csvadm, with a csvfs of `first` and a csvlockd of `second`."""
    cluster = start_cluster(first, first)
    node, csvadm = cluster.nodes[0], NEW.bin / "csvadm"
    with Agent(node, vm="web1") as vm:
        vm.open("image", IMAGE, CREATE)
        vm.pwrite("image", "leased", 0)
        node.install(second)
        node.restart_lockd()
        metrics = Metrics(node.run([csvadm, "metrics"]).stdout, mountpoint=MOUNT_POINT)
        report = json.loads(node.run([csvadm, "top", "--json"]).stdout)
    assert metrics.state() == "online" and 0 < metrics("csvfs_volume_free_bytes") < metrics("csvfs_volume_size_bytes")
    assert metrics("csvfs_volume_statistics_available") == (first == NEW)
    assert metrics("csvfs_disk_io_bytes_total", op="write", vm="web1") == (6 if first == NEW else None)
    assert metrics("csvfs_migration_blackout_seconds_count") == (0 if second == NEW else None)
    disk, = report["disks"]
    assert (disk["path"], disk["write_iops"]) == ("disk.img", 0 if first == NEW else None)
    assert report["volumes"][0]["write_iops"] == 0


def test_views_stay_away_from_an_old_node(start_cluster):
    """An old node would give the guest the container's bytes. Those of a fixed VHD are the disk's, so it may move."""
    new, old = start_cluster(NEW, V0_1).nodes
    for name, kind, outcome in (("fixed.vhd", "fixed", "moved"), ("dynamic.vhdx", "dynamic", "kept")):
        path = f"{MOUNT_POINT}/{name}"
        new.adm("vhd", "create", path, "--size", "4M", "--type", kind)
        with Agent(new, vm=kind) as source:
            source.open("disk", f"{path}@raw", "O_RDWR")
            source.pwrite("disk", "guest", 0)
            new.run(["csv-handoff", "prepare", "--vm", kind, "--to", old.name], check=False)
            new.run(["csv-handoff", "commit", "--vm", kind], check=False)
            handoff = new.adm("handoff", "status")["handoffs"][-1]
            assert (handoff["vm"], handoff["outcome"]) == (kind, outcome)
            assert errno_of(source.pwrite, "disk", "again", 0) == (errno.ESTALE if outcome == "moved" else 0)
    assert "upgrade csvfs there" in handoff["reason"]
