# SPDX-License-Identifier: GPL-2.0-or-later
"""Handles the start of a libvirt domain that reverts to an external snapshot with memory.

libvirt starts QEMU on the snapshot's files, which are out of date (stale.py), and adds new overlays before the guest
runs. At first, the only sign of that is that libvirt has opened the memory file that its record of the snapshot names.
A restore of that file looks the same, until the domain's status file names the job.
"""
import contextlib
import json
import os
import shlex
import struct
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

from . import domain, stale
from .files import on_volume

DEFINITIONS = Path("/etc/libvirt/qemu")
SNAPSHOTS = Path("/var/lib/libvirt/qemu/snapshot")
MEMORY_HEADER = struct.Struct("=20xI68x")  # of libvirt's save image, with the size of the strings that follow it


@dataclass
class Revert:
    """What the hook knows before QEMU starts.

    bases: the files that get overlays.
    merged: those of them whose chain libvirt has shortened to delete an older snapshot, which keeps the content.
    unchecked: the files that no snapshot covers, such as UEFI's variables.
    refusal: why the domain must not run if this turns out to be a restore.
    """
    bases: list[str]
    merged: list[str]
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


def read(path: Path) -> ElementTree.Element:
    try:
        return ElementTree.parse(path).getroot()
    except (FileNotFoundError, ElementTree.ParseError):
        return ElementTree.Element("missing")


def chains(xml: ElementTree.Element) -> dict[str, list[str]]:
    """The files of each device, from the top down."""
    return {device: [path, *domain.backing_files(xml, path)] for device, path in domain.disks(xml).items()}


def saved_xml(memory: str) -> ElementTree.Element:
    with open(memory, "rb") as file:
        size, = MEMORY_HEADER.unpack(file.read(MEMORY_HEADER.size))
        return ElementTree.fromstring(file.read(size).partition(b"\0")[0])


def files_of(snapshot: ElementTree.Element) -> dict[str, str]:
    xml = snapshot.find("domain")
    return {} if xml is None else domain.disks(xml)


class Snapshots:
    """libvirt's records of a domain's snapshots, and the definition that it has stored last."""

    def __init__(self, name: str) -> None:
        self.records = [read(path) for path in (SNAPSHOTS / name).glob("*.xml")]
        self.definition = DEFINITIONS / f"{name}.xml"
        self.chains = chains(read(self.definition)) if self.records else {}

    def keeps_overlay(self, snapshot: ElementTree.Element, device: str) -> bool:
        """False if a block job has committed later writes into the snapshot's file."""
        base, chain = files_of(snapshot)[device], self.chains.get(device, [])
        if base not in chain[1:]:
            return bool(chain) and base != chain[0]
        own = [domain.source_path(source) for source in snapshot.iterfind("*/disk/source")]
        children = [each for each in self.records if each.findtext("parent/name") == snapshot.findtext("name")]
        return chain[chain.index(base) - 1] in own + [files_of(child).get(device) for child in children]

    def revert(self) -> Revert | None:
        opened = open_in_libvirt() if self.records else set()
        for snapshot in self.records:
            memory = snapshot.find("memory[@file]")
            if memory is None or os.path.realpath(memory.attrib["file"]) not in opened:
                continue
            kinds = {disk.get("name"): disk.get("snapshot") for disk in snapshot.iterfind("disks/disk")}
            files, before = files_of(snapshot), chains(saved_xml(memory.attrib["file"]))
            bases = {device: path for device, path in files.items() if kinds.get(device) == "external"}
            merged = [path for device, path in bases.items()
                      if not all(map(os.path.exists, before.get(device, []))) and self.keeps_overlay(snapshot, device)]
            return Revert([*bases.values()], merged, [path for device, path in files.items() if device not in kinds])
        return None

    def check_current(self, device: str, path: str, revert_failed: bool) -> None:
        """After a failed revert, libvirt would boot the snapshot's definition, but it has not stored that one."""
        current = self.chains.get(device, [path])[0]
        if current == path or not any(files_of(each).get(device) == path for each in self.records):
            return
        file = on_volume(Path(path))
        if file and os.path.exists(current) and (revert_failed or stale.read_attribute(file.entry, stale.MARK)):
            raise stale.OutOfDate(f"{path!a} is out of date: it belongs to a snapshot, and later writes went to"
                                  f" {current!a}. If a revert has failed, repeat it, or return to that file with"
                                  f" virsh define {shlex.quote(str(self.definition))}")
