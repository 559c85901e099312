# SPDX-License-Identifier: GPL-2.0-or-later
"""The locks and handoffs of a mount while a successor takes it over from a crashed csvfs (L12, H12).

n1 and n2 run the test build of csvfs, so that a test can hold a process at a place.
"""
import contextlib
import errno
import random
import select
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from agents import Agent, errno_of
from commands import adm, refused, volume
from containers import BLOCK, make_disk
from daemons import crash, keepers_of, kill_pids, kill_program, lockd_pids, pid_of
from harness import csvfs
from harness.instance import MOUNT_POINT, ROOT, VOLUME
from harness.seed import SEED
from plainvm import PlainVm, make_disks
from test_cache_loss import data_chunks, unique_block
from test_handoff import lease, opens
from test_handoff_lost import states
from test_handoff_stops import stage  # noqa: F401
from test_handoff_volumes import SECOND, disks, pair, prepare, writes  # noqa: F401
from test_view_migration import MORE, has_all_of, log  # noqa: F401

sys.path.append(str(ROOT / "tests" / "matrix"))

from kill import step  # noqa: E402
from kill.beds import life  # noqa: E402
from kill.places import PLACES  # noqa: E402
from kill.rows import Row  # noqa: E402
from kill.stage import held_file, hold_at, let_go, stop_file  # noqa: E402

CREATE = "O_RDWR|O_CREAT"
TIMEOUT = 6
REATTACH_S = 5


@pytest.fixture
def n1(stage, cluster):  # noqa: F811
    node = cluster.node("n1")
    yield node
    let_go(node)


def wait_held(cluster, node):
    cluster.wait_until(f"{node.name} to reach its place", held_file(node).exists, 30, every=0.01)


@contextlib.contextmanager
def restarting(cluster, node, place="RESTART.announced"):
    """csvfs has crashed, and its successor stands at the place."""
    hold_at(node, place)
    crash(node)
    try:
        wait_held(cluster, node)
        yield
    finally:
        let_go(node)  # An agent that waits for a held csvfs cannot be killed.


def is_waiting(agent):
    return not select.select([agent.child.stdout], [], [], 0)[0]


def ranges(node):
    return adm(node, "lock", "dump", VOLUME)["ranges"]


# Safety rules: L12
def test_locks_stay_and_others_go_on(cluster, n1, place, trio):
    one, two, three = trio
    n2, before = cluster.node("n2"), life(n1)
    n2.run(["mkdir", f"{place}/n2"])
    for name, agent in (("n2", two), ("n3", three)):
        agent.open("own", f"{place}/n2/{name}", CREATE)
    one.open("file", f"{place}/file", CREATE)
    two.open("file", f"{place}/file", "O_RDWR")
    one.posix_lock("file", "w", 0, 1)
    one.pwrite("file", "not flushed", 0)
    with restarting(cluster, n1):
        told = volume(n1)
        assert told["state"] == "paused" and "csvfs has crashed" in told["reason"] and life(n1) == before
        for node in cluster.nodes[1:]:
            wait, = cluster.wait_until("the status to name n1", lambda: adm(node, "status")["waiting_for"], 10)
            assert wait["node"] == "n1" and "its csvfs has crashed" in wait["reason"]
            assert volume(node)["state"] == "online"
        assert errno_of(two.posix_lock, "file", "w", 0, 1) == errno.EAGAIN
        two.begin("pread", "file", 11, 0)
        three.call("mkdir", f"{place}/n2/new locks are granted")
        assert is_waiting(two)
    assert two.finish() == "not flushed"
    assert errno_of(two.posix_lock, "file", "w", 0, 1) == errno.EAGAIN
    one.posix_lock("file", "u", 0, 1)
    two.posix_lock("file", "w", 0, 1)
    assert life(n1) == before
    cluster.wait_until("the status to forget n1", lambda: not adm(n2, "status")["waiting_for"], 10)


