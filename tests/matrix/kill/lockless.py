# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM of Proxmox VE on the victim, whose destination has been started. It stands in for columns.Prepared."""
import contextlib
import tempfile
from pathlib import Path

from harness.errors import HarnessError
from harness.wait import wait_until
from proxmox import Storage, Vm, last_handoff
from vm import paths
from vm.seriallog import SerialLog


class Migration:
    def __init__(self, scene):
        paths.build_all()
        self.scene, self.stack, seconds = scene, contextlib.ExitStack(), scene.bed.seconds
        folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory(dir=paths.ROOT / "build")))
        self.storage = Storage(scene.victim, scene.place, folder)
        self.log = self.stack.enter_context(SerialLog(folder / "serial.log"))
        self.source, self.target = (Vm(node, self.storage, self.log, scoped=False)
                                    for node in (scene.victim, scene.others[0]))
        self.destination = self.target.node
        self.source.start()
        self.log.wait_records(10, seconds)
        self.target.start(incoming=True)

    def check_records(self, node):
        if lost := self.storage.lost(node, self.log):
            raise HarnessError(f"the guest's records {lost} are lost")

    def is_kept(self, node):
        """The source is dead."""
        if last_handoff(node)["outcome"] != "kept":
            return False
        self.check_records(node)
        return True

    def waiter_wrote(self):
        return self.destination not in self.scene.killed and self.target.status() == "running"

    def commit(self):
        """The source lives: (outcome, whether the destination could write)."""
        self.source.send_to(self.target)
        self.source.migration_end()
        wait_until("the guest to arrive", lambda: self.target.status() == "paused", self.scene.bed.seconds)
        self.target.ask("cont")
        self.log.wait_records(10, self.scene.bed.seconds)
        return last_handoff(self.destination)["outcome"], True

    def finish(self):
        self.source.end()
        self.target.end()
        self.check_records(self.destination)

    def close(self):
        with self.stack:
            self.source.end()
            self.target.end()
