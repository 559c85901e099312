# SPDX-License-Identifier: GPL-2.0-or-later
"""A directory that another node removes stays as long as somebody has it open (U4)."""
import errno

import pytest

from agents import errno_of
from commands import adm
from harness.instance import MOUNT_POINT, VOLUME

BACK_S = 30


def inodes(cluster):
    """How many there are on the LUN, with and without names."""
    for node in cluster.nodes:
        node.run(["sync", MOUNT_POINT])
    return adm(cluster.nodes[0], "check", "--online", VOLUME)["inodes"]


def is_removed(agent, name):
    """What is left to see of it is what a local filesystem would show."""
    return (agent.nlink(name) == 0 and agent.list(name) == []
            and errno_of(agent.mkdir_in, name, "x") == errno.ENOENT)


@pytest.mark.parametrize("how", ["rmdir", "rename"])
def test_removed_by_another_node(cluster, trio, place, how):
    one, two, three = trio
    before = inodes(cluster)
    one.call("mkdir", f"{place}/d")
    one.open("d", f"{place}/d", "O_RDONLY|O_DIRECTORY")
    three.open("d", f"{place}/d", "O_RDONLY|O_DIRECTORY")
    if how == "rmdir":
        two.call("rmdir", f"{place}/d")
    else:
        two.call("mkdir", f"{place}/e")
        two.call("rename", f"{place}/e", f"{place}/d")
        two.call("rmdir", f"{place}/d")
    assert is_removed(one, "d") and is_removed(three, "d")
    one.close("d")
    assert is_removed(three, "d")
    three.close("d")
    cluster.wait_until("the directory's end", lambda: inodes(cluster) == before, BACK_S)


def test_changed_by_another_node(trio, place):
    """Its lock comes and goes, and who has it open sees all; it can be removed as soon as it is closed."""
    one, two, _ = trio
    one.call("mkdir", f"{place}/d")
    one.open("d", f"{place}/d", "O_RDONLY|O_DIRECTORY")
    for number in range(3):
        two.call("mkdir", f"{place}/d/{number}")
        assert str(number) in one.list("d")
        one.call("rmdir", f"{place}/d/{number}")
    one.close("d")
    two.call("rmdir", f"{place}/d")
    assert errno_of(one.call, "stat", f"{place}/d") == errno.ENOENT
