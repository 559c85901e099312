# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads a libvirt domain's XML. A hook must not call libvirt, so everything comes from libvirt's files."""
import contextlib
import os
from pathlib import Path
from xml.etree import ElementTree

NAME_MAX = 63  # bytes, include/csv/limits.h
POOLS = (Path("/run/libvirt/storage"), Path("/etc/libvirt/storage"))  # the active ones, and the defined ones


def vm_name(name: str, domain: ElementTree.Element) -> str:
    """The name under which csvfs knows the domain. It must match csv_domain_name() in migrate/libvirt/domain.c."""
    fits = not name.startswith(".") and "/" not in name and len(os.fsencode(name)) <= NAME_MAX
    return name if fits else domain.findtext("uuid", "")


def source_path(source: ElementTree.Element) -> str | None:
    """The file or device that a <source> names, also as a volume of a pool."""
    if "volume" not in source.attrib:
        return source.get("file") or source.get("dev")
    for pools in POOLS:
        with contextlib.suppress(FileNotFoundError):
            folder = ElementTree.parse(pools / f"{source.get('pool')}.xml").findtext(".//target/path")
            return folder and os.path.join(folder, source.attrib["volume"])
    return None


def direct_leases(domain: ElementTree.Element) -> dict[str, ElementTree.Element]:
    """The <target> that names each direct disk's image, by the disk's socket."""
    return {lease.findtext("key", ""): target for lease in domain.iterfind("devices/lease[lockspace='csvfs']")
            for target in lease.iterfind("target")}


def disk_path(domain: ElementTree.Element, disk: ElementTree.Element) -> str | None:
    source = disk.find("source")
    if source is None or disk.get("type") != "vhostuser":
        return None if source is None else source_path(source)
    target = direct_leases(domain).get(source.get("path", ""))
    return None if target is None else target.get("path")


def disks(domain: ElementTree.Element, skip: tuple[str, ...] = ("readonly",)) -> dict[str, str]:
    """The paths that the domain writes, by the name of the device. Each medium of a floppy drive counts as a device."""
    found = {}
    for disk in domain.iterfind("devices/disk"):
        path, target = disk_path(domain, disk), disk.find("target")
        if path and all(disk.find(kind) is None for kind in skip):
            found[path if target is None or disk.get("device") == "floppy" else target.get("dev", path)] = path
    nvram = domain.find("os/nvram")
    if nvram is not None:
        source = nvram.find("source")
        if path := nvram.text if source is None else source.get("file"):
            found["nvram"] = path
    return found


def backing_files(domain: ElementTree.Element, path: str) -> list[str]:
    """The files below this one in its chain. Only the XML of a running or saved domain is sure to list them."""
    layers = [layer for layer in domain.iterfind("devices//*[source]") if disk_path(domain, layer) == path]
    return [below for layer in layers for source in layer.iterfind("backingStore//source")
            if (below := source_path(source))]


def shareable_disks(domain: ElementTree.Element) -> list[str]:
    """The paths that the domain wants to write together with other domains."""
    private = disks(domain, ("readonly", "shareable"))
    return [path for device, path in disks(domain).items() if device not in private]


def lasting_disks(domain: ElementTree.Element) -> dict[str, str]:
    """The disks whose writes outlive the domain."""
    return disks(domain, ("readonly", "transient"))
