# SPDX-License-Identifier: GPL-2.0-or-later
"""Pairs of faults. The second begins a random time after the first, whether or not the cluster has recovered.

With `PAIRS=1`, the soak draws ordered pairs from all faults without a `+` in their names, or from those in `FAULTS`.
The second fault begins 0 to 6 s after the first, on the same node, on another node or on the target. Half of the
offsets are below 1.5 s. A pulled storage cable stays out, and a dead node stays off, until all guests work again. The
nodes that faults.py spares are spared here too.

Each combination strikes once before any repeats, and there are more than an hour can hold. These are left out:

- Two deaths, because two of four nodes have no quorum.
- A second fault on a node that is dead, or that stands still to be fenced, and two faults of one storage link.
- A node that loses its storage link and corosync together. Nobody can tell it from a dead one.

The checks are those of single faults. In addition, a command may be refused because of the other fault:

- A reload may exit with 3. If csvfs is killed on the same node, or that node loses the LUN, it may also exit with 1.
  If its csvlockd is restarted meanwhile, it may exit with 1, 5 or 6.
- A migration may exit with 2, 3, 6 or 10, and the guest must then still run on its source. It may also exit with 1
  if locks wait for a dead or absent node for so long that vm-launch times out, and with 5 if the source's csvlockd or
  corosync is restarted. If the source or the destination dies during the migration and the command reports no
  outcome, the guest may continue or boot again.
"""
import itertools
import json
import random
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING

import daemons
import late
import redirect
from commands import volume
from harness import HarnessError, csvfs, wait_until
from harness.instance import BIN
from harness.node import Node

from . import outages, require
from .faults import ALL, KINDS
from .guest import STAYED, Guest
from .site import PATIENCE_S

if TYPE_CHECKING:
    from .soak import Soak

Places = dict[str, tuple[str | None, ...]]  # where each single fault may strike; None is the target
NODES: Places = {kind.name: kind.nodes for kind in KINDS if "+" not in kind.name}
NODES |= {name: (None,) for name in ("target", "slow", "rolling")}
OF_THE_LINK = {"cut", "large"}  # These take a node's own path to the LUN.
MAX_OFFSET_S = 6  # about the time that a redirect takes, or that corosync needs to notice a death
FAILED, BUSY, NO_CLUSTER, UNREACHABLE = 1, 3, 5, 6  # exit codes of csvadm


@dataclass(frozen=True)
class Fault:
    """node: None for the target. under_guest: a guest moves to the node first. to: a migration's destination."""
    name: str
    node: str | None
    under_guest: bool
    to: str | None
    how: outages.How | None = None

    def __str__(self) -> str:
        return self.name + (f" {self.node}" if self.node else "") + (f" to {self.to}" if self.to else "")


@dataclass(frozen=True)
class Pair:
    """rest_s: how long the guests work before the first fault. offset_s: the time from the first to the second."""
    first: Fault
    second: Fault
    offset_s: float
    rest_s: float

    @property
    def faults(self) -> tuple[Fault, Fault]:
        return self.first, self.second

    @property
    def name(self) -> str:
        return f"{self.first.name}&{self.second.name}"

    @property
    def fenced(self) -> str | None:
        return next((fault.node for fault in self.faults if fault.name == "fence"), None)

    def has(self, name: str, node: str | None) -> bool:
        return any((fault.name, fault.node) == (name, node) for fault in self.faults)

    def __str__(self) -> str:
        return f"{self.first}, and {self.second} after {self.offset_s:.2f} s"


def places(first: str, second: str, same: bool, nodes: Places = NODES) -> list[tuple[str | None, str | None]]:
    """The nodes that two faults can strike. The head of this file says which pairs are left out."""
    both = {first, second}
    if first == second == "death" or same and (first == "death" or "fence" in both or both <= OF_THE_LINK):
        return []
    if both & OF_THE_LINK and both & set(outages.OF_THE_RING) and (same or both & set(outages.EVERYWHERE)):
        return []
    return [(one, other) for one in nodes[first] for other in nodes[second]
            if (one is not None and one == other) == same]


