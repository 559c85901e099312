# SPDX-License-Identifier: GPL-2.0-or-later
"""Records on the files of a libvirt domain that it uses them (launch/owner.py)."""
import contextlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree

from launch import owner
from launch.containers import VIEW_SUFFIX
from launch.files import find
from launch.node import Node

from . import domain

DEFINED_DOMAINS = Path("/etc/libvirt/qemu")


def named_paths(xml: ElementTree.Element) -> dict[str, bool]:
    """Each file that the XML names, and whether it is a qcow2 image."""
    named = {domain.disk_path(xml, layer): layer.find("*[@type='qcow2']") is not None
             for disk in xml.iterfind("devices/disk") for layer in (disk, *disk.iter("backingStore"))}
    others = [*(xml.findtext(f"os/{key}") for key in ("loader", "kernel", "initrd")), domain.disks(xml).get("nvram")]
    return {path: is_qcow2 for path, is_qcow2 in (dict.fromkeys(others, False) | named).items() if path}


def record_file(xml: ElementTree.Element, path: str) -> bool:
    """False: the file may lie on a volume, but has no record."""
    if not (file := find(path)):
        return os.path.exists(path)
    file.writes = path in domain.lasting_disks(xml).values()
    return owner.record_domain(file, xml.findtext("name", ""), xml.findtext("uuid", ""))


def record(xml: ElementTree.Element, skip: Sequence[str] = ()) -> None:
    """For the hook. It reads no image, because the XML of a domain that has started lists the backing files."""
    with contextlib.suppress(OSError):
        for path in named_paths(xml).keys() - skip:
            record_file(xml, path)


def is_below(path: str, folders: Sequence[str]) -> bool:
    return any(map(Path(path).is_relative_to, folders))


def used_paths(xml: ElementTree.Element, offline: Sequence[str], node: Node) -> Iterator[str]:
    """With the backing files. Unlike stale.chain(), this follows an overlay on the node's own disk too."""
    for path, is_qcow2 in named_paths(xml).items():
        seen = set()
        while path not in seen:
            seen.add(path)
            yield path
            if is_qcow2 and not is_below(path, offline):
                overlay = node.resolver.ask("overlays", path)["overlays"][0]
                path = overlay["backing"] if overlay else path


def read_definitions() -> list[bytes]:
    texts = []
    for path in sorted(DEFINED_DOMAINS.glob("*.xml")):
        with contextlib.suppress(FileNotFoundError):
            texts.append(path.read_bytes())
    return texts


def parse(texts: list[bytes]) -> Iterator[ElementTree.Element]:
    for text in texts:
        with contextlib.suppress(ElementTree.ParseError):  # libvirt ignores such a file too.
            yield ElementTree.fromstring(text)


def record_defined(offline: Sequence[str], node: Node) -> dict[str, dict[str, str]]:
    """For all domains of this node. Returns a domain for each path, and again for those that have no record.

    offline: the mount points that would block.
    It repeats itself after a change of the definitions, because systemd ignores one while csvfs-domains.service runs.
    """
    files, unrecorded, done = {}, {}, set()
    rows: dict[Path, list[dict[str, str]]] = {}
    while pending := [text for text in read_definitions() if text not in done]:
        done.update(pending)
        for xml in parse(pending):
            for path in used_paths(xml, offline, node):
                name = os.fsencode(path.removesuffix(VIEW_SUFFIX)).decode(errors="replace")
                files[name] = xml.findtext("name", "")
                if is_below(path, offline) or not record_file(xml, path):
                    unrecorded[name] = files[name]
                elif (file := find(name)) and (inside := os.path.relpath(file.path, file.root)).isprintable():
                    rows.setdefault(file.root, []).append({"name": files[name], "file": inside})
        for root, of_volume in rows.items():
            owner.list_users(root, of_volume)
        rows.clear()
    return {"files": files, "unrecorded": unrecorded}
