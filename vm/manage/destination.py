# SPDX-License-Identifier: GPL-2.0-or-later
"""The folder of vm backup --all, which the nodes share. It has a series NAME-ID for each VM, and the folder .csvfs.

The nodes' runs of one night form a round, in which each VM gets one backup. A node begins a new round if it has taken
part in the last one, or if that is old. The round's record says which nodes have finished, and which VMs they have had.
"""
import contextlib
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path

from launch.directory import Directory

from . import archive
from .context import Failure, Json

SHARED, ROUND = ".csvfs", "round.json"
JOIN_S = 4 * 3600  # A node that starts later than this after the first one begins a round of its own.
NAME_BYTES = 200


def series_name(vm: str, identity: str) -> str:
    """A domain's name can have any character."""
    return re.sub(r"^[.-]|[^\w.-]", "_", vm, flags=re.ASCII)[:NAME_BYTES] + f"-{identity}"


class Destination:
    def __init__(self, path: Path, node: str) -> None:
        if not path.is_dir():
            raise Failure("noent", f"the folder {path} does not exist", "mount the backups' storage, or create it")
        self.folder, self.node = Directory.at(path), node
        if not self.folder.has(SHARED) and not os.path.ismount(os.path.realpath(path)):
            raise Failure("noent", f"nothing is mounted on {path}, and it has no folder {SHARED}",
                          f"mount the backups' storage; if this is the right place, create the folder {SHARED} in it")
        self.shared = self.make(SHARED)
        with self.round() as state:
            if node in state["nodes"] or not abs(time.time() - state["began"]) < JOIN_S:
                state.update(began=time.time(), nodes={}, vms={})
            state["nodes"][node] = "running"
            self.began = state["began"]

    def make(self, name: str) -> Directory:
        with contextlib.suppress(FileExistsError), self.folder.naming(name):
            os.mkdir(name, dir_fd=self.folder.descriptor)
        return Directory(self.folder.follow(name))

    @contextlib.contextmanager
    def lock(self, name: str, wait: bool = True) -> Iterator[None]:
        """Without `wait`, it raises BlockingIOError if another run has the lock."""
        with contextlib.suppress(FileExistsError):
            self.shared.create(f"{name}.lock").close()
        with open(self.shared.file(f"{name}.lock").handle, "r+b") as file:
            archive.take_lock(file, self.shared.path, wait)
            yield

    @contextlib.contextmanager
    def round(self) -> Iterator[Json]:
        """Locks the record, and stores what the block has changed. If the record is lost, VMs get a second backup.

        began: Unix time; nodes: running or finished, by name; vms: {vm, manager, state, node, backup}, by ID.
        """
        with self.lock("round"):
            state: Json = {"began": 0, "nodes": {}, "vms": {}}
            try:
                state = archive.read_json(self.shared, ROUND, set())
            except Failure as failure:
                if failure.code != "damaged":
                    raise
            before = archive.checksum(state)
            yield state
            if archive.checksum(state) != before:
                archive.write_json(self.shared, ROUND, state)

    def series_of(self, vm: str, identity: str) -> Path:
        """The caller holds the lock of this ID. The series of a renamed VM still has the old name."""
        wanted = series_name(vm, identity)
        found = [name for name in self.folder.names() if name.endswith(f"-{identity}")]
        if len(found) > 1 and wanted not in found:
            raise Failure("inval", f"both {found[0]} and {found[1]} in {self.folder.path} have the ID of {vm}",
                          "move the one away that is a copy")
        return self.make(found[0] if len(found) == 1 else wanted).path
