# SPDX-License-Identifier: GPL-2.0-or-later
"""Sets a domain's metadata through libvirt's stable remote protocol.

libvirt's library cannot do what runs.py needs. It does not tell when a request has reached the daemon's queue, and it
looks a domain up first, which waits until the hook has ended.
"""
import contextlib
import os
import socket
import struct
import uuid

SOCKETS = ("/run/libvirt/virtqemud-sock", "/run/libvirt/libvirt-sock")
HEADER = struct.Struct(">7I")  # length, program, version, procedure, type, serial, status
PROGRAM, VERSION, CALL = 0x20008086, 1, 0
CONNECT_OPEN, CONNECT_CLOSE, AUTH_LIST, GET_LIB_VERSION, SET_METADATA = 1, 2, 66, 157, 264
METADATA_ELEMENT, AFFECT_LIVE = 2, 1
PRESENT = 1  # precedes an optional string


def xdr(value: object) -> bytes:
    if isinstance(value, str):
        text = os.fsencode(value)
        return xdr(len(text)) + text + bytes(-len(text) % 4)
    return value.bytes if isinstance(value, uuid.UUID) else struct.pack(">i", value)


class Connection(contextlib.AbstractContextManager["Connection"]):
    """Every failure is an OSError. At most one call of each kind may be under way."""

    def __init__(self) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.statuses: dict[int, int] = {}

    def __exit__(self, *_: object) -> None:
        with self.socket, contextlib.suppress(OSError):
            self.call(CONNECT_CLOSE)  # libvirt logs an error otherwise.

    def send(self, procedure: int, *arguments: object) -> None:
        body = b"".join(map(xdr, arguments))
        header = HEADER.pack(HEADER.size + len(body), PROGRAM, VERSION, procedure, CALL, procedure, 0)
        self.socket.sendall(header + body, socket.MSG_NOSIGNAL)

    def receive(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (part := self.socket.recv(size - len(data))):
                raise ConnectionError("libvirt has closed the connection")
            data += part
        return data

    def wait(self, procedure: int) -> None:
        while procedure not in self.statuses:
            length, *_, serial, status = HEADER.unpack(self.receive(HEADER.size))
            self.receive(length - HEADER.size)
            self.statuses[serial] = status
        if self.statuses.pop(procedure):
            raise OSError(f"libvirt has refused call {procedure}")

    def call(self, procedure: int, *arguments: object) -> None:
        self.send(procedure, *arguments)
        self.wait(procedure)

    def open(self) -> None:
        if all(self.socket.connect_ex(path) for path in SOCKETS):
            raise ConnectionRefusedError("libvirt is not running")
        self.call(AUTH_LIST)  # This exempts root from polkit.
        self.call(CONNECT_OPEN, PRESENT, "qemu:///system", 0)

    def queue_metadata(self, name: str, domain: uuid.UUID, element: str, namespace: str) -> None:
        """Returns when libvirt has the request. wait(SET_METADATA) then takes up to 30 s for the domain's job."""
        self.send(SET_METADATA, name, domain, -1, METADATA_ELEMENT, PRESENT, element, PRESENT, "csvfs",
                  PRESENT, namespace, AFFECT_LIVE)
        self.call(GET_LIB_VERSION)
