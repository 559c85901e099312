# SPDX-License-Identifier: GPL-2.0-or-later
"""Files that are held by descriptors, so that a rename after a check changes nothing."""
import os
import re
import stat
from dataclasses import dataclass
from pathlib import Path


class Handle(str):
    """The name of a descriptor. It keeps the descriptor open, because the number would soon mean another file."""
    entry: "Entry"


class Entry:
    """A file, directory or symbolic link, held by an O_PATH descriptor. That takes no lease and no lock.

    held: another process's descriptor of it, in /proc. Without that, `name` is looked up in `parent`.
    """

    def __init__(self, parent: "Entry | None" = None, name: str = "/", held: str = "") -> None:
        self.descriptor = -1
        self.parent = parent
        self.path: Path = parent.path / name if parent else Path(name)
        self.descriptor = os.open(held or name, os.O_PATH | (0 if held else os.O_NOFOLLOW),
                                  dir_fd=parent.descriptor if parent else None)
        self.status = os.fstat(self.descriptor)

    def __del__(self) -> None:
        if self.descriptor >= 0:
            os.close(self.descriptor)

    @property
    def handle(self) -> str:
        """A name for this very inode, here and in a process that inherits the descriptor."""
        handle = Handle(f"/proc/self/fd/{self.descriptor}")
        handle.entry = self
        return handle

    @property
    def inode(self) -> tuple[int, int]:
        """The file's identity."""
        return self.status.st_dev, self.status.st_ino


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
    """root: the volume, or the node's boot directory; writes: the VM writes it."""
    entry: Entry
    root: Path
    writes: bool = False

    @property
    def path(self) -> Path:
        """Its name when it was opened, without symbolic links."""
        return self.entry.path


def on_volume(path: Path) -> File | None:
    """The regular file of a csvfs volume that has this name, if there is one."""
    try:
        entry = Entry()
        for name in Path(os.path.realpath(path, strict=True)).parts[1:]:
            entry = Entry(entry, name)  # This fails if a directory has become a symbolic link meanwhile.
    except (FileNotFoundError, NotADirectoryError):
        return None
    root = csvfs_mount(entry.path)
    return File(entry, root) if root and stat.S_ISREG(entry.status.st_mode) else None


def find(name: str | None) -> File | None:
    """Like on_volume(), for a name that QEMU will open. QEMU reports any error."""
    try:
        return on_volume(Path(name)) if name else None
    except OSError:
        return None
