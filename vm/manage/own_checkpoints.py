# SPDX-License-Identifier: GPL-2.0-or-later
"""The checkpoints that vm backup and vm clone make for their own use. They delete no others.

Each gets a random name, which is recorded before the checkpoint is created. The record is on the folder of the VM's
first disk, because a revert or a chain's checkpoint gives the disk itself another inode.
"""
import os

from launch.headers import XATTR_MADE

from .machine import Machine


class OwnCheckpoints:
    """owner: "backup SERIES" or "clone NAME". The caller holds a lock that keeps other commands of this owner away."""

    def __init__(self, vm: Machine, owner: str = "") -> None:
        self.vm, self.folder, self.value = vm, vm.home, os.fsencode(f"{vm.name}/{owner}")
        self.frozen_ms: float | None = None  # for how long create() has frozen the guest

    def recorded(self) -> list[str]:
        """Without an owner, those of all owners."""
        found = []
        for key in os.listxattr(self.folder.handle):
            value = os.getxattr(self.folder.handle, key) if key.startswith(XATTR_MADE) else b""
            if value == self.value or (self.value.endswith(b"/") and value.startswith(self.value)):
                found.append(key.removeprefix(XATTR_MADE))
        return found

    def create(self, stem: str) -> str:
        name = f"{stem}-{os.urandom(4).hex()}"
        os.setxattr(self.folder.handle, XATTR_MADE + name, self.value)
        self.frozen_ms = self.vm.create_checkpoint(name)["frozen_ms"]
        return name

    def delete(self, keep: str | None = None) -> None:
        names = [name for name in self.recorded() if name != keep]
        existing = self.vm.checkpoints() if names else {}
        for name in names:
            if name in existing:
                self.vm.checkpoint("delete", name)
            os.removexattr(self.folder.handle, XATTR_MADE + name)
