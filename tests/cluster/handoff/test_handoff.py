# SPDX-License-Identifier: GPL-2.0-or-later
"""The handoff of images between real mounts: data, handles and leases on both sides."""
import errno
import json
import subprocess
import time

import pytest

from agents import Agent, errno_of
from daemons import kill_program
from harness.csvfs import volume_state
from harness.instance import BIN, VOLUME

KEPT, BUSY, NOENT = 10, 3, 4


def csvadm(node, *words, check=0):
    done = node.run([BIN / "csvadm", "--json", *words], check=False, timeout=150)
    assert done.returncode == check, f"{words}: exit {done.returncode}: {done.stdout} {done.stderr}"
    return json.loads(done.stdout)


def lease(node, path):
    return csvadm(node, "vhd", "info", path)["lease"]


@pytest.fixture
def disks(place):
    return [f"{place}/web1.raw", f"{place}/web1-data.raw"]


def open_all(agent, disks, flags="O_RDWR|O_CREAT"):
    for n, path in enumerate(disks):
        agent.open(f"d{n}", path, flags)


def prepare(cluster, disks, frm="n1", to="n2"):
    return csvadm(cluster.node(frm), "handoff", "prepare", *disks, "--to", to)["id"]


def hand_over(cluster, disks, agent, frm="n1", to="n2"):
    """The disks move; `agent` is the one who opens them at the destination, as d0, d1 and so on."""
    ident = prepare(cluster, disks, frm, to)
    open_all(agent, disks, "O_RDWR")
    assert csvadm(cluster.node(frm), "handoff", "commit", ident)["outcome"] == "moved"
    return ident


def fails_with(code, fn, *arguments):
    with pytest.raises(OSError) as caught:
        fn(*arguments)
    assert caught.value.errno == code


def opens(agent, path):
    try:
        agent.open("now", path, "O_RDWR")
    except OSError:
        return False
    agent.close("now")
    return True


@pytest.mark.parametrize("command", [["rm"], [BIN / "csvadm", "vhd", "unmark"]], ids=["rm", "unmark"])
def test_lease_without_a_handle_is_given_back_beside_a_command(cluster, trio, disks, command):
    """The command holds the inode and waits for the lease. The destination holds the lease and needs the inode."""
    n1, n2, _ = cluster.nodes
    open_all(trio[0], disks[:1])
    trio[0].pwrite("d0", "data", 0)
    ident = prepare(cluster, disks[:1])
    csvadm(n1, "handoff", "commit", ident)
    trio[0].close("d0")

    def waiting():
        return [row["resource"] for row in csvadm(n1, "lock", "dump", VOLUME)["locks"] if row["state"] == "waits"]

    cluster.wait_until("the handle to go", lambda: not csvadm(n1, "handle", "list")["handles"], 10)
    with n1.popen([*command, disks[0]], stdout=subprocess.DEVNULL) as child:
        cluster.wait_until("it to wait for the lease", lambda: any(name.startswith("lease") for name in waiting()), 10)
        csvadm(n2, "handoff", "finish", ident)
        assert child.wait(60) == 0
    cluster.wait_until("nobody to wait", lambda: not waiting(), 20)


# Safety rules: H5
def test_moves_both_disks(cluster, trio, disks):
    source, destination, third = trio
    open_all(source, disks)
    for name in ("d0", "d1"):
        source.pwrite(name, "written at the source", 0)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    assert destination.pread("d0", 21, 0) == "written at the source"
    source.pwrite("d0", "still", 0)
    destination.begin("pwrite", "d0", "here!", 100)  # waits
    done = csvadm(cluster.node("n1"), "handoff", "commit", ident)
    assert done["outcome"] == "moved" and done["owner"] == "n2"
    assert done["ms"]["drain"] is not None and done["ms"]["journal"] > 0
    assert destination.finish() == 5
    destination.pwrite("d1", "and there", 200)
    # H5: the source may close its things, and no more.
    fails_with(errno.ESTALE, source.pwrite, "d0", "late", 0)
    fails_with(errno.ESTALE, source.pread, "d0", 4, 0)
    source.fsync("d0")
    source.close("d0")
    source.close("d1")
    csvadm(cluster.node("n2"), "handoff", "finish", ident)
    third.open("look", disks[0], "O_RDONLY")
    assert third.pread("look", 21, 0) == "still" + "written at the source"[5:]
    assert third.pread("look", 5, 100) == "here!"
    fails_with(errno.EBUSY, third.open, "steal", disks[0], "O_RDWR")
    destination.close("d0")
    destination.close("d1")
    cluster.wait_until("the lease to be given back", lambda: opens(third, disks[0]), 10)  # close(2) does not wait for it


