# SPDX-License-Identifier: GPL-2.0-or-later
"""A node that logs in to a reserved LUN cannot read its cache mode, so its kernel assumes write-through."""
from commands import volume as status
from harness import csvfs
from harness.instance import MOUNT_POINT
from test_disk_idle import SYSFS, mount_again, restart_target

# Prints how many SYNCHRONIZE CACHE commands the host sends while it writes and flushes the file $0, $1 times.
# At level 1024 the kernel logs every SCSI command that it sends.
COUNT_FLUSHES = """
set -e
dd if=/dev/zero of="$0" bs=4096 count=1 conv=fsync status=none
dmesg --clear
echo 1024 >/proc/sys/dev/scsi/logging_level
for i in $(seq "$1"); do
    dd if=/dev/urandom of="$0" bs=4096 count=1 conv=notrunc,fdatasync status=none
done
echo 0 >/proc/sys/dev/scsi/logging_level
dmesg | grep -c 'Synchronize Cache' || true
"""
FLUSHES = 10


def reboot(lab):
    node = lab.nodes[0]
    node.kill()
    lab.heal()
    assert node.run(["sh", "-c", f"cat {SYSFS}/queue/write_cache", lab.disk()]).stdout == "write through\n"
    return node


def test_a_rebooted_node_flushes_the_lun(lab):
    node = reboot(lab)
    assert int(node.run(["sh", "-c", COUNT_FLUSHES, f"{MOUNT_POINT}/flushed", FLUSHES]).stdout) >= FLUSHES


def test_a_rebooted_node_unmounts_cleanly_after_a_target_restart(lab):
    node = reboot(lab)
    mount_again(lab, node)
    restart_target(lab)
    csvfs.csvadm(node, ["umount", MOUNT_POINT])
    csvfs.mount(node, lab.disk())
    assert status(node)["state"] == "online"
