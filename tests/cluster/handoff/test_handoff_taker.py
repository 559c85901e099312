# SPDX-License-Identifier: GPL-2.0-or-later
"""One VM gets the disks at the destination, whoever else has tried to open them there (H2)."""
import errno

import pytest

from agents import Agent, errno_of
from test_handoff import csvadm, disks, hand_over, lease, open_all, prepare  # noqa: F401 (disks: a fixture)


@pytest.fixture
def stray(cluster):
    """A second process on the destination, of no VM."""
    with Agent(cluster.node("n2")) as agent:
        yield agent


def test_who_came_first(cluster, trio, stray, disks):
    source, destination, _ = trio
    open_all(source, disks)
    ident = prepare(cluster, disks)
    stray.open("d0", disks[0], "O_RDWR")
    assert errno_of(destination.open, "d1", disks[1], "O_RDWR") == errno.EBUSY  # the VM's other disk
    stray.close("d0")
    cluster.wait_until("the other one to be let in", lambda: not errno_of(destination.open, "d0", disks[0], "O_RDWR"), 10)
    destination.open("d1", disks[1], "O_RDWR")
    assert errno_of(stray.open, "d0", disks[0], "O_RDWR") == errno.EBUSY
    assert csvadm(cluster.node("n1"), "handoff", "commit", ident)["outcome"] == "moved"
    destination.pwrite("d0", "mine", 0)
    assert errno_of(stray.open, "d0", disks[0], "O_RDWR") == errno.EBUSY


# Safety rules: H2
def test_the_vm_of_that_name(cluster, stray, disks):
    """It gets them though another process was there before, whose writes then fail."""
    with Agent(cluster.node("n1"), vm="web1") as source, Agent(cluster.node("n2"), vm="web1") as destination:
        open_all(source, disks)
        ident = csvadm(cluster.node("n1"), "handoff", "prepare", "--vm", "web1", "--to", "n2")["id"]
        open_all(stray, disks, "O_RDWR")
        stray.begin("pwrite", "d0", "not mine", 0)  # waits
        open_all(destination, disks, "O_RDWR")
        assert csvadm(cluster.node("n1"), "handoff", "commit", ident)["outcome"] == "moved"
        assert errno_of(stray.finish) == errno.EBUSY
        assert errno_of(stray.pwrite, "d1", "not mine", 0) == errno.EBUSY
        for name in ("d0", "d1"):
            destination.pwrite(name, "mine", 0)
        assert destination.pread("d0", 8, 0) == "mine"
        csvadm(cluster.node("n1"), "handoff", "finish", ident)  # other tests have a VM of this name


def test_a_vm_without_a_name_opens_more(cluster, trio, disks):
    """A process that nobody has given a name is another VM on each node; the lease that has moved is that of the new one."""
    source, destination, _ = trio
    open_all(source, disks)
    before = lease(cluster.node("n3"), disks[0])["vm"]
    hand_over(cluster, disks, destination)
    destination.open("more", disks[0], "O_RDWR")
    destination.pwrite("more", "written", 0)
    assert lease(cluster.node("n2"), disks[0])["vm"] not in (before, "")