def deck(names: list[str], nodes: Places = NODES) -> list[tuple[str, str, bool]]:
    """Each possible (first fault, second fault, whether they strike the same node)."""
    return [card for card in itertools.product(names, names, (True, False)) if places(*card, nodes)]


def plan(seed: int, names: list[str], nodes: Places = NODES) -> Iterator[Pair]:
    """Shuffled decks, so that a long run has every pair. Short offsets are more frequent than long ones."""
    choose, cards = random.Random(seed), deck(names, nodes)

    def fault(name: str, node: str | None, beside: str, there: str | None) -> Fault:
        """The other fault is `beside`, on the node `there`."""
        under_guest = node is not None and name != "fence" and (name in ("death", "migration", "large")
                                                                or choose.random() < 0.8)
        spared = there if beside == "fence" or name == "partition" and beside in OF_THE_LINK else None
        others = [each for each in ALL if each not in (node, spared)]
        to = choose.choice(others) if name == "migration" else None
        if name not in outages.ALL:
            return Fault(name, node, under_guest, to)
        return Fault(name, node, under_guest, to,
                     outages.How(choose.random(), choose.random() < 0.5, choose.choice(others)))

    while cards:
        choose.shuffle(cards)
        for first, second, same in cards:
            one, other = choose.choice(places(first, second, same, nodes))
            yield Pair(fault(first, one, second, other), fault(second, other, first, one),
                       MAX_OFFSET_S * choose.random() ** 2, choose.uniform(0, 3))


