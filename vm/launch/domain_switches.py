# SPDX-License-Identifier: GPL-2.0-or-later
"""Marks the files that the disks of a running libvirt domain leave (stale.py).

A watcher that is late or dead would miss a state of the domain's status file, such as the one between a commit and the
next snapshot. But libvirt attaches each file to the lock manager before a disk switches to it, and detaches it before
an unplugged disk leaves the status. The lock manager then links the status file into the directory NAME.past, and the
marks follow those states in their order.
"""
import contextlib
import json
import shutil
from pathlib import Path
from typing import TextIO
from xml.etree import ElementTree

from . import domain, stale
from .files import find, on_volume
from .node import Node

ACTIVE_DOMAINS = Path("/run/libvirt/qemu")
UNMARKED = ""  # ends a device's list of files while the marks still lack its last switch


def past_states(name: str) -> Path:
    return ACTIVE_DOMAINS / f"{name}.past"


def remove_past_states(name: str) -> None:
    shutil.rmtree(past_states(name), ignore_errors=True)


def left_files(before: dict[str, str], xml: ElementTree.Element) -> dict[str, str]:
    """The successor of each file that its device no longer uses."""
    return {before[device]: path for device, path in domain.lasting_disks(xml).items()
            if before.get(device, path) != path}


def mark_unplugged(files: list[str]) -> None:
    """For a disk whose last switch is unmarked. Another domain may have used it since, so no mark is removed."""
    *old, new = (on_volume(Path(each)) for each in files)
    own_marks = {None, *files}
    if not stale.is_removed(files[-1]):
        stale.mark_replaced([file.entry for file in old if file and stale.successor(file.entry) in own_marks],
                            new.entry if new else None, files[-1])


class Switches:
    """written: every file that each device has used, the current one last.
    note: has a copy of that, from which the next watcher or the domain's last hook goes on.
    """

    def __init__(self, name: str, note: TextIO, node: Node) -> None:
        self.past, self.note, self.node = past_states(name), note, node
        self.written: dict[str, list[str]] = {}
        note.seek(0)
        with contextlib.suppress(ValueError):  # The note is new, or its writer was killed.
            self.written = json.load(note)

    def begin(self, xml: ElementTree.Element) -> None:
        if not self.past.exists():
            self.written = {device: [path] for device, path in domain.lasting_disks(xml).items()}
            self.store()
            self.past.mkdir(mode=0o700)

    def last_marked(self) -> dict[str, str]:
        """Each device's file, or the one before it while that switch is unmarked."""
        return {device: files[-3:][0] if files[-1] == UNMARKED else files[-1] for device, files in self.written.items()}

    def store(self) -> None:
        self.note.seek(0)
        self.note.truncate()
        print(json.dumps(self.written), file=self.note, flush=True)

    def record(self, xml: ElementTree.Element, past: bool = False) -> None:
        """A past state does not make a file the current one, because another domain may have replaced it since."""
        current = domain.lasting_disks(xml)
        for device in self.written.keys() - current.keys():
            if self.written[device][-1] == UNMARKED:
                mark_unplugged(self.written[device][:-1])
            del self.written[device]  # Another disk may be plugged in under this name.
        for device, path in current.items():
            if self.written.get(device, [])[-1:] == [path]:
                continue
            before = [each for each in self.written.get(device, []) if each != UNMARKED]
            earlier = [other for other in before if other != path]
            new, chain = on_volume(Path(path)), [path, *domain.backing_files(xml, path)]
            if not past:
                old = [file.entry for each in earlier if (file := on_volume(Path(each)))]
                stale.record_switch(old, new.entry if new else None, path)
                stale.trust(filter(None, map(find, chain)), xml.findtext("uuid"))
            if new and before and before[-1] not in chain:
                stale.ruin_overlays(new, self.node.resolver)
            self.written[device] = [*earlier, path, UNMARKED] if past else [*earlier, path]
        self.store()

    def catch_up(self) -> bool:
        """Returns whether there were past states. They may be newer than a status that the caller has read before."""
        states = sorted(self.past.glob("*"))
        for state in states:
            for xml in ElementTree.parse(state).iterfind("domain"):
                self.record(xml, past=True)
            state.unlink()
        return bool(states)
