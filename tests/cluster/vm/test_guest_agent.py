# SPDX-License-Identifier: GPL-2.0-or-later
"""A checkpoint freezes a Linux guest through the real QEMU guest agent, under vm-launch and under libvirt.

A stand-in for the agent shows when the guest is frozen and thawed.
"""
import contextlib
import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from guestagent import GuestAgent
from harness.instance import BIN, ROOT
from harness.wait import wait_until
from test_handoff_volumes import SECOND, mount_second, umount_everywhere
from test_import import KERNEL_LINE
from test_libvirt import hosts  # noqa: F401
from vm import paths
from vm.seriallog import SerialLog
from vmcommands import create, csvadm, echo_guest, nodes, run  # noqa: F401

pytestmark = pytest.mark.qemu
DISK = "/machine/peripheral/virtio-disk0/virtio-backend"
COUNTS = "inode.130"  # the lock for which all clones of a volume take turns
DEFINITION = """[vm]
name = web1
memory = 192
agent = yes
kernel = vmlinux
initrd = initramfs.cpio
append = {append}
[disk 0]
path = a.raw
[serial]
log = web1.log
"""
DOMAIN = """<domain type='qemu'>
  <name>web1</name> <memory unit='MiB'>192</memory> <vcpu current='1'>2</vcpu> <iothreads>1</iothreads>
  <os><type machine='pc'>hvm</type> <kernel>{place}/vmlinux</kernel> <initrd>{place}/initramfs.cpio</initrd>
    <cmdline>{append}</cmdline></os>
  <features><acpi/></features>
  <devices>
    <disk type='file'><driver name='qemu' type='raw' cache='none' io='native' iothread='1'/>
      <source file='{place}/a.raw'/> <target dev='vda' bus='virtio'/></disk>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <serial type='file'><source path='{log}' append='on'><seclabel model='dac' relabel='no'/></source></serial>
    <memballoon model='none'/>
  </devices>
</domain>"""


def checkpoint(node, vm, name, *options):
    return csvadm(node, "vm", "checkpoint", "create", vm, name, *options)


@contextlib.contextmanager
def launched(request, node, place, tmp_path):
    request.getfixturevalue("nodes")
    node.path(f"{place}/web1.ini").write_text(DEFINITION.format(append=KERNEL_LINE))
    with SerialLog(Path(node.path("/var/log/csvfs/vm/web1.log"))) as log:
        csvadm(node, "vm", "start", f"{place}/web1.ini")
        yield log


@contextlib.contextmanager
def domain(request, node, place, tmp_path):
    host, xml = request.getfixturevalue("hosts")[0], tmp_path / "domain.xml"
    xml.write_text(DOMAIN.format(place=place, append=KERNEL_LINE, log=tmp_path / "serial.log"))
    with SerialLog(tmp_path / "serial.log") as log:
        host.virsh("create", xml)
        try:
            yield log
        finally:
            host.virsh("destroy", "web1")


@pytest.mark.parametrize("start", [launched, domain])
def test_a_checkpoint_has_what_the_guest_had_only_in_memory(request, cluster, place, tmp_path, start):
    node = cluster.nodes[0]
    node.run(["cp", paths.KERNEL, paths.BUILD / "agent" / "initramfs.cpio", place])
    node.run(["sh", "-ec", f"truncate -s 16M {place}/a.raw; mke2fs -q -t ext4 {place}/a.raw; cd {place};"
                           "cp --sparse=always a.raw thin; mv thin a.raw"])

    def written():
        return sum(text.startswith("WROTE") for _, text in log.lines)

    def saved(name):
        return node.run(["debugfs", "-R", "cat numbers", f"{place}/a.{name}.raw"]).stdout.split()

    with start(request, node, place, tmp_path) as log:
        log.wait_line("WROTE 10", 200)
        assert checkpoint(node, "web1", "plain", "--no-freeze")["frozen_filesystems"] is None and saved("plain") == []
        before = written()
        assert checkpoint(node, "web1", "frozen")["frozen_filesystems"] == 1
        assert saved("frozen")[:before] == [str(number + 1) for number in range(before)]
        node.run(["e2fsck", "-fn", f"{place}/a.frozen.raw"])
        after = written()
        wait_until("the thawed guest to write", lambda: written() > after + 2)


