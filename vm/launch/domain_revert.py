# SPDX-License-Identifier: GPL-2.0-or-later
"""Recognises the start of a libvirt domain that reverts to an external snapshot with memory.

libvirt starts QEMU on the snapshot's files, which are out of date (stale.py), and adds new overlays before the guest
runs. It tells the hook nothing of that, but it has opened the memory file that its record of the snapshot names.
"""
import contextlib
import os
from pathlib import Path
from xml.etree import ElementTree

from . import domain

SNAPSHOTS = Path("/var/lib/libvirt/qemu/snapshot")


def is_open_in_libvirt(path: str) -> bool:
    """This compares names, because stat(2) of libvirt's other files could wait for a volume that does not answer."""
    name = os.path.realpath(path)
    for link in Path(f"/proc/{os.getppid()}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(link) == name:
                return True
    return False


def gets_overlay(name: str, path: str) -> bool:
    for record in (SNAPSHOTS / name).glob("*.xml"):
        with contextlib.suppress(OSError, ElementTree.ParseError):
            snapshot = ElementTree.parse(record)
            memory, xml = snapshot.find("memory[@file]"), snapshot.find("domain")
            if memory is None or xml is None:
                continue
            files = domain.disks(xml)
            bases = [files.get(disk.get("name", "")) for disk in snapshot.iterfind("disks/disk[@snapshot='external']")]
            if path in bases and is_open_in_libvirt(memory.attrib["file"]):
                return True
    return False
