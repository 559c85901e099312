# SPDX-License-Identifier: GPL-2.0-or-later
"""Slows a guest that changes its disks faster than a move copies them.

A round ends when as much has been copied as was left at its start. If it has not halved the rest, the guest's writes
get a limit, which at least halves with each such round. So the rest shrinks, whatever the guest writes.

The mirror's mode write-blocking would do the same, but QEMU 7.2 crashes if such a job is cancelled during a write.
"""
import contextlib
import time
from collections.abc import Callable

from launch.errors import LaunchError
from launch.qmp import Qmp

from .context import Json
from .sums import UNIT


class Brake:
    """note: records the disks' own limits for release(), before they are changed."""

    def __init__(self, monitor: Qmp, note: Callable[[list[Json]], None]) -> None:
        self.monitor, self.note = monitor, note
        self.round: tuple[float, int, int] | None = None  # at its start: the time, the bytes copied, and the rest
        self.limit = 0  # writes a second of each disk; 0: none
        self.own: list[Json] = []

    def watch(self, done: int, rest: int) -> None:
        now = time.monotonic()
        if self.round:
            since, done_then, rest_then = self.round
            if done - done_then < rest_then:
                return
            if rest > rest_then // 2:
                self.tighten(int((done - done_then) / UNIT / (now - since) / 4))
        self.round = now, done, rest

    def tighten(self, limit: int) -> None:
        """Even the smallest write makes the mirror copy a unit, and a larger one counts once for each unit."""
        if not self.limit:
            self.own = [{"id": device["qdev"], **{key: value for key, value in device["inserted"].items()
                                                  if key.startswith(("bps", "iops", "group"))}}
                        for device in self.monitor.execute("query-block")
                        if "inserted" in device and "disk" in device.get("qdev", "")]
            self.note(self.own)
        self.limit = max(1, min(limit, self.limit // 2) if self.limit else limit)
        for own in self.own:
            key = "iops" if own["iops"] else "iops_wr"  # QEMU does not take both.
            set_limits(self.monitor, {**own, "group": own.get("group", own["id"]), "iops_size": UNIT,
                                      key: min(self.limit, own[key] or self.limit)})


def set_limits(monitor: Qmp, limits: Json) -> None:
    monitor.execute_verbatim("block_set_io_throttle", limits)


def release(monitor: Qmp, own: list[Json]) -> None:
    for limits in own:
        with contextlib.suppress(LaunchError):  # The disk may have been unplugged.
            set_limits(monitor, limits)