def test_a_frozen_guest_is_always_thawed(nodes, tmp_path):  # noqa: F811
    n1 = nodes[0]
    create(n1, tmp_path, "web1")
    csvadm(n1, "vm", "start", "web1")
    silent = run(n1, 0, "--json", "vm", "checkpoint", "create", "web1", "no-agent")
    assert (silent.stderr, json.loads(silent.stdout)["frozen_filesystems"]) == ("", None)
    with GuestAgent(n1, "web1") as agent:
        assert csvadm(n1, "vm", "backup", "web1", tmp_path / "backup")["frozen_ms"] >= agent.frozen_ms
        assert checkpoint(n1, "web1", "two", "--no-freeze")["frozen_ms"] is None
        assert agent.calls == ["freeze", "thaw"]
        with n1.popen([BIN / "csvadm", "vm", "checkpoint", "create", "web1", "three"]) as command:
            agent.on_freeze = command.kill
        wait_until("the thaw", lambda: agent.calls == ["freeze", "thaw"] * 2)
        wait_until("the helper to end", lambda: not n1.path("/run/csvfs/vm/web1.frozen").exists())
        agent.on_freeze = lambda: os.kill(agent.helper, signal.SIGKILL)
        assert checkpoint(n1, "web1", "no-helper")["frozen_filesystems"] is None
        assert agent.calls == ["freeze", "thaw"] * 3
        agent.on_freeze = lambda: setattr(agent, "frozen", False)  # as when the guest's own timeout ends the freeze
        assert checkpoint(n1, "web1", "too-late")["frozen_filesystems"] is None
        agent.frozen = True  # by the administrator
        checkpoint(n1, "web1", "three")
        assert agent.frozen


@contextlib.contextmanager
def stoppable_volume(cluster, *options):
    """vol2 on n1 and n2. The csvfs of n1 stops at the place that the file names."""
    n1, n2, _ = cluster.nodes
    lun, stop = cluster.instance.lun_url(2), n1.dir / "stop"
    csvadm(n1, "format", lun, "--name", "vol2", "--cluster", cluster.instance.name, "--journal", "16M", "--force",
           *options)
    mount_second(cluster, n2)
    n1.run(["mkdir", "-p", SECOND])
    n1.run(["env", f"CSV_STOP_FILE={stop}", ROOT / "build/bugs/bin/csvadm", "mount", lun, SECOND,
            "-o", f"lock=cpg,node=n1,log={n1.dir}/csvfs-vol2.log"])
    try:
        yield stop
    finally:
        for node in n1, n2:
            csvadm(node, "vm", "stop", "--all", "--force")
        umount_everywhere(cluster)


def start_on_vhdx(node, folder, name):
    csvadm(node, "vhd", "convert", echo_guest(folder), f"{SECOND}/{name}.vhdx", "--type", "dynamic")
    csvadm(node, "vm", "create", name, "--disk", f"{SECOND}/{name}.vhdx", "--memory", "32M", "--accel", "tcg")
    csvadm(node, "vm", "start", name)


@contextlib.contextmanager
def held_after_the_thaw(node, agent, stop, place):
    """Holds a checkpoint of web1 there. It must have the guest's write from the freeze, and lack that from the thaw."""
    def write(pattern):
        agent.monitor.execute("human-monitor-command", command_line=f'qemu-io -d {DISK} "write -P {pattern} 512k 4k"')

    agent.on_freeze, agent.on_thaw = lambda: write(1), lambda: write(2)
    stop.write_text(f"{place} hold")
    with ThreadPoolExecutor() as pool:
        command = pool.submit(checkpoint, node, "web1", "one")
        try:
            wait_until(f"csvfs to reach {place}", stop.with_suffix(".held").exists)
            wait_until("the thaw", lambda: agent.calls == ["freeze", "thaw"])
            yield pool
        finally:
            stop.with_suffix(".held").unlink(missing_ok=True)
    result = command.result()
    file, = result["files"]
    for path, pattern in (file["view"], 1), (f"{file['disk']}@raw", 2):
        node.run(["qemu-io", "-rU", "-f", "raw", path, "-c", f"read -P {pattern} 512k 4k"])
    assert result["frozen_filesystems"] == 2
    assert result["held_ms"] >= result["frozen_ms"] >= agent.frozen_ms


def test_a_guest_is_frozen_neither_for_its_map_nor_for_another_vm(cluster, nodes, tmp_path):  # noqa: F811
    n1, n2, _ = nodes

    def waits_for_its_turn():
        locks = csvadm(n2, "lock", "list", "vol2")["locks"]
        return any(lock["resource"] == COUNTS and lock["waiters"] for lock in locks)

    with stoppable_volume(cluster) as stop:
        start_on_vhdx(n1, tmp_path, "web1")
        start_on_vhdx(n2, tmp_path, "web2")
        with GuestAgent(n1, "web1") as first, GuestAgent(n2, "web2") as second:
            with held_after_the_thaw(n1, first, stop, "CLONE.instant") as pool:
                other = pool.submit(checkpoint, n2, "web2", "one")
                wait_until("the other checkpoint to wait", waits_for_its_turn)
                assert second.calls == []
            assert other.result()["frozen_filesystems"] == 2 and second.calls == ["freeze", "thaw"]


def test_a_guest_is_thawed_before_its_parent_disk_is_sealed(cluster, nodes, tmp_path):  # noqa: F811
    n1 = nodes[0]
    with stoppable_volume(cluster, "--no-clones") as stop:
        start_on_vhdx(n1, tmp_path, "web1")
        with GuestAgent(n1, "web1") as agent, held_after_the_thaw(n1, agent, stop, "CHECKPOINT.sealing"):
            pass
