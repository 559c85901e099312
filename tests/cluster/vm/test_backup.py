# SPDX-License-Identifier: GPL-2.0-or-later
"""One node fills a thin image while another reads it (L10)."""
import contextlib
import random

import pytest

from agents import Agent
from commands import adm, volume
from daemons import kill_program
from harness import csvfs
from harness.instance import VOLUME

BLOCK = 4096
MIB = 1 << 20
SIZE = 8 * MIB  # its first MiB is written
SEED = 1


def requests(*agents):
    return [volume(agent.node)["counters"]["lock_requests"] for agent in agents]


def settle(writer, reader, hole):
    """After a few turns the writer has the inode in PW, and the reader has CR and the written extents."""
    for turn in range(3):
        reader.pread("disk", 1, 0)
        writer.pwrite("disk", "w", hole + turn * BLOCK)


@contextlib.contextmanager
def side_by_side(cluster, path):
    with Agent(cluster.node("n1")) as writer, Agent(cluster.node("n2")) as reader:
        writer.open("disk", path, "O_RDWR|O_CREAT")
        writer.fill("disk", MIB)
        writer.ftruncate("disk", SIZE)
        reader.open("disk", path, "O_RDONLY")
        settle(writer, reader, MIB)
        yield writer, reader


def groups(node):
    return {lock["resource"] for lock in adm(node, "lock", "list", VOLUME)["locks"]
            if lock["resource"].startswith("ag.") and f"{node.name}:EX" in lock["holders"]}


def test_neither_side_asks_for_a_lock(cluster, place):
    """If the writer fills its allocation group, it has to lock another. The next image then counts."""
    for image in range(4):
        with side_by_side(cluster, f"{place}/disk{image}.raw") as (writer, reader):
            held, before = groups(writer.node), requests(writer, reader)
            for number in range(40):
                text, offset = f"overwrite {number}", number * BLOCK
                writer.pwrite("disk", "first write", 2 * MIB + number * 30 * BLOCK)
                writer.pwrite("disk", text, offset)
                assert reader.pread("disk", len(text), offset) == text
            after = requests(writer, reader)
            assert after[1] == before[1]
            if groups(writer.node) <= held:
                break
    assert after == before


# Safety rules: L10
def test_the_reader_sees_new_blocks_and_the_new_end(cluster, place):
    with side_by_side(cluster, f"{place}/disk.raw") as (writer, reader):
        for offset in (MIB + 99 * BLOCK, 5 * MIB, SIZE + 5, SIZE + 8):
            writer.pwrite("disk", "new", offset)
            assert reader.pread("disk", 3, offset) == "new"
            settle(writer, reader, 3 * MIB + offset // MIB * 16 * BLOCK)


@pytest.mark.parametrize("node", ["writer", "reader"])
@pytest.mark.parametrize("how", ["punch", "truncate"])
def test_the_reader_sees_blocks_go_and_move(cluster, place, node, how):
    with side_by_side(cluster, f"{place}/disk.raw") as (writer, reader):
        if node == "reader":
            writer.close("disk")
            writer = reader
            writer.until_done(30, "open", "again", f"{place}/disk.raw", "O_RDWR")
        name = "again" if node == "reader" else "disk"
        if how == "punch":
            writer.punch(name, 0, MIB)
        else:
            writer.ftruncate(name, 0)
            writer.ftruncate(name, SIZE)
        writer.pwrite(name, "moved", 0)
        assert reader.pread("disk", 2 * BLOCK, 0) == "moved".ljust(2 * BLOCK, "\0")


def inode_lock(node, path):
    """The listed mode and the holders.  A stat would take PR, so the inode's number comes from the directory."""
    directory, name = path.rsplit("/", 1)
    script = f"import os; print(*(e.inode() for e in os.scandir({directory!r}) if e.name == {name!r}))"
    resource = "inode." + node.run(["/usr/bin/python3", "-c", script]).stdout.strip()
    lock, = (lock for lock in adm(node, "lock", "list", VOLUME)["locks"] if lock["resource"] == resource)
    return lock["mode"], sorted(lock["holders"])


@pytest.mark.parametrize("name", ["n1", "n2"], ids=["writer", "reader"])
def test_cr_outlasts_a_restart_of_csvlockd(cluster, place, name):
    with side_by_side(cluster, f"{place}/disk.raw") as (writer, reader):
        node = cluster.node(name)
        kill_program(node, "csvlockd")
        csvfs.begin_lockd(node)
        csvfs.wait_lockd(node)
        csvfs.wait_online(node)
        assert inode_lock(reader.node, f"{place}/disk.raw") == ("PW", ["n1:PW", "n2:CR"])
        writer.punch("disk", 0, MIB)
        writer.pwrite("disk", "moved", 0)
        assert reader.pread("disk", 2 * BLOCK, 0) == "moved".ljust(2 * BLOCK, "\0")


def test_handoff_to_the_node_of_the_reader(cluster, place):
    path = f"{place}/disk.raw"
    with side_by_side(cluster, path) as (writer, reader), Agent(reader.node) as successor:
        ident = adm(writer.node, "handoff", "prepare", path, "--to", "n2")["id"]
        successor.open("disk", path, "O_RDWR")
        settle(writer, reader, 2 * MIB)
        writer.pwrite("disk", "first write", 7 * MIB)
        writer.pwrite("disk", "overwrite", 0)
        assert inode_lock(reader.node, path) == ("PW", ["n1:PW", "n2:CR"])
        assert adm(writer.node, "handoff", "commit", ident)["outcome"] == "moved"
        assert successor.pread("disk", 9, 0) == "overwrite"
        assert successor.pread("disk", 11, 7 * MIB) == "first write"
        successor.punch("disk", 0, MIB)
        successor.pwrite("disk", "moved", 0)
        assert reader.pread("disk", 2 * BLOCK, 0) == "moved".ljust(2 * BLOCK, "\0")


# Safety rules: L10
def test_random_changes(cluster, place):
    print(f"seed {SEED}")
    rng, blocks = random.Random(SEED), ["Z"] * (MIB // BLOCK) + ["w"] * 3 + ["\0"] * 61
    with side_by_side(cluster, f"{place}/disk.raw") as (writer, reader):
        for _ in range(300):
            block, what = rng.randrange(len(blocks) - 96, len(blocks)), rng.random()
            if what < 0.05:
                writer.punch("disk", block * BLOCK, BLOCK)
                blocks[block] = "\0"
            elif what < 0.5:
                blocks[block] = rng.choice("abcdefgh")
                writer.pwrite("disk", blocks[block], block * BLOCK)
            assert reader.pread("disk", 1, block * BLOCK) == blocks[block]