def test_id_of_zeros_is_not_just_any_handoff(cluster, trio, disks):
    n1 = cluster.node("n1")
    open_all(trio[0], disks)
    csvadm(n1, "handoff", "finish", hand_over(cluster, disks, trio[1]))
    for ident in ("01" * 16, "00" * 16):
        csvadm(n1, "handoff", "status", ident, check=NOENT)
        assert n1.run([BIN / "csv-handoff", "record", "--id", ident], check=False).returncode == NOENT


def test_there_and_back(cluster, trio, disks):
    source, destination, _ = trio
    open_all(source, disks)
    source.pwrite("d0", "one", 0)
    first = hand_over(cluster, disks, destination)
    destination.pwrite("d0", "two", 3)
    source.close("d0")
    source.close("d1")
    second = prepare(cluster, disks, "n2", "n1")
    open_all(source, disks, "O_RDWR")
    csvadm(cluster.node("n2"), "handoff", "commit", second)
    source.pwrite("d0", "three", 6)
    assert source.pread("d0", 11, 0) == "onetwothree"


def locks_of_qemu(agent, name):
    """The bytes that QEMU locks: shared by all who allow writing, and what it tests to keep others out."""
    agent.ofd_lock(name, "w", 100, 2)
    agent.ofd_lock(name, "w", 200, 2)


def test_byte_ranges_do_not_stay_behind(cluster, trio, disks):
    """What the source had locked is gone with the commit, though nobody there unlocks any more."""
    source, destination, third = trio
    open_all(source, disks)
    for name in ("d0", "d1"):
        locks_of_qemu(source, name)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    fails_with(errno.EAGAIN, destination.ofd_lock, "d0", "w", 100, 2)
    csvadm(cluster.node("n1"), "handoff", "commit", ident)
    for name in ("d0", "d1"):
        locks_of_qemu(destination, name)
    # H5: the source may unlock, or lock, as it likes: it touches nothing at the destination.
    source.ofd_lock("d0", "u", 100, 2)
    source.ofd_lock("d0", "w", 100, 2)
    source.close("d0")
    third.open("r", disks[0], "O_RDONLY")
    fails_with(errno.EAGAIN, third.ofd_lock, "r", "r", 100, 2)


def test_byte_ranges_when_the_source_dies(cluster, trio, disks):
    """The node dies with the commit's answer: the destination's VM gets its locks all the same."""
    source, destination, _ = trio
    open_all(source, disks)
    for name in ("d0", "d1"):
        locks_of_qemu(source, name)
    ident = hand_over(cluster, disks, destination)
    cluster.kill("n1")
    for name in ("d0", "d1"):
        locks_of_qemu(destination, name)
    destination.pwrite("d0", "runs on", 0)


def test_byte_ranges_come_back(cluster, trio, disks):
    """A take-back: the source has its locks again, the destination has none."""
    source, destination, third = trio
    open_all(source, disks)
    locks_of_qemu(source, "d0")
    ident = hand_over(cluster, disks, destination)
    locks_of_qemu(destination, "d0")
    destination.ofd_lock("d0", "w", 300, 2)
    csvadm(cluster.node("n2"), "handoff", "takeback", ident)
    third.open("r", disks[0], "O_RDONLY")
    fails_with(errno.EAGAIN, third.ofd_lock, "r", "r", 100, 2)
    third.ofd_lock("r", "r", 300, 2)
    destination.close("d0")
    fails_with(errno.EAGAIN, third.ofd_lock, "r", "r", 100, 2)
    source.close("d0")
    cluster.wait_until("the source's locks to go", lambda: errno_of(third.ofd_lock, "r", "r", 100, 2) == 0, 10)


# Safety rules: H3
def test_abort_and_third_start(cluster, trio, disks):
    """H3: while it is prepared nobody else may have it."""
    source, destination, third = trio
    open_all(source, disks)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    fails_with(errno.EBUSY, third.open, "x", disks[0], "O_RDWR")
    destination.begin("pwrite", "d0", "never", 0)
    done = csvadm(cluster.node("n1"), "handoff", "abort", ident)
    assert done["outcome"] == "kept"
    fails_with(errno.EBUSY, destination.finish)
    source.pwrite("d0", "mine", 0)
    assert third.open("r", disks[0], "O_RDONLY") is None and third.pread("r", 4, 0) == "mine"


