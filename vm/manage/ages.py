# SPDX-License-Identifier: GPL-2.0-or-later
"""The time of each VM's last good backup, in a file of this node. csvadm metrics reads it, as it may touch no volume.

The file is a list of {vm, definition, time, scheduled}. A domain has an empty definition. The time is Unix time, 0 for
no backup, and null if this node cannot tell. scheduled: vm backup --all has found the VM.
"""
import calendar
import contextlib
import fcntl
import json
import os
import time
from collections.abc import Iterator

from hyperv.cli import printable
from launch.directory import Directory

from . import archive
from .context import Context, Json
from .machine import Machine

FILE = "backups.json"  # tools/csvadm/watch/prometheus.c
Key = tuple[str, str]


def seconds(text: str) -> int:
    return calendar.timegm(time.strptime(text, archive.TIME)) if text else 0


@contextlib.contextmanager
def editing(context: Context) -> Iterator[dict[Key, Json]]:
    """A failure costs no backup."""
    path, rows = context.node.drained.with_name(FILE), {}
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
            lock = os.open(path.parent, os.O_RDONLY)
            stack.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX)
            rows = {(row["vm"], row["definition"]): row for row in json.loads(path.read_bytes())}
        yield rows
        listed = [row | {"vm": vm, "definition": definition} for (vm, definition), row in rows.items()]
        try:
            with Directory.at(path.parent).storing(FILE) as file:
                os.fchmod(file.fileno(), 0o644)  # for the read-only group
                file.write(json.dumps(printable(listed)).encode())
        except FileNotFoundError:  # csvfs is not installed.
            pass
        except OSError as error:
            context.warnings.append(f"the metrics of backups stay old, because {path} is not written: {error.strerror}")


def note(vm: Machine, when: str) -> None:
    """when: empty if the VM has no backup left."""
    key = vm.name, str(vm.loaded.source.path) if vm.loaded else ""
    with editing(vm.context) as rows:
        scheduled = rows.pop(key, {}).get("scheduled", False)
        if when or scheduled:
            rows[key] = {"time": seconds(when), "scheduled": scheduled}


def schedule(context: Context, times: dict[Key, str | None], complete: bool) -> None:
    """complete: all volumes could be read, so any other VM is gone."""
    with editing(context) as rows:
        for key in rows.keys() - times.keys() if complete else ():
            del rows[key]
        for key, when in times.items():
            rows[key] = {"time": rows.get(key, {}).get("time") if when is None else seconds(when), "scheduled": True}
