# SPDX-License-Identifier: GPL-2.0-or-later
"""Freezes a guest's filesystems through the QEMU guest agent, until standard input ends.

It prints {"frozen": COUNT or null, "warning": TEXT or null} after the freeze, and again after the thaw. It outlives
csvadm and ignores signals, so the guest is always thawed. If it is killed itself, a file tells the next run to thaw.
"""
import contextlib
import json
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

    def freeze(self) -> int | None:
        """None: somebody else has frozen the guest."""
        if self.execute("status") == "frozen":
            return None
        count = self.execute("freeze")
        return count if isinstance(count, int) and 0 <= count < 1 << 31 else 0

    def thaw(self) -> None:
        """The agent works in order, so this also undoes a freeze that it has not answered yet."""
        self.sock.sendall(b'\xff{"execute": "guest-fsfreeze-thaw"}\n')
        self.synchronize(FREEZE_S)
        if self.execute("status") == "frozen":
            raise ValueError("it still reports them as frozen")


class DomainAgent:
    def __init__(self, name: str) -> None:
        self.name = name

    def is_there(self) -> bool:
        connected = f"devices/channel/target[@name='{PORT}'][@state='connected']"
        return (domains.read(self.name).find(connected) is not None
                and domains.virsh("domstate", "--domain", self.name).strip() == "running")

    def freeze(self) -> int | None:
        try:
            count = re.search(r"\d+", domains.virsh("domfsfreeze", "--domain", self.name))
        except Failure as failure:
            if re.search("has been disabled|in frozen state", str(failure)):
                return None
            raise
        return int(count[0]) if count else 0

    def thaw(self) -> None:
        domains.virsh("domfsthaw", "--domain", self.name)


def report(frozen: int | None, warning: str | None = None) -> None:
    with contextlib.suppress(OSError):  # csvadm may have been killed.
        os.write(1, json.dumps({"frozen": frozen, "warning": warning and ascii(warning[:300])[1:-1]}).encode())


def main(manager: str, name: str, path: Path) -> None:
    for number in ENDING:
        signal.signal(number, signal.SIG_IGN)
    os.setsid()
    agent: DomainAgent | LaunchedAgent = DomainAgent(name) if manager == "libvirt" else LaunchedAgent(path)
    owed, frozen, warning = path.with_suffix(".frozen"), None, None
    reached = False
    try:
        if reached := agent.is_there():
            if owed.exists():
                agent.thaw()
            owed.parent.mkdir(parents=True, exist_ok=True)
            owed.touch()
            if (frozen := agent.freeze()) is None:
                owed.unlink()
    except ERRORS as error:
        warning = f"the guest agent has not frozen the filesystems, so they are as after a power failure: {error}"
    report(frozen, warning)
    warning = None
    if frozen is not None and not select.select([0], [], [], FREEZE_S)[0]:
        frozen, warning = None, f"the guest was thawed after {FREEZE_S:.0f} s, perhaps before the checkpoint"
    try:
        if reached and owed.exists():
            agent.thaw()
            owed.unlink()
    except ERRORS as error:
        warning = f"the guest's filesystems may still be frozen, and the next checkpoint will thaw them: {error}"
    report(frozen, warning)
