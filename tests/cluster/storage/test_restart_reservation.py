# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs crashes while it moves tgt's reservation to its own session (lib/scsi/pr_holder.c)."""
import contextlib
import errno
from concurrent.futures import ThreadPoolExecutor

import pytest

import redirect
from agents import errno_of
from commands import adm, volume
from daemons import crash, kill_pids, kill_program, stop_pids
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, VOLUME
from metrics import Metrics
from test_handoff_stops import stage  # noqa: F401
from test_join import reservation
from test_local import POINT, lun, read, write  # noqa: F401
from test_reload import STOPPING
from test_restart import CREATE, hold_at, let_go, life, n1, restarting, stop_file, wait_held  # noqa: F401

from kill.stage import equip, held_file, strip


def state(cluster):
    found = reservation(cluster, "n3")
    return sorted(found["keys"]), found["type"]


@contextlib.contextmanager
def reloading(cluster, node, point=POINT, at="SPARE.moved"):
    """The new program of a mount waits at a stop point, by default in its move."""
    hold_at(node, at)
    with node.popen([STOPPING / "csvadm", "node", "reload", point]):
        wait_held(cluster, node)
        yield
        let_go(node)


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
        with restarting(cluster, n1, "READER.waited"):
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


@pytest.fixture
def n3(cluster, n1):  # noqa: F811
    """The third node runs the test build too, so that any node can be held."""
    node = cluster.node("n3")
    adm(node, "umount", MOUNT_POINT)
    equip(node)
    csvfs.mount(node, cluster.lun)
    yield node
    let_go(node)
    strip(node)


@pytest.mark.parametrize("then, key, kind", [("nothing", 0x1234, 7), ("nothing", 0x1234, 3), ("crash", 0x1234, 1),
                                             ("crash of the third", 0x1234, 0), ("crash", 0, 0),
                                             ("restart of tgt", 0, 1), ("restart of tgt", 0, 3)])
def test_the_victim_finishes_its_move_during_the_fence(cluster, n3, place, trio, then, key, kind):  # noqa: F811
    """tgt ignores the recoverer's first move, so the fence frees the maker. Its memory then has this key and type."""
    recoverer, victim, third = sorted(cluster.nodes, key=life)
    writer, heir = (trio[cluster.nodes.index(node)] for node in (victim, third))
    before = life(recoverer), life(third), state(cluster)[1]
    writer.open("disk", f"{place}/disk.img", CREATE)
    writer.fsync("disk")
    hold_at(recoverer, "MAKER.moved")
    with ThreadPoolExecutor() as pool:
        with restarting(cluster, victim, "SPARE.moved"):
            writer.begin("pwrite", "disk", "late", 0)
            fence = pool.submit(adm, recoverer, "node", "fence", victim.name, "--yes")
            wait_held(cluster, recoverer)
            assert state(cluster)[1] != before[2]
            stop_file(victim).write_text("SPARE.returned hold")
        wait_held(cluster, victim)
        assert state(cluster)[1] == before[2]
        stop_file(recoverer).write_text("MAKER.preempted hold")
        with cluster.target.overwrite_freed(key, kind):
            let_go(recoverer)
            wait_held(cluster, recoverer)
        if then == "crash":
            crash(recoverer)
        elif then == "crash of the third":
            with restarting(cluster, third, "RESTART.opened"):
                pass
        let_go(recoverer)
        if then == "restart of tgt":
            cluster.wait_until("the advice", lambda: "restart tgt" in str(volume(recoverer)["reason"]), 30)
            cluster.target.stop()
            cluster.target.start()
        fence.result()
    heir.open("disk", f"{place}/disk.img", "O_RDWR")
    heir.pwrite("disk", "new", 0)
    let_go(victim)
    assert errno_of(writer.finish) in (errno.EIO, errno.ENOTCONN, errno.ECONNABORTED)
    for node in (third, recoverer):
        node.run([STOPPING / "csvadm", "node", "reload", MOUNT_POINT])
        assert node.run(["cat", f"{place}/disk.img"]).stdout == "new"
    assert (life(recoverer), life(third)) == before[:2]
    assert (state(cluster)[1] == before[2]) == bool(key or kind)  # Nodes work with zeros, and leave them.
    if not key and not kind:
        adm(recoverer, "umount", MOUNT_POINT)
        csvfs.mount(recoverer, cluster.lun)
        heir.fsync("disk")
        cluster.target.stop()
        cluster.target.start()
        cluster.wait_until("a new reservation", lambda: state(cluster)[1] == before[2], 30)


