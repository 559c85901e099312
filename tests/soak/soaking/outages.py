# SPDX-License-Identifier: GPL-2.0-or-later
"""Outages that every node lives through. Each function returns when its outage is over.

The soak strikes them alone and in pairs, and tests/bench/pauses measures them. Those that take a node out of corosync
last longer than its detection, and end well within `isolation_wait`.
"""
import contextlib
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import daemons
from commands import slot, volume
from harness import HarnessError, csvfs, faults
from harness.node import Node

from .site import PATIENCE_S, Watched

SHORTEST_S, LONGEST_S = 12, 30  # corosync needs 9.5 s to drop one of four nodes


@dataclass(frozen=True)
class How:
    """within: a fraction from 0 to 1, for the durations. reverse: the other direction. peer: a second node."""
    within: float
    reverse: bool
    peer: str

    @property
    def seconds(self) -> float:
        return SHORTEST_S + (LONGEST_S - SHORTEST_S) * self.within


Outage = Callable[[Watched, Node, How], None]


def corosync(site: Watched, node: Node, how: How) -> None:
    """Half of the restarts take less than a second, and a few take ten."""
    with site.turns["corosync", node.name]:
        faults.stop_corosync(site, node.name)
        time.sleep(10 * how.within ** 4)
        faults.start_corosync(site, node.name)


def rolling(site: Watched, node: Node, how: How) -> None:
    """As in an upgrade of all nodes, nothing waits for one node to rejoin before the next restarts."""
    for each in site.nodes[::-1 if how.reverse else 1]:
        try:
            corosync(site, each, How(0, False, how.peer))
        except HarnessError:
            if each.name not in site.dead:
                raise
        time.sleep(3 * how.within)


def switch(site: Watched, node: Node, how: How) -> None:
    order = [each.name for each in site.nodes[::-1 if how.reverse else 1] if each is not node] + [node.name]
    faults.reboot_switch(site, order, SHORTEST_S, 1 + 6 * how.within)


def flap(site: Watched, node: Node, how: How) -> None:
    with site.until_the_end(how.seconds + SHORTEST_S):
        faults.flap_link(site, node.name, *((2, 1) if how.reverse else (10, 4)))


def lossy(site: Watched, node: Node, how: How) -> None:
    with site.until_the_end(how.seconds):
        faults.lose_frames(site, node.name)


def oneway(site: Watched, node: Node, how: How) -> None:
    with site.until_the_end(how.seconds):
        (faults.deafen if how.reverse else faults.mute)(site, node.name)


def partition(site: Watched, node: Node, how: How) -> None:
    with site.until_the_end(how.seconds):
        faults.separate(site, node.name, how.peer)


def stall(site: Watched, node: Node, how: How) -> None:
    """Only corosync stands still, as when it is swapped out. A node that stands still as a whole is fenced."""
    with site.turns["corosync", node.name]:
        pids = {node.pid_of("corosync")} - {None}
        node.signal(pids, signal.SIGSTOP)
        time.sleep(how.seconds / 2)
        node.signal(pids, signal.SIGCONT)


def lockd(site: Watched, node: Node, how: How, meanwhile: Callable[[], object] = lambda: None) -> None:
    """As systemctl restart does it."""
    with site.turns["csvlockd", node.name]:
        site.lockds.pop(node.name, None)
        pids = [pid for pid in [node.pid_of("csvlockd")] if pid]
        node.signal(pids, signal.SIGTERM)
        daemons.wait_gone(node, pids)
        meanwhile()
        csvfs.begin_lockd(node)
        csvfs.wait_lockd(node)


def lockd_beside_stall(site: Watched, node: Node, how: How) -> None:
    stalls = []
    with ThreadPoolExecutor() as pool:
        lockd(site, node, how, lambda: stalls.append(pool.submit(stall, site, site.node(how.peer), how)))
        stalls[0].result()


def slow(site: Watched, node: Node, how: How, meanwhile: Callable[[], object] = lambda: None) -> None:
    """Each command takes 0.5 to 2 s."""
    with site.until_the_end(how.seconds):
        faults.slow_lun(site, 0.5 + 1.5 * how.within)
        time.sleep(1)
        meanwhile()


def large(site: Watched, node: Node, how: How) -> None:
    """The node's storage port drops large frames until its I/O is redirected, so the node must be writing."""
    def is_redirected() -> bool:
        try:  # The state is `recovering` instead while the other fault keeps a node out of the cluster.
            return bool(volume(node).get("redirected_through"))
        except HarnessError:  # The other fault of a pair may have struck a daemon.
            return node.name in site.dead

    with site.until_the_end(2):
        faults.drop_large_frames(site, node.name)
        site.wait_until(f"{node.name} to be redirected", is_redirected, PATIENCE_S, every=0.5)


def fence(site: Watched, node: Node, life: tuple[int, int]) -> None:
    """The whole node stands still until its slot is recovered. Watched.wait_new_mount() waits until it is back."""
    def is_recovered() -> bool:
        for observer in reversed([each for each in site.nodes if each is not node]):
            with contextlib.suppress(HarnessError):  # The other fault of a pair may have struck it or the target.
                return bool(slot(observer, life[0])["state"] == "clean")
        return False

    site.freeze(node.name)
    site.wait_until(f"{node.name} to be fenced", is_recovered, PATIENCE_S, every=0.5)
    site.thaw(node.name)


# These take a node out of corosync's ring.
OF_THE_RING: dict[str, Outage] = {each.__name__: each for each in (corosync, rolling, switch, flap, lossy, oneway,
                                                                   partition, stall)}
ALL: dict[str, Outage] = OF_THE_RING | {"lockd": lockd, "slow": slow, "large": large}
EVERYWHERE = ("rolling", "switch", "slow", "target")  # These strike all nodes.
