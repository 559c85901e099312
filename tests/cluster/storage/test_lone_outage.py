# SPDX-License-Identifier: GPL-2.0-or-later
"""Some nodes lose the LUN for longer than the default path_timeout. The test sleeps that long."""
from commands import volume
from daemons import crash
from harness.instance import MOUNT_POINT
from test_outage import PATH_TIMEOUT_S


def test_node_fails_while_the_others_reach_the_lun(cluster):
    """n2 crashes meanwhile, and its successor gives up too."""
    one, two, three = cluster.nodes
    cluster.lun_cut("n1")
    cluster.lun_cut("n2")
    crash(two)
    cluster.wait_until("n1 to fail", lambda: volume(one).get("state") == "failed", 2 * PATH_TIMEOUT_S, every=5)
    log = two.dir / "csvfs.log"
    cluster.wait_until("n2 to give up", lambda: "cannot continue the mount" in log.read_text(encoding="utf-8"),
                       PATH_TIMEOUT_S, every=1)
    three.run(["touch", f"{MOUNT_POINT}/file"])
