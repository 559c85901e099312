# SPDX-License-Identifier: GPL-2.0-or-later
"""VHD and VHDX files. QEMU gets the view NAME@raw, in which csvfs presents the disk inside the container NAME.

csvadm reads the formats. A guest can write any signature into a raw disk, so only a file with the name of a container
is examined, and one that a guest has used as a raw disk is marked and stays raw (safety rule V4).
"""
import dataclasses
import json
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .errors import BUSY, FAILED, INVALID, MISSING, LaunchError
from .files import Entry, File, open_named
from .rights import READ

VHD_SUFFIXES, VHDX_SUFFIXES = (".vhd", ".avhd"), (".vhdx", ".avhdx")
VIEW_SUFFIX = "@raw"
RAW_MARK = "trusted.csvfs.raw"  # include/csv/disk.h
MIB = 1 << 20
READ_ATTEMPTS = 3               # of a container that a VM writes meanwhile, which can look damaged for a moment


@dataclass
class Container:
    """What csvadm says about a VHD or VHDX.

    kind     such as "dynamic VHDX"
    size     of the disk inside; 0 if the headers are damaged
    parents  the nearest one first
    problem  why it cannot be used, or None
    in_use   somebody holds its lease
    """
    file: File
    kind: str
    size: int
    sector_size: int
    parents: list[Path]
    problem: str | None
    in_use: bool

    @property
    def is_fixed_vhd(self) -> bool:
        """Only this kind has its data at the start of the file."""
        return self.kind == "fixed VHD"

    @property
    def is_ambiguous(self) -> bool:
        """Whether a guest could make it look like the other format. csvfs does not write such a file."""
        if self.file.path.name.lower().endswith(VHD_SUFFIXES):
            return self.kind.endswith(" VHDX")
        return self.is_fixed_vhd and self.file.entry.status.st_size % MIB == 0


def has_suffix(path: Path) -> bool:
    """Whether the name is that of a VHD or VHDX."""
    return path.name.lower().endswith(VHD_SUFFIXES + VHDX_SUFFIXES)


def is_marked_raw(file: File) -> bool:
    """The mark also counts on a copy, which has the same guest's content."""
    try:
        return bool(os.getxattr(file.entry.handle, RAW_MARK))
    except OSError:
        return False


def sibling(file: File, name: str) -> File | None:
    """The same inode under another name in its directory, unless the two names are hard links."""
    directory = file.entry.parent
    assert directory
    try:
        entry = Entry(directory, name)
    except OSError:
        return None
    if entry.inode != file.entry.inode or (
            entry.status.st_nlink > 1 and {name, file.path.name} <= set(os.listdir(directory.handle))):
        return None
    return dataclasses.replace(file, entry=entry)


def view_of(container: File) -> File | None:
    """None if the filesystem has no views, or a real file has the view's name."""
    return sibling(container, container.path.name + VIEW_SUFFIX)


def behind(view: File) -> File | None:
    """The container, if the file is a view."""
    name = view.path.name.removesuffix(VIEW_SUFFIX)
    return sibling(view, name) if name != view.path.name and has_suffix(Path(name)) else None


def ask(csvadm: Path, verb: str, file: File, *options: str) -> tuple[int, dict[str, Any]]:
    """The exit status and the result of csvadm vhd VERB."""
    done = subprocess.run([csvadm, "--json", "vhd", verb, *options, file.path], stdin=subprocess.DEVNULL,
                          capture_output=True, check=False)
    try:
        return done.returncode, json.loads(done.stdout)
    except ValueError as error:
        raise LaunchError(f"csvadm vhd {verb} {file.path} ended with status {done.returncode}", FAILED) from error


def error_text(result: dict[str, Any]) -> str:
    """The cause and the advice of a failed csvadm command."""
    return "; ".join(filter(None, (result["error"]["message"], result["error"].get("hint"))))


def examine(file: File, csvadm: Path) -> Container | None:
    """What a file with the name of a container holds. None: it has no signature."""
    for _ in range(READ_ATTEMPTS):
        status, info = ask(csvadm, "info", file)
        in_use = bool((info.get("lease") or {}).get("alive"))
        if not (in_use and info["problem"]):
            break
    # csvadm describes a raw file only on a volume.
    if info.get("type") == "raw" or ("type" not in info and status == INVALID):
        return None
    if "type" not in info:
        raise LaunchError(error_text(info), FAILED)
    parents = [layer["path"] for layer in (info["chain"] or [])[1:]]
    problem = info["problem"] or ("the path of a parent is not UTF-8" if None in parents else None)
    return Container(file, f"{info['type']} {info['format'].upper()}" if info["format"] else "damaged container",
                     info["virtual_size"] or 0, info["logical_sector_size"] or 0,
                     [Path(path) for path in parents if path], problem, in_use)


def diagnose(file: File, csvadm: Path, where: str) -> LaunchError | None:
    """The damage that a full check finds in a container or its parents."""
    status, result = ask(csvadm, "check", file)
    if status in (0, BUSY):
        return None
    for finding in result.get("findings", []):
        if finding["severity"] == "error":
            return LaunchError(f"{where}: {finding['path']}: the disk is damaged: {finding['text']}; restore it from"
                               f" a backup")
    return LaunchError(f"{where}: {error_text(result)}", MISSING if status == MISSING else INVALID)


def require(file: File, csvadm: Path, where: str) -> Container:
    """A file that must be a container, whatever it holds now."""
    if not has_suffix(file.path):
        raise LaunchError(f"{where}: {file.path.name!a:.200} is not named as a VHD or VHDX; rename it to end in .vhd"
                          f" or .vhdx")
    container = examine(file, csvadm)
    if not container:
        raise LaunchError(f"{where}: {file.path.name!a:.200} has neither a VHD footer nor a VHDX signature; restore it"
                          f" from a backup, or use it as a raw disk if it is one")
    return container


def check_chain(container: Container, csvadm: Path, where: str) -> None:
    """Refuses damaged headers, a missing or changed parent, and a loop."""
    if container.problem:
        raise (diagnose(container.file, csvadm, where)
               or LaunchError(f"{where}: {container.file.path.name!a:.200}: {container.problem}"))


def newest_child(file: File, csvadm: Path) -> str | None:
    """The last disk that was written of those that depend on a container."""
    child: str | None = ask(csvadm, "info", file, "--children")[1].get("newest_child")
    return child


def open_parents(container: Container, where: str) -> list[File]:
    """Whoever can write a container chooses its parent, and so must be allowed to read that."""
    chain = [container.file]
    for path in container.parents:
        chain.append(open_named(str(path), chain[-1], READ, f"{where}: parent"))
    return chain[1:]


def lacks_view(container: Container, where: str) -> LaunchError:
    """Why view_of() has found none."""
    path = container.file.path
    if os.path.lexists(f"{path}{VIEW_SUFFIX}"):
        why = f"another file has the name of its view, {path.name + VIEW_SUFFIX!a:.200}; rename that file"
    elif len(os.fsencode(path.name + VIEW_SUFFIX)) > os.pathconf(path.parent, "PC_NAME_MAX"):
        why = f"its name is too long to add {VIEW_SUFFIX}; rename it"
    else:
        why = ("only a csvfs volume can present it to a VM; copy it to a volume, or mount its volume again if csvfs"
               " has been upgraded")
    return LaunchError(f"{where}: {path.name!a:.200} is a {container.kind}, and {why}")
