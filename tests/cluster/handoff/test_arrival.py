# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm migrate succeeds only if the guest runs at the destination, and a VM with a TPM commits like any other."""
import signal
import subprocess
from contextlib import contextmanager, nullcontext

import pytest

import test_attach
from daemons import pid_of, stop_pids
from harness import csvfs
from harness.wait import wait_until
from test_attach import web2  # noqa: F401
from test_commit import has_sound_bitmap, monitor_of, qcow2  # noqa: F401
from test_migrate import (FAILED, KEPT, MONITOR, Held, csvadm, goes_on, hooks, kill_qemu, last_handoff,  # noqa: F401
                          launch, qemus, web1)
from vm import bootsector

pytestmark = pytest.mark.qemu


@contextmanager
def held_monitor(node, path, *commands):
    """Puts monitor.py in front of a monitor. Yields its process."""
    with node.popen(["/usr/bin/python3", MONITOR, path, *commands], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                    text=True, bufsize=1) as proxy:
        try:
            assert proxy.stdout.readline() == "ready\n"
            yield proxy
        finally:
            proxy.kill()


def stop_autostart(node):
    """The incoming QEMU will leave the guest paused, as it does when it cannot activate an image."""
    with monitor_of(node) as monitor:
        monitor.execute("stop")


def migrate(source, to, check=0):
    return csvadm(source, "migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}", check=check)


def start_with_tpm(node, place, disk):
    node.run(["mkdir", f"{place}/tpm"])
    definition = bootsector.definition("web1", disk, image_format=disk.rpartition(".")[2])
    definition = definition.replace("[vm]\n", "[vm]\nmachine = pc\n")  # its bus allows hot-plug
    node.run(["sh", "-c", 'cat >"$0"', f"{place}/web1.ini"], input=definition + "[tpm]\nstate = tpm\n")
    launch(node, f"{place}/web1.ini")
    goes_on(node)


def test_guest_that_arrives_paused_is_resumed(cluster, web1):  # noqa: F811
    with Held(cluster) as held:
        stop_autostart(held.n2)
        code, done, err = held.end()
    assert (code, done["outcome"]) == (0, "moved"), (code, done, err)
    goes_on(held.n2)


@pytest.mark.parametrize("has_written", [False, True])
def test_destination_ends_after_the_commit(cluster, web1, has_written):  # noqa: F811
    """The guest goes on at the source if it has not written at the destination. The exit code is never 0."""
    with Held(cluster) as held:
        if not has_written:
            stop_autostart(held.n2)
        with held_monitor(held.n2, "/run/csvfs/vm/web1.qmp", "query-status") as proxy:
            held.go_on()
            assert proxy.stdout.readline() == "held\n"
            assert last_handoff(held.n1)["outcome"] == "moved"
            if has_written:
                goes_on(held.n2)
            kill_qemu(held.n2)
        code, done, err = held.result()
    assert (code, done["outcome"]) == ((FAILED, "moved") if has_written else (KEPT, "kept")), (code, done, err)
    assert "the guest does not run on node n2" in err
    if not has_written:
        goes_on(held.n1)


def test_switch_reboots_after_the_commit(cluster, web1):  # noqa: F811
    """The outage is longer than csvadm waits for a csvlockd that restarts."""
    with Held(cluster) as held:
        with held_monitor(held.n2, "/run/csvfs/vm/web1.qmp", "query-status") as proxy:
            held.go_on()
            assert proxy.stdout.readline() == "held\n"
            for node in cluster.nodes:
                cluster.net_cut(node.name)
            proxy.stdin.write("go\n")
            cluster.wait_until("n1 to lose quorum", lambda: csvfs.volume_state(held.n1) == "no quorum", 30)
            with pytest.raises(subprocess.TimeoutExpired):
                held.migrate.wait(11)
            for node in cluster.nodes:
                cluster.net_heal(node.name)
            code, done, err = held.result()
    assert (code, done["outcome"]) == (0, "moved"), (code, done, err)
    assert not qemus(held.n1) and last_handoff(held.n1)["state"] == "done"
    goes_on(held.n2)


