# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs stands still, its node and csvlockd do not: it is killed. One that waits for the LUN is not."""
import time

import pytest

from agents import Agent
from commands import volume
from daemons import pid_of, stop_pids
from records import RECORDS
from takeover import nothing_lost, rejoined
from test_deaths import CONF, restart_lockd

SILENCE_S = 3


@pytest.fixture
def watched(cluster):
    """n1, whose csvlockd has little patience."""
    node = cluster.node("n1")
    node.run(["sh", "-c", f'printf "[timeouts]\\ncsvfs_ms = {SILENCE_S}000\\n" >"$0"', CONF])
    restart_lockd(node)
    yield node
    node.remove_file(CONF)
    restart_lockd(node)


def test_stands_still(cluster, place, watched, load):
    """Nobody does anything: the others get its image, and it is mounted again."""
    before = volume(watched)
    stop_pids(watched, [pid_of(watched, "csvfs")])
    try:
        cluster.wait_until("its writers to fail", lambda: all(recorder.failed() for recorder in load), 20)
    finally:
        cluster.thaw("n1")
    nothing_lost(cluster.node("n2"), place, load)
    rejoined(cluster, "n1", before)


def test_waits_for_the_lun(cluster, place, watched, load):
    """Its writes are stuck, and so is a lock that it was asked to give up."""
    pid = pid_of(watched, "csvfs")
    with Agent(cluster.node("n2")) as other:
        cluster.lun_cut("n1")
        other.begin("open", "new", f"{place}/files/new", "O_RDWR|O_CREAT")
        time.sleep(2 * SILENCE_S)  # the length of the fault
        cluster.lun_heal("n1")
        other.finish()
    for recorder in load:
        recorder.wait_more(RECORDS)
    assert pid_of(watched, "csvfs") == pid
