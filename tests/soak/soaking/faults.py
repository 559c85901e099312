# SPDX-License-Identifier: GPL-2.0-or-later
"""The kinds of fault, and their seeded order.

A leak shows only in a process that lives long, so some nodes are spared. Only n1 dies, n1 and n2 are reloaded, and the
csvfs of n4 is never killed.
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

from . import require

if TYPE_CHECKING:
    from .soak import Soak

ALL = ("n1", "n2", "n3", "n4")
KILLED = ALL[:3]
FAILED, MISSING = 1, 4  # exit codes of csvadm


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


@dataclass(frozen=True)
class Kind:
    """share: how often it is in one deck of faults. nodes: where it may strike. needs_guest: never on an idle node."""
    name: str
    strike: Callable[["Soak", Node, Step], None]
    share: int
    nodes: tuple[str, ...]
    needs_guest: bool = False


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
    """Pacemaker restarts the node's VMs. The node boots while they do."""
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


KINDS = [
    Kind("kill", kill, 30, KILLED),
    Kind("reload", reload, 5, ALL[:2]),
    Kind("cut", cut_and(None), 2, ALL),
    Kind("target", target, 2, ALL),
    Kind("death", death, 1, ALL[:1], needs_guest=True),
    Kind("migration", migration, 8, ALL, needs_guest=True),
    Kind("cut+migration", cut_and(migration), 1, ALL, needs_guest=True),
    Kind("kill+kill", kill_twice, 2, KILLED),
    Kind("cut+kill", cut_and(kill), 1, KILLED),
    Kind("migration+kill", kill_in_migration, 2, KILLED, needs_guest=True),
    Kind("checkpoint+kill", kill_in_checkpoint, 3, KILLED, needs_guest=True),
]


def plan(seed: int, kinds: list[Kind], guests: int) -> Iterator[Step]:
    """First each kind once, under the first guest. Then shuffled decks, so that the shares hold in every run."""
    choose = random.Random(seed)

    def step(kind: Kind, guest: int | None, most_rest_s: float) -> Step:
        return Step(kind, guest, choose.choice(kind.nodes), choose.randrange(1, len(ALL)),
                    choose.uniform(0, most_rest_s), choose.random(), choose.random() < 0.5)

    for kind in kinds:
        yield step(kind, 0, 0.5)
    deck = [kind for kind in kinds for _ in range(kind.share)]
    while True:
        choose.shuffle(deck)
        for kind in deck:
            yield step(kind, choose.randrange(guests) if kind.needs_guest or choose.random() < 0.8 else None, 3)
