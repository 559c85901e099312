# SPDX-License-Identifier: GPL-2.0-or-later
"""The launcher's client of QEMU's monitor."""
import json
import os
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from vm.launcher import Qmp
from launch.watch import Watcher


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


def test_an_idle_watcher_asks_only_about_disks():
    """QEMU reads its monitor one byte at a time, so the commands of each second are most of what an idle VM costs."""
    words = ["qemu-system-x86_64", "-M", "pc", "-m", "16", "-S", "-nodefaults", "-display", "none",
             "-device", "vmgenid,id=generation", "-device", "virtio-serial-pci,id=ports",
             "-blockdev", "null-co,node-name=disk0", "-blockdev", "null-co,node-name=disk1",
             "-device", "virtio-blk-pci,id=first,drive=disk0", "-mon", "qmp,mode=control"]
    ours, theirs = socket.socketpair()
    with ours, theirs, subprocess.Popen([*words, "-chardev", f"socket,id=qmp,fd={theirs.fileno()}"],
                                        pass_fds=[theirs.fileno()]) as qemu:
        try:
            monitor = mock.Mock(wraps=Qmp(ours, 100))
            definition = mock.Mock(disks=[])
            with mock.patch("launch.helpers.of"):
                watcher = Watcher(definition, mock.Mock(), monitor)
            os.close(watcher.inotify)
            monitor.reset_mock()
            assert watcher.read_roots() == {"first": "disk0"}
            assert [call.args[0] for call in monitor.execute.call_args_list] == ["qom-list", "qom-get"]
            monitor.execute("device_add", driver="virtio-blk-pci", id="second", drive="disk1")
            assert watcher.read_roots() == {"first": "disk0", "second": "disk1"}
        finally:
            qemu.kill()
