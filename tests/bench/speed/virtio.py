# SPDX-License-Identifier: GPL-2.0-or-later
"""The rows `guest-*` and `lun-*`: QEMU's own virtio-blk device, without a guest.

An emulated guest would be slower than the disk. So the machine's BIOS only halts, this module sets the device up
through QEMU's qtest protocol, and tests/bench/virtio plays the driver. It signals the device's eventfd, as KVM does.
Under KVM, the interrupts do not pass QEMU's main loop either, so that loop is stopped unless it does the I/O.
"""
import contextlib
import ctypes
import fcntl
import json
import os
import socket
import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from harness import HarnessError, shell
from harness.instance import BIN
from harness.wait import wait_until
from launch import direct

from .candidates import BARE, BUILDS, FILE, ISCSI, MIB, THIS, Candidate, bare_fuse, bare_threads
from .loads import BLOCK, SEED, Work, measure, process_cpu
from .rows import FLUSHING, UNFLUSHED, Row, Stage, sync
from .runner import Case, Sample

MEMORY, RING_AT, DATA_AT = 64 * MIB, MIB, 4 * MIB  # as in tests/bench/virtio/layout.h
SLOT, REGISTERS = 4, 0xe0000000
# Offsets in struct virtio_pci_common_cfg, with which QEMU begins the device's memory.
FEATURES_SELECT, FEATURES, STATUS, QUEUE_ENABLE, QUEUE_RINGS = 8, 12, 20, 28, 32
FLUSH, EVENT_INDEX, VERSION_1 = 1 << 9, 1 << 29, 1 << 32
DRIVER_FOUND, FEATURES_CHOSEN, DRIVER_READY = 3, 11, 15
SYS_PIDFD_GETFD, HALT = 438, b"\xf4"
PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207
LIBC = ctypes.CDLL(None)
TUNED, DEFAULTS, POLLING, DIRECT = "I/O thread", "QEMU's defaults", "I/O thread that polls longer", "direct"
RING, DAEMON = "bare ring", "qemu-storage-daemon"
POLL_NS = 100_000  # as in lib/base/loop.c
DEVICE = f"addr={SLOT},disable-legacy=on,queue-size=256,num-queues=1"


@dataclass
class Load:
    kind: str  # read or write
    size: int
    depth: int
    unflushed: int = 0  # a flush follows so many bytes; 0: none does
    at_least: int = 0   # requests, however long they take


def eventfds(pid: int) -> set[int]:
    return {int(link.name) for link in Path(f"/proc/{pid}/fd").iterdir() if "eventfd" in os.readlink(link)}


def borrow(pid: int, descriptor: int) -> int:
    process = os.pidfd_open(pid)
    copy = int(LIBC.syscall(SYS_PIDFD_GETFD, process, descriptor, 0))
    os.close(process)
    if copy < 0:
        raise HarnessError("cannot get QEMU's eventfd; the benchmark needs root")
    return copy


def start_device(pid: int, control: socket.socket, variant: str) -> list[int]:
    """Does what a BIOS and a driver would. Returns the eventfds for notifications and for interrupts."""
    with control.makefile("rw") as stream:
        def send(command: str, address: int, value: int) -> None:
            print(command, address, value, file=stream, flush=True)
            if stream.readline().strip() != "OK":
                raise HarnessError("QEMU has not started")

        for register, value in ((0x20, REGISTERS), (0x04, 6)):  # the device's memory; decode it, and allow DMA
            send("outl", 0xcf8, 1 << 31 | SLOT << 11 | register)
            send("outl", 0xcfc, value)
        send("writeb", REGISTERS + STATUS, DRIVER_FOUND)
        for half, features in enumerate((FLUSH | EVENT_INDEX, VERSION_1 >> 32)):
            send("writel", REGISTERS + FEATURES_SELECT, half)
            send("writel", REGISTERS + FEATURES, features)
        send("writeb", REGISTERS + STATUS, FEATURES_CHOSEN)
        for ring in range(3):  # the descriptors, the available and the used ring have a page each
            send("writel", REGISTERS + QUEUE_RINGS + 8 * ring, RING_AT + ring * BLOCK)
        send("writew", REGISTERS + QUEUE_ENABLE, 1)
        before = eventfds(pid)
        send("writeb", REGISTERS + STATUS, DRIVER_READY)
    new = sorted(eventfds(pid) - before)
    if len(new) < 2:
        raise HarnessError("this QEMU does not use eventfds for the device")
    return [borrow(pid, number) for number in (new[:2] if variant in (DIRECT, DAEMON) else new[1::-1])]  # QEMU's order


