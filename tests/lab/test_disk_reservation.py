# SPDX-License-Identifier: GPL-2.0-or-later
"""Mounts on the kernel's disk, while tgt's reservation is being moved or has lost its maker (lib/scsi/pr_moving.c)."""
import time

import pytest

from daemons import crash, kill_program
from disks import ALL_REGISTRANTS, EVENT_S, Disk
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.wait import wait_until
from test_disk_volume import _MULTIPATH, SECOND_PORT, key, status
from test_outage import PATH_TIMEOUT_S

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


def mount_with_n3_as_maker(lab):
    """n2 stays unmounted."""
    for node in lab.nodes:
        csvfs.csvadm(node, ["umount", MOUNT_POINT])
    lab.target.stop()
    lab.target.start()
    for name in ("n3", "n1"):
        csvfs.mount(lab.node(name), lab.disk())


def free_maker(lab, shown, kind):
    one, _, three = lab.nodes
    with lab.target.overwrite_freed(shown, kind):
        Disk(one, lab.disk()).persist("--out", "--preempt", "--prout-type=7", f"--param-rk={key(one):x}",
                                      f"--param-sark={key(three):x}")


@pytest.mark.parametrize("kind", [0, 3])
def test_nodes_repair_a_reservation_whose_maker_is_freed(lab, kind):
    one, two, three = lab.nodes
    disk = Disk(one, lab.disk())
    mount_with_n3_as_maker(lab)
    before = key(one), key(three)
    free_maker(lab, 0x1234, kind)
    if kind:
        write(one, "first")
    csvfs.mount(two, lab.disk())
    write(three, "later")
    assert two.run(["cat", FILE]).stdout == "later" and has_type(disk)
    assert disk.keys() == {*before, key(two)}


def test_a_multipath_node_waits_until_a_blocked_target_is_restarted(lab):
    """The other nodes are idle and can read. The test sleeps for the default path_timeout."""
    one, two, _ = lab.nodes
    mount_with_n3_as_maker(lab)
    two.cast_out()  # It starts again afterwards, without the multipath device.
    lab.target.add_portal()
    two.run(["sh", "-c", _MULTIPATH, lab.instance.iqn, f"{lab.target.portal[0]}:{SECOND_PORT}"])
    csvfs.mount(two, "/dev/mapper/both")
    write(two, "first")
    before = [key(node) for node in lab.nodes]
    free_maker(lab, 0, 1)
    with two.popen(["sh", "-c", 'printf later | dd of="$0" conv=notrunc,fsync', FILE]) as writer:
        wait_until("the advice", lambda: "restart tgt" in str(status(two)["reason"]), EVENT_S)
        time.sleep(PATH_TIMEOUT_S + 10)
        assert status(two)["state"] == "paused"
        lab.target.stop()
        lab.target.start()
        lab.target.add_portal()
        assert writer.wait(EVENT_S) == 0
    assert one.run(["cat", FILE]).stdout == "later" and has_type(Disk(one, lab.disk()))
    assert [key(node) for node in lab.nodes] == before
