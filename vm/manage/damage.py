# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds damage in a backup, and keeps later backups from building on it.

Damage is recorded in two places, because either may be out of reach. The backup gets a marker file, and the VM loses
its token. That is a random value for each series, in an attribute of the folder of the VM's first disk. A backup builds
only on one whose manifest has the VM's present token, so a token that gets lost otherwise costs just a full backup.
"""
import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from launch import directory
from launch.directory import Directory
from launch.errors import LaunchError
from launch.headers import XATTR_SERIES

from . import archive, layers, transfer
from .archive import Backup
from .context import Context, Failure
from .machine import Machine
from .sums import Range, Sums, joined

MARKER = "damaged"  # for the whole backup; followed by .DISK for one disk
WAYS_OUT = "find a sound backup with --check, or restore the rest with --salvage"
CODES = ("damaged", "io")  # An I/O error may be the volume's, but that costs only one full backup.


def marked_link(backup: Backup, disk: str) -> str | None:
    """The first backup in the disk's chain that has a marker."""
    for link in backup.manifest["disks"][disk]["chain"]:
        if any((backup.path.parent / link["backup"] / name).exists() for name in (MARKER, f"{MARKER}.{disk}")):
            return str(link["backup"])
    return None


def is_known(backup: Backup) -> bool:
    """Whether a check has found damage, or an image is missing. It reads no data."""
    for disk, about in backup.manifest["disks"].items():
        if marked_link(backup, disk):
            return True
        if not all((backup.path.parent / link["backup"] / f"{disk}.qcow2").exists() for link in about["chain"]):
            try:
                layers.open_chain(backup, disk)
            except Failure as failure:
                if failure.code not in CODES:
                    raise
                return True
    return False


class Trust:
    """The caller holds the lock of the series."""

    def __init__(self, vm: Machine, series: str) -> None:
        self.folder, self.series = vm.home, series

    def token(self) -> str:
        with contextlib.suppress(OSError):
            return os.fsdecode(os.getxattr(self.folder.handle, XATTR_SERIES + self.series))
        return ""

    def begin(self) -> str:
        """The token for a new backup. It may be empty on a full or read-only volume."""
        if not self.token():
            with contextlib.suppress(OSError):
                os.setxattr(self.folder.handle, XATTR_SERIES + self.series, os.urandom(8).hex().encode())
                directory.sync(self.folder)
        return self.token()

    def doubt(self, backup: Backup, disk: str) -> str | None:
        """Why no backup of this disk may build on the given one."""
        if name := marked_link(backup, disk):
            return f"a check has found damage in {name} or an earlier backup"
        if not (token := self.token()) or token != backup.manifest.get("token"):
            return "a check has found damage in an earlier backup, or the VM's folder has no record of the last one"
        return None


def newest_readable(series: Directory, name: str) -> Backup | None:
    """Of this backup and those beside it."""
    names = [name]
    with contextlib.suppress(OSError):
        names += archive.names(series)
    for each in reversed(names):
        with contextlib.suppress(Failure):
            return Backup(series, each)
    return None


def clear_token(context: Context, newest: Backup) -> bool:
    """The volume may have another mount point on this node. Only the VM's folder has the attribute."""
    disk, cleared = next(part for part in newest.parts if part.kind == "disk"), False
    for volume in context.request["volumes"]:
        with contextlib.suppress(OSError):
            folder = Directory.at(Path(volume, disk.path).parent).entry
            os.setxattr(folder.handle, XATTR_SERIES + newest.manifest.get("series", ""), b"", os.XATTR_REPLACE)
            directory.sync(folder)
            cleared = True
    return cleared


def record(context: Context, series: Directory, name: str, failure: Failure) -> None:
    context.interruptible = False
    unwritten, cleared = None, False
    try:
        Directory(series.follow(name)).store(MARKER, os.fsencode(f"{failure}\n"), archive.MODE)
    except OSError as error:
        unwritten = error.strerror
    except LaunchError as error:
        unwritten = str(error)
    if newest := newest_readable(series, name):
        needed = {link["backup"] for disk in newest.manifest["disks"].values() for link in disk["chain"]}
        if unwritten or newest.path.name == name or name in needed:
            cleared = clear_token(context, newest)
    if unwritten and not cleared:
        failure.hint = f"make the next backup with --full, because this cannot be recorded: {unwritten}"
    elif not cleared and failure.code == "damaged":
        failure.hint = f"{WAYS_OUT}; if this folder is a copy, make the next backup with --full"
    elif failure.code == "damaged":
        failure.hint = f"{WAYS_OUT}; no new backup will build on this one, even without --full"


@contextlib.contextmanager
def recording(context: Context, series: Directory, name: str) -> Iterator[None]:
    """For a block that reads the backup of this name."""
    try:
        yield
    except Failure as failure:
        if failure.code in CODES:
            record(context, series, name, failure)
        raise


def read_disk(context: Context, backup: Backup, disk: str, target: Any = None) -> Sums:
    """Checks all that a restore needs of the chain. target: a libnbd handle of an empty disk, which gets the data."""
    source, sums = layers.open_chain(backup, disk), backup.sums(disk)
    for layer in source.layers:  # The page cache would hide damage.
        os.posix_fadvise(layer.descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    ranges = sums.in_use() if target else joined(sorted([*sums.in_use(), *source.stored()]), sums.size)
    action = f"{'restoring' if target else 'checking'} {disk}"
    if wrong := transfer.check(context, action, source, ranges, sums, target):
        raise archive.damaged(backup.path / f"{disk}.qcow2",
                              f"or a backing file of it is damaged at the disk's byte {wrong[0][0]}")
    return sums


def salvage_disk(context: Context, backup: Backup, disk: str, target: Any) -> tuple[Sums, list[Range]]:
    """Writes whatever can be read. Returns the checksums of that, and the ranges that are wrong or unverified."""
    source = layers.open_chain(backup, disk, lenient=True)
    try:
        sums = backup.sums(disk)
        ranges, unknown = sums.in_use(), []
    except Failure as failure:
        if failure.code not in CODES:
            raise
        context.warnings.append(f"{disk} cannot be verified, because {failure}")
        sums, ranges, unknown = Sums(source.size), source.stored(), [(0, source.size)]
    wrong = transfer.check(context, f"restoring {disk}", source, ranges, sums, target, go_on=True)
    return sums, unknown or wrong


def verify(context: Context, backup: Backup, disk: str) -> None:
    """For vm backup, which may be interrupted before it has replaced a damaged disk."""
    try:
        read_disk(context, backup, disk)
    except Failure as failure:
        if failure.code in CODES:
            try:
                backup.folder.store(f"{MARKER}.{disk}", os.fsencode(f"{failure}\n"), archive.MODE)
            except OSError:
                clear_token(context, backup)
        raise
