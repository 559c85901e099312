# SPDX-License-Identifier: GPL-2.0-or-later
"""The last node that shuts down and the first that comes up have no quorum."""
import subprocess

from harness import csvfs
from harness.instance import MOUNT_POINT


def test_unmount_and_mount_without_quorum(cluster):
    n1 = cluster.node("n1")
    n1.run(["sh", "-c", f"echo last words >{MOUNT_POINT}/boot"])
    for name in ("n2", "n3"):
        cluster.node(name).run(["csvadm", "umount", MOUNT_POINT], timeout=90)
    cluster.net_cut("n1")
    cluster.wait_until("n1 to lose quorum", lambda: csvfs.volume_state(n1) == "no quorum", 30)
    assert n1.run(["csvadm", "umount", MOUNT_POINT], timeout=90).stderr == ""
    assert "clean: yes" in n1.run(["csvadm", "check", cluster.lun], timeout=90).stdout

    words = ["csvadm", "mount", cluster.lun, MOUNT_POINT, "-o", f"_netdev,{csvfs.mount_options(n1)}"]
    with n1.popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as mount:
        try:
            told = mount.stderr.readline()
        finally:
            cluster.net_heal("n1")
        assert mount.wait(200) == 0 and "no quorum; waiting" in told
    assert n1.run(["cat", f"{MOUNT_POINT}/boot"]).stdout == "last words\n"
    n1.run(["rm", f"{MOUNT_POINT}/boot"])
