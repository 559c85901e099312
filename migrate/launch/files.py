# SPDX-License-Identifier: GPL-2.0-or-later
"""Opens the files that a definition names: once, confined to the volume, and with the rights of who chose them.

A user chooses a file if they can write the text that names it, or can replace a directory entry on the way to it.
Every such user must have the access that the VM gets. All checks are made on descriptors, so a rename between two of
them changes nothing. The path is walked here, one O_PATH open for each component, because openat2(2) tells neither
which directories it crossed nor accepts an absolute symbolic link that stays on the volume.
"""
import errno
import os
import re
import stat
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from .errors import MISSING, LaunchError
from .rights import READ, ROOT, SEARCH, WRITE, Permissions, User

LINKS_MAX = 40  # as in the kernel


class Entry:
    """A file, directory or symbolic link, held by an O_PATH descriptor. That takes no lease and no lock."""

    def __init__(self, parent: "Entry | None" = None, name: str = "/") -> None:
        self.descriptor = -1
        self.parent = parent
        self.path: Path = parent.path / name if parent else Path(name)
        self.descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent.descriptor if parent else None)
        self.permissions = Permissions.of(self.descriptor)
        self.status = self.permissions.status

    def __del__(self) -> None:
        if self.descriptor >= 0:
            os.close(self.descriptor)

    @property
    def handle(self) -> str:
        """A name for this very inode, here and in a process that inherits the descriptor."""
        return f"/proc/self/fd/{self.descriptor}"

    @property
    def inode(self) -> tuple[int, int]:
        """The file's identity."""
        return self.status.st_dev, self.status.st_ino

    def lineage(self) -> list["Entry"]:
        """The directories above it, from the top, and itself."""
        return [*self.parent.lineage(), self] if self.parent else [self]


def walk(path: Path) -> tuple[Entry, list[Entry]]:
    """What an absolute path leads to, and every entry that was looked up on the way."""
    top = at = Entry()
    seen: list[Entry] = []
    names, links = list(path.parts[1:]), 0
    while names:
        name = names.pop(0)
        if not stat.S_ISDIR(at.status.st_mode):
            raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR))
        if name == "..":
            at = at.parent or top
            continue
        seen.append(Entry(at, name))
        if not stat.S_ISLNK(seen[-1].status.st_mode):
            at = seen[-1]
            continue
        links += 1
        if links > LINKS_MAX:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
        target = Path(os.readlink("", dir_fd=seen[-1].descriptor))
        at = top if target.is_absolute() else at
        names[:0] = target.parts[target.is_absolute():]
    return at, seen


def replacers(entries: Iterable[Entry], root: Path) -> set[User]:
    """Who can replace one of these entries. The directories above root belong to the node and are trusted."""
    return {who for entry in entries if entry.parent and entry.parent.path.is_relative_to(root)
            for who in entry.parent.permissions.replacers(entry.status)}


def csvfs_mount(path: Path, mountinfo: str | Path = "/proc/self/mountinfo") -> Path | None:
    """The mount point of the csvfs volume that a path without symbolic links lies on."""
    best, best_type = Path("/"), ""
    with open(mountinfo, encoding="utf-8", errors="surrogateescape") as lines:
        for line in lines:
            words = line.split()
            point = Path(re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), words[4]))
            if path.is_relative_to(point) and len(point.parts) >= len(best.parts):
                best, best_type = point, words[words.index("-") + 1]
    return best if best_type in ("fuse.csvfs", "csvfs") else None


@dataclass
class File:
    """A file that has passed all checks.

    root      the volume, or the node's boot directory
    access    READ, WRITE and SEARCH bits that the VM needs
    choosers  the users who can make the VM use another file in its place
    """
    entry: Entry
    root: Path
    access: int
    choosers: frozenset[User]

    @property
    def path(self) -> Path:
        """Its name when it was opened, without symbolic links."""
        return self.entry.path

    @property
    def authors(self) -> frozenset[User]:
        """The users who decide what is read from it."""
        return self.choosers | self.entry.permissions.writers()

    def allows(self, who: User) -> bool:
        """Whether that user could open the file from the top of the volume."""
        return self.entry.permissions.allow(who, self.access) and all(
            above.permissions.allow(who, SEARCH) for above in self.entry.lineage()[:-1]
            if above.path.is_relative_to(self.root))

    def read(self, size: int) -> bytes:
        """The first bytes."""
        with open(self.entry.handle, "rb") as source:
            return source.read(size)


def find(path: Path, where: str) -> tuple[Entry, list[Entry]]:
    """walk(), with a message for its failure."""
    try:
        return walk(path)
    except OSError as error:
        raise LaunchError(f"{where}: {error.strerror}", MISSING) from error


def checked(file: File, where: str) -> File:
    """The file, if it is of the right type and all its choosers have the access."""
    folder = bool(file.access & SEARCH)
    if not (stat.S_ISDIR if folder else stat.S_ISREG)(file.entry.status.st_mode):
        raise LaunchError(f"{where}: not a {'folder' if folder else 'regular file'}")
    for who in sorted(file.choosers - {ROOT}):
        if not file.allows(who):
            raise LaunchError(f"{where}: permission denied: {who.name} can make the VM use this file but may not"
                              f" {'write' if file.access & WRITE else 'read'} it; grant that access, or take away"
                              f" their write access to the definition, the overlay and the directories above")
    return file


def open_definition(path: Path) -> File:
    """The definition itself. Its root is its volume; on another filesystem its directory has to do."""
    entry, seen = find(path.absolute(), str(path))
    root = csvfs_mount(entry.path) or entry.path.parent
    if any(stat.S_ISLNK(link.status.st_mode) and csvfs_mount(link.path) not in (None, root) for link in seen):
        raise LaunchError(f"{path}: a symbolic link leads outside the volume")
    return checked(File(entry, root, READ, frozenset(replacers(seen, root))), str(path))


def open_named(name: str, source: File, access: int, where: str, boot_dir: Path | None = None) -> File:
    """A file that the definition or a qcow2 header, `source`, names. It may also be one of boot_dir, if given."""
    where, base = f"{where}: {name!a:.200}", source.path.parent
    offered = boot_dir.resolve() if boot_dir else None
    if offered and not os.path.exists(base / name) and os.path.exists(offered / name):
        base = offered
    entry, seen = find(base / name, where)
    if entry.path.is_relative_to(source.root):
        return checked(File(entry, source.root, access, source.authors | replacers(seen, source.root)), where)
    if offered and entry.path.is_relative_to(offered):
        return checked(File(entry, entry.path, access, source.authors), where)  # only the file's own mode counts
    raise LaunchError(f"{where}: lies outside the volume")
