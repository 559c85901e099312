# SPDX-License-Identifier: GPL-2.0-or-later
"""One VM of the crowd. It runs the slow variant of the one-sector guest (tests/demo/vm/bootsector.S)."""
import tempfile
from pathlib import Path

import containers
from commands import adm
from harness.node import Node
from vm import bootsector
from vm.seriallog import RECORD, SerialLog

from . import require

POLL_S = 1
# The format, and whether the disk is direct. Five kinds meet every node and every volume.
DISKS = (("raw", False), ("raw", True), ("vhdx", False), ("raw", True), ("vhdx", True))


class SlowLog(SerialLog):
    """All nodes append to this log. boots: the numbers that each boot has acknowledged."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, POLL_S)
        self.boots: list[list[int]] = []
        self.allowed_boots = 1
        self.first_ns = 0  # when the last boot acknowledged its first record

    def read(self) -> None:
        """Consumes the lines that have arrived. Raises SoakFailed if one is bad."""
        name, count = self.path.stem, len(self.lines)
        for when, line in self.lines[:count]:
            require(not line.startswith("E "), f"{name} reports: {line[2:]}")
            if line == "BOOT 0":
                self.boots.append([])
                require(len(self.boots) <= self.allowed_boots, f"{name} has booted again, although its node is alive")
            elif found := RECORD.fullmatch(line):
                numbers, number = self.boots[-1], int(found[1])
                if numbers:
                    require(number == numbers[-1] + 1, f"{name} runs twice: record {number} follows {numbers[-1]}")
                else:
                    self.first_ns = when
                numbers.append(number)
        del self.lines[:count]

    def writes_since(self, since_ns: int) -> bool:
        """Whether the current boot has acknowledged two records since then, of which it has begun one."""
        self.read()
        return (len(self.boots) == self.allowed_boots and len(self.boots[-1]) >= 2
                and self.records[-2].earliest_ns > since_ns)

    def surviving(self) -> list[int]:
        """The records whose slots the guest has not written again. Each boot may have written one more than it says."""
        newest = {}
        for numbers in filter(None, self.boots):
            newest |= {bootsector.offset(number): number for number in numbers}
            newest.pop(bootsector.offset(numbers[-1] + 1), None)
        return list(newest.values())


class SlowGuest:
    """node: where it should run. verified: how many of its records were found at the end."""

    def __init__(self, number: int, node: Node, volume: str, folder: Path) -> None:
        self.name, self.node, self.volume = f"vm{number + 1:03}", node, volume
        self.format, self.direct = DISKS[number % len(DISKS)]
        self.stem = f"{volume}/vms/{self.name}/{self.name}"
        self.disk, = containers.files_of(self.stem, self.format)
        self.log = SlowLog(folder / f"{self.name}.log")
        self.verified = 0

    def create(self, code: Path) -> None:
        self.node.run(["mkdir", "-p", Path(self.stem).parent])
        containers.make_disk(self.node, self.stem, self.format, bootsector.DISK_SIZE, code)
        adm(self.node, "vm", "create", self.name, "--memory", "16M", "--accel", "tcg", "--disk", self.disk,
            *["--direct"] * self.direct)

    def verify(self, node: Node) -> None:
        """Checks the disk of a stopped VM. qemu-img reads a VHDX, and not csvfs's view."""
        self.log.close()
        self.log.read()
        if self.format == "vhdx":
            containers.check(node, self.disk)
        numbers = self.log.surviving()
        with tempfile.NamedTemporaryFile(dir=node.dir) as copy:
            node.run(["qemu-img", "convert", "-f", self.format, "-O", "raw", self.disk, copy.name], timeout=600)
            lost = bootsector.lost(copy.name, numbers)
        require(not lost, f"{self.disk}, read on {node.name}, has lost {len(lost)} records: {lost[:20]}")
        self.verified = len(numbers)
