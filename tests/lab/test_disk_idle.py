# SPDX-License-Identifier: GPL-2.0-or-later
"""A node that sends no I/O loses the path of its kernel disk, or its key. It must act as a busy node does."""
import contextlib

import pytest

from commands import adm
from commands import volume as status
from daemons import kill_program
from disks import EVENT_S
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT
from harness.wait import wait_until

FILE = f"{MOUNT_POINT}/idle"
SYSFS = '"/sys/block/$(basename "$(readlink -f "$0")")"'  # of the disk $0
# An idle mount reads once in 5 s. This waits for 3 s without a request.
AWAIT_IDLE = f"""
stat={SYSFS}/stat quiet=0
while [ $quiet -lt 3 ]; do
    read -r now <"$stat" || exit
    [ "$now" = "$before" ] && quiet=$((quiet + 1)) || quiet=0
    before=$now
    sleep 1
done
"""


@contextlib.contextmanager
def cable_cut(lab, node):
    """The kernel holds every request."""
    lab.lun_cut(node.name)
    try:
        yield
    finally:
        lab.set_link(node.name, "stor", True)


@contextlib.contextmanager
def disk_offline(lab, node):
    """The kernel fails every request at once, as it does after its own timeout."""
    command = ["sh", "-c", f'echo "$1" >{SYSFS}/device/state', lab.disk()]
    node.run([*command, "offline"])
    try:
        yield
    finally:
        node.run([*command, "running"])


def mount_again(lab, node, *options):
    """A new mount has nothing to write back. Returns its incarnation, and the size of its log."""
    csvfs.csvadm(node, ["umount", MOUNT_POINT])
    mounted = adm(node, "mount", lab.lun, MOUNT_POINT, "-o", ",".join([csvfs.mount_options(node), *options]))
    node.run(["sh", "-c", AWAIT_IDLE, lab.disk()])
    return mounted["incarnation"], (node.dir / "csvfs.log").stat().st_size


def wait_for(node, state, start):
    """Reads the log from offset `start`, because csvadm status would make the node read the LUN."""
    log = node.dir / "csvfs.log"
    wait_until(f"the volume to be {state} on {node.name}",
               lambda: f"state {state}".encode() in log.read_bytes()[start:], EVENT_S)


def await_disk(lab, node):
    read = ["dd", f"if={lab.disk()}", "of=/dev/null", "bs=4096", "count=1", "iflag=direct"]
    wait_until("the disk to answer", lambda: node.run(read, check=False).returncode == 0, EVENT_S)


def restart_target(lab):
    """tgt forgets all keys. The kernels log in again, and no request of an idle mount fails."""
    for node in lab.nodes:
        node.run(["sh", "-c", AWAIT_IDLE, lab.disk()])
    lab.target.stop()
    lab.target.start()
    for node in lab.nodes:
        await_disk(lab, node)


def write(node, text):
    node.run(["sh", "-c", 'printf "$0" >"$1" && sync "$1"', text, FILE])


@pytest.mark.parametrize("fault", [cable_cut, disk_offline])
def test_an_idle_node_pauses_and_continues(lab, fault):
    one, two, _ = lab.nodes
    incarnation, start = mount_again(lab, one)
    with fault(lab, one):
        wait_for(one, "paused", start)
    wait_for(one, "online", start)
    write(one, fault.__name__)
    assert two.run(["cat", FILE]).stdout == fault.__name__
    assert status(one)["incarnation"] == incarnation


@pytest.mark.parametrize("fault", [cable_cut, disk_offline])
def test_an_idle_node_gives_up_after_path_timeout(lab, fault):
    one, two, _ = lab.nodes
    _, start = mount_again(lab, one, "path_timeout=20")
    with fault(lab, one):
        wait_for(one, "failed", start)
        write(two, fault.__name__)
    await_disk(lab, one)
    one.run([BIN / "csvadm", "node", "rejoin"])
    csvfs.wait_online(one)
    assert one.run(["cat", FILE]).stdout == fault.__name__


def test_idle_nodes_recover_a_dead_one_after_a_target_restart(lab):
    *survivors, victim = lab.nodes
    before = {node: mount_again(lab, node) for node in lab.nodes}

    def logs():
        return b"".join((node.dir / "csvfs.log").read_bytes()[before[node][1]:] for node in survivors)

    restart_target(lab)
    kill_program(victim, "csvfs")
    wait_until("the recovery", lambda: b"replay of slot" in logs() or b"is out on this node" in logs(), EVENT_S)
    assert b"is out on this node" not in logs()
    for node in survivors:
        write(node, node.name)
        assert status(node)["incarnation"] == before[node][0]
