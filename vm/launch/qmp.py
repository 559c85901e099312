# SPDX-License-Identifier: GPL-2.0-or-later
"""A client of QEMU's monitor."""
import json
import os
import socket
from pathlib import Path
from typing import Any

from .errors import FAILED, LaunchError

TIMEOUT_S = 10.0  # for one command


class Qmp:
    """One command at a time; events are kept in the order they came. peer: a socket's path, or a connected socket."""

    def __init__(self, peer: str | Path | socket.socket, timeout: float | None = TIMEOUT_S) -> None:
        self.sock = peer if isinstance(peer, socket.socket) else socket.socket(socket.AF_UNIX)
        self.sock.settimeout(timeout)
        self.buffer = b""
        self.events: list[dict[str, Any]] = []
        try:
            if self.sock is not peer:
                self.sock.connect(str(peer))
            while "QMP" not in self.read_message():  # An event for the previous client may precede the greeting.
                pass
            self.execute("qmp_capabilities")
        except BaseException:
            self.sock.close()
            raise

    def read_message(self) -> Any:
        """The next JSON message; TimeoutError or ConnectionError if there is none."""
        while b"\n" not in self.buffer:
            data = self.sock.recv(65536)
            if not data:
                raise ConnectionResetError("QEMU has closed its monitor")
            self.buffer += data
        line, self.buffer = self.buffer.split(b"\n", 1)
        return json.loads(line)

    def execute(self, command: str, **arguments: object) -> Any:
        """Runs a command and returns its result; a refusal is a LaunchError."""
        return self.execute_verbatim(command, {key.replace("_", "-"): value for key, value in arguments.items()})

    def execute_verbatim(self, command: str, arguments: dict[str, object]) -> Any:
        """For a command whose arguments have underscores."""
        message = {"execute": command, "id": os.urandom(8).hex(), "arguments": arguments}
        self.sock.sendall(json.dumps(message, separators=(",", ":")).encode() + b"\n")
        while True:
            answer = self.read_message()
            if "event" in answer:
                self.events.append(answer)
            elif answer.get("id") != message["id"]:
                continue  # the late answer to an earlier command, or to the previous client
            elif "error" in answer:
                raise LaunchError(f"{command}: {answer['error']['desc']}", FAILED)
            else:
                return answer["return"]

    def close(self) -> None:
        """Lets the next client in: QEMU serves one at a time."""
        self.sock.close()
