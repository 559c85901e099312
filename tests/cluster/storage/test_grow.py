# SPDX-License-Identifier: GPL-2.0-or-later
"""The LUN grows under three nodes that write: all of them use what is new, and nothing that was acknowledged is lost."""
import json
import os
import subprocess

import pytest

from agents import Agent, Recorder
from commands import adm, refused, volume
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, VOLUME
from records import RECORDS

GIB = 1 << 30
STEP = GIB  # several groups


@pytest.fixture(name="size")
def _size(cluster):
    """The LUN is a step larger; its size."""
    size = os.stat(cluster.target.backing_file(1)).st_size + STEP
    cluster.target.grow_lun(1, size)
    for node in cluster.nodes:
        csvfs.wait_online(node)
    return size


@pytest.fixture(name="writers")
def _writers(cluster, size, place):
    """On each node one recorder into new files."""
    for node in cluster.nodes:
        node.run(["mkdir", f"{place}/{node.name}"])
    recorders = [Recorder(node, "files", f"{place}/{node.name}") for node in cluster.nodes]
    for recorder in recorders:
        recorder.wait_more(RECORDS)
    yield recorders
    for recorder in recorders:
        if not recorder.child.stdout.closed:
            recorder.end()


def sizes(cluster):
    return {node.name: volume(node)["size"] for node in cluster.nodes}


def all_there(cluster, place, writers):
    """Seen from another node than the writer's."""
    last = [recorder.acked() for recorder in writers]
    for number, node in enumerate(cluster.nodes):
        with Agent(cluster.nodes[(number + 1) % 3], seconds=60) as agent:
            assert agent.lost("files", f"{place}/{node.name}", last[number]) == []


def preallocate(cluster, place, size):
    """From n2, more than was free before: it lies in the new groups; read from n3."""
    free = volume(cluster.node("n2"))["free"]
    path = f"{place}/large"
    assert free > size
    cluster.node("n2").run(["fallocate", "-l", str(free - size), path], timeout=60)
    end = free - size - 4096
    script = "import os,sys; f = os.open(sys.argv[1], os.O_RDWR); os.pwrite(f, b'end'*1000, int(sys.argv[2])); os.fsync(f)"
    cluster.node("n2").run(["/usr/bin/python3", "-c", script, path, str(end)])
    script = "import os,sys; f = os.open(sys.argv[1], os.O_RDONLY); assert os.pread(f, 3000, int(sys.argv[2])) == b'end'*1000"
    cluster.node("n3").run(["/usr/bin/python3", "-c", script, path, str(end)])
    cluster.node("n2").run(["rm", path])


def check_copy(cluster, tmp_path):
    copy = tmp_path / "copy.img"
    adm(cluster.node("n1"), "volume", "freeze", VOLUME, "--timeout", "600")
    subprocess.run(["cp", "--sparse=always", cluster.target.backing_file(1), copy], check=True)
    adm(cluster.node("n1"), "volume", "thaw", VOLUME)
    done = subprocess.run([BIN / "csvadm", "--json", "volume", "new-uuid", copy], check=True, capture_output=True)
    assert json.loads(done.stdout)["replayed"] == 0
    done = subprocess.run([BIN / "csvadm", "check", copy], check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_grows_under_load(cluster, size, place, writers, tmp_path):
    done = adm(cluster.node("n1"), "volume", "grow", VOLUME)
    assert done["size"] == size and done["old_size"] == size - STEP
    cluster.wait_until("all nodes to know", lambda: set(sizes(cluster).values()) == {size}, 20)
    for recorder in writers:
        recorder.wait_more(RECORDS)
    preallocate(cluster, place, STEP // 2)
    refused(cluster.node("n2"), 2, "volume", "grow", VOLUME, parts=["are needed for the volume to grow"])
    all_there(cluster, place, writers)
    check_copy(cluster, tmp_path)


def test_node_dies_after_it(cluster, size, place, writers):
    """Its journal is replayed into what is new, by a node that has not written since."""
    adm(cluster.node("n1"), "volume", "grow", MOUNT_POINT)
    for recorder in writers:
        recorder.wait_more(RECORDS)
    cluster.kill("n1")
    for recorder in writers[1:]:
        recorder.wait_more(RECORDS, 60)
    assert {sizes_of["size"] for sizes_of in (volume(cluster.node(n)) for n in ("n2", "n3"))} == {size}
    cluster.start("n1")
    all_there(cluster, place, writers)
    assert volume(cluster.node("n1"))["size"] == size
