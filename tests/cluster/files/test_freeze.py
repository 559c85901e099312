# SPDX-License-Identifier: GPL-2.0-or-later
"""The whole volume frozen from one node: all others stand still, and go on whatever becomes of that node."""
import errno
import hashlib
import json
import os
import subprocess

import pytest

from agents import Agent, Recorder
from commands import adm, refused, volume
from daemons import kill_program, pid_of, stop_pids
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, VOLUME
from records import RECORDS, SIZE, SLOTS
from takeover import TAKE_OVER_S

STILL_S = 1.5  # what still goes on after so long was not stopped


@pytest.fixture(name="writers")
def _writers(cluster, place):
    """On n1 one recorder into new files, on n2 one into an image and one into new files."""
    first, second = cluster.node("n1"), cluster.node("n2")
    second.run(["mkdir", f"{place}/a", f"{place}/b"])
    second.run(["fallocate", "-l", str(SIZE * SLOTS), f"{place}/disk.img"])
    with Recorder(first, "files", f"{place}/a") as a, Recorder(second, "files", f"{place}/b") as b, \
            Recorder(second, "image", f"{place}/disk.img") as image:
        for recorder in (a, b, image):
            recorder.wait_more(RECORDS)
        yield a, b, image


def freeze(cluster, name="n1", seconds=600):
    """A freeze of the whole volume."""
    return adm(cluster.node(name), "volume", "freeze", VOLUME, "--timeout", str(seconds))


def thaw(cluster, name="n1"):
    return adm(cluster.node(name), "volume", "thaw", VOLUME)


def stand_still(writers):
    """None of them has a record acknowledged. A writer may be late in telling of one from before the freeze."""
    for _ in range(3):
        before = [w.lines for w in writers]
        writers[0].thread.join(STILL_S)
        if [w.lines for w in writers] == before:
            return True
    return False


def go_on(writers, seconds=30):
    for recorder in writers:
        recorder.wait_more(RECORDS, seconds)


def nothing_missing(cluster, place, writers):
    """Whatever was acknowledged is there, seen from a third node."""
    last = [w.acked() for w in writers]
    with Agent(cluster.node("n3"), seconds=60) as agent:
        assert agent.lost("files", f"{place}/a", last[0]) == []
        assert agent.lost("files", f"{place}/b", last[1]) == []
        assert agent.lost("image", f"{place}/disk.img", last[2]) == []