def guest_memory() -> int:
    """Neighbouring pages of the buffers get separate places in the host's memory, as in a guest's page cache.

    Some disks are three times faster for contiguous memory, so chance would otherwise decide the rows of 1 MiB.
    """
    memory = os.memfd_create("guest", os.MFD_ALLOW_SEALING)
    os.ftruncate(memory, MEMORY)
    fcntl.fcntl(memory, fcntl.F_ADD_SEALS, fcntl.F_SEAL_SHRINK)
    pages = range(DATA_AT, DATA_AT + max(load.size * load.depth for _, _, load, *_ in LOADS), BLOCK)
    for at in (*pages[::2], *pages[1::2]):
        os.pwrite(memory, b"\0", at)
    return memory


def stop_main_loop(pid: int) -> None:
    """Stops only QEMU's first thread, and only when it sleeps, because it then holds no lock."""
    wait_until("an idle QEMU", lambda: Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] == "S")
    if any(LIBC.ptrace(request, pid, None, None) for request in (PTRACE_SEIZE, PTRACE_INTERRUPT)):
        raise HarnessError("cannot stop QEMU's main loop; the benchmark needs the right to trace it")
    os.waitpid(pid, 0)


def block_node(path: Path | str, variant: str) -> str:
    """A string is an iSCSI URL."""
    file: dict[str, object] = {"driver": "host_device" if Path(path).is_block_device() else "file",
                               "filename": str(path), "aio": "threads" if variant == DEFAULTS else "native"}
    if isinstance(path, str):
        portal, target, lun = path.removeprefix("iscsi://").split("/")
        file = {"driver": "iscsi", "transport": "tcp", "portal": portal, "target": target, "lun": int(lun)}
    return json.dumps({"driver": "raw", "node-name": "disk", "cache": {"direct": True}, "file": file})


def disk_arguments(path: Path | str, variant: str) -> list[str]:
    vhost_user = ["-device", f"vhost-user-blk-pci,chardev=direct,{DEVICE}"]
    if variant == DAEMON:
        return vhost_user
    device = {DEFAULTS: ["-device", f"virtio-blk-pci,drive=disk,{DEVICE}"], DIRECT: vhost_user}
    thread = f"iothread,id=io,poll-max-ns={POLL_NS}" if variant == POLLING else "iothread,id=io"
    return ["-blockdev", block_node(path, variant),
            *device.get(variant, ["-object", thread, "-device", f"virtio-blk-pci,drive=disk,{DEVICE},iothread=io"])]


def connect_direct(qemu: int, connection: socket.socket, path: Path | str) -> "subprocess.Popen[str]":
    """As vm-launch does. The process ends with QEMU."""
    held = os.open(path, os.O_PATH)
    with connection:
        process = direct.spawn(BIN / "csv-vm-direct", qemu, connection, held, direct.Disk("disk"), errors=2)
    os.close(held)
    return process


