# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks the VHD and VHDX disks of a libvirt domain that is about to start."""
import os
import shlex
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from launch import containers, shared, stale
from launch.containers import Container
from launch.errors import LaunchError
from launch.files import File, find, on_volume
from launch.headers import LEASE_SHARED
from launch.node import Node
from launch.resolver import check

from . import domain

FILL_MAX = 1 << 30  # bytes: a larger disk is shared only if it has no holes, because the start waits
LISTED_CHILDREN = 5


def disks(xml: ElementTree.Element) -> Iterator[tuple[File, str, bool]]:
    """The domain's files on a volume, with QEMU's driver for each, and whether the guest can write it."""
    for disk in xml.iterfind("devices/disk"):
        path, driver = domain.disk_path(xml, disk), disk.find("driver")
        if file := find(path):
            yield (file, "raw" if driver is None else driver.get("type", "raw"),
                   disk.find("readonly") is None and disk.find("transient") is None)


def check_no_children(container: Container, node: Node) -> None:
    """csvfs would refuse QEMU's open, but cannot say why. A disk that is in use arrives by a migration."""
    children = [] if container.in_use else containers.last_children(container.path, node.csvadm)
    views = ", ".join(ascii(child + containers.VIEW_SUFFIX) for child in children[:LISTED_CHILDREN])
    if children:
        raise LaunchError(f"writing {str(container.path)!a} would ruin the disks that depend on it. Use the"
                          + (f" newest of them instead, {views}" if len(children) == 1 else
                             f" one that the VM ran on instead. Their {len(children)} branches end in {views}"))


def check_plain(file: File, driver: str, writes: bool, node: Node) -> None:
    """For a file that QEMU opens by its own name. A guest that gets a container as a raw disk destroys it."""
    answer = node.resolver.ask("container", file.path)
    if not answer["may_be_container"]:
        return
    container = Container.of((check(answer) if writes and driver == "raw" else answer).get("container"))
    if not container:
        if writes and driver == "raw":
            stale.mark_raw(file, True)
        return
    if driver != "raw" and container.kind.startswith("differencing"):
        raise LaunchError(f"{str(file.path)!a} is a {container.kind}, and QEMU's {driver} driver reads zeros in place"
                          f" of its parent. Append @raw to the disk's source file, and set the driver's type to raw")
    if writes and driver == "raw" and container.size and not container.is_fixed_vhd and not container.in_use:
        raise LaunchError(f"{str(file.path)!a} is a {container.kind}, which the guest would destroy as a raw disk."
                          f" Append @raw to the disk's source file")
    if writes:
        check_no_children(container, node)


def check_formats(xml: ElementTree.Element, node: Node) -> None:
    """Before libvirt touches the files."""
    for file, driver, writes in disks(xml):
        if driver in ("vpc", "vhd", "vhdx") or (driver == "raw" and writes):
            check_plain(file, driver, writes, node)


def check_plugged(file: File, node: Node) -> None:
    """libvirt does not name the driver of a hot-plugged disk. It has one for VHD, but none for VHDX."""
    is_raw = file.path.suffix.lower() in (".vhdx", ".avhdx")
    check_plain(file, "raw" if is_raw else "vpc", is_raw, node)


def qemu_user(xml: ElementTree.Element) -> tuple[int, int] | None:
    """libvirt writes "+UID:+GID" into the XML of a starting domain, unless the administrator has set a label."""
    label = xml.findtext("seclabel[@model='dac']/label", "")
    uid, _, gid = label.replace("+", "").partition(":")
    return (int(uid), int(gid)) if uid.isdecimal() and gid.isdecimal() else None


def check_parents(container: Container, uid: int, gid: int, node: Node) -> None:
    for parent in container.parents:
        found = on_volume(Path(parent))
        if not found:
            continue
        kept = found.path.parent == found.root / containers.KEPT_FOLDER  # Then only its own permissions count.
        allowed, who = node.resolver.allows("read", found.path, found.path if kept else found.root, uid, gid)
        if not allowed:
            raise LaunchError(f"QEMU runs as {who}, who may not read {parent!a}, a parent of"
                              f" {container.path.name!a}. Run setfacl -m u:{uid}:r {shlex.quote(parent)},"
                              f" and let that user enter the directories above")


def behind_view(path: Path, node: Node, must_be_sound: bool) -> Container | None:
    """The container that the path is a view of. None: it is no view."""
    answer = node.resolver.ask("container", path) if path.name.endswith(containers.VIEW_SUFFIX) else {}
    if not answer.get("behind"):
        return None
    return Container.of((check(answer) if must_be_sound else answer)["container"])


def check_views(xml: ElementTree.Element, node: Node) -> None:
    """libvirt gives the container to QEMU's user, but knows nothing of its parents and children."""
    who = qemu_user(xml)
    for file, _, writes in disks(xml):
        container = behind_view(file.path, node, must_be_sound=True)
        if not container:
            continue
        if writes:
            check_no_children(container, node)
        if who:
            check_parents(container, *who, node)


def is_quick(file: File) -> bool:
    """Whether little has to be filled."""
    size = file.entry.status.st_size
    with open(file.entry.handle, "rb", buffering=0) as image:
        return size <= FILL_MAX or image.seek(0, os.SEEK_HOLE) == size


def share_for_domain(xml: ElementTree.Element, node: Node) -> None:
    """Shares the <shareable/> disks of a starting domain.

    A disk that stays private still serves one domain, and the lock manager tells the second one what to run.
    """
    for path in domain.shareable_disks(xml):
        try:
            file = on_volume(Path(path))
        except OSError:
            continue  # libvirt reports it
        state = file and shared.lease_of(file)
        if file and state and state.lease_mode != LEASE_SHARED and not state.alive:
            behind = node.resolver.ask("container", file.path)["behind"]
            file = on_volume(Path(behind)) if behind else file
            if file and is_quick(file):
                containers.ask(node.csvadm, "share", file.path)
