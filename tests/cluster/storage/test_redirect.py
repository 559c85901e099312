# SPDX-License-Identifier: GPL-2.0-or-later
"""Redirected I/O (F7): a node that loses its path to the LUN goes on through another node, with default settings."""
import contextlib
import ctypes
import errno
import os
import signal
from pathlib import Path

import pytest

import late
import redirect
from agents import Agent, errno_of
from commands import adm, findings, refused, slot, volume
from daemons import crash, kill_program, pid_of, stop_pids
from harness import csvfs, faults, procs
from harness.instance import BIN, MOUNT_POINT
from records import RECORDS, SIZE
from redirect import WAIT_S, queued, wait_redirected

SECOND = "/run/csv/vol2"
SET_UP_TRIES = 4
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000
NO_NEW_CONNECTIONS = """
table inet csv-no-syn {
    chain out { type filter hook output priority 0; tcp dport 3260 tcp flags syn drop; }
}
"""


@pytest.fixture(scope="module", autouse=True)
def addresses(file_cluster):
    with redirect.addresses(file_cluster):
        yield


@pytest.fixture(autouse=True)
def new_mount(cluster):
    """A mount whose path keeps failing would take ever longer to return to it."""
    redirect.forget_neighbours(cluster)
    csvfs.csvadm(cluster.node("n1"), ["umount", MOUNT_POINT])
    csvfs.mount(cluster.node("n1"), cluster.lun)


def life(node):
    now = volume(node)
    return now["slot"], now["incarnation"]


def key_of(cluster, node):
    return slot(cluster.node("n3"), volume(node)["slot"])["pr_key"]


def log_of(node, program):
    return (node.dir / f"{program}.log").read_text(encoding="utf-8", errors="replace")


def cut(cluster):
    """Pulls n1's storage cable. Returns the node that relays for it."""
    cluster.lun_cut("n1")
    return wait_redirected(cluster, cluster.node("n1"))


def go_on(load):
    for recorder in load:
        recorder.wait_more(RECORDS, WAIT_S)


def nothing_lost(node, place, load):
    image, files = (recorder.acked() for recorder in load)
    with Agent(node) as reader:
        assert reader.lost("image", f"{place}/disk.img", image) == []
        assert reader.lost("files", f"{place}/files", files) == []


def held_by(relay):
    return queued(relay, "src", relay.address("mig"))[0]


def wait_delivered(cluster, waiting):
    """Waits until waiting() counts no more bytes, and the target has read what it got."""
    cluster.wait_until("the held writes to be sent", lambda: waiting() == 0, WAIT_S)
    cluster.wait_until("the target to read them", lambda: queued(cluster.target)[0] == 0, WAIT_S)


@contextlib.contextmanager
def frozen(relay):
    """Stops only the relay's threads. Their node stays a member, and its own key stays valid."""
    ptrace = ctypes.CDLL(None).ptrace
    ptrace.argtypes = [ctypes.c_long] * 4
    tasks = Path(f"/proc/{pid_of(relay, 'csvfs')}/task").iterdir()
    threads = [int(task.name) for task in tasks if procs.name_of(task.name) == "csvfs-relay"]
    assert len(threads) == 3  # one accepts, and two copy
    try:
        for thread in threads:
            assert ptrace(PTRACE_SEIZE, thread, 0, 0) == 0 and ptrace(PTRACE_INTERRUPT, thread, 0, 0) == 0
            os.waitpid(thread, WAIT_ALL)
        yield
    finally:
        for thread in threads:
            ptrace(PTRACE_DETACH, thread, 0, 0)


@pytest.fixture
def owner(cluster, place):
    """A process on n1 with an image of written blocks."""
    with Agent(cluster.node("n1"), seconds=WAIT_S) as agent:
        agent.blocks = late.make(agent, cluster, f"{place}/disk.img")
        yield agent


