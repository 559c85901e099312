# SPDX-License-Identifier: GPL-2.0-or-later
"""The kinds of fault, and their seeded order.

A leak shows only in a process that lives long, so some nodes are spared. Only n1 dies or is fenced, only n1 and n2
get a new csvlockd, and the csvfs of n4 is never killed.
"""
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING

import late
import redirect
from commands import adm
from harness import csvfs
from harness.instance import BIN
from harness.node import Node

from . import outages, require
from .site import PATIENCE_S

if TYPE_CHECKING:
    from .soak import Soak

ALL = ("n1", "n2", "n3", "n4")
KILLED = ALL[:3]
FAILED, BUSY, MISSING = 1, 3, 4  # exit codes of csvadm


@dataclass(frozen=True)
class Step:
    """One fault, with all its random choices.

    guest     the index of the guest whose node is struck. If that node is spared, the guest first moves to `node`
    node      is struck if `guest` is None
    hops      how many nodes further a migration goes
    rest_s    how long the guests work before the fault
    within    a fraction from 0 to 1, which times the second part of a fault
    far_side  the second part strikes a migration's destination
    """
    kind: "Kind"
    guest: int | None
    node: str
    hops: int
    rest_s: float
    within: float
    far_side: bool

    def destination(self, source: Node) -> str:
        return ALL[(ALL.index(source.name) + self.hops) % len(ALL)]

    def how(self, node: Node) -> outages.How:
        return outages.How(self.within, self.far_side, self.destination(node))


@dataclass(frozen=True)
class Kind:
    """share: how often it is in one deck of faults. nodes: where it may strike. needs_guest: never on an idle node.

    idle: the node that all guests leave first.
    """
    name: str
    strike: Callable[["Soak", Node, Step], None]
    share: int
    nodes: tuple[str, ...]
    needs_guest: bool = False
    idle: str | None = None

    @property
    def breaks_ring(self) -> bool:
        """Pacemaker would fence the living node at once."""
        return any(part in (*outages.OF_THE_RING, "fence") for part in self.name.split("+"))


def migration(soak: "Soak", node: Node, step: Step) -> None:
    soak.guests[step.guest].migrate(soak.site.node(step.destination(node)))


def kill(soak: "Soak", node: Node, step: Step) -> None:
    soak.site.crash(node)


def kill_twice(soak: "Soak", node: Node, step: Step) -> None:
    """The second kill hits the successor while it starts, or soon after."""
    successor = soak.site.crash(node)
    time.sleep(0.2 * step.within ** 2)
    soak.site.crash(node, successor)


def kill_in_migration(soak: "Soak", node: Node, step: Step) -> None:
    """The csvfs of the source or the destination is killed at about the time when the disks move."""
    guest, to = soak.guests[step.guest], soak.site.node(step.destination(node))
    victim = to if to.name in KILLED and step.far_side else node
    with ThreadPoolExecutor() as pool:
        moving = pool.submit(guest.migrate, to, may_stay=True)
        guest.wait("pause", lambda: moving.done() or guest.log.silence_s() > 0.06, every=0.01)
        time.sleep(0.1 * step.within)
        soak.site.crash(victim)
        moving.result()


def kill_in_checkpoint(soak: "Soak", node: Node, step: Step) -> None:
    """The guest keeps the second checkpoint, so that it goes on writing to shared blocks."""
    def checkpoint(verb: str, *codes: int) -> None:
        done = node.run([BIN / "csvadm", "vm", "checkpoint", verb, soak.guests[step.guest].name, "soak"], check=False)
        require(done.returncode in (0, *codes), f"checkpoint {verb}: exit {done.returncode}: {done.stderr}")

    checkpoint("delete", MISSING)
    with ThreadPoolExecutor() as pool:
        creating = pool.submit(checkpoint, "create", FAILED)
        time.sleep(0.3 * step.within)
        soak.site.crash(node)
        creating.result()
    checkpoint("delete", MISSING)
    checkpoint("create")


def reload(soak: "Soak", node: Node, step: Step) -> None:
    done = adm(node, "node", "reload")
    require({done["csvlockd"], *(volume["result"] for volume in done["volumes"])} == {"reloaded"}, f"reload: {done}")
    soak.site.lockds.pop(node.name)


def target(soak: "Soak", node: Node, step: Step) -> None:
    soak.site.target.stop()
    soak.site.target.start()


def cut_and(second: Callable[["Soak", Node, Step], None] | None) -> Callable[["Soak", Node, Step], None]:
    """The storage cable is pulled, the second fault strikes the redirected node, and the cable is plugged in."""
    def strike(soak: "Soak", node: Node, step: Step) -> None:
        soak.site.lun_cut(node.name)
        redirect.wait_redirected(soak.site, node)
        soak.wait_rounds()
        time.sleep(2 * step.within)
        if second:
            second(soak, node, step)
            soak.wait_rounds()
        soak.site.lun_heal(node.name)
        csvfs.wait_online(node)

    return strike


