# SPDX-License-Identifier: GPL-2.0-or-later
"""The records of the processes that serve a VM's direct disks (vm/direct). lib/vm/helpers.c reads them too.

Each process has a file in RUN_DIR/vm/NAME.direct, and holds its flock for as long as it lives. The first line has
the pid, the number of the process's descriptor of the image, and the disk's name for messages. A second line says why
the disk has stopped, or could not be flushed. A third has the marks below, and "passes" if the disk can go on when
the cause is removed.
"""
import contextlib
import fcntl
import os
import select
import time
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from .node import Node

END_S = 10.0  # how long the end of a VM waits for a process whose volume does not answer
FLUSHED = "flushed"  # The disk was flushed and usable when QEMU ended.
PAUSE, PAUSED = "pause", "paused"  # The guest is to be paused for the problem, or its rings have stopped since.
VERSION = ".2"  # It ends a record's name, except in release 0.3.0, whose process gives no memory back.


@dataclass
class Helper:
    """process: a pidfd, or None if the process has ended."""
    disk: str
    process: int | None

    def has_ended(self, within_s: float = 0) -> bool:
        return self.process is None or bool(select.select([self.process], [], [], within_s)[0])


def create_record(vm: str, node: Node) -> IO[str]:
    """The process must inherit this file, which is locked and still empty."""
    node.run_file(vm, "direct").mkdir(exist_ok=True)
    record = (node.run_file(vm, "direct") / (os.urandom(8).hex() + VERSION)).open("x+")
    fcntl.flock(record, fcntl.LOCK_EX)
    return record


def is_locked(record: Path) -> bool:
    with record.open() as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def open_process(pid: int, record: Path) -> int | None:
    """The lock is checked last, because it proves that the pid has not been reused."""
    if not is_locked(record):  # The pid may now be that of a thread, which pidfd_open refuses.
        return None
    with contextlib.suppress(ProcessLookupError):
        process = os.pidfd_open(pid)
        if is_locked(record):
            return process
        os.close(process)
    return None


def of(vm: str, node: Node) -> list[Helper]:
    found = []
    for record in node.run_file(vm, "direct").glob("*"):
        if line := record.read_text().partition("\n")[0]:
            pid, _, disk = line.split(" ", 2)
            found.append(Helper(disk, open_process(int(pid), record)))
    return found


def descriptors(helpers: list[Helper]) -> list[int]:
    """Each becomes readable when its process ends."""
    return [helper.process for helper in helpers if helper.process is not None]


def take_ended(helpers: list[Helper]) -> list[str]:
    """Removes the processes that have ended from the list, and returns their disks."""
    ended = [helper for helper in helpers if helper.has_ended()]
    helpers[:] = [helper for helper in helpers if helper not in ended]
    for process in descriptors(ended):
        os.close(process)
    return [helper.disk for helper in ended]


def await_end(vm: str, node: Node) -> None:
    deadline, helpers = time.monotonic() + END_S, of(vm, node)
    for helper in helpers:
        helper.has_ended(max(deadline - time.monotonic(), 0))
    take_ended(helpers)


def marks(vm: str, node: Node) -> list[list[str]]:
    """Of each disk."""
    return [" ".join(record.read_text().split("\n")[2:]).split() for record in node.run_file(vm, "direct").glob("*")]


def flushed(vm: str, node: Node) -> list[bool]:
    """For each disk that a QEMU had before it ended: whether it is known to have all of its guest's writes."""
    await_end(vm, node)
    return [each == [FLUSHED] for each in marks(vm, node)]


def finish(vm: str, node: Node) -> None:
    """Waits for the processes of a QEMU that has ended, because they keep its disks open. Removes their records."""
    await_end(vm, node)
    for record in node.run_file(vm, "direct").glob("*"):
        record.unlink()
