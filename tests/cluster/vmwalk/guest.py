# SPDX-License-Identifier: GPL-2.0-or-later
"""What the walk knows of its VM, whichever manager runs it, and the checks that follow each step."""
import re
import signal
import struct
from pathlib import Path

from commands import adm
from containers import BLOCK, KINDS, container, make_disk
from daemons import stop_pids
from harness.wait import wait_until
from vm import bootsector, disk

NAME = "walker"
PATIENCE_S = 120
EXTRA_BLOCKS = 512  # of a hot-plugged disk; a life has less than half as many checks
# Disks get any of these endings: protection must not depend on a file's name.
SUFFIXES = [".qcow2", ".snap1", "", ".2026-01-01"]


class Guest:
    """One life of a VM. A subclass does each piece of work the way its manager wants it done."""

    def __init__(self, cluster, place, folder, rng):
        self.cluster, self.place, self.folder, self.rng = cluster, place, folder, rng
        self.node = self.last_node = cluster.nodes[0]
        self.paused = False
        self.inactive = False  # libvirt has migrated it while it was paused, and it has not run since
        self.files = 0
        self.chain = [self.new_path()]  # the first disk's files, the base first
        self.size = bootsector.DISK_SIZE
        self.extras = {}  # path of each hot-plugged disk: how many blocks check_extras() has written to
        self.extra_files = {}  # the same paths: the files that each disk consists of
        self.direct = []  # the path of the direct disk, if there is one; it gets every second record
        self.console = ""
        self.positions = {}  # how far each serial log has been read

    def new_path(self):
        self.files += 1
        return f"{self.place}/disk{self.files}{self.rng.choice(SUFFIXES)}"

    def create_direct_disk(self):
        self.direct = [make_disk(self.node, f"{self.place}/direct", self.rng.choice(["raw", *KINDS]), self.size)]

    def create_disk(self):
        image = self.folder / "first.raw"
        disk.create_raw(image, self.size)
        bootsector.install(image, disks=1 + len(self.direct))
        lazy = self.rng.choice(["on", "off"])
        self.node.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", "-o", f"lazy_refcounts={lazy}", image,
                       self.chain[0]])
        if self.rng.random() < 0.5:
            self.node.run(["qemu-img", "bitmap", "--add", "-f", "qcow2", self.chain[0], "nightly"])
        for log in {self.log(node) for node in self.cluster.nodes}:
            self.positions[log] = log.stat().st_size if log.exists() else 0

    def other_node(self):
        return self.rng.choice([node for node in self.cluster.nodes if node is not self.node])

    def remove(self, paths):
        """Files that the VM has just stopped using can be deleted at once, from any node."""
        self.rng.choice(self.cluster.nodes).run(["rm", *paths])

    def qemus(self, node):
        return [pid for pid in node.named("qemu-system-x86") if f"guest={NAME}" in command_line(pid)]

    def find(self):
        """The node whose QEMU has the guest, as soon as there is exactly one such QEMU in the cluster."""
        def alone():
            nodes = [node for node in self.cluster.nodes for _ in self.qemus(node)]
            assert nodes, "the VM is on no node"
            return nodes[0] if len(nodes) == 1 else None
        return wait_until("the VM to exist once", alone, PATIENCE_S, every=0.1)

    def acknowledged(self):
        """How many records the guest has acknowledged. Its console must count up from one boot, without an error."""
        for log in (self.log(self.last_node), self.log(self.node)):
            if log.exists():
                with open(log, "rb") as file:
                    file.seek(self.positions[log])
                    self.console += file.read().decode(errors="replace")
                    self.positions[log] = file.tell()
        self.last_node = self.node
        lines = self.console.split("\n")[:-1]
        assert [line for line in lines if line.startswith("E ")] == []
        assert lines.count("BOOT 0") <= 1, "the guest has booted again"
        numbers = [int(match[1]) for match in map(re.compile(r"R (\d+) 0").fullmatch, lines) if match]
        assert numbers == list(range(len(numbers))), "the guest's records do not count up"
        return len(numbers)

    def check(self):
        """The VM exists once, where and in the state that the last step has reported, and has all its records."""
        assert self.find() is self.node
        assert self.state() == ("paused" if self.paused else "running")
        count = self.acknowledged()
        if not self.paused:
            wait_until("the guest to write", lambda: self.acknowledged() >= count + 10, PATIENCE_S)
            for path in (self.chain[-1], *self.direct, *self.extras):
                assert adm(self.node, "vhd", "info", container(path))["lease"]["node"] == self.node.name
            self.check_extras()
        self.check_records(self.chain[-1], count)
        for path in self.direct:
            self.check_records(path, count)

    def check_extras(self):
        """Each check allocates a block and flushes. Its second write is not flushed, and must survive the next step."""
        for path, last in self.extras.items():
            number = self.extras[path] = last + 1
            self.qemu_io(path, f"write -P {number} {number * BLOCK} 4k")
            self.qemu_io(path, "flush")
            reads = ["read -P 77 0 4k", *(f"read -P {n} {n * BLOCK} 4k" for n in range(1, number + 1)),
                     *(f"read -P {n} {(EXTRA_BLOCKS - n) * BLOCK} 4k" for n in range(1, number))]
            self.other_node().run(["qemu-io", "-r", "-U", "-f", "raw", *(f"-c{read}" for read in reads), path])
            self.qemu_io(path, f"write -P {number} {(EXTRA_BLOCKS - number) * BLOCK} 4k")

    def check_records(self, path, count):
        """Another node reads the image. Each place has the last of the first `count` records, or a later one."""
        copy, index = self.folder / "copy.raw", int(path in self.direct)
        read = (["dd", f"if={path}", f"of={copy}", "bs=1M"] if path in self.direct else
                ["qemu-img", "convert", "-U", "-f", "qcow2", "-O", "raw", path, copy])
        qemu = self.qemus(self.node)
        stop_pids(self.node, qemu)  # qemu-img cannot follow an image that grows while it reads
        try:
            self.other_node().run(read, timeout=PATIENCE_S)
        finally:
            self.node.signal(qemu, signal.SIGCONT)
        data = copy.read_bytes()
        for number in range(max(0, count - bootsector.SLOTS), count):
            if number % (1 + len(self.direct)) != index:
                continue
            sector = data[bootsector.offset(number):bootsector.offset(number) + bootsector.SECTOR]
            found, = struct.unpack_from("<I", sector)
            newest = found >= number and (found - number) % bootsector.SLOTS == 0
            assert newest and sector == bootsector.record(found), f"record {number} is lost: {path} has {found}"


def command_line(pid):
    try:
        return Path(f"/proc/{pid}/cmdline").read_text(errors="replace")
    except OSError:
        return ""