@pytest.mark.parametrize("event", ["crash", "crash before the move", "reload", "reload before the move"])
def test_the_recoverer_is_replaced_while_another_node_dies_in_a_move(cluster, n1, place, trio, event):  # noqa: F811
    recoverer, mover = sorted(cluster.nodes[:2], key=life)
    agent, before = trio[recoverer is not n1], (life(recoverer), state(cluster)[1])
    adm(cluster.node("n3"), "umount", MOUNT_POINT)
    agent.open("disk", f"{place}/disk.img", CREATE)
    agent.pwrite("disk", "not flushed", 0)
    if event == "reload":
        with reloading(cluster, mover, MOUNT_POINT):
            recoverer.run([STOPPING / "csvadm", "node", "reload", MOUNT_POINT])
            cluster.poweroff(mover.name)
    elif event == "reload before the move":
        with reloading(cluster, recoverer, MOUNT_POINT, "RESTART.opened"), restarting(cluster, mover, "SPARE.moved"):
            cluster.poweroff(mover.name)
    else:
        with restarting(cluster, recoverer, "RESTART.announced" if event == "crash" else "RESTART.opened"):
            with restarting(cluster, mover, "SPARE.moved"):
                cluster.poweroff(mover.name)
    agent.pwrite("disk", "!", 11)
    agent.fsync("disk")
    cluster.wait_until("the fence", lambda: len(state(cluster)[0]) == 1, 30)
    assert (agent.pread("disk", 12, 0), life(recoverer), state(cluster)[1]) == ("not flushed!", *before)


def test_a_mounter_leaves_the_recoverer_its_spare_key(cluster, n1):  # noqa: F811
    n2, before = cluster.node("n2"), life(n1)
    adm(n2, "umount", MOUNT_POINT)
    cluster.target.end_connections(n1)
    cluster.wait_until("a lost session's key", lambda: len(state(cluster)[0]) == 3, 30)
    hold_at(n1, "SPARE.moved")
    hold_at(n2, "MOUNT.written")
    with ThreadPoolExecutor() as pool:
        mounting = pool.submit(csvfs.mount, n2, cluster.lun)
        wait_held(cluster, n2)
        kill_program(cluster.node("n3"), "csvfs")
        wait_held(cluster, n1)
        stop_file(n2).write_text("MOUNT.checked hold")
        let_go(n2)
        wait_held(cluster, n2)
        fences = count_fences(n1)
        for node in (n1, n2):
            let_go(node)
        mounting.result()
    cluster.wait_until("the fence", lambda: count_fences(n1) > fences, 15)
    n1.run(["touch", MOUNT_POINT])
    assert life(n1) == before


def test_a_redirected_node_crashes_in_its_move(cluster, n1, place, trio):  # noqa: F811
    with redirect.addresses(cluster):
        before = life(n1), state(cluster)
        trio[0].open("disk", f"{place}/disk.img", CREATE)
        trio[0].pwrite("disk", "not flushed", 0)
        hold_at(n1, "SPARE.moved")
        cluster.lun_cut("n1")
        trio[0].begin("fsync", "disk")
        wait_held(cluster, n1)
        crash(n1)
        let_go(n1)
        trio[0].finish()
        redirect.wait_redirected(cluster, n1)
        assert cluster.node("n2").run(["cat", f"{place}/disk.img"]).stdout == "not flushed"
        assert (life(n1), state(cluster)) == before


def mount_with_stops(node, lun, *options):  # noqa: F811
    node.run(["env", f"CSV_STOP_FILE={stop_file(node)}", BIN / "csvadm", "mount", lun.url, POINT,
              *lun.options(node, *options)])