def snapshot(cluster, tmp_path):
    """A copy of the LUN as an array makes it; nothing is in its journals, and nothing is wrong with it."""
    copy = tmp_path / "snapshot.img"
    subprocess.run(["cp", "--sparse=always", cluster.target.backing_file(1), copy], check=True)
    done = subprocess.run([BIN / "csvadm", "--json", "volume", "new-uuid", copy], check=True, capture_output=True)
    assert json.loads(done.stdout)["replayed"] == 0
    done = subprocess.run([BIN / "csvadm", "check", copy], check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def digest(cluster):
    """Of what lies on the LUN, holes left out."""
    total = hashlib.sha256()
    with open(cluster.target.backing_file(1), "rb", buffering=0) as file:
        position = 0
        while True:
            try:
                position = os.lseek(file.fileno(), position, os.SEEK_DATA)
            except OSError as error:
                assert error.errno == errno.ENXIO
                return total.hexdigest()
            end = os.lseek(file.fileno(), position, os.SEEK_HOLE)
            while position < end:
                part = os.pread(file.fileno(), min(end - position, 1 << 20), position)
                total.update(position.to_bytes(8, "little") + part)
                position += len(part)


def test_all_stand_still(cluster, place, writers, tmp_path):
    done = freeze(cluster, seconds=600)
    print(f"frozen: {done}")
    assert stand_still(writers)
    before = digest(cluster)
    here, there = volume(cluster.node("n1")), volume(cluster.node("n2"))
    assert here["state"] == there["state"] == "frozen" and here["since"]
    assert "by this node" in here["reason"] and "node n1 " in there["reason"]
    info = adm(cluster.node("n3"), "volume", "info", VOLUME)
    assert info["state"] == "frozen" and "node n1 " in info["reason"] and info["since"]
    snapshot(cluster, tmp_path)
    with Agent(cluster.node("n3")) as reader:
        assert sorted(reader.call("listdir", f"{place}")) == ["a", "b", "disk.img"]  # reading goes on
    refused(cluster.node("n2"), 4, "volume", "thaw", VOLUME, parts=["this node has not frozen"])
    assert digest(cluster) == before
    assert thaw(cluster)["frozen_ms"] > STILL_S * 1000
    go_on(writers)
    for name in ("n1", "n2", "n3"):
        cluster.wait_until(f"{name} to be online", lambda n=name: volume(cluster.node(n))["state"] == "online", 10)
    nothing_missing(cluster, place, writers)


def test_time_is_up(cluster, place, writers):
    freeze(cluster, seconds=2)
    go_on(writers)
    refused(cluster.node("n1"), 6, "volume", "thaw", VOLUME, parts=["ended by itself", "time was over", "not to be trusted"])
    nothing_missing(cluster, place, writers)


def test_frozen_again_and_again(cluster, place, writers):
    """From any node, also from two at the same time: one after the other."""
    for turn in range(6):
        name = f"n{turn % 3 + 1}"
        freeze(cluster, name)
        thaw(cluster, name)
    go_on(writers)
    nothing_missing(cluster, place, writers)


def test_freezer_killed(cluster, place, writers):
    freeze(cluster, seconds=600)
    cluster.kill("n1")
    go_on(writers[1:], TAKE_OVER_S)
    cluster.start("n1")
    nothing_missing(cluster, place, writers)


def test_csvfs_of_the_freezer_killed(cluster, place, writers):
    freeze(cluster, seconds=600)
    kill_program(cluster.node("n1"), "csvfs")
    go_on(writers[1:], TAKE_OVER_S)
    cluster.wait_until("n1 to mount again", lambda: volume(cluster.node("n1")).get("state") == "online", 60)
    refused(cluster.node("n1"), 4, "volume", "thaw", VOLUME)
    nothing_missing(cluster, place, writers)


def test_another_node_dies(cluster, place, writers):
    """Its recovery writes to the LUN: the freeze is over, who thaws is told, and nothing waits for it."""
    freeze(cluster, seconds=600)
    cluster.kill("n3")
    go_on(writers, TAKE_OVER_S)
    refused(cluster.node("n1"), 6, "volume", "thaw", VOLUME, parts=["a node has been lost"])
    cluster.start("n3")
    nothing_missing(cluster, place, writers)


def test_all_die_while_frozen(cluster, place, writers):
    """Whoever mounts first recovers the node that has the volume for itself, and is not kept out by it."""
    freeze(cluster, seconds=600)
    for name in ("n1", "n2", "n3"):
        cluster.kill(name)
    for name in ("n1", "n2", "n3"):
        node = cluster.node(name)
        cluster.power_on([node])
    csvfs.mount(cluster.node("n2"), cluster.lun)
    csvfs.wait_online(cluster.node("n2"))
    cluster.start("n1")
    cluster.start("n3")
    nothing_missing(cluster, place, writers)


def test_mount_and_unmount_wait(cluster, place, writers):
    node = cluster.node("n3")
    node.run([BIN / "csvadm", "umount", MOUNT_POINT])
    freeze(cluster)
    before = digest(cluster)
    mounts = node.popen([BIN / "csvadm", "mount", cluster.lun, MOUNT_POINT, "-o", csvfs.mount_options(node)],
                        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    with pytest.raises(subprocess.TimeoutExpired):
        mounts.wait(STILL_S)
    assert digest(cluster) == before
    thaw(cluster)
    assert mounts.wait(60) == 0
    freeze(cluster)
    leaves = node.popen([BIN / "csvadm", "umount", MOUNT_POINT], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                        stderr=subprocess.DEVNULL)
    with pytest.raises(subprocess.TimeoutExpired):
        leaves.wait(STILL_S)
    thaw(cluster)
    assert leaves.wait(60) == 0
    go_on(writers)
    cluster.start("n3")
    nothing_missing(cluster, place, writers)


def test_unmount_without_csvlockd(cluster, place):
    """There is nothing to wait for, as long as nobody has frozen the volume: it is left cleanly."""
    node = cluster.node("n3")
    with Agent(node) as agent:
        agent.call("mkdir", f"{place}/d")
    kill_program(node, "csvlockd")
    log = node.dir / "csvfs.log"
    cluster.wait_until("csvfs to notice", lambda: "csvlockd is lost" in log.read_text(encoding="utf-8")[-400:], 10)
    node.run([BIN / "csvadm", "--timeout", "20", "umount", MOUNT_POINT], timeout=30, check=False)
    end = log.read_text(encoding="utf-8")[-300:]
    assert "unmounted" in end and "not cleanly" not in end


def test_one_does_not_stop(cluster, place, writers):
    """A csvfs that does not answer: the freeze is not reached, and the others go on."""
    stop_pids(cluster.node("n3"), [pid_of(cluster.node("n3"), "csvfs")])
    refused(cluster.node("n1"), 6, "volume", "freeze", VOLUME, parts=["not every node has stopped"])
    go_on(writers[:2])
    cluster.thaw("n3")
    freeze(cluster)
    thaw(cluster)
    nothing_missing(cluster, place, writers)


def test_csvlockd_of_the_freezer_restarts(cluster, place, writers):
    """It declares what it has: the volume stays frozen."""
    node = cluster.node("n1")
    freeze(cluster, seconds=600)
    kill_program(node, "csvlockd")
    csvfs.begin_lockd(node)
    csvfs.wait_lockd(node)
    assert stand_still(writers)
    cluster.wait_until("n1 to be back", lambda: volume(node).get("state") == "frozen", 30)
    assert stand_still(writers)
    thaw(cluster)
    go_on(writers)
    nothing_missing(cluster, place, writers)
