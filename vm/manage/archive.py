# SPDX-License-Identifier: GPL-2.0-or-later
"""The folder with the backups of one VM. docs/BACKUP.md describes its files.

A backup is written under the name NUMBER.part, and gets its number when it has been verified.
"""
import contextlib
import errno
import fcntl
import json
import os
import re
import stat
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from launch import directory
from launch.directory import Directory
from launch.errors import LaunchError

from . import owners
from .context import Failure, Json
from .machine import Part
from .sums import Sums

SERIES, MANIFEST = "csvfs-backup.json", "manifest.json"
MERGING = "merging.json"  # the manifest of a backup that is being removed (retention.py)
LOCK, READERS = ".lock", ".readers"  # A backup locks the first. A restore shares the second, and a merge locks it.
NUMBER = "[0-9]{4,9}"
OWN_FILE = (r"\.?(disk\d+\.(qcow2|crc32)|(manifest|merging)\.json|damaged(\.disk\d+)?|definition\.ini|domain\.xml|"
            r"nvram(-template)?|tpm|firmware|kernel|initrd|dtb|owner)(\.new)?")
TIME = "%Y-%m-%dT%H:%M:%SZ"
SCHEMA = 1
MODE = 0o666  # of new files. The umask makes it 0600, unless the folder has a default ACL.
FILE_BYTES = 1 << 32
JSON_BYTES = 1 << 26


def damaged(path: Path, why: str = "is damaged") -> Failure:
    return Failure("damaged", f"{path} {why}", "find a sound backup with --check, and make a new one with --full")


def checksum(value: Json) -> int:
    return zlib.crc32(json.dumps(value, sort_keys=True).encode())


def write_json(folder: Directory, name: str, value: Json) -> None:
    value = {"schema": SCHEMA, **value}
    folder.store(name, json.dumps({**value, "crc32": checksum(value)}, indent=1).encode() + b"\n", MODE)


@contextlib.contextmanager
def reading(path: Path) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError:
        raise damaged(path, "is missing") from None
    except LaunchError:
        raise damaged(path, "is a link or a special file, or is too large") from None
    except OSError as error:
        raise Failure("io", f"{path}: {error.strerror}") from error


def read_file(folder: Directory, name: str, limit: int, writers: set[int]) -> bytes:
    """Adds those who can change the file to `writers`."""
    with reading(folder.path / name):
        entry = folder.follow(name)
        writers |= owners.writers(entry)
        return directory.read(entry, limit)


def read_json(folder: Directory, name: str, writers: set[int]) -> Json:
    path = folder.path / name
    try:
        value: Json = json.loads(read_file(folder, name, JSON_BYTES, writers))
        if value.pop("crc32") != checksum(value):
            raise damaged(path)
    except (ValueError, KeyError, TypeError, AttributeError):
        raise damaged(path) from None
    if value["schema"] != SCHEMA:
        raise Failure("feature", f"a later release of csvfs has written {path}", "upgrade csvfs")
    return value


def name_of(number: int) -> str:
    return f"{number:04}"


def backing_name(link: Json, disk: str) -> str:
    """How the next image of a chain names this one."""
    return f"../{link['backup']}/{disk}.qcow2"


def numbers(folder: Directory) -> list[int]:
    return sorted(int(name) for name in folder.names() if re.fullmatch(NUMBER, name))


def is_merging(folder: Directory, name: str) -> bool:
    return os.path.lexists(folder.inside / name / MERGING)


def names(folder: Directory, merging: bool = False) -> list[str]:
    """Of the backups that count, or of those that are being removed. The oldest comes first."""
    return [name for name in map(name_of, numbers(folder)) if is_merging(folder, name) == merging]


def refuse_foreign(folder: Directory) -> None:
    """Before the folder of a backup is removed."""
    for name in folder.names():
        if not re.fullmatch(OWN_FILE, name) or stat.S_ISDIR(folder.find(name).status.st_mode):
            raise Failure("inval", f"{folder.path / name} is no part of a backup", "move it away")


def remove_drafts(series: Directory) -> None:
    """What interrupted runs have left. A foreign one stays, and is an error if a merge may need its name."""
    for name in (name for name in series.names() if re.fullmatch(rf"{NUMBER}\.part", name)):
        try:
            refuse_foreign(series.folder(name))
            series.remove(name)
        except (Failure, LaunchError):
            if series.has(name.removesuffix(".part")):
                raise


