# SPDX-License-Identifier: GPL-2.0-or-later
"""Starts csv-vm-direct, the process beside QEMU for a disk with io = direct (docs/internals/DIRECT.md)."""
import os
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

from . import helpers
from .files import File
from .node import Node

SECTOR = 512


@dataclass
class Disk:
    """What the guest is told. limit: its size in bytes, or None for that of the file. domain: libvirt's UUID."""
    name: str
    queues: int = 1
    limit: int | None = None
    discards: bool = True
    serial: str = ""
    sector_size: int = SECTOR
    physical_sector_size: int = SECTOR
    domain: str = ""


def spawn(program: Path, qemu: int, connection: socket.socket, held: int, disk: Disk, errors: int,
          *inherited: int, record: int | None = None, stdout: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
    """qemu: its pid, or 0 if `connection` listens for a domain of libvirt. held: an O_PATH descriptor of the image.
    inherited: further descriptors that it keeps open. record: see helpers.py.

    Unless it is killed, the process ends with one line on `stdout`: its error, or an empty one if QEMU has ended.
    """
    texts = disk.name, ascii(os.readlink(f"/proc/self/fd/{held}")), disk.serial, disk.domain
    numbers = (qemu, connection.fileno(), held, record or 0, disk.queues, disk.limit or 0, int(disk.discards),
               disk.sector_size, disk.physical_sector_size)
    return subprocess.Popen([program, *texts, *map(str, numbers)], stdin=subprocess.DEVNULL, stdout=stdout,
                            stderr=errors, text=True, cwd="/", start_new_session=True,
                            pass_fds=[connection.fileno(), held, *filter(None, [record]), *inherited])


def start(vm: str, node: Node, qemu: int, connection: socket.socket, image: File, disk: Disk,
          *inherited: int, stdout: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
    """Spawns the process, and records it as one of this VM."""
    held = image.entry.descriptor
    with open(node.run_file(vm, "err"), "ab") as errors, helpers.create_record(vm, node) as record:
        process = spawn(node.csvadm.with_name("csv-vm-direct"), qemu, connection, held, disk, errors.fileno(),
                        *inherited, record=record.fileno(), stdout=stdout)
        print(process.pid, held, disk.name, file=record)
    return process


def is_incoming(qemu: int) -> bool:
    """Whether QEMU continues a guest from a migration or from saved memory."""
    return b"-incoming" in Path(f"/proc/{qemu}/cmdline").read_bytes().split(b"\0")
