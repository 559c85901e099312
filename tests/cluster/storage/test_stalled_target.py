# SPDX-License-Identifier: GPL-2.0-or-later
"""tgt serves nobody while an answer does not fit into the socket of a silent node. All I/O must wait and then continue.

That happens on a host without the send buffers of docs/DISKS.md. The test makes it certain by limiting their growth.
"""
import pytest

import redirect
from agents import Agent
from commands import volume
from harness.tgt import CONTROL_PORT
from redirect import WAIT_S, queued
from test_redirect import life
from test_silent_session import BLOCK, addresses, check_goes_on, check_recovered, guest, requests_held  # noqa: F401


@pytest.fixture(scope="module", autouse=True)
def small_send_buffers(file_cluster):
    file_cluster.target.send_buffers = "4096 16384 65536"
    file_cluster.target.stop()
    file_cluster.heal()


@pytest.mark.parametrize("fault", ["lun_cut", "poweroff"])
def test_other_nodes_wait_and_continue(cluster, guest, place, fault):  # noqa: F811
    n1, n2, n3 = cluster.nodes
    survivors = [n2, n3] if fault == "poweroff" else cluster.nodes
    before = [life(node) for node in survivors]
    with Agent(n2, seconds=4 * WAIT_S) as bystander:
        bystander.open("disk", f"{place}/other.img", "O_RDWR|O_CREAT")
        bystander.pwrite("disk", "old".ljust(BLOCK), 0)
        bystander.fsync("disk")
        with requests_held(cluster, guest, n1):
            getattr(cluster, fault)("n1")
        cluster.wait_until("tgt to fill the socket",
                           lambda: queued(cluster.target, "dst", n1.address("stor"))[1] >= 4 * BLOCK, WAIT_S)
        bystander.write_behind("disk", ["new".ljust(BLOCK)])
        cluster.wait_until("n2 to lose the LUN", lambda: volume(n2)["state"] == "paused", WAIT_S, every=0.5)
        question = ["timeout", "1", "tgtadm", "-C", CONTROL_PORT, "--op", "show", "--mode", "system"]
        assert cluster.target.run(question, check=False).returncode == 124, "tgt has not stalled"
        cluster.target.run(["ss", "--kill", "--tcp", "dst", n1.address("stor")])  # as TCP does after 15 minutes
        assert bystander.outcomes() == [0]
        bystander.fsync("disk")
    if fault == "poweroff":
        check_recovered(cluster, place)
    else:
        redirect.wait_redirected(cluster, n1)
        check_goes_on(cluster, guest, place)
    assert n3.run(["head", "-c", "3", f"{place}/other.img"], timeout=WAIT_S).stdout == "new"
    assert [life(node) for node in survivors] == before
