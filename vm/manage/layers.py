# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads a disk from the qcow2 images of a backup (QEMU: docs/interop/qcow2).

QEMU opens the backing file and the data file that a header names, and a user may be able to change a backup at any
moment. So root never lets QEMU read one. This reader follows no name, and accepts only what vm backup writes.
"""
import os
import struct
from collections.abc import Iterator
from typing import BinaryIO

from launch.files import Entry

from . import archive, transfer
from .transfer import UNIT, Range

# The magic, the version, the backing file's offset and length, the cluster's bits, the size, the encryption, the
# entries and offset of the first-level table, and the incompatible features.
HEADER = struct.Struct(">4sIQIIQIIQ24xQ")
ENTRIES = UNIT // 8  # of a second-level table
OFFSET, READS_ZEROS, COMPRESSED = (1 << 56) - 512, 1, 1 << 62


class Layer:
    """backing: the name that the header must have, so that qemu-img reads the same disk."""

    def __init__(self, entry: Entry, file: BinaryIO, size: int, backing: str) -> None:
        self.path, self.file = entry.path, file
        magic, version, name_at, name_length, bits, found_size, encryption, tables, tables_at, features = HEADER.unpack(
            self.read(0, HEADER.size))
        needed = -(-size // (UNIT * ENTRIES))
        if (magic, version, bits, found_size) != (b"QFI\xfb", 3, 16, size) or encryption or tables < needed:
            raise archive.damaged(self.path, "has a damaged header")
        if features or self.read(name_at, min(name_length, UNIT) if name_at else 0) != backing.encode():
            raise archive.damaged(self.path, "names another backing file or a data file, or has a damaged header")
        self.tables = [value & OFFSET for value in struct.unpack(f">{needed}Q", self.read(tables_at, 8 * needed))]
        self.cached: tuple[int, tuple[int, ...]] = 0, (0,) * ENTRIES

    def read(self, offset: int, length: int) -> bytes:
        with archive.reading(self.path):
            return os.pread(self.file.fileno(), length, min(offset, OFFSET)).ljust(length, b"\0")

    def table(self, number: int) -> tuple[int, ...]:
        if (offset := self.tables[number]) != self.cached[0]:
            self.cached = offset, struct.unpack(f">{ENTRIES}Q", self.read(offset, UNIT) if offset else bytes(UNIT))
        return self.cached[1]

    def unit(self, index: int) -> bytes | None:
        """None: the backing file has it."""
        entry = self.table(index // ENTRIES)[index % ENTRIES]
        if entry & COMPRESSED:
            raise archive.damaged(self.path)
        if entry & READS_ZEROS:
            return transfer.ZEROS
        return self.read(entry & OFFSET, UNIT) if entry & OFFSET else None

    def stored(self) -> Iterator[Range]:
        for number in (number for number, offset in enumerate(self.tables) if offset):
            for index, entry in enumerate(self.table(number), number * ENTRIES):
                if entry and entry != READS_ZEROS:
                    yield index * UNIT, (index + 1) * UNIT


class Layers:
    """Stands in for a libnbd handle as the source of transfer.check(). layers: the newest first."""

    def __init__(self, layers: list[Layer], size: int) -> None:
        self.layers, self.size = layers, size

    def unit(self, index: int) -> bytes:
        return next(filter(None, (layer.unit(index) for layer in self.layers)), transfer.ZEROS)

    def pread(self, length: int, offset: int) -> bytes:
        assert offset % UNIT == 0 and offset + length <= self.size
        return b"".join(map(self.unit, range(offset // UNIT, -(-(offset + length) // UNIT))))[:length]

    def stored(self) -> list[Range]:
        """The ranges for which any layer has data, in no order."""
        return [each for layer in self.layers for each in transfer.joined(layer.stored(), self.size)]
