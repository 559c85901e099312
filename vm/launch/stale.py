# SPDX-License-Identifier: GPL-2.0-or-later
"""Refuses to start a VM from a disk that a live snapshot, mirror or commit has replaced.

A watcher (watch.py, or libvirt's) marks such a file with an extended attribute, which all nodes see and only root
can change. The newer file gets a second attribute, which identifies it after a rename and lists the files that it has
replaced. Without a mark, the volume's record of overlays (include/csv/relation.h) decides. It covers only names that
end in .qcow2, so the disk's directory is searched too.
"""
import contextlib
import errno
import itertools
import json
import os
import shlex
import stat
import subprocess
import uuid
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .errors import LaunchError
from .files import Entry, File, csvfs_mount, find, on_volume
from .headers import (XATTR_OVERLAYS, XATTR_PARENT, XATTR_RAW, XATTR_REFUSED, XATTR_REPLACED, XATTR_REPLACES,
                      XATTR_RUINED)
from .node import Node
from .resolver import Json, Resolver
from .verdict import Asker, Finding, State, judge

if TYPE_CHECKING:  # libvirt's hook has no use for that module, which takes long to load.
    from .definition import Definition, Disk

FILES_PER_QUESTION = 256  # so that their paths fit on a command line
REFUSED_DOMAINS = 12  # for one file, so that their paths fit in the attribute
ORIGIN_BYTES = 60000  # for the list of files: an attribute holds 64 KiB
UNKNOWN = ""  # in place of a successor: a block job was ready to switch, and may have done so
NO_MARK = (errno.ENODATA, errno.ENOTSUP, errno.EPERM, errno.EROFS)  # none there; none possible here or for this user


def read_attribute(entry: Entry, name: str) -> dict[str, Any]:
    """Empty if the file has none of its own: cp -a copies attributes to a backup."""
    try:
        value: dict[str, Any] = json.loads(os.getxattr(entry.handle, name))
    except OSError as error:
        if error.errno not in NO_MARK:
            raise
        return {}
    return value if value["inode"] == entry.status.st_ino else {}


