# SPDX-License-Identifier: GPL-2.0-or-later
"""J4 through the mount, with default settings: a target that restarts or a path that is cut costs time, not data.

tgtd has no cache of its own to lose, so these tests undo unflushed writes in its backing file while it is stopped.
The last tests also undo flushed writes, which the nodes must notice (J9).
"""
import errno
import os
import subprocess
import time
import uuid

import pytest

import records
from agents import Agent, Recorder
from commands import adm, refused, volume
from daemons import crash, kill_program, pids_at, server_at
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, VOLUME

BLOCK = 4096
MIB = 1 << 20
SECONDS = 90
CACHING_PAGE = "mode_page=8:0:18:{}:0:0xff:0xff:0:0:0xff:0xff:0xff:0xff:0x80:0x14:0:0:0:0:0:0"


def unique_block():
    return uuid.uuid4().hex * (BLOCK // 32)


def data_chunks(fd):
    """The parts of a sparse file that are not holes."""
    at = 0
    while True:
        try:
            at = os.lseek(fd, at, os.SEEK_DATA)
        except OSError as error:
            assert error.errno == errno.ENXIO
            return
        chunk = os.pread(fd, min(os.lseek(fd, at, os.SEEK_HOLE) - at, 8 * MIB), at)
        yield at, chunk
        at += len(chunk)


def undo(cluster, text):
    """Puts another file's bytes where this block is on the LUN."""
    with open(cluster.target.backing_file(1), "r+b", buffering=0) as lun:
        places = [at + found for at, chunk in data_chunks(lun.fileno()) if (found := chunk.find(text.encode())) >= 0]
        assert len(places) == 1
        os.pwrite(lun.fileno(), b"PREVIOUS" * (BLOCK // 8), places[0])
        os.fsync(lun.fileno())


def wait_until_idle(cluster, node):
    """The node's count of flushes, once it is steady.  Work left from earlier tests would flush in every attempt."""
    counts = []

    def steady():
        counts.append(volume(node)["counters"]["flushes"])
        return counts[-5:] == counts[-1:] * 5
    cluster.wait_until(f"{node.name} to stop flushing", steady, SECONDS, every=0.5)
    return counts[-1]


def write_and_lose(cluster, agent, busy_path, offsets, meanwhile):
    """Writes a block at each offset of "disk", and restarts the target without them.  False: a flush came first."""
    flushes = wait_until_idle(cluster, agent.node)
    blocks = {offset: unique_block() for offset in offsets}
    with Agent(agent.node, seconds=SECONDS) as neighbour:  # csvfs flushes a volume that goes idle
        neighbour.open("busy", busy_path, "O_RDWR")
        neighbour.write_behind("busy", ["x" * BLOCK] * 2, True)
        for offset, text in blocks.items():
            agent.pwrite("disk", text, offset)
        cluster.target.stop()
        unflushed = volume(agent.node)["counters"]["flushes"] == flushes
        if unflushed:
            for text in blocks.values():
                undo(cluster, text)
        meanwhile(agent.node)
        cluster.target.start()
    return unflushed and blocks


def log_of(node):
    return (node.dir / "csvfs.log").read_text()


@pytest.fixture(name="guest")
def _guest(cluster, place):
    """A process on n1 with an image: its first MiB is written, the next seven are preallocated."""
    with Agent(cluster.node("n1"), seconds=SECONDS) as agent:
        agent.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
        agent.fallocate("disk", 0, 8 * MIB)
        agent.fill("disk", MIB)
        yield agent


def check_from_n2(cluster, path, blocks):
    with Agent(cluster.node("n2"), seconds=SECONDS) as reader:
        reader.open("disk", path, "O_RDONLY")
        for offset, text in blocks.items():
            assert reader.pread("disk", BLOCK, offset) == text


def lose_and_check(cluster, place, guest, meanwhile):
    """An overwrite, a write into preallocated space and one beyond the end."""
    busy = f"{place}/busy"
    guest.write_through(busy, "x" * 2 * records.SIZE, 0, "O_RDWR|O_CREAT")
    for attempt in range(8):  # a timer may flush in between
        offsets = [at + attempt * BLOCK for at in (0, 2 * MIB, 16 * MIB)]
        blocks = write_and_lose(cluster, guest, busy, offsets, meanwhile)
        if blocks:
            break
        guest.fsync("disk")
    assert blocks
    for offset, text in blocks.items():
        assert guest.pread("disk", BLOCK, offset) == text
    guest.fsync("disk")
    check_from_n2(cluster, f"{place}/disk.img", blocks)
    cluster.wait_until("the log to report it", lambda: "were sent again" in log_of(guest.node), SECONDS)


# Safety rules: J4
def test_target_loses_its_cache(cluster, place, guest):
    lose_and_check(cluster, place, guest, lambda node: None)


def test_csvfs_crashes_while_the_target_restarts(cluster, place, guest):
    lose_and_check(cluster, place, guest, crash)


def test_nothing_is_sent_over_another_nodes_write(cluster, place, guest):
    """n1 never flushes what it wrote.  Then n2 writes the same block, and then the target restarts."""
    path, newer = f"{place}/disk.img", unique_block()
    cluster.node("n2").run(["stat", path])  # n1 now writes under a shared lock
    guest.pwrite("disk", unique_block(), 0)
    guest.close("disk")
    with Agent(cluster.node("n2"), seconds=SECONDS) as second:
        second.until_done(SECONDS, "write_through", path, newer, 0)
    cluster.target.stop()
    cluster.target.start()
    guest.write_through(f"{place}/other", "n1 is back", 0, "O_RDWR|O_CREAT")
    check_from_n2(cluster, path, {0: newer})


def test_path_cut_is_a_delay(cluster, place, guest):
    """The cut lasts until n1 has given up its session.  Everything that waited then succeeds."""
    node = guest.node
    before = volume(node)
    blocks = {0: unique_block(), 2 * MIB: unique_block()}
    node.run(["mkdir", f"{place}/files"])
    node.run(["truncate", "-s", str(records.SIZE * records.SLOTS), f"{place}/records.img"])
    with Recorder(node, "image", f"{place}/records.img") as image, Recorder(node, "files", f"{place}/files") as files:
        image.wait_more(3)
        files.wait_more(3)
        for offset, text in blocks.items():
            guest.pwrite("disk", text, offset)
        cluster.lun_cut("n1")
        guest.begin("fsync", "disk")
        cluster.wait_until("n1 to be paused", lambda: volume(node)["state"] == "paused", SECONDS)
        cluster.lun_heal("n1")
        guest.finish()
        image.wait_more(3, SECONDS)
        files.wait_more(3, SECONDS)
        last = image.acked()
    assert guest.lost("image", f"{place}/records.img", last) == []
    check_from_n2(cluster, f"{place}/disk.img", blocks)
    assert volume(node)["incarnation"] == before["incarnation"]


def set_write_cache(cluster, on):
    cluster.target.admin("update", "logicalunit", "--lun", "1", "--params", CACHING_PAGE.format(0x14 if on else 0x10))


def test_write_cache_off_and_on(cluster, place):
    node = cluster.node("n1")
    node.run(["csvadm", "umount", MOUNT_POINT])
    set_write_cache(cluster, False)
    try:
        csvfs.mount(node, cluster.lun)
        cluster.wait_until("n1 to keep nothing", lambda: "write cache is off" in log_of(node), SECONDS)
    finally:
        set_write_cache(cluster, True)
    with Agent(node, seconds=SECONDS) as agent:
        agent.write_through(f"{place}/file", "first", 0, "O_RDWR|O_CREAT")
        agent.open("file", f"{place}/file", "O_RDWR")
        cluster.wait_until("n1 to notice the cache",
                           lambda: agent.pwrite("file", "again", 0) and "write cache is on" in log_of(node), SECONDS)
        agent.fsync("file")


def copy_lun(source, destination):
    subprocess.run(["cp", "--sparse=always", source, destination], check=True)


def content_of(path):
    """The blocks that are not zeros, by their offset."""
    with open(path, "rb", buffering=0) as lun:
        return {at + i: hash(chunk[i:i + BLOCK]) for at, chunk in data_chunks(lun.fileno())
                for i in range(0, len(chunk), BLOCK) if chunk[i:i + BLOCK].strip(b"\0")}


def wait_for_rollback_alarm(cluster, node):
    cluster.wait_until(f"{node.name} to fail the volume", lambda: volume(node).get("state") == "failed", SECONDS)
    reason = volume(node)["reason"]
    assert "rolled back" in reason and reason.endswith("run csvadm check")


# Safety rules: J9
@pytest.mark.parametrize("crashes", [False, True])
def test_rolled_back_lun_is_not_written(cluster, place, tmp_path, crashes):
    """n1 has written since the snapshot.  n2 has only read that, and has been reloaded since."""
    n1, n2, n3 = cluster.nodes
    lun, snapshot = cluster.target.backing_file(1), tmp_path / "snapshot.img"
    adm(n3, "umount", MOUNT_POINT)
    adm(n1, "volume", "freeze", VOLUME)
    copy_lun(lun, snapshot)
    adm(n1, "volume", "thaw", VOLUME)
    n1.run(["sh", "-c", 'cd "$0" && for i in $(seq 30); do echo $i >f$i; done && sync .', place])
    n2.run(["ls", "-l", place])
    adm(n2, "node", "reload")
    cluster.target.stop()
    copy_lun(snapshot, lun)
    if crashes:
        crash(n1)
    cluster.target.start()
    for node in (n1, n2):
        assert node.run(["sh", "-c", 'echo new >"$0" && sync "$0"', f"{place}/new"], check=False).returncode != 0
        wait_for_rollback_alarm(cluster, node)
        refused(node, 1, "node", "rejoin", parts=("rolled back",))
    kill_program(n2, "csvfs")
    log = n2.dir / "csvlockd.log"
    cluster.wait_until("csvlockd to leave the volume alone", lambda: "is not mounted on" in log.read_text(), SECONDS)
    time.sleep(3)  # it would mount the volume again after one second
    for node in (n1, n2):
        wait_for_rollback_alarm(cluster, node)
        node.run([BIN / "csvadm", "umount", MOUNT_POINT], check=False)
        assert not node.mounted(MOUNT_POINT)
    assert content_of(lun) == content_of(snapshot)
    adm(n1, "check", cluster.lun)
    for node in cluster.nodes:
        csvfs.mount(node, cluster.lun)
    n2.run(["touch", f"{place}/after"])
    assert n1.run(["ls", place]).stdout == "after\n"


# Safety rules: J9
@pytest.mark.parametrize("crashes", [False, True])
def test_rolled_back_overwrite_with_local_locks(cluster, tmp_path, crashes):
    node, url, point = cluster.node("n1"), cluster.instance.lun_url(2), "/run/solo"
    lun, snapshot, log = cluster.target.backing_file(2), tmp_path / "snapshot.img", node.dir / f"solo-{crashes}.log"
    mount = ["mount", url, point, "-o", f"lock=local,log={log}"]
    node.run(["mkdir", "-p", point])
    adm(node, "format", url, "--name", "solo", "--slots", "1", "--journal", "8M", "--force")
    adm(node, *mount)
    pid = server_at(node, point)
    with Agent(node, seconds=SECONDS) as guest:
        guest.open("disk", f"{point}/disk.img", "O_RDWR|O_CREAT")
        guest.pwrite("disk", "old", 0)
        adm(node, "volume", "freeze", point)
        copy_lun(lun, snapshot)
        adm(node, "volume", "thaw", point)
        guest.pwrite("disk", "new", 0)
        adm(node, "volume", "freeze", point)  # this returns when the overwrite is flushed and stamped
        adm(node, "volume", "thaw", point)
        guest.pwrite("disk", "unflushed", 0)
        cluster.target.stop()
        copy_lun(snapshot, lun)
        if crashes:
            crash(node, pid)
        cluster.target.start()
        alarm = f"cannot continue the mount on {point}" if crashes else "state failed"
        cluster.wait_until("the alarm", lambda: f"{alarm}: the LUN was rolled back" in log.read_text(), SECONDS)
    node.run(["umount", point])
    cluster.wait_until("csvfs to end", lambda: not pids_at(node, point), SECONDS)
    assert content_of(lun) == content_of(snapshot)
    adm(node, *mount)
    assert node.run(["cat", f"{point}/disk.img"]).stdout == "old"
    adm(node, "umount", point)
