# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm backup list and backup remove."""
import contextlib
import os
import re
from pathlib import Path

from launch.directory import Directory
from launch.errors import LaunchError

from . import archive, damage, machine
from .archive import Backup
from .bases import Bases
from .context import Context, Failure, Json


def describe(context: Context, series: Directory, name: str) -> Json:
    row: Json = {"backup": name, "time": None, "kind": None, "size": None, "state": "damaged"}
    if os.path.lexists(series.inside / name / archive.MERGING):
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


def remove(context: Context, series: Directory, name: str) -> Json:
    """The newest backup goes first, so that those that an interruption leaves are whole."""
    identity, deleted = archive.open_series(series, name), []
    for number in [] if context.request.get("keep-files") else archive.numbers(series):
        archive.refuse_foreign(series.folder(archive.name_of(number)))
    try:
        bases = Bases(machine.find(context))
    except (Failure, LaunchError) as error:
        if getattr(error, "code", "") == "intr":
            raise
        context.warnings.append(f"no checkpoint is deleted: {error}")
    else:
        deleted = bases.by_series().get(identity, (name, []))[1]
        bases.give_up(identity, deleted)
        if not deleted:
            context.warnings.append(f"{bases.vm.name} keeps no checkpoint for these backups")
    removed = [] if context.request.get("keep-files") else [
        each for each in series.names() if re.fullmatch(rf"{archive.NUMBER}(\.part)?", each)]
    if not context.request.get("keep-files"):
        with archive.keeping_readers_out(series):
            for each in sorted(removed, key=lambda each: int(each.partition(".")[0]), reverse=True):
                series.remove(each)
        for each in filter(series.has, (archive.READERS, archive.SERIES, archive.LOCK)):
            series.remove(each)
        with contextlib.suppress(OSError):  # It may be a mount point, or hold other files.
            os.rmdir(series.path)
    return {"vm": name, "removed": sorted(removed), "checkpoints": deleted}


def main(context: Context, given: str) -> Json:
    series = Directory.at(Path(given).absolute())
    if not series.has(archive.SERIES):
        raise Failure("noent", f"{series.path} holds no backups", "give the folder above the numbered ones")
    name = archive.read_json(series, archive.SERIES, set())["vm"]
    if "vm" in context.request:
        return remove(context, series, name)
    with archive.reading_series(series):
        names = map(archive.name_of, archive.numbers(series))
        return {"vm": name, "backups": [describe(context, series, each) for each in names]}
