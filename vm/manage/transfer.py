# SPDX-License-Identifier: GPL-2.0-or-later
"""Copies what a guest sees of a disk. Each unit gets a checksum on its way."""
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import islice
from typing import Any

import nbd  # type: ignore

from .context import Context, Failure
from .serving import Image, serve
from .sums import UNIT, Range, Sums, joined, ranges_of, sums_of, units_of

PIECE = 1 << 21
STATUS_BYTES = 1 << 30
WORKERS = 4  # Each reads, sums and writes one piece, so the source, the processor and the target work at once.


def with_data(source: Any, ranges: Iterable[Range]) -> list[Range]:
    """Leaves out what is known to read as zeros. A short range is not worth the question."""
    found: list[Range] = []
    start = end = 0

    def note(_context: str, at: int, entries: list[int], _error: object) -> None:
        nonlocal start
        for length, flags in zip(entries[::2], entries[1::2]):
            start = min(at + length, end)
            if not flags & nbd.STATE_ZERO and at < end:
                found.append((at, start))
            at += length

    for start, end in ranges:
        if end - start <= PIECE:
            found.append((start, end))
            continue
        while start < end:
            source.block_status(min(end - start, STATUS_BYTES), start, note)
    return joined(found, source.get_size())


def each_piece(context: Context, action: str, source: Any, ranges: list[Range], target: Any,
               take: Callable[[int, list[int]], bool], may_write: Callable[[int, list[int]], bool]) -> None:
    """Reads the ranges, and writes them to the target, if there is one.

    Both functions get the number of a piece's first unit, and its checksums. may_write() runs in other threads.
    take() gets the pieces in order, and returns whether to go on.
    """
    def move(offset: int, length: int) -> list[int]:
        data = memoryview(source.pread(length, offset))
        if len(data) != length:
            raise Failure("io", f"{action}: the disk ends before byte {offset + length}")
        found = sums_of(data)
        if target and may_write(offset // UNIT, found):
            write_units(target, offset, data, found)
        return found

    total, done = sum(end - start for start, end in ranges), 0
    pieces = ((offset, min(PIECE, end - offset)) for start, end in ranges for offset in range(start, end, PIECE))
    begun: deque[tuple[int, int, Future[list[int]]]] = deque()
    with ThreadPoolExecutor(WORKERS) as pool:
        while done < total:
            context.progress(action, done, total)
            begun.extend((*piece, pool.submit(move, *piece)) for piece in islice(pieces, 2 * WORKERS - len(begun)))
            offset, length, result = begun.popleft()
            if not take(offset // UNIT, result.result()):
                return
            done += length
    context.progress(action, total, total)


def write_units(target: Any, offset: int, data: memoryview, sums: Sequence[int]) -> None:
    """Writes those that are not zeros."""
    start = 0
    for index, value in enumerate([*sums, 0]):
        if not value:
            if start < index:
                target.pwrite(data[start * UNIT:index * UNIT], offset + start * UNIT)
            start = index + 1


def write_zeros(target: Any, ranges: list[Range], sums: Sums) -> None:
    """For those units of the ranges that are zeros."""
    for start, end in ranges_of((index for index in units_of(ranges) if not sums[index]), sums.size):
        for offset in range(start, end, STATUS_BYTES):
            target.zero(min(STATUS_BYTES, end - offset), offset)


def copy(context: Context, action: str, source: Any, target: Any, changed: list[Range],
         sums: Sums) -> tuple[list[Range], int]:
    """Makes the target equal to the source in the changed ranges. sums: of the target, before and after.

    Returns the ranges that were written, and the number of bytes that were read.
    """
    def take(first: int, found: list[int]) -> bool:
        for index, value in enumerate(found, first):
            sums[index] = value
        return True

    ranges, before = with_data(source, changed), sums.in_use(changed)
    for index in units_of(before):
        sums[index] = 0
    each_piece(context, action, source, ranges, target, take, lambda *_: True)
    write_zeros(target, before, sums)
    return joined(sorted([*before, *sums.in_use(ranges)]), sums.size), sum(end - start for start, end in ranges)


def check(context: Context, action: str, source: Any, ranges: list[Range], sums: Sums, target: Any = None,
          go_on: bool = False) -> list[Range]:
    """Returns the first unit with another checksum, if any. With a target, the units are also written there.

    go_on: it returns all such units. They are written as they are, and `sums` gets their checksums.
    """
    def differing(first: int, found: list[int]) -> list[int]:
        return [index for index, value in enumerate(found, first) if value != sums[index]]

    def take(first: int, found: list[int]) -> bool:
        for index in differing(first, found):
            wrong.append(index)
            if not go_on:
                return False
            sums[index] = found[index - first]
        return True

    wrong: list[int] = []
    each_piece(context, action, source, ranges, target, take, lambda *piece: go_on or not differing(*piece))
    return ranges_of(wrong, sums.size)


def not_as_written(name: object, where: str = "") -> Failure:
    return Failure("checksum", f"{name} does not read back as it was written{where}",
                   "check the destination's storage, and run the command again")


def read_back(context: Context, name: str, written: Any, ranges: list[Range], sums: Sums) -> None:
    if wrong := check(context, f"verifying {name}", written, ranges, sums):
        raise not_as_written(name, f", at byte {wrong[0][0]}")


def verify(context: Context, name: str, image: Image, ranges: list[Range], sums: Sums) -> None:
    with serve(image) as written:
        read_back(context, name, written, ranges, sums)
