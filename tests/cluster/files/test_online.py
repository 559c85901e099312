# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm check --online of a volume that two nodes change as fast as they can."""
import json
import sys
from pathlib import Path

import pytest

from agents import Follower
from commands import adm
from harness.instance import BIN, MOUNT_POINT, ROOT, VOLUME
from harness.wait import wait_until

sys.path.append(str(ROOT / "tests" / "local"))
import wounds  # noqa: E402

CHURN = Path(__file__).parents[1] / "churn.py"
PAUSE = 0.2  # s, after each round of a dozen changes


def online(node, what):
    """Exit code and JSON."""
    done = node.run([BIN / "csvadm", "--json", "check", "--online", what], check=False, timeout=120)
    return done.returncode, json.loads(done.stdout)


def verdict(node, what):
    """The same of a check that has seen the whole volume. On a busy machine, the writers' pauses can be too short for it."""
    def attempt():
        code, said = online(node, what)
        return not (code == 8 and "never seen whole" in said["error"]["message"]) and (code, said)

    return wait_until("a check to see the whole volume", attempt)


@pytest.fixture
def busy(cluster, place, request):
    """n1 and n2 in one folder, and each in one of its own; as fast as they can, or with a pause (indirect parameter)."""
    pause = str(getattr(request, "param", 0))
    one, two = cluster.node("n1"), cluster.node("n2")
    one.run(["mkdir", f"{place}/both", f"{place}/n1", f"{place}/n2"])
    followers = [Follower(node, ["/usr/bin/python3", CHURN, f"{place}/{folder}", pause], "0")
                 for node, folder in ((one, "both"), (two, "both"), (one, "n1"), (two, "n2"))]
    for follower in followers:
        follower.wait_more(20)
    yield followers
    for follower in followers:
        with follower:
            assert not follower.failed(), follower.dead()


def registered(node):
    """The reservation keys of the volume's slots that are live, and how many keys the target has."""
    return [(slot["n"], slot["state"], slot["pr_key"]) for slot in adm(node, "volume", "info", VOLUME)["slots"]]


def test_no_false_alarm(cluster, busy):
    """Nodes that never pause may leave no moment in which all names can be seen: then it says so, and nothing else."""
    code, said = online(cluster.node("n3"), VOLUME)
    if code == 8:
        assert "never seen whole" in said["error"]["message"]
    else:
        assert (code, said["findings"]) == (0, [])
    assert busy


@pytest.mark.qemu
@pytest.mark.parametrize("busy", [PAUSE], indirect=True)
def test_a_busy_volume_is_whole(cluster, busy):
    """By its name, its mount point, and its LUN from a node that does nothing else."""
    three = cluster.node("n3")
    before = registered(three)
    lines = [follower.lines for follower in busy]
    for what in (VOLUME, MOUNT_POINT, cluster.lun, cluster.lun):
        code, said = verdict(three, what)
        assert (code, said["findings"], said["notes"]) == (0, [], [])
        assert said["inodes"] > 100
    assert all(follower.lines > line for follower, line in zip(busy, lines))
    assert registered(three) == before


@pytest.mark.qemu
@pytest.mark.parametrize("busy", [PAUSE], indirect=True)
def test_a_wound_is_found_though_others_work(cluster, place, busy):
    one, image = cluster.node("n1"), cluster.target.backing_file(1)
    one.run(["mkdir", f"{place}/quiet"])
    one.run(["dd", "if=/dev/zero", f"of={place}/quiet/untouched", "bs=64K", "count=3", "conv=fsync"])
    number = int(cluster.node("n2").run(["stat", "-c", "%i", f"{place}/quiet/untouched"]).stdout)
    wounds.wait_home(image, number)
    old = wounds.change(image, number, wounds.NLINK, 7)
    try:
        code, said = verdict(cluster.node("n3"), VOLUME)
        assert code == 4 and [(f["code"], f["inode"]) for f in said["findings"]] == [("inode-nlink", number)]
    finally:
        wounds.restore(image, number, old)
    assert busy
