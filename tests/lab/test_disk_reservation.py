# SPDX-License-Identifier: GPL-2.0-or-later
"""Mounts on the kernel's disk, while tgt's reservation is being moved or has lost its maker (lib/scsi/pr_moving.c)."""
import pytest

from daemons import crash, kill_program
from disks import ALL_REGISTRANTS, EVENT_S, Disk
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.wait import wait_until
from test_disk_volume import key

STOP = "/run/stop"
FILE = f"{MOUNT_POINT}/moving"


def write(node, text):
    node.run(["dd", f"of={FILE}", "conv=notrunc,fsync"], input=text)


def stop_in_a_move(lab, node, text):
    """The node mounts through libiscsi and crashes. Its successor stands in the move. n1 writes the text before."""
    node.run(["env", f"CSV_STOP_FILE={STOP}", ROOT / "build" / "bugs" / "bin" / "csvadm", "mount",
              lab.instance.lun_url(1), MOUNT_POINT, "-o", csvfs.mount_options(node)])
    write(lab.node("n1"), text)
    node.run(["tee", STOP], input="SPARE.moved hold")
    crash(node)
    wait_until("the move", lambda: not node.run(["test", "-e", f"{STOP}.held"], check=False).returncode, EVENT_S)


def has_type(disk):
    return ALL_REGISTRANTS in disk.persist("--in", "--read-reservation").stdout


def test_a_node_reconnects_during_a_move_and_fences_the_mover(lab):
    one, two, three = lab.nodes
    disk, own = Disk(three, lab.disk()), key(one)
    for node in (two, three):
        csvfs.csvadm(node, ["umount", MOUNT_POINT])
    stop_in_a_move(lab, two, "first")
    lab.target.end_connections(one)
    write(one, "later")
    assert not has_type(disk)
    before = disk.keys()
    kill_program(two, "csvfs")
    wait_until("the fence", lambda: disk.keys() & before == {own}, EVENT_S)
    csvfs.mount(three, lab.disk())
    assert three.run(["cat", FILE]).stdout == "later" and has_type(disk)


def test_a_node_mounts_after_the_last_one_has_died_in_a_move(lab):
    one, _, three = lab.nodes
    disk = Disk(three, lab.disk())
    for node in lab.nodes:
        csvfs.csvadm(node, ["umount", MOUNT_POINT])
    stop_in_a_move(lab, one, "alone")
    lab.poweroff("n1")
    before = disk.keys()
    refused = three.run([BIN / "csvadm", "format", lab.disk(), "--name", "x", "--force"], check=False)
    assert "n1 has volume" in refused.stderr and disk.keys() == before and not has_type(disk)
    csvfs.mount(three, lab.disk())
    assert three.run(["cat", FILE]).stdout == "alone" and disk.keys() == {key(three)} and has_type(disk)


@pytest.mark.parametrize("kind", [0, 3])
def test_nodes_repair_a_reservation_whose_maker_is_freed(lab, kind):
    one, two, three = lab.nodes
    disk = Disk(one, lab.disk())
    for node in lab.nodes:
        csvfs.csvadm(node, ["umount", MOUNT_POINT])
    lab.target.stop()
    lab.target.start()
    for node in (three, one):
        csvfs.mount(node, lab.disk())
    before = key(one), key(three)
    with lab.target.overwrite_freed(0x1234, kind):
        disk.persist("--out", "--preempt", "--prout-type=7", f"--param-rk={before[0]:x}", f"--param-sark={before[1]:x}")
    if kind:
        write(one, "first")
    csvfs.mount(two, lab.disk())
    write(three, "later")
    assert two.run(["cat", FILE]).stdout == "later" and has_type(disk)
    assert disk.keys() == {*before, key(two)}
