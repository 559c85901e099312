# SPDX-License-Identifier: GPL-2.0-or-later
"""csv-handoff attach: somebody else migrates the VM, and its disks are moved while QEMU waits before the switch-over."""
import json
import signal
import subprocess
from pathlib import Path

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import PlainVm, lost_records, make_disks
from test_migrate import SLOW
from vm import paths
from vm.seriallog import SerialLog

FAILED, KEPT = 1, 10
MONITOR = Path(__file__).parents[1] / "monitor.py"
SOCKET = "/run/web2.second"
pytestmark = pytest.mark.qemu


class Agent:
    """csv-handoff attach on n1; `with` ends it."""

    def __init__(self, cluster, *options):
        words = [BIN / "csv-handoff", "attach", "--qmp", SOCKET, "--vm", "web2", "--to", "n2", *options]
        self.child = cluster.node("n1").popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def prepared(self):
        """Its first line: the destination's VM may be started."""
        line = self.child.stdout.readline()
        assert line, self.child.stderr.read()
        return json.loads(line)

    def result(self):
        """Its exit code, last line, and what it complains of."""
        out, err = self.child.communicate(timeout=60)
        return self.child.returncode, json.loads(out), err

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.child.kill()
        self.child.communicate()


def set_pause(vm):
    vm.monitor.execute("migrate-set-capabilities", capabilities=[{"capability": "pause-before-switchover", "state": True}])


@pytest.fixture
def web2(cluster, place, tmp_path):
    """(VM on n1, its log, a function that starts the incoming one on n2)."""
    paths.build_all()
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    disks = make_disks(n1, place, tmp_path, 2)
    exec_words = (BIN / "csv-vm-exec", "web2")
    with SerialLog(tmp_path / "serial.log") as log, PlainVm(n1, disks, log.path, "web2", wrapper=exec_words,
                                                                 fixed=True) as vm:
        log.wait_records(10, 30)
        yield vm, log, lambda: PlainVm(n2, disks, log.path, "web2", incoming=True, wrapper=exec_words, fixed=True)
        assert log.error is None and log.missing() == []
        assert lost_records(cluster.node("n3"), disks, [record.number for record in log.records], tmp_path) == []


def test_moves_the_disks(cluster, web2):
    vm, log, start = web2
    with Agent(cluster) as agent:
        first = agent.prepared()
        assert first["state"] == "prepared" and len(first["files"]) == 2
        with start() as incoming:
            set_pause(vm)
            assert vm.migrate(incoming.uri) == "completed"
            code, done, err = agent.result()
            assert (code, done["outcome"], done["driver"]) == (0, "moved", "hook"), (code, done, err)
            assert done["storage_step_ms"] > 0
            log.wait_records(20, 30)
            assert vm.monitor.status() == "postmigrate"  # its end is the orchestrator's affair


def test_destination_daemonizes(cluster, web2):
    """The end of the process that csv-vm-exec has named does not abort the handoff."""
    vm, log, _ = web2
    n2 = cluster.node("n2")
    daemonize = "sh", "-ec", '"$0" web2 "$@" -daemonize -pidfile /run/web2.pid; exec sleep infinity', BIN / "csv-vm-exec"
    with Agent(cluster) as agent:
        agent.prepared()
        with PlainVm(n2, vm.disks, log.path, "web2", incoming=True, wrapper=daemonize, fixed=True) as incoming:
            try:
                wait_until("the first process to end", lambda: n2.named("sleep"), 30)
                set_pause(vm)
                assert vm.migrate(incoming.uri) == "completed"
                code, done, err = agent.result()
                assert (code, done["outcome"]) == (0, "moved"), (code, done, err)
                log.wait_records(20, 30)
            finally:
                n2.run(["sh", "-c", "kill -KILL $(cat /run/web2.pid)"])