def test_the_last_node_dies_in_a_move(cluster, n1, place):  # noqa: F811
    n2, kind = cluster.node("n2"), state(cluster)[1]
    for node in cluster.nodes[1:]:
        adm(node, "umount", MOUNT_POINT)
    n1.run(["dd", f"of={place}/file", "conv=fsync"], input="durable")
    with restarting(cluster, n1, "SPARE.moved"):
        cluster.poweroff("n1")
    left = state(cluster)
    assert adm(n2, "volume", "info", cluster.lun)["name"] == VOLUME
    assert state(cluster) == left
    csvfs.mount(n2, cluster.lun)
    assert n2.run(["cat", f"{place}/file"]).stdout == "durable"
    assert (len(state(cluster)[0]), state(cluster)[1]) == (1, kind)


@pytest.mark.parametrize("then", ["mount", "takeover", "format"])
def test_a_local_mount_dies_in_a_move(cluster, lun, then):  # noqa: F811
    node = cluster.node("n2")
    mount_with_stops(node, lun)
    write(cluster, "n2", "durable")
    pid = lun.pid("n2")
    with reloading(cluster, node):
        kill_pids(node, [pid])
    node.run(["umount", "-l", POINT])
    left = lun.keys()
    lun.refused("n3", parts=["n2"])
    assert lun.keys() == left
    if then == "format":
        lun.format("--takeover")
    else:
        name, *options = ["n2"] if then == "mount" else ["n3", "takeover"]
        lun.mount(name, *options)
        assert read(cluster, name) == "durable"
        lun.umount(name)
    assert lun.keys() == []


def test_a_read_only_local_mount_crashes_in_a_move(cluster, lun):  # noqa: F811
    node = cluster.node("n3")
    lun.mount("n3")
    write(cluster, "n3", "durable")
    lun.umount("n3")
    mount_with_stops(node, lun, "ro")
    before, pid = lun.keys(), lun.pid("n3")
    with reloading(cluster, node):
        crash(node, pid)
    assert (read(cluster, "n3"), lun.keys()) == ("durable", before)


def test_a_local_mount_crashes_in_the_move_of_a_reload(cluster, lun, trio):  # noqa: F811
    node, agent = cluster.node("n3"), trio[2]
    mount_with_stops(node, lun)
    before, pid = lun.keys(), lun.pid("n3")
    agent.open("disk", f"{POINT}/disk.img", CREATE)
    agent.pwrite("disk", "before", 0)
    with reloading(cluster, node):
        crash(node, pid)
    agent.pwrite("disk", "!", 6)
    agent.fsync("disk")
    assert (agent.pread("disk", 7, 0), lun.keys()) == ("before!", before)


def test_a_reload_is_retried_after_a_pause_of_its_own_path(cluster, n1, place, trio):  # noqa: F811
    """Another node's move causes such a pause, but too briefly to test. Here a restart of the target stands for it."""
    one = trio[0]
    one.open("disk", f"{place}/disk.img", CREATE)
    one.pwrite("disk", "old".ljust(4096), 0)
    hold_at(n1, "RELOAD.prepared")
    with n1.popen([STOPPING / "csvadm", "node", "reload", MOUNT_POINT]) as command:
        wait_held(cluster, n1)
        cluster.target.stop()
        try:
            one.begin("pwrite", "disk", "new".ljust(4096), 0)
            cluster.wait_until("the pause", lambda: csvfs.volume_state(n1) == "paused", 30)
            cluster.wait_until("the write", lambda: Metrics(n1.run([BIN / "csvadm", "metrics"]).stdout, lint=False)(
                "csvfs_volume_io_pending_requests", volume=VOLUME, op="write"), 30)
            stop_file(n1).write_text("RELOAD.retried hold")
            let_go(n1)
            cluster.wait_until("the retry", lambda: held_file(n1).exists() or command.poll() is not None, 30)
        finally:
            cluster.target.start()
            one.finish()
            csvfs.wait_online(n1)
            let_go(n1)
    assert command.returncode == 0 and one.pread("disk", 3, 0) == "new"
