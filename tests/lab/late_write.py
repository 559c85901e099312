# SPDX-License-Identifier: GPL-2.0-or-later
"""The storage holds a write while its path breaks. The writer then overwrites the block, which must stay so (F3)."""
import subprocess
import time
from collections.abc import Callable

from bed.multipath import MultipathLab
from harness import HarnessError
from harness.node import Node

PUT = ('for text; do printf %-4096s $text | dd of="$0" bs=4k iflag=fullblock oflag=direct conv=notrunc,fsync'
       " status=none || exit; done")
AFTER_RESET_S = 7  # less than fence_wait, which is all that csvfs promises on LIO
LONGEST_S = 30  # for tgt, whose reset waits for the write
WAIT_S = 300


class LateWrite:
    def __init__(self, lab: MultipathLab, node: Node, path: str) -> None:
        self.lab, self.node, self.path = lab, node, path
        self.writer: subprocess.Popen | None = None
        node.run(["sh", "-c", PUT, path, "FIRST"])

    def resets(self) -> int | None:
        try:
            return self.lab.target.resets()
        except HarnessError:  # The target restarts, and has lost the write.
            return None

    def strike(self, fault: Callable[[], None], heir: Node, has_died: Callable[[], bool]) -> bool:
        """If the node dies, `heir` overwrites the block. Returns whether the storage has held the write."""
        with self.lab.target.hold_write() as slow:
            self.writer = own = self.node.popen(["sh", "-c", PUT, self.path, "SLOW", "NEWER"])
            self.lab.wait_until("the storage to hold the write",
                                lambda: slow.held.exists() or own.poll() is not None or has_died(), WAIT_S)
            held, before = slow.held.exists(), self.resets()
            if held:
                fault()
            end = time.monotonic() + LONGEST_S
            while slow.held.exists() and time.monotonic() < end:
                if has_died() and self.writer is own:
                    self.inherit(heir)
                if self.writer.poll() == 0:
                    break
                if self.resets() != before:
                    end = min(end, time.monotonic() + AFTER_RESET_S)
                time.sleep(0.5)
        return held

    def inherit(self, heir: Node) -> None:
        """The open fails until the dead node's lease is recovered."""
        assert self.writer
        self.writer.kill()
        self.writer.wait()
        self.node = heir
        self.writer = heir.popen(["sh", "-c", 'until sh -c "$1" "$0" NEWER 2>/dev/null; do sleep 0.5; done', self.path,
                                  PUT])

    def verify(self, reader: Node) -> None:
        assert self.writer and self.writer.wait(WAIT_S) == 0, f"a write to {self.path} has failed"
        found = reader.run(["dd", f"if={self.path}", "bs=4k", "count=1", "iflag=direct", "status=none"]).stdout.strip()
        assert found == "NEWER", f"NEWER was written and synced, but {self.path} has {found}"
