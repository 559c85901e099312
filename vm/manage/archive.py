# SPDX-License-Identifier: GPL-2.0-or-later
"""The folder with the backups of one VM. docs/BACKUP.md describes its files.

A backup is written under the name NUMBER.part, and gets its number when it has been verified.
"""
import array
import fcntl
import json
import os
import re
import zlib
from pathlib import Path

from .context import Failure, Json, store
from .machine import Part

SERIES, MANIFEST = "csvfs-backup.json", "manifest.json"
SCHEMA = 1


def damaged(path: Path, why: str = "is damaged") -> Failure:
    return Failure("damaged", f"{path} {why}", "find a sound backup with --check, and make a new one with --full")


def checksum(value: Json) -> int:
    return zlib.crc32(json.dumps(value, sort_keys=True).encode())


def write_json(path: Path, value: Json) -> None:
    value = {"schema": SCHEMA, **value}
    store(path, json.dumps({**value, "crc32": checksum(value)}, indent=1).encode() + b"\n")


def read_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        raise damaged(path, "is missing") from None
    except OSError as error:
        raise Failure("io", f"{path}: {error.strerror}") from error


def read_json(path: Path) -> Json:
    try:
        value: Json = json.loads(read_file(path))
        if value.pop("crc32") != checksum(value):
            raise damaged(path)
    except (ValueError, KeyError, TypeError, AttributeError):
        raise damaged(path) from None
    if value["schema"] != SCHEMA:
        raise Failure("feature", f"a later release of csvfs has written {path}", "upgrade csvfs")
    return value


def name_of(number: int) -> str:
    return f"{number:04}"


def numbers(folder: Path) -> list[int]:
    return sorted(int(name) for name in os.listdir(folder) if re.fullmatch("[0-9]{4,9}", name))


class Backup:
    """The manifest's "disks" has for each disk its size, its chain, and the checkpoint's file that it was read from."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.manifest = read_json(path / MANIFEST)
        self.parts = [Part(**part) for part in self.manifest["parts"]]
        if not all(re.fullmatch(r"\w[\w.-]*", name) for name in (*self.manifest["files"],
                                                                 *(part.file_name("x") for part in self.parts))):
            raise damaged(path / MANIFEST)

    def read(self, name: str) -> bytes:
        data = read_file(self.path / name)
        if zlib.crc32(data) != self.manifest["files"][name]:
            raise damaged(self.path / name)
        return data

    def sums(self, disk: str) -> "array.array[int]":
        return array.array("I", self.read(f"{disk}.crc32"))

    def check_chain(self, disk: str) -> list[Path]:
        """Returns the images that the disk needs, if they exist and have their sizes."""
        chain, paths = self.manifest["disks"][disk]["chain"], []
        for link in chain:
            path = (self.path if link is chain[-1] else self.path.parent / link["backup"]) / f"{disk}.qcow2"
            if not os.path.isfile(path) or path.stat().st_size != link["bytes"]:
                raise damaged(path, "is missing or has another size, and this backup needs it")
            paths.append(path)
        return paths


def open_series(folder: Path, vm: str) -> str:
    """Locks the folder until the process ends, and returns the random name under which its checkpoints are recorded."""
    folder.mkdir(exist_ok=True)
    if not (folder / SERIES).exists() and set(os.listdir(folder)) - {".lock", f".{SERIES}.new", "lost+found"}:
        raise Failure("inval", f"{folder} holds other files than backups",
                      "give a new or empty folder, with one folder for each VM")
    try:
        fcntl.flock(os.open(folder / ".lock", os.O_RDWR | os.O_CREAT, 0o600), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise Failure("busy", f"another backup is being written to {folder}", "wait for it") from None
    if not (folder / SERIES).exists():
        write_json(folder / SERIES, {"vm": vm, "series": os.urandom(8).hex()})
    series = read_json(folder / SERIES)
    if series["vm"] != vm:
        raise Failure("inval", f"{folder} holds the backups of {series['vm']}", "give each VM its own folder")
    return str(series["series"])
