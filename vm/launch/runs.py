# SPDX-License-Identifier: GPL-2.0-or-later
"""Gives each run of a libvirt domain a random id in its live XML, which libvirt stores with the memory (saved.py).

A snapshot or a dump stores the memory and then resumes the guest, so each resume begins a run. No hook can change the
XML, so the id follows a moment later. The log RUN_DIR/vm/NAME.runs has the order of both: the lock manager appends a
disk's path before each resume or attachment, and the watcher appends each id before it sends it to libvirt. No memory
has an id that is still queued in libvirt, so the lock manager does not outdate that one.
"""
import ctypes
import os
import uuid
from collections.abc import Container
from pathlib import Path
from xml.etree import ElementTree

NAMESPACE = "urn:csvfs:run"
METADATA_ELEMENT, AFFECT_LIVE = 2, 1  # libvirt-domain.h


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


class Libvirt:
    """A lasting connection. Its request is queued while the resume is under way, ahead of the user's next command.

    Starting virsh would take as long as that command does.
    """

    def __init__(self, name: str, domain_uuid: str) -> None:
        self.library = ctypes.CDLL("libvirt.so.0")
        self.library.virConnectOpen.restype = self.library.virGetDomain.restype = ctypes.c_void_p
        self.library.virInitialize()
        self.name, self.uuid = os.fsencode(name), uuid.UUID(domain_uuid).bytes
        self.connection, self.domain = ctypes.c_void_p(), ctypes.c_void_p()

    def connect(self) -> bool:
        """virGetDomain is private to libvirt, as its lock interface is. A public lookup would wait for the hook."""
        if self.domain and self.library.virConnectGetLibVersion(self.connection, ctypes.byref(ctypes.c_ulong())):
            self.library.virDomainFree(self.domain)  # libvirtd has been restarted.
            self.domain.value = None
        if not self.domain:
            self.connection.value = self.library.virConnectOpen(b"qemu:///system")
            if self.connection:
                self.domain.value = self.library.virGetDomain(self.connection, self.name, self.uuid, -1)
                self.library.virConnectClose(self.connection)  # The domain holds its own reference.
        return bool(self.domain)

    def set_run(self, run: str) -> bool:
        """This waits up to 30 s for the domain's present job, so a hook must not call it."""
        return not self.library.virDomainSetMetadata(self.domain, METADATA_ELEMENT, f"<run id='{run}'/>".encode(),
                                                     b"csvfs", NAMESPACE.encode(), AFFECT_LIVE)
