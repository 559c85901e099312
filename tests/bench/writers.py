# SPDX-License-Identifier: GPL-2.0-or-later
"""A process that writes to an image as a guest does, and the times at which its writes were flushed.

usage: writers.py overwrite|allocate IMAGE
"""
import errno
import itertools
import mmap
import os
import sys
import time
from pathlib import Path
from typing import Any

BLOCK, STRIDE, IMAGE_SIZE = 64 << 10, 1 << 20, 1 << 40
PACE_S = 0.1


def open_image(path: str) -> int:
    """Waits while another node has the image."""
    while True:
        try:
            return os.open(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT)
        except OSError as error:
            if error.errno not in (errno.EBUSY, errno.EAGAIN, errno.ETXTBSY):
                raise
            time.sleep(0.01)


def write(manner: str, path: str) -> None:
    image, block = open_image(path), mmap.mmap(-1, BLOCK)
    block.write(b"x" * BLOCK)
    os.ftruncate(image, IMAGE_SIZE)
    for number in itertools.count():
        os.pwrite(image, block, number * STRIDE if manner == "allocate" else 0)
        os.fdatasync(image)
        print(time.monotonic(), flush=True)
        time.sleep(PACE_S)


class Writer:
    """Starts that process on a node. It ends with the node, or at its first error."""

    def __init__(self, node: Any, manner: str, image: str) -> None:
        self.node, self.manner = node, manner
        self.role = f"writer-{Path(image).name}"
        self.log: Path = node.dir / f"{self.role}.log"
        self.log.unlink(missing_ok=True)
        node.spawn(self.role, [sys.executable, "-S", __file__, manner, image])

    def times(self) -> list[float]:
        return [float(line) for line in self.log.read_text().split("\n")[:-1] if line[:1].isdigit()]

    def wait_write(self, after: float) -> float:
        """The time of the first write that was flushed after this time."""
        from harness import wait_until  # The process on the node needs no harness.

        return float(wait_until(f"a write on {self.node.name}",
                                lambda: next((each for each in self.times() if each > after), None),
                                dead=self.node.dead_reason(self.role)))

    def longest_pause(self, since: float) -> float:
        """Of the writes that have ended since then, and of the one in progress."""
        self.wait_write(time.monotonic())
        times = self.times()
        return max(end - start - PACE_S for start, end in zip(times, times[1:]) if end > since)


if __name__ == "__main__":
    write(*sys.argv[1:])