@contextlib.contextmanager
def storage_daemon(path: Path | str, frontend: socket.socket) -> Iterator[int]:
    """Exports the image from an I/O thread, and connects `frontend` to it. Yields the daemon's pid."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("")
        listener.listen()
        words = [DAEMON, "--blockdev", block_node(path, DAEMON), "--object", "iothread,id=io", "--export",
                 "vhost-user-blk,id=export,node-name=disk,writable=on,iothread=io,fixed-iothread=on,"
                 f"addr.type=fd,addr.str={listener.fileno()}"]
        with subprocess.Popen(words, pass_fds=[listener.fileno()], start_new_session=True) as daemon:
            try:
                frontend.connect(listener.getsockname())
                listener.close()
                yield daemon.pid
            finally:
                daemon.kill()


@contextlib.contextmanager
def machine(path: Path | str, variant: str, enter: Sequence[str] = ()) -> Iterator[tuple[int, list[int]]]:
    """Yields the pid of QEMU or of its storage daemon, and the descriptors that virtio-load needs."""
    descriptors = [guest_memory()]
    bios = os.memfd_create("bios")
    os.write(bios, HALT * 65536)
    (ours, theirs), (backend, frontend) = socket.socketpair(), socket.socketpair()
    if variant == DAEMON:
        frontend.close()
        frontend = socket.socket(socket.AF_UNIX)
    words = [*enter, "qemu-system-x86_64", "-nodefaults", "-display", "none", "-machine", "pc,memory-backend=ram",
             "-object", f"memory-backend-file,id=ram,size={MEMORY},share=on,mem-path=/proc/self/fd/{descriptors[0]}",
             "-accel", "tcg", "-bios", f"/proc/self/fd/{bios}", "-chardev", f"socket,id=control,fd={theirs.fileno()}",
             "-object", "qtest,id=qtest,chardev=control,log=none",
             "-chardev", f"socket,id=direct,fd={frontend.fileno()}", *disk_arguments(path, variant)]
    passed = [descriptors[0], bios, theirs.fileno(), frontend.fileno()]
    with (ours, backend, storage_daemon(path, frontend) if variant == DAEMON else contextlib.nullcontext() as daemon,
          subprocess.Popen(words, pass_fds=passed, start_new_session=True) as qemu,
          connect_direct(qemu.pid, backend, path) if variant == DIRECT else contextlib.nullcontext()):
        theirs.close()
        frontend.close()
        os.close(bios)
        try:
            descriptors += start_device(qemu.pid, ours, variant)
            if variant != DEFAULTS:
                stop_main_loop(qemu.pid)
            yield daemon or qemu.pid, descriptors
        finally:
            qemu.kill()
            for descriptor in descriptors:
                os.close(descriptor)


@contextlib.contextmanager
def bare_ring(path: Path) -> Iterator[tuple[int, list[int]]]:
    """Like machine(), with the bare server of the ring in place of QEMU."""
    descriptors = [guest_memory(), os.eventfd(0), os.eventfd(0)]
    with subprocess.Popen([BIN / "bare-ring", *map(str, descriptors), path], pass_fds=descriptors) as server:
        try:
            yield server.pid, descriptors
        finally:
            server.kill()
            for descriptor in descriptors:
                os.close(descriptor)


def drive(pid: int, descriptors: list[int], load: Load, disk_size: int, seconds: float) -> Work:
    """The processor time is QEMU's. The driver's does not count, as a guest's would not."""
    before = process_cpu(pid)
    count, taken, p99 = shell.run([BIN / "virtio-load", *descriptors, load.kind, load.size, load.depth, disk_size,
                                   seconds, SEED, load.unflushed, load.at_least],
                                  timeout=3600, pass_fds=descriptors).stdout.split()
    return Work(int(count), int(count) / float(taken), process_cpu(pid) - before, {"p99_us": float(p99)})


