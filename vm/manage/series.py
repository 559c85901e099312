# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm backup list and backup remove."""
import contextlib
import os
import re
from pathlib import Path

from launch.directory import Directory
from launch.errors import LaunchError

from . import ages, archive, damage, machine
from .archive import Backup
from .bases import Bases
from .context import Context, Failure, Json, as_failure
from .roster import Roster


def describe(context: Context, series: Directory, name: str) -> Json:
    row: Json = {"backup": name, "time": None, "kind": None, "size": None, "state": "damaged"}
    if archive.is_merging(series, name):
        return row | {"state": "merging"}
    try:
        backup = Backup(series, name)
    except Failure as failure:
        context.warnings.append(str(failure))
        return row
    full = {len(disk["chain"]) == 1 for disk in backup.manifest["disks"].values()}
    return row | {"time": backup.manifest["time"], "kind": "full" if all(full) else "incremental",
                  "size": sum(backup.folder.find(each).status.st_blocks * 512 for each in backup.folder.names()),
                  "state": "damaged" if damage.is_known(backup) else "ready"}


def free_checkpoints(context: Context, identity: str, name: str) -> list[str]:
    """Several VMs may have the name. Only one with records of this series loses anything."""
    deleted = []
    try:
        vms = [machine.find(context)] if "vm" in context.request else [
            member.load(context) for member in Roster(context).members if member.name == name]
        for bases in map(Bases, vms):
            for base in (base for base in bases.all() if base.series == identity):
                bases.give_up(base)
                deleted += base.checkpoints
            ages.note(bases.vm, bases.last_time())
        if not deleted:
            context.warnings.append(f"no VM named {vms[0].name if vms else name} keeps a checkpoint for these backups")
    except (Failure, LaunchError) as error:
        as_failure(error).pass_interrupt()
        context.warnings.append(f"no checkpoint is deleted: {error}")
    return deleted


def remove(context: Context, series: Directory, name: str) -> Json:
    identity = archive.open_series(series, name)
    if context.request.get("keep-files"):
        return {"vm": name, "removed": [], "checkpoints": free_checkpoints(context, identity, name)}
    folders = sorted((each for each in series.names() if re.fullmatch(rf"{archive.NUMBER}(\.part)?", each)),
                     key=lambda each: int(each.partition(".")[0]))
    for each in folders:
        archive.refuse_foreign(series.folder(each))
    with archive.keeping_readers_out(series):
        deleted = free_checkpoints(context, identity, name)
        for each in reversed(folders):  # so that those that an interruption leaves are whole
            series.remove(each)
    for each in archive.READERS, archive.SERIES, archive.LOCK:
        series.remove(each)
    with contextlib.suppress(OSError):  # It may be a mount point, or hold other files.
        os.rmdir(series.path)
    return {"vm": name, "removed": folders, "checkpoints": deleted}


def main(context: Context, given: str) -> Json:
    series = Directory.at(Path(given).absolute())
    if not series.has(archive.SERIES):
        raise Failure("noent", f"{series.path} holds no backups", "give the folder above the numbered ones")
    name = archive.read_json(series, archive.SERIES, set())["vm"]
    if "remove" in context.request:
        return remove(context, series, name)
    with archive.reading_series(series):
        names = map(archive.name_of, archive.numbers(series))
        return {"vm": name, "backups": [describe(context, series, each) for each in names]}