@contextlib.contextmanager
def writes_in_a_frozen_relay(cluster, owner):
    """Pulls n1's cable, and yields a frozen relay that holds one write to each block.

    n1 leaves a relay after 4 s of silence. A busy machine can take longer than that to start the writes, which then
    take the next route. The set-up is then repeated. n1 confirms its LUN before it writes, so the relay must run until
    the writes are on their way.
    """
    def wait_for_writes(relay, waiting, size):
        cluster.wait_until("the writes to be held, or n1 to leave the relay",
                           lambda: waiting() >= size or volume(one)["redirected_through"] != relay.name, WAIT_S)

    one = cluster.node("n1")
    cluster.lun_cut("n1")
    for _ in range(SET_UP_TRIES):
        wait_redirected(cluster, one)
        owner.fsync("disk")
        relay = wait_redirected(cluster, one)
        faults.drop_large_frames(cluster, "n1", network="mig")
        owner.write_behind("disk", late.texts("late"))
        wait_for_writes(relay, lambda relay=relay: queued(one, "dst", relay.address("mig"))[1], SIZE)
        with frozen(relay):
            faults.end(cluster)
            wait_for_writes(relay, lambda relay=relay: held_by(relay), late.WRITERS * SIZE)
            if held_by(relay) >= late.WRITERS * SIZE:
                yield relay
                return
            assert set(owner.outcomes()) == {0}
        wait_delivered(cluster, lambda relay=relay: held_by(relay))
    pytest.fail(f"n1 left the frozen relay {SET_UP_TRIES} times before it had sent the writes")


def overwrite(agent):
    content = late.texts("new")
    agent.pwrite("disk", "".join(content), 0)
    agent.fsync("disk")
    return content


def test_redirect_and_return(cluster, place, load):
    one, two, three = cluster.nodes
    before, key = life(one), key_of(cluster, one)
    assert volume(one)["redirected_through"] is None
    relay = cut(cluster)
    go_on(load)
    reason = f"through node {relay.name}, because the direct path failed: the target does not answer"
    assert volume(one)["reason"] == reason
    assert f" redirected {reason} " in " ".join(one.run([BIN / "csvadm", "status"]).stdout.split())
    assert 'state="redirected"} 1' in one.run([BIN / "csvadm", "metrics"]).stdout
    assert f"state redirected: {reason}" in log_of(one, "csvfs")
    assert f"relaying I/O from {one.address('mig')}" in log_of(relay, "csvfs")
    assert late.keys(cluster).count(key) == 1
    for node in (two, three):
        assert "0" in node.run(["ls", f"{place}/files"], timeout=WAIT_S).stdout.split()
        assert volume(node)["state"] == "online" and adm(node, "status")["waiting_for"] == []
        assert volume(node)["redirected_nodes"] == ["n1"]
    assert volume(one)["redirected_nodes"] is None
    assert "node n1 has lost its path" in findings(relay)["relay"]["message"]

    # The relay is no part of csvlockd.
    sessions = log_of(relay, "csvfs").count("relaying I/O")
    kill_program(relay, "csvlockd")
    load[0].wait_more(RECORDS)
    csvfs.begin_lockd(relay)
    csvfs.wait_online(relay)
    go_on(load)
    assert log_of(relay, "csvfs").count("relaying I/O") == sessions

    cluster.lun_heal("n1")
    csvfs.wait_online(one)
    cluster.set_link("n1", "mig", False)
    go_on(load)
    assert (volume(one)["state"], volume(one)["redirected_through"], life(one)) == ("online", None, before)
    assert volume(relay)["redirected_nodes"] is None and "relay" not in findings(relay)
    assert late.keys(cluster).count(key) == 1
    nothing_lost(two, place, load)


def test_relay_node_dies(cluster, place, load):
    """The redirected node moves to the last relay, and can unmount through it."""
    one = cluster.node("n1")
    before = life(one)
    first = cut(cluster)
    go_on(load)
    cluster.poweroff(first.name)
    second = wait_redirected(cluster, one, but=first)
    go_on(load)
    assert life(one) == before
    nothing_lost(second, place, load)
    csvfs.csvadm(one, ["umount", MOUNT_POINT])
    assert slot(second, before[0])["state"] == "clean"


def test_redirect_with_chap(cluster):
    """The volume is on LUN 2. The account applies to the whole target, so n1 first unmounts the other volume."""
    one, two, _ = cluster.nodes
    lun, account = f"{cluster.instance.lun_url(2)}?chap=san", ["--user", "hypervisors"]
    adm(one, "umount", MOUNT_POINT)
    cluster.target.tgtadm(["--op", "new", "--mode", "account", *account, "--password", "a-long-secret"])
    cluster.target.admin("bind", "account", *account)
    try:
        for node in (one, two):
            node.run(["install", "-D", "-m", "600", "/dev/stdin", "/etc/csvfs/chap/san"],
                     input="user = hypervisors\nsecret = a-long-secret\n")
        adm(one, "format", lun, "--name", "vol2", "--cluster", cluster.instance.name, "--journal", "16M", "--force")
        for node in (one, two):
            node.run(["mkdir", "-p", SECOND])
            csvfs.csvadm(node, ["mount", lun, SECOND, "-o", f"log={node.dir}/csvfs-vol2.log"])
        with Agent(one, seconds=WAIT_S) as guest:
            guest.open("disk", f"{SECOND}/disk.raw", "O_RDWR|O_CREAT")
            guest.pwrite("disk", "before", 0)
            cluster.lun_cut("n1")
            guest.pwrite("disk", "after", 6)
            guest.fsync("disk")
        assert [each["redirected_through"] for each in adm(one, "status")["volumes"]] == ["n2"]
        assert two.run(["cat", f"{SECOND}/disk.raw"]).stdout == "beforeafter"
    finally:
        cluster.lun_heal("n1")
        for node in (one, two):
            node.run(["csvadm", "umount", SECOND], check=False)
            node.remove_file("/etc/csvfs/chap/san")
        cluster.target.tgtadm(["--op", "delete", "--mode", "account", *account])
        cluster.target.erase(2)