def cases(reference: str, load: Load, stage: Stage) -> Iterator[Case]:
    def sample(candidate: Candidate, path: Path | str, variant: str, guest: tuple[int, list[int]]) -> Sample:
        its_load = replace(load, unflushed=UNFLUSHED) if variant == FLUSHING else load
        found = measure(candidate, partial(drive, *guest, its_load, stage.size, stage.seconds))
        if isinstance(path, Path):
            sync(path)  # so that the next candidate does not pay for it
        return found

    def trial(threads: int) -> float:
        with bare_fuse(plain, threads) as server, machine(server.path, TUNED) as guest:
            return sample(server, plain, "", guest)["rate"]

    # csvfs flushes by itself, to bound its copies of unflushed writes.
    flushing = [FLUSHING] if load.kind == "write" and not load.unflushed else []
    more = [POLLING, *flushing, *([DAEMON] if reference == FILE else [])]
    ceilings: dict[str, list[str]] = {TUNED: [], DEFAULTS: [], DIRECT: [f"{reference}, {other}" for other in more]}
    if reference == FILE:
        plain, enter = stage.image(stage.bed[FILE]), stage.cleanup.enter_context
        fuse = enter(bare_fuse(plain, max(bare_threads(load.depth), key=trial)))
        for name, server, guest, bounds in ((BARE, fuse, enter(machine(fuse.path, TUNED)), TUNED),
                                            (RING, stage.bed[FILE], enter(bare_ring(plain)), DIRECT)):
            for variant in ("", *flushing):
                ceilings[bounds].append(f"{name}, {variant}" if variant else name)
                yield Case(name, variant, partial(sample, server, plain, variant, guest), [f"{FILE}, {TUNED}"])
    for each in stage.having(reference, *BUILDS):
        for variant in (TUNED, DEFAULTS, *(more if each.name == reference else [DIRECT])):
            path = each.path if each.name == ISCSI else stage.image(each)
            guest = stage.cleanup.enter_context(machine(path, variant, each.enter))
            versus = [] if (each.name, variant) == (reference, TUNED) else [f"{reference}, {TUNED}"]
            versus += ceilings[variant] if each.name == THIS else []
            yield Case(each.name, variant, partial(sample, each, path, variant, guest), versus)


def fairness(stage: Stage) -> Iterator[Case]:
    """One guest reads at depth 1, and another at depth 32. With a plain file, that one uses nothing of csvfs."""
    def sample(*disks: tuple[Path, str]) -> Sample:
        with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
            guests = [stack.enter_context(machine(*disk)) for disk in disks]
            light, *_ = pool.map(lambda guest, depth: drive(*guest, Load("read", BLOCK, depth), stage.size,
                                                            stage.seconds), guests, (1, 32))
        return {"rate": light.rate, **light.more}

    outside = (stage.image(stage.bed[FILE]), TUNED)
    for each in stage.having(FILE, THIS):
        light, busy = stage.image(each), stage.image(each)
        for variant in (TUNED, *([DIRECT] if each.name == THIS else [])):
            alone = [f"{each.name}, {variant}, alone"]
            yield Case(each.name, f"{variant}, alone", partial(sample, (light, variant)))
            yield Case(each.name, variant, partial(sample, (light, variant), (busy, variant)), alone)
            if each.name == THIS:
                yield Case(each.name, f"{variant}, beside a {FILE}", partial(sample, (light, variant), outside), alone)


# Each load's name, title, and goals on a local volume and through libiscsi.
LOADS = [("read-1", "4 KiB read, depth 1", Load("read", BLOCK, 1), 0.7, 0.8),
         ("read-32", "4 KiB read, depth 32", Load("read", BLOCK, 32), 0.8, 0.8),
         ("write-1", "4 KiB write, depth 1", Load("write", BLOCK, 1), 0.7, 0.8),
         ("write-32", "4 KiB write, depth 32", Load("write", BLOCK, 32), 0.8, 0.8),
         ("flush", "4 KiB write and flush", Load("write", BLOCK, 1, BLOCK), 0.85, 0.75),
         ("read-1m", "1 MiB read, depth 4", Load("read", MIB, 4), 0.95, None),
         ("write-1m", "1 MiB write, depth 4", Load("write", MIB, 4), 0.9, None)]
LOCAL = [Row(f"guest-{name}", f"virtio-blk, {title}", partial(cases, FILE, load), goal)
         for name, title, load, goal, _ in LOADS]
LOCAL.append(Row("guest-fair", "virtio-blk, a light guest's p99 beside a busy one", fairness, 0.5,
                 compared=("p99_us",), shown=("p99_us", "rate")))
CLUSTERED = [Row(f"lun-{name}", f"virtio-blk on iSCSI, {title}", partial(cases, ISCSI, load), goal)
             for name, title, load, _, goal in LOADS if goal]
