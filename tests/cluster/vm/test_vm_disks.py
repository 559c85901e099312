# SPDX-License-Identifier: GPL-2.0-or-later
"""Whatever a named VM opens as a disk has a lease; its logs and settings stay plain files."""
import errno

import pytest

from agents import Agent, errno_of
from commands import adm
from harness.wait import wait_until


def make(node, path, size="1M"):
    node.run(["truncate", "-s", size, path])
    return path


def holder(node, path):
    """(VM, node) that has the lease; (None, None): nobody."""
    lease = adm(node, "vhd", "info", path)["lease"]
    return lease["vm"], lease["node"]


@pytest.mark.parametrize("first", ["O_RDONLY", "O_RDWR"])
def test_a_disk_of_any_name_is_leased(cluster, place, trio, first):
    n1, other = cluster.node("n1"), trio[1]
    path = make(n1, f"{place}/web1.snap1")
    other.open("backup", path, "O_RDONLY")
    with Agent(n1, vm="web1") as vm:
        vm.open("first", path, first)
        vm.open("disk", path, "O_RDWR")
        vm.pwrite("disk", "guest", 0)
        assert holder(other.node, path) == ("web1", "n1")
        assert errno_of(other.open, "disk", path, "O_WRONLY") == errno.EBUSY
        assert other.pread("backup", 5, 0) == "guest"


def test_a_disk_that_the_vm_creates_is_leased(cluster, place):
    with Agent(cluster.node("n1"), vm="web1") as vm:
        vm.open("disk", f"{place}/mirror", "O_RDWR|O_CREAT")
        assert holder(cluster.node("n2"), f"{place}/mirror") == ("web1", "n1")


def test_an_earlier_writer_on_another_node_cannot_write_beside_the_vm(cluster, place, trio):
    path, other = f"{place}/disk", trio[1]
    other.open("copy", path, "O_WRONLY|O_CREAT")
    other.pwrite("copy", "early", 0)
    with Agent(cluster.node("n1"), vm="web1") as vm:
        vm.open("disk", path, "O_RDWR")
        vm.pwrite("disk", "guest", 0)
        assert errno_of(other.pwrite, "copy", "later", 0) == errno.EBUSY
        assert errno_of(other.ftruncate, "copy", 0) == errno.EBUSY
        assert vm.pread("disk", 5, 0) == "guest"
    other.until_done(20, "pwrite", "copy", "later", 0)
    assert holder(other.node, path)[1] == "n2"


@pytest.mark.parametrize("marked", [False, True])
def test_logs_and_settings_stay_plain(cluster, place, trio, marked):
    n1, other = cluster.node("n1"), trio[1]
    make(n1, f"{place}/web1.ini", "300")
    if marked:
        adm(n1, "vhd", "mark", place)
    files = {"web1.ini": "O_RDONLY", "console": "O_WRONLY|O_CREAT|O_TRUNC", "trace": "O_RDWR|O_CREAT|O_APPEND"}
    with Agent(n1, vm="web1") as vm:
        for name, flags in files.items():
            vm.open(name, f"{place}/{name}", flags)
            assert adm(n1, "vhd", "info", f"{place}/{name}")["image"] is False
            other.write_through(f"{place}/{name}", "edited", 0)
            other.call("unlink", f"{place}/{name}")


def test_a_disk_that_came_by_a_handoff_gives_its_lease_up_as_a_backing_file(cluster, place):
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    path = make(n1, f"{place}/base")
    with Agent(n1, vm="web1") as source, Agent(n2, vm="web1") as vm:
        source.open("disk", path, "O_RDWR")
        ident = adm(n1, "handoff", "prepare", path, "--to", "n2")["id"]
        vm.open("disk", path, "O_RDWR")
        adm(n1, "handoff", "commit", ident)
        adm(n1, "handoff", "finish", ident)
        source.close("disk")
        vm.open("backing", path, "O_RDONLY")
        vm.close("disk")
        wait_until("the lease to be given up", lambda: holder(n1, path) == (None, None), 20)
        vm.open("disk", path, "O_RDWR")
        assert holder(n1, path) == ("web1", "n2")
