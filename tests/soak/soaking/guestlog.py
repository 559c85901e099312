# SPDX-License-Identifier: GPL-2.0-or-later
"""What one guest says on its serial port. tests/demo/guest/exerciser.c describes the lines."""
import re
import time
from pathlib import Path

from vm.seriallog import SerialLog

from . import require

NUMBERED = re.compile(r"([RF]) (\d+)( \d+)?")


class GuestLog(SerialLog):
    """All nodes append to this log, so two guests that run at once disturb the order of its rounds.

    round, flushed  the last round that was acknowledged, and the last that was flushed
    state           off, booted (it waits for FROM), running, or done
    """

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.round = self.flushed = 0
        self.state = "off"

    def read(self) -> None:
        """Consumes the lines that have arrived. Raises SoakFailed if one is bad."""
        count = len(self.lines)
        for _, line in self.lines[:count]:
            self.consume(line)
        del self.lines[:count]

    def consume(self, line: str) -> None:
        name, found = self.path.stem, NUMBERED.fullmatch(line)
        require(not line.startswith("E "), f"{name} reports after round {self.round}: {line[2:]}")
        require("Kernel panic" not in line, f"{name} has crashed after round {self.round}: {line}")
        if line == "HELLO":
            require(self.state == "off", f"{name} runs twice or was restarted, although its node is alive")
            self.state, self.round = "booted", self.flushed
        elif line in ("READY", "DONE"):
            self.state = "running" if line == "READY" else "done"
        elif found and found[1] == "F":
            self.flushed = max(self.flushed, int(found[2]))  # a power cut may have cut the number short
        elif found and self.state != "off":
            require(int(found[2]) > self.round, f"{name} runs twice: round {found[2]} follows round {self.round}")
            self.round = int(found[2])

    def silence_s(self) -> float:
        return (time.monotonic_ns() - self.records[-1].host_ns) / 1e9

    def take_pause(self) -> float:
        """The longest time between two rounds since the last call, in ms."""
        count = len(self.records)
        times = [record.host_ns for record in self.records[:count]]
        del self.records[:max(count - 1, 0)]
        return max((after - before for before, after in zip(times, times[1:])), default=0) / 1e6
