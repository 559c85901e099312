# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs stands still, its node and csvlockd do not: it is killed. One that waits for the LUN is not."""
import time

import pytest

from agents import Agent
from commands import volume
from daemons import keepers_of, pid_of, stop_pids, wait_gone
from harness.wait import Strict
from records import RECORDS
from takeover import nothing_lost, rejoined
from test_deaths import CONF, restart_lockd
from test_handoff import opens

SILENCE_S = 5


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
    """Nobody does anything: a successor continues the mount."""
    before, pid = volume(watched), pid_of(watched, "csvfs")
    stop_pids(watched, [pid])
    wait_gone(watched, [pid], Strict(45))  # the default of csvfs_ms is 60 s
    for recorder in load:
        recorder.wait_more(RECORDS)
    after = volume(watched)
    assert (after["incarnation"], after["restarts"]) == (before["incarnation"], before["restarts"] + 1)


def test_stands_still_with_its_keeper(cluster, place, watched, load):
    """No successor comes: the others get its image after 20 s. It is mounted again when the keeper has gone."""
    before, pid = volume(watched), pid_of(watched, "csvfs")
    keepers = keepers_of(watched, pid)
    stop_pids(watched, [*keepers, pid])
    try:
        with Agent(cluster.node("n2")) as other:
            cluster.wait_until("the image to be free", lambda: opens(other, f"{place}/disk.img"), 60)
    finally:
        cluster.thaw("n1")
    cluster.wait_until("its writers to fail", lambda: all(recorder.failed() for recorder in load), 20)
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
