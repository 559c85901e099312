# SPDX-License-Identifier: GPL-2.0-or-later
"""One node loses the LUN for longer than the default path_timeout. The test sleeps that long."""
from commands import volume
from harness.instance import MOUNT_POINT
from test_outage import PATH_TIMEOUT_S


def test_node_fails_while_the_others_reach_the_lun(cluster):
    one = cluster.node("n1")
    cluster.lun_cut("n1")
    cluster.wait_until("n1 to fail", lambda: volume(one)["state"] == "failed", 2 * PATH_TIMEOUT_S, every=5)
    cluster.node("n2").run(["touch", f"{MOUNT_POINT}/file"])