def test_mount_is_not_dead_after_a_crash_of_a_successor(cluster, n1):
    """csvlockd and csvadm umount take a mount for dead if no process in its file lives."""
    def named():
        lines = n1.run(["sh", "-c", "grep -hE '^(pid|keeper)=' /run/csvfs/mounts/*"]).stdout.split()
        return [int(line.partition("=")[2]) for line in lines]

    with restarting(cluster, n1, "RESTART.begun"):
        keeper, = keepers_of(n1, pid_of(n1, "csvfs"))
        assert keeper in named()
        assert crash(n1) == keeper
    n1.run(["stat", "-f", MOUNT_POINT])


def test_requests_in_flight(cluster, n1, place, trio):
    """n1 waits for two ranges. They become free while it restarts, and one of the waiters is killed."""
    one, two, _ = trio
    with Agent(n1) as killed:
        for agent in (one, two, killed):
            agent.open("file", f"{place}/file", CREATE)
        two.posix_lock("file", "w", 0, 2)
        one.begin("posix_wait", "file", "w", 0, 1)
        killed.begin("posix_wait", "file", "w", 1, 1)
        cluster.wait_until("both to wait", lambda: len(ranges(n1)) == 3, 10)
        with restarting(cluster, n1):
            killed.child.kill()
            two.posix_lock("file", "u", 0, 2)
    one.finish()
    two.posix_wait("file", "w", 1, 1)
    assert errno_of(two.posix_lock, "file", "w", 0, 1) == errno.EAGAIN


def test_counter_under_contention(cluster, n1, place, trio):
    """Three nodes add to one counter under a byte-range lock, which also moves the file's delegation and its inode."""
    print("seed", SEED)
    rng, before, rounds, count = random.Random(SEED), life(n1), 6, 5
    for agent in trio:
        agent.open("file", f"{place}/file", CREATE)
    for _ in range(rounds):
        for agent in trio:
            agent.begin("count_under_lock", "file", count)
        time.sleep(rng.random() * 0.1)
        crash(rng.choice((n1, n1, cluster.node("n2"))))
        for agent in trio:
            agent.finish()
    assert [agent.sum("file", 1) for agent in trio] == [3 * rounds * count] * 3
    assert life(n1) == before
    cluster.wait_until("no lock to be left", lambda: not ranges(n1), 10)


@pytest.mark.parametrize("at", ["FENCE.marked", "REPLAY.done"])
def test_recoverer_crashes(cluster, n1, place, trio, at):
    """The successor is given the order again."""
    n2, n3 = cluster.nodes[1:]
    recoverer = min((n1, n2), key=life)
    before = life(recoverer)
    trio[2].open("disk", f"{place}/disk.img", CREATE)
    trio[2].pwrite("disk", "durable", 0)
    trio[2].fsync("disk")
    hold_at(recoverer, at)
    kill_program(n3, "csvfs")
    wait_held(cluster, recoverer)
    crash(recoverer)
    let_go(recoverer)
    trio[0].open("disk", f"{place}/disk.img", "O_RDWR")
    assert trio[0].pread("disk", 7, 0) == "durable"
    assert life(recoverer) == before


