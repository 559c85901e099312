# SPDX-License-Identifier: GPL-2.0-or-later
"""Disks that several VMs write at once (safety rule H11)."""
import contextlib
import os
import shlex
import stat
from typing import TYPE_CHECKING

from . import images
from .errors import LaunchError
from .files import Entry, File
from .headers import LEASE_SHARED
from .identity import Identity

if TYPE_CHECKING:  # as in stale.py
    from .definition import Disk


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
