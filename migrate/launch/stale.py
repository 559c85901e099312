# SPDX-License-Identifier: GPL-2.0-or-later
"""Refuses to start a VM from a disk that a live snapshot, mirror or commit has replaced.

A watcher (watch.py, domain_watch.py) marks such a file with an extended attribute, which all nodes see and only root
can change. An overlay that no watcher has recorded is found by searching the disk's directory.
"""
import errno
import json
import os
import shlex
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

from . import images
from .definition import Definition, Disk
from .errors import LaunchError
from .files import Entry, File, csvfs_mount, walk
from .rights import READ

MARK = "trusted.csvfs.replaced"
UNKNOWN = ""  # in place of a successor: a block job was ready to switch, and may have done so
NO_MARK = (errno.ENODATA, errno.ENOTSUP, errno.EPERM)  # none there; none possible on this filesystem or for this user


def successor(entry: Entry) -> str | None:
    """The name of the file that has replaced this one, UNKNOWN, or None."""
    try:
        mark = json.loads(os.getxattr(entry.handle, MARK))
    except OSError as error:
        if error.errno not in NO_MARK:
            raise
        return None
    return str(mark["by"]) if mark["inode"] == entry.status.st_ino else None  # cp -a copies a mark to a backup


def set_successor(entry: Entry, name: str | None) -> None:
    """Sets or removes the mark, durably."""
    assert entry.parent
    try:
        if name is None:
            os.removexattr(entry.handle, MARK)
        else:
            os.setxattr(entry.handle, MARK, json.dumps({"inode": entry.status.st_ino, "by": name}).encode())
    except OSError as error:
        if error.errno not in NO_MARK:
            raise
        return
    directory = os.open(entry.parent.handle, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(directory)  # csvfs commits its journal
    finally:
        os.close(directory)


def is_newer_overlay(entry: Entry, base: File) -> bool:
    """Whether the file is an overlay of base that holds data written after base's last change."""
    if (not stat.S_ISREG(entry.status.st_mode) or entry.inode == base.entry.inode
            or entry.status.st_mtime_ns < base.entry.status.st_mtime_ns):
        return False
    file = File(entry, base.root, READ, frozenset())
    named = images.read_backing(file, "")
    return (named is not None and walk(entry.path.parent / images.plain_name(named[0])[0])[0].inode == base.entry.inode
            and successor(entry) is None and images.holds_data(file))


def newer_overlays(base: File) -> Iterator[Entry]:
    """Those in the same directory."""
    directory = base.entry.parent
    assert directory
    for name in os.listdir(directory.handle):
        try:
            entry = Entry(directory, name)
            if is_newer_overlay(entry, base):
                yield entry
        except (LaunchError, OSError):
            continue  # not a qcow2 image, or gone meanwhile


def refusal(definition: Definition, disk: Disk, newer: str) -> LaunchError:
    """What has happened, and both ways out."""
    if newer == UNKNOWN:
        what = "may be out of date: the VM ended while a mirror or commit was ready to switch to its target. If it did"
        what += " switch, set path and format to that target"
    else:
        what = f"is out of date: later writes went to {newer!a}. Set path and format to that file"
    return LaunchError(f"{definition.source.path}: [{disk.section}]: {disk.top.file.path.name!a} {what}. To start from"
                       f" the defined file anyway, run vm-launch --accept {shlex.quote(str(definition.source.path))}")


def check(definition: Definition, search: bool) -> None:
    """Refuses a definition that names a replaced disk. Backing files may be replaced ones: that is their purpose."""
    for disk in definition.disks:
        newer = successor(disk.top.file.entry)
        if newer is None and search and not disk.device:
            newer = next((str(overlay.path) for overlay in newer_overlays(disk.top.file)), None)
        if newer is not None:
            raise refusal(definition, disk, newer)


def on_volume(path: Path) -> File | None:
    """The regular file of a csvfs volume that has this name, if there is one."""
    try:
        entry = walk(path.absolute())[0]
    except (FileNotFoundError, NotADirectoryError):
        return None
    root = csvfs_mount(entry.path)
    return File(entry, root, READ, frozenset()) if root and stat.S_ISREG(entry.status.st_mode) else None


def record_switch(earlier: list[Path], current: Path) -> None:
    """Marks the earlier files first: a crash in between then leaves too many marks, not too few."""
    new = on_volume(current)
    for path in earlier:
        old = on_volume(path)
        if old and not (new and new.entry.inode == old.entry.inode):
            set_successor(old.entry, str(current))
    if new:
        set_successor(new.entry, None)


def is_given_up(name: str) -> bool:
    """Whether a successor has been removed, or emptied by qemu-img commit. Both make the older file current again."""
    if name == UNKNOWN:
        return False
    file = on_volume(Path(name))
    if not os.path.exists(name):
        return csvfs_mount(Path(name).resolve()) is not None  # Elsewhere, another node may still have it.
    try:
        return bool(file and images.read_backing(file, "") and not images.holds_data(file))
    except LaunchError:
        return False  # It is not a qcow2 image.


def check_written(path: Path, programs: Path) -> None:
    """For libvirt: refuses a disk that a domain is about to write if later writes went to another file."""
    try:
        file = on_volume(path)
    except OSError:
        return  # libvirt reports it
    if not file:
        return
    newer = successor(file.entry)
    if newer is not None and is_given_up(newer):
        set_successor(file.entry, newer := None)
    if newer is None:
        newer = next((str(overlay.path) for overlay in newer_overlays(file)), None)
    if newer is not None and not is_leased(file.path, programs):
        raise LaunchError(f"{str(path)!a} is out of date: later writes went to "
                          f"{ascii(newer) if newer else 'the target of a block job'}. Set the domain's disk to that"
                          f" file. To start from the older one anyway, run"
                          f" csv-vm-launch --accept-disk {shlex.quote(str(path))}")


def is_leased(path: Path, programs: Path) -> bool:
    """Whether a VM writes the file now. Then it is current, and the domain arrives by a migration."""
    info = subprocess.run([programs / "csvadm", "--json", "vhd", "info", path], capture_output=True, check=False)
    lease = json.loads(info.stdout).get("lease") if info.returncode == 0 else None
    return bool(lease and lease["alive"])


def accept(file: File) -> None:
    """Declares a disk current. Its overlays become the outdated ones, since their base will change."""
    for overlay in newer_overlays(file):
        set_successor(overlay, str(file.path))
    set_successor(file.entry, None)
