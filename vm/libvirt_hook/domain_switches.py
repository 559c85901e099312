# SPDX-License-Identifier: GPL-2.0-or-later
"""Marks the files that the disks of a running libvirt domain leave (launch/stale.py).

A watcher that is late or dead would miss a state of the domain's status file, such as the one between a commit and the
next snapshot. But libvirt attaches each file to the lock manager before a disk switches to it, and detaches it before
an unplugged disk leaves the status. The lock manager then links the status file into the directory NAME.past, and the
marks follow those states in their order.

Another domain may use an unplugged disk at once, and marks that came later would overwrite that domain's. So the lock
manager runs the hook at a detachment, and libvirt waits until the hook has caught up. If that hook has failed, the
disk's files get their marks later, but lose none.
"""
import contextlib
import fcntl
import json
import os
import shutil
from collections.abc import Callable, Container, Iterator
from pathlib import Path
from typing import TextIO
from xml.etree import ElementTree

from launch import owner, stale
from launch.files import find, on_volume
from launch.node import Node

from . import domain

ACTIVE_DOMAINS = Path("/run/libvirt/qemu")


def past_states(name: str) -> Path:
    return ACTIVE_DOMAINS / f"{name}.past"


def remove_past_states(name: str) -> None:
    shutil.rmtree(past_states(name), ignore_errors=True)


def left_files(before: dict[str, str], xml: ElementTree.Element) -> dict[str, str]:
    """The successor of each file that its device no longer uses."""
    return {before[device]: path for device, path in domain.lasting_disks(xml).items()
            if before.get(device, path) != path}


class Switches:
    """written: every file that each device has used, the current one last.
    note: has a copy of that, from which the next watcher or a hook goes on.
    """

    def __init__(self, name: str, note: TextIO, node: Node) -> None:
        self.past, self.note, self.node = past_states(name), note, node
        self.written: dict[str, list[str]] = {}
        self.load()

    def load(self) -> None:
        self.note.seek(0)
        with contextlib.suppress(ValueError):  # The note is new, or its writer was killed.
            self.written = json.load(self.note)

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Keeps the watcher and the hook of a detachment apart."""
        directory = os.open(self.past, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(directory, fcntl.LOCK_EX)
            self.load()
            yield
        finally:
            os.close(directory)

    def begin(self, xml: ElementTree.Element) -> None:
        if not self.past.exists():
            self.written = {device: [path] for device, path in domain.lasting_disks(xml).items()}
            self.store()
            self.past.mkdir(mode=0o700)

    def last_marked(self) -> dict[str, str]:
        return {device: files[-1] for device, files in self.written.items()}

    def store(self) -> None:
        self.note.seek(0)
        self.note.truncate()
        print(json.dumps(self.written), file=self.note, flush=True)

    def record(self, xml: ElementTree.Element, unplugged: Container[str] = ()) -> None:
        current = domain.lasting_disks(xml)
        for device in self.written.keys() - current.keys():
            del self.written[device]  # Another disk may be plugged in under this name.
        for device, path in current.items():
            before = self.written.get(device, [])
            if before[-1:] == [path]:
                continue
            earlier = [other for other in before if other != path]
            new, chain = on_volume(Path(path)), [path, *domain.backing_files(xml, path)]
            old = [file.entry for each in earlier if (file := on_volume(Path(each)))]
            if device in unplugged:
                ours = [entry for entry in old if stale.successor(entry) in (None, *before)]
                stale.mark_replaced(ours, new.entry if new else None, path)
            else:
                stale.record_switch(old, new.entry if new else None, path)
                stale.trust(filter(None, map(find, chain)), xml.findtext("uuid"))
            if new and device not in unplugged:
                new.writes = True
                owner.record_domain(new, xml.findtext("name", ""), xml.findtext("uuid", ""))
            if new and not (before and before[-1] in chain):
                stale.ruin_overlays(new, self.node.resolver)
            self.written[device] = [*earlier, path]
        self.store()

    def catch_up(self, read_present: Callable[[], ElementTree.Element | None]) -> ElementTree.Element | None:
        """Records the past states, and returns the one that follows them. Without that, they wait for the last hook."""
        while True:
            files, present = sorted(self.past.glob("*")), read_present()
            if present is None or not any(self.past.glob("*")):
                return present
            states = [ElementTree.parse(file).findall("domain")[0] for file in files]
            devices = [set(domain.lasting_disks(xml)) for xml in (*states, present)]
            for index, file in enumerate(files):
                plugged = set.intersection(*devices[index:])
                self.record(states[index], unplugged=devices[index] - plugged)
                file.unlink()
