# SPDX-License-Identifier: GPL-2.0-or-later
"""Refuses to start a libvirt domain whose XML describes an earlier state of a disk (stale.py)."""
import shlex
from xml.etree import ElementTree

from . import domain, stale
from .domain_revert import Snapshots
from .errors import LaunchError
from .files import File, find
from .node import Node
from .resolver import Resolver


def newest_of(names: list[str], resolver: Resolver) -> str | None:
    """The first of these files, or of their successors, that still exists."""
    for name in names:
        file = find(name)
        newest = (file and stale.successor(stale.failed_revert(file, resolver) or file.entry)) or name
        if not stale.is_removed(newest):
            return newest
    return None


def is_given_up(name: str, older: File, resolver: Resolver) -> bool:
    """Whether a successor has been removed, or emptied by qemu-img commit. Both make the older file current again."""
    end, holds_data = stale.descend(name, older, resolver)
    return not holds_data and (end is None or stale.is_removed(end))


def later_writes(file: File, listed: list[str], node: Node) -> str | None:
    """The file that has them, or UNKNOWN. If there is none, this removes the file's mark.

    listed: where libvirt has the disk. A revert removes the successor, and the disk goes on in another branch.
    """
    if reverted := stale.failed_revert(file, node.resolver):
        left = stale.successor(reverted)
        return newest_of([left or "", *listed], node.resolver) or left
    newer = marked = stale.successor(file.entry)
    if marked is not None and is_given_up(marked, file, node.resolver):
        newest = newest_of(listed, node.resolver)
        newer = newest if newest and not is_given_up(newest, file, node.resolver) else None
    if newer is None:
        newer = next((str(overlay.path) for overlay in stale.newer_overlays(file, node.resolver)), None)
    if newer is None and marked is not None:
        stale.write_attribute(file.entry, stale.MARK, None)
    return None if newer is None or stale.is_leased(file.path, node.csvadm) else newer


def has_wrong_chain(layer: ElementTree.Element, top: File, backing: File, resolver: Resolver) -> bool:
    """A <backingStore> may name a copy of the backing file, but not another state of the same disk."""
    if layer.find("*[@type='qcow2']") is None:  # A guest can write any header into a raw disk.
        newer = find(stale.successor(backing.entry))
        return bool(newer and newer.entry.inode == top.entry.inode)
    source = layer.find("backingStore/source")
    if source is None:
        return layer.find("backingStore") is not None
    named = find(domain.source_path(source))
    if not named or named.entry.inode == backing.entry.inode:
        return False
    for upper, lower in ((backing, named), (named, backing)):
        end, holds_data = stale.descend(str(upper.path), lower, resolver)
        if end is None:
            return holds_data
    return bool(stale.read_attribute(named.entry, stale.MARK))


def check_chains(xml: ElementTree.Element, node: Node) -> None:
    """libvirt prefers the XML's format and backing files to the image's, also if only the source has been updated."""
    for disk in xml.iterfind("devices/disk"):
        top = find(domain.disk_path(xml, disk))
        if not top or disk.find("readonly") is not None:
            continue
        for layer in (disk, *disk.iter("backingStore")):
            file = find(domain.disk_path(xml, layer))
            overlay = node.resolver.ask("overlays", file.path)["overlays"][0] if file else None
            backing = find(overlay["backing"]) if overlay else None
            if file and backing and has_wrong_chain(layer, file, backing, node.resolver) \
                    and not stale.is_leased(top.path, node.csvadm):
                raise LaunchError(f"{str(file.path)!a} is an overlay of {str(backing.path)!a}, but the domain's XML"
                                  f" says otherwise, so the guest would read wrong data. Set the disk's driver type to"
                                  f" qcow2, and remove its <backingStore>")


def check(xml: ElementTree.Element, snapshots: Snapshots, bases: list[str], node: Node) -> None:
    """bases: the files of a revert, which will get overlays. They are marked before anything can fail."""
    disks = [(device, path, file) for device, path in domain.lasting_disks(xml).items() if (file := find(path))]
    for device, path, file in disks:
        newest = newest_of(snapshots.later_files(device, path), node.resolver) if path in bases else None
        if newest and newest != path:
            stale.mark_reverted(file, newest, node)
    for device, path, file in disks:
        stale.check_backing(file.path, node.resolver)
        listed = snapshots.later_files(device, path)
        if path in bases or (newer := later_writes(file, listed, node)) is None:
            continue
        owner = "it belongs to a snapshot, and " if listed else ""
        advice = (f"If a revert has failed, repeat it, or run virsh define {shlex.quote(str(snapshots.definition))} to"
                  f" return to the newest files. ") if listed and snapshots.defined.get(device) == newer else ""
        raise LaunchError(f"{path!a} is out of date: {owner}later writes went to "
                          f"{ascii(newer) if newer else 'the target of a block job'}. Set the domain's disk to that"
                          f" file and its format, without a <backingStore>. {advice}To start from the older one anyway,"
                          f" run csv-vm-launch --accept-disk {shlex.quote(path)}")
    check_chains(xml, node)
