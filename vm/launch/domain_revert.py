# SPDX-License-Identifier: GPL-2.0-or-later
"""Handles the start of a libvirt domain that reverts to an external snapshot with memory.

libvirt starts QEMU on the snapshot's files, which are out of date (stale.py), and adds new overlays before the guest
runs. At first, the only sign of that is that libvirt has opened the memory file that its record of the snapshot names.
A restore of that file looks the same, until the domain's status file names the job.
"""
import contextlib
import json
import os
import struct
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

from . import domain

SNAPSHOTS = Path("/var/lib/libvirt/qemu/snapshot")
MEMORY_HEADER = struct.Struct("=20xI68x")  # of libvirt's save image, with the size of the strings that follow it


@dataclass
class Revert:
    """What the hook knows before QEMU starts.

    bases: the files that get overlays.
    unchecked: the files that cannot be compared with the memory.
    refusal: why the domain must not run if this turns out to be a restore.
    """
    bases: list[str]
    unchecked: list[str]
    refusal: str = ""

    def store(self, note: Path) -> None:
        note.write_text(json.dumps(asdict(self)))

    @classmethod
    def load(cls, note: Path) -> "Revert | None":
        return cls(**json.loads(note.read_text())) if note.exists() else None


def open_in_libvirt() -> set[str]:
    """This gives names, because stat(2) of libvirt's other files could wait for a volume that does not answer."""
    names = set()
    for link in Path(f"/proc/{os.getppid()}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            names.add(os.readlink(link))
    return names


def merged_devices(memory: str) -> set[str]:
    """The disks that have lost a layer since that memory was saved.

    To delete an older snapshot, libvirt merges its overlay into the file below. The disk's content stays the same.
    """
    with open(memory, "rb") as file:
        size, = MEMORY_HEADER.unpack(file.read(MEMORY_HEADER.size))
        xml = ElementTree.fromstring(file.read(size).partition(b"\0")[0])
    return {device for device, path in domain.disks(xml).items()
            if not all(map(os.path.exists, [path, *domain.backing_files(xml, path)]))}


def find(name: str) -> Revert | None:
    records = list((SNAPSHOTS / name).glob("*.xml"))
    opened = open_in_libvirt() if records else set()
    for record in records:
        with contextlib.suppress(OSError, struct.error, ElementTree.ParseError):
            snapshot = ElementTree.parse(record)
            memory, xml = snapshot.find("memory[@file]"), snapshot.find("domain")
            if memory is None or xml is None or os.path.realpath(memory.attrib["file"]) not in opened:
                continue
            kinds = {disk.get("name"): disk.get("snapshot") for disk in snapshot.iterfind("disks/disk")}
            checked = kinds.keys() - merged_devices(memory.attrib["file"])  # No snapshot covers UEFI's variables.
            files = domain.disks(xml).items()
            return Revert([path for device, path in files if kinds.get(device) == "external"],
                          [path for device, path in files if device not in checked])
    return None
