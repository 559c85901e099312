# SPDX-License-Identifier: GPL-2.0-or-later
"""A target with slow storage.

tgt finishes the commands of a session that has ended, and they must not overwrite newer data. No limit may end a mount
while the LUN answers.
"""
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from commands import refused, volume
from daemons import crash, lockd_pids
from harness import csvfs, faults
from harness.instance import BIN, MOUNT_POINT

OLD, SLOW, NEW = (word * 1024 for word in ("OLD.", "SLOW", "NEW."))
DELAY_S = 2  # of the slow write


def end_connections(cluster, node):
    cluster.target.end_connections(node)


def clear_keys_and_end_connections(cluster, node):
    """The node's key is then missing, as it is after a restart of the target."""
    cluster.node("n3").run([BIN / "lun-witness", cluster.lun, "clear"])
    end_connections(cluster, node)


def late_write_is_not_overtaken(cluster, place, agent, fault, delay_s=DELAY_S, name="disk.img"):
    agent.open("disk", f"{place}/{name}", "O_RDWR|O_CREAT")
    agent.pwrite("disk", OLD, 0)
    agent.fsync("disk")

    def write_twice():
        agent.pwrite("disk", SLOW, 0)
        agent.pwrite("disk", NEW, 0)
        agent.fsync("disk")

    with ThreadPoolExecutor() as pool, cluster.target.hold_write() as slow:
        writes = pool.submit(write_twice)
        slow.wait()
        fault(cluster, agent.node)
        wait([writes], delay_s)
        slow.release()
        writes.result()
    assert agent.pread("disk", len(NEW), 0) == NEW
    for node in cluster.nodes:  # They all register again if the keys were cleared.
        node.run(["dd", "if=/dev/zero", f"of={place}/{node.name}", "count=1", "conv=fsync"])
        csvfs.wait_online(node)


# Safety rules: F2
@pytest.mark.parametrize("fault", [end_connections, clear_keys_and_end_connections, lambda _, node: crash(node)],
                         ids=["reconnect", "cleared", "crash"])
def test_late_write_is_not_overtaken(cluster, place, trio, fault):
    late_write_is_not_overtaken(cluster, place, trio[0], fault)


def test_reload_is_refused_and_a_crash_is_survived(cluster, place, trio):
    """The successor needs about 30 commands in a row, which is more than its 20 s."""
    node, agent = cluster.node("n1"), trio[0]
    agent.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
    agent.pwrite("disk", OLD, 0)
    before, lockd = volume(node), lockd_pids(node)
    faults.slow_lun(cluster, DELAY_S)
    refused(node, 3, "node", "reload", parts=["the LUN is too slow"])
    assert (volume(node)["since"], lockd_pids(node)) == (before["since"], lockd)
    crash(node)
    node.run(["stat", "-f", MOUNT_POINT], timeout=300)
    faults.end(cluster)
    assert agent.pread("disk", len(OLD), 0) == OLD
    csvfs.wait_online(node)
    assert (volume(node)["incarnation"], volume(node)["restarts"]) == (before["incarnation"], before["restarts"] + 1)
