# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds the files that a VM's Windows paths mean. Many VMs have a disk named os.vhdx, so a name alone is not enough.

A file keeps the path by which it was found, with its symbolic links, because whoever made those has chosen the file.
"""
import contextlib
import functools
import os
import re
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from launch.directory import open_regular
from launch.errors import LaunchError

from . import files, machine
from .boot import Drive
from .files import below
from .problem import Problem

EXPORTED = "virtual hard disks"  # where an export puts all disks, wherever they were
DISK_FOLDERS = ((), (EXPORTED,), ("disks",), ("vhd",), ("vhds",), ("vhdx",))
MAP = "--map 'WINDOWS-PATH=PATH'"
# The primary volume descriptor, with the number and size of the blocks (ECMA-119 8.4)
ISO_DESCRIPTOR, ISO_DESCRIPTOR_AT, ISO_SIGNATURE = struct.Struct("<6s74xI44xH"), 32768, b"\1CD001"


def parts_of(windows_path: str) -> list[str]:
    """A drive letter loses its colon, so that a folder can stand for the drive."""
    return [part.casefold().removesuffix(":") for part in re.split(r"[\\/]", windows_path)
            if part not in ("", ".", "?")]


def common_tail(path: Path, parts: Sequence[str]) -> int:
    pairs = zip(reversed(path.parts), reversed(parts))
    return next((count for count, (ours, theirs) in enumerate(pairs) if ours.casefold() != theirs), len(parts))


def folders_above(path: Path) -> list[Path]:
    """Those on the same filesystem, the nearest one first."""
    device = path.lstat().st_dev
    return [parent for parent in path.parents if parent.stat().st_dev == device]


@functools.cache
def disks_of(configuration: Path, changed_ns: int) -> list[list[str]]:
    """The Windows paths of another VM's disks."""
    with contextlib.suppress(Problem, LaunchError, OSError):
        return [parts_of(drive.path) for drive in machine.interpret(files.read(configuration)).drives]
    return []


class Finder:
    """mapping: from Windows paths to the files and folders that the administrator has given for them."""

    def __init__(self, configuration: Path, mapping: Mapping[str, Path]) -> None:
        self.configuration, self.mapping = configuration, mapping
        self.folder = files.folder_of(configuration)
        self.warnings: list[str] = []

    def other_vms(self, folder: Path) -> list[Path]:
        """The configurations whose folder this is, without all forms of our own."""
        own = self.configuration
        return [path for path in files.configurations_of(folder)
                if path.parent != own.parent or (files.has_id(own) and path.stem.casefold() != own.stem.casefold())]

    def is_of_other_vm(self, path: Path, parts: Sequence[str]) -> bool:
        """That VM has a disk of this name, and either the file is in its own folder or its path fits as well."""
        for folder in folders_above(path):
            for other in self.other_vms(folder):
                for theirs in disks_of(other, other.lstat().st_ctime_ns):
                    fit = common_tail(path, theirs)
                    if fit and not self.folder.is_relative_to(folder):
                        return True
                    needed = 1 if folder == self.folder else len(path.relative_to(folder).parts)
                    if theirs != parts and fit >= max(needed, common_tail(path, parts)):
                        return True
        return False

    def by_path(self, parts: Sequence[str]) -> Iterator[list[Path]]:
        """The files whose path from the VM's folder, or from one above, is an end of the Windows path."""
        for folders in ([self.folder], folders_above(self.folder)):
            for start in range(len(parts) - 1):
                yield from (below(folder, parts[start:]) for folder in folders)

    def by_place(self, parts: Sequence[str]) -> list[Path]:
        """The files that lie where the disks of one VM are put when they move."""
        if self.other_vms(self.folder):
            return below(self.folder, parts[-1:]) if len(parts) <= 2 else []
        return [path for place in DISK_FOLDERS for path in below(self.folder, [*place, parts[-1]])]

    def namesakes(self, parts: Sequence[str]) -> list[Path]:
        return [path for path in files.walk(self.folder) if [path.name.casefold()] == parts[-1:] and path.is_file()]

    def candidates(self, parts: Sequence[str], is_cd: bool) -> list[Path]:
        """The files that fit best. VMs share CDs and cannot change them, so a CD needs less proof."""
        def free(paths: Iterable[Path]) -> list[Path]:
            return [path for path in paths if is_cd or not self.is_of_other_vm(path, parts)]

        for prefix in sorted(self.mapping, key=len, reverse=True):
            start = parts_of(prefix)
            if list(parts[:len(start)]) == start:
                return below(self.mapping[prefix], parts[len(start):])
        fitting: list[Path] = next(filter(None, map(free, self.by_path(parts))), [])
        if fitting and (is_cd or fitting[0].is_relative_to(self.folder)):
            return fitting
        placed = free(self.by_place(parts))
        if not fitting:
            return placed or (self.namesakes(parts) if is_cd else [])
        if any(path.parent.name.casefold() == EXPORTED for path in fitting + placed):
            return fitting + placed
        self.warnings += (f"the VM gets {fitting[0]}, whose path fits, and not {path}; --map chooses another disk"
                          for path in placed)
        return fitting

    def find(self, drive: Drive) -> Path | None:
        parts = parts_of(drive.path)
        found = list({path.resolve(): path for path in self.candidates(parts, drive.is_cd)}.values()) if parts else []
        if len(found) > 1:
            raise Problem("invalid", f"{drive.path} may be {found[0]} or {found[1]}", f"choose one with {MAP}")
        return found[0] if found else None

    def missing(self, drive: Drive) -> Problem:
        for path in self.namesakes(parts_of(drive.path)):
            return Problem("missing", f"cannot find the disk {drive.path}: {path.relative_to(self.folder)} has its"
                           " name, but may be another disk",
                           f"copy the disk to the volume if it is missing, and give its place with {MAP}")
        return Problem("missing", f"cannot find the disk {drive.path}",
                       f"copy it to the volume, and {'correct' if self.mapping else 'give'} its place with {MAP}")


def check_iso(path: Path) -> None:
    with open_regular(path) as file:
        size = os.fstat(file.fileno()).st_size
        data = os.pread(file.fileno(), ISO_DESCRIPTOR.size, ISO_DESCRIPTOR_AT) if size else b""
    signature, blocks, block_size = ISO_DESCRIPTOR.unpack(data.ljust(ISO_DESCRIPTOR.size, b"\0"))
    if signature == ISO_SIGNATURE and size < blocks * block_size:
        raise Problem("invalid", f"{path} is incomplete: it has {size} of {blocks * block_size} bytes",
                      "copy it again, or remove it to import the VM without this CD")
