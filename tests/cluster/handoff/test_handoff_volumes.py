# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with disks on two volumes: they move together, or none of them does (H8)."""
import errno
import os

import pytest

from agents import Agent, errno_of
from commands import adm
from daemons import kill_pids, pids_at
from harness import csvfs

SECOND = "/run/csv/vol2"
SOURCE, DESTINATION = "n1", "n2"


def umount_everywhere(cluster):
    for node in cluster.nodes:
        if node.mounted(SECOND):
            node.run(["csvadm", "umount", SECOND], check=False)


def mount_second(cluster, node):
    node.run(["mkdir", "-p", SECOND])
    csvfs.csvadm(node, ["mount", cluster.instance.lun_url(2), SECOND,
                        "-o", f"lock=cpg,node={node.name},log={node.dir}/csvfs-vol2.log"])


@pytest.fixture
def disks(cluster, place):
    """One image on each volume; the second volume is there for this test only."""
    lun = cluster.instance.lun_url(2)
    with open(cluster.target.backing_file(2), "r+b") as file:
        size = file.seek(0, os.SEEK_END)
        file.truncate(0)
        file.truncate(size)
    adm(cluster.node("n1"), "format", lun, "--name", "vol2", "--cluster", cluster.instance.name, "--journal", "16M")
    for node in cluster.nodes:
        mount_second(cluster, node)
    yield [f"{place}/boot.raw", f"{SECOND}/data.raw"]
    umount_everywhere(cluster)


@pytest.fixture
def pair(cluster, disks):
    """A process on the source that has both disks open and written, and one on the destination."""
    with Agent(cluster.node(SOURCE)) as source, Agent(cluster.node(DESTINATION)) as destination:
        for n, path in enumerate(disks):
            source.open(f"d{n}", path, "O_RDWR|O_CREAT")
            source.pwrite(f"d{n}", f"disk {n}", 0)
        yield source, destination


def prepare(cluster, disks, destination):
    """Both are open at the destination, which waits for them."""
    done = adm(cluster.node(SOURCE), "handoff", "prepare", *disks, "--to", DESTINATION)
    assert sorted(f["volume"] for f in done["files"]) == ["vol1", "vol2"]
    for n, path in enumerate(disks):
        destination.open(f"d{n}", path, "O_RDWR")
    return done["id"]


def status(cluster, ident):
    return adm(cluster.node("n3"), "handoff", "status", ident)


def writes(agent):
    """errno of a write to each disk; 0: it works."""
    return [errno_of(agent.pwrite, f"d{n}", "x", 4096) for n in range(2)]


# Safety rules: H8
def test_moves_together(cluster, disks, pair):
    source, destination = pair
    ident = prepare(cluster, disks, destination)
    destination.begin("pwrite", "d1", "there", 100)  # waits, on the volume that does not decide
    done = adm(cluster.node(SOURCE), "handoff", "commit", ident)
    assert (done["outcome"], done["owner"]) == ("moved", DESTINATION)
    assert destination.finish() == 5
    assert [destination.pread(f"d{n}", 6, 0) for n in range(2)] == ["disk 0", "disk 1"]
    assert writes(destination) == [0, 0]
    assert writes(source) == [errno.ESTALE, errno.ESTALE]
    # H6: the one write on the second volume is enough.
    late = cluster.node(SOURCE).run(["csvadm", "handoff", "takeback", ident], check=False)
    assert late.returncode == 3 and "the VM has written at the destination" in late.stderr
    source.close("d0")
    source.close("d1")
    adm(cluster.node(DESTINATION), "handoff", "finish", ident)


def test_taken_back_together(cluster, disks, pair):
    source, destination = pair
    ident = prepare(cluster, disks, destination)
    adm(cluster.node(SOURCE), "handoff", "commit", ident)
    done = adm(cluster.node(DESTINATION), "handoff", "takeback", ident)
    assert (done["outcome"], done["owner"]) == ("kept", SOURCE)
    assert writes(source) == [0, 0]
    assert writes(destination) == [errno.ESTALE, errno.ESTALE]


def test_destination_loses_one(cluster, disks, pair):
    """Its csvfs of the second volume dies before the commit: nothing moves."""
    source, destination = pair
    ident = prepare(cluster, disks, destination)
    node = cluster.node(DESTINATION)
    kill_pids(node, pids_at(node, SECOND))
    cluster.wait_until("the handoff to be kept", lambda: status(cluster, ident)["outcome"] == "kept", 30)
    assert writes(source) == [0, 0]
    # csvlockd mounts the volume again. If it did so after the clean-up, the node's key would stay on the LUN.
    cluster.wait_until("the volume to be mounted again",
                       lambda: not node.run(["test", "-f", disks[1]], check=False).returncode, 30)


# Safety rules: H8
def test_source_dies_in_the_commit(cluster, disks, pair):
    """Wherever the commit is by then: one node can have both disks, and what was acknowledged is on them."""
    _, destination = pair
    ident = prepare(cluster, disks, destination)
    commit = cluster.node(SOURCE).popen(["csvadm", "handoff", "commit", ident])
    cluster.wait_until("the commit to begin", lambda: status(cluster, ident)["state"] != "prepared", 10)
    cluster.kill(SOURCE)
    commit.wait(30)
    cluster.wait_until("it to be decided", lambda: status(cluster, ident)["state"] == "done", 60)
    moved = status(cluster, ident)["outcome"] == "moved"
    assert writes(destination) == ([0, 0] if moved else [errno.EBUSY, errno.EBUSY])
    with Agent(cluster.node("n3")) as third:
        for n, path in enumerate(disks):
            third.open("r", path, "O_RDONLY")
            assert third.pread("r", 6, 0) == f"disk {n}"
            third.close("r")
            assert errno_of(third.open, "w", path, "O_RDWR") == (errno.EBUSY if moved else 0)