def test_opened_again_while_prepared(cluster, trio, disks):
    """Both sides may close and open what is to move: a snapshot's end, a change of the cache mode."""
    source, destination, third = trio
    open_all(source, disks)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    source.close("d0")
    fails_with(errno.EBUSY, third.open, "x", disks[0], "O_RDWR")
    source.open("d0", disks[0], "O_RDWR")
    source.pwrite("d0", "opened again", 0)
    destination.close("d1")
    destination.open("d1", disks[1], "O_RDWR")
    assert csvadm(cluster.node("n1"), "handoff", "commit", ident)["outcome"] == "moved"
    assert destination.pread("d0", 12, 0) == "opened again"
    for name in ("d0", "d1"):
        destination.pwrite(name, "there", 0)
        fails_with(errno.ESTALE, source.pwrite, name, "x", 0)


def test_disk_that_is_plugged_in_keeps_all(cluster, trio, disks):
    """All disks of a VM or none: one that was opened since the prepare is not in the plan."""
    source, destination, _ = trio
    open_all(source, disks[:1])
    words = ["handoff", "prepare", "--pid", str(source.child.pid), "--to", "n2"]
    ident = csvadm(cluster.node("n1"), *words)["id"]
    source.open("d1", disks[1], "O_RDWR|O_CREAT")
    destination.open("d0", disks[0], "O_RDWR")
    kept = csvadm(cluster.node("n1"), "handoff", "commit", ident, check=KEPT)
    assert kept["outcome"] == "kept" and disks[1].rsplit("/", 1)[1] in kept["reason"]
    source.pwrite("d0", "mine", 0)
    fails_with(errno.EBUSY, destination.pwrite, "d0", "x", 0)
    destination.close("d0")
    ident = csvadm(cluster.node("n1"), *words)["id"]
    open_all(destination, disks, "O_RDWR")
    assert csvadm(cluster.node("n1"), "handoff", "commit", ident)["outcome"] == "moved"
    assert destination.pread("d0", 4, 0) == "mine"


def test_copy_into_what_moves(cluster, trio, disks, place):
    """copy_file_range is a write like any other: at the source it ends with the commit, at the destination it waits for it."""
    source, destination, third = trio
    length = 3 << 20
    open_all(source, disks)
    source.open("from", f"{place}/from", "O_RDWR|O_CREAT")
    source.fill("from", length)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    destination.open("from", f"{place}/from", "O_RDONLY")
    first = source.copy("from", "d0", 4096, 0, 0)  # the commit may come before the next one
    source.begin("copy_on", "from", "d0", length)
    destination.begin("copy", "from", "d1", 4096, 0, 8192)
    assert csvadm(cluster.node("n1"), "handoff", "commit", ident)["outcome"] == "moved"
    assert destination.finish() == 4096
    copied, code = source.finish()
    assert code == errno.ESTALE
    destination.pwrite("d0", "here!", 0)
    third.open("r0", disks[0], "O_RDONLY")
    third.open("r1", disks[1], "O_RDONLY")
    assert third.pread("r1", 12288, 0) == "\0" * 8192 + "Z" * 4096
    copied = min(max(copied, first), length)
    assert third.pread("r0", length, 0)[:copied] == "here!" + "Z" * (copied - 5)
    fails_with(errno.ESTALE, source.copy, "from", "d0", 4096, 0, 0)
    assert third.pread("r0", 5, 0) == "here!"


def test_prepared_while_the_volume_is_frozen(cluster, trio, disks):
    """A handoff begins when the freeze is over, and says so by its answer alone: the VM runs on meanwhile."""
    source, destination, _ = trio
    open_all(source, disks)
    n1, n3 = cluster.node("n1"), cluster.node("n3")
    csvadm(n3, "volume", "freeze", VOLUME, "--timeout", "60")
    call = n1.popen([BIN / "csvadm", "--json", "handoff", "prepare", *disks, "--to", "n2"], stdout=subprocess.PIPE, text=True)
    cluster.wait_until("the handoff to be there", lambda: csvadm(n1, "handoff", "status")["handoffs"][-1:] and
                       csvadm(n1, "handoff", "status")["handoffs"][-1]["outcome"] is None, 10)
    csvadm(n3, "volume", "thaw", VOLUME)
    made = json.loads(call.communicate(timeout=60)[0])
    assert call.returncode == 0 and made["state"] == "prepared", made
    open_all(destination, disks, "O_RDWR")
    # And a commit that is asked for under a freeze: it comes after it, or too late, and nothing is lost either way.
    source.pwrite("d0", "before", 0)
    csvadm(n3, "volume", "freeze", VOLUME, "--timeout", "60")
    kept = csvadm(n1, "handoff", "commit", made["id"], "--within", "500", check=KEPT)
    assert kept["outcome"] == "kept"
    csvadm(n3, "volume", "thaw", VOLUME)
    source.pwrite("d0", "mine", 0)
    fails_with(errno.EBUSY, destination.pwrite, "d0", "no", 0)


