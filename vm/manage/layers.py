# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads a disk from the qcow2 images of a backup (QEMU: docs/interop/qcow2).

QEMU opens the backing file and the data file that a header names, and a user may be able to change a backup at any
moment. So root never lets QEMU read one. This reader follows a name only to the same disk in another backup of the
series, and accepts only what vm backup and qemu-img rebase write.
"""
import contextlib
import os
import re
import resource
import struct
import threading
from collections.abc import Iterator

from launch import directory
from launch.directory import Directory
from launch.errors import LaunchError
from launch.files import Entry

from . import archive, owners, serving, transfer
from .archive import Backup
from .context import Context, Failure, Json
from .sums import UNIT, Range, Sums, joined, ranges_of, units_of

# The magic, the version, the backing file's offset and length, the cluster's bits, the size, the encryption, the
# entries and offset of the first-level table, and the incompatible features.
HEADER = struct.Struct(">4sIQIIQIIQ24xQ")
ENTRIES = UNIT // 8  # of a second-level table
OFFSET, READS_ZEROS, COMPRESSED = (1 << 56) - 512, 1, 1 << 62


class Layer:
    """One image. backup: the name of its folder; below: that of its backing file's folder, or empty."""

    def __init__(self, entry: Entry, backup: str, size: int) -> None:
        self.descriptor = -1
        self.entry, self.backup, self.size = entry, backup, size
        with archive.reading(entry.path):
            self.descriptor = os.open(directory.regular(entry).handle, os.O_RDONLY)
        magic, version, name_at, name_length, bits, found_size, encryption, tables, self.tables_at, features = (
            HEADER.unpack(self.read(0, HEADER.size)))
        self.ntables = -(-size // (UNIT * ENTRIES))
        if (magic, version, bits, found_size) != (b"QFI\xfb", 3, 16, size) or encryption or tables < self.ntables:
            raise archive.damaged(entry.path, "has a damaged header")
        name = os.fsdecode(self.read(name_at, min(name_length, UNIT) if name_at else 0))
        below = re.fullmatch(rf"(\.\./({archive.NUMBER})/{re.escape(entry.path.name)})?", name)
        if features or not below:
            raise archive.damaged(entry.path, "names another backing file or a data file, or has a damaged header")
        self.below = below[2] or ""

    def __del__(self) -> None:
        if self.descriptor >= 0:
            os.close(self.descriptor)

    def read(self, offset: int, length: int) -> bytes:
        with archive.reading(self.entry.path):
            return os.pread(self.descriptor, length, min(offset, OFFSET)).ljust(length, b"\0")

    def table(self, number: int) -> dict[int, int]:
        """The entries of a second-level table for the units that the backing file does not supply."""
        offset = int.from_bytes(self.read(self.tables_at + 8 * number, 8), "big") & OFFSET
        entries = struct.unpack(f">{ENTRIES}Q", self.read(offset, UNIT)) if offset else ()
        return {index: entry for index, entry in enumerate(entries, number * ENTRIES)
                if entry & (OFFSET | READS_ZEROS | COMPRESSED)}

    def read_into(self, data: memoryview, entry: int) -> None:
        """Reads units that follow each other in the file, from that of `entry` on. `data` holds zeros."""
        if entry & COMPRESSED:
            raise archive.damaged(self.entry.path)
        with archive.reading(self.entry.path):
            if not entry & READS_ZEROS:
                os.preadv(self.descriptor, [data], entry & OFFSET)

    def stored(self, zeros: bool = False) -> list[Range]:
        """The ranges for which it has data. zeros: also those in which it hides the backing file's data."""
        offsets = struct.unpack(f">{self.ntables}Q", self.read(self.tables_at, 8 * self.ntables))
        return ranges_of((index for number, offset in enumerate(offsets) if offset
                          for index, entry in self.table(number).items() if zeros or entry != READS_ZEROS), self.size)


class Layers:
    """Stands in for a libnbd handle as the source of a transfer. layers: the newest first.

    lenient: a unit that cannot be read gives zeros, so that its checksum reports it.
    """

    def __init__(self, layers: list[Layer], size: int, lenient: bool = False) -> None:
        self.layers, self.size, self.lenient = layers, size, lenient
        self.tables: dict[int, dict[int, tuple[Layer, int]]] = {}
        self.lock = threading.Lock()

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        try:
            yield
        except Failure as failure:
            if not self.lenient or failure.code == "intr":
                raise

    def table(self, number: int) -> dict[int, tuple[Layer, int]]:
        """The layer and the entry of each unit. The readers go forward, so two tables are enough to keep."""
        with self.lock:
            if number not in self.tables:
                table: dict[int, tuple[Layer, int]] = {}
                for layer in reversed(self.layers):
                    with self.reading():
                        table |= {unit: (layer, entry) for unit, entry in layer.table(number).items()}
                self.tables = dict([*list(self.tables.items())[-1:], (number, table)])
            return self.tables[number]

    def pread(self, length: int, offset: int) -> memoryview:
        """A lenient reader takes one unit at a time, so that a bad sector costs only that."""
        assert offset % UNIT == 0 and offset + length <= self.size
        data = serving.aligned(length)
        found = [self.table(index // ENTRIES).get(index) for index in units_of([(offset, offset + length)])]
        start = 0
        for end, after in enumerate([*found[1:], None], 1):
            first = found[start]
            if first and not self.lenient and after == (first[0], first[1] + (end - start) * UNIT):
                continue
            if first:
                with self.reading():
                    first[0].read_into(data[start * UNIT:end * UNIT], first[1])
            start = end
        return data

    def stored(self) -> list[Range]:
        """The ranges for which any layer has data."""
        return joined(sorted(each for layer in self.layers for each in layer.stored()), self.size)

    def links(self) -> list[Json]:
        """The chain as a manifest records it."""
        return [{"backup": layer.backup, "bytes": layer.entry.status.st_size} for layer in reversed(self.layers)]


def read_back(context: Context, entry: Entry, ranges: list[Range], sums: Sums) -> None:
    """Makes an image durable, and compares the ranges that have just been written there."""
    directory.sync(entry)
    serving.uncache(entry)
    written = Layers([Layer(entry, "", sums.size)], sums.size)
    transfer.read_back(context, entry.path.stem, written, ranges, sums)


def open_layer(backup: Backup, name: str, disk: str) -> Layer:
    """The image of the disk in the backup `name`, which is `backup` or lies beside it."""
    try:
        folder = backup.folder if name == backup.path.name else Directory(backup.series.follow(name))
        image = directory.regular(folder.follow(f"{disk}.qcow2"))
    except (OSError, LaunchError):
        raise archive.damaged(backup.series.path / name / f"{disk}.qcow2",
                              "is missing, and this backup needs it") from None
    backup.writers |= owners.writers(folder.entry) | owners.writers(image)
    return Layer(image, name, backup.manifest["disks"][disk]["size"])


def open_chain(backup: Backup, disk: str, lenient: bool = False) -> Layers:
    """The images that their headers name. lenient: the manifest's chain bridges one that cannot be opened."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    recorded = [link["backup"] for link in backup.manifest["disks"][disk]["chain"][:-1]] + [backup.path.name]
    layers, name, seen = [], backup.path.name, set()
    while name and name not in seen:
        seen.add(name)
        try:
            layers.append(open_layer(backup, name, disk))
            name = layers[-1].below
        except Failure as failure:
            if not lenient or failure.code == "intr":
                raise
            name = dict(zip(recorded[1:], recorded)).get(name, "")
    if name and not lenient:
        raise archive.damaged(layers[-1].entry.path, "names a later backup as its backing file")
    return Layers(layers, backup.manifest["disks"][disk]["size"], lenient)
