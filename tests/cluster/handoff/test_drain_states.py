# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm node drain sees every VM that uses a volume, whatever state the VM is in."""
import json
import signal
import subprocess

import pytest

from agents import Agent
from commands import adm, drain
from daemons import kill_pids, lockd_pids, pid_of, stop_pids
from harness import csvfs
from harness.instance import BIN
from harness.wait import wait_until

BUSY, UNREACHABLE = 3, 6
REFUSE = "#!/bin/sh\necho not today; exit 1"


def drain_and_undrain(node, *options):
    done = node.run(["csvadm", "--json", *options, "node", "drain"], check=False, timeout=120)
    adm(node, "node", "undrain")
    return done.returncode, json.loads(done.stdout)


@pytest.fixture
def reader(cluster, place):
    """A paused QEMU on n1. It has a mount namespace of its own, as under libvirt, and only reads one file."""
    n1 = cluster.node("n1")
    n1.run(["truncate", "-s", "1M", f"{place}/installer"])
    with n1.popen(["unshare", "--mount", "qemu-system-x86_64", "-name", "guest=live,,cd,debug-threads=on", "-S",
                   "-m", "16", "-nodefaults", "-display", "none", "-qmp", "stdio", "-cdrom", f"{place}/installer"],
                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as qemu:
        assert "QMP" in qemu.stdout.readline()
        print('{"execute": "qmp_capabilities"}', file=qemu.stdin, flush=True)
        assert "return" in qemu.stdout.readline()
        yield qemu
        qemu.kill()


def test_vm_that_only_reads(cluster, reader):
    n1 = cluster.node("n1")
    assert drain(n1, REFUSE) == (BUSY, None, "vm-migrate: not today")
    code, to, error = drain(n1, "#!/bin/sh\nexit 0")
    assert (code, to) == (BUSY, None) and "still has files open" in error
    assert drain_and_undrain(cluster.node("n2")) == (0, {"schema": 1, "name": "n2", "drained": True, "migrations": []})
    code, to, error = drain(n1, f'#!/bin/sh\n[ "$1" = live,cd ] && kill {reader.pid}')
    assert (code, error) == (0, None) and to in ("n2", "n3")


def test_backup_is_no_vm(cluster, trio, place):
    n1 = cluster.node("n1")
    n1.run(["truncate", "-s", "1M", f"{place}/disk.raw"])
    trio[0].open("d", f"{place}/disk.raw", "O_RDONLY")
    wait_until("the writer's handle to go",
               lambda: [h["mode"] for h in adm(n1, "handle", "list")["handles"]] == ["ro"], 10)
    code, told = drain_and_undrain(n1)
    assert (code, told["migrations"]) == (0, [])


def test_vm_that_is_arriving(cluster, place):
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    with Agent(n1, vm="comer") as vm:
        vm.open("d", f"{place}/disk.raw", "O_RDWR|O_CREAT")
        wait_until("its handle", lambda: adm(n1, "handle", "list", "--vm", "comer")["handles"], 10)
        n1.run([BIN / "csv-handoff", "prepare", "--vm", "comer", "--to", "n2"])
        code, to, error = drain(n2, REFUSE)
        n1.run([BIN / "csv-handoff", "abort", "--vm", "comer"])
    assert (code, to) == (BUSY, None) and "being migrated to this node" in error
    assert drain_and_undrain(n2)[0] == 0


def test_csvlockd_has_just_restarted(cluster, trio, place):
    """The new csvlockd knows no handle until csvfs has attached to it."""
    n1 = cluster.node("n1")
    trio[0].open("d", f"{place}/disk.raw", "O_RDWR|O_CREAT")
    filesystem = [pid_of(n1, "csvfs")]
    stop_pids(n1, filesystem)
    try:
        kill_pids(n1, [lockd_pids(n1)[1]])
        wait_until("the next csvlockd", lambda: n1.run(["csvadm", "handle", "list"], check=False).returncode == 0, 20)
        code, told = drain_and_undrain(n1, "--timeout", "1")
    finally:
        n1.signal(filesystem, signal.SIGCONT)
    assert (code, told["drained"]) == (UNREACHABLE, False)
    csvfs.wait_online(n1)
    assert drain(n1, REFUSE) == (BUSY, None, "vm-migrate: not today")
