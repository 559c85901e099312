# SPDX-License-Identifier: GPL-2.0-or-later
"""The tests that every target must pass, with default settings. Each test_on_*.py runs them on its target."""
import contextlib
import json
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import late
import redirect
from agents import Agent, Recorder, errno_of
from commands import adm, volume
from daemons import crash, kill_program
from harness import csvfs
from records import RECORDS, SIZE, SLOTS
from redirect import WAIT_S, queued, wait_redirected
from takeover import nothing_lost
from test_redirect import life
from test_slow_target import NEW, OLD, SLOW, end_connections, late_write_is_not_overtaken

FENCE_WAIT_S = 10
DROP_CONNECTION = """
table ip late {
    chain in { type filter hook input priority 0; tcp dport %(port)s drop; }
    chain out { type filter hook postrouting priority 0; tcp sport %(port)s drop; }
}
"""


@pytest.fixture(scope="module", autouse=True)
def addresses(file_cluster):
    redirect.give_addresses(file_cluster)


@pytest.fixture(autouse=True)
def neighbours(cluster):
    redirect.forget_neighbours(cluster)


def go_on(load):
    for recorder in load:
        recorder.wait_more(RECORDS, 2 * WAIT_S)


def stop_and_verify(cluster, place, load):
    image, files = (recorder.acked() for recorder in load)
    with Agent(cluster.node("n2"), seconds=WAIT_S) as reader:
        assert reader.lost("image", f"{place}/disk.img", image) == []
        assert reader.lost("files", f"{place}/files", files) == []


def recoveries(cluster):
    """How many the nodes have begun."""
    return sum((node.dir / "csvlockd.log").read_bytes().count(b"recovers, round") for node in cluster.nodes)


def take_image(cluster, heir, place):
    cluster.wait_until("the heir to get the image",
                       lambda: errno_of(heir.open, "disk", f"{place}/disk.img", "O_RDWR") == 0, 2 * WAIT_S)


def test_lun_check(cluster):
    said = adm(cluster.node("n1"), "lun", "check", cluster.instance.lun_url(2))
    assert all(said[name] for name in ("fit", "enforced", "second_host", "reconnect", "redirect", "fence")), said
    assert ("fence_wait" in json.dumps(said["unproved"])) == (cluster.target.kind != "tgt")
    assert said["tas"] == cluster.target.tas
    with ThreadPoolExecutor() as pool:
        follower = pool.submit(adm, cluster.node("n3"), "lun", "check", cluster.instance.lun_url(2), "--follow")
        leader = adm(cluster.node("n2"), "lun", "check", cluster.instance.lun_url(2), "--lead")
    for each in (leader, follower.result()):
        assert all(each[name] for name in ("fit", "enforced", "second_host", "fence")), each
    assert "initiator name" not in json.dumps(leader["unproved"])
    assert adm(cluster.node("n1"), "lun", "check", cluster.instance.lun_url(2))["fit"], "a check has left something"


def test_cable_pull_is_redirected(cluster, place, load):
    one = cluster.node("n1")
    before = life(one)
    cluster.lun_cut("n1")
    wait_redirected(cluster, one)
    go_on(load)
    cluster.lun_heal("n1")
    csvfs.wait_online(one)
    go_on(load)
    assert life(one) == before and len(late.keys(cluster)) == len(cluster.nodes)
    stop_and_verify(cluster, place, load)


def test_crash_before_the_redirect(cluster, place, load):
    """The successor has only the relays that its predecessor knew of."""
    one = cluster.node("n1")
    before = life(one)
    cluster.lun_cut("n1")
    crash(one)
    go_on(load)
    wait_redirected(cluster, one)
    cluster.lun_heal("n1")
    csvfs.wait_online(one)
    assert life(one) == before
    stop_and_verify(cluster, place, load)


def test_reload(cluster, place, load):
    one = cluster.node("n1")
    before = life(one)
    for _ in range(2):
        adm(one, "node", "reload")
        go_on(load)
    assert life(one) == before and len(late.keys(cluster)) == len(cluster.nodes)
    stop_and_verify(cluster, place, load)


