# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads Hyper-V's key-value store, the format of .vmcx and .vmrs files.

Microsoft describes it in support/hvs_file/FORMAT.md of the repository microsoft/openvmm. Object tables list the key
tables. Each entry of a key table names its parent node by a table's index and an offset.
"""
import os
import struct
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import BinaryIO

from .problem import COPY_AGAIN, Problem, damaged

Value = int | float | str | bytes
Keys = dict[str, Value]  # by path, in lower case and without a leading slash
Place = tuple[int, int]  # a key table's index, and an offset in it

SIGNATURE = struct.pack("<I", 0x01282014)
HEADER = struct.Struct("<4sIHIIIIQQI")
HEADER_OFFSETS, FIRST_TABLE = (0, 4096), 8192
VERSIONS = range(0x300, 0x500)
SOUND_OBJECT_CHECKSUMS = 0x301  # the first version that has them
LOG, LOG_SIGNATURE = struct.Struct("<III"), 0x01110003
TABLE, TABLE_SIGNATURE = struct.Struct("<II"), 0x01110001
OBJECT = struct.Struct("<BIQIB")
OBJECT_TABLE, KEY_TABLE = 1, 2
KEYS, KEYS_SIGNATURE = struct.Struct("<HHHI"), 2
ENTRY = struct.Struct("<BBIHIIIB")
FREE, STRING, ARRAY, NODE = 1, 6, 7, 9
NUMBERS = {3: struct.Struct("<q"), 4: struct.Struct("<Q"), 5: struct.Struct("<d"), 8: struct.Struct("<i")}
NODE_SIZE = 12
IN_FILE_OBJECT, POINTER = 1, struct.Struct("<IQ")
ROOT = (0, 0)
DEPTH_MAX = 64
READ_MAX = 256 << 20  # bytes of one file in all. The saved memory of a large VM has tables of a few MiB.


@dataclass
class Entry:
    """value: None for a node."""
    name: str
    parent: Place
    value: Value | None


def is_sound(data: bytes, checksum_at: int) -> bool:
    """The CRC-32 covers the whole structure, with zeros in its own place."""
    zeroed = data[:checksum_at] + bytes(4) + data[checksum_at + 4:]
    return zlib.crc32(zeroed) == int.from_bytes(data[checksum_at:checksum_at + 4], "little")


class Store:
    def __init__(self, descriptor: int, name: str, budget: int) -> None:
        self.descriptor, self.name = descriptor, name
        self.size = os.fstat(descriptor).st_size
        self.budget = budget
        self.version = self.read_header()

    def require(self, condition: object, why: str) -> None:
        if not condition:
            raise damaged(self.name, why)

    def read(self, offset: int, size: int) -> bytes:
        self.budget -= size
        self.require(self.budget >= 0, "its tables are too large")
        self.require(offset + size <= self.size, "it ends too early")
        return os.pread(self.descriptor, size, offset)

    def read_header(self) -> int:
        """Returns the version. Of the two copies, the sound one with the later sequence number counts."""
        copies = [data for offset in HEADER_OFFSETS if (data := self.read(offset, HEADER.size)).startswith(SIGNATURE)]
        headers = [HEADER.unpack(data) for data in copies if is_sound(data, 4)]
        self.require(headers, "both of its headers have a wrong checksum")
        first, last = headers[0], headers[-1]
        _, _, _, version, _, _, _, log_offset, _, _ = last if is_later(last[2], first[2]) else first
        if version not in VERSIONS:
            raise Problem("invalid", f"{self.name} has the unknown format version {version >> 8}.{version & 255}",
                          "use csvadm vm create --disk for the VM's disks")
        signature, _, pending = LOG.unpack(self.read(log_offset, LOG.size))
        if signature == LOG_SIGNATURE and pending:
            raise Problem("invalid", f"{self.name} was copied while Hyper-V was changing it", COPY_AGAIN)
        return int(version)

    def objects(self) -> Iterator[tuple[int, int]]:
        """The offset and size of each key table."""
        pending, seen = [FIRST_TABLE], set()
        while pending:
            at = pending.pop()
            self.require(at not in seen, "its object tables form a loop")
            seen.add(at)
            signature, count = TABLE.unpack(self.read(at, TABLE.size))
            self.require(signature == TABLE_SIGNATURE, "an object table has a wrong signature")
            table = self.read(at + TABLE.size, count * OBJECT.size)
            self.require(table and table[-OBJECT.size] != KEY_TABLE, "an object table has a wrong length")
            for start in range(0, len(table), OBJECT.size):
                data = table[start:start + OBJECT.size]
                kind, _, offset, size, _ = OBJECT.unpack(data)
                self.require(self.version < SOUND_OBJECT_CHECKSUMS or not any(data) or is_sound(data, 1),
                             "an object table has a wrong checksum")
                if kind == OBJECT_TABLE:
                    pending.append(offset)
                elif kind == KEY_TABLE:
                    yield offset, size

    def key_tables(self) -> dict[int, bytes]:
        """By index. An update writes a table anew, with a later sequence number."""
        newest: dict[int, tuple[int, bytes]] = {}
        for offset, size in self.objects():
            table = self.read(offset, max(size, KEYS.size))
            signature, index, sequence, _ = KEYS.unpack_from(table)
            self.require(signature == KEYS_SIGNATURE and is_sound(table[:KEYS.size], 6),
                         "a key table has a wrong header")
            if index not in newest or is_later(sequence, newest[index][0]):
                newest[index] = sequence, table
        return {index: table for index, (_, table) in newest.items()}

    def decode(self, kind: int, flags: int, data: bytes) -> tuple[Value | None, int]:
        """The value at the start of `data`, and the bytes that it takes there. A large array counts as empty."""
        if flags & IN_FILE_OBJECT:
            size, offset = POINTER.unpack_from(data)
            return (text_of(self.read(offset, size)) if kind == STRING else b""), POINTER.size
        if kind == NODE:
            return None, NODE_SIZE
        if kind in NUMBERS:
            return NUMBERS[kind].unpack_from(data)[0], NUMBERS[kind].size
        self.require(kind in (STRING, ARRAY), f"a key has the unknown type {kind}")
        size, = struct.unpack_from("<I", data)
        return (text_of(data[4:4 + size]) if kind == STRING else data[4:4 + size]), 4 + size

    def entries(self, table: bytes) -> Iterator[tuple[int, Entry]]:
        at = KEYS.size
        while at + ENTRY.size < len(table):
            kind, flags, size, parent_table, parent_offset, checksum, _, name_size = ENTRY.unpack_from(table, at)
            self.require(ENTRY.size <= size <= len(table) - at, "a key has a wrong size")
            data, start = table[at:at + size], ENTRY.size + name_size
            if kind != FREE or checksum:  # Hyper-V clears the checksum of a key that it frees.
                try:
                    value, taken = self.decode(kind, flags, data[start:])
                except struct.error as error:
                    raise damaged(self.name, "a key has a wrong size") from error
                self.require(start + taken <= size and is_sound(data[:start + taken], 12), "a key has a wrong checksum")
                name = data[ENTRY.size:start].rstrip(b"\0").decode(errors="replace")
                yield at, Entry(name.lower(), (parent_table, parent_offset), value)
            at += size

    def keys(self) -> Keys:
        entries = {(index, at): entry for index, table in self.key_tables().items()
                   for at, entry in self.entries(table)}
        keys: Keys = {}
        for entry in entries.values():
            names, parent = [entry.name], entry.parent
            while parent != ROOT:
                self.require(parent in entries and len(names) < DEPTH_MAX, "a key has lost its parent")
                names.append(entries[parent].name)
                parent = entries[parent].parent
            if entry.value is not None:
                keys["/".join(reversed(names))] = entry.value
        return keys


def is_later(sequence: int, other: int) -> bool:
    """The numbers have 16 bits, and wrap around."""
    return 0 < (sequence - other) % 0x10000 < 0x8000


def text_of(data: bytes) -> str:
    return data.decode("utf-16-le", errors="replace").rstrip("\0")


def is_store(start: bytes) -> bool:
    """start: the first 8 KiB of a file."""
    return any(start.startswith(SIGNATURE, offset) for offset in HEADER_OFFSETS)


def read(file: BinaryIO, name: str, budget: int = READ_MAX) -> Keys:
    return Store(file.fileno(), name, budget).keys()
