# SPDX-License-Identifier: GPL-2.0-or-later
"""Records on the files of a libvirt domain that it uses them (launch/owner.py)."""
import contextlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree

from launch import owner
from launch.containers import VIEW_SUFFIX
from launch.errors import LaunchError
from launch.files import File, find
from launch.node import Node

from . import domain

DEFINED_DOMAINS = Path("/etc/libvirt/qemu")


def named_paths(xml: ElementTree.Element) -> dict[str, bool]:
    """Each file that the XML names, and whether it is a qcow2 image."""
    named = {domain.disk_path(xml, layer): layer.find("*[@type='qcow2']") is not None
             for disk in xml.iterfind("devices/disk") for layer in (disk, *disk.iter("backingStore"))}
    others = [*(xml.findtext(f"os/{key}") for key in ("loader", "kernel", "initrd")), domain.disks(xml).get("nvram")]
    return {path: is_qcow2 for path, is_qcow2 in (dict.fromkeys(others, False) | named).items() if path}


def backing_paths(path: str, node: Node) -> Iterator[str]:
    """An overlay on the node's own disk may have its backing file on a volume."""
    seen = {path}
    while (overlay := node.resolver.ask("overlays", path)["overlays"][0]) and (path := overlay["backing"]) not in seen:
        seen.add(path)
        yield path


def record(xml: ElementTree.Element, node: Node, skip: Sequence[str] = (), whole: bool = False) -> list[File]:
    """Returns the files on a volume. Without `whole`, it reads no backing files of an image that has its record.

    skip: files and folders that it must not touch.
    """
    written, found = domain.lasting_disks(xml).values(), []

    def add(path: str) -> bool:
        """False: the file has its record already."""
        if not (file := find(path)):
            return True
        file.writes = path in written
        found.append(file)
        return owner.record_domain(file, xml.findtext("name", ""), xml.findtext("uuid", ""))

    for path, is_qcow2 in named_paths(xml).items():
        if not any(map(Path(path).is_relative_to, skip)) and (add(path) or whole) and is_qcow2:
            for below in backing_paths(path, node):
                add(below)
    return found


def read_definition(path: Path) -> ElementTree.Element | None:
    try:
        return ElementTree.parse(path).getroot()
    except (FileNotFoundError, ElementTree.ParseError):  # libvirt ignores such a file too.
        return None


def record_at_end(name: str, xml: ElementTree.Element, node: Node) -> None:
    """For what the domain has gained since its start. The disks that it wrote have records, and may have moved."""
    with contextlib.suppress(OSError, LaunchError):
        for each in (xml, read_definition(DEFINED_DOMAINS / f"{name}.xml")):
            if each is not None:
                record(each, node, list(domain.lasting_disks(xml).values()))


def record_defined(offline: Sequence[str], node: Node) -> dict[str, str]:
    """For all domains of this node. Returns a domain for each path. offline: the mount points that would block."""
    users = {}
    for xml in map(read_definition, sorted(DEFINED_DOMAINS.glob("*.xml"))):
        if xml is not None:
            for file in record(xml, node, offline, whole=True):
                text = os.fsencode(file.path).decode(errors="replace")
                users[text] = users[text.removesuffix(VIEW_SUFFIX)] = xml.findtext("name", "")
    return users