def test_agent_is_killed(cluster, web2):
    """QEMU stands in pre-switchover and nobody is there: the next agent takes up what it finds."""
    vm, log, start = web2
    with Agent(cluster) as agent:
        ident = agent.prepared()["id"]
        agent.child.send_signal(signal.SIGKILL)
        agent.child.wait()
    with start() as incoming:
        set_pause(vm)
        vm.monitor.execute("migrate", uri=incoming.uri)
        wait_until("QEMU to wait", lambda: vm.monitor.execute("query-migrate")["status"] == "pre-switchover", 30)
        with Agent(cluster) as agent:
            assert agent.prepared()["id"] == ident
            code, done, err = agent.result()
        assert (code, done["outcome"]) == (0, "moved"), (code, done, err)
        log.wait_records(20, 30)


def test_agent_is_interrupted_while_qemu_hangs(cluster, web2):
    """The agent does not wait for QEMU, and yet the guest runs again once QEMU wakes up."""
    vm, log, start = web2
    set_pause(vm)
    with Agent(cluster) as agent:
        agent.prepared()
        with start() as incoming:
            wait_until("the agent to listen", lambda: {"capability": "events", "state": True} in
                       vm.monitor.execute("query-migrate-capabilities"))
            agent.child.send_signal(signal.SIGSTOP)
            vm.monitor.execute("migrate", uri=incoming.uri)
            wait_until("QEMU to wait", lambda: vm.monitor.execute("query-migrate")["status"] == "pre-switchover", 30)
            vm.child.send_signal(signal.SIGSTOP)
            agent.child.send_signal(signal.SIGINT)
            agent.child.send_signal(signal.SIGCONT)
            code, done, err = agent.result()
            vm.child.send_signal(signal.SIGCONT)
            wait_until("the guest to run", vm.runs, 30)
    assert (code, done["outcome"]) == (FAILED, "kept") and "will cancel the migration" in err, (code, done, err)
    log.wait_records(20, 30)


def test_qemu_would_not_wait(cluster, web2):
    """Without the capability the guest would leave before its disks: the migration is cancelled."""
    vm, log, start = web2
    vm.monitor.execute("migrate-set-parameters", max_bandwidth=100000)
    with Agent(cluster) as agent:
        agent.prepared()
        with start() as incoming:
            assert vm.migrate(incoming.uri) == "cancelled"
            code, done, err = agent.result()
    assert (code, done["outcome"]) == (KEPT, "kept") and "pause-before-switchover" in err, (code, done, err)
    log.wait_records(20, 30)


def test_never_converges(cluster, web2):
    """An agent that comes when the copy has begun hears no events of QEMU's, and ends it all the same."""
    vm, log, start = web2
    with Agent(cluster) as agent:
        agent.prepared()
        agent.child.send_signal(signal.SIGKILL)
        agent.child.wait()
    with start() as incoming:
        vm.monitor.execute("migrate-set-capabilities", capabilities=[{"capability": "events", "state": False}])
        vm.monitor.execute("migrate-set-parameters", max_bandwidth=SLOW, downtime_limit=8)
        set_pause(vm)
        vm.monitor.execute("migrate", uri=incoming.uri)
        with Agent(cluster, "--max-blackout", "10") as agent:
            agent.prepared()
            code, done, err = agent.result()
    assert (code, done["outcome"]) == (KEPT, "kept") and "changes its memory too fast" in err, (code, done, err)
    log.wait_records(20, 30)


def test_destination_fails_at_the_switch_over(cluster, web2):
    """The disks stay or come back, and the guest goes on where it was."""
    vm, log, start = web2
    proxy = vm.node.popen(["/usr/bin/python3", MONITOR, SOCKET, "migrate-continue"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True)
    try:
        assert proxy.stdout.readline() == "ready\n"
        with Agent(cluster) as agent:
            agent.prepared()
            with start() as incoming:
                set_pause(vm)
                vm.monitor.execute("migrate", uri=incoming.uri)
                assert proxy.stdout.readline() == "held\n"
                incoming.end()
            proxy.stdin.write("go\n")
            proxy.stdin.flush()
            code, done, err = agent.result()
        assert (code, done["outcome"]) == (KEPT, "kept"), (code, done, err)
        log.wait_records(20, 30)
    finally:
        proxy.kill()
        proxy.communicate()
