# SPDX-License-Identifier: GPL-2.0-or-later
"""A checkpoint and a handoff of the same disks exclude each other, whichever begins first."""
import concurrent.futures
import contextlib
import re
import subprocess

import pytest

from commands import adm
from containers import container
from harness.instance import BIN
from harness.wait import wait_until
from test_handoff import KEPT, csvadm, open_all, prepare
from test_handoff_stops import stage  # noqa: F401
from test_view_handoff import close_all, disks, finds, sound_with, write  # noqa: F401
from vmcommands import BUSY, refused

from kill.stage import held_file, hold_at, let_go, stop_file  # on the path that test_handoff_stops adds

FORMAT_OPTIONS = ["--no-clones"]  # so that checkpoints are chains


def words(verb, paths):
    return ["vm", "checkpoint", verb, "web1", "one", *(f"--disk={container(path)}" for path in paths)]


@contextlib.contextmanager
def held_at(node, place, command):
    hold_at(node, f"CHECKPOINT.{place}")
    child = node.popen([BIN / "csvadm", *command], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    try:
        wait_until(f"the checkpoint to reach {place}", held_file(node).exists, 30)
        yield child
    finally:
        let_go(node)
        child.error = child.communicate(timeout=60)[1]


@pytest.fixture
def agents(stage, disks):  # noqa: F811
    open_all(stage.agents["n1"], disks, "O_RDWR")
    write(stage.agents["n1"], 0, 4)
    yield stage.agents["n1"], stage.agents["n2"], stage.agents["n3"]
    stage.new_agents()


# Safety rules: V8
def test_a_handoff_stops_a_create_and_a_merge(cluster, agents, disks):  # noqa: F811
    source, destination, third = agents
    with held_at(source.node, "prepared", words("create", disks)) as create:
        ident = prepare(cluster, disks)
    assert create.returncode == BUSY and "migrating" in create.error
    assert "migrating" in refused(source.node, BUSY, *words("create", disks))
    csvadm(source.node, "handoff", "abort", ident)
    adm(source.node, *words("create", disks))
    write(source, 4, 4)
    with held_at(source.node, "merging", words("delete", disks)) as delete:
        write(source, 8, 4)
        ident = prepare(cluster, disks)
    assert delete.returncode == BUSY and "migrating" in delete.error and "half deleted" in delete.error
    open_all(destination, disks, "O_RDWR")
    assert csvadm(source.node, "handoff", "commit", ident)["outcome"] == "moved"
    close_all(source)
    csvadm(destination.node, "handoff", "finish", ident)
    write(destination, 12, 4)
    assert adm(destination.node, *words("delete", disks))["checkpoints"] == []
    finds(destination, 16)
    close_all(destination)
    sound_with(third, disks, 16)


# Safety rules: V8
def test_a_handoff_of_the_frozen_files_does_not_commit(cluster, agents, disks):  # noqa: F811
    """It is prepared after the checkpoint's last check, and so names the files that are about to be frozen."""
    source, _, third = agents
    frozen = [re.sub(r"(\.\w+)@raw$", r".one\1", path) for path in disks]

    def handoffs():
        return len(csvadm(source.node, "handoff", "status")["handoffs"])

    before = handoffs()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        with held_at(source.node, "transaction", words("create", disks)) as create:
            prepared = pool.submit(prepare, cluster, frozen)
            wait_until("the handoff to begin", lambda: prepared.done() or handoffs() > before, 30)
            stop_file(source.node).write_text("CHECKPOINT.resumed hold")
            let_go(source.node)
            wait_until("the checkpoint to resume the disks", held_file(source.node).exists, 30)
            done = csvadm(source.node, "handoff", "commit", prepared.result(), check=KEPT)
    assert done["outcome"] == "kept" and "a checkpoint is changing" in done["reason"], done
    assert create.returncode == 0, create.error
    write(source, 4, 4)
    close_all(source)
    sound_with(third, disks, 8)
    sound_with(third, [f"{path}@raw" for path in frozen], 4)


def test_handles_keep_their_paths_after_a_checkpoint(agents, disks):  # noqa: F811
    """The kernel keeps a view's old inode number if nobody asks again, or if guest I/O overtakes the reply."""
    node = agents[0].node
    with held_at(node, "resumed", words("create", disks)) as create:
        create.kill()
    paths = {handle["path"] for handle in adm(node, "handle", "list")["handles"] if handle["mode"] == "rw"}
    assert paths == {container(path).split("/", 4)[4] for path in disks}