def test_reset_is_not_answered_with_a_reset(cluster, place, load):
    """n1's connection breaks under its writes, so it resets the LUN while the storage has writes of its neighbours."""
    one, *neighbours = cluster.nodes
    if cluster.target.tas:
        cluster.target.restart_without_tas()
    with contextlib.ExitStack() as stack:
        busy = []
        for node in neighbours:
            node.run(["fallocate", "-l", str(SIZE * SLOTS), f"{place}/{node.name}.img"])
            busy.append(stack.enter_context(Recorder(node, "image", f"{place}/{node.name}.img")))
            busy[-1].hurry()
        go_on([*load, *busy])
        sessions, resets = [cluster.target.connections(node) for node in neighbours], cluster.target.resets()
        stack.callback(cluster.target.set_delay, 0)
        cluster.target.set_delay(0.2)
        with Agent(one, seconds=2 * WAIT_S) as agent:
            late_write_is_not_overtaken(cluster, place, agent, end_connections, name="slow.img")
        cluster.target.set_delay(0)
        go_on([*load, *busy])
        assert [cluster.target.connections(node) for node in neighbours] == sessions
        assert resets is None or cluster.target.resets() == resets + 1
        acked = [recorder.acked() for recorder in busy]
    with Agent(one, seconds=WAIT_S) as reader:
        for node, last in zip(neighbours, acked):
            assert reader.lost("image", f"{place}/{node.name}.img", last) == []
    stop_and_verify(cluster, place, load)


def crash_and_replace_csvlockd(cluster, node):
    """The successor waits for the queued write for longer than the cluster waits for a mount to declare its locks."""
    crash(node)
    kill_program(node, "csvlockd")
    cluster.start_lockd([node])


@pytest.mark.parametrize("fault", [lambda _, node: crash(node), crash_and_replace_csvlockd],
                         ids=["crash", "crash-and-csvlockd"])
def test_own_queued_write_is_not_overtaken(cluster, place, fault):
    with Agent(cluster.node("n1"), seconds=2 * WAIT_S) as agent:
        late_write_is_not_overtaken(cluster, place, agent, fault)


@pytest.mark.parametrize("death, held_s", [("freeze", FENCE_WAIT_S + 3), ("kill", 2)], ids=["reset", "wait"])
def test_fence_outlasts_a_queued_write(cluster, place, death, held_s):
    """While the victim's connection stands, the reset waits for its write. LIO skips one that it is closing."""
    def overwrite():
        take_image(cluster, heir, place)
        heir.pwrite("disk", NEW, 0)
        heir.fsync("disk")

    with Agent(cluster.node("n1")) as victim, Agent(cluster.node("n2"), seconds=2 * WAIT_S) as heir:
        victim.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
        victim.pwrite("disk", OLD, 0)
        victim.fsync("disk")
        rounds = recoveries(cluster)
        with ThreadPoolExecutor() as pool, cluster.target.hold_write() as slow:
            victim.write_behind("disk", [SLOW])
            slow.wait()
            getattr(cluster, death)("n1")
            writes = pool.submit(overwrite)
            cluster.wait_until("the fence", lambda: recoveries(cluster) > rounds, WAIT_S)
            wait([writes], held_s)
            slow.release()
            writes.result()
        cluster.kill("n1")
        assert heir.pread("disk", len(NEW), 0) == NEW


def test_fenced_session_stays_out_after_a_new_mount(cluster, place):
    """The node's kernel keeps the writes of a killed mount, and delivers them when the node has mounted again."""
    one = cluster.node("n1")
    connection = one.run(["ss", "-Htn", "state", "established", "dst", cluster.target.portal[0]]).stdout
    port = connection.split()[2].split(":")[1]

    def unsent():
        return queued(one, "sport", f":{port}")[1]

    with Agent(one) as victim, Agent(cluster.node("n2"), seconds=2 * WAIT_S) as heir:
        blocks = late.make(victim, cluster, f"{place}/disk.img")
        with late.writes_on_the_wire(cluster, victim, unsent):
            one.run(["nft", "-f", "-"], input=DROP_CONNECTION % {"port": port})
        cluster.kill("n1")
        take_image(cluster, heir, place)
        content = late.texts("new")
        heir.pwrite("disk", "".join(content), 0)
        heir.fsync("disk")
    cluster.start("n1")
    assert unsent() >= late.WRITERS * SIZE
    one.run(["nft", "delete", "table", "ip", "late"])
    cluster.wait_until("the held writes to be sent", lambda: unsent() == 0, 2 * WAIT_S)
    one.run(["dd", "if=/dev/zero", f"of={place}/after", "count=1", "conv=fsync"])
    assert late.on_lun(cluster, blocks) == content


def cold_start(cluster, place, load):
    """The target keeps running, with the registrations of all nodes. The last node has made the reservation."""
    before = volume(cluster.node("n1"))
    for node in cluster.nodes:
        node.freeze()
    for node in cluster.nodes:
        cluster.poweroff(node.name)
        cluster.create_links(node)
    cluster.power_on(cluster.nodes)
    # The first mount fences every node and reads every journal. An emulated target on a busy host needs over a minute.
    csvfs.mount(cluster.nodes[-1], cluster.lun, timeout=300)
    cluster.mount(cluster.nodes)
    nothing_lost(cluster.node("n3"), place, load)
    assert life(cluster.node("n1")) != (before["slot"], before["incarnation"])
    assert len(late.keys(cluster)) == len(cluster.nodes)
