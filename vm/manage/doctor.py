# SPDX-License-Identifier: GPL-2.0-or-later
"""For csvadm doctor: the checkpoints of backups that hold space for nothing. It changes nothing."""
import contextlib
import shlex
import signal
import time
from collections.abc import Iterator

from launch.errors import LaunchError

from . import ages, archive, destination
from .bases import Base, Bases
from .context import Context, Failure, Json, as_failure
from .machine import Machine
from .roster import ByDisks, Roster

SERIES_MAX = 3  # of one VM. With more, it probably gets a new folder each night.
IDLE_DAYS = 100
LIMIT_S = 60  # A backup's storage may hang.


def why_unused(vm: Machine, base: Base, newer: int) -> str | None:
    """newer: the number of the VM's series that have a later backup."""
    folder = base.folder()
    if base.vm != vm.name and not (folder and (folder.path.parent / destination.SHARED).exists()):
        return f"it served the backups of {base.vm}"
    if base.is_absent():
        return base.absence
    if base.record.get("checkpoint") not in base.checkpoints:
        return None
    with contextlib.suppress(Failure, IndexError):
        if folder and archive.Backup(folder, archive.names(folder)[-1]).manifest["checkpoint"] not in base.checkpoints:
            return f"the last backup in {folder.path} has another checkpoint"
    if newer >= SERIES_MAX or time.time() - ages.seconds(base.record["time"]) > IDLE_DAYS * 86400:
        return f"{base.record['folder']} has had no backup since {base.record['time']}"
    return None


def deletion(vm: Machine, checkpoint: str, *disks: str) -> str:
    name = str(vm.loaded.source.path) if vm.loaded and not disks else vm.name
    return "csvadm vm checkpoint delete " + shlex.join([*disks, *["--"] * name.startswith("-"), name, checkpoint])


def examine(vm: Machine) -> Iterator[Json]:
    bases, own = Bases(vm), {held.entry.path for held in vm.held}
    disks = vm.disk_options() if isinstance(vm, ByDisks) else []
    for newer, base in enumerate(bases.all()):
        for name in base.checkpoints if (why := why_unused(vm, base, newer)) else ():
            yield {"message": f"the checkpoint {name} of {vm.name} holds space, but {why}",
                   "fix": f"if you need no further incremental backup there, run {deletion(vm, name, *disks)}"}
        for disk, file in bases.files(base.record):
            if disk not in own:
                yield {"message": f"{file.path} holds space for the backups of a disk that has left {vm.name}",
                       "fix": "run " + (deletion(vm, base.record["checkpoint"], f"--disk={disk}") if disk.exists() else
                                        shlex.join(["rm", str(file.path)]))}


def main(context: Context, _: str) -> Json:
    """A VM that cannot be read now is left out."""
    signal.alarm(LIMIT_S)
    findings: list[Json] = []
    for member in Roster(context).members:
        try:
            if member.definition or member.uuid:
                findings += examine(member.load(context))
        except (Failure, LaunchError, OSError) as error:
            as_failure(error).pass_interrupt()
    context.warnings.clear()
    return {"findings": findings}
