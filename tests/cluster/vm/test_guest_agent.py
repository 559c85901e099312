# SPDX-License-Identifier: GPL-2.0-or-later
"""A checkpoint freezes a Linux guest through the real QEMU guest agent, under vm-launch and under libvirt."""
import contextlib
from pathlib import Path

import pytest

from harness.wait import wait_until
from test_import import KERNEL_LINE
from test_libvirt import hosts  # noqa: F401
from vm import paths
from vm.seriallog import SerialLog
from vmcommands import csvadm, nodes  # noqa: F401

pytestmark = pytest.mark.qemu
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

    def saved(checkpoint):
        return node.run(["debugfs", "-R", "cat numbers", f"{place}/a.{checkpoint}.raw"]).stdout.split()

    def create(checkpoint, *options):
        return csvadm(node, "vm", "checkpoint", "create", "web1", checkpoint, *options)["frozen_filesystems"]

    with start(request, node, place, tmp_path) as log:
        log.wait_line("WROTE 10", 200)
        assert create("plain", "--no-freeze") is None and saved("plain") == []
        before = written()
        assert create("frozen") == 1
        assert saved("frozen")[:before] == [str(number + 1) for number in range(before)]
        node.run(["e2fsck", "-fn", f"{place}/a.frozen.raw"])
        after = written()
        wait_until("the thawed guest to write", lambda: written() > after + 2)