def test_to_two_nodes_at_once(cluster, trio, disks):
    """One wins, the other is told which."""
    open_all(trio[0], disks)
    calls = [cluster.node("n1").popen([BIN / "csvadm", "--json", "handoff", "prepare", *disks, "--to", to],
                                      stdout=subprocess.PIPE, text=True) for to in ("n2", "n3")]
    told = [json.loads(call.communicate(timeout=60)[0]) for call in calls]
    assert sorted(call.returncode for call in calls) == [0, BUSY]
    winner, loser = sorted(told, key=lambda answer: "error" in answer)
    assert winner["id"] in loser["error"]["message"]
    assert csvadm(cluster.node("n1"), "handoff", "abort", winner["id"])["outcome"] == "kept"


# Safety rules: H6
def test_takeback(cluster, trio, disks):
    """H6: before the first write, not after."""
    source, destination, _ = trio
    open_all(source, disks)
    source.pwrite("d0", "one", 0)
    ident = hand_over(cluster, disks, destination)
    assert destination.pread("d0", 3, 0) == "one"
    done = csvadm(cluster.node("n2"), "handoff", "takeback", ident)
    assert done["outcome"] == "kept" and done["owner"] == "n1"
    source.pwrite("d0", "two", 0)
    fails_with(errno.ESTALE, destination.pwrite, "d0", "no", 0)
    destination.close("d0")
    destination.close("d1")
    again = hand_over(cluster, disks, destination)
    destination.pwrite("d0", "three", 0)
    csvadm(cluster.node("n1"), "handoff", "takeback", again, check=BUSY)
    assert csvadm(cluster.node("n3"), "handoff", "status", again)["outcome"] == "moved"
    fails_with(errno.ESTALE, source.pwrite, "d0", "x", 0)


def test_taken_back_for_a_vm_that_has_them_closed(cluster, trio, disks):
    """QEMU opens them anew when its guest goes on, and finds them: nobody else gets them in between."""
    source, destination, third = trio
    open_all(source, disks)
    ident = hand_over(cluster, disks, destination)
    for name in ("d0", "d1"):
        source.close(name)
        destination.close(name)
    assert csvadm(cluster.node("n1"), "handoff", "takeback", ident)["owner"] == "n1"
    fails_with(errno.EBUSY, third.open, "x", disks[0], "O_RDWR")
    open_all(source, disks, "O_RDWR")
    source.pwrite("d0", "goes on", 0)
    source.close("d0")
    cluster.wait_until("the disk to be free", lambda: opens(third, disks[0]), 10)


def test_history_of_a_hypervisor(cluster, disks):
    """What csv-handoff has moved is noted once, with the guest's silence, though its disk is opened for writing only there."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")

    def hook(verb, *more):
        return json.loads(n1.run([BIN / "csv-handoff", verb, "--vm", "web3", *more]).stdout)

    def noted():
        return csvadm(n1, "migrate", "history", "--vm", "web3")["migrations"]

    before = noted()
    with Agent(n1, vm="web3") as source, Agent(n2, vm="web3") as destination:
        open_all(source, disks[:1])
        source.pwrite("d0", "there", 0)
        hook("prepare", "--to", "n2")
        destination.open("r", disks[0], "O_RDONLY")
        assert hook("commit")["outcome"] == "moved"
        open_all(destination, disks[:1], "O_RDWR")
        destination.pwrite("d0", "here!", 0)
        for _ in range(2):
            assert hook("finish")["state"] == "done"
        last, = noted()[len(before):]
        assert (last["from"], last["to"], last["outcome"], last["driver"]) == ("n1", "n2", "moved", "hook")
        assert last["since"] and last["blackout_ms"] > 0


BLOCK = 4096


def begin_stalled_write(cluster, agent, name):
    """An overwrite needs no lock and no metadata, so it goes straight to the frozen target."""
    for _ in range(2):
        agent.pwrite(name, "x" * BLOCK, 0)
    cluster.target.freeze()
    agent.begin("pwrite", name, "y" * BLOCK, 0)


def test_commit_has_no_time_left(cluster, trio, disks):
    """A write is on its way to a LUN that does not answer: the source gives up in time, and is as it was."""
    source, destination, _ = trio
    open_all(source, disks)
    source.pwrite("d0", "one", 0)
    ident = prepare(cluster, disks)
    open_all(destination, disks, "O_RDWR")
    begin_stalled_write(cluster, source, "d0")
    begun = time.monotonic()
    done = csvadm(cluster.node("n1"), "handoff", "commit", ident, "--within", "300", check=KEPT)
    assert time.monotonic() - begun >= 0.3  # The target is still frozen, so the commit has not waited for it.
    assert done["outcome"] == "kept" and "time for the commit was over" in done["reason"]
    cluster.target.thaw()
    assert source.finish() == BLOCK
    source.pwrite("d1", "goes on", 0)
    fails_with(errno.EBUSY, destination.pwrite, "d0", "no", 0)
    assert csvadm(cluster.node("n1"), "handoff", "status", ident)["owner"] == "n1"


# Safety rules: H5
def test_kept_revives_nobody_else(cluster, trio, disks):
    """H5: the disks went and came back to another process; when they then stay, the first one's handles do not come to life."""
    source, destination, _ = trio
    open_all(source, disks)
    first = hand_over(cluster, disks, destination)
    destination.pwrite("d0", "there", 0)
    back = prepare(cluster, disks, "n2", "n1")
    for number, path in enumerate(disks):
        source.open(f"new{number}", path, "O_RDWR")
    csvadm(cluster.node("n2"), "handoff", "commit", back)
    source.pwrite("new0", "again", 0)
    stays = prepare(cluster, disks)
    begin_stalled_write(cluster, source, "new0")
    csvadm(cluster.node("n1"), "handoff", "commit", stays, "--within", "300", check=KEPT)
    cluster.target.thaw()
    assert source.finish() == BLOCK
    source.pwrite("new1", "goes on", 0)
    for name in ("d0", "d1"):
        fails_with(errno.ESTALE, source.pwrite, name, "late", 0)


