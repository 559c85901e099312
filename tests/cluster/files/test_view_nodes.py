# SPDX-License-Identifier: GPL-2.0-or-later
"""A view that one node writes, seen from the others: its parents are protected, and readers see what was flushed."""
import errno
import re

import pytest

from agents import errno_of
from commands import adm, volume
from containers import BLOCK, KINDS, VIEW, files_of, make_disk
from harness import csvfs
from test_handoff import opens

SIZE = 1024 * BLOCK


def changes(parent):
    """Each way to change a file, as an agent's operation."""
    return [("open", "parent", parent, "O_RDWR"), ("open", "parent", parent + VIEW, "O_RDWR"),
            ("call", "truncate", parent, 0), ("call", "unlink", parent), ("call", "rename", parent, f"{parent}.moved"),
            ("call", "rename", f"{parent}.other", parent)]


def are_refused(agents, operations):
    """A refusal takes a second, so all nodes try at once."""
    for operation in operations:
        for agent in agents:
            agent.begin(*operation)
        assert [errno_of(agent.finish) for agent in agents] == [errno.EBUSY] * len(agents), operation


def is_released(cluster, agent, parent):
    cluster.wait_until(f"{parent} to be free", lambda: opens(agent, parent), 30)
    cluster.wait_until(f"{parent} to go", lambda: not errno_of(agent.call, "unlink", parent), 30)


def test_parents_are_protected_on_every_node(cluster, trio, place):
    """Two children on two nodes share the base. It is free when one has closed and the other's node has died."""
    first, second, third = trio
    base, middle, top = files_of(f"{place}/disk", "chain")
    first.open("disk", make_disk(first.node, f"{place}/disk", "chain", SIZE), "O_RDWR")
    adm(second.node, "vhd", "create", f"{place}/twin.avhdx", "--parent", base)
    second.open("disk", f"{place}/twin.avhdx{VIEW}", "O_RDWR")
    first.pwrite("disk", "first", 0)
    second.pwrite("disk", "second", 4096)
    assert [agent.pread("disk", 4102, 0).strip("\0") for agent in (first, second)] == ["first", "second"]
    third.write_through(f"{base}.other", "other", 0, "O_RDWR|O_CREAT")
    are_refused(trio, changes(base))
    are_refused([third], changes(middle)[:1])
    first.close("disk")
    third.node.run(["rm", top])
    is_released(cluster, third, middle)
    third.node.run(["rm", f"{place}/twin.avhdx"])  # Now only the open view protects the base.
    are_refused([first], changes(base)[:1])
    cluster.kill(second.node.name)
    cluster.wait_members(["n1", "n3"], ["n1", "n3"], seconds=30, quorate=True)
    csvfs.wait_online(third.node)
    is_released(cluster, third, base)


def test_child_of_a_disk_that_is_written(trio, place):
    first, second, _ = trio
    child = make_disk(first.node, f"{place}/disk", "chain", SIZE)
    base, *children = files_of(f"{place}/disk", "chain")
    second.node.run(["mv", *reversed(children), "/run"])
    first.open("base", base + VIEW, "O_RDWR")
    second.node.run(["sh", "-c", f"mv /run/disk*.avhdx {place}"])
    assert errno_of(second.open, "disk", child, "O_RDONLY") == errno.EBUSY


def test_stat_beside_a_writer(trio, place):
    """libvirt calls stat often during a migration. Its reads of the headers must not each fetch the inode's lock."""
    writer, other, _ = trio
    path, count = make_disk(writer.node, f"{place}/disk", "vhdx", 1024 * SIZE), 5
    writer.open("disk", path, "O_RDWR")
    assert writer.write_apart("disk", 0, 1, BLOCK, True) == [1, 0]
    writer.begin("write_apart", "disk", 1, 1 << 19, BLOCK, True)
    assert other.call("stat", path)["st_size"] == 1024 * SIZE
    before = volume(other.node)["counters"]["lock_requests"]
    for _ in range(count):
        other.call("stat", path)
    # A lookup and a getattr, each with the lock for itself and then to open, read and close the container.
    requests = volume(other.node)["counters"]["lock_requests"] - before
    assert requests <= 8 * count


@pytest.mark.parametrize("kind", KINDS)
def test_reader_on_another_node(trio, place, kind):
    """While the writer allocates, the reader finds records or zeros, and every record that was flushed."""
    writer, reader, _ = trio
    path, step = make_disk(writer.node, f"{place}/disk", kind, SIZE), 10
    reader.open("disk", path, "O_RDONLY")
    assert reader.read_apart("disk", 0, 1, BLOCK) == "0"
    writer.open("disk", path, "O_RDWR")
    for flushed in range(0, 3 * step, step):
        writer.begin("write_apart", "disk", flushed, step, BLOCK, True)
        seen = reader.read_apart("disk", max(0, flushed - step), 3 * step, BLOCK)
        assert re.fullmatch("r" * min(flushed, step) + "[r0]*", seen), seen
        assert writer.finish() == [flushed + step, 0]
    assert reader.read_apart("disk", 0, 4 * step, BLOCK) == "r" * 3 * step + "0" * step
