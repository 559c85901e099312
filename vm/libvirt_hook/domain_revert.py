# SPDX-License-Identifier: GPL-2.0-or-later
"""Handles the start of a libvirt domain that reverts to an external snapshot with memory.

libvirt starts QEMU on the snapshot's files, which are out of date (launch/stale.py), and adds new overlays before the
guest runs. At first, the only sign of that is that libvirt has opened the memory file that its record of the snapshot
names. A restore of that file looks the same, until the domain's status file names the job.

If a revert fails, libvirt keeps the snapshot's definition, and may leave QEMU paused on the snapshot's files. A guest
that wrote those would ruin all overlays. So the files get a mark against a start, and the lock manager gets their list
against a resume. The watcher ends both when it sees the new overlays.
"""
import contextlib
import json
import os
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

from launch.files import on_volume

from . import domain

DEFINITIONS = Path("/etc/libvirt/qemu")
SNAPSHOTS = Path("/var/lib/libvirt/qemu/snapshot")


@dataclass
class Revert:
    """What the hook knows before QEMU starts.

    bases: the files on volumes that get overlays.
    unchecked: the files that no snapshot covers, such as UEFI's variables.
    """
    bases: list[str]
    unchecked: list[str]

    def store(self, note: Path) -> None:
        note.write_text(json.dumps(asdict(self)))

    @classmethod
    def load(cls, note: Path) -> "Revert | None":
        return cls(**json.loads(note.read_text())) if note.exists() else None


def guard_bases(note: Path, bases: list[str]) -> None:
    """note: CSV_VM_BASES in lib/vm/vmfile.h."""
    note.write_bytes(b"".join(os.fsencode(path) + b"\0" for path in bases))


def release_bases(note: Path, xml: ElementTree.Element) -> None:
    with contextlib.suppress(FileNotFoundError):
        if set(domain.disks(xml).values()).isdisjoint(os.fsdecode(note.read_bytes()).split("\0")):
            note.unlink()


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


def files_of(snapshot: ElementTree.Element) -> dict[str, str]:
    xml = snapshot.find("domain")
    return {} if xml is None else domain.disks(xml)


class Snapshots:
    """libvirt's records of a domain's snapshots, and the definition that it has stored last."""

    def __init__(self, name: str) -> None:
        self.records = [read(path) for path in (SNAPSHOTS / name).glob("*.xml")]
        self.definition = DEFINITIONS / f"{name}.xml"
        self.defined = domain.disks(read(self.definition)) if self.records else {}

    def revert(self) -> Revert | None:
        opened = open_in_libvirt() if self.records else set()
        for snapshot in self.records:
            memory = snapshot.find("memory[@file]")
            if memory is None or os.path.realpath(memory.attrib["file"]) not in opened:
                continue
            kinds = {disk.get("name"): disk.get("snapshot") for disk in snapshot.iterfind("disks/disk")}
            files = files_of(snapshot).items()
            return Revert([path for device, path in files if kinds.get(device) == "external" and on_volume(Path(path))],
                          [path for device, path in files if device not in kinds])
        return None

    def later_files(self, device: str, path: str) -> list[str]:
        """If the path belongs to a snapshot, these are the device's files in the definition and the current snapshot.

        After a failed revert, any edit stores the snapshot's definition, but the current snapshot stays.
        """
        if all(files_of(each).get(device) != path for each in self.records):
            return []
        names = [self.defined.get(device)]
        for current in (each for each in self.records if each.findtext("active") == "1"):
            disks = current.findall("revertDisks/disk") or current.findall("disks/disk")
            names += [domain.source_path(source) for disk in disks if disk.get("name") == device
                      for source in disk.iterfind("source")] or [files_of(current).get(device)]
        return [name for name in names if name]
