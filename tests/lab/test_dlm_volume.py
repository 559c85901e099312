# SPDX-License-Identifier: GPL-2.0-or-later
"""A volume with lock=dlm on all machines: the kernel's DLM grants its locks, gated by the fence agent."""
import errno
import re
import signal

import pytest

from agents import errno_of
from bed.lab import REATTACH_S
from commands import adm, findings, refused, volume
from daemons import kill_program, pid_of, stop_pids
from disks import EVENT_S
from every_target import crash_and_replace_csvlockd
from harness import csvfs
from harness.instance import MOUNT_POINT
from harness.wait import wait_until
from test_handoff import opens
from test_keeper import life, restart
from test_slow_target import late_write_is_not_overtaken

FOLDER = f"{MOUNT_POINT}/dlm"


def spaces(node):
    """The volume's lockspaces in a machine's kernel."""
    return re.findall(r"^name\s+(csv[0-9a-f]{32})$", node.run(["dlm_tool", "ls"]).stdout, re.M)


@pytest.fixture
def folder(lab):
    """An empty one, on the lab."""
    lab.nodes[0].run(["sh", "-c", 'rm -rf "$0" && mkdir "$0"', FOLDER])
    return FOLDER


# Safety rules: L4
def test_csvlockd_is_killed(lab, folder, trio):
    """Its locks stay in the kernel, as orphans; the next one adopts what the csvfs has (L3, L4)."""
    one, two, _ = trio
    node = lab.nodes[0]
    one.open("d", f"{folder}/disk.raw", "O_RDWR|O_CREAT")
    one.pwrite("d", "before", 0)
    space = spaces(node)
    node.run(["pkill", "-KILL", "-P", str(node.pid_of("csvlockd"))])  # its supervisor starts another one
    one.pwrite("d", "after!", 0)
    one.open("new", f"{folder}/new", "O_RDWR|O_CREAT")  # a lock that it had, or asks for
    assert errno_of(two.open, "d", f"{folder}/disk.raw", "O_RDWR")
    two.open("other", f"{folder}/other", "O_RDWR|O_CREAT")  # and one that is wanted from it
    assert spaces(node) == space
    assert volume(node)["state"] == "online"
    one.close("d")
    wait_until("the lease to be given back", lambda: not errno_of(two.open, "d", f"{folder}/disk.raw", "O_RDWR"), EVENT_S)


# Safety rules: L12
def test_csvfs_crashes(lab, place, trio):
    """The successor has the lease, the DLM locks and the writes that were acknowledged and not flushed (L12)."""
    (one, two, _), node, image = trio, lab.nodes[0], f"{place}/disk.raw"
    before = life(node)
    assert volume(node)["engine"] == "dlm"
    one.open("d", image, "O_RDWR|O_CREAT")
    one.pwrite("d", "before", 0)
    restart(node)
    assert errno_of(two.open, "d", image, "O_RDWR") == errno.EBUSY
    one.pwrite("d", ", after", 6)
    one.fsync("d")
    assert life(node) == before
    one.close("d")
    lab.wait_until("the lease to be given back", lambda: opens(two, image), 10)
    two.open("d", image, "O_RDONLY")
    assert two.pread("d", 64, 0) == "before, after"


def test_doctor_warns_of_a_restart_of_corosync(lab):
    found = findings(lab.nodes[0], "cluster")["dlm-isolation"]
    assert found["status"] == "warning" and "restart of corosync" in found["message"]


def test_csvlockd_is_replaced_while_a_successor_waits(lab, place, trio):
    """The successor waits for the dead process's write for longer than reattach_ms. Its mount keeps the slot."""
    (one, two, _), node = trio, lab.nodes[0]
    before = life(node)
    late_write_is_not_overtaken(lab, place, one, crash_and_replace_csvlockd, delay_s=REATTACH_S + 5)
    assert life(node) == before
    assert errno_of(two.open, "d", f"{place}/disk.img", "O_RDWR") == errno.EBUSY


# Safety rules: L4
def test_orphans_wait_for_a_slow_csvfs(lab, place, trio):
    """All csvlockds restart, and n1's has a view before its csvfs connects. It must stay in the lockspace (L4)."""
    (one, two, _), node, image = trio, lab.nodes[0], f"{place}/disk.raw"
    before, pid = life(node), pid_of(node, "csvfs")
    one.open("d", image, "O_RDWR|O_CREAT")
    stop_pids(node, [pid])
    try:
        lab.at_once(lab.nodes, lambda each: kill_program(each, "csvlockd"))
        lab.start_lockd(lab.nodes)
        lab.wait_until("n1's view", lambda: (adm(node, "status")["node"] or {}).get("quorate"), 10)
    finally:
        node.signal([pid], signal.SIGCONT)
    lab.at_once(lab.nodes, csvfs.wait_online)
    one.pwrite("d", "still mine", 0)
    assert errno_of(two.open, "d", image, "O_RDWR") == errno.EBUSY
    assert life(node) == before


def test_lockspace_is_left(lab, folder):
    """A node without a mount is in no lockspace, and mounts again."""
    node = lab.nodes[2]
    csvfs.csvadm(node, ["umount", MOUNT_POINT])
    wait_until("n3 to leave the lockspace", lambda: not spaces(node), 300)
    lab.mount([node])
    node.run(["touch", f"{folder}/again"])
    assert lab.nodes[0].run(["ls", folder]).stdout == "again\n"


def test_engine(lab):
    """All mounts use the DLM, in one lockspace."""
    assert {volume(node)["engine"] for node in lab.nodes} == {"dlm"}
    assert len({tuple(spaces(node)) for node in lab.nodes}) == 1


# Safety rules: L2
def test_refused_without_our_agent(lab):
    """Any other agent would let the DLM grant before the replay."""
    node = lab.nodes[2]
    csvfs.csvadm(node, ["umount", MOUNT_POINT])
    node.run(["sh", "-c", "cp /etc/dlm/dlm.conf /run/dlm.conf && sed -i 's|^fence_all .*|fence_all /bin/true|' /etc/dlm/dlm.conf"])
    try:
        refused(node, 1, "mount", lab.lun, MOUNT_POINT, "-o", "lock=dlm,node=n3", parts=("lock=dlm", "fence_all"), timeout=120)
    finally:
        node.run(["cp", "/run/dlm.conf", "/etc/dlm/dlm.conf"])


def test_all_that_was_left_is_sound(lab):
    """After deaths, power cuts and restarts of the target; unmounted everywhere."""
    for node in lab.nodes:
        csvfs.csvadm(node, ["umount", MOUNT_POINT])
    assert adm(lab.nodes[0], "check", lab.lun)["clean"] is True
