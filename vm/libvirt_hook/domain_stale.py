# SPDX-License-Identifier: GPL-2.0-or-later
"""Refuses to start a libvirt domain whose XML describes an earlier state of a disk (launch/stale.py)."""
import itertools
import shlex
from collections.abc import Iterator
from xml.etree import ElementTree

from launch import stale
from launch.errors import LaunchError
from launch.files import File, find
from launch.headers import XATTR_REFUSED, XATTR_REPLACED
from launch.node import Node
from launch.resolver import Resolver
from launch.verdict import Asker, Finding, State, judge

from . import domain, domain_disks
from .domain_revert import Snapshots


def refused_below(top: File, uuid: str, resolver: Resolver) -> str | None:
    """A snapshot of a refused definition only adds empty overlays. Returns the newer file of that refusal."""
    above = []
    for (upper, holds_data), (lower, _) in itertools.pairwise(stale.chain(top, resolver)):
        if holds_data or "accepted" in stale.read_attribute(upper.entry, XATTR_REFUSED):
            break
        above.append(upper.entry.inode)
        name = stale.refusals(lower).get(uuid)
        newer = find(name)  # A later revert removes it.
        if newer and newer.entry.inode not in above:
            return name
    return None


def newest_of(names: list[str], uuid: str, resolver: Resolver) -> str | None:
    """The first of these files, or of their successors, that still exists."""
    for name in names:
        file = find(name)
        newest = (file and (stale.successor(file.entry) or refused_below(file, uuid, resolver))) or name
        if not stale.is_removed(newest):
            return newest
    return None


def findings(file: File, listed: list[str], uuid: str, search: stale.Search) -> Iterator[Finding]:
    """listed: where libvirt has the disk. A revert removes the successor, and the disk goes on in another branch."""
    mark, resolver = stale.read_attribute(file.entry, XATTR_REPLACED), search.resolver
    if left := mark["by"] if "revert" in mark else refused_below(file, uuid, resolver):
        yield Finding(State.REVERTING if "revert" in mark else State.ON_REFUSED,
                      newest_of([left, *listed], uuid, resolver) or left)
    for found in stale.findings(file, resolver, search):
        if found.state is State.OVERLAID:
            found.newer = newest_of([found.newer], uuid, resolver) or found.newer
        yield found
        if found.state is State.GIVEN_UP and (newest := newest_of(listed, uuid, resolver)) \
                and not stale.is_given_up(newest, file, resolver):
            yield Finding(State.IN_SNAPSHOT, newest)


def is_excused(found: Finding, file: File, node: Node) -> bool:
    return not judge([found], Asker.LIBVIRT_IN_USE) and stale.is_leased(file.path, node.csvadm)


def later_writes(file: File, listed: list[str], uuid: str, node: Node, search: stale.Search) -> str | None:
    """The file that has them, or UNKNOWN. This also updates the file's attributes."""
    mark = stale.read_attribute(file.entry, XATTR_REPLACED)
    found = judge(findings(file, listed, uuid, search), Asker.LIBVIRT)
    if not found and mark:
        stale.write_attribute(file.entry, XATTR_REPLACED, None)
    if not found or is_excused(found, file, node):
        return None
    if found.state not in (State.REVERTING, State.ON_REFUSED):  # Those come from a record of a refusal.
        stale.record_refusal(file, uuid, found.newer)
    return found.newer


def has_wrong_chain(layer: ElementTree.Element, top: File, backing: File, uuid: str, resolver: Resolver) -> bool:
    """A <backingStore> may name a copy of the backing file, but not another state of the same disk."""
    if layer.find("*[@type='qcow2']") is None:  # A guest can write any header into a raw disk.
        names = [stale.successor(backing.entry),
                 *(stale.refusals(lower).get(uuid) for lower, _ in stale.chain(backing, resolver))]
        return any(newer and newer.entry.inode == top.entry.inode for newer in map(find, names))
    source = layer.find("backingStore/source")
    if source is None:
        return layer.find("backingStore") is not None
    named = find(domain.source_path(source))
    if not named or named.entry.inode == backing.entry.inode:
        return False
    for upper, lower in ((backing, named), (named, backing)):
        end, holds_data = stale.descend(str(upper.path), lower.entry, resolver)
        if end is None:
            return holds_data
    return bool(stale.read_attribute(named.entry, XATTR_REPLACED))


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
            if file and backing and has_wrong_chain(layer, file, backing, xml.findtext("uuid", ""), node.resolver) \
                    and not stale.is_leased(top.path, node.csvadm):
                raise LaunchError(f"{str(file.path)!a} is an overlay of {str(backing.path)!a}, but the domain's XML"
                                  f" says otherwise, so the guest would read wrong data. Set the disk's driver type to"
                                  f" qcow2, and remove its <backingStore>")


