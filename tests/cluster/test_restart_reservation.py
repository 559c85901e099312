# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs crashes while it moves tgt's reservation to its own session (lib/scsi/pr_holder.c)."""
import errno

import pytest

from agents import errno_of
from commands import adm
from daemons import crash, kill_program, stop_pids
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT
from test_handoff_stops import stage  # noqa: F401
from test_join import reservation
from test_local import POINT, lun  # noqa: F401
from test_reload import STOPPING
from test_restart import CREATE, hold_at, let_go, life, n1, restarting, stop_file, wait_held  # noqa: F401


def state(cluster):
    found = reservation(cluster, "n2")
    return sorted(found["keys"]), found["type"]


def count_fences(node):
    return (node.dir / "csvfs.log").read_text(encoding="utf-8").count("fence of slot")


@pytest.mark.parametrize("at", ["SPARE.taken", "SPARE.moved", "SPARE.typed", "SPARE.returned"])
def test_successors_crash_while_they_remove_lost_sessions(cluster, n1, place, trio, at):  # noqa: F811
    one, two, _ = trio
    before = life(n1), state(cluster)
    one.open("disk", f"{place}/disk.img", CREATE)
    one.pwrite("disk", "not flushed", 0)
    with restarting(cluster, n1, at):
        crash(n1)
    one.pwrite("disk", "!", 11)
    two.open("disk", f"{place}/disk.img", "O_RDONLY")
    assert two.pread("disk", 12, 0) == "not flushed!"
    assert (life(n1), state(cluster)) == before


def test_the_successor_of_an_unfinished_move_is_fenced(cluster, n1, place, trio):  # noqa: F811
    """The fence comes after the successor has seen its reservation, and before it registers."""
    one, two, _ = trio
    one.open("disk", f"{place}/disk.img", CREATE)
    one.fsync("disk")
    with restarting(cluster, n1, "SPARE.moved"):
        stop_pids(n1, n1.named("csvfs"))
        with restarting(cluster, n1, "RESTART.moving"):
            one.begin("pwrite", "disk", "late", 0)
            old = set(state(cluster)[0])
            adm(two.node, "node", "fence", "n1", "--yes")
            two.open("disk", f"{place}/disk.img", "O_RDWR")
            two.pwrite("disk", "n2", 0)
            fenced = old - set(state(cluster)[0])
    assert errno_of(one.finish) in (errno.EIO, errno.ENOTCONN, errno.ECONNABORTED)
    assert two.pread("disk", 4, 0) == "n2"
    assert fenced and fenced.isdisjoint(state(cluster)[0])


@pytest.mark.parametrize("keeper", ["lives", "dies"])
def test_a_recoverer_crashes_while_it_becomes_the_maker(cluster, n1, place, trio, keeper):  # noqa: F811
    recoverer, victim = min(cluster.nodes[:2], key=life), cluster.node("n3")
    adm(recoverer, "umount", MOUNT_POINT)  # Only a new registration has no type.
    csvfs.mount(recoverer, cluster.lun)
    before = life(recoverer), state(cluster)[1]
    trio[2].open("disk", f"{place}/disk.img", CREATE)
    trio[2].pwrite("disk", "durable", 0)
    trio[2].fsync("disk")
    hold_at(recoverer, "MAKER.moved")
    kill_program(victim, "csvfs")
    wait_held(cluster, recoverer)
    assert state(cluster)[1] != before[1]
    if keeper == "lives":
        crash(recoverer)
    else:
        kill_program(recoverer, "csvfs")
    let_go(recoverer)
    cluster.wait_until("the move to be finished", lambda: state(cluster)[1] == before[1], 30)
    reader = trio[recoverer is n1]
    reader.open("disk", f"{place}/disk.img", "O_RDWR")
    assert reader.pread("disk", 7, 0) == "durable"
    assert keeper == "dies" or life(recoverer) == before[0]


def test_a_node_is_fenced_during_the_move_of_a_third(cluster, n1, place, trio):  # noqa: F811
    recoverer, mover = sorted(cluster.nodes[:2], key=life)
    victim, before = cluster.node("n3"), (life(recoverer), life(mover))
    trio[2].open("disk", f"{place}/disk.img", CREATE)
    trio[2].pwrite("disk", "durable", 0)
    trio[2].fsync("disk")
    with restarting(cluster, mover, "SPARE.moved"):
        fences = count_fences(recoverer)
        kill_program(victim, "csvfs")
        cluster.wait_until("the fence", lambda: count_fences(recoverer) > fences, 15)
    for agent in trio[:2]:
        agent.open("disk", f"{place}/disk.img", "O_RDONLY")
        assert agent.pread("disk", 7, 0) == "durable"
    assert (life(recoverer), life(mover)) == before


def test_a_local_mount_crashes_in_the_move_of_a_reload(cluster, lun, trio):  # noqa: F811
    node, agent = cluster.node("n3"), trio[2]
    node.run(["env", f"CSV_STOP_FILE={stop_file(node)}", BIN / "csvadm", "mount", lun.url, POINT, *lun.options(node)])
    before, pid = lun.keys(), lun.pid("n3")
    agent.open("disk", f"{POINT}/disk.img", CREATE)
    agent.pwrite("disk", "before", 0)
    hold_at(node, "SPARE.moved")
    with node.popen([STOPPING / "csvadm", "node", "reload", POINT]):
        wait_held(cluster, node)
        crash(node, pid)
        let_go(node)
    agent.pwrite("disk", "!", 6)
    agent.fsync("disk")
    assert (agent.pread("disk", 7, 0), lun.keys()) == ("before!", before)
