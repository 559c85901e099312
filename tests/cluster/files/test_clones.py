# SPDX-License-Identifier: GPL-2.0-or-later
"""Files that share blocks, on several nodes and under faults."""
import os
import random
import signal
import subprocess

import pytest

from agents import Agent
from commands import adm, refused
from daemons import pid_of
from harness.instance import BIN, MOUNT_POINT
from harness.wait import wait_until
from test_keeper import restart

SEED, STEPS = int(os.environ.get("SEED", 1)), int(os.environ.get("CLONE_STEPS", 400))
BLOCK, UNIT, MIB = 4096, 65536, 1 << 20
SIZE, FILES = 3 * MIB, 6
BUSY = 3


def used(node):
    """df shows the changes of other nodes late."""
    checked = adm(node, "check", "--online", "vol1")
    assert checked["clean"]
    return checked["used"], checked["inodes"]


# Safety rules: S2
def test_a_guests_write_waits_for_no_other_node(cluster, place):
    """n3 has the template and the counts, and does not answer."""
    n1, n2, n3 = cluster.nodes
    n3.run(["dd", "if=/dev/urandom", f"of={place}/template.raw", "bs=1M", "count=16", "conv=fsync"])
    for node in (n1, n2):
        adm(n3, "clone", f"{place}/template.raw", f"{place}/{node.name}.raw")
    with Agent(n1, vm="one") as one, Agent(n2, vm="two") as two:
        for guest in (one, two):
            guest.open("disk", f"{place}/{guest.node.name}.raw", "O_RDWR")
        assert "one writes it on n1" in refused(n3, BUSY, "clone", f"{place}/n1.raw", f"{place}/refused.raw")
        for guest in (one, two):  # This takes the disk's own inode back, and a group.
            guest.pwrite("disk", "first", 0)
        adm(n3, "clone", f"{place}/template.raw", f"{place}/last.raw")
        pid = pid_of(n3, "csvfs")
        os.kill(pid, signal.SIGSTOP)
        try:
            for number in range(1, 100):
                for guest in (one, two):
                    guest.pwrite("disk", guest.node.name, number * UNIT + 100)
                    guest.punch("disk", (number + 100) * UNIT, BLOCK)
                    guest.fsync("disk")
        finally:
            os.kill(pid, signal.SIGCONT)
        assert all(guest.pread("disk", 2, 50 * UNIT + 100) == guest.node.name for guest in (one, two))
    assert {each["state"] for each in adm(n1, "status")["volumes"] + adm(n3, "status")["volumes"]} == {"online"}
    n3.run(["cmp", f"{place}/template.raw", f"{place}/last.raw"])


class Walk:
    """Each operation is acknowledged before the next, so the model has one content for each file."""

    def __init__(self, cluster, place):
        self.cluster, self.place, self.rng = cluster, place, random.Random(SEED)
        self.model, self.made = {}, 0

    def path(self, node, name):
        return node.path(f"{self.place}/{name}")

    def open(self, node, name, flags=os.O_RDWR):
        return open(os.open(self.path(node, name), flags | os.O_CREAT), "rb", buffering=0)

    def range(self, unit):
        start = self.rng.randrange(SIZE // unit) * unit
        return start, min(SIZE - start, self.rng.choice((1, 3, 17, 40, 300, 2000)) * unit)

    def new_name(self):
        self.made += 1
        return f"f{self.made}"

    def write(self, node, name):
        start, length = self.range(self.rng.choice((1, 512, BLOCK)))
        self.model[name][start:start + length] = data = self.rng.randbytes(length)
        with self.open(node, name) as file:
            assert os.pwrite(file.fileno(), data, start) == length

    def discard(self, node, name):
        start, length = self.range(self.rng.choice((100, BLOCK)))
        self.model[name][start:start + length] = bytes(length)
        node.run(["fallocate", self.rng.choice(("-p", "-z")), "-o", str(start), "-l", str(length),
                  f"{self.place}/{name}"])

    def truncate(self, node, name):
        size = self.rng.randrange(SIZE)
        self.model[name][size:] = bytes(SIZE - size)
        for each in (size, SIZE):
            os.truncate(self.path(node, name), each)

    def copy(self, node, name):
        source = self.rng.choice(list(self.model))
        (start, length), (to, room) = self.range(BLOCK), self.range(BLOCK)
        length = min(max(length, room), SIZE - start, SIZE - to, abs(start - to) if source == name else SIZE)
        self.model[name][to:to + length] = self.model[source][start:start + length]
        with self.open(node, source, os.O_RDONLY) as a, self.open(node, name) as b:
            while length:
                done = os.copy_file_range(a.fileno(), b.fileno(), length, start, to)
                assert done
                start, to, length = start + done, to + done, length - done

    def clone(self, node, name):
        if len(self.model) < FILES:
            adm(node, "clone", f"{self.place}/{name}", f"{self.place}/{(new := self.new_name())}")
            self.model[new] = self.model[name][:]

    def delete(self, node, name):
        if len(self.model) > 2:
            os.unlink(self.path(node, name))
            del self.model[name]

    def compare(self, node, name):
        if self.path(node, name).read_bytes() != self.model[name]:
            pytest.fail(f"{name} differs on {node.name}")

    def struck_clone(self, node, name, fault):
        """The clone exists whole, or not at all."""
        new = self.new_name()
        command = node.popen([BIN / "csvadm", "clone", f"{self.place}/{name}", f"{self.place}/{new}"],
                             stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        fault(node)
        command.wait(60)
        if self.path(node, new).exists():
            self.model[new] = self.model[name][:]
            self.compare(node, new)
        else:
            assert command.returncode

    def crash(self, node, name):
        self.struck_clone(node, name, restart)

    def power_cut(self, node, name):
        for each in self.model:
            node.run(["sync", f"{self.place}/{each}"])
        self.struck_clone(node, name, lambda _: (self.cluster.kill(node.name), self.cluster.heal()))

    def run(self, steps=STEPS, between_crashes=100):
        name, node = self.new_name(), self.cluster.nodes[0]
        self.model[name] = bytearray(self.rng.randbytes(SIZE))
        self.path(node, name).write_bytes(self.model[name])
        actions = {self.write: 8, self.discard: 3, self.truncate: 1, self.copy: 6, self.clone: 3, self.delete: 2,
                   self.compare: 5}
        for step in range(1, steps + 1):
            action, = self.rng.choices(list(actions), list(actions.values()))
            if step % between_crashes == 0:
                action = self.crash if step % (3 * between_crashes) else self.power_cut
            action(self.rng.choice(self.cluster.nodes), self.rng.choice(list(self.model)))
        for name in self.model:
            self.compare(self.rng.choice(self.cluster.nodes), name)


# Safety rules: S1, S2, S3
def test_random_operations_and_faults(cluster, place):
    print("seed", SEED)
    n1 = cluster.nodes[0]
    before, inodes = used(n1)
    Walk(cluster, place).run()
    assert used(n1)[0] > before
    n1.run(["find", place, "-mindepth", "1", "-delete"])
    wait_until("the files to be freed", lambda: used(n1)[1] == inodes, 60)
    for node in cluster.nodes:
        adm(node, "umount", MOUNT_POINT)
    checked = adm(n1, "check", cluster.lun)
    # A chunk of 1 MiB for metadata stays in each group that a node has used. check would report any other block.
    assert checked["clean"] and checked["used"] <= before + 16 * MIB
    cluster.mount(cluster.nodes)
