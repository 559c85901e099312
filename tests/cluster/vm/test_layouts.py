# SPDX-License-Identifier: GPL-2.0-or-later
"""The file layouts of the platforms of docs/INTEGRATION.md. Each VM runs, migrates and loses no record."""
import contextlib
import os

import pytest

from plainvm import PlainVm
from proxmox import DISK_SIZE, last_handoff
from vm import bootsector, paths
from vm.seriallog import SerialLog

pytestmark = pytest.mark.qemu
OVERLAY = "qemu-img create -q -f qcow2 -F qcow2 -b"
# The disk, the script that makes it from the template $0, and what the platform does beside the running VM.
LAYOUTS = {
    "cloudstack": ("7c1f0a52-0d0e",
                   f"qemu-img convert -O qcow2 $0 3b9e61c4-77aa; {OVERLAY} $PWD/3b9e61c4-77aa 7c1f0a52-0d0e",
                   "mkdir -p KVMHA; date +%s >KVMHA/hb-host; qemu-img info -U 7c1f0a52-0d0e"),
    "opennebula": ("0/42/disk.0", f"""mkdir -p 1 0/42/disk.0.snap; qemu-img convert -O qcow2 $0 1/f3a9; cd 0/42
                   {OVERLAY} $PWD/../../1/f3a9 disk.0.snap/0
                   {OVERLAY} $PWD/disk.0.snap/0 disk.0.snap/1; ln -s disk.0.snap/1 disk.0""",
                   "echo '<domain/>' >0/42/deployment.1; du -s 0/42"),
    "nova": ("5d2c/disk", """mkdir _base 5d2c locks; cp $0 _base/a94a8fe5; truncate -s 1M 5d2c/disk.config
             qemu-img create -q -f qcow2 -F raw -b $PWD/_base/a94a8fe5 5d2c/disk""",
             "flock locks/nova-a94a8fe5 touch _base/a94a8fe5; echo boot >>5d2c/console.log"),
    "ganeti": ("web1.example/9e0b.sharedfile.disk0", "mkdir web1.example; cp $0 web1.example/9e0b.sharedfile.disk0",
               "stat web1.example/*"),
}


@pytest.mark.parametrize("platform", LAYOUTS)
def test_layout(cluster, place, tmp_path, platform):
    paths.build_all()
    n1, n2, n3 = cluster.nodes
    name, make, beside = LAYOUTS[platform]
    disks = [(f"{place}/{name}", "raw" if platform == "ganeti" else "qcow2")]
    template, copy = tmp_path / "template", tmp_path / "copy"
    template.write_bytes(b"")
    bootsector.install(template)
    os.truncate(template, DISK_SIZE)
    n1.run(["sh", "-ec", f"cd {place}; {make}", template])
    with SerialLog(tmp_path / "serial.log") as log, contextlib.ExitStack() as stack:
        source = stack.enter_context(PlainVm(n1, disks, log.path))
        log.wait_records(20, 30)
        for node in (n1, n2):
            node.run(["sh", "-ec", f"cd {place}; {beside}"])
        target = stack.enter_context(PlainVm(n2, disks, log.path, incoming=True))
        assert source.migrate(target.uri) == "completed"
        log.wait_records(20, 30)
        assert last_handoff(n2)["outcome"] == "moved"
        stack.close()
        assert log.error is None
    n3.run(["qemu-img", "convert", "-f", disks[0][1], "-O", "raw", disks[0][0], copy])
    assert bootsector.lost(copy, [record.number for record in log.records]) == []
