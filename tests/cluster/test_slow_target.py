# SPDX-License-Identifier: GPL-2.0-or-later
"""tgt finishes the commands of a session that has ended. If its storage is slow, they must not overwrite newer data."""
import ctypes
import os
import re
import socket
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from daemons import crash
from harness import csvfs
from harness.instance import BIN, ROOT

OLD, SLOW, NEW = (word * 1024 for word in ("OLD.", "SLOW", "NEW."))
DELAY_S = 2  # of the slow write


def end_connections(cluster, node):
    """Shuts tgtd's sockets to the node down. tgtadm would leave them open until their commands have ended."""
    listed = cluster.target.run(["ss", "-Htnp", "state", "established", "dst", node.address("stor")]).stdout
    found = re.findall(r"pid=(\d+),fd=(\d+)", listed)
    assert found, listed
    for pid, descriptor in found:
        process = os.pidfd_open(int(pid))
        with socket.socket(fileno=ctypes.CDLL(None).pidfd_getfd(process, int(descriptor), 0)) as connection:
            connection.shutdown(socket.SHUT_RDWR)
        os.close(process)


def clear_keys_and_end_connections(cluster, node):
    """The node's key is then missing, as it is after a restart of the target."""
    cluster.node("n3").run([BIN / "lun-witness", cluster.lun, "clear"])
    end_connections(cluster, node)


def late_write_is_not_overtaken(cluster, place, agent, signal_file, fault, delay_s=DELAY_S):
    with pytest.MonkeyPatch.context() as patch:
        cluster.target.stop()
        patch.setenv("LD_PRELOAD", str(ROOT / "build" / "lib" / "slow-write.so"))
        patch.setenv("SLOW_WRITE", str(signal_file))
        cluster.target.start()
    agent.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
    agent.pwrite("disk", OLD, 0)
    agent.fsync("disk")

    def write_twice():
        agent.pwrite("disk", SLOW, 0)
        agent.pwrite("disk", NEW, 0)
        agent.fsync("disk")

    with ThreadPoolExecutor() as pool:
        writes = pool.submit(write_twice)
        try:
            cluster.wait_until("the write to reach the storage", signal_file.exists, 30)
            fault(cluster, agent.node)
            wait([writes], delay_s)
        finally:
            signal_file.write_text("go")
        writes.result()
    cluster.wait_until("the slow write to land", lambda: not signal_file.exists(), 30)
    assert agent.pread("disk", len(NEW), 0) == NEW
    for node in cluster.nodes:  # They all register at the restarted target.
        node.run(["dd", "if=/dev/zero", f"of={place}/{node.name}", "count=1", "conv=fsync"])
        csvfs.wait_online(node)


@pytest.mark.parametrize("fault", [end_connections, clear_keys_and_end_connections, lambda _, node: crash(node)],
                         ids=["reconnect", "cleared", "crash"])
def test_late_write_is_not_overtaken(cluster, place, trio, tmp_path, fault):
    late_write_is_not_overtaken(cluster, place, trio[0], tmp_path / "slow", fault)
