# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm move is killed during its copy, and on either side of its commit, alone, with QEMU or with its node."""
import shutil
import signal

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import lost_records
from test_handoff_volumes import SECOND, disks, mount_second  # noqa: F401
from test_migrate import goes_on, hooks, qemus, records  # noqa: F401
from test_same_disks import Web1
from test_vm_copies import disks_of, interrupt, numbers
from vm import bootsector
from vmcommands import BUSY, INVALID, MISSING, create, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
HOME = f"{SECOND}/vms/web1"


# The helper dies when it is about to rename this file. The old definition loses its name before the new one gets it.
@pytest.mark.parametrize("dies", ["alone", "with-qemu", "with-node"])
@pytest.mark.parametrize("renames", ["web1.ini", ".definition"], ids=["before", "after"])
def test_a_second_run_moves_every_record(cluster, nodes, place, tmp_path, hooks, disks,  # noqa: F811
                                         renames, dies):
    web1 = Web1(cluster, place, tmp_path)
    n1, n2 = web1.nodes
    web1.start("disk0.raw")
    words = "vm", "move", "web1", "--volume", "vol2"
    try:
        killer = ["strace", "-f", "-o", "/dev/null", "-P", "web1.ini",
                  "-e", f"inject=rename,renameat:signal=KILL:when={1 if renames == 'web1.ini' else 2}"]
        assert n1.run([*killer, BIN / "csvadm", *words], check=False).returncode
        assert not web1.execute("query-status")["running"]
        assert n1.path(f"{place}/web1.ini").exists() == (renames == "web1.ini")
        assert "vm move again" in refused(n1, BUSY, "vm", "resume", "web1")
        if dies == "with-node":
            cluster.poweroff(n1.name)
            cluster.heal()
            mount_second(cluster, n1)
        elif dies == "with-qemu":
            n1.run(["kill", "-KILL", *qemus(n1)])
        if dies != "alone":
            wait_until("the leases to end", lambda: not csvadm(n1, "handle", "list", "--vm", "web1")["handles"])
            if renames != "web1.ini":
                assert "move of web1 to vol2 is not finished" in refused(n2, MISSING, "vm", "start", "web1")
                assert "move of web1 to vol2 is not finished" in run(n2, 0, "vm", "list").stderr
                assert "can only be finished" in refused(n2, BUSY, *words[:4], "vol1")
            csvadm(n2, *words[:2], f"{place}/web1.ini" if renames == "web1.ini" else "web1", *words[3:])
        else:
            csvadm(n1, *words)
            goes_on(n1)
            web1.execute("stop")
    finally:
        csvadm(n1, "vm", "stop", "--all", "--force")
    assert not list(n1.path(place).glob("web1.ini*")) and not list(n1.path(HOME).glob(".*"))
    acknowledged = numbers(records(n1)[web1.logged[0]:])
    assert acknowledged and lost_records(n2, [(disks_of(n2, "web1")[0], "raw")], acknowledged, tmp_path) == []
    csvadm(n2, "vm", "delete", "web1", "--yes")


def test_a_busy_guest_survives_cancelled_copies(cluster, nodes, place, tmp_path, hooks, disks):  # noqa: F811
    """Each run cancels the block job that the one before has left."""
    bootsector.rests = False
    web1 = Web1(cluster, place, tmp_path)
    web1.start("os.qcow2")
    for _ in range(6):
        interrupt(web1.node, "copying", signal.SIGKILL, "vm", "move", "web1", "--volume", "vol2")
        goes_on(web1.node)
    try:
        csvadm(web1.node, "vm", "move", "web1", "--volume", "vol2")
        goes_on(web1.node)
    finally:
        csvadm(web1.node, "vm", "stop", "--all", "--force")
    assert "\nE " not in records(web1.node)[web1.logged[0]:]


def test_a_killed_move_is_named_and_can_be_given_up(cluster, nodes, place, tmp_path, hooks, disks):  # noqa: F811
    web1 = Web1(cluster, place, tmp_path)
    n1, n2 = web1.nodes
    web1.start("disk0.raw")
    killer = ["strace", "-f", "-o", "/dev/null", "-P", "web1.ini", "-e", "inject=rename,renameat:signal=KILL"]
    assert n1.run([*killer, BIN / "csvadm", "vm", "move", "web1", "--volume", "vol2"], check=False).returncode
    for text in (refused(n1, BUSY, "vm", "backup", "web1", tmp_path / "backup"),
                 run(n1, 0, "vm", "show", "web1").stderr):
        assert "move of web1 to vol2 is not finished" in text
    assert "vm move" in run(n1, INVALID, "migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}").stderr
    assert csvadm(n1, "vm", "move", "web1", "--volume", "vol1")["definition"] == f"{place}/web1.ini"
    goes_on(n1)
    assert not n1.path(HOME).exists()
    web1.moves()


def test_a_move_to_a_full_volume(cluster, nodes, place, tmp_path, hooks, disks):  # noqa: F811
    web1 = Web1(cluster, place, tmp_path)
    node, filler = web1.node, f"{SECOND}/filler"
    web1.shell("qemu-img create -f qcow2 more.qcow2 65M; qemu-io more.qcow2 -c 'write 0 65M'")
    web1.start("os.qcow2", "more.qcow2")
    try:
        node.run(["fallocate", "-l", shutil.disk_usage(node.path(SECOND)).free - (20 << 20), filler])
        done = node.run([BIN / "csvadm", "vm", "move", "web1", "--volume", "vol2"], check=False)
    finally:
        node.run(["rm", filler])
    assert done.returncode and "free some space" in done.stderr
    assert not node.path(HOME).exists()
    goes_on(node)


def test_delete_names_what_an_abandoned_move_has_left(nodes, tmp_path, disks):  # noqa: F811
    n1 = nodes[0]
    create(n1, tmp_path, "web1", "--volume", "vol1")
    killer = ["strace", "-f", "-o", "/dev/null", "-P", "web1.ini", "-e", "inject=renameat:signal=KILL"]
    assert n1.run([*killer, BIN / "csvadm", "vm", "move", "web1", "--volume", "vol2"], check=False).returncode
    assert f"a copy in {HOME}" in run(n1, 0, "vm", "delete", "web1", "--yes").stderr
