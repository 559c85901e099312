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
from pathlib import Path

from launch.directory import Directory
from launch.errors import LaunchError
from launch.headers import XATTR_BACKUP, XATTR_MADE, XATTR_SERIES, XATTR_SNAPSHOT

from . import ages, archive
from .context import Failure, Json
from .machine import Machine

ABSENT_MAX = 2  # series of one node whose folders are not there, as with drives that take turns


def is_there(series: str, record: Json) -> bool:
    with contextlib.suppress(OSError, Failure, LaunchError):
        return bool(archive.read_json(Directory.at(Path(record["folder"])), archive.SERIES, set())["series"] == series)
    return False


class Bases:
    """The caller holds the lock of one series of the VM."""

    def __init__(self, vm: Machine) -> None:
        self.vm, self.folder, self.root = vm, vm.home, Path(vm.own_disks[0].part.root)

    def records(self) -> dict[str, Json]:
        """By series. The folder may have other VMs' records too."""
        return {key.removeprefix(XATTR_BACKUP): json.loads(os.getxattr(self.folder.handle, key))
                for key in os.listxattr(self.folder.handle) if key.startswith(XATTR_BACKUP)}

    def remove_leftovers(self, record: Json) -> None:
        """The checkpoint's files for disks that have left the VM. Their mark has the checkpoint's random name."""
        for disk, name in record["files"].items():
            with contextlib.suppress(FileNotFoundError, LaunchError):
                folder = Directory.at((self.root / disk).parent)
                file = folder.file(name)
                if XATTR_SNAPSHOT not in os.listxattr(file.handle) or os.fsdecode(
                        os.getxattr(file.handle, XATTR_SNAPSHOT)).split("/")[1:2] != [record["checkpoint"]]:
                    continue
                with contextlib.suppress(Failure):  # The disk may be gone, or be a new file.
                    self.vm.checkpoint("delete", record["checkpoint"], "--disk", str(self.root / disk))
                if folder.has(name) and not folder.has(Path(disk).name):
                    folder.remove(name)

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
        for name in self.by_series().get(series, ("", []))[1]:
            os.setxattr(self.folder.handle, XATTR_MADE + name, os.fsencode(f"{self.vm.name}/backup {series}"))
        if record := self.records().get(series):
            os.setxattr(self.folder.handle, XATTR_BACKUP + series, json.dumps(record | {"vm": self.vm.name}).encode())

    def give_up(self, series: str, checkpoints: list[str]) -> None:
        for name in checkpoints:
            self.vm.checkpoint("delete", name)
        if record := self.records().get(series):
            self.remove_leftovers(record)
        for key in (*(XATTR_MADE + name for name in checkpoints), XATTR_SERIES + series, XATTR_BACKUP + series):
            if key in os.listxattr(self.folder.handle):
                os.removexattr(self.folder.handle, key)

    def by_series(self) -> dict[str, tuple[str, list[str]]]:
        """The name that the VM had, and those of its checkpoints that backups have made."""
        found: dict[str, tuple[str, list[str]]] = {}
        keys = os.listxattr(self.folder.handle)
        for name in (name for name in self.vm.checkpoints() if XATTR_MADE + name in keys):
            vm, _, series = os.fsdecode(os.getxattr(self.folder.handle, XATTR_MADE + name)).rpartition("/backup ")
            if vm:
                found.setdefault(series, (vm, []))[1].append(name)
        return found

    def tidy(self, own: str) -> None:
        """Only the node that has written a series can tell whether its folder is gone."""
        if not any(key.startswith(XATTR_SERIES) and key != XATTR_SERIES + own
                   for key in os.listxattr(self.folder.handle)):
            return
        records, warnings, absent = self.records(), self.vm.context.warnings, []
        kept = self.by_series()
        for series, record in records.items():
            if series not in (own, *kept) and not record["checkpoint"] and record["vm"] == self.vm.name and (
                    record["node"] == socket.gethostname() and not is_there(series, record)):
                self.give_up(series, [])
        for series, (vm, checkpoints) in kept.items():
            record = records.get(series, {})
            if vm != self.vm.name:
                self.give_up(series, checkpoints)
                warnings.append(f"the checkpoint {checkpoints[0]} is deleted, because it served the backups of {vm}")
            elif series != own and record.get("node") == socket.gethostname() and not is_there(series, record):
                absent.append((record["count"], series, checkpoints))
        for rank, (_, series, checkpoints) in enumerate(sorted(absent, reverse=True)):
            about = f"the backups of {records[series]['time']} and before are not in {records[series]['folder']}"
            if rank < ABSENT_MAX:
                warnings.append(f"{about}; if you have given them up, delete the checkpoint {checkpoints[0]}")
            else:
                self.give_up(series, checkpoints)
                warnings.append(f"{about}, so the checkpoint {checkpoints[0]} is deleted")
