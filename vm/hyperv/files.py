# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds a VM's configuration, and the files that its Windows paths mean. Letter case does not matter, as in Windows."""
import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from . import storage, xmlfile
from .machine import Configuration
from .problem import Problem

CONFIGURATIONS = "virtual machines"  # the folder that Hyper-V keeps them in
CHECKPOINTS = "snapshots"
GUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.I)
LISTED = 3


def read(path: Path) -> Configuration:
    if not path.is_file():
        raise Problem("invalid", f"{path} is not a regular file")
    with path.open("rb") as file:
        start = file.read(storage.FIRST_TABLE)
    if storage.is_store(start):
        return Configuration(storage.read(path), path.name)
    if path.suffix.lower() == ".xml":
        return Configuration(xmlfile.read(path), path.name)
    is_disk = "vhd" in path.suffix.lower()
    raise Problem("invalid", f"{path.name} is not a Hyper-V configuration",
                  "use csvadm vm create --disk for a disk" if is_disk else "give the VM's folder, .vmcx or .xml file")


def walk(folder: Path) -> Iterator[Path]:
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith(".csvfs-"))
        yield from (Path(parent, name) for name in sorted(names))


def is_configuration(path: Path) -> bool:
    """Any program may have left XML files in the folder."""
    suffix, folder = path.suffix.lower(), path.parent.name.lower()
    return folder != CHECKPOINTS and (suffix == ".vmcx" or suffix == ".xml" and bool(GUID.fullmatch(path.stem)))


def find_configuration(given: Path) -> Path:
    if not given.is_dir():
        return given
    found = list(filter(is_configuration, walk(given)))
    # An upgrade of the VM's version may leave the XML file behind.
    upgraded = {path.with_suffix("") for path in found if path.suffix.lower() == ".vmcx"}
    found = [path for path in found if path.suffix.lower() == ".vmcx" or path.with_suffix("") not in upgraded]
    if not found:
        raise Problem("missing", f"{given} holds no .vmcx or .xml file of a Hyper-V VM",
                      "copy the VM's folder Virtual Machines too, give the file's path, or use csvadm vm create --disk")
    if len(found) > 1:
        names = ", ".join(str(path.relative_to(given)) for path in found[:LISTED])
        raise Problem("invalid", f"{given} holds {len(found)} VMs, such as {names}", "give the file of one of them")
    return found[0]


def folder_of(configuration: Path) -> Path:
    """The folder of the whole VM or export."""
    folder = configuration.parent
    return folder.parent if folder.name.lower() == CONFIGURATIONS else folder


def parts_of(windows_path: str) -> list[str]:
    return [part.casefold() for part in re.split(r"[\\/]", windows_path) if part not in ("", ".", "?")]


def below(folder: Path, parts: Sequence[str]) -> list[Path]:
    """The files with this relative path, in any letter case."""
    if not parts:
        return [folder] if folder.is_file() else []
    try:
        names = sorted(name for name in os.listdir(folder) if name.casefold() == parts[0])
    except OSError:
        return []
    return [path for name in names for path in below(folder / name, parts[1:])]


def common_tail(path: Path, parts: Sequence[str]) -> int:
    pairs = zip(reversed(path.parts), reversed(parts))
    return next((count for count, (ours, theirs) in enumerate(pairs) if ours.casefold() != theirs), len(parts))


def candidates(parts: Sequence[str], folder: Path, mapping: Mapping[str, Path]) -> list[Path]:
    """The files that fit best. Outside the VM's folder the name alone is not enough: it may be another VM's disk."""
    for prefix in sorted(mapping, key=len, reverse=True):
        start = parts_of(prefix)
        if list(parts[:len(start)]) == start:
            return below(mapping[prefix], parts[len(start):])
    named = [path for path in walk(folder) if path.name.casefold() == parts[-1]]
    if named:
        best = max(common_tail(path, parts) for path in named)
        return [path for path in named if common_tail(path, parts) == best]
    above = [parent for parent in folder.parents if parent.stat().st_dev == folder.stat().st_dev]
    for start_at in range(len(parts) - 1):
        for parent in above:
            if found := below(parent, parts[start_at:]):
                return found
    return []


def find(windows_path: str, folder: Path, mapping: Mapping[str, Path]) -> Path | None:
    parts = parts_of(windows_path)
    found = sorted({path.resolve() for path in candidates(parts, folder, mapping)}) if parts else []
    if len(found) > 1:
        raise Problem("invalid", f"{windows_path} may be {found[0]} or {found[1]}",
                      "choose one with --map 'WINDOWS-PATH=PATH'")
    return found[0] if found else None


def has_saved_memory(configuration: Path, config: Configuration) -> bool:
    """A newer VM always has a .vmrs file, which holds memory only while the VM is saved."""
    stem = configuration.stem.casefold()
    if below(configuration.parent, [stem, f"{stem}.vsv"]) or config.text("savedstate/type"):
        return True
    for path in below(configuration.parent, [f"{stem}.vmrs"]):
        with contextlib.suppress(Problem, OSError):
            return any(key.startswith("savedstate/savedvm/") for key in storage.read(path))
    return False
