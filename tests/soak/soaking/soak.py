# SPDX-License-Identifier: GPL-2.0-or-later
"""The course of a soak: start the guests, strike one fault after the other, and check everything."""
import re
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import havms
import pacemaker
from harness.instance import ROOT
from harness.node import Node

from . import faults, growth, outages, pairs, require
from .guest import Guest
from .site import Site

GUESTS = 2
KILLS_PER_HOUR = 200


class Soak:
    """events: the faults so far. samples: the daemons' usage after each. lives: slot and incarnation by node."""

    def __init__(self, seed: int, seconds: int, kinds: list[faults.Kind], in_pairs: bool, folder: Path) -> None:
        self.seed, self.seconds, self.kinds, self.in_pairs = seed, seconds, kinds, in_pairs
        self.site = Site(has_pacemaker=self.has("death") and not any(kind.breaks_ring for kind in kinds))
        for node in self.site.nodes:
            node.variables = {"CSV_QEMU": str(ROOT / "tests" / "soak" / "qemu")}
        self.guests = [Guest(self.site, f"vm{n + 1}", (seed * GUESTS + n) % 2**32, self.site.nodes[n], folder,
                             direct=(seed + n) % 2 == 1) for n in range(GUESTS)]
        self.events: list[dict[str, Any]] = []
        self.samples: list[growth.Sample] = []
        self.lives: dict[str, tuple[int, int]] = {}
        self.check_clean: bool | None = None
        self.began = time.monotonic()

    def has(self, name: str) -> bool:
        return any(kind.name == name for kind in self.kinds)

    def guests_on(self, node: Node) -> list[Guest]:
        return [guest for guest in self.guests if guest.node is node]

    def wait_rounds(self) -> None:
        for guest in self.guests:
            guest.wait_rounds()

    def start(self) -> None:
        def start_guest(guest: Guest) -> None:
            # About what the exerciser covers in the run, so that the disks allocate space until its end.
            guest.create(min(32 + self.seconds // 2, 2048))
            guest.start()

        self.site.down()
        self.site.up()
        self.lives = self.site.lives()
        self.site.at_once(self.guests, start_guest)
        with ThreadPoolExecutor() as pool:
            jobs = [pool.submit(guest.resume) for guest in self.guests]
            if self.site.has_pacemaker:
                pacemaker.start(self.site)
            for job in jobs:
                job.result()
        if self.site.has_pacemaker:
            for guest in self.guests:
                guest.protect(True)
            havms.wait_ready(self.site)
        self.settle()
        self.began = time.monotonic()

    def settle(self) -> None:
        """After a fault, all guests work, each runs once, no daemon has crashed and no node has a new mount."""
        lives = self.site.lives()
        require(lives == self.lives, f"a living node has a new mount: slots and incarnations {self.lives}, now {lives}")
        self.wait_rounds()
        for guest in self.guests:
            guest.require_once()
        self.site.require_no_crash()

    def strike(self, name: str, nodes: list[Node], action: Callable[[], None]) -> None:
        """One event, with the longest pause of the guests on the nodes and of the others."""
        parts = set(re.split("[&+]", name))
        struck = [guest for guest in self.guests if guest.node in nodes or parts & set(outages.EVERYWHERE)]
        where = ",".join(node.name for node in nodes)
        event = {"kind": name, "node": where, "at_s": round(time.monotonic() - self.began, 3), "time": time.time(),
                 "rounds": {guest.name: guest.log.round for guest in self.guests}}
        self.events.append(event)
        print(f"{event['at_s']:7.1f} s  {name:20} {where:5} {' '.join(guest.name for guest in struck):8}", end="",
              flush=True)
        for guest in self.guests:
            guest.log.take_pause()
        try:
            action()
            if parts & set(outages.OF_THE_RING):
                self.site.prove_ring()
            self.settle()
            pauses = {guest: round(guest.log.take_pause(), 1) for guest in self.guests}
            event["pause_ms"] = max((pauses[guest] for guest in struck), default=None)
            event["others_ms"] = max((pauses[guest] for guest in self.guests if guest not in struck), default=None)
            print(f"pause {event['pause_ms']:.0f} ms" if struck else "", end="")
        finally:
            print(flush=True)
        self.samples.append({key: value for each in self.site.nodes
                             for key, value in growth.sample(each.name, each.pids()).items()})

    def vacate(self, name: str | None, to: Node) -> None:
        for guest in self.guests:
            if guest.node.name == name:
                self.strike("migration", [guest.node], lambda: guest.migrate(to))

    def play(self, step: faults.Step) -> None:
        node = self.site.node(step.node)
        self.vacate(step.kind.idle, self.site.nodes[step.hops])
        if step.guest is not None:
            guest = self.guests[step.guest]
            if guest.node.name not in step.kind.nodes:
                self.strike("migration", [guest.node], lambda: guest.migrate(node))
            node = guest.node
        time.sleep(step.rest_s)
        self.strike(step.kind.name, [node], lambda: step.kind.strike(self, node, step))

    def play_pair(self, pair: pairs.Pair) -> None:
        for guest, fault in zip(self.guests, pair.faults):
            if fault.under_guest and guest.node.name != fault.node:
                self.strike("migration", [guest.node], lambda: guest.migrate(self.site.node(fault.node)))
        self.vacate(pair.fenced, self.site.nodes[-1])
        time.sleep(pair.rest_s)
        print(f"{'':11}next: {pair}", flush=True)
        nodes = [self.site.node(fault.node) for fault in pair.faults if fault.node]
        self.strike(pair.name, nodes, pairs.Strike(self, pair).run)

    def finish(self) -> None:
        if self.site.has_pacemaker:
            for guest in self.guests:
                guest.protect(False)  # or Pacemaker would start it again
            self.settle()
        self.site.at_once(self.guests, Guest.stop)
        self.site.at_once(self.guests, Guest.verify)
        self.check_clean = False
        self.site.check()
        self.check_clean = True
        leaks = growth.leaks(self.samples)
        require(not leaks, "these have grown in the last three quarters of the run: " + "; ".join(leaks))

    def lacks_faults(self) -> bool:
        """A run of an hour or more goes on until it has had enough kills and migrations, also on a slow machine."""
        kinds = [event["kind"] for event in self.events]
        lacks_kills = self.has("kill") and kinds.count("kill") < KILLS_PER_HOUR * self.seconds // 3600
        return self.seconds >= 3600 and (lacks_kills or self.has("migration") and not growth.is_warm(kinds))

    def play_pairs(self) -> None:
        """At least one pair strikes, however short the run is."""
        for pair in pairs.plan(self.seed, [kind.name for kind in self.kinds]):
            self.play_pair(pair)
            if time.monotonic() - self.began >= self.seconds:
                break

    def play_singles(self) -> None:
        """Every kind strikes at least once, however short the run is."""
        for number, step in enumerate(faults.plan(self.seed, self.kinds, GUESTS)):
            if number >= len(self.kinds) and time.monotonic() - self.began >= self.seconds and not self.lacks_faults():
                break
            self.play(step)

    def run(self) -> None:
        self.start()
        if self.in_pairs:
            self.play_pairs()
        else:
            self.play_singles()
        self.finish()

    def close(self) -> None:
        for guest in self.guests:
            guest.log.close()
        self.site.down()
