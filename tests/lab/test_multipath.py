# SPDX-License-Identifier: GPL-2.0-or-later
"""Three nodes with multipathd, on LIO without TAS."""
import contextlib

from agents import Agent, Recorder
from bed.multipath import MultipathLab
from commands import volume
from disks import EVENT_S, Disk
from harness import csvfs
from late_write import PUT, LateWrite
from records import RECORDS, SIZE, SLOTS
from test_disk_volume import key

LAB_CLASS = MultipathLab
LAB = {"target": "lio", "luns": 2, "use_csvfs": True, "fencing": True}


def notices(node):
    return (node.dir / "csvfs.log").read_text().count("is about to reset the LUN")


@contextlib.contextmanager
def busy(nodes, place):
    """These nodes write all the time, and keep their mounts and their records."""
    lives, heard = [volume(node)["incarnation"] for node in nodes], [notices(node) for node in nodes]
    with contextlib.ExitStack() as stack:
        recorders = []
        for node in nodes:
            node.run(["fallocate", "-l", SIZE * SLOTS, f"{place}/{node.name}.img"])
            recorders.append(stack.enter_context(Recorder(node, "image", f"{place}/{node.name}.img")))
            recorders[-1].wait_more(RECORDS, EVENT_S)
        yield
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
    with busy([two, three], place):
        assert late.strike(lambda: lab.cut_writing_path(one, reset=True), two, lambda: False)
        late.verify(two)
    assert lab.target.resets() == resets + 1
    lab.heal_paths()
    lab.wait_paths(lab.nodes)


def test_writes_wait_for_the_right_lun(lab, place):
    """The array gives the volume's number to another LUN while the sessions stay up."""
    one, two, _ = lab.nodes
    target, file = lab.target, f"{place}/file"

    def present(number):
        target.shell(f"cd {target.group}; for acl in acls/*; do rm -f $acl/lun_1/lun $acl/lun_2/lun;"
                     f" rmdir $acl/lun_1 $acl/lun_2; mkdir $acl/lun_1 $acl/lun_2;"
                     f" ln -s $PWD/lun/lun_{number} $acl/lun_1/lun; ln -s $PWD/lun/lun_{3 - number} $acl/lun_2/lun; done",
                     timeout=EVENT_S)

    lives = [volume(node)["incarnation"] for node in lab.nodes]
    one.run(["sh", "-c", PUT, file, "OLD"])
    changed = target.backing_file(2).stat().st_mtime_ns
    present(2)
    try:
        writer = one.popen(["sh", "-c", PUT, file, "NEW"])
        lab.wait_until("the pause", lambda: "another LUN answers" in (one.dir / "csvfs.log").read_text(), EVENT_S)
        assert writer.poll() is None
    finally:
        present(1)
    assert writer.wait(2 * EVENT_S) == 0
    assert target.backing_file(2).stat().st_mtime_ns == changed
    assert two.run(["head", "-c", "3", file]).stdout == "NEW"
    lab.at_once(lab.nodes, csvfs.wait_online)
    assert [volume(node)["incarnation"] for node in lab.nodes] == lives
    lab.wait_paths(lab.nodes)


def test_dead_node_loses_both_paths_and_its_held_write(lab, place):
    victim, *survivors = lab.nodes
    disk, dead_key = Disk(survivors[0], lab.disk()), key(victim)
    assert disk.persist("--in", "--read-keys").stdout.split().count(hex(dead_key)) == 2
    late, resets = LateWrite(lab, victim, f"{place}/late"), lab.target.resets()
    with busy(survivors, place):
        assert late.strike(lambda: lab.poweroff(victim.name), survivors[0], lambda: not victim.up)
        late.verify(survivors[1])
    assert dead_key not in disk.keys()
    assert lab.target.resets() == resets + 1
