# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds and reads a VM's configuration. Letter case does not matter, as in Windows."""
import contextlib
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from launch.directory import open_regular
from launch.errors import LaunchError

from . import packer, storage, xmlfile
from .machine import Configuration
from .problem import Problem

CONFIGURATIONS = "virtual machines"  # the folder that Hyper-V keeps them in
CHECKPOINTS = "snapshots"
GUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.I)
SIZE_MAX = 16 << 20  # of a configuration. Hyper-V's have about 100 KiB.
MESSAGE_MAX = 239  # bytes; struct csv_why


def advice_for(suffix: str) -> str:
    if "vhd" in suffix:
        return "use csvadm vm create --disk for a disk"
    if suffix in (".ova", ".box"):
        return "unpack it with tar; import a Hyper-V VM's folder, or give other disks to csvadm vm create --import"
    if suffix in (".ovf", ".vmx", ".vbox", ".vmdk", ".vdi", ".qcow2"):
        return "give the disks of a VM from another hypervisor to csvadm vm create --import"
    return "give the VM's folder, .vmcx or .xml file"


def read(path: Path) -> Configuration:
    suffix = path.suffix.lower()
    with open_regular(path) as file:
        size = os.fstat(file.fileno()).st_size
        start = file.read(min(size, storage.FIRST_TABLE))
        if not storage.is_store(start) and suffix != ".xml":
            raise Problem("invalid", f"{path.name} is not a Hyper-V configuration", advice_for(suffix))
        if size > SIZE_MAX:
            raise Problem("invalid", f"{path.name} is too large for a Hyper-V configuration, with {size} bytes",
                          "give the VM's .vmcx or .xml file as Hyper-V wrote it")
        if storage.is_store(start):
            return Configuration(storage.read(file, path.name, 2 * SIZE_MAX), path.name)
        keys = xmlfile.read(start + file.read(size - len(start)), path.name)
    if packer.is_short_form(keys):
        return Configuration(packer.expand(keys), path.name, [packer.NOTE])
    return Configuration(keys, path.name)


def title_of(path: Path) -> str:
    """The name of the VM, or "" if the file is not a sound configuration."""
    with contextlib.suppress(Problem, LaunchError, OSError):
        return read(path).text("properties/name")
    return ""


def walk(folder: Path) -> Iterator[Path]:
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith(".csvfs-"))
        yield from (Path(parent, name) for name in sorted(names))


def has_id(path: Path) -> bool:
    """Whether it is named as Hyper-V names a configuration. Any program may have left other XML files."""
    suffix = path.suffix.lower()
    return suffix == ".vmcx" or suffix == ".xml" and bool(GUID.fullmatch(path.stem))


def configurations_of(folder: Path) -> list[Path]:
    """Those of the VMs whose folder this is."""
    return [path for place in (folder, *entries(folder, CONFIGURATIONS)) for path in entries(place) if has_id(path)]


def all_configurations(given: Path) -> list[Path]:
    paths = [path for path in walk(given)
             if path.suffix.lower() in (".vmcx", ".xml") and path.parent.name.lower() != CHECKPOINTS]
    # An upgrade of the VM's version may leave the XML file behind, and Packer adds one of its own.
    upgraded = {path.with_suffix("") for path in paths if path.suffix.lower() == ".vmcx"}
    found = [path for path in paths if has_id(path)
             and (path.suffix.lower() == ".vmcx" or path.with_suffix("") not in upgraded)]
    taken = {path.parent for path in found}
    others = [path for path in paths if path.parent not in taken]
    usual = [path for path in others if path.parent.name.lower() == CONFIGURATIONS]
    # A damaged file comes last, so that reading it tells what is wrong.
    return found + list(filter(title_of, usual)) or list(filter(title_of, others)) or usual[:1]


def several(given: Path, found: Sequence[Path]) -> Problem:
    vms = sorted((title_of(path) or "a damaged one", path.relative_to(given)) for path in found)
    start, lines = f"{given} holds {len(vms)} VMs: ", [f"{title} in {path}" for title, path in vms]
    if len(os.fsencode(start + ", ".join(lines))) <= MESSAGE_MAX:
        return Problem("invalid", start + ", ".join(lines), "give the file of one of them")
    return Problem("invalid", f"{given} holds {len(vms)} VMs", "give the file of one of them",
                   [f"found {line}" for line in lines])


def find_configuration(given: Path) -> Path:
    if not given.is_dir():
        return given
    found = all_configurations(given)
    if not found:
        raise Problem("missing", f"{given} holds no .vmcx or .xml file of a Hyper-V VM",
                      "copy the VM's folder Virtual Machines too, give the file's path, or use csvadm vm create --disk")
    if len(found) > 1:
        raise several(given, found)
    return found[0]


def folder_of(configuration: Path) -> Path:
    """The folder of the whole VM or export."""
    folder = configuration.parent
    return folder.parent if folder.name.lower() == CONFIGURATIONS else folder


def entries(folder: Path, name: str | None = None) -> list[Path]:
    """All that are in the folder, or those with this name in any letter case."""
    try:
        return [folder / each for each in sorted(os.listdir(folder)) if name in (None, each.casefold())]
    except OSError:
        return []


def below(folder: Path, parts: Sequence[str]) -> list[Path]:
    """The files with this relative path, in any letter case."""
    if not parts:
        return [folder] if folder.is_file() else []
    return [path for entry in entries(folder, parts[0]) for path in below(entry, parts[1:])]


def has_saved_memory(configuration: Path, config: Configuration) -> bool:
    """A newer VM always has a .vmrs file, which holds memory only while the VM is saved."""
    stem = configuration.stem.casefold()
    if below(configuration.parent, [stem, f"{stem}.vsv"]) or config.text("savedstate/type"):
        return True
    for path in below(configuration.parent, [f"{stem}.vmrs"]):
        with contextlib.suppress(Problem, LaunchError, OSError), open_regular(path) as file:
            return any(key.startswith("savedstate/savedvm/") for key in storage.read(file, path.name))
    return False
