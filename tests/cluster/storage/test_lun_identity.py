# SPDX-License-Identifier: GPL-2.0-or-later
"""The array gives the volume's address to another LUN, or the host gets another name."""
import contextlib
import subprocess

import pytest

from agents import Agent
from commands import adm, findings, refused, volume
from daemons import crash, kill_program
from harness import csvfs, faults
from harness.instance import BIN, MOUNT_POINT

BUSY, NOT_FOUND, FOREIGN = 3, 4, 9
WAIT_S = 60


def present(cluster, file, serial):
    """The sessions stay up, and hear of no change. tgt refuses to delete a LUN that has a command under way."""
    target, lun = cluster.target, ["--mode", "logicalunit", "--tid", "1", "--lun", "1"]
    cluster.wait_until("the LUN to be unmapped",
                       lambda: target.tgtadm(["--op", "delete", *lun], check=False).returncode == 0, WAIT_S)
    target.tgtadm(["--op", "new", *lun, "-b", file])
    target.tgtadm(["--op", "update", *lun, "--params", f"thin_provisioning=1,scsi_sn={serial}"])


@contextlib.contextmanager
def other_lun(cluster, file, serial):
    present(cluster, file, serial)
    try:
        yield
    finally:
        present(cluster, cluster.target.backing_file(1), cluster.target.serial(1))


@pytest.fixture
def snapshot(cluster):
    """Takes a snapshot, and returns its file."""
    file = cluster.target.dir / "snapshot"

    def take():
        subprocess.run(["cp", "--sparse=always", cluster.target.backing_file(1), file], check=True)
        return file

    yield take
    file.unlink(missing_ok=True)


def wait_for_refusal(cluster, node):
    cluster.wait_until("the pause", lambda: "another LUN answers" in (volume(node)["reason"] or ""), WAIT_S)
    assert volume(node)["state"] == "paused"


# Safety rules: F9
@pytest.mark.parametrize("kind", ["snapshot", "empty-with-the-same-serial"])
def test_writes_wait_for_the_right_lun(cluster, place, snapshot, kind):
    one, lives = cluster.node("n1"), [volume(node)["incarnation"] for node in cluster.nodes]
    with Agent(one, seconds=WAIT_S) as agent:
        agent.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
        agent.pwrite("disk", "old." * 1024, 0)
        agent.fsync("disk")
        other = snapshot() if kind == "snapshot" else cluster.target.backing_file(2)
        changed = other.stat().st_mtime_ns
        agent.pwrite("disk", "old." * 1024, 0)  # The node is idle only while the LUN is swapped.
        with other_lun(cluster, other, "copy" if kind == "snapshot" else cluster.target.serial(1)):
            agent.begin("pwrite", "disk", "new." * 1024, 0)
            wait_for_refusal(cluster, one)
            if kind == "snapshot":  # The successor must not take the snapshot either.
                crash(one)
                cluster.wait_until("the restart to wait", lambda: "the restart waits for the LUN: another LUN"
                                   in (one.dir / "csvfs.log").read_text(), WAIT_S)
        agent.finish()
        agent.fsync("disk")
    assert other.stat().st_mtime_ns == changed
    for node in cluster.nodes:
        assert node.run(["head", "-c", "8", f"{place}/disk.img"]).stdout == "new.new."
        csvfs.wait_online(node)
    assert [volume(node)["incarnation"] for node in cluster.nodes] == lives


# Safety rules: F9
def test_write_that_is_delayed_behind_the_check_is_not_lost(cluster, place, snapshot):
    """The small check passes. The write arrives after the swap, so the snapshot answers it."""
    one = cluster.node("n1")

    def is_sent():
        return any(int(line.split()[1]) >= 4096 for line in one.run(
            ["ss", "-Htn", "state", "established", "dport = 3260"]).stdout.splitlines())

    with Agent(one, seconds=WAIT_S) as agent:
        agent.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT|O_DIRECT|O_DSYNC")
        agent.pwrite("disk", "old." * 1024, 0)
        agent.fsync("disk")
        one.run(["sync", "-f", place])
        other = snapshot()
        faults.drop_large_frames(cluster, "n1")
        agent.begin("pwrite", "disk", "new." * 1024, 0)
        cluster.wait_until("the write to leave csvfs", is_sent, WAIT_S)
        with other_lun(cluster, other, "copy"):
            faults.end(cluster)
            wait_for_refusal(cluster, one)
        agent.finish()
        agent.fsync("disk")
    for node in cluster.nodes:
        assert node.run(["head", "-c", "8", f"{place}/disk.img"]).stdout == "new.new."
        csvfs.wait_online(node)


