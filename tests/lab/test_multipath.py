# SPDX-License-Identifier: GPL-2.0-or-later
"""Three nodes with multipathd, on LIO without TAS."""
import contextlib

import pytest

from agents import Agent, Recorder
from bed.multipath import MultipathLab
from commands import adm, volume
from disks import EVENT_S, Disk
from harness import csvfs
from harness.instance import MOUNT_POINT
from late_write import PUT, LateWrite
from records import RECORDS, SIZE, SLOTS
from test_disk_volume import key

LAB_CLASS = MultipathLab
LAB = {"target": "lio", "luns": 2, "use_csvfs": True, "fencing": True}
ONE_RESET = 2  # LIO counts the PREEMPT AND ABORT before it too


@pytest.fixture(autouse=True)
def paths(lab):
    lab.wait_paths(lab.nodes)
    yield
    lab.target.set_delay(0)
    lab.heal_paths()


def notices(node):
    return (node.dir / "csvfs.log").read_text().count("is about to reset the LUN")


@contextlib.contextmanager
def busy(lab, nodes, place):
    """These nodes have a command in the storage most of the time, and keep their mounts and their records."""
    lives, heard = [volume(node)["incarnation"] for node in nodes], [notices(node) for node in nodes]
    with contextlib.ExitStack() as stack:
        recorders = []
        for node in nodes:
            node.run(["fallocate", "-l", SIZE * SLOTS, f"{place}/{node.name}.img"])
            recorders.append(stack.enter_context(Recorder(node, "image", f"{place}/{node.name}.img")))
            recorders[-1].wait_more(RECORDS, EVENT_S)
        lab.target.set_delay(0.1)
        yield
        lab.target.set_delay(0)
        for recorder in recorders:
            recorder.wait_more(RECORDS, EVENT_S)
        print("longest pauses:", [round(recorder.longest_s, 1) for recorder in recorders])
        acked = [recorder.acked() for recorder in recorders]
    with Agent(nodes[0], seconds=EVENT_S) as reader:
        for node, last in zip(nodes, acked):
            assert reader.lost("image", f"{place}/{node.name}.img", last) == []
    assert [volume(node)["incarnation"] for node in nodes] == lives
    assert any(notices(node) > before for node, before in zip(nodes, heard))


def test_lost_path_costs_one_reset(lab, place):
    one, two, three = lab.nodes
    late, resets = LateWrite(lab, one, f"{place}/late"), lab.target.resets()
    with busy(lab, [two, three], place):
        assert late.strike(lambda: lab.cut_writing_path(one, reset=True), two, lambda: False)
        late.verify(two)
    assert lab.target.resets() == resets + ONE_RESET


def test_dead_node_loses_both_paths_and_its_held_write(lab, place):
    victim, *survivors = lab.nodes
    disk, dead_key = Disk(survivors[0], lab.disk()), key(victim)
    assert disk.persist("--in", "--read-keys").stdout.split().count(hex(dead_key)) == 2
    late, resets = LateWrite(lab, victim, f"{place}/late"), lab.target.resets()
    with busy(lab, survivors, place):
        assert late.strike(lambda: lab.poweroff(victim.name), survivors[0], lambda: not victim.up)
        late.verify(survivors[1])
    assert dead_key not in disk.keys()
    assert lab.target.resets() == resets + ONE_RESET


@contextlib.contextmanager
def other_lun(lab):
    """The array swaps the numbers of two LUNs while the sessions stay up. The block ends when n1 has paused."""
    def present(number):
        lab.target.shell(f"""
            cd {lab.target.group}
            for acl in acls/*:n?; do
                rm $acl/lun_1/lun $acl/lun_2/lun
                ln -s $PWD/lun/lun_{number} $acl/lun_1/lun
                ln -s $PWD/lun/lun_{3 - number} $acl/lun_2/lun
            done""", timeout=EVENT_S)

    def pauses():
        return (lab.node("n1").dir / "csvfs.log").read_text().count("another LUN answers")

    lives, before = [volume(node)["incarnation"] for node in lab.nodes], pauses()
    present(2)
    try:
        yield
        lab.wait_until("the pause", lambda: pauses() > before, EVENT_S)
    finally:
        present(1)
    lab.at_once(lab.nodes, csvfs.wait_online)
    assert [volume(node)["incarnation"] for node in lab.nodes] == lives


def test_idle_node_writes_nothing_to_another_lun(lab, place):
    one, two, _ = lab.nodes
    file, other = f"{place}/file", lab.target.backing_file(2)
    one.run(["sh", "-c", PUT, file, "OLD"])
    for node in lab.nodes:
        adm(node, "volume", "sync", MOUNT_POINT)
    one.run(["sleep", "1"])  # to count as idle
    changed = other.stat().st_mtime_ns
    with other_lun(lab):
        writer = one.popen(["sh", "-c", PUT, file, "NEW"])
    assert writer.wait(2 * EVENT_S) == 0
    assert other.stat().st_mtime_ns == changed
    assert two.run(["head", "-c", "3", file]).stdout == "NEW"


def test_busy_node_loses_nothing_to_another_lun(lab, place, load):
    """Linux takes the unit attention, and repeats the commands that are under way on the other LUN."""
    for recorder in load:
        recorder.hurry()
    with other_lun(lab):
        pass
    for recorder in load:
        recorder.wait_more(RECORDS, EVENT_S)
    image, files = (recorder.acked() for recorder in load)
    with Agent(lab.node("n2"), seconds=EVENT_S) as reader:
        assert reader.lost("image", f"{place}/disk.img", image) == []
        assert reader.lost("files", f"{place}/files", files) == []
