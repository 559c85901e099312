# SPDX-License-Identifier: GPL-2.0-or-later
"""A stand-in for the guest agent of a VM that vm-launch runs."""
import contextlib
import json
import socket
import struct
import threading
import time
from collections.abc import Callable
from typing import Any

from vm import qmp


class GuestAgent(threading.Thread):
    """on_freeze and on_thaw run before the request is answered. `helper` is the process that has connected last.

    It keeps QEMU's monitor, through which QEMU would say that the guest has not opened the agent's port.
    """

    def __init__(self, node: Any, name: str) -> None:
        super().__init__(daemon=True)
        self.frozen, self.helper = False, 0
        self.calls: list[str] = []
        self.last_call_at: dict[str, float] = {}
        self.on_freeze: Callable[[], object] = lambda: None
        self.on_thaw: Callable[[], object] = lambda: None
        self.monitor = qmp.Client(node.path(f"/run/csvfs/vm/{name}.qmp"))
        self.listener = socket.socket(socket.AF_UNIX)
        path = node.path(f"/run/csvfs/vm/{name}.agent")
        path.unlink()
        self.listener.bind(str(path))
        self.listener.listen()
        self.start()

    def __enter__(self) -> "GuestAgent":
        return self

    def __exit__(self, *_: object) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.monitor.close()

    @property
    def frozen_ms(self) -> float:
        """From the last request to freeze until the request to thaw."""
        return (self.last_call_at["thaw"] - self.last_call_at["freeze"]) * 1000

    def answer(self, request: dict[str, Any]) -> bytes:
        command = request["execute"].rpartition("-")[2]
        if command == "delimited":
            return b"\xff" + json.dumps({"return": request["arguments"]["id"]}).encode()
        if command == "status":
            return json.dumps({"return": "frozen" if self.frozen else "thawed"}).encode()
        changed, self.frozen = self.frozen != (command == "freeze"), command == "freeze"
        self.last_call_at[command] = time.monotonic()
        self.calls.append(command)
        (self.on_freeze if self.frozen else self.on_thaw)()
        return json.dumps({"return": 2 if changed else 0}).encode()

    def run(self) -> None:
        with contextlib.suppress(OSError):  # The listener has been closed.
            while True:
                peer = self.listener.accept()[0]
                self.helper = struct.unpack("3i", peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
                with contextlib.suppress(ConnectionError), peer, peer.makefile("rb") as lines:
                    for line in lines:
                        peer.sendall(self.answer(json.loads(line.lstrip(b"\xff"))) + b"\n")
