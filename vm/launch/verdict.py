# SPDX-License-Identifier: GPL-2.0-or-later
"""Decides which file a disk is now, and whether saved memory may run on it. Nothing here does I/O.

stale.py and libvirt's hook find the facts. docs/internals/HANDOFF.md explains both tables.
"""
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

ANY_RUN = ""  # in a record: the administrator has accepted the disk


class Asker(Enum):
    LAUNCHER = auto()
    LIBVIRT = auto()
    LIBVIRT_IN_USE = auto()  # A VM writes the file now, so the domain may arrive by a migration.


class State(Enum):
    """Why a file may be out of date."""
    REVERTING = auto()        # It belongs to a snapshot, and the revert to that has not added its overlays.
    ON_REFUSED = auto()       # It is an empty overlay of a file that this domain was refused.
    REPLACED = auto()         # The guest went on in another file.
    MAY_BE_REPLACED = auto()  # The VM ended while a block job was ready to switch.
    GIVEN_UP = auto()         # The file that replaced it has been removed, or is an empty overlay of it.
    IN_SNAPSHOT = auto()      # The same, but libvirt has the disk in another file with data.
    OVERLAID = auto()         # An overlay with data was written later.
    RUINED = auto()           # It or an overlay below it has lost its backing file's content.


REFUSED_BY = {
    State.REVERTING: {Asker.LIBVIRT, Asker.LIBVIRT_IN_USE},
    State.ON_REFUSED: {Asker.LIBVIRT, Asker.LIBVIRT_IN_USE},
    State.REPLACED: {Asker.LAUNCHER, Asker.LIBVIRT},
    State.MAY_BE_REPLACED: {Asker.LAUNCHER, Asker.LIBVIRT},
    State.GIVEN_UP: {Asker.LAUNCHER},  # libvirt's users undo a snapshot in this way.
    State.IN_SNAPSHOT: {Asker.LIBVIRT},
    State.OVERLAID: {Asker.LAUNCHER, Asker.LIBVIRT},
    State.RUINED: {Asker.LAUNCHER, Asker.LIBVIRT},
}


@dataclass
class Finding:
    """newer: the file that the disk is now, or "" if that is not known; overlay: the one that is ruined."""
    state: State
    newer: str
    overlay: str = ""


def judge(findings: Iterable[Finding], asker: Asker) -> Finding | None:
    """The first finding for which the asker refuses the file. The later ones are not asked for."""
    return next((found for found in findings if asker in REFUSED_BY[found.state]), None)


class Memory(Enum):
    """Only the first two let the memory run."""
    FITS = auto()
    UNKNOWN = auto()          # An older release may have saved it, and its runs leave no record.
    SAVE_MISSED = auto()      # This VM had the disk last, but no record says how that run ended.
    DISK_CHANGED = auto()     # Another writer or run has had the disk, or it is another file or device now.
    BACKING_CHANGED = auto()


@dataclass
class Saved:
    """Saved memory, and one of its disks as it is now.

    run: the memory's id; may_be_older: it has none, and the domain has no direct disk;
    epochs: those of the disk's lease in which that run can have ended; held_last: the lease names this VM;
    backing: the state of each backing file.
    """
    run: str | None
    may_be_older: bool
    device: str | None
    epochs: list[int]
    held_last: bool
    backing: dict[str, list[int]]

    def changed_backing(self, record: dict[str, Any]) -> list[str]:
        return [path for path, state in self.backing.items() if record.get("backing", {}).get(path, state) != state]


def judge_memory(saved: Saved, record: dict[str, Any]) -> Memory:
    """record: what the disk's last recorded run has left on it, or {}."""
    recorded = record.get("epoch") in saved.epochs
    if saved.may_be_older and (not record or (not recorded and saved.held_last)):
        return Memory.UNKNOWN
    if not recorded:
        return Memory.SAVE_MISSED if saved.held_last else Memory.DISK_CHANGED
    same_run = saved.may_be_older or record.get("run") in (saved.run, ANY_RUN)
    if not same_run or record.get("device") not in (None, saved.device):
        return Memory.DISK_CHANGED
    return Memory.BACKING_CHANGED if saved.changed_backing(record) else Memory.FITS