def test_line_of_fstab_means_one_lun(cluster, snapshot):
    one, two, _ = cluster.nodes
    mount = ["mount", cluster.lun, MOUNT_POINT, "-o", csvfs.mount_options(one)]
    refused(one, NOT_FOUND, "volume", "accept", MOUNT_POINT, parts=["no csvfs line"])
    adm(one, "volume", "add", cluster.lun, MOUNT_POINT)
    two.run(["sh", "-c", f"echo '{cluster.lun} {MOUNT_POINT}/ csvfs _netdev 0 0 # by hand' >>/etc/fstab"])
    adm(two, "node", "reload")  # as after an upgrade
    for node in cluster.nodes:
        adm(node, "umount", MOUNT_POINT)
    adm(one, "format", cluster.instance.lun_url(2), "--name", "test", "--slots", "2", "--journal", "8M")
    with other_lun(cluster, cluster.target.backing_file(2), cluster.target.serial(1)):
        refused(one, FOREIGN, *mount, parts=["another volume (test)", f"csvadm volume accept {MOUNT_POINT}"])
    with other_lun(cluster, snapshot(), "copy"):
        for node in (one, two):
            refused(node, FOREIGN, *mount, parts=["may be a snapshot", "copy"])
        refused(one, FOREIGN, "volume", "add", cluster.lun, MOUNT_POINT)
        respelled = f"{cluster.lun.removesuffix('/1')}/01"
        two.run(["sh", "-c", f"sed 's|{cluster.lun}|{respelled}|' /etc/fstab >/run/fstab; cat /run/fstab >/etc/fstab"])
        refused(two, FOREIGN, "mount", respelled, *mount[2:], parts=["may be a snapshot"])
        assert adm(one, "volume", "accept", MOUNT_POINT)["changed"]
        assert not adm(one, "volume", "accept", MOUNT_POINT)["changed"]
        adm(one, *mount)
        adm(one, "volume", "remove", MOUNT_POINT)
    assert not list((one.dir / "lib" / "mounts").iterdir())
    csvfs.mount(two, respelled)
    adm(two, "volume", "remove", MOUNT_POINT)
    cluster.target.erase(2)


def test_initiator_name_outlasts_other_names(cluster):
    one, two, _ = cluster.nodes
    name, chosen = cluster.initiator(two), two.dir / "etc" / "initiatorname"

    def logged_in():
        return cluster.target.tgtadm(["--op", "show", "--mode", "target"]).stdout.count(f"Initiator: {name}")

    two.run(["hostname", "renamed.example.org"])
    try:
        assert name in findings(two)["initiator"]["message"]
        assert "initiator-shared" not in findings(one)
        chosen.write_text(cluster.initiator(one))
        assert "node n2 has the same" in findings(one)["initiator-shared"]["message"]
        crash(two)
        csvfs.wait_online(two)
        adm(two, "node", "reload", MOUNT_POINT)
        cluster.wait_until("one session under the old name", lambda: logged_in() == 1, WAIT_S)
    finally:
        chosen.unlink(missing_ok=True)
        two.run(["hostname", two.name])


def test_restored_snapshot_is_mounted(cluster, place, snapshot):
    """csvlockd has kept running, and knows later mounts of each slot than the LUN does."""
    one = cluster.node("n1")
    one.run(["dd", f"of={place}/file", "conv=fsync"], input="then")
    older = snapshot()
    one.run(["dd", f"of={place}/file", "conv=fsync"], input="now")
    for node in cluster.nodes:
        for _ in range(3):
            adm(node, "umount", MOUNT_POINT)
            csvfs.mount(node, cluster.lun)
    for node in cluster.nodes:
        adm(node, "umount", MOUNT_POINT)
    subprocess.run(["cp", "--sparse=always", older, cluster.target.backing_file(1)], check=True)
    for node in cluster.nodes:
        csvfs.mount(node, cluster.lun)
        assert node.run(["cat", f"{place}/file"]).stdout == "then"
    assert adm(one, "check", "--online", MOUNT_POINT)["clean"]


def test_snapshot_is_restored_under_failed_mounts(cluster, place, snapshot):
    """csvlockd still wants to recover mounts that the restored LUN has never seen."""
    one = cluster.node("n1")
    one.run(["dd", f"of={place}/file", "conv=fsync"], input="then")
    older = snapshot()
    one.run(["dd", f"of={place}/file", "conv=fsync"], input="now")
    for node in cluster.nodes:
        adm(node, "umount", MOUNT_POINT)
        csvfs.mount(node, cluster.lun)
    cluster.target.stop()
    for node in cluster.nodes:
        kill_program(node, "csvfs")
        node.run([BIN / "csvadm", "umount", MOUNT_POINT], check=False)
    subprocess.run(["cp", "--sparse=always", older, cluster.target.backing_file(1)], check=True)
    cluster.target.start()
    for node in cluster.nodes:
        csvfs.mount(node, cluster.lun)
        assert node.run(["cat", f"{place}/file"]).stdout == "then"
    assert adm(one, "check", "--online", MOUNT_POINT)["clean"]


def test_snapshot_with_the_same_name_stays_out(cluster, snapshot):
    """tgt derives a LUN's name from its number, so only the serial number differs."""
    one, two, _ = cluster.nodes
    life = volume(one)["incarnation"]
    adm(two, "umount", MOUNT_POINT)
    with other_lun(cluster, snapshot(), "copy"):
        refused(two, BUSY, "mount", cluster.lun, MOUNT_POINT, "-o", csvfs.mount_options(two), parts=["is a copy"])
    csvfs.mount(two, cluster.lun)
    csvfs.wait_online(one)
    assert volume(one)["incarnation"] == life
