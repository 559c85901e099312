# SPDX-License-Identifier: GPL-2.0-or-later
"""The disks and backing files of a named VM cannot be removed, replaced or changed from outside that VM."""
import contextlib
import errno

import pytest

from agents import Agent, errno_of
from commands import adm
from harness.wait import wait_until
from test_deaths import restart_lockd
from test_vm_disks import holder, make

# argv: the errno of renameat2(2) with RENAME_EXCHANGE becomes the exit code.
EXCHANGE = """
import ctypes, sys
libc = ctypes.CDLL(None, use_errno=True)
failed = libc.renameat2(-100, sys.argv[1].encode(), -100, sys.argv[2].encode(), 2)
sys.exit(ctypes.get_errno() if failed else 0)
"""
WRITES, NO_WRITERS = 101, 201  # the bytes that QEMU locks


@contextlib.contextmanager
def running(node, disk=None, base=None, name="web1"):
    """A named VM that writes one file and reads another."""
    with Agent(node, vm=name) as vm:
        if base:
            vm.open("base", base, "O_RDONLY")
        if disk:
            vm.open("disk", disk, "O_RDWR")
        yield vm


def exchange(node, first, second):
    return node.run(["/usr/bin/python3", "-c", EXCHANGE, first, second], check=False).returncode


def cannot_remove(agent, *paths):
    assert [errno_of(agent.call, "unlink", path) for path in paths] == [errno.EBUSY] * len(paths)


@pytest.fixture
def files(cluster, place):
    """A disk and a backing file; their names make no images."""
    return [make(cluster.node("n1"), f"{place}/{name}") for name in ("disk", "base")]


@pytest.mark.parametrize("where", [0, 1], ids=["same node", "other node"])
@pytest.mark.parametrize("which", [0, 1], ids=["disk", "backing file"])
def test_every_change_from_outside_is_refused(cluster, place, trio, files, which, where):
    other, path = trio[where], files[which]
    other.write_through(path, "guest", 0)
    image, plain = make(other.node, f"{place}/new.raw"), make(other.node, f"{place}/new")
    before = other.call("stat", path)
    with running(cluster.node("n1"), *files) as vm:
        errors = {
            "unlink": errno_of(other.call, "unlink", path),
            "replace by an image": errno_of(other.call, "rename", image, path),
            "replace by a file": errno_of(other.call, "rename", plain, path),
            "rename away": errno_of(other.call, "rename", path, f"{place}/old"),
            "exchange": exchange(other.node, image, path),
            "truncate": errno_of(other.call, "truncate", path, 0),
            "O_TRUNC": errno_of(other.open, "f", path, "O_RDONLY|O_TRUNC"),
            "write, punch": errno_of(other.open, "f", path, "O_WRONLY"),
        }
        assert errors == dict.fromkeys(errors, errno.EBUSY)
        after = other.call("stat", path)
        assert (after["st_ino"], after["st_size"]) == (before["st_ino"], before["st_size"])
        other.open("backup", path, "O_RDONLY")
        assert other.pread("backup", 5, 0) == "guest"
        vm.pwrite("disk", "goes on", 0)
    other.call("rename", image, path)


def test_ordinary_processes_protect_nothing(cluster, place, trio):
    writer, reader, other = trio
    first, second = make(writer.node, f"{place}/a.raw"), make(writer.node, f"{place}/b.raw")
    writer.open("a", first, "O_RDWR")
    writer.open("b", second, "O_RDWR")
    reader.open("a", first, "O_RDONLY")
    assert exchange(other.node, first, second) == 0
    other.call("rename", first, second)
    other.call("unlink", second)
    writer.pwrite("a", "still", 0)
    assert reader.pread("a", 5, 0) == "still" and reader.nlink("a") == 0


