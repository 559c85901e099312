# SPDX-License-Identifier: GPL-2.0-or-later
"""What the measurements of handoffs have in common: disks that move between two nodes, and a LUN in memory."""
import itertools
import json
import subprocess

from containers import DEFAULT_BLOCK, make_disk
from harness.csvfs import program
from harness.instance import ROOT
from harness.tgt import TgtTarget
from harness.wait import wait_until
from plainvm import PlainVm

STEPS = ["drain", "journal", "home", "messages"]  # of a commit, as `handoff status` tells them


class MemoryTarget(TgtTarget):
    """The target on a tmpfs of its own: no disk of this machine has a part in the figures."""

    @property
    def memory(self):
        return ROOT / "build" / "bench" / f"memory-{self.instance.name}"

    def backing_file(self, number):
        return self.memory / f"lun{number}.img"

    def create_luns(self, size):
        self.memory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8G", "csv-bench", self.memory], check=True)
        super().create_luns(size)

    def give_back(self):
        """After a killed run too."""
        while subprocess.run(["umount", self.memory], check=False, stderr=subprocess.DEVNULL).returncode == 0:
            pass


def csvadm(node, *words):
    """What csvadm says on a node."""
    return json.loads(node.run([program(node, "csvadm"), "--json", *words], timeout=60).stdout)


class Disks:
    """Some disks on the volume, and who has them.

    agents   processes on two nodes (agents.Agent); the first one makes the disks
    extents  at least so many in the first disk
    busy     whether the source writes until the disks are gone; else it has stopped, as a guest has that migrates
    kind     of containers.py
    growing  the source writes each disk in new places before each move, and does not flush
    """

    def __init__(self, agents, folder, count, size, extents, busy=True, kind="raw", growing=False):
        self.agents, self.at, self.last, self.busy = agents, 0, None, busy
        self.growing, self.blocks = growing, itertools.count(1)
        self.names = [f"d{number}" for number in range(count)]
        agents[0].call("mkdir", folder)
        self.paths = [f"{folder}/{name}.raw" if kind == "raw" else
                      make_disk(agents[0].node, f"{folder}/{name}", kind, size, block=None) for name in self.names]
        for number, (name, path) in enumerate(zip(self.names, self.paths)):
            agents[0].open(name, path, "O_RDWR|O_CREAT")
            agents[0].ftruncate(name, size)
            agents[0].scatter(name, 64 if number else max(extents, 64), size)

    def move(self):
        """To the other node; what `handoff status` tells of it in ms, and the storage step, which is the sum of STEPS."""
        source, other = self.agents[self.at], self.agents[1 - self.at]
        ident = csvadm(source.node, "handoff", "prepare", *self.paths, "--to", other.node.name)["id"]
        for name, path in zip(self.names, self.paths):
            other.open(name, path, "O_RDWR")
        for name in self.names if self.growing else []:
            source.pwrite(name, "new", next(self.blocks) * DEFAULT_BLOCK)
        source.write_behind(self.names[0], ["the guest"], self.busy)
        other.begin("pwrite", self.names[0], "the guest", 0)  # waits
        assert csvadm(source.node, "handoff", "commit", ident)["outcome"] == "moved"
        other.finish()
        source.outcomes()
        for name in self.names:
            source.close(name)
        self.at = 1 - self.at
        self.last = ident
        ms = wait_until("the first write", lambda: self.told(source.node, ident), 5 * source.node.slowness, every=0.005)
        return {**ms, "step": sum(ms[step] for step in STEPS)}

    @staticmethod
    def told(node, ident):
        """The durations, once the first write at the destination is among them."""
        ms = csvadm(node, "handoff", "status", ident)["ms"]
        return ms if ms["blackout"] else None

    def close(self):
        """The last handoff is finished, and nobody has the disks any more."""
        csvadm(self.agents[0].node, "handoff", "finish", self.last)  # until then they are kept for a take-back
        for name in self.names:
            self.agents[self.at].close(name)


class Guest:
    """The one-sector guest, which migrates between two nodes. `with` ends it.

    log   the SerialLog that it writes
    hook  whether csv-handoff attach runs beside each migration
    """

    def __init__(self, nodes, disks, log, name, hook):
        self.nodes, self.log, self.hook = nodes, log, hook
        self.vm = self.start(nodes[0], disks, name, incoming=False)

    def start(self, node, disks, name, incoming):
        wrapper = (program(node, "csv-vm-exec"), name) if self.hook else ()
        return PlainVm(node, disks, self.log.path, name, incoming=incoming, wrapper=wrapper)

    def attach(self, to):
        """Starts csv-handoff attach, and waits until it has prepared."""
        vm = self.vm
        words = [program(vm.node, "csv-handoff"), "attach", "--qmp", f"/run/{vm.name}.second", "--vm", vm.name,
                 "--to", to.name]
        child = vm.node.popen(words, stdout=subprocess.PIPE, text=True)
        child.stdout.readline()
        vm.monitor.execute("migrate-set-capabilities",
                           capabilities=[{"capability": "pause-before-switchover", "state": True}])
        return child

    def migrate(self):
        """To the other node. Returns the guest's longest silence and the storage step (None without a hook), in ms."""
        log, to = self.log, self.nodes[self.vm.node is self.nodes[0]]
        log.wait_records(50, 60)
        agent = self.attach(to) if self.hook else None
        with self.vm as source:
            self.vm = self.start(to, source.disks, source.name, incoming=True)
            log.wait_records(50, 60)
            begin = log.records[-1].host_ns
            status = source.migrate(self.vm.uri)
            assert status == "completed", status
            told = json.loads(agent.communicate(timeout=60)[0]) if agent else {}
            log.wait_records(50, 60)
            pause = log.gap_around(begin, log.records[-1].host_ns)
        assert log.error is None, log.error
        return {"pause": pause, "step": told.get("storage_step_ms")}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.vm.end()


def percentile(values, part):
    """The value below which `part` of them lie, 0 to 1; None if there are none."""
    values = sorted(value for value in values if value is not None)
    return values[min(len(values) - 1, int(part * len(values)))] if values else None