class Strike:
    """One pair while it strikes. Guest 0 belongs to the first fault, and guest 1 to the second.

    victim   the node that dies, if any
    unsure   the guests whose migration was cut short by that death, so that they may have survived or not
    exits    the exit code of each command, for the report
    """

    def __init__(self, soak: "Soak", pair: Pair) -> None:
        self.soak, self.site, self.pair = soak, soak.site, pair
        self.victim = next((self.site.node(fault.node) for fault in pair.faults if fault.name == "death"), None)
        self.dying = threading.Event()
        self.one_at_a_time = threading.Lock()
        self.unsure: list[Guest] = []
        self.exits: list[tuple[str, int]] = []

    def has_died(self, *nodes: Node) -> bool:
        return self.dying.is_set() and self.victim in nodes

    # -- the faults -------------------------------------------------------

    def kill(self, node: Node, fault: Fault, guest: Guest) -> None:
        """Beside a reload, the signal may hit a process that does not serve the mount, and so causes no restart."""
        with self.one_at_a_time:
            pids = wait_until(f"a csvfs on {node.name}", lambda: self.has_died(node) or node.named("csvfs"), every=0.01)
            if self.has_died(node):
                return
            (self.site.possible_kills if self.pair.has("reload", node.name) else self.site.kills)[node.name] += 1
            node.signal(pids[:1], signal.SIGKILL)
            daemons.wait_gone(node, pids[:1])
            wait_until(f"a successor on {node.name}", lambda: self.has_died(node) or node.named("csvfs"), every=0.01)

    def reload(self, node: Node, fault: Fault, guest: Guest) -> None:
        """docs/UPGRADE.md lists when a reload may be refused, and what it reports if csvfs dies meanwhile."""
        self.site.lockds.pop(node.name, None)
        done = node.run([BIN / "csvadm", "--json", "node", "reload"], check=False, timeout=PATIENCE_S)
        self.exits.append((str(fault), done.returncode))
        killed = self.pair.has("kill", node.name)
        if self.has_died(node) or done.returncode == BUSY or killed and done.returncode in (0, FAILED):
            return
        if self.pair.has("lockd", node.name) and done.returncode in (FAILED, NO_CLUSTER, UNREACHABLE):
            return
        if done.returncode == FAILED and (self.pair.has("target", None)
                                          or any(self.pair.has(name, node.name) for name in OF_THE_LINK)):
            return  # The new program cannot reach the LUN, so the old one continues.
        require(done.returncode == 0, f"{fault}: exit {done.returncode}: {done.stdout}{done.stderr}")
        said = json.loads(done.stdout)
        results = {said["csvlockd"], *(each["result"] for each in said["volumes"])}
        require(results == {"reloaded"}, f"{fault}: {said}")

    def cut(self, node: Node, fault: Fault, guest: Guest) -> None:
        self.site.lun_cut(node.name)

    def target(self, node: None, fault: Fault, guest: Guest) -> None:
        with self.one_at_a_time:
            self.site.target.stop()
            self.site.target.start()

    def death(self, node: Node, fault: Fault, guest: Guest) -> None:
        self.dying.set()
        self.site.poweroff(node.name)

    def fence(self, node: Node, fault: Fault, guest: Guest) -> None:
        outages.fence(self.site, node, self.soak.lives[node.name])

    def migration(self, node: Node, fault: Fault, guest: Guest) -> None:
        """A migration may be refused. Soak.settle() then requires that the guest still runs on its source."""
        to = self.site.node(fault.to)
        dead_before = self.has_died(to)
        done = guest.try_migration(to)
        self.exits.append((str(fault), done.returncode))
        if done.returncode in (0, *STAYED):
            return
        locks_wait = self.dying.is_set() or any(each.name in outages.OF_THE_RING for each in self.pair.faults)
        if self.has_died(node, to) and not dead_before:
            self.unsure.append(guest)
        elif not (locks_wait and "vm-launch took longer than" in done.stderr):
            no_lockd = any(self.pair.has(*each) for each in (("lockd", node.name), ("corosync", node.name),
                                                             ("rolling", None)))
            require(done.returncode in (BUSY, UNREACHABLE) or no_lockd and done.returncode == NO_CLUSTER,
                    f"{fault}: exit {done.returncode}: {done.stderr}")

    def begin(self, fault: Fault, guest: Guest) -> None:
        node = self.site.node(fault.node) if fault.node else None
        try:
            if fault.how:
                outages.ALL[fault.name](self.site, node, fault.how)
            else:
                getattr(self, fault.name)(node, fault, guest)
        except HarnessError:
            if fault.name == "death" or not (node and self.has_died(node)):
                raise

    # -- the whole --------------------------------------------------------

    def strike(self, first_guest: Guest | None = None, second_guest: Guest | None = None) -> list[Node]:
        """Both faults. Returns the living nodes whose cables are out, once they are redirected."""
        site, victim = self.site, self.victim
        with ThreadPoolExecutor() as pool:
            first = pool.submit(self.begin, self.pair.first, first_guest)
            time.sleep(self.pair.offset_s)
            self.begin(self.pair.second, second_guest)
            first.result()
        if any(fault.name in outages.OF_THE_RING for fault in self.pair.faults):
            site.wait_ring()
        for node in site.nodes:
            if self.pair.has("kill", node.name) and node is not victim:
                wait_until(f"the successor on {node.name} to serve the mount", lambda: volume(node), PATIENCE_S)
        cut = [node for node in site.nodes if self.pair.has("cut", node.name) and node is not victim]
        for node in cut:
            redirect.wait_redirected(site, node)
        return cut

    def run(self) -> None:
        """The cables stay out and the victim stays dead until all guests work again."""
        site, victim, event = self.site, self.victim, self.soak.events[-1]
        event |= {"pair": str(self.pair), "exits": self.exits}
        key = victim and site.key_of(victim)
        cut = self.strike(*self.soak.guests)
        lost = [guest for guest in self.soak.guests
                if (not guest.has_survived() if guest in self.unsure else guest.node is victim)]
        for guest in lost:
            guest.wait_restart()
        for guest in lost:
            guest.resume()
        self.soak.wait_rounds()
        for guest in self.soak.guests:
            if guest in lost or guest in self.unsure:
                guest.locate()
        for node in cut:
            site.lun_heal(node.name)
        for node in cut:
            csvfs.wait_online(node)
        if fenced := self.pair.fenced:
            self.soak.lives[fenced] = site.wait_new_mount(site.node(fenced), self.soak.lives[fenced])
        if victim:
            wait_until(f"the key of {victim.name} to be removed", lambda: key not in late.keys(site), PATIENCE_S)
            site.revive(victim)
            self.soak.lives[victim.name] = site.lives()[victim.name]
