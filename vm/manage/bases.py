# SPDX-License-Identifier: GPL-2.0-or-later
"""The checkpoints that a VM keeps for its next backups, one for each series. Each holds space on the volume.

A record beside the series' token says where the series lies and which files its checkpoint has. So a checkpoint is
found again after its series was given up, the VM was renamed or a disk was taken away. Deleting one loses no data: the
next backup of that series is a full one.
"""
import contextlib
import json
import os
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from launch.directory import Directory
from launch.errors import LaunchError
from launch.files import Entry
from launch.headers import XATTR_BACKUP, XATTR_MADE, XATTR_SERIES, XATTR_SNAPSHOT

from . import ages, archive
from .context import Failure, Json
from .machine import Machine

ABSENT_MAX = 2  # series of one node whose folders are not there, as with drives that take turns


@dataclass
class Base:
    """What a VM has of one series. vm: its name at the last backup; record: empty if release 0.3.0 has made that."""
    series: str
    vm: str
    record: Json
    checkpoints: list[str] = field(default_factory=list)

    def folder(self) -> Directory | None:
        with contextlib.suppress(KeyError, OSError, Failure, LaunchError):
            folder = Directory.at(Path(self.record["folder"]))
            if archive.read_json(folder, archive.SERIES, set())["series"] == self.series:
                return folder
        return None

    def is_absent(self) -> bool:
        """Only the node that has written a series can tell."""
        return self.record.get("node") == socket.gethostname() and not self.folder()

    @property
    def absence(self) -> str:
        return f"the backups of {self.record['time']} and before are not in {self.record['folder']}"


class Bases:
    """To change them, the caller holds the lock of one series of the VM."""

    def __init__(self, vm: Machine) -> None:
        self.vm, self.folder, self.root = vm, vm.home, Path(vm.own_disks[0].part.root)

    def attributes(self, prefix: str) -> dict[str, str]:
        """The folder may have those of other VMs too."""
        return {key.removeprefix(prefix): os.fsdecode(os.getxattr(self.folder.handle, key))
                for key in os.listxattr(self.folder.handle) if key.startswith(prefix)}

    def records(self) -> dict[str, Json]:
        return {series: json.loads(text) for series, text in self.attributes(XATTR_BACKUP).items()}

    def all(self) -> list[Base]:
        """The series with the latest backup comes first."""
        records, made = self.records(), self.attributes(XATTR_MADE)
        found: dict[str, Base] = {}
        for name in self.vm.checkpoints() if made else ():
            vm, _, series = made.get(name, "").rpartition("/backup ")
            if vm:
                found.setdefault(series, Base(series, vm, records.get(series, {}))).checkpoints.append(name)
        for series, record in records.items():
            if record["vm"] == self.vm.name:
                found.setdefault(series, Base(series, self.vm.name, record))
        return sorted(found.values(), key=lambda base: -int(base.record.get("count", 0)))

    def files(self, record: Json) -> Iterator[tuple[Path, Entry]]:
        """Each disk with its file of the checkpoint, if that exists. Its mark has the checkpoint's random name."""
        for disk, name in record.get("files", {}).items():
            with contextlib.suppress(FileNotFoundError, LaunchError):
                file = Directory.at((self.root / disk).parent).file(name)
                if XATTR_SNAPSHOT in os.listxattr(file.handle) and os.fsdecode(
                        os.getxattr(file.handle, XATTR_SNAPSHOT)).split("/")[1:2] == [record["checkpoint"]]:
                    yield self.root / disk, file

    def remove_leftovers(self, record: Json) -> None:
        """The files of a deleted checkpoint for disks that have left the VM."""
        for disk, file in self.files(record):
            with contextlib.suppress(Failure):  # The disk may be gone, or be a new file.
                self.vm.checkpoint("delete", record["checkpoint"], "--disk", str(disk))
            folder = Directory.of(file)
            if folder.has(file.path.name) and not folder.has(disk.name):
                folder.remove(file.path.name)

    def note(self, series: str, backup: archive.Backup, kept: str | None) -> None:
        """After a good backup, and after the checkpoint of the one before was deleted. kept: its own checkpoint."""
        if (before := self.records().get(series)) and before["checkpoint"] != kept:
            self.remove_leftovers(before)
        files = self.vm.files_of(kept) if kept else {}
        count = max((record["count"] for record in self.records().values()), default=0) + 1
        os.setxattr(self.folder.handle, XATTR_BACKUP + series, json.dumps({
            "vm": self.vm.name, "node": socket.gethostname(), "folder": str(backup.series.path), "count": count,
            "time": backup.manifest["time"], "checkpoint": kept,
            "files": {os.path.relpath(disk, self.root): name for disk, name in files.items()}}).encode())
        ages.note(self.vm, self.last_time())

    def last_time(self) -> str:
        """Of the newest good backup in any series. Empty if there is none."""
        return max((record["time"] for record in self.records().values() if record["vm"] == self.vm.name), default="")

    def rename(self, series: str) -> None:
        """Lets a series keep its checkpoint, although the VM has another name now."""
        for name, owner in self.attributes(XATTR_MADE).items():
            if owner.endswith(f"/backup {series}"):
                os.setxattr(self.folder.handle, XATTR_MADE + name, os.fsencode(f"{self.vm.name}/backup {series}"))
        if record := self.records().get(series):
            os.setxattr(self.folder.handle, XATTR_BACKUP + series, json.dumps(record | {"vm": self.vm.name}).encode())

    def give_up(self, base: Base) -> None:
        for name in base.checkpoints:
            self.vm.checkpoint("delete", name)
        self.remove_leftovers(base.record)
        keys = {XATTR_MADE + name for name in base.checkpoints}
        keys |= {XATTR_SERIES + base.series, XATTR_BACKUP + base.series}
        for key in keys.intersection(os.listxattr(self.folder.handle)):
            os.removexattr(self.folder.handle, key)

    def tidy(self, own: str) -> None:
        """After a backup into the series `own`."""
        if self.attributes(XATTR_SERIES).keys() <= {own}:
            return
        warn, spared = self.vm.context.warnings.append, 0
        for base in (base for base in self.all() if base.series != own):
            if base.vm != self.vm.name:
                self.give_up(base)
                warn(f"the checkpoint {base.checkpoints[0]} is deleted, because it served the backups of {base.vm}")
            elif not base.is_absent():
                continue
            elif not base.checkpoints:
                self.give_up(base)
            elif (spared := spared + 1) <= ABSENT_MAX:
                warn(f"{base.absence}; if you have given them up, delete the checkpoint {base.checkpoints[0]}")
            else:
                self.give_up(base)
                warn(f"{base.absence}, so the checkpoint {base.checkpoints[0]} is deleted")
