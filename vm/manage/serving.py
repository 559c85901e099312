# SPDX-License-Identifier: GPL-2.0-or-later
"""Opens what a guest sees of a disk. qemu-nbd knows the formats."""
import contextlib
import ctypes
import errno
import fcntl
import json
import mmap
import os
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import nbd  # type: ignore

from launch.files import Entry

from .context import Failure, Json

WRITE_BACK_S = 0.05


@dataclass
class Image:
    """file: an entry is passed as a descriptor, and then QEMU follows no name in its header but uses `backing`.

    format: raw or qcow2; limit: the bytes of a raw file that count; direct: the file lies on a volume;
    is_new: this command has just made it, so nobody else uses it.
    """
    file: Entry | Path
    format: str
    limit: int | None = None
    backing: "Image | None" = None
    direct: bool = True
    is_new: bool = False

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


def address_of(data: memoryview) -> int:
    return ctypes.addressof(ctypes.c_char.from_buffer(data))


def aligned(length: int) -> memoryview:
    """Zeros that begin at a page, as O_DIRECT needs. A new mapping would cost a fault for each page."""
    data = memoryview(bytearray(length + mmap.PAGESIZE))
    return data[-address_of(data) % mmap.PAGESIZE:][:length]


class RawFile:
    """Stands in for the libnbd handle of a new raw disk, and saves two copies of its data."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor

    def pread(self, length: int, offset: int) -> memoryview:
        data = aligned(length)
        return data[:os.preadv(self.descriptor, [data], offset)]

    def pwrite(self, data: memoryview, offset: int) -> None:
        if data.readonly or address_of(data) % mmap.PAGESIZE:
            given, data = data, aligned(len(data))
            data[:] = given
        while data:
            done = os.pwrite(self.descriptor, data, offset)
            data, offset = data[done:], offset + done


def uncache(file: Entry) -> None:
    """Starts to write the file back, and drops what is written already. Cached pages would hide damage."""
    with open(file.handle, "rb") as opened:
        os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def writing_back(file: Entry) -> Iterator[None]:
    """The storage works during the block, and the host's page cache does not fill up."""
    def write_back() -> None:
        with contextlib.suppress(OSError):
            while not ended.wait(WRITE_BACK_S):
                uncache(file)

    ended = threading.Event()
    (thread := threading.Thread(target=write_back)).start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


@contextlib.contextmanager
def serve(image: Image, writes: bool = False, prefix: Sequence[str] = ()) -> Iterator[Any]:
    """A libnbd handle, or what stands in for it. The block's writes are flushed when it ends."""
    with contextlib.ExitStack() as stack:
        if isinstance(image.file, Entry) and image.is_new and image.format == "raw":
            descriptor = os.open(image.file.handle, os.O_DIRECT | (os.O_RDWR if writes else os.O_RDONLY))
            stack.callback(os.close, descriptor)
            try:
                yield RawFile(descriptor)
                if writes:
                    os.fsync(descriptor)
            except OSError as error:
                if error.errno == errno.ENOSPC:
                    raise full_destination() from error
                raise
            return
        if isinstance(image.file, Entry) and writes and not image.direct:
            stack.enter_context(writing_back(image.file))
        yield stack.enter_context(through_qemu(image, writes, prefix))


@contextlib.contextmanager
def through_qemu(image: Image, writes: bool, prefix: Sequence[str]) -> Iterator[Any]:
    """qemu-nbd has its one client before it starts, and ends when that leaves or dies."""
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
            if error.errno == "ENOSPC":
                raise full_destination() from error
            raise Failure("io", f"cannot copy a disk: {error.string}") from error
        finally:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)
            for descriptor in passed:
                os.close(descriptor)
            if not finished:  # qemu-nbd waits for another client if this one leaves during the handshake.
                server.terminate()
            server.wait()


def full_destination() -> Failure:
    return Failure("nospc", "the destination is full", "free some space")
