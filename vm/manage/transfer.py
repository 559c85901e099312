# SPDX-License-Identifier: GPL-2.0-or-later
"""Copies what a guest sees of a disk. qemu-nbd knows the formats, and each unit gets a checksum on its way."""
import contextlib
import fcntl
import json
import os
import socket
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import nbd  # type: ignore

from launch.files import Entry

from .context import Context, Failure, Json
from .sums import UNIT, Range, Sums, joined, ranges_of, sum_of, units_of

PIECE = 1 << 22
STATUS_BYTES = 1 << 30


@dataclass
class Image:
    """file: an entry is passed as a descriptor, and then QEMU follows no name in its header but uses `backing`.

    format: raw or qcow2; limit: the bytes of a raw file that count; direct: the file lies on a volume.
    """
    file: Entry | Path
    format: str
    limit: int | None = None
    backing: "Image | None" = None
    direct: bool = True

    @property
    def path(self) -> Path:
        return self.file.path if isinstance(self.file, Entry) else self.file

    def options(self, passed: list[int]) -> Json:
        name = str(self.file)
        if isinstance(self.file, Entry):
            passed.append(fcntl.fcntl(self.file.descriptor, fcntl.F_DUPFD_CLOEXEC, 10))
            name = f"/proc/self/fd/{passed[-1]}"
        options: Json = {"driver": self.format, "file": {"driver": "file", "filename": name}}
        if self.limit is not None:
            options["size"] = self.limit
        if self.format == "qcow2" and isinstance(self.file, Entry):
            options["backing"] = self.backing.options(passed) if self.backing else None
        return options


@contextlib.contextmanager
def serve(image: Image, writes: bool = False, prefix: Sequence[str] = ()) -> Iterator[Any]:
    """A libnbd handle. qemu-nbd has its one client before it starts, and ends when that leaves or dies."""
    passed: list[int] = []
    command = ["qemu-nbd", "--discard=unmap" if writes else "--read-only",
               f"--cache={'none' if image.direct else 'writeback'}",
               "json:" + json.dumps(image.options(passed), ensure_ascii=False)]
    handle, path = nbd.NBD(), image.path
    with tempfile.TemporaryFile() as errors, socket.socket(socket.AF_UNIX) as client:
        with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as listener:
            listener.bind(f"{folder}/socket")
            listener.listen()
            client.connect(f"{folder}/socket")
            server = subprocess.Popen(
                [*prefix, "setpriv", "--pdeathsig", "TERM", "sh", "-pc",
                 'LISTEN_PID=$$ LISTEN_FDS=1 exec "$@" 3<&0 </dev/null', "sh", *command],
                stdin=listener.fileno(), stdout=errors, stderr=errors, pass_fds=passed, start_new_session=True)
        finished = False
        try:
            handle.add_meta_context(nbd.CONTEXT_BASE_ALLOCATION)
            handle.connect_socket(os.dup(client.fileno()))
            yield handle
            if writes:
                handle.flush()
            handle.shutdown()
            finished = True
        except nbd.Error as error:
            if not handle.aio_is_ready():
                with contextlib.suppress(subprocess.TimeoutExpired):
                    server.wait(1)
                said = " ".join(os.fsdecode(os.pread(errors.fileno(), 4096, 0)).split()) or error.string
                raise Failure("io", f"cannot open {path.name}: {said.rpartition('}: ')[2][-180:]}",
                              "install the package qemu-utils" if server.returncode == 127 else "") from error
            raise TransferError(error) from error
        finally:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)
            for descriptor in passed:
                os.close(descriptor)
            if not finished:  # qemu-nbd waits for another client if this one leaves during the handshake.
                server.terminate()
            server.wait()


class TransferError(Failure):
    """An error of a request, which does not tell whose disk it was."""

    def __init__(self, error: Any) -> None:
        full = error.errno == "ENOSPC"
        super().__init__("nospc" if full else "io",
                         "the destination is full" if full else f"cannot copy a disk: {error.string}",
                         "free some space" if full else "")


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


def read_pieces(context: Context, action: str, source: Any, ranges: list[Range]) -> Iterator[tuple[int, list[bytes]]]:
    """The number of the first unit, and the units."""
    total, done = sum(end - start for start, end in ranges), 0
    for start, end in ranges:
        for offset in range(start, end, PIECE):
            context.progress(action, done, total)
            data = bytes(source.pread(min(PIECE, end - offset), offset))
            yield offset // UNIT, [data[at:at + UNIT] for at in range(0, len(data), UNIT)]
            done += len(data)
    context.progress(action, total, total)


def write_units(target: Any, first: int, units: list[bytes], sums: Sequence[int]) -> None:
    """Writes those that are not zeros."""
    start = 0
    for index, value in enumerate([*sums, 0]):
        if not value:
            if start < index:
                target.pwrite(b"".join(units[start:index]), (first + start) * UNIT)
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
    ranges, before = with_data(source, changed), sums.in_use(changed)
    for index in units_of(before):
        sums[index] = 0
    for first, units in read_pieces(context, action, source, ranges):
        new = list(map(sum_of, units))
        for index, value in enumerate(new, first):
            sums[index] = value
        write_units(target, first, units, new)
    write_zeros(target, before, sums)
    return joined(sorted([*before, *sums.in_use(ranges)]), sums.size), sum(end - start for start, end in ranges)


def check(context: Context, action: str, source: Any, ranges: list[Range], sums: Sums, target: Any = None,
          go_on: bool = False) -> list[Range]:
    """Returns the first unit with another checksum, if any. With a target, the units are also written there.

    go_on: it returns all such units. They are written as they are, and `sums` gets their checksums.
    """
    wrong: list[int] = []
    for first, units in read_pieces(context, action, source, ranges):
        found = list(map(sum_of, units))
        for index in (index for index, value in enumerate(found, first) if value != sums[index]):
            wrong.append(index)
            if not go_on:
                return ranges_of(wrong, sums.size)
            sums[index] = found[index - first]
        if target:
            write_units(target, first, units, found)
    return ranges_of(wrong, sums.size)


def verify(context: Context, name: str, image: Image, ranges: list[Range], sums: Sums) -> None:
    with serve(image) as written:
        if wrong := check(context, f"verifying {name}", written, ranges, sums):
            raise Failure("checksum", f"{name} does not read back as it was written, at byte {wrong[0][0]}",
                          "check the destination's storage, and run the command again")