def test_tpm_with_bitmap_and_lazy_refcounts(cluster, place, qcow2, hooks):  # noqa: F811
    """On the way back csvadm is killed at the switch-over, and csvlockd commits without it."""
    n1, n2 = cluster.nodes[:2]
    start_with_tpm(n2, place, "web1.qcow2")
    assert any(file["path"].endswith("tpm/.lock") for file in migrate(n2, n1)["handoff"]["files"])
    goes_on(n1)
    wait_until("the first QEMU and its swtpm to end", lambda: not qemus(n2) and not n2.named("swtpm"), 30)
    with Held(cluster) as held:
        held.migrate.kill()
        held.migrate.wait()
        held.go_on("drop")
        goes_on(n2)
    csvadm(n1, "handoff", "finish", last_handoff(n1)["id"])
    with monitor_of(n2) as monitor:
        assert has_sound_bitmap(monitor)


def test_destination_fails_after_it_has_loaded_the_tpm(cluster, place, qcow2, hooks):  # noqa: F811
    """Its swtpm has had the state's lock by then, and the guest can still go on at the source."""
    n1, n2 = cluster.nodes[:2]
    start_with_tpm(n1, place, "web1.qcow2")
    with monitor_of(n1) as monitor:
        monitor.execute("device_add", driver="virtio-rng-pci", id="unknown-there")
    assert migrate(n1, n2, check=KEPT)["outcome"] == "kept"
    goes_on(n1)
    assert csvadm(n2, "vhd", "info", f"{place}/tpm/.lock")["lease"]["node"] == "n1"


@pytest.mark.parametrize("answer, disk", [("go", "disk0.raw"), ("late", "disk0.raw"), (None, "web1.qcow2")])
def test_tpm_with_small_socket_buffers(cluster, place, qcow2, hooks, answer, disk):  # noqa: F811
    """The destination reads nothing while its swtpm waits for the commit. A disk with a bitmap cannot move early."""
    n1, n2 = cluster.nodes[:2]
    start_with_tpm(n1, place, disk)
    limits = [(node, name, node.run(["sysctl", "-n", name]).stdout.strip())
              for node, name in ((n1, "net.ipv4.tcp_wmem"), (n2, "net.ipv4.tcp_rmem"))]
    try:
        for node, name, _ in limits:
            node.run(["sysctl", "-w", f"{name}=4096 4096 4096"])
        with held_monitor(n1, "/run/csvfs/vm/web1.qmp", "migrate-continue") if answer else nullcontext() as proxy:
            if answer:
                proxy.stdin.write(f"{answer}\n")
            ends = {step["name"]: step["end_ms"] for step in migrate(n1, n2)["steps"]}
    finally:
        for node, name, before in limits:
            node.run(["sysctl", "-w", f"{name}={before}"])
    goes_on(n2)
    if disk == "disk0.raw":
        assert ends["storage_handoff"] < ends["final_copy"]
    else:
        with monitor_of(n2) as monitor:
            assert has_sound_bitmap(monitor)


def test_attach_limits_the_commit(cluster, web2):  # noqa: F811
    """csvfs stalls at the switch-over. The orchestrator never sees `completed`, so it keeps the source's QEMU."""
    vm, log, start = web2
    csvfs_pid = pid_of(vm.node, "csvfs")
    with held_monitor(vm.node, test_attach.SOCKET, "query-tpm", "query-tpm") as proxy:
        proxy.stdin.write("go\n")  # the second one ends the check of the disks before the switch-over
        with test_attach.Agent(cluster, "--max-blackout", "2000") as agent:
            agent.prepared()
            with start() as incoming:
                test_attach.set_pause(vm)
                vm.monitor.execute("migrate", uri=incoming.uri)
                assert [proxy.stdout.readline() for _ in range(2)] == ["held\n"] * 2
                stop_pids(vm.node, [csvfs_pid])
                try:
                    proxy.stdin.write("go\n")
                    vm.node.run(["sleep", "2.5"])
                finally:
                    vm.node.signal([csvfs_pid], signal.SIGCONT)
                code, done, err = agent.result()
                assert vm.wait_migrated() == "cancelled"
    assert (code, done["outcome"]) == (KEPT, "kept"), (code, done, err)
    log.wait_records(20, 30)
