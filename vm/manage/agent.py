# SPDX-License-Identifier: GPL-2.0-or-later
"""Freezes a guest's filesystems through the QEMU guest agent, for tools/csvadm/vm/checkpoint_freeze.c.

Each step ends with one JSON object on standard output, which can also have a "warning":

1. Look for the agent, and print "ready". If that is false, exit.
2. At the first byte on standard input, freeze the guest.
3. At the end of standard input, thaw it. Print "frozen_us", and in "frozen" the number of filesystems, or null unless
   they were frozen all the time.

This program outlives csvadm and ignores signals, so the guest is always thawed. If it is killed itself, a file tells
the next run to thaw in step 1.
"""
import contextlib
import ctypes
import functools
import json
import math
import os
import re
import select
import signal
import socket
import time
from pathlib import Path
from typing import Any

from launch.errors import LaunchError
from launch.qmp import Qmp

from . import domains
from .context import ENDING, Failure

SYNC_S = 3.0
FREEZE_S = 60.0  # for the agent to freeze or thaw, and for which the guest stays frozen at most
MONITOR_S = 0.5
ANSWER_BYTES = 1 << 16
PORT = "org.qemu.guest_agent.0"
NOT_FROZEN = "the guest agent has not frozen the filesystems, so they are as after a power failure"
ERRORS = (OSError, ValueError, Failure)


class LaunchedAgent:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.sock = socket.socket(socket.AF_UNIX)
        self.buffer = b""

    def is_there(self) -> bool:
        """If the monitor has another client, only a timeout can tell."""
        with (contextlib.suppress(OSError, LaunchError),
              contextlib.closing(Qmp(self.path.with_suffix(".qmp"), MONITOR_S)) as monitor):
            if not monitor.execute("query-status")["running"] or not any(
                    device["label"] == "agent" and device["frontend-open"]
                    for device in monitor.execute("query-chardev")):
                return False
        self.sock.settimeout(SYNC_S)
        self.sock.connect(str(self.path))
        self.synchronize(SYNC_S)
        return True

    def read_until(self, end: bytes, deadline: float) -> bytes:
        while end not in self.buffer:
            if time.monotonic() > deadline:
                raise TimeoutError("timed out")
            self.sock.settimeout(max(deadline - time.monotonic(), 0.001))
            if not (data := self.sock.recv(ANSWER_BYTES)):
                raise ConnectionResetError("the VM has ended")
            self.buffer = self.buffer[-ANSWER_BYTES:] + data
        text, _, self.buffer = self.buffer.partition(end)
        return text

    def synchronize(self, timeout: float) -> None:
        """The byte 0xff resets the agent's parser, and comes before its answer. Earlier answers are skipped."""
        number, deadline = int.from_bytes(os.urandom(3), "big"), time.monotonic() + timeout
        self.sock.sendall(b"\xff" + json.dumps({"execute": "guest-sync-delimited",
                                                "arguments": {"id": number}}).encode() + b"\n")
        while True:
            self.read_until(b"\xff", deadline)
            if str(number).encode() in self.read_until(b"\n", deadline):
                return

    def execute(self, command: str) -> Any:
        self.sock.sendall(json.dumps({"execute": f"guest-fsfreeze-{command}"}).encode() + b"\n")
        answer = json.loads(self.read_until(b"\n", time.monotonic() + FREEZE_S))
        if not isinstance(answer, dict) or "return" not in answer:
            error = answer.get("error") if isinstance(answer, dict) else None
            raise ValueError(error.get("desc") if isinstance(error, dict) else "its answer is not understood")
        return answer["return"]

    def count(self, command: str) -> int:
        count = self.execute(command)
        return count if isinstance(count, int) and 0 <= count < 1 << 31 else 0

    def prepare(self) -> None:
        """The guest may have been paused while csvadm waited for its locks."""
        self.synchronize(SYNC_S)

    def freeze(self) -> int | None:
        """None: somebody else has frozen the guest."""
        return None if self.execute("status") == "frozen" else self.count("freeze")

    def thaw(self) -> int:
        return self.count("thaw")

    def recover(self) -> None:
        """Thaws in any state. The agent works in order, so this also undoes a freeze that it has not answered yet."""
        self.sock.sendall(b'\xff{"execute": "guest-fsfreeze-thaw"}\n')
        self.synchronize(FREEZE_S)
        if self.execute("status") == "frozen":
            raise ValueError("it still reports them as frozen")