class Backup:
    """The manifest's "disks" has for each disk its size, its last known chain, and the file that it was read from.

    writers: the users other than root who can change what has been read so far.
    """

    def __init__(self, series: Directory, name: str) -> None:
        self.series, self.path = series, series.path / name
        with reading(self.path):
            self.folder = Directory(series.follow(name))
        self.writers = owners.writers(self.folder.entry)
        self.manifest = read_json(self.folder, MANIFEST, self.writers)
        self.parts = [Part(**part) for part in self.manifest["parts"]]
        names = [*self.manifest["files"], *self.manifest["disks"], *(part.file_name("x") for part in self.parts),
                 *(link["backup"] for disk in self.manifest["disks"].values() for link in disk["chain"])]
        if not all(re.fullmatch(r"\w[\w.-]*", each) for each in names):
            raise damaged(self.path / MANIFEST)

    def read(self, name: str) -> bytes:
        data = read_file(self.folder, name, FILE_BYTES, self.writers)
        if zlib.crc32(data) != self.manifest["files"][name]:
            raise damaged(self.path / name)
        return data

    def sums(self, disk: str) -> Sums:
        name = f"{disk}.crc32"
        with reading(self.path / name):
            entry = directory.regular(self.folder.follow(name))
            self.writers |= owners.writers(entry)
            with open(entry.handle, "rb") as file:
                sums = Sums.read(file, self.manifest["disks"][disk]["size"])
        if sums.file_bytes != entry.status.st_size or sums.crc() != self.manifest["files"][name]:
            raise damaged(self.path / name)
        return sums


def take_lock(file: BinaryIO, folder: Path, wait: bool = False) -> None:
    """An exclusive lock. Without `wait`, it raises BlockingIOError if another command has it."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
    except OSError as error:
        if error.errno not in (errno.ENOLCK, errno.EOPNOTSUPP, errno.ENOSYS):
            raise
        raise Failure("io", f"cannot lock a file in {folder}: {error.strerror}",
                      "mount the storage with file locks, and check its server's lock service") from None


@contextlib.contextmanager
def reading_series(series: Directory) -> Iterator[None]:
    """Waits for a merge, and keeps the next one away. A copy of the folder may have no such lock."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError, LaunchError):
            fcntl.flock(stack.enter_context(open(series.file(READERS).handle, "rb")), fcntl.LOCK_SH)
        yield


@contextlib.contextmanager
def keeping_readers_out(series: Directory) -> Iterator[None]:
    with open(series.file(READERS).handle, "r+b") as lock:
        try:
            take_lock(lock, series.path)
        except BlockingIOError:
            raise Failure("busy", f"another command reads {series.path}", "wait for it") from None
        yield


@contextlib.contextmanager
def lock_series(series: Directory) -> Iterator[BinaryIO]:
    with open(series.file(LOCK).handle, "r+b") as lock:
        try:
            take_lock(lock, series.path)
        except BlockingIOError:
            raise Failure("busy", f"another backup is being written to {series.path}", "wait for it") from None
        yield lock


def open_series(held: Directory, vm: str) -> str:
    """Locks the folder until the process ends, and returns the random name under which its checkpoints are recorded."""
    folder = held.path
    if not held.has(SERIES) and set(held.names()) - {LOCK, READERS, f".{SERIES}.new", "lost+found"}:
        raise Failure("inval", f"{folder} holds other files than backups",
                      "give a new or empty folder, with one folder for each VM")
    for name in LOCK, READERS:
        with contextlib.suppress(FileExistsError):
            held.create(name, MODE if name == READERS else 0o600).close()
    with lock_series(held) as lock:
        os.dup(lock.fileno())  # The copy keeps the lock.
    if not held.has(SERIES):
        write_json(held, SERIES, {"vm": vm, "series": os.urandom(8).hex()})
    series = read_json(held, SERIES, set())
    if series["vm"] != vm:
        raise Failure("inval", f"{folder} holds the backups of {series['vm']}", "give each VM its own folder")
    return str(series["series"])