def test_last_relay_is_not_drained(cluster):
    _, two, three = cluster.nodes
    csvfs.csvadm(three, ["umount", MOUNT_POINT])
    try:
        cut(cluster)
        cluster.wait_until("n2 to know of it", lambda: volume(two)["redirected_nodes"], WAIT_S)
        refused(two, 3, "node", "drain", parts=["node n1 reaches volume vol1 only through this node"])
        csvfs.mount(three, cluster.lun)
        cluster.wait_until("n3's relay to allow the drain",
                           lambda: two.run([BIN / "csvadm", "node", "drain"], check=False).returncode == 0, WAIT_S)
    finally:
        adm(two, "node", "undrain")


# Safety rules: F7
def test_frozen_relay_writes_nothing_after_the_fence(cluster, place, owner):
    one, three = cluster.node("n1"), cluster.node("n3")
    key = key_of(cluster, one)
    with Agent(three, seconds=WAIT_S) as heir, writes_in_a_frozen_relay(cluster, owner) as relay:
        cluster.freeze("n1")
        cluster.wait_until("n3 to get the image",
                           lambda: errno_of(heir.open, "disk", f"{place}/disk.img", "O_RDWR") == 0, WAIT_S)
        content = overwrite(heir)
        assert key not in late.keys(cluster) and held_by(relay) >= late.WRITERS * SIZE
    wait_delivered(cluster, lambda: held_by(relay))
    assert late.on_lun(cluster, owner.blocks) == content
    cluster.thaw("n1")
    assert set(owner.outcomes()) == {errno.EIO}
    assert volume(one)["state"] == "fenced" and volume(relay)["state"] == "online"
    assert late.on_lun(cluster, owner.blocks) == content and key not in late.keys(cluster)


@pytest.mark.parametrize("route", ["other relay", "direct"])
def test_frozen_relay_does_not_overwrite_newer_writes(cluster, owner, route):
    one = cluster.node("n1")
    with writes_in_a_frozen_relay(cluster, owner) as relay:
        if route == "direct":
            cluster.lun_heal("n1")
            csvfs.wait_online(one)
        else:
            wait_redirected(cluster, one, but=relay)
        assert set(owner.outcomes()) == {0}
        content = overwrite(owner)
        assert held_by(relay) >= late.WRITERS * SIZE
    wait_delivered(cluster, lambda: held_by(relay))
    assert late.on_lun(cluster, owner.blocks) == content


def test_old_connection_does_not_overwrite_newer_writes(cluster, owner):
    """When the cable is back, the kernel delivers what a closed connection holds. No login ends that session first."""
    one = cluster.node("n1")

    def unsent():
        return queued(one, "exclude", "syn-sent", "src", one.address("stor"))[1]

    one.run(["nft", "-f", "-"], input=NO_NEW_CONNECTIONS)
    try:
        with late.writes_on_the_wire(cluster, owner, unsent):
            cluster.lun_cut("n1")
        wait_redirected(cluster, one)
        assert set(owner.outcomes()) == {0}
        content = overwrite(owner)
        assert unsent() >= late.WRITERS * SIZE
        cluster.lun_heal("n1")
        wait_delivered(cluster, unsent)
        assert late.on_lun(cluster, owner.blocks) == content
    finally:
        one.run(["nft", "delete", "table", "inet", "csv-no-syn"])


def test_redirected_node_crashes(cluster, place, load):
    """Its successor logs in through the relay, and later returns to the direct path (C4)."""
    one = cluster.node("n1")
    before = life(one)
    assert "restarts" not in findings(one)
    cut(cluster)
    go_on(load)
    crash(one)
    go_on(load)
    assert volume(one)["state"] == "redirected"
    assert "the direct path failed: no portal answered" in volume(one)["reason"]
    cluster.lun_heal("n1")
    cluster.wait_until("the direct path", lambda: volume(one)["state"] == "online", WAIT_S)
    go_on(load)
    assert life(one) == before
    assert "has crashed or been killed 1 time since" in findings(one)["restarts"]["message"]
    nothing_lost(cluster.node("n2"), place, load)


