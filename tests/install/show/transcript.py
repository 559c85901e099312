# SPDX-License-Identifier: GPL-2.0-or-later
"""What was typed on the nodes, what they answered, and what was checked."""
import re
import threading
import time
from pathlib import Path

from harness import HarnessError

_ESCAPE = re.compile(r"\x1b(\[[0-9;?]*[A-Za-z]|[78])")


def as_shown(output: str) -> str:
    """What stays on a terminal of a program's output: a progress line overwrites itself."""
    lines = _ESCAPE.sub("", output).split("\n")
    return "\n".join(line.rstrip("\r").rpartition("\r")[2].rstrip() for line in lines).rstrip()


class Transcript:
    """Appends to a file and prints the same."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock = threading.Lock()

    def write(self, text: str) -> None:
        with self._lock, self.path.open("a", encoding="utf-8") as file:
            print(text, file=file)
            print(text, flush=True)

    def command(self, node: str, command: str, output: str, began: float) -> None:
        lines = [f"root@{node}:~# {command}", as_shown(output), f"[{time.monotonic() - began:.0f} s]"]
        self.write("\n".join(filter(None, lines)))

    def check(self, claim: str, holds: object, evidence: object = "") -> None:
        """Records a claim that holds, or ends the run."""
        if not holds:
            raise HarnessError(f"not true: {claim}\n{evidence}")
        self.write(f"ok: {claim}")
