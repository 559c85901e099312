# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks the VHD and VHDX disks of a libvirt domain that is about to start."""
import shlex
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from . import containers, domain, stale
from .containers import Container
from .errors import LaunchError
from .files import File, on_volume
from .node import Node
from .resolver import check


def raw_disks(xml: ElementTree.Element) -> Iterator[tuple[File, bool]]:
    """The files on a volume that QEMU's raw driver gets, and whether the guest can write each."""
    for disk in xml.iterfind("devices/disk"):
        source, driver = disk.find("source"), disk.find("driver")
        path = None if source is None else domain.source_path(source)
        if not path or (driver is not None and driver.get("type", "raw") != "raw"):
            continue
        try:
            file = on_volume(Path(path))
        except OSError:
            continue  # libvirt reports it
        if file:
            yield file, disk.find("readonly") is None and disk.find("transient") is None


def check_plain(file: File, node: Node) -> None:
    """A guest that gets a container as a raw disk destroys it. A disk that is in use arrives by a migration."""
    answer = node.resolver.ask("container", file.path)
    if not answer["may_be_container"]:
        return
    container = Container.of(check(answer)["container"])
    if not container:
        stale.mark_raw(file, True)
    elif container.size and not container.is_fixed_vhd and not container.in_use:
        raise LaunchError(f"{str(file.path)!a} is a {container.kind}, which the guest would destroy as a raw disk."
                          f" Append @raw to the disk's source file")


def check_formats(xml: ElementTree.Element, node: Node) -> None:
    """Before libvirt touches the files."""
    for file, writes in raw_disks(xml):
        if writes:
            check_plain(file, node)


def qemu_user(xml: ElementTree.Element) -> tuple[int, int] | None:
    """libvirt writes "+UID:+GID" into the XML of a starting domain, unless the administrator has set a label."""
    label = xml.findtext("seclabel[@model='dac']/label", "")
    uid, _, gid = label.replace("+", "").partition(":")
    return (int(uid), int(gid)) if uid.isdecimal() and gid.isdecimal() else None


def check_parents(container: Container, uid: int, gid: int, node: Node) -> None:
    for parent in container.parents:
        found = on_volume(Path(parent))
        allowed, who = node.resolver.allows("read", found.path, found.root, uid, gid) if found else (True, "")
        if not allowed:
            raise LaunchError(f"QEMU runs as {who}, who may not read {parent!a}, a parent of"
                              f" {container.path.name!a}. Run setfacl -m u:{uid}:r {shlex.quote(parent)},"
                              f" and let that user enter the directories above")


def check_views(xml: ElementTree.Element, node: Node) -> None:
    """libvirt gives the container to QEMU's user, but knows nothing of its parents and children."""
    who = qemu_user(xml)
    for file, writes in raw_disks(xml):
        answer = node.resolver.ask("container", file.path) if file.path.name.endswith(containers.VIEW_SUFFIX) else {}
        if not answer.get("behind"):
            continue
        container = Container.of(check(answer)["container"])
        assert container
        if writes and not container.in_use and (child := containers.newest_child(container.path, node.csvadm)):
            raise LaunchError(f"writing {str(container.path)!a} would ruin the disks that depend on it. Use the newest"
                              f" of them instead, {child + containers.VIEW_SUFFIX!a}")
        if who:
            check_parents(container, *who, node)