def waits_for_n1(cluster, node, reason):
    """The node's status and log name n1, this reason and what to do."""
    def told():
        return [wait for wait in adm(node, "status")["waiting_for"] if reason in wait["reason"]]

    wait, = cluster.wait_until(f"{node.name} to say whom it waits for", told, WAIT_S, every=0.2)
    assert (wait["volume"], wait["node"]) == ("vol1", "n1") and "csvadm node fence n1 --yes" in wait["advice"]
    assert wait["advice"] in node.run([BIN / "csvadm", "status"]).stdout
    line = f"volume vol1 is waiting for node n1: {wait['reason']}; {wait['advice']}"
    cluster.wait_until("the log to say so", lambda: line in log_of(node, "csvlockd"), WAIT_S)


def test_others_say_whom_they_wait_for(cluster, place, owner):
    """n1 reaches no relay. The wait ends as soon as it does."""
    one, two, three = cluster.nodes
    cluster.set_link("n1", "mig", False)
    cluster.lun_cut("n1")
    owner.begin("pwrite", "disk", "later", 0)
    with Agent(two, seconds=WAIT_S) as reader:
        reader.begin("call", "listdir", place)
        for node in (two, three):
            waits_for_n1(cluster, node, "keeps its locks; it is not redirected because it cannot log in through")
        assert volume(one)["state"] == "paused" and adm(one, "status")["waiting_for"] == []
        cluster.set_link("n1", "mig", True)
        assert reader.finish() == ["disk.img"]
    owner.finish()
    wait_redirected(cluster, one)
    assert adm(two, "status")["waiting_for"] == []


def test_a_silent_lock_holder_is_named(cluster, place):
    """This is also all that the others know of a node of the first release."""
    one, two, _ = cluster.nodes
    one.run(["touch", f"{place}/file"])
    pids = [pid_of(one, "csvfs")]
    with Agent(two, seconds=WAIT_S) as reader:
        stop_pids(one, pids)
        try:
            reader.begin("call", "listdir", place)
            waits_for_n1(cluster, two, "it keeps a lock that this node needs")
        finally:
            one.signal(pids, signal.SIGCONT)
        assert reader.finish() == ["file"]


def test_strangers_are_refused(cluster):
    """A member's address is not enough. tests/unit/test_relay.c has the other refusals."""
    one, two, _ = cluster.nodes
    script = ("import socket, sys; s = socket.create_connection((sys.argv[1], int(sys.argv[2])));"
              "s.sendall(b'CSVRLY01' + bytes(24)); s.recv(32, socket.MSG_WAITALL);"
              "s.sendall(bytes(32)); print(s.recv(99))")
    assert one.run(["/usr/bin/python3", "-c", script, two.address("mig"), redirect.relay_port(two)]).stdout == "b''\n"
    assert f"the relay refused {one.address('mig')}" in log_of(two, "csvfs")


def test_redirect_can_be_turned_off(cluster):
    one, two, three = cluster.nodes
    redirect.configure(cluster, three, redirect.address_lines(three) + "redirect = no\n", False)
    try:
        assert cut(cluster) is two
        cluster.lun_heal("n1")
        csvfs.wait_online(one)
    finally:
        redirect.configure(cluster, three, redirect.address_lines(three), True)


def test_doctor_warns_of_missing_addresses(cluster):
    one, two, three = cluster.nodes
    try:
        redirect.configure(cluster, three, "", False)
        assert "this node has no migration address" in findings(three)["redirect"]["message"]
        assert "redirect" not in findings(one)
        redirect.configure(cluster, two, "[migration]\nredirect = no\n", False)
        assert "redirect" not in findings(two)
        warning = findings(one)["redirect"]
        assert warning["status"] == "warning" and "no other node" in warning["message"]
    finally:
        for node in (two, three):
            redirect.configure(cluster, node, redirect.address_lines(node), True)


def test_reloaded_nodes_redirect_and_refuse_another_reload(cluster, place, load):
    for node in cluster.nodes:
        adm(node, "node", "reload", MOUNT_POINT)
    cut(cluster)
    go_on(load)
    refused(cluster.node("n1"), 3, "node", "reload", parts=["the volume is redirected"])
    refused(cluster.node("n2"), 3, "node", "reload", parts=["node n1 has lost its path"])
    nothing_lost(cluster.node("n2"), place, load)
