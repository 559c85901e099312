# SPDX-License-Identifier: GPL-2.0-or-later
"""A QEMU without file locks, as Proxmox VE's, migrates by the same handoff, and never loses its disks while it runs."""
import contextlib
import subprocess
from pathlib import Path

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import PORT, lost_records, make_disks
from vm import paths, qmp
from vm.seriallog import SerialLog
from vmcommands import csvadm

pytestmark = pytest.mark.qemu
NAME = "pve-100"
SOCKET, TPM_SOCKET = "/run/100.qmp", "/run/100.swtpm"


class Vm:
    """Proxmox connects to the monitor for each command."""

    def __init__(self, node, disks, log, *more, tpm=None, named=False):
        self.node, self.children = node, []
        prefix = [BIN / "csv-vm-exec", NAME] * named
        words = ["qemu-system-x86_64", "-machine", "pc", "-accel", "tcg,tb-size=32", "-smp", "1,maxcpus=2", "-m", "32",
                 "-nodefaults", "-display", "none", "-chardev", f"file,id=log,path={log},append=on",
                 "-serial", "chardev:log", "-chardev", f"socket,id=qmp,path={SOCKET},server=on,wait=off",
                 "-mon", "chardev=qmp,mode=control", *more]
        for path in (SOCKET, TPM_SOCKET):
            node.remove_file(path)
        for number, (path, kind) in enumerate(disks):
            words += ["-blockdev", f"driver={kind},node-name=d{number},cache.direct=on,file.driver=file,"
                                   f"file.filename={path},file.locking=off",
                      "-device", f"virtio-blk-pci,drive=d{number},bootindex={number + 1},werror=stop,rerror=stop"]
        if tpm:
            self.start(*prefix, "swtpm", "socket", "--tpm2", "--terminate", "--tpmstate", f"backend-uri=file://{tpm}",
                       "--ctrl", f"type=unixio,path={TPM_SOCKET}", ready=TPM_SOCKET)
            words += ["-chardev", f"socket,id=tpm,path={TPM_SOCKET}", "-tpmdev", "emulator,id=tpm,chardev=tpm",
                      "-device", "tpm-tis,tpmdev=tpm"]
        self.start(*prefix, *words, ready=SOCKET)
        self.ask("query-status")

    def start(self, *words, ready):
        child = self.node.popen(words, stderr=subprocess.PIPE, text=True)
        self.children.append(child)
        wait_until(ready, lambda: self.node.listens_at(ready), 30,
                   dead=lambda: child.poll() is not None and child.stderr.read())

    def ask(self, command, **arguments):
        with qmp.Client(self.node.path(SOCKET)) as monitor:
            return monitor.execute(command, **arguments)

    def send_to(self, other):
        uri = f"tcp:{other.node.address('mig')}:{PORT}"
        other.ask("migrate-incoming", uri=uri)
        self.ask("migrate", uri=uri)
        wait_until("the migration", lambda: self.ask("query-migrate")["status"] == "completed", 60)

    def end(self):
        while self.children:
            self.children[-1].kill()
            self.children.pop().communicate()


@pytest.fixture
def start(cluster, place, tmp_path):
    """Starts a QEMU of the VM. At the end no acknowledged record may be missing."""
    paths.build_all()
    disks = make_disks(cluster.nodes[0], place, tmp_path, 2, ("raw", "vhdx"))
    with SerialLog(tmp_path / "serial.log") as log, contextlib.ExitStack() as stack:
        def make(node, *more, **options):
            vm = Vm(node, disks, log.path, *more, **options)
            stack.callback(vm.end)
            return vm
        make.log, make.disks = log, disks
        yield make
        stack.close()
        assert log.error is None
        assert lost_records(cluster.nodes[2], disks, [record.number for record in log.records], tmp_path) == []


def outcome(node):
    def last():
        handoffs = csvadm(node, "handoff", "status")["handoffs"]
        return all(each["state"] == "done" for each in handoffs) and handoffs[-1]["outcome"]
    return wait_until("the end of the handoff", last, 30)


def test_the_first_write_moves_the_disks(cluster, start):
    source = start(cluster.nodes[0])
    for node in (cluster.nodes[1], cluster.nodes[0]):
        start.log.wait_records(20, 30)
        target = start(node, "-incoming", "defer", "-S")
        source.send_to(target)
        wait_until("the guest to arrive", lambda vm=target: vm.ask("query-status")["status"] == "paused", 30)
        target.ask("cont")
        start.log.wait_records(20, 30)
        assert outcome(node) == "moved"
        source.end()
        source = target


def test_the_end_of_the_source_moves_the_disks_of_an_idle_guest(cluster, start):
    n1, n2, _ = cluster.nodes
    source = start(n1)
    start.log.wait_records(20, 30)
    target = start(n2, "-incoming", "defer", "-S")
    source.send_to(target)
    source.end()
    assert outcome(n2) == "moved" and csvadm(n1, "vhd", "info", start.disks[0][0])["lease"]["node"] == "n2"
    target.ask("cont")
    start.log.wait_records(20, 30)


def test_the_source_continues_after_a_failure(cluster, start):
    n1, n2, _ = cluster.nodes
    source = start(n1)
    start.log.wait_records(20, 30)
    target = start(n2, "-incoming", "defer", "-S")
    source.send_to(target)
    source.ask("cont")
    start.log.wait_records(20, 30)
    target.end()
    assert outcome(n1) == "kept"
    start.log.wait_records(20, 30)


def test_a_second_copy_of_a_running_guest_gets_no_disk(cluster, start):
    n1, n2, _ = cluster.nodes
    source = start(n1)
    start.log.wait_records(20, 30)
    target = start(n2, "-incoming", "defer", "-S")
    source.send_to(target)
    source.ask("cont")
    wait_until("the guest to arrive", lambda: target.ask("query-status")["status"] == "paused", 30)
    target.ask("cont")
    assert outcome(n1) == "kept"
    wait_until("the copy to stop", lambda: target.ask("query-status")["status"] == "io-error", 60)
    start.log.wait_records(20, 30)


@pytest.mark.parametrize("fails", [False, True], ids=["moves", "fails"])
def test_a_tpm_with_its_state_in_a_file(cluster, start, place, fails):
    n1, n2, _ = cluster.nodes
    state = f"{place}/tpm.raw"
    n1.run(["truncate", "-s", "4M", state])
    source = start(n1, tpm=state, named=True)
    start.log.wait_records(20, 30)
    n2.run([BIN / "csv-handoff", "fetch", "--vm", NAME, state])
    target = start(n2, "-incoming", "defer", "-S", tpm=state, named=True)
    source.send_to(target)
    wait_until("the guest to arrive", lambda: target.ask("query-status")["status"] == "paused", 30)
    if fails:
        target.end()
        assert outcome(n1) == "kept"
    (source if fails else target).ask("cont")
    start.log.wait_records(20, 30)
    assert outcome(n1) == ("kept" if fails else "moved")
    assert csvadm(n2, "vhd", "info", state)["lease"]["node"] == ("n1" if fails else "n2")
    assert Path(n2.path(state)).read_bytes().strip(b"\0")