def test_slot_is_used_again_before_its_orphans_are_adopted(cluster, n1, place, trio):
    """The new mount frees them. The recoverer must not wait for the slot's lock, which that mount never gives up."""
    def free():
        return int(n3.run(["df", "--block-size=1", "--output=avail", place]).stdout.split()[1])

    n2, n3 = cluster.nodes[1:]
    recoverer = min((n1, n2), key=life)
    adm(n3, "umount", MOUNT_POINT)  # It then has the slot that its next mount will choose too.
    cluster.mount([n3])
    slot, size = volume(n3)["slot"], 256 << 20
    trio[2].open("file", f"{place}/file", CREATE)
    trio[2].fallocate("file", 0, size)
    trio[2].call("unlink", f"{place}/file")
    n3.run(["sync", place])
    before = free()
    hold_at(recoverer, "ORPHANS.recovered")
    try:
        kill_program(n3, "csvfs")
        trio[2].kill()
        wait_held(cluster, recoverer)
        cluster.heal()
        assert volume(n3)["slot"] == slot
        requests = volume(recoverer)["counters"]["lock_requests"]
    finally:
        let_go(recoverer)
    cluster.wait_until("the adoption", lambda: volume(recoverer)["counters"]["lock_requests"] > requests, 10)
    cluster.wait_until("the orphan's space", lambda: free() > before + size // 2, 30)
    adm(n3, "volume", "freeze", VOLUME)
    adm(n3, "volume", "thaw", VOLUME)
    locks = adm(n3, "lock", "list", VOLUME)["locks"]
    assert [lock["waiters"] for lock in locks if lock["resource"] == f"slot.{slot}"] == [[]]


def test_frozen_by_another_node(cluster, n1, place, trio):
    n2, one = cluster.node("n2"), trio[0]
    one.open("file", f"{place}/file", CREATE)
    one.pwrite("file", "before", 0)
    adm(n2, "volume", "freeze", VOLUME)
    try:
        crash(n1)
        assert one.pread("file", 6, 0) == "before"
        one.begin("pwrite", "file", "behind", 0)
        cluster.wait_until("n1 to say so", lambda: volume(n1)["state"] == "frozen", 10)
        assert volume(n1)["counters"]["blocks_written"] == 0 and is_waiting(one)
    finally:
        adm(n2, "volume", "thaw", VOLUME)
    assert one.finish() == 6


# Safety rules: K5
@pytest.mark.parametrize("how, crashes", [("lies", 3), ("aside", 4)], ids=["assertion", "other-thread"])
def test_request_that_crashes_fails_alone_behind_waiting_ones(cluster, n1, place, how, crashes):
    """K5. Older requests wait for a thaw, and are more than one restart can serve alone."""
    n2, before = cluster.node("n2"), (life(n1), volume(n1)["restarts"] + crashes)
    with contextlib.ExitStack() as stack:
        *waiting, bad = [stack.enter_context(Agent(n1)) for _ in range(4)]
        for number, agent in enumerate(waiting):
            agent.open("file", f"{place}/{number}", CREATE)
        adm(n2, "volume", "freeze", VOLUME)
        try:
            for agent in waiting:
                agent.begin("pwrite", "file", "waits", 0)
            assert errno_of(bad.call, "stat", f"{place}/missing") == errno.ENOENT
            stop_file(n1).write_text(f"CRASHES.poison {how}")
            assert errno_of(bad.call, "stat", f"{place}/poison") == errno.EIO
        finally:
            stop_file(n1).unlink(missing_ok=True)
            adm(n2, "volume", "thaw", VOLUME)
        assert [agent.finish() for agent in waiting] == [5] * 3
    assert life(n1) == before[0] and volume(n1)["restarts"] <= before[1]


def test_discard_in_flight_never_lands(cluster, n1, place, trio):
    """C4. The crashed process's socket still sends an UNMAP when its successor may already reuse the blocks."""
    def on_the_lun():
        with open(cluster.target.backing_file(1), "rb") as lun:
            return sum(chunk.count(text.encode()) for _, chunk in data_chunks(lun.fileno()))

    def unsent(port=""):
        lines = n1.run(["ss", "-Htn", "dport = :3260" + (port and f" and sport = :{port}")]).stdout.splitlines()
        return {words[3].rpartition(":")[2]: int(words[2]) for words in map(str.split, lines)}

    text, blocks, before = unique_block(), 1024, life(n1)
    trio[0].open("file", f"{place}/file", CREATE)
    for megabyte in range(blocks // 256):
        trio[0].pwrite("file", text * 256, megabyte << 20)
    trio[0].fsync("file")
    trio[0].close("file")
    hold_at(n1, "DISCARD.ready")
    trio[0].call("unlink", f"{place}/file")
    wait_held(cluster, n1)
    port, = unsent()
    unmap = "@th,512,8 0x42"  # the command's first byte, behind 32 of TCP and 32 of iSCSI
    n1.run(["nft", "add table inet csv-late; add chain inet csv-late out { type filter hook output priority 0; }; "
                   f"add rule inet csv-late out tcp sport {port} {unmap} drop"])
    try:
        let_go(n1)
        cluster.wait_until("the UNMAP to be sent", lambda: unsent(port)[port] > 48, 10, every=0.01)
        crash(n1)
        trio[0].call("listdir", place)
    finally:
        n1.run(["nft", "delete", "table", "inet", "csv-late"])
    cluster.wait_until("the old socket to end", lambda: not unsent(port).get(port), 30)
    assert (on_the_lun(), life(n1)) == (blocks, before)


def test_own_freeze_ends_and_says_so(cluster, n1, place, trio):
    adm(n1, "volume", "freeze", VOLUME)
    trio[1].begin("open", "file", f"{place}/file", CREATE)
    crash(n1)
    trio[1].finish()
    refused(n1, TIMEOUT, "volume", "thaw", VOLUME, parts=["csvfs has crashed", "not to be trusted"])


def lockd_killed_before(cluster, node):
    kill_program(node, "csvlockd")
    crash(node)
    cluster.start_lockd([node])


def lockd_killed_meanwhile(cluster, node):
    with restarting(cluster, node, "RESTART.restored"):
        kill_program(node, "csvlockd")
        cluster.start_lockd([node])


def lockd_killed_in_a_slow_restart(cluster, node):
    with restarting(cluster, node, "RESTART.opened"):
        kill_program(node, "csvlockd")
        cluster.start_lockd([node])
        time.sleep(REATTACH_S + 2)


def crash_in_the_declaration(cluster, node):
    """The new csvlockd has half of a declaration."""
    hold_at(node, "REATTACH.locks")
    kill_program(node, "csvlockd")
    csvfs.begin_lockd(node)
    wait_held(cluster, node)
    crash(node)


def crash_in_the_restart(cluster, node):
    with restarting(cluster, node, "REATTACH.locks"):
        crash(node)


@pytest.mark.parametrize("fault", [lockd_killed_before, lockd_killed_meanwhile, lockd_killed_in_a_slow_restart,
                                   crash_in_the_declaration, crash_in_the_restart])
def test_second_fault(cluster, n1, place, trio, fault):
    one, two, _ = trio
    disk, before = f"{place}/disk.img", life(n1)
    one.open("disk", disk, CREATE)
    one.ofd_lock("disk", "w", 100, 1)
    one.pwrite("disk", "not flushed", 0)
    fault(cluster, n1)
    one.pwrite("disk", "!", 11)
    two.open("disk", disk, "O_RDONLY")
    assert two.pread("disk", 12, 0) == "not flushed!"
    assert errno_of(two.ofd_lock, "disk", "r", 100, 1) == errno.EAGAIN
    assert not opens(two, disk) and life(n1) == before
    csvfs.wait_online(n1)
    crash(n1)  # the keeper has the new connection
    one.pwrite("disk", "?", 11)
    assert life(n1) == before


@pytest.mark.parametrize("at", ["RESTART.announced", "RESTART.restored"])
def test_fenced_meanwhile(cluster, n1, place, trio, at):
    one, two, _ = trio
    one.open("disk", f"{place}/disk.img", CREATE)
    one.pwrite("disk", "n1", 0)
    one.fsync("disk")
    with restarting(cluster, n1, at):
        one.begin("pwrite", "disk", "late", 0)
        adm(two.node, "node", "fence", "n1", "--yes")
        two.open("disk", f"{place}/disk.img", "O_RDWR")
        two.pwrite("disk", "n2", 0)
    assert errno_of(one.finish) in (errno.EIO, errno.ENOTCONN, errno.ECONNABORTED)
    assert two.pread("disk", 4, 0) == "n2"


class Crashed(Row):
    goes_on = True

    def strike(self, scene):
        scene.mark()
        crash(scene.victim)


@pytest.mark.parametrize("at", PLACES, ids=[at.name for at in PLACES])
def test_handoff_goes_on(stage, at):  # noqa: F811
    """The csvfs that has reached the place crashes. The handoff ends as if nothing had happened."""
    if any(agent.child.poll() is not None for agent in stage.agents.values()):  # an earlier test has fenced its node
        stage.new_agents()
    before = [life(node) for node in stage.sides]
    entry = step.try_step(stage, Crashed("csvfs-crashed", ""), at.at, at)
    assert entry.get("outcome") == ("kept" if at.request == "takeback" else "moved"), entry
    assert [life(node) for node in stage.sides] == before


def hold_before_the_tables(cluster, node, writer):
    """csvfs crashes with changed tables of a view, and its successor stands where it gives them back."""
    hold_at(node, "VIEW.inherit")
    for block in range(10):  # the timer may write the tables before the crash
        writer.pwrite("view", "x", block * BLOCK)
        crash(node)
        writer.begin("pread", "view", 1, block * BLOCK)
        cluster.wait_until("the successor", lambda: held_file(node).exists() or not is_waiting(writer), 30, every=0.01)
        if held_file(node).exists():
            return
        writer.finish()
    pytest.fail("no crash has left changed tables")


def test_commit_waits_for_the_tables_of_views(cluster, n1, place, trio):
    """The commit is ordered while the successor still restores the view of another VM."""
    one, two, three = trio
    disk = f"{place}/disk.img"
    one.open("disk", disk, CREATE)
    one.pwrite("disk", "n1", 0)
    ident = adm(n1, "handoff", "prepare", disk, "--to", "n2")["id"]
    two.open("disk", disk, "O_RDWR")
    with Agent(n1) as other:
        other.open("view", make_disk(n1, f"{place}/other", "vhdx", 10 * BLOCK), "O_RDWR")
        hold_before_the_tables(cluster, n1, other)
        with n1.popen(["csvadm", "handoff", "commit", ident], stdout=subprocess.DEVNULL) as commit:
            cluster.wait_until("the commit to be ordered",
                               lambda: adm(three.node, "handoff", "status", ident)["state"] != "prepared", 10)
            let_go(n1)
            assert commit.wait(30) == 0
        assert other.finish() == "x"
    assert two.pwrite("disk", "n2", 0) == 2
    adm(two.node, "handoff", "finish", ident)


@pytest.mark.parametrize("verb, at, stop, lost, owner", [
    ("commit", "n1", "HOLD.answer", False, "n2"), ("commit", "n1", "COMMIT.transaction", True, "n2"),
    ("takeback", "n2", "RETURN.transaction", True, "n1")])
def test_handoff_on_two_volumes(cluster, n1, disks, pair, verb, at, stop, lost, owner):  # noqa: F811
    """Both csvfs of a node crash. If the record is `lost` too, no order is repeated."""
    node, (has, has_not) = cluster.node(at), pair if owner == "n1" else reversed(pair)
    ident = prepare(cluster, disks, pair[1])
    if verb == "takeback":
        adm(n1, "handoff", "commit", ident)
    hold_at(node, stop)
    with n1.popen(["csvadm", "handoff", verb, ident], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        wait_held(cluster, node)
        for each in cluster.nodes if lost else ():
            kill_pids(each, lockd_pids(each))
        for pid in node.named("csvfs"):
            crash(node, pid)
        let_go(node)
    node.run(["stat", "-f", MOUNT_POINT, SECOND])
    if lost:
        cluster.start_lockd(cluster.nodes)
    cluster.wait_until("both disks to be the owner's", lambda: states(cluster.node(owner)) == ["leased"] * 2, 20)
    assert writes(has) == [0, 0] and all(writes(has_not))
    assert [has.pread(f"d{n}", 6, 0) for n in range(2)] == ["disk 0", "disk 1"]


def test_repeated_return_does_not_wait_for_the_source(cluster, n1, place, trio):
    """The record is lost, so the source has resumed, and keeps the lease's lock, before the return is repeated."""
    (one, two, _), n2, disk = trio, cluster.node("n2"), f"{place}/disk.img"
    one.open("disk", disk, CREATE)
    ident = adm(n1, "handoff", "prepare", disk, "--to", "n2")["id"]
    two.open("disk", disk, "O_RDWR")
    adm(n1, "handoff", "commit", ident)
    hold_at(n2, "RETURN.gone")
    with n1.popen(["csvadm", "handoff", "takeback", ident], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        wait_held(cluster, n2)
        for each in cluster.nodes:
            kill_pids(each, lockd_pids(each))
    cluster.start_lockd(cluster.nodes)
    cluster.wait_until("the source to resume", lambda: states(n1) == ["leased"], 20)
    crash(n2)
    let_go(n2)
    assert errno_of(two.pwrite, "disk", "n2", 0) and one.pwrite("disk", "n1", 0) == 2
    adm(n1, "volume", "freeze", VOLUME)
    adm(n1, "volume", "thaw", VOLUME)


def test_reader_does_not_get_the_lease_of_a_later_vm(cluster, n1, place, trio):
    """A VM has come to n1 and left again. Its read handle there still has a share in the lease of that time."""
    (here, there, _), n2, disk = trio, cluster.node("n2"), f"{place}/disk.img"

    def move(source, target, reads):
        ident = adm(source.node, "handoff", "prepare", disk, "--to", target.node.name)["id"]
        target.open("disk", disk, "O_RDWR")
        if reads:
            target.open("reader", disk, "O_RDONLY")
        adm(source.node, "handoff", "commit", ident)
        target.pwrite("disk", "x", 0)
        adm(source.node, "handoff", "finish", ident)
        source.close("disk")

    there.open("disk", disk, CREATE)
    move(there, here, reads=True)
    move(here, there, reads=False)
    there.close("disk")
    with Agent(n1) as later:
        cluster.wait_until("the lease to be free", lambda: not errno_of(later.open, "disk", disk, "O_RDWR"), 10)
        crash(n1)
        later.close("disk")
    cluster.wait_until("the lease to be given back", lambda: lease(n2, disk)["mode"] == "none", 10)


@pytest.mark.qemu
def test_guest_migrates_while_both_sides_crash(cluster, n1, place, log, tmp_path):  # noqa: F811
    n2, n3 = cluster.nodes[1:]
    images = make_disks(n1, place, tmp_path, 2, ("vhd", "vhdx"))
    before = [(life(node), volume(node)["restarts"] + 1) for node in (n1, n2)]
    with PlainVm(n1, images, log.path) as vm:
        log.wait_records(MORE, 60)
        with PlainVm(n2, images, log.path, incoming=True) as incoming:
            stop_file(n1).write_text("COMMIT.durable die")
            stop_file(n2).write_text("ACTIVATE.ahead die")
            assert vm.migrate(incoming.uri) == "completed"
            log.wait_records(MORE, 60)
            assert incoming.runs() and not vm.runs()
    assert [(life(node), volume(node)["restarts"]) for node in (n1, n2)] == before
    has_all_of(n3, images, log, tmp_path)


def test_unmount_waits_for_a_lock_that_is_being_given_away(cluster, n1, place):
    n2, messages = cluster.node("n2"), n1.dir / "csvfs.log"
    unmounts = messages.read_text().count("unmounted")
    n1.run(["dd", f"of={place}/file", "status=none"], input="written")
    hold_at(n1, "DEMOTE.begun")
    with ThreadPoolExecutor() as pool:
        try:
            reading = pool.submit(n2.run, ["cat", f"{place}/file"], timeout=60)
            wait_held(cluster, n1)
            leaving = pool.submit(adm, n1, "umount", MOUNT_POINT)
            assert not wait([leaving], timeout=1).done
        finally:
            let_go(n1)
    leaving.result()
    assert reading.result().stdout == "written"
    cluster.wait_until("csvfs to end cleanly", lambda: messages.read_text().count("unmounted") > unmounts, 30)
    cluster.heal()