@pytest.mark.parametrize("name, where", [("base.raw", 1), ("base", 0)])
def test_an_earlier_writer_cannot_truncate_a_backing_file(cluster, place, trio, name, where):
    path, other = make(cluster.node("n1"), f"{place}/{name}"), trio[where]
    other.open("f", path, "O_RDWR")
    with running(cluster.node("n1"), base=path):
        assert errno_of(other.ftruncate, "f", 0) == errno.EBUSY
        assert errno_of(other.punch, "f", 0, 4096) == errno.EBUSY
    other.punch("f", 0, 4096)
    other.ftruncate("f", 0)


def test_the_vm_itself_may(cluster, files):
    disk, base = files
    with running(cluster.node("n1"), disk, base) as vm:
        vm.ftruncate("disk", 4096)
        vm.open("commit", base, "O_RDWR")
        vm.pwrite("commit", "data", 0)
        vm.call("unlink", disk)


@pytest.mark.parametrize("where", [0, 1], ids=["same node", "other node"])
def test_files_can_be_removed_as_soon_as_the_vm_lets_go(cluster, place, trio, where):
    n1, other = cluster.node("n1"), trio[where]
    for _ in range(5):
        disk, base = make(n1, f"{place}/disk"), make(n1, f"{place}/base")
        with running(n1, disk, base) as vm:
            vm.pwrite("disk", "data", 0)
            vm.close("disk")
            other.call("unlink", disk)
        other.call("unlink", base)


def test_a_shared_backing_file_is_kept_until_the_last_vm_ends(cluster, trio, files):
    base = files[1]
    with running(cluster.node("n2"), base=base, name="web2"):
        with running(cluster.node("n1"), base=base):
            locks = adm(trio[2].node, "lock", "list", "vol1")["locks"]
            use = f"use.{trio[2].call('stat', base)['st_ino']}"
            assert [sorted(lock["holders"]) for lock in locks if lock["resource"] == use] == [["n1:PR", "n2:PR"]]
        cannot_remove(trio[0], base)
    trio[0].call("unlink", base)


def test_protection_follows_a_migration(cluster, trio, files):
    n1, n2, other = cluster.node("n1"), cluster.node("n2"), trio[2]
    with running(n1, *files) as source:
        ident = adm(n1, "handoff", "prepare", files[0], "--to", "n2")["id"]
        with running(n2, *files) as vm:
            cannot_remove(other, *files)
            adm(n1, "handoff", "commit", ident)
            cannot_remove(other, files[0])
            adm(n1, "handoff", "finish", ident)
            source.kill()
            cannot_remove(trio[0], *files)
            vm.pwrite("disk", "moved", 0)
    for path in files:
        other.call("unlink", path)


def test_protection_outlasts_csvlockd_but_not_the_node(cluster, trio, files):
    n1, other = cluster.node("n1"), trio[1]
    with running(n1, *files) as vm:
        restart_lockd(n1)
        vm.pwrite("disk", "goes on", 0)
        cannot_remove(other, *files)
        cannot_remove(trio[0], files[1])
        cluster.kill("n1")
        for path in files:
            other.until_done(25, "call", "unlink", path)


def test_a_descriptor_of_a_backing_file_keeps_no_lease(cluster, trio, files):
    """QEMU keeps the descriptor over a snapshot and a commit, and only its locks change."""
    n1, other, path = cluster.node("n1"), trio[1], files[0]
    with running(n1, path) as vm:
        for byte in (WRITES, NO_WRITERS):
            vm.ofd_lock("disk", "r", byte, 1)
        for take in (lambda: vm.ofd_lock("disk", "r", WRITES, 1), lambda: vm.pwrite("disk", "commit", 0)):
            vm.ofd_lock("disk", "u", WRITES, 1)
            wait_until("the lease to be given up", lambda: holder(n1, path) == (None, None), 20)
            cannot_remove(other, path)
            assert errno_of(other.open, "f", path, "O_RDWR") == errno.EBUSY
            take()
            assert holder(other.node, path) == ("web1", "n1")
    other.call("unlink", path)
