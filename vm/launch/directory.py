# SPDX-License-Identifier: GPL-2.0-or-later
"""The one way in which root works in a folder that others can write, rename or replace.

The folder is held by a descriptor. No link in it is followed, only regular files are opened, and root writes only to
files that it has just created.
"""
import contextlib
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from .errors import LaunchError
from .files import Entry


def regular(entry: Entry) -> Entry:
    if not stat.S_ISREG(entry.status.st_mode):
        raise LaunchError(f"{entry.path} is not a regular file")
    return entry


def open_regular(path: Path) -> BinaryIO:
    """It follows links. Opening a FIFO would wait, and opening a device can have an effect, so the type comes first."""
    return open(regular(Entry(None, str(path), str(path))).handle, "rb")


def read(entry: Entry, limit: int) -> bytes:
    """The limit also holds for a file that grows meanwhile."""
    if regular(entry).status.st_size <= limit:
        with open(entry.handle, "rb") as file:
            data = b""
            while piece := file.read(min(limit + 1 - len(data), max(entry.status.st_size, len(data), 1))):
                data += piece
        if len(data) <= limit:
            return data
    raise LaunchError(f"{entry.path} is larger than {limit} bytes")


def sync(entry: Entry) -> None:
    """Makes a file or a folder durable, and drops the file from the page cache, so that a check reads the storage."""
    assert stat.S_ISREG(entry.status.st_mode) or stat.S_ISDIR(entry.status.st_mode)
    descriptor = os.open(entry.handle, os.O_RDONLY)
    try:
        os.fsync(descriptor)
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    finally:
        os.close(descriptor)


def with_real_names(message: str) -> str:
    """Replaces the descriptors of this process in a message by the paths that they hold."""
    def path_of(match: re.Match[str]) -> str:
        try:
            return os.readlink(match[0])
        except OSError:
            return match[0]

    return re.sub(rf"/proc/(self|{os.getpid()})/fd/\d+", path_of, message)


class Directory:
    """path: its name when it was opened, for messages.

    inside: a name of this very folder for root's other programs. They follow links, so use it only in a folder from
    make(), and only until others get the right to write there.
    """

    def __init__(self, entry: Entry) -> None:
        if not stat.S_ISDIR(entry.status.st_mode):
            raise LaunchError(f"{entry.path} is a symbolic link, or is not a folder")
        self.entry, self.path, self.descriptor = entry, entry.path, entry.descriptor
        self.inside = Path(f"/proc/{os.getpid()}/fd/{entry.descriptor}")

    @classmethod
    def at(cls, path: Path) -> "Directory":
        """For a path that the administrator has chosen. It may have symbolic links."""
        return cls(Entry(None, str(path), f"{path}/"))

    @classmethod
    def of(cls, entry: Entry) -> "Directory":
        """The folder in which the file was found."""
        assert entry.parent
        return cls(entry.parent)

    @contextlib.contextmanager
    def naming(self, name: str) -> Iterator[None]:
        """Gives an error the whole path."""
        assert "/" not in name and name not in ("", ".", "..")
        try:
            yield
        except OSError as error:
            error.filename, error.filename2 = str(self.path / name), None
            raise

    def names(self) -> list[str]:
        return os.listdir(self.inside)

    def has(self, name: str) -> bool:
        return os.path.lexists(self.inside / name)

    def find(self, name: str) -> Entry:
        with self.naming(name):
            return Entry(self.entry, name)

    def follow(self, name: str) -> Entry:
        """Like find(), but a symbolic link counts if no other user can have put it here."""
        entry, status = self.find(name), self.entry.status
        if stat.S_ISLNK(entry.status.st_mode) and status.st_uid == os.geteuid() and not status.st_mode & 0o022:
            with self.naming(name):
                return Entry(self.entry, name, str(self.inside / name))
        return entry

    def file(self, name: str) -> Entry:
        return regular(self.find(name))

    def folder(self, name: str) -> "Directory":
        return Directory(self.find(name))

    def make(self, name: str) -> "Directory":
        """A new, empty folder that only root can write, even if a default ACL lets others write new folders."""
        with self.naming(name):
            os.mkdir(name, dir_fd=self.descriptor)
        made = self.folder(name)
        if made.is_ours():
            made.limit_mode(~0o022)
            if not made.names():
                return made
        raise LaunchError(f"{made.path} was replaced while it was being made; check who can write {self.path}")

    def limit_mode(self, mask: int = ~0) -> None:
        """Takes rights from the mode that the folder had when it was opened. Without a mask, it gives them back."""
        with contextlib.suppress(OSError):  # Some filesystems have no modes.
            self.inside.chmod(stat.S_IMODE(self.entry.status.st_mode) & mask)

    def is_ours(self) -> bool:
        """NFS and SMB may give root's files another owner."""
        if self.entry.status.st_uid == os.geteuid():
            return True
        with self.create(".owner") as probe:
            owner = os.fstat(probe.fileno()).st_uid
        self.remove(".owner")
        return owner == self.entry.status.st_uid

    def create(self, name: str, mode: int = 0o600) -> BinaryIO:
        with self.naming(name):
            return open(os.open(name, os.O_RDWR | os.O_CREAT | os.O_EXCL, mode, dir_fd=self.descriptor), "r+b")

    @contextlib.contextmanager
    def storing(self, name: str, mode: int = 0o600) -> Iterator[BinaryIO]:
        """Creates or replaces a file in one durable step, at the end of the block."""
        draft = f".{name}.new"
        with self.naming(draft):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(draft, dir_fd=self.descriptor)
            with self.create(draft, mode) as file:
                yield file
                file.flush()
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.rename(draft, name)

    def store(self, name: str, data: bytes, mode: int = 0o600) -> None:
        with self.storing(name, mode) as file:
            file.write(data)

    def rename(self, old: str, new: str) -> None:
        """It is durable afterwards."""
        with self.naming(new):
            os.rename(old, new, src_dir_fd=self.descriptor, dst_dir_fd=self.descriptor)
        sync(self.entry)

    def remove(self, name: str) -> None:
        """A file, a link, or a folder with all its content."""
        with self.naming(name):
            try:
                os.unlink(name, dir_fd=self.descriptor)
            except IsADirectoryError:
                inner = self.folder(name)
                for each in inner.names():
                    inner.remove(each)
                os.rmdir(name, dir_fd=self.descriptor)