# Safety rules: H7
def test_destination_dies_before_commit(cluster, trio, disks):
    source, _, third = trio
    open_all(source, disks)
    ident = prepare(cluster, disks)
    cluster.kill("n2")
    cluster.wait_until("the handoff to be kept",
                       lambda: csvadm(cluster.node("n1"), "handoff", "status", ident)["outcome"] == "kept", 30)
    source.pwrite("d0", "goes on", 0)
    third.open("r", disks[0], "O_RDONLY")
    assert third.pread("r", 7, 0) == "goes on"


def test_source_dies_after_commit(cluster, trio, disks):
    source, destination, third = trio
    open_all(source, disks)
    source.pwrite("d0", "acknowledged", 0)
    ident = hand_over(cluster, disks, destination)
    cluster.kill("n1")
    destination.pwrite("d0", "on", 100)
    cluster.wait_until("the death to be known",
                       lambda: csvadm(cluster.node("n3"), "handoff", "status", ident)["state"] == "done", 30)
    assert csvadm(cluster.node("n3"), "handoff", "status", ident)["owner"] == "n2"
    third.open("r", disks[0], "O_RDONLY")
    assert third.pread("r", 12, 0) == "acknowledged"
    cluster.wait_until("the recovery to be through", lambda: volume_state(cluster.node("n3")) == "online", 30)


def test_daemon_is_restarted(cluster, trio, disks):
    """csvlockd of the source dies while the handoff is prepared; it goes on with another one."""
    source, destination, _ = trio
    open_all(source, disks)
    ident = prepare(cluster, disks)
    node = cluster.node("n1")
    kill_program(node, "csvlockd")
    cluster.start("n1")
    cluster.wait_until("the record to be back",
                       lambda: node.run([BIN / "csvadm", "handoff", "status", ident], check=False).returncode == 0, 20)
    open_all(destination, disks, "O_RDWR")
    done = csvadm(node, "handoff", "commit", ident)
    assert done["outcome"] == "moved"
    destination.pwrite("d0", "moved", 0)
    fails_with(errno.ESTALE, source.pwrite, "d0", "x", 0)


def test_record_is_lost(cluster, trio, disks):
    """All csvlockds are restarted with a handoff that nobody has finished: the disks are free when their VM ends."""
    source, destination, third = trio
    open_all(source, disks)
    ident = hand_over(cluster, disks, destination)
    destination.pwrite("d0", "there", 0)
    for node in cluster.nodes:
        kill_program(node, "csvlockd")
    cluster.start_lockd(cluster.nodes)
    cluster.wait_until("the mounts to be back", lambda: all(volume_state(n) == "online" for n in cluster.nodes), 60)
    assert csvadm(cluster.node("n3"), "handoff", "status")["handoffs"] == []
    fails_with(errno.ESTALE, source.pwrite, "d0", "x", 0)
    assert not opens(third, disks[0])
    for name in ("d0", "d1"):
        destination.close(name)
    cluster.wait_until("the disks to be free", lambda: all(opens(third, disk) for disk in disks), 10)
