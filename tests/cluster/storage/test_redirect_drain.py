# SPDX-License-Identifier: GPL-2.0-or-later
"""The last relay is not drained while its own I/O pauses, as it does on tgt at each change of route."""
import signal

import redirect
from commands import refused, volume
from daemons import pid_of, stop_pids
from harness import csvfs
from harness.instance import MOUNT_POINT
from redirect import WAIT_S


def test_paused_last_relay_is_not_drained(cluster):
    one, two, three = cluster.nodes
    with redirect.addresses(cluster):
        csvfs.csvadm(three, ["umount", MOUNT_POINT])
        cluster.lun_cut("n1")
        redirect.wait_redirected(cluster, one)
        cluster.wait_until("n2 to know of it", lambda: volume(two)["redirected_nodes"], WAIT_S)
        stop_pids(one, stopped := [pid_of(one, "csvfs")])  # so that n1 still counts as redirected
        try:
            cluster.lun_cut("n2")
            cluster.wait_until("n2 to pause", lambda: volume(two)["state"] == "paused", WAIT_S)
            refused(two, 3, "node", "drain", parts=["node n1 reaches volume vol1 only through this node"])
        finally:
            one.signal(stopped, signal.SIGCONT)
