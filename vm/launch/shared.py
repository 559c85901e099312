# SPDX-License-Identifier: GPL-2.0-or-later
"""Disks that several VMs write at once (safety rule H11)."""
import contextlib
import os
import shlex
import stat
from pathlib import Path
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from . import containers, domain, images
from .errors import LaunchError
from .files import Entry, File, on_volume
from .identity import Identity
from .node import Node

if TYPE_CHECKING:  # as in stale.py
    from .definition import Disk

FILL_MAX = 1 << 30  # bytes: libvirt's hook shares a larger disk only if it has no holes, because the start waits
LEASE_SHARED = 2    # include/csv/disk.h


def lease_of(file: File) -> images.ImageState | None:
    """None if the file is not on csvfs."""
    assert file.entry.parent
    return images.ask_image(file.entry.parent, file.path.name, str(file.path.parent))


def check(disk: "Disk", where: str) -> None:
    """The definition and the volume must agree on whether a disk is shared."""
    file, wanted = disk.top.file, disk.shared
    state = lease_of(file)
    if not state or wanted == (state.lease_mode == LEASE_SHARED):
        return
    path = shlex.quote(str((disk.top.container or file).path))
    if wanted:
        raise LaunchError(f"{where}: {file.path.name!a:.200} is not shared; run csvadm vhd share {path}")
    raise LaunchError(f"{where}: {file.path.name!a:.200} is a shared disk; add shared = yes, or run csvadm vhd unshare"
                      f" {path}")


def make_anchor(definition: File, vm: str, who: Identity) -> Entry:
    """An empty file for a VM whose disks are all shared. QEMU holds its lease in place of a private disk's.

    That keeps the VM from starting twice, and gives a migration something to hand over.
    """
    directory, name = definition.entry.parent, f".{vm}.lease"
    assert directory
    with contextlib.suppress(FileExistsError):
        os.mknod(name, stat.S_IFREG | 0o600, dir_fd=directory.descriptor)
    anchor = Entry(directory, name)
    if not stat.S_ISREG(anchor.status.st_mode) or anchor.status.st_size or anchor.status.st_nlink > 1:
        raise LaunchError(f"{anchor.path}: is in the way of the VM's lease; remove it")
    if not os.geteuid() and anchor.status.st_uid != who.uid:
        os.chown(anchor.handle, who.uid, who.gid)
    return anchor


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
        state = file and lease_of(file)
        if file and state and state.lease_mode != LEASE_SHARED and not state.alive:
            behind = node.resolver.ask("container", file.path)["behind"]
            file = on_volume(Path(behind)) if behind else file
            if file and is_quick(file):
                containers.ask(node.csvadm, "share", file.path)
