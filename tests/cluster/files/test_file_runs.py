# SPDX-License-Identifier: GPL-2.0-or-later
"""Plain files are opened, created and removed with few messages, and stay safe while they are open (U4)."""
import errno

import pytest

from agents import errno_of
from commands import adm, volume
from daemons import kill_program
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, VOLUME

FILES = 200
BACK_S = 30


def counters(node):
    return volume(node)["counters"]


def spent(node, script, place):
    """How far the node's counters move while it runs a shell script in the folder."""
    before = counters(node)
    node.run(["sh", "-ec", f'cd "$0"; {script}', place])
    return {name: value - before[name] for name, value in counters(node).items()}


def create(node, place, count=FILES):
    return spent(node, f"for i in $(seq {count}); do echo $i >f$i; done", place)


def inodes(cluster):
    for node in cluster.nodes:
        node.run(["sync", MOUNT_POINT])
    return adm(cluster.nodes[0], "check", "--online", VOLUME)["inodes"]


def held_alone(node):
    """The locks that the node has in EX."""
    locks = adm(node, "lock", "list", VOLUME)["locks"]
    return {lock["resource"] for lock in locks if lock["holders"] == [f"{node.name}:EX"]}


def test_opening_again_requests_no_lock(cluster, place):
    one, two = cluster.node("n1"), cluster.node("n2")
    create(one, place, 1)
    assert spent(one, "for i in $(seq 50); do : <f1; : <>f1; done", place)["lock_requests"] == 0
    spent(two, "cat f1", place)
    assert spent(two, "for i in $(seq 50); do : <f1; done", place)["lock_requests"] == 0


def test_creates_share_their_messages(cluster, place):
    one, two = cluster.node("n1"), cluster.node("n2")
    assert create(one, place)["cluster_msgs_sent"] <= 0.2 * FILES
    assert two.run(["sh", "-c", f'cd "$0"; for i in $(seq {FILES}); do cat f$i; done', place]).stdout.split() == [
        str(number + 1) for number in range(FILES)]


def test_removing_own_files_requests_no_lock(cluster, place):
    one = cluster.node("n1")
    before = inodes(cluster)
    create(one, place, 3)
    assert spent(one, "rm f*", place)["lock_requests"] == 0
    assert inodes(cluster) == before


def test_parallel_creates(cluster, place):
    """Images need a second lock, for which each create waits."""
    one = cluster.node("n1")
    before = inodes(cluster)
    script = "for d in $(seq 8); do (mkdir $d; for i in $(seq 5); do : >$d/$i.img; : >$d/$i; done) & done; wait"
    spent(one, script, place)
    assert inodes(cluster) == before + 8 * 11


def test_unlinks_prepare_the_other_files(cluster, trio, place):
    """Files that are open elsewhere survive that, and the lock of an image stays where it is."""
    one, two = cluster.node("n1"), cluster.node("n2")
    opener = trio[0]
    before = inodes(cluster)
    create(one, place, 40)
    opener.open("f", f"{place}/f40", "O_RDONLY")
    opener.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
    names = [f"{place}/f{number}" for number in range(5, 41)]
    wanted = {f"inode.{number}" for number in one.run(["stat", "-c", "%i", *names]).stdout.split()}
    disk = "inode." + one.run(["stat", "-c", "%i", f"{place}/disk.img"]).stdout.strip()
    spent(two, "rm f1 f2 f3 f4", place)
    cluster.wait_until("n2 to get the other files' locks", lambda: wanted <= held_alone(two), BACK_S)
    assert disk in held_alone(one)
    two.run(["rm", *names])
    assert opener.pread("f", 10, 0) == "40\n"
    opener.close("f")
    cluster.wait_until("the end of all but the image", lambda: inodes(cluster) == before + 1, BACK_S)


@pytest.mark.parametrize("how", ["created", "read", "written"])
def test_open_file_survives_its_unlink_elsewhere(cluster, trio, place, how):
    """The opener has its inode lock in EX, in PR, and in EX by way of NL."""
    one, two, _ = trio
    before = inodes(cluster)
    maker = one if how == "created" else two
    maker.open("new", f"{place}/f", "O_RDWR|O_CREAT")
    maker.pwrite("new", "kept", 0)
    one.open("f", f"{place}/f", "O_RDWR")
    maker.close("new")
    if how == "written":
        one.pwrite("f", "kept", 0)
    two.call("unlink", f"{place}/f")
    assert errno_of(one.call, "stat", f"{place}/f") == errno.ENOENT
    assert one.nlink("f") == 0 and one.pread("f", 10, 0) == "kept"
    one.close("f")
    cluster.wait_until("the file's end", lambda: inodes(cluster) == before, BACK_S)


@pytest.mark.parametrize("restarted", ["n1", "n1 n2 n3"])
def test_open_files_survive_a_restart_of_csvlockd(cluster, trio, place, restarted):
    """n1 has the inode lock of the three files in EX, in PR and not at all. Only for the last it has the open lock."""
    one, two, _ = trio
    before = inodes(cluster)
    create(two.node, place, 8)
    one.open("created", f"{place}/created", "O_RDWR|O_CREAT")
    one.pwrite("created", "kept", 0)
    one.open("read", f"{place}/f7", "O_RDONLY")
    one.open("guarded", f"{place}/f8", "O_RDONLY")
    spent(two.node, "chmod 600 f8", place)
    nodes = [cluster.node(name) for name in restarted.split()]
    for node in nodes:
        kill_program(node, "csvlockd")
    for step in csvfs.begin_lockd, csvfs.wait_lockd, csvfs.wait_online:
        for node in nodes:
            step(node)
    spent(two.node, "rm f* created; for i in $(seq 9); do echo other >g$i; done", place)
    for name, text in {"created": "kept", "read": "7\n", "guarded": "8\n"}.items():
        assert one.nlink(name) == 0 and one.pread(name, 10, 0) == text
        one.close(name)
    cluster.wait_until("the files' end", lambda: inodes(cluster) == before + 9, BACK_S)


def test_file_that_is_open_elsewhere_cannot_be_marked(cluster, trio, place):
    one, two, _ = trio
    two.open("f", f"{place}/f", "O_RDWR|O_CREAT")
    two.close("f")
    one.open("f", f"{place}/f", "O_RDWR")
    mark = [BIN / "csvadm", "vhd", "mark", f"{place}/f"]
    assert two.node.run(mark, check=False).returncode != 0
    one.close("f")
    cluster.wait_until("the mark", lambda: two.node.run(mark, check=False).returncode == 0, BACK_S)