def write_attribute(entry: Entry, name: str, value: dict[str, Any] | None) -> None:
    """Sets or removes an attribute, durably."""
    assert entry.parent
    try:
        if value is None:
            os.removexattr(entry.handle, name)
        else:
            os.setxattr(entry.handle, name, json.dumps({**value, "inode": entry.status.st_ino}).encode())
    except OSError as error:
        if error.errno not in NO_MARK:
            raise
        return
    directory = os.open(entry.parent.handle, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(directory)  # csvfs commits its journal
    finally:
        os.close(directory)


def mark_raw(file: File, raw: bool) -> None:
    """Before a guest writes a file with the name of a container. If it is raw, no header in it will ever count."""
    try:
        marked = bool(os.getxattr(file.entry.handle, XATTR_RAW))
    except OSError:
        marked = False
    if marked != raw:
        write_attribute(file.entry, XATTR_RAW, {} if raw else None)


def successor(entry: Entry) -> str | None:
    """The present name of the file that has replaced this one, UNKNOWN, or None."""
    mark = read_attribute(entry, XATTR_REPLACED)
    return locate(mark) if mark else None


def is_removed(name: str) -> bool:
    """False for a successor outside the volumes, which another node may still have."""
    return name != UNKNOWN and not os.path.exists(name) and csvfs_mount(Path(name).resolve()) is not None


class Search:
    """Finds overlays. It examines each file once, so the disks of a VM share one search, and nobody keeps it."""

    def __init__(self, resolver: Resolver, disks: Iterable[File] = ()) -> None:
        """disks: one question covers the files that are newer than these."""
        self.resolver = resolver
        self.folders: dict[tuple[int, int], list[Path]] = {}
        self.statuses: dict[Path, os.stat_result | None] = {}
        self.answers: dict[Path, Json | None] = {}
        self.ask(path for disk in disks for path in self.other_files(disk, disk.entry.status.st_mtime_ns))

    def ask(self, paths: Iterable[Path]) -> None:
        pending = iter([path for path in dict.fromkeys(paths) if path not in self.answers])
        while some := list(itertools.islice(pending, FILES_PER_QUESTION)):
            self.answers.update(zip(some, self.resolver.ask("overlays", *some)["overlays"]))

    def possible_overlays(self, base: File) -> Iterator[Path]:
        folder = base.entry.parent
        assert folder
        if folder.inode not in self.folders:
            self.folders[folder.inode] = list(map(base.path.with_name, os.listdir(folder.handle)))
        yield from self.folders[folder.inode]
        with contextlib.suppress(OSError):
            for name in os.getxattr(base.entry.handle, XATTR_OVERLAYS).split(b"\0"):
                if name.startswith(b"/") and (volume := csvfs_mount(base.entry.path)):
                    path = volume / os.fsdecode(name[1:])
                    if path.parent != base.entry.path.parent:
                        yield path

    def other_files(self, base: File, since_ns: int) -> Iterator[Path]:
        for path in self.possible_overlays(base):
            if path not in self.statuses:
                try:
                    self.statuses[path] = path.lstat()
                except OSError:  # It may be gone.
                    self.statuses[path] = None
            status = self.statuses[path]
            if (status and stat.S_ISREG(status.st_mode) and (status.st_dev, status.st_ino) != base.entry.inode
                    and status.st_mtime_ns >= since_ns):
                yield path

    def overlays(self, base: File, since_ns: int = 0) -> Iterator[tuple[Entry, bool]]:
        """Each overlay of base, and whether it holds data."""
        paths = list(self.other_files(base, since_ns))
        self.ask(paths)
        for path in paths:
            overlay = self.answers[path]
            with contextlib.suppress(OSError):
                if overlay and os.path.samestat(os.stat(overlay["backing"]), base.entry.status):
                    file = None if path.parent == base.path.parent else on_volume(path)
                    yield file.entry if file else Entry(base.entry.parent, path.name), overlay["holds_data"]

    def newer_overlays(self, base: File, below: tuple[tuple[int, int], ...] = ()) -> Iterator[Entry]:
        """The overlays above base that lead to later writes. An older one was committed into base, or is ruined."""
        for entry, holds_data in self.overlays(base, base.entry.status.st_mtime_ns):
            with contextlib.suppress(OSError):
                if (newer := successor(entry)) is not None and not is_removed(newer):
                    end, data_above = descend(newer, entry, self.resolver)
                    if end is None:
                        holds_data |= data_above
                    elif holds_data:
                        continue  # A commit or a mirror has taken its data elsewhere.
                if holds_data:
                    yield entry
                elif entry.inode not in below:
                    yield from self.newer_overlays(File(entry, base.root), (*below, base.entry.inode))


def is_given_up(name: str, older: File, resolver: Resolver) -> bool:
    """Whether a successor has been removed, or emptied by qemu-img commit."""
    end, holds_data = descend(name, older.entry, resolver)
    return not holds_data and (end is None or is_removed(end))


def findings(file: File, resolver: Resolver, search: Search | None) -> Iterator[Finding]:
    """First by the file's mark, and then by a search for overlays."""
    if (newer := successor(file.entry)) == UNKNOWN:
        yield Finding(State.MAY_BE_REPLACED, UNKNOWN)
    elif newer:
        yield Finding(State.GIVEN_UP if is_given_up(newer, file, resolver) else State.REPLACED, newer)
    for overlay in search.newer_overlays(file) if search else ():
        yield Finding(State.OVERLAID, str(overlay.path))


def chain(file: File | None, resolver: Resolver) -> Iterator[tuple[File, bool]]:
    """A file and its backing files, each with whether it holds data."""
    seen = set()
    while file and file.entry.inode not in seen:
        seen.add(file.entry.inode)
        overlay = resolver.ask("overlays", file.path)["overlays"][0]
        yield file, not overlay or overlay["holds_data"]
        file = find(overlay["backing"]) if overlay else None


def ruin_overlays(base: File, resolver: Resolver) -> None:
    for entry, _ in Search(resolver).overlays(base):
        write_attribute(entry, XATTR_RUINED, {"base": base.entry.status.st_ino})


def refusals(file: File) -> dict[str, str]:
    """The newer file that each refusal has named, by the UUID of the domain."""
    return dict(read_attribute(file.entry, XATTR_REFUSED).get("domains", {}))


def record_refusal(file: File, domain: str, newer: str) -> None:
    others = [each for each in refusals(file).items() if each[0] != domain]
    write_attribute(file.entry, XATTR_REFUSED, {"domains": dict([*others, (domain, newer)][-REFUSED_DOMAINS:])})


def trust(layers: Iterable[File], domain: str | None = None) -> None:
    """For the files of a chain that is in use or accepted. Most have neither attribute, and some are read-only."""
    for layer in layers:
        if read_attribute(layer.entry, XATTR_RUINED):
            write_attribute(layer.entry, XATTR_RUINED, None)
        refused = refusals(layer)
        if domain and refused.pop(domain, None) is not None:
            write_attribute(layer.entry, XATTR_REFUSED, {"domains": refused} if refused else None)


def ruined_overlays(layers: list[tuple[File, bool]], resolver: Resolver) -> Iterator[Finding]:
    """The overlays of this chain that no longer fit their backing file. Empty overlays fit any."""
    written = False
    for (upper, holds_data), (lower, _) in itertools.pairwise(layers):
        written |= holds_data
        if written and read_attribute(upper.entry, XATTR_RUINED).get("base") == lower.entry.status.st_ino:
            newest = successor(lower.entry)
            current = newest if newest and not is_removed(newest) else str(lower.path)
            if descend(current, upper.entry, resolver)[0] is not None:  # A snapshot may have used the overlay again.
                yield Finding(State.RUINED, current, str(upper.path))


def refusal(definition: "Definition", disk: "Disk", newer: str) -> LaunchError:
    """What has happened, and both ways out."""
    if newer == UNKNOWN:
        what = "may be out of date: the VM ended while a mirror or commit was ready to switch. If it did, set path"
        what += " and format to its target"
    elif is_removed(newer):
        what = f"is out of date: later writes went to {newer!a}, which is no longer on the volume. Bring it back, or"
        what += " set path and format to the file that has its data"
    else:
        what = f"is out of date: later writes went to {newer!a}. Set path and format to that file"
    return LaunchError(f"{definition.source.path}: [{disk.section}]: {disk.top.file.path.name!a} {what}; to start from"
                       f" the defined file anyway, run csv-vm-launch --accept"
                       f" {shlex.quote(str(definition.source.path))}")


def check_backing(path: Path, resolver: Resolver) -> None:
    """Refuses a qcow2 image whose backing file's name has gone to another file. QEMU would read that one."""
    seen = set()
    with contextlib.suppress(OSError):  # No record, or a missing file, which is reported elsewhere.
        while (path := path.resolve()) not in seen and (volume := csvfs_mount(path)):
            seen.add(path)
            recorded = volume / os.fsdecode(os.getxattr(path, XATTR_PARENT)[1:])
            overlay = resolver.ask("overlays", path)["overlays"][0]
            if not overlay:
                return
            named = Path(overlay["backing"].removesuffix("@raw"))
            if not named.samefile(recorded):
                raise LaunchError(f"{named.name!a} is not the backing file on which {path.name!a} was written, which"
                                  f" is now {str(recorded)!a}; move that back, or run qemu-img rebase -u if the new"
                                  f" one has the same content")
            path = recorded


def check(definition: "Definition", resolver: Resolver, search: bool) -> None:
    """Refuses a definition that names a replaced disk. Backing files may be replaced ones: that is their purpose."""
    shared = Search(resolver, (disk.top.file for disk in definition.disks if not disk.device)) if search else None
    for disk in definition.disks:
        if disk.backing:
            check_backing(disk.top.file.path, resolver)
        if found := judge(findings(disk.top.file, resolver, None if disk.device else shared), Asker.LAUNCHER):
            raise refusal(definition, disk, found.newer)
        if search and disk.backing:
            layers = list(itertools.islice(chain(disk.top.file, resolver), len(disk.layers)))
            if found := judge(ruined_overlays(layers, resolver), Asker.LAUNCHER):
                raise LaunchError(f"{definition.source.path}: [{disk.section}]: {Path(found.overlay).name!a} is out of"
                                  f" date and no longer fits its backing file. Unless this VM is a clone, set path and"
                                  f" format to {found.newer!a}; to start anyway, on mixed data if the backing file has"
                                  f" changed, run csv-vm-launch --accept {shlex.quote(str(definition.source.path))}")
            trust(layer for layer, _ in layers)


def predecessors(entry: Entry) -> Iterator[Entry]:
    """The files whose marks name this one, from earlier runs of the VM too."""
    origin = read_attribute(entry, XATTR_REPLACES)
    for name in origin.get("files", []):
        older = on_volume(Path(name))
        if older and read_attribute(older.entry, XATTR_REPLACED).get("by_id") == origin["id"]:
            yield older.entry


def mark_replaced(earlier: Iterable[Entry], current: Entry | None, name: str) -> None:
    """Records that a disk has left the earlier files for the file `name`, which is `current` unless it is elsewhere."""
    replaced = {older.inode: older for entry in earlier for older in (*predecessors(entry), entry)}
    mark: dict[str, Any] = {"by": name}
    if current:
        replaced.pop(current.inode, None)
    if current and replaced:
        origin = read_attribute(current, XATTR_REPLACES)
        names = list(dict.fromkeys(str(older.path) for older in (*predecessors(current), *replaced.values())))
        while len(json.dumps(names)) > ORIGIN_BYTES:
            names.pop()
        mark |= {"by_id": origin.get("id") or uuid.uuid4().hex, "by_inode": current.status.st_ino}
        write_attribute(current, XATTR_REPLACES, {"id": mark["by_id"], "files": names})
    for older in replaced.values():
        write_attribute(older, XATTR_REPLACED, mark)


def record_switch(earlier: Iterable[Entry], current: Entry | None, name: str, may_switch: bool = False) -> None:
    """Marks the earlier files and then unmarks the current one, so that a crash leaves too many marks, not too few.

    may_switch: a block job is ready to leave the current file too.
    """
    mark_replaced(earlier, current, name)
    if current:
        write_attribute(current, XATTR_REPLACED, {"by": UNKNOWN} if may_switch else None)


def names_of_inode(directory: Path, inode: int) -> Iterator[Path]:
    """Searches a tree. This reads only directories."""
    pending = [directory]
    while pending:
        with contextlib.suppress(FileNotFoundError), os.scandir(pending.pop()) as children:
            for child in children:
                if child.is_dir(follow_symlinks=False):
                    pending.append(Path(child.path))
                elif child.inode() == inode:
                    yield Path(child.path)


def locate(mark: dict[str, Any]) -> str:
    """The successor's present name, or the recorded one if it is no longer on its volume."""
    recorded = Path(mark["by"])
    volume = csvfs_mount(recorded.resolve())
    if volume and "by_id" in mark:
        for path in itertools.chain([recorded], names_of_inode(volume, mark["by_inode"])):
            file = on_volume(path)
            if file and read_attribute(file.entry, XATTR_REPLACES).get("id") == mark["by_id"]:
                return str(path)
    return str(mark["by"])


def descend(name: str, older: Entry, resolver: Resolver) -> tuple[str | None, bool]:
    """Follows a chain down to the older file. Returns where it ends instead, and whether its overlays hold data."""
    seen, holds_data = {UNKNOWN}, False
    while name not in seen and (file := on_volume(Path(name))):
        seen.add(name)
        if file.entry.inode == older.inode:
            return None, holds_data
        if overlay := resolver.ask("overlays", file.path)["overlays"][0]:
            name, holds_data = overlay["backing"], holds_data or overlay["holds_data"]
    return name, holds_data


def is_leased(path: Path, csvadm: Path) -> bool:
    """Whether a VM writes the file now. Then it is current, and the domain arrives by a migration."""
    info = subprocess.run([csvadm, "--json", "vhd", "info", path], capture_output=True, check=False)
    lease = json.loads(info.stdout).get("lease") if info.returncode == 0 else None
    return bool(lease and lease["alive"])


def check_unused(base: File, node: Node) -> None:
    """Before accept(), which would mark a file as outdated while it gets the newest writes."""
    pending, seen, search = [base], {base.entry.inode}, Search(node.resolver)
    while pending:
        for entry, _ in search.overlays(pending.pop()):
            if is_leased(entry.path, node.csvadm):
                raise LaunchError(f"{str(base.path)!a} is a backing file of {str(entry.path)!a}, which is in use."
                                  f" Stop that VM first: csvadm vm list shows where it runs")
            if entry.inode not in seen:
                seen.add(entry.inode)
                pending.append(File(entry, base.root))


def accept(file: File, resolver: Resolver) -> None:
    """Declares a disk current. Its overlays become the outdated ones, since their base will change."""
    outdated, newest = list(Search(resolver).newer_overlays(file)), successor(file.entry)
    if newest and descend(newest, file.entry, resolver) == (None, True) and (top := on_volume(Path(newest))):
        outdated.append(top.entry)
    ruin_overlays(file, resolver)
    layers = [layer for layer, _ in chain(file, resolver)]
    trust(layers)
    write_attribute(file.entry, XATTR_REFUSED, {"accepted": True} if any(map(refusals, layers[1:])) else None)
    for layer in layers:
        if newest and layer.path == Path(newest).resolve():
            outdated.append(layer.entry)  # This undoes a commit, or the acceptance of that backing file.
    record_switch(outdated, file.entry, str(file.path))
