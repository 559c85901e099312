# SPDX-License-Identifier: GPL-2.0-or-later
"""Two nodes on a kernel disk lose their link just after the target has forgotten both keys."""
from commands import volume as status
from disks import EVENT_S, Disk
from harness.wait import wait_until
from test_disk_idle import FILE, mount_again, restart_target, write
from test_disk_volume import key

LAB = {"nodes": 2, "luns": 1, "use_csvfs": True}


def test_one_side_wins_after_a_target_restart(lab):
    before = {node: mount_again(lab, node) for node in lab.nodes}

    def logged(text):
        return [node for node in lab.nodes if text in (node.dir / "csvfs.log").read_bytes()[before[node][1]:]]

    write(lab.nodes[0], "before")
    restart_target(lab)
    lab.net_cut("n1")
    wait_until("a winner and a loser", lambda: logged(b"replay of slot") and logged(b"is out on this node"), EVENT_S)
    (winner,), (loser,) = logged(b"replay of slot"), logged(b"is out on this node")
    assert winner is not loser
    assert winner.run(["cat", FILE]).stdout == "before"
    write(winner, "after")
    assert status(winner)["incarnation"] == before[winner][0]
    assert Disk(winner, lab.disk()).keys() == {key(winner)}
