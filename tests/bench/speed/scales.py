# SPDX-License-Identifier: GPL-2.0-or-later
"""The rows of `make bench-growth`. A row does one kind of work at a given size, in steps that a Meter measures."""
import contextlib
import fcntl
import os
import signal
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from agents import Agent
from commands import adm
from daemons import keepers_of, pid_of
from harness import Cluster, csvfs
from harness.instance import MOUNT_POINT
from harness.node import Node
from moves import Disks

from .candidates import MIB, memory_mib
from .loads import BLOCK, fio, process_cpu
from .rows import RANDOM_WRITE, READ_IN_ORDER, depth, sync, thin
from .runner import Sample

DAEMONS = ("csvfs", "csvlockd")
DATA = b"x" * BLOCK
FOLDER_FILES = 1000


class Meter:
    """Measures steps on a cluster. CPU time and memory are those of the node that has used the most."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.steps: dict[str, Sample] = {}

    def daemons(self) -> dict[str, list[int]]:
        return {name: [pid for node in self.cluster.nodes for pid in node.named(name)] for name in DAEMONS}

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        before = {pid: process_cpu(pid) for pids in self.daemons().values() for pid in pids}
        for pid in before:
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets VmHWM
        start = time.monotonic()
        yield
        sample = {"seconds": time.monotonic() - start}
        for daemon, pids in self.daemons().items():
            sample[f"{daemon}_cpu"] = max(process_cpu(pid) - before.get(pid, 0) for pid in pids)
            sample[f"{daemon}_mib"] = max(memory_mib(pid, "VmHWM") for pid in pids)
        self.steps[name] = sample


def volume(node: Node) -> Path:
    return Path(node.path(MOUNT_POINT))


def keep_open(stack: contextlib.ExitStack, path: Path, flags: int = os.O_RDWR) -> int:
    fd = os.open(path, flags)
    stack.callback(os.close, fd)
    return fd


def list_long(folder: Path) -> None:
    for name in os.listdir(folder):
        os.lstat(folder / name)


def files(meter: Meter, count: int) -> None:
    here, there = map(volume, meter.cluster.nodes)
    names = [str(number) for number in range(count)]
    with meter.step("create"):
        for name in names:
            (here / name).write_bytes(DATA)
        sync(here / names[-1])
    with meter.step("list elsewhere"):
        list_long(there)
    with meter.step("keep all open"), contextlib.ExitStack() as stack:
        for name in names:
            keep_open(stack, there / name, os.O_RDONLY)
    with meter.step("unlink"):
        for name in names:
            (there / name).unlink()


def cache(meter: Meter, count: int) -> None:
    """The large size has several times more files than the caches hold."""
    first, other = meter.cluster.nodes
    folders = [volume(first) / str(number) for number in range(count // FOLDER_FILES)]
    with meter.step("create"):
        for folder in folders:
            folder.mkdir()
            for number in range(FOLDER_FILES):
                os.mknod(folder / str(number))
    with meter.step("list"):
        for folder in folders:
            list_long(folder)
    unmount(meter.cluster, [other])
    os.kill(other.pid_of("csvlockd"), signal.SIGTERM)
    meter.cluster.wait_until("csvlockd to end", lambda: not other.pid_of("csvlockd"), 30)
    with meter.step("another node joins"):  # it gets the locks of the first one
        meter.cluster.start(other.name)


def ranges(meter: Meter, count: int) -> None:
    def each_byte(fd: int, command: int, kind: int) -> None:
        for number in range(count):
            fcntl.fcntl(fd, command, struct.pack("hhqqi4x", kind, os.SEEK_SET, 2 * number, 1, 0))

    with contextlib.ExitStack() as stack:
        here, there = (keep_open(stack, volume(node) / "file", os.O_RDWR | os.O_CREAT) for node in meter.cluster.nodes)
        with meter.step("lock"):
            each_byte(here, fcntl.F_SETLK, fcntl.F_WRLCK)
        with meter.step("test elsewhere"):
            each_byte(there, fcntl.F_GETLK, fcntl.F_WRLCK)
        with meter.step("unlock"):
            each_byte(here, fcntl.F_SETLK, fcntl.F_UNLCK)


def thin_image(meter: Meter, mib: int) -> None:
    image = thin(volume(meter.cluster.nodes[0]) / "thin.img", mib * MIB)
    with meter.step("fill at random"):
        fio(image, [*RANDOM_WRITE, *depth(32), "--end_fsync=1"])
    with meter.step("read"):
        fio(image, READ_IN_ORDER)
    with meter.step("delete"):
        image.unlink()


def images(kind: str, meter: Meter, count: int) -> None:
    """One process has all images open, as a QEMU has its disks."""
    node = meter.cluster.nodes[0]
    paths = [volume(node) / f"{number}.{'vhdx@raw' if kind == 'vhdx' else 'raw'}" for number in range(count)]
    for number, path in enumerate(paths):
        if kind == "vhdx":
            adm(node, "vhd", "create", f"{MOUNT_POINT}/{number}.vhdx", "--type", "dynamic", "--size", "16G")
        elif kind == "shared":
            adm(node, "vhd", "share", f"{MOUNT_POINT}/{thin(path, MIB).name}")
        else:
            thin(path, 16 << 30)
    with contextlib.ExitStack() as stack:
        with meter.step("open"):
            disks = [keep_open(stack, path) for path in paths]
        with meter.step("write"):
            for block in range(100):
                for disk in disks:
                    os.pwrite(disk, DATA, block * BLOCK)
        with meter.step("write and sync"):
            for block in range(20):
                for disk in disks:
                    os.pwrite(disk, DATA, block * BLOCK)
                    os.fdatasync(disk)


def nodes(meter: Meter, _: int) -> None:
    """Each node does the same work, whatever their number. There is one handoff and one recovery."""
    cluster = meter.cluster
    first, second = cluster.nodes[:2]

    def traffic(node: Node) -> None:
        for number in range(50):
            (volume(node) / f"{node.name}-{number}").write_bytes(DATA)

    unmount(cluster, cluster.nodes)
    with meter.step("mount"):
        cluster.mount(cluster.nodes)
    with meter.step("create in one folder"):
        cluster.at_once(cluster.nodes, traffic)
    with Agent(first) as source, Agent(second) as destination:
        disks = Disks([source, destination], f"{MOUNT_POINT}/vm", 4, 1 << 30, 0, busy=False)
        with meter.step("handoff and back"):
            disks.move()
            disks.move()
        disks.close()
    (volume(first) / "last").write_bytes(DATA)
    sync(volume(first) / "last")
    server = pid_of(first, "csvfs")
    keepers = keepers_of(first, server)
    first.signal(keepers, signal.SIGSTOP)
    with meter.step("recovery"):
        first.signal([server, *keepers], signal.SIGKILL)
        assert (volume(second) / "last").read_bytes() == DATA


def unmount(cluster: Cluster, where: Sequence[Node]) -> None:
    cluster.at_once(where, lambda node: csvfs.csvadm(node, ["umount", MOUNT_POINT]))


@dataclass
class Scale:
    name: str
    unit: str  # of the sizes
    sizes: Sequence[int]
    work: Callable[[Meter, int], None]

    def nodes(self, size: int) -> int:
        return size if self.unit == "nodes" else 2


SCALES = [
    Scale("files", "files", (400, 4000), files),
    Scale("cache", "empty files", (5000, 50000), cache),
    Scale("ranges", "byte-range locks", (500, 5000), ranges),
    Scale("thin", "MiB of a thin image", (16, 160), thin_image),
    Scale("raw", "open raw images", (10, 100), partial(images, "raw")),
    Scale("vhdx", "open views of VHDX files", (10, 100), partial(images, "vhdx")),
    Scale("shared", "open shared disks", (10, 100), partial(images, "shared")),
    Scale("nodes", "nodes", (2, 16), nodes),
]
