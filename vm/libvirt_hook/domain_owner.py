# SPDX-License-Identifier: GPL-2.0-or-later
"""Records on the files of a libvirt domain that it uses them (launch/owner.py)."""
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree

from launch import owner, stale
from launch.containers import VIEW_SUFFIX
from launch.errors import LaunchError
from launch.files import File, find
from launch.node import Node

from . import domain

DEFINED_DOMAINS = Path("/etc/libvirt/qemu")


def named_files(xml: ElementTree.Element, offline: Sequence[str]) -> Iterator[tuple[File, bool]]:
    """Each file on a volume that the XML names, and whether it is a qcow2 image."""
    written = domain.lasting_disks(xml).values()
    named = [(domain.disk_path(xml, layer), layer.find("*[@type='qcow2']") is not None)
             for disk in xml.iterfind("devices/disk") for layer in (disk, *disk.iter("backingStore"))]
    named += [(path, False) for path in (*(xml.findtext(f"os/{key}") for key in ("loader", "kernel", "initrd")),
                                         domain.disks(xml).get("nvram"))]
    for path, is_qcow2 in named:
        if path and not any(map(Path(path).is_relative_to, offline)) and (file := find(path)):
            file.writes = path in written
            yield file, is_qcow2


def record(xml: ElementTree.Element, node: Node, offline: Sequence[str] = (), whole: bool = False) -> list[File]:
    """Returns the files. Without `whole`, it reads no backing files of an image that has its record.

    offline: the mount points of volumes that would block.
    """
    name, uuid, found = xml.findtext("name", ""), xml.findtext("uuid", ""), []
    for file, is_qcow2 in named_files(xml, offline):
        found.append(file)
        if (owner.record_domain(file, name, uuid) or whole) and is_qcow2:
            for layer, _ in list(stale.chain(file, node.resolver))[1:]:
                owner.record_domain(layer, name, uuid)
                found.append(layer)
    return found


def record_defined(offline: Sequence[str], node: Node) -> dict[str, str]:
    """For the domains of this node that have not started since they were defined. Returns a domain for each path."""
    users = {}
    for path in sorted(DEFINED_DOMAINS.glob("*.xml")):
        try:
            xml = ElementTree.parse(path).getroot()
        except (FileNotFoundError, ElementTree.ParseError):  # libvirt ignores such a file too.
            continue
        except OSError as error:
            raise LaunchError(f"cannot read {str(path)!a}: {error.strerror}") from None
        for file in record(xml, node, offline, whole=True):
            text = os.fsencode(file.path).decode(errors="replace")
            users[text] = users[text.removesuffix(VIEW_SUFFIX)] = xml.findtext("name", "")
    return users
