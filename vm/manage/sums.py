# SPDX-License-Identifier: GPL-2.0-or-later
"""The checksums of a disk, one for each unit. They take memory, space and time only where the disk has data."""
import array
import errno
import os
import zlib
from collections.abc import Iterable, Iterator
from typing import BinaryIO

UNIT = 1 << 16  # bytes: a cluster of the backups, and what csvfs copies for a write to a shared block
ZEROS = bytes(UNIT)
PAGE = 1024  # checksums, which fill one block of their file
PAGE_BYTES = 4 * PAGE
POLYNOMIAL, ONE, ALL = 0xEDB88320, 1 << 31, 0xFFFFFFFF  # CRC-32, whose highest bit is the power 0

Range = tuple[int, int]  # the first byte and the end


def sums_of(data: memoryview) -> list[int]:
    """One for each unit. 0 stands for a unit of zeros, and for no other."""
    units = (data[at:at + UNIT] for at in range(0, len(data), UNIT))
    return [0 if ZEROS.startswith(unit) else zlib.crc32(unit) or 1 for unit in units]


def joined(ranges: Iterable[Range], size: int) -> list[Range]:
    """Ascending ranges, widened to whole units."""
    found: list[Range] = []
    for start, end in ranges:
        start, end = start - start % UNIT, min(end + -end % UNIT, size)
        if found and start <= found[-1][1]:
            found[-1] = found[-1][0], max(end, found[-1][1])
        elif start < end:
            found.append((start, end))
    return found


def ranges_of(units: Iterable[int], size: int) -> list[Range]:
    return joined(((index * UNIT, (index + 1) * UNIT) for index in units), size)


def units_of(ranges: Iterable[Range]) -> Iterator[int]:
    for start, end in ranges:
        yield from range(start // UNIT, -(-end // UNIT))


def product(first: int, second: int) -> int:
    """Of two polynomials, modulo that of CRC-32."""
    result = 0
    for power in range(32):
        if first & ONE >> power:
            result ^= second
        second = second >> 1 ^ (POLYNOMIAL if second & 1 else 0)
    return result


def crc_of_zeros(count: int, crc: int) -> int:
    """zlib.crc32(bytes(count), crc). Each zero byte multiplies the register by x to the 8th."""
    if count <= 16 * UNIT:
        return zlib.crc32(bytes(count), crc)
    register, factor = crc ^ ALL, ONE >> 8
    while count:
        if count & 1:
            register = product(register, factor)
        factor, count = product(factor, factor), count >> 1
    return register ^ ALL


def pages_with_data(descriptor: int) -> Iterator[int]:
    end = 0
    while True:
        try:
            start = os.lseek(descriptor, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        last = -(-os.lseek(descriptor, start, os.SEEK_HOLE) // PAGE_BYTES)
        yield from range(start // PAGE_BYTES, last)
        end = last * PAGE_BYTES


class Sums:
    """size: of the disk. The file has 4 bytes for each unit, and a hole for each page that is not here."""

    def __init__(self, size: int) -> None:
        self.size, self.file_bytes = size, 4 * -(-size // UNIT)
        self.pages: dict[int, array.array[int]] = {}

    def __getitem__(self, index: int) -> int:
        page = self.pages.get(index // PAGE)
        return page[index % PAGE] if page else 0

    def __setitem__(self, index: int, value: int) -> None:
        assert 0 <= 4 * index < self.file_bytes
        if value and index // PAGE not in self.pages:
            self.pages[index // PAGE] = array.array("I", bytes(PAGE_BYTES))
        if page := self.pages.get(index // PAGE):
            page[index % PAGE] = value

    def in_use(self, ranges: Iterable[Range] | None = None) -> list[Range]:
        """The parts of the ranges, or of the disk, that are not zeros."""
        def units(first: int, end: int) -> Iterator[int]:
            for number in filter(self.pages.__contains__, range(first // PAGE, -(-end // PAGE))):
                yield from filter(self.__getitem__, range(max(first, number * PAGE), min(end, (number + 1) * PAGE)))

        return ranges_of((index for start, end in ([(0, self.size)] if ranges is None else ranges)
                          for index in units(start // UNIT, -(-end // UNIT))), self.size)

    def pieces(self) -> Iterator[tuple[int, bytes]]:
        """The offsets and contents of the file's blocks that are not zeros."""
        for number, page in sorted(self.pages.items()):
            if any(page):
                yield number * PAGE_BYTES, page.tobytes()[:self.file_bytes - number * PAGE_BYTES]

    def crc(self) -> int:
        """Of the whole file."""
        crc = end = 0
        for offset, data in self.pieces():
            crc, end = zlib.crc32(data, crc_of_zeros(offset - end, crc)), offset + len(data)
        return crc_of_zeros(self.file_bytes - end, crc)

    def write(self, file: BinaryIO) -> None:
        for offset, data in self.pieces():
            file.seek(offset)
            file.write(data)
        file.truncate(self.file_bytes)

    @classmethod
    def read(cls, file: BinaryIO, size: int) -> "Sums":
        """The caller compares crc() with the value that it expects."""
        sums = cls(size)
        for number in pages_with_data(file.fileno()):
            if (left := sums.file_bytes - number * PAGE_BYTES) <= 0:
                break
            data = os.pread(file.fileno(), min(left, PAGE_BYTES), number * PAGE_BYTES)
            if data != ZEROS[:len(data)]:
                sums.pages[number] = array.array("I", data.ljust(PAGE_BYTES, b"\0"))
        return sums
