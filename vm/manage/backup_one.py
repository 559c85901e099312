# SPDX-License-Identifier: GPL-2.0-or-later
"""One VM of vm backup --all. It has a process of its own, because a backup keeps its locks until its process ends."""
import os
from pathlib import Path

from launch.directory import Directory

from . import archive, backup, destination
from .bases import Bases
from .context import Context, Json
from .machine import Machine
from .roster import Member


def follow_rename(vm: Machine, series: Directory, wanted: Path) -> None:
    """Gives the checkpoint, the series and its folder the VM's present name. A second run finishes that."""
    about = archive.read_json(series, archive.SERIES, set()) if series.has(archive.SERIES) else None
    if about and about["vm"] != vm.name:
        with archive.lock_series(series):
            Bases(vm).rename(about["series"])
            archive.write_json(series, archive.SERIES, about | {"vm": vm.name})
    if series.path != wanted:
        os.rename(series.path, wanted)


def main(context: Context, given: str) -> Json:
    vm, series = Member(**context.request["vm"]).load(context), Directory.at(Path(given))
    wanted = series.path.with_name(destination.series_name(vm.name, context.request["identity"]))
    follow_rename(vm, series, wanted)
    return backup.back_up(context, vm, wanted)
