# SPDX-License-Identifier: GPL-2.0-or-later
"""The feature clones is enabled only when no node of release 0.2.0 has the volume mounted."""
import pytest

from agents import Agent
from harness.instance import MOUNT_POINT, VOLUME
from versions import NEW, V0_2

BUSY, UNKNOWN_FEATURE = 3, 9
DISK, CLONE = f"{MOUNT_POINT}/disk.raw", f"{MOUNT_POINT}/clone.raw"


@pytest.mark.qemu
def test_upgrade_of_a_mounted_volume(start_cluster):
    cluster = start_cluster(NEW, V0_2)
    new, old = cluster.nodes
    assert "clones" not in new.adm("volume", "info", VOLUME)["features"]
    old.run(["dd", "if=/dev/urandom", f"of={DISK}", "bs=1M", "count=4"])
    with Agent(old, vm="web1") as guest:
        guest.open("disk", DISK, "O_RDWR")
        guest.pwrite("disk", "before", 0)
        assert "node n2" in new.adm("volume", "upgrade", VOLUME, code=BUSY)["error"]["message"]
        for verb in ("freeze", "thaw"):
            old.adm("volume", verb, VOLUME)
        new.reload()  # n1 is idle, and has given the volume's lock away.
        for version in (NEW, V0_2):
            old.install(version)
            old.reload()
        new.adm("volume", "upgrade", VOLUME, code=BUSY)
        old.install(NEW)
        old.reload()
        new.adm("volume", "upgrade", VOLUME)
        old.adm("clone", DISK, CLONE)
        guest.pwrite("disk", "after!", 0)

        old.install(V0_2)
        assert old.run(["csvadm", "node", "reload"], check=False).returncode
        old.install(NEW)
        old.reload()
        guest.pwrite("disk", "still", 1 << 20)
    assert [new.run(["head", "-c", "6", path]).stdout for path in (DISK, CLONE)] == ["after!", "before"]
    cluster.check_volume()
    old.install(V0_2)
    old.adm("mount", cluster.lun, MOUNT_POINT, code=UNKNOWN_FEATURE)
