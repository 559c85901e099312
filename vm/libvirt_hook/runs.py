# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives each run of a libvirt domain a random id in its live XML, which libvirt stores with the memory (saved.py).

A snapshot or a dump stores the memory and then resumes the guest, so each resume begins a run. No hook can change the
XML, so the id follows a moment later. The log RUN_DIR/vm/NAME.runs has the order of both: the lock manager appends a
disk's path before each resume or attachment, and the watcher appends each id before it sends it to libvirt. No memory
has an id that is still queued in libvirt, so the lock manager does not outdate that one.

libvirt's workers do not promise to keep the queue's order. A save that overtakes the id has that of the previous run,
and is refused like that run's memory. To prevent this, the lock manager would have to block libvirtd's event loop.
"""
import fcntl
import os
import threading
import uuid
from collections.abc import Container
from pathlib import Path
from xml.etree import ElementTree

from . import libvirt_rpc

NAMESPACE = "urn:csvfs:run"


def run_of(xml: ElementTree.Element) -> str | None:
    run = xml.find(f"metadata/{{{NAMESPACE}}}run")
    return None if run is None else run.get("id")


class Log:
    """It keeps the file open, because the domain's next start makes a new one. Each entry ends with a zero byte."""

    def __init__(self, path: Path) -> None:
        self.descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)

    def entries(self) -> list[str]:
        return os.fsdecode(os.pread(self.descriptor, os.fstat(self.descriptor).st_size, 0)).split("\0")[:-1]

    def begin_run(self) -> str:
        run = uuid.uuid4().hex
        os.write(self.descriptor, f"{run}\0".encode())
        return run

    def end_run(self) -> None:
        os.write(self.descriptor, b"/\0")

    def current(self) -> str | None:
        """The last id, unless the guest has been resumed since."""
        return next((entry for entry in self.entries()[-1:] if "/" not in entry), None)

    def lasted_until(self, run: str, attached: Container[str]) -> bool:
        """Whether that run still went on when libvirt attached one of these files."""
        entries = self.entries()
        return run in entries and all(entry in attached for entry in entries[entries.index(run) + 1:][:1])


def name_run(libvirt: libvirt_rpc.Connection, xml: ElementTree.Element, log: Log, queued: threading.Event) -> str:
    """Returns the new id once libvirt has set it.

    A resume waits for the log's lock, so the request is in libvirt's queue ahead of the user's next command.
    """
    fcntl.flock(log.descriptor, fcntl.LOCK_EX)
    try:
        run = log.begin_run()
        libvirt.queue_metadata(xml.findtext("name", ""), uuid.UUID(xml.findtext("uuid")), f"<run id='{run}'/>",
                               NAMESPACE)
        fcntl.flock(log.descriptor, fcntl.LOCK_UN)
        queued.set()
        libvirt.wait(libvirt_rpc.SET_METADATA)
    except OSError:
        log.end_run()  # libvirt may have taken the id without storing it in the status file.
        raise
    finally:
        fcntl.flock(log.descriptor, fcntl.LOCK_UN)
    return run