def check_ruined(xml: ElementTree.Element, path: str, top: File, node: Node) -> list[File]:
    """Returns the files of the chain, as far as the XML does not name copies of them."""
    named = {file.entry.inode for name in domain.backing_files(xml, path) if (file := find(name))}
    layers = list(itertools.takewhile(lambda layer: not named or layer[0] is top or layer[0].entry.inode in named,
                                      stale.chain(top, node.resolver)))
    found = judge(stale.ruined_overlays(layers, node.resolver), Asker.LIBVIRT)
    if found and not is_excused(found, top, node):
        raise LaunchError(f"{found.overlay!a} is out of date and no longer fits its backing file, which a commit,"
                          f" a hot-plug or --accept-disk has made the disk again."
                          f" Unless this domain is a clone, set its disk to"
                          f" {found.newer!a} and its format, without a <backingStore>. To start anyway, on mixed data"
                          f" if the backing file has changed, run csv-vm-launch --accept-disk {shlex.quote(path)}")
    return [layer for layer, _ in layers]


def refusal(device: str, path: str, newer: str, snapshots: Snapshots) -> LaunchError:
    owner = "it belongs to a snapshot, and " if snapshots.later_files(device, path) else ""
    advice = (f"If a revert has failed, repeat it, or run virsh define {shlex.quote(str(snapshots.definition))} to"
              f" return to the newest files. ") if owner and snapshots.defined.get(device) == newer else ""
    return LaunchError(f"{path!a} is out of date: {owner}later writes went to "
                       f"{ascii(newer) if newer else 'the target of a block job'}. Set the domain's disk to that"
                       f" file and its format, without a <backingStore>. {advice}To start from the older one anyway,"
                       f" which lacks those writes and ruins any overlays,"
                       f" run csv-vm-launch --accept-disk {shlex.quote(path)}")


def check(xml: ElementTree.Element, snapshots: Snapshots, bases: list[str], node: Node) -> None:
    """bases: the files of a revert, which will get overlays. saved.py checks their chains.

    All disks get their attributes before the first is refused.
    """
    uuid, refusals, layers = xml.findtext("uuid", ""), [], []
    disks = [(device, path, file) for device, path in domain.lasting_disks(xml).items() if (file := find(path))]
    search = stale.Search(node.resolver, (file for _, path, file in disks if path not in bases))
    for device, path, file in disks:
        listed = snapshots.later_files(device, path)
        if path not in bases:
            if (newer := later_writes(file, listed, uuid, node, search)) is not None:
                refusals.append(refusal(device, path, newer, snapshots))
        elif (newer := newest_of(listed, uuid, node.resolver)) and newer != path \
                and not stale.is_leased(file.path, node.csvadm):
            stale.write_attribute(file.entry, XATTR_REPLACED, {"by": newer, "revert": True})
            stale.record_refusal(file, uuid, newer)
    qcow2 = {file.path for file, driver, _ in domain_disks.disks(xml) if driver == "qcow2"}
    for _, path, file in disks:
        stale.check_backing(file.path, node.resolver)
        if path not in bases:
            layers += check_ruined(xml, path, file, node) if file.path in qcow2 else [file]
    if refusals:
        raise refusals[0]
    check_chains(xml, node)
    stale.trust(layers, uuid)


def check_plugged(xml: ElementTree.Element, path: str, file: File, snapshots: Snapshots, node: Node) -> None:
    """libvirt does not say whether a hot-plugged disk is transient, so clones alone do not refuse their template."""
    stale.check_backing(file.path, node.resolver)
    check_ruined(xml, path, file, node)
    search = stale.Search(node.resolver)
    if stale.read_attribute(file.entry, XATTR_REPLACED) \
            and (newer := later_writes(file, [], xml.findtext("uuid", ""), node, search)) is not None:
        raise refusal("", path, newer, snapshots)
