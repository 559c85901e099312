# SPDX-License-Identifier: GPL-2.0-or-later
"""The launcher's client of QEMU's monitor."""
import json
import socket
from concurrent.futures import ThreadPoolExecutor

from vm.launcher import Qmp


def test_messages_for_the_previous_client_are_skipped():
    def qemu(connection):
        with connection, connection.makefile() as commands:
            connection.sendall(b'{"event": "STOP"}\n{"QMP": {}}\n{"return": "stale"}\n')
            for command in map(json.loads, commands):
                connection.sendall(json.dumps({"return": command["execute"], "id": command.get("id")}).encode() + b"\n")

    ours, theirs = socket.socketpair()
    with ThreadPoolExecutor() as pool, ours:
        pool.submit(qemu, theirs)
        assert Qmp(ours).execute("query-status") == "query-status"