class DomainAgent:
    """Calls libvirt's library, because the guest would stay frozen while a second virsh starts and connects."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.domain = ctypes.c_void_p()

    @functools.cached_property
    def libvirt(self) -> ctypes.CDLL:
        library = ctypes.CDLL("libvirt.so.0")
        library.virConnectOpen.restype = library.virDomainLookupByName.restype = ctypes.c_void_p
        library.virGetLastErrorMessage.restype = ctypes.c_char_p
        return library

    def call(self, function: str, *arguments: object) -> int:
        result: int | None = getattr(self.libvirt, function)(*arguments)
        if result is None or result < 0:
            raise ValueError(os.fsdecode(self.libvirt.virGetLastErrorMessage()))
        return result

    def is_there(self) -> bool:
        connected = f"devices/channel/target[@name='{PORT}'][@state='connected']"
        return (domains.read(self.name).find(connected) is not None
                and domains.virsh("domstate", "--domain", self.name).strip() == "running")

    def prepare(self) -> None:
        connection = ctypes.c_void_p(self.call("virConnectOpen", b"qemu:///system"))
        self.domain = ctypes.c_void_p(self.call("virDomainLookupByName", connection, os.fsencode(self.name)))

    def freeze(self) -> int | None:
        try:
            return self.call("virDomainFSFreeze", self.domain, None, 0, 0)
        except ValueError as error:
            if re.search("has been disabled|in frozen state", str(error)):
                return None
            raise

    def thaw(self) -> int:
        return self.call("virDomainFSThaw", self.domain, None, 0, 0)

    def recover(self) -> None:
        """With a new connection, because libvirtd may have been restarted."""
        self.prepare()
        self.thaw()


Agent = LaunchedAgent | DomainAgent


def report(warning: str | None = None, **facts: int | None) -> None:
    with contextlib.suppress(OSError):  # csvadm may have been killed.
        os.write(1, json.dumps({**facts, "warning": warning and ascii(warning[:300])[1:-1]}).encode())


def is_ready(agent: Agent, owed: Path) -> bool:
    """Step 1."""
    ready, warning = False, None
    try:
        if agent.is_there():
            if owed.exists():
                agent.recover()
                owed.unlink(missing_ok=True)
            ready = True
    except ERRORS as error:
        warning = f"{NOT_FROZEN}: {error}"
    report(warning, ready=ready)
    return ready


def thaw(agent: Agent, frozen: int | None) -> bool:
    """Returns whether the guest was still frozen. `frozen` is None if the freeze has failed."""
    if frozen is not None:
        with contextlib.suppress(*ERRORS):
            return agent.thaw() > 0 or not frozen
    agent.recover()
    return False


def hold_frozen(agent: Agent, owed: Path) -> None:
    """Steps 2 and 3."""
    frozen, warning, since = None, None, None
    try:
        agent.prepare()
        owed.parent.mkdir(parents=True, exist_ok=True)
        owed.touch()
        since = time.monotonic()
        if (frozen := agent.freeze()) is None:
            since = None
            owed.unlink(missing_ok=True)
    except ERRORS as error:
        warning = f"{NOT_FROZEN}: {error}"
    report(warning)
    if since is None:
        report()
        return
    in_time = frozen is None or select.select([0], [], [], FREEZE_S)[0]
    warning = None if in_time else f"the guest was thawed after {FREEZE_S:.0f} s, perhaps before the checkpoint"
    try:
        if not thaw(agent, frozen) and frozen is not None:
            warning = "the guest may have been thawed before the checkpoint, which is then as after a power failure"
        owed.unlink(missing_ok=True)
    except ERRORS as error:
        warning = f"the guest's filesystems may still be frozen, and the next checkpoint will thaw them: {error}"
    report(warning, frozen=None if warning else frozen, frozen_us=math.ceil((time.monotonic() - since) * 1e6))


def main(manager: str, name: str, path: Path) -> None:
    for number in ENDING:
        signal.signal(number, signal.SIG_IGN)
    os.setsid()
    agent: Agent = DomainAgent(name) if manager == "libvirt" else LaunchedAgent(path)
    owed = path.with_suffix(".frozen")
    if is_ready(agent, owed) and os.read(0, 1):
        hold_frozen(agent, owed)
