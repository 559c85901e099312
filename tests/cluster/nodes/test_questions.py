# SPDX-License-Identifier: GPL-2.0-or-later
"""What one node asks another one's csvlockd, when that does not answer: the disks of a VM, and how things are there."""
import errno
import json
import signal
import subprocess
from pathlib import Path

import pytest

from agents import Agent
from daemons import kill_pids, lockd_pids, stop_pids
from harness.instance import BIN
from harness.wait import wait_until
from vm import bootsector
from test_handoff import csvadm, fails_with

WRITES = 101  # the byte that a QEMU locks which writes


@pytest.fixture
def web1(cluster, place):
    """(path, agent): a disk that VM web1 writes on n1."""
    path = f"{place}/web1.raw"
    with Agent(cluster.node("n1"), vm="web1") as agent:
        agent.open("d0", path, "O_RDWR|O_CREAT")
        agent.pwrite("d0", "from n1", 0)
        yield path, agent


def fetch(node, path, vm="web1"):
    return node.popen([BIN / "csv-handoff", "fetch", "--vm", vm, path], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                      text=True)


def test_disks_are_asked_for_again(cluster, web1):
    """csv-handoff fetch: the source's csvlockd dies with what it was asked, and the next one hears it too."""
    path, agent = web1
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    log = n2.dir / "csvlockd.log"
    asked = log.read_text().count("is asked to hand its disks over")
    csvadm(n2, "vhd", "info", path)  # n2 has the inode's lock then, and needs nothing of n1 to find out whose the disk is
    worker = lockd_pids(n1)[1]
    stop_pids(n1, [worker])
    call = fetch(n2, path)
    wait_until("n1 to be asked", lambda: log.read_text().count("is asked to hand its disks over") > asked, 20)
    kill_pids(n1, [worker])
    out, err = call.communicate(timeout=30)
    assert call.returncode == 0, out + err
    made = json.loads(out)
    assert made["state"] == "prepared" and made["from"] == "n1" and made["to"] == "n2"
    with Agent(n2, vm="web1") as there:
        there.open("d0", path, "O_RDWR")
        assert csvadm(n1, "handoff", "commit", made["id"])["outcome"] == "moved"
        assert there.pread("d0", 7, 0) == "from n1"
        there.pwrite("d0", "from n2", 0)
        fails_with(errno.ESTALE, agent.pwrite, "d0", "late", 0)
        csvadm(n2, "handoff", "finish", made["id"])  # while the VM runs: its end would start a take-back


def test_disks_of_a_plain_qemu_are_asked_for_again(cluster, web1):
    """The same by an open that waits for a migration: csvfs asks until the disk is prepared, then until it is committed."""
    path, agent = web1
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    agent.ofd_lock("d0", "r", WRITES, 1)
    csvadm(n2, "vhd", "info", path)
    worker = lockd_pids(n1)[1]
    stop_pids(n1, [worker])
    with Agent(n2, incoming=True) as there:
        there.begin("open", "d0", path, "O_RDWR")
        wchan = Path(f"/proc/{there.child.pid}/wchan")
        try:
            wait_until("the open to wait for csvfs", lambda: wchan.read_text(encoding="ascii") == "request_wait_answer", 20)
        finally:
            kill_pids(n1, [worker])
        there.finish()
        agent.ofd_lock("d0", "u", WRITES, 1)
        there.ofd_lock("d0", "r", WRITES, 1)
        there.pwrite("d0", "from n2", 0)
        assert csvadm(n2, "vhd", "info", path)["lease"]["node"] == "n2"
        fails_with(errno.ESTALE, agent.pwrite, "d0", "late", 0)


def test_facts_do_not_come(cluster, web1, tmp_path):
    """csvadm migrate --check says what it has not learnt; nothing is taken for good or bad because of that."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    definition = tmp_path / "web1.ini"
    definition.write_text(bootsector.definition("web1", "web1.raw"))
    words = ["migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}", "--definition", definition, "--check"]

    def unknown():
        told = csvadm(n1, *words)
        assert told["ready"]
        return {check["check"] for check in told["checks"] if check["ok"] is None}

    assert unknown() == {"backup"}  # this VM is no QEMU
    worker = lockd_pids(n2)[1]
    stop_pids(n2, [worker])
    try:
        assert unknown() >= {"network", "subnet", "volumes", "memory"}
    finally:
        n2.signal([worker], signal.SIGCONT)
    wait_until("n2 to answer again", lambda: unknown() == {"backup"}, 20)
