# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks the VHD and VHDX disks of a libvirt domain that is about to start."""
import dataclasses
import shlex
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from . import containers, domain, rights, stale
from .errors import LaunchError
from .files import File


def raw_disks(xml: ElementTree.Element) -> Iterator[tuple[File, bool]]:
    """The files on a volume that QEMU's raw driver gets, and whether the guest can write each."""
    for disk in xml.iterfind("devices/disk"):
        source, driver = disk.find("source"), disk.find("driver")
        path = None if source is None else domain.source_path(source)
        if not path or (driver is not None and driver.get("type", "raw") != "raw"):
            continue
        try:
            file = stale.on_volume(Path(path))
        except OSError:
            continue  # libvirt reports it
        if file:
            yield file, disk.find("readonly") is None and disk.find("transient") is None


def check_plain(file: File, csvadm: Path) -> None:
    """A guest that gets a container as a raw disk destroys it. A disk that is in use arrives by a migration."""
    if not containers.has_suffix(file.path) or containers.is_marked_raw(file):
        return
    container = containers.examine(file, csvadm)
    if not container:
        stale.mark_raw(file, True)
    elif container.size and not container.is_fixed_vhd and not container.in_use:
        raise LaunchError(f"{str(file.path)!a} is a {container.kind}, which the guest would destroy as a raw disk."
                          f" Append @raw to the disk's source file")


def check_formats(xml: ElementTree.Element, csvadm: Path) -> None:
    """Before libvirt touches the files."""
    for file, writes in raw_disks(xml):
        if writes and not containers.behind(file):
            check_plain(file, csvadm)


def qemu_user(xml: ElementTree.Element) -> rights.User | None:
    """libvirt writes "+UID:+GID" into the XML of a starting domain, unless the administrator has set a label."""
    label = xml.findtext("seclabel[@model='dac']/label", "")
    uid, _, gid = label.replace("+", "").partition(":")
    if not (uid.isdecimal() and gid.isdecimal()):
        return None
    user = rights.user(int(uid))
    return user if user == rights.ROOT else dataclasses.replace(user, groups=(*user.groups, int(gid)))


def check_views(xml: ElementTree.Element, csvadm: Path) -> None:
    """libvirt gives the container to QEMU's user, but knows nothing of its parents and children."""
    who = qemu_user(xml)
    for file, writes in raw_disks(xml):
        viewed = containers.behind(file)
        if not viewed:
            continue
        container = containers.require(viewed, csvadm, "disk")
        containers.check_chain(container, csvadm, "disk")
        if writes and not container.in_use and (child := containers.newest_child(viewed, csvadm)):
            raise LaunchError(f"writing {str(viewed.path)!a} would ruin the disks that depend on it. Use the newest of"
                              f" them instead, {child + containers.VIEW_SUFFIX!a}")
        for parent in container.parents:
            found = stale.on_volume(parent)
            if who and who != rights.ROOT and found and not found.allows(who):
                raise LaunchError(f"QEMU runs as {who.name}, who may not read {str(parent)!a}, a parent of"
                                  f" {viewed.path.name!a}. Run setfacl -m u:{who.uid}:r {shlex.quote(str(parent))},"
                                  f" and let that user enter the directories above")