def death(soak: "Soak", node: Node, step: Step) -> None:
    """The node's VMs start elsewhere. The node boots while they do."""
    site, guests = soak.site, soak.guests_on(node)
    key = site.key_of(node)
    died = time.time()
    site.poweroff(node.name)
    for guest in guests:
        guest.wait_restart()
    soak.events[-1]["restart_ms"] = round((time.time() - died) * 1000)
    require(key not in late.keys(site), f"the key of {node.name} is still registered, and its VMs run elsewhere")
    with ThreadPoolExecutor() as pool:
        revived = pool.submit(site.revive, node)
        for guest in guests:
            guest.resume()
        revived.result()
    soak.lives[node.name] = site.lives()[node.name]


def outage(strike: outages.Outage) -> Callable[["Soak", Node, Step], None]:
    return lambda soak, node, step: strike(soak.site, node, step.how(node))


def fence(soak: "Soak", node: Node, step: Step) -> None:
    outages.fence(soak.site, node, soak.lives[node.name])
    soak.lives[node.name] = soak.site.wait_new_mount(node, soak.lives[node.name])


def lockd_beside_death(soak: "Soak", node: Node, step: Step) -> None:
    """n1 loses power while csvlockd is away, so corosync delivers nothing when it returns."""
    site, victim = soak.site, soak.site.node("n1")
    key = site.key_of(victim)
    outages.lockd(site, node, step.how(node), lambda: site.poweroff(victim.name))
    site.wait_until("the key of n1 to be removed", lambda: key not in late.keys(site), every=0.5, seconds=PATIENCE_S)
    site.revive(victim)
    soak.lives[victim.name] = site.lives()[victim.name]


def kill_on_slow_lun(soak: "Soak", node: Node, step: Step) -> None:
    outages.slow(soak.site, node, step.how(node), lambda: soak.site.crash(node))
    soak.wait_rounds()


def reload_on_slow_lun(soak: "Soak", node: Node, step: Step) -> None:
    """The reload may be refused, because it would pause the other nodes for long."""
    def try_reload() -> None:
        soak.site.lockds.pop(node.name)
        done = node.run([BIN / "csvadm", "node", "reload"], check=False, timeout=2 * PATIENCE_S)
        require(done.returncode in (0, BUSY), f"reload: exit {done.returncode}: {done.stdout}{done.stderr}")

    outages.slow(soak.site, node, step.how(node), try_reload)


# The slow kinds are rare, so that an hour still has the kills and the migrations that a leak needs to show.
KINDS = [
    Kind("kill", kill, 90, KILLED),
    Kind("reload", reload, 10, ALL[:2]),
    Kind("cut", cut_and(None), 4, ALL),
    Kind("target", target, 4, ALL),
    Kind("death", death, 2, ALL[:1], needs_guest=True),
    Kind("migration", migration, 50, ALL, needs_guest=True),
    *(Kind(name, outage(strike), 3 if name == "corosync" else 1, ALL) for name, strike in outages.OF_THE_RING.items()),
    Kind("lockd", outage(outages.lockd), 3, ALL[:2]),
    Kind("slow", outage(outages.slow), 1, ALL),
    Kind("large", outage(outages.large), 1, ALL, needs_guest=True),
    Kind("fence", fence, 1, ALL[:1], idle="n1"),
    Kind("cut+migration", cut_and(migration), 2, ALL, needs_guest=True),
    Kind("kill+kill", kill_twice, 4, KILLED),
    Kind("cut+kill", cut_and(kill), 2, KILLED),
    Kind("migration+kill", kill_in_migration, 4, KILLED, needs_guest=True),
    Kind("checkpoint+kill", kill_in_checkpoint, 6, KILLED, needs_guest=True),
    Kind("lockd+death", lockd_beside_death, 1, ALL[1:2], needs_guest=True, idle="n1"),
    Kind("lockd+stall", outage(outages.lockd_beside_stall), 1, ALL[:2], needs_guest=True),
    Kind("slow+kill", kill_on_slow_lun, 1, KILLED, needs_guest=True),
    Kind("slow+reload", reload_on_slow_lun, 1, ALL[:2], needs_guest=True),
]


def plan(seed: int, kinds: list[Kind], guests: int) -> Iterator[Step]:
    """First each kind once, under the first guest. Then shuffled decks, so that the shares hold in every run."""
    choose = random.Random(seed)

    def step(kind: Kind, guest: int | None, most_rest_s: float) -> Step:
        guest = None if kind.nodes == (kind.idle,) else guest
        return Step(kind, guest, choose.choice(kind.nodes), choose.randrange(1, len(ALL)),
                    choose.uniform(0, most_rest_s), choose.random(), choose.random() < 0.5)

    for kind in kinds:
        yield step(kind, 0, 0.5)
    deck = [kind for kind in kinds for _ in range(kind.share)]
    while True:
        choose.shuffle(deck)
        for kind in deck:
            yield step(kind, choose.randrange(guests) if kind.needs_guest or choose.random() < 0.8 else None, 3)
