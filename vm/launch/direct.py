# SPDX-License-Identifier: GPL-2.0-or-later
"""The process beside QEMU for a disk with io = direct (docs/internals/DIRECT.md).

It gives csvfs a copy of QEMU's own descriptor of the image. So the guest's I/O has the handle and the lease that it
would have through FUSE.
"""
import contextlib
import ctypes
import json
import os
import select
import signal
import socket
import struct
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path

from . import helpers
from .files import File
from .guest_memory import ProtocolError
from .node import Node
from .trouble import Trouble
from .vhost import LIBC, Backend, Disk

SYS_PIDFD_GETFD = 438
IN_MODIFY = 0x02  # inotify(7)
SETTLE_S = 0.0005  # QEMU starts a queue with a series of messages, each of which would stop it again
POLL_S = 1.0  # for the size, if the host has no inotify instance left
START_S = 600.0  # for libvirt, from its hook until QEMU connects


def spawn(program: Path, qemu: int, connection: socket.socket, held: int, disk: Disk, errors: int,
          *inherited: int, record: int | None = None, stdout: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
    """qemu: its pid, or 0 if `connection` listens for a domain of libvirt. held: an O_PATH descriptor of the image.
    inherited: further descriptors that it keeps open. record: see helpers.py.

    Unless it is killed, the process ends with one line on `stdout`: its error, or an empty one if QEMU has ended.
    """
    passed, records = [connection.fileno(), held], [] if record is None else [record]
    return subprocess.Popen([program, "--direct", *map(str, (qemu, *passed)), json.dumps(asdict(disk)),
                             *map(str, records)],
                            stdin=subprocess.DEVNULL, stdout=stdout, stderr=errors, text=True, cwd="/",
                            start_new_session=True, pass_fds=[*passed, *records, *inherited])


def start(vm: str, node: Node, qemu: int, connection: socket.socket, image: File, disk: Disk,
          *inherited: int, stdout: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
    """Spawns the process, and records it as one of this VM."""
    held = image.entry.descriptor
    with open(node.run_file(vm, "err"), "ab") as errors, helpers.create_record(vm, node) as record:
        process = spawn(node.csvadm.with_name("csv-vm-launch"), qemu, connection, held, disk, errors.fileno(),
                        *inherited, record=record.fileno(), stdout=stdout)
        print(process.pid, held, disk.name, file=record)
    return process


def borrow_image(qemu: int, held: int) -> int:
    """Replaces the O_PATH descriptor `held`, whose number is in the record, with QEMU's own. Returns that number."""
    process = os.pidfd_open(qemu)
    for link in Path(f"/proc/{qemu}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if link.lstat().st_mode & 0o200 and os.path.samestat(link.stat(), os.fstat(held)):
                image: int = LIBC.syscall(SYS_PIDFD_GETFD, process, int(link.name), 0)
                if image < 0:
                    raise OSError(ctypes.get_errno(), f"cannot get QEMU's file: {os.strerror(ctypes.get_errno())}")
                if os.path.samestat(os.fstat(image), os.fstat(held)):
                    return os.dup2(image, held)
    raise ProtocolError("QEMU does not have its file open. Under libvirt, set lock_manager in qemu.conf")


def accept(listener: socket.socket) -> tuple[socket.socket, int]:
    """The connection, and the pid of its process."""
    peer, _ = listener.accept()
    return peer, struct.unpack_from("i", peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]


def await_domain(listener: socket.socket, held: int) -> tuple[socket.socket, int, int]:
    """One process connects twice: as our lock manager, which has opened the image, and then as QEMU.

    Returns QEMU's connection, its pid and the image.
    """
    listener.settimeout(START_S)
    peer, pid = accept(listener)
    with peer:
        image = borrow_image(pid, held)
        process = os.pidfd_open(pid)
        peer.sendall(b"+")
    while listener in select.select([listener, process], [], [])[0]:
        peer, other = accept(listener)
        if other == pid:
            listener.close()
            return peer, pid, image
        peer.close()
    raise ConnectionError


def is_incoming(qemu: int) -> bool:
    """Whether QEMU continues a guest from a migration or from saved memory."""
    return b"-incoming" in Path(f"/proc/{qemu}/cmdline").read_bytes().split(b"\0")


def serve(peer: socket.socket, qemu: int, image: int, disk: Disk, record: int | None) -> bool:
    """Returns when QEMU has ended, and says whether all writes are flushed. A resize shows as a change of the file."""
    changes = LIBC.inotify_init1(os.O_CLOEXEC)
    polls = LIBC.inotify_add_watch(changes, f"/proc/self/fd/{image}".encode(), IN_MODIFY) < 0
    backend = Backend(peer, qemu, image, disk, is_incoming(qemu), Trouble(record, disk.domain))
    while True:
        if not select.select([peer], [], [], SETTLE_S)[0]:
            backend.start_queues()
            backend.note_size()
        ready = select.select([peer] if polls else [peer, changes], [], [], POLL_S if polls else None)[0]
        if changes in ready:
            os.read(changes, 4096)
            backend.follow_size()
        elif not ready:
            with contextlib.suppress(OSError):  # The queues report a mount that has failed.
                backend.follow_size()
        if peer in ready and not backend.receive():
            return backend.flushed


def main(words: list[str]) -> int:
    """words: those of spawn()."""
    qemu, connection, held = map(int, words[:3])
    disk, peer = Disk(**json.loads(words[3])), socket.socket(fileno=connection)
    record = int(words[4]) if words[4:] else None
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):  # A guest that shuts down still needs its disk.
        signal.signal(number, signal.SIG_IGN)
    why = ""
    try:
        if not qemu:
            if serve(*await_domain(peer, held), disk, record) and record is not None:
                with contextlib.suppress(OSError):
                    os.listxattr(held)  # This fails if the mount has ended, and the lease with it.
                    helpers.note_flushed(record)
        elif peer.recv(1, socket.MSG_PEEK):  # QEMU opens its drives before its devices.
            serve(peer, qemu, borrow_image(qemu, held), disk, record)
    except ConnectionError:
        pass
    except (ProtocolError, OSError, OverflowError, struct.error) as error:  # The last two: an address is too large.
        why = f"{disk.name} has stopped: {error}"
        print(f"vm-launch: {why}", file=sys.stderr, flush=True)
    with contextlib.suppress(OSError):  # Nobody reads this once the VM has started.
        print(why, flush=True)
    # csvfs gives up a killed process's requests that wait for a lock.
    os.kill(os.getpid(), signal.SIGKILL)
    return 1
