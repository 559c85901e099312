# SPDX-License-Identifier: GPL-2.0-or-later
"""The definition of a copy of a VM: other paths, and perhaps another identity."""
import os
import re
import uuid
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from launch.containers import VIEW_SUFFIX
from libvirt_hook.domain import direct_leases
from libvirt_hook.domain_direct import SOCKETS

from .context import Json
from .domains import BOOT_FILES, FILTERS, device_of
from .machine import Part

Changes = dict[tuple[str, str], str]  # by section and key


def new_mac() -> str:
    return "52:54:" + ":".join(f"{byte:02x}" for byte in os.urandom(4))


def identity(sections: Json, name: str) -> Changes:
    """Keys that the definition lacks are not added, because they would change the hardware."""
    changes: Changes = {}
    for section, keys in sections.items():
        values = {"name": name, "uuid": str(uuid.uuid4()), "mac": new_mac(), "serial": os.urandom(10).hex(),
                  "log": f"{name}.log"}
        changes |= {(section, key): values[key] for key in keys if key in values}
    return changes


def paths(parts: list[Part], copied: list[Part], folder: Path, volume: Path) -> Changes:
    """A part that is not copied keeps its place on the volume."""
    changes: Changes = {}
    names = [part.name for part in copied]
    for part in parts:
        section, key = part.place
        changes[section, key] = (part.file_name(folder.name) if part.name in names else
                                 os.path.relpath(volume / part.path, folder))
        if part.kind == "disk":
            changes[section, "format"] = part.format
    return changes


def changed(sections: Json, changes: Changes) -> Json:
    return {section: {**keys, **{key: value for (where, key), value in changes.items() if where == section}}
            for section, keys in sections.items()}


def setting(key: str, value: str) -> str:
    quote = "'" if '"' in value else '"' if re.search(r"[\s#;']", value) else ""
    return f"{key} = {quote}{value}{quote}"


def edited(text: str, changes: Changes) -> str:
    section, lines = "", []
    for line in text.splitlines():
        if header := re.match(r"\s*\[([^]]*)]", line):
            section = " ".join(header[1].lower().split())
        elif (key := re.match(r"(\s*)(\w+)\s*[=:]", line)) and (section, key[2].lower()) in changes:
            line = key[1] + setting(key[2], changes[section, key[2].lower()])
        lines.append(line + "\n")
    return "".join(lines)


def candidates(text: bytes, sections: Json, changes: Changes) -> Iterator[bytes]:
    """First with the administrator's comments. If the parser reads that otherwise, from the values alone."""
    yield os.fsencode(edited(os.fsdecode(text), changes))
    yield os.fsencode("\n".join(f"[{section}]\n" + "".join(setting(*each) + "\n" for each in keys.items())
                                for section, keys in changed(sections, changes).items()))


def move_direct(xml: ElementTree.Element, disk: ElementTree.Element, path: str) -> None:
    """The disk also gets a new socket, because the original may run beside it."""
    source, = disk.findall("source")
    socket = str(SOCKETS / os.urandom(8).hex())
    direct_leases(xml)[source.attrib["path"]].set("path", path)
    for key in xml.findall("devices/lease/key"):
        key.text = socket if key.text == source.attrib["path"] else key.text
    source.set("path", socket)


def domain(text: bytes, parts: list[Part], folder: Path, name: str | None, dropped: list[str]) -> ElementTree.Element:
    """name: for a new identity; dropped: disks to take away. libvirt makes the MAC addresses that the XML lacks."""
    xml = ElementTree.fromstring(text)
    for devices in xml.findall("devices"):
        devices[:] = [each for each in devices if each.tag != "disk" or device_of(each) not in dropped]
    for part in parts:
        path = str(folder / part.file_name(folder.name)) + (VIEW_SUFFIX if part.is_container else "")
        for nvram in xml.findall("os/nvram") if part.kind == "nvram" else ():
            nvram.attrib.pop("type", None)
            nvram[:], nvram.text = [], path
        for nvram in xml.findall("os/nvram") if part.name == "nvram-template" else ():
            nvram.set("template", path)
        for element in xml.findall(BOOT_FILES[part.name]) if part.name in BOOT_FILES else ():
            element.text = path
        for disk in xml.findall(f"devices/disk/target[@dev='{part.place[0]}']/..") if part.kind == "disk" else ():
            if disk.get("type") == "vhostuser":
                move_direct(xml, disk, path)
                continue
            disk.set("type", "file")
            # The backup of a raw disk has the whole file as it is stored.
            filters = [each for each in disk.iterfind("source/*") if each.tag in FILTERS and part.format != "qcow2"]
            disk[:] = [child for child in disk if child.tag not in ("source", "backingStore", "mirror")]
            ElementTree.SubElement(disk, "source", file=path).extend(filters)
    if name:
        for tag, value in ("name", name), ("uuid", str(uuid.uuid4())), ("genid", ""):
            for element in xml.findall(tag):
                element.text = value
        for card in xml.findall("devices/interface"):
            card[:] = [child for child in card if child.tag != "mac"]
        for serial in xml.findall("devices/disk/serial"):
            serial.text = os.urandom(10).hex()
    return xml
