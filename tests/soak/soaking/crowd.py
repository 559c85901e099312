# SPDX-License-Identifier: GPL-2.0-or-later
"""The soak of many VMs: slow one-sector guests on eight nodes and four volumes, with default timeouts.

Each guest has one thin disk: raw or VHDX, direct or through FUSE. It writes a record every 4 to 5.5 s, and reads it and
an older one back. The faults strike one node at a time, in a seeded order:

- `reload`: `csvadm node reload`.
- `drain`: `csvadm node drain`, which must move every VM.
- `death`: The node loses power. Each survivor at once runs `csvadm vm start` for its share of the VMs, one after the
  other, and repeats a command that says that the disk is still in use. The node then boots again. The last node is
  spared, because of the fault of tgt that Cluster.mount() describes.

After a drain or a death, `refill` migrates VMs to the empty node, from all other nodes at once. Pacemaker takes no
part, because the monitors of all nodes would have to share this machine's processors.

The soak fails if a command fails, if a guest stops, reads a wrong record, runs twice or boots again on a living node,
if `csvadm vm list` is wrong, if a daemon crashes or a living node has to mount again, or if a dead node's key is still
registered when its VMs run elsewhere. At the end, another node must find every acknowledged record of every boot,
unless the guest has reused its slot, which it does after four hours. `csvadm check` must find no damage.
"""
import contextlib
import itertools
import json
import random
import re
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import daemons
from commands import adm
from harness import csvfs, procs, wait_until
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.node import Node
from vm import bootsector

from . import census, require
from .faults import BUSY
from .site import PATIENCE_S, Site
from .slowguest import POLL_S, SlowGuest

NODES, VOLUMES = 8, 4
FAULTS = ("reload", "reload", "drain", "death")
MIGRATION_S = 60  # allowed for each VM of a drain
REST_S = 10  # before each fault
QUERIES = ("vm list", "status", "metrics", "lock list vol1", "handle list")


class CrowdSite(Site):
    def __init__(self) -> None:
        super().__init__(has_pacemaker=False, nodes=NODES, luns=VOLUMES)
        self.old_limits: dict[Path, str] = {}

    def raise_limits(self) -> None:
        """Applies the package's sysctl file to the kernel that the nodes share, until down()."""
        for name, value in re.findall(r"^(\S+) = (\d+)$", (ROOT / "dist" / "csvfs.sysctl").read_text(), re.M):
            limit = Path("/proc/sys", *name.split("."))
            if int(old := limit.read_text()) < int(value):
                self.old_limits[limit] = old
                limit.write_text(value)

    def down(self) -> None:
        super().down()
        while self.old_limits:
            limit, old = self.old_limits.popitem()
            limit.write_text(old)

    @property
    def volumes(self) -> dict[str, str]:
        return {f"{Path(MOUNT_POINT).parent}/vol{n}": self.instance.lun_url(n) for n in range(1, VOLUMES + 1)}

    def mount_others(self, node: Node) -> None:
        """The test bed itself mounts only the first volume."""
        for point, lun in list(self.volumes.items())[1:]:
            node.run(["mkdir", "-p", point])
            csvfs.csvadm(node, ["mount", lun, point, "-o", f"log={node.dir}/csvfs-{Path(point).name}.log"])

    def bring_up(self) -> None:
        self.raise_limits()
        super().bring_up()
        # An array has its own processors. Here the kernel would give the target no more time than any one guest.
        for pid in self.target.pids():
            with contextlib.suppress(OSError):
                Path(f"/proc/{pid}/autogroup").write_text("-15")
        for point, lun in list(self.volumes.items())[1:]:
            adm(self.nodes[-1], "format", lun, "--name", Path(point).name, "--cluster", self.instance.name)
        self.mount_others(self.nodes[-1])
        self.at_once(self.nodes[:-1], self.mount_others)

    def start(self, which: str) -> None:
        super().start(which)
        self.mount_others(self.node(which))

    def mounts(self, node: Node) -> dict[str, tuple[int, int, int]]:
        """Waits until all volumes are online on a node. Returns the slot, incarnation and restarts of each."""
        def online() -> dict[str, tuple[int, int, int]] | None:
            found = {each["name"]: (each["slot"], each["incarnation"], each["restarts"])
                     for each in adm(node, "status")["volumes"] if each["state"] == "online"}
            return found if len(found) == VOLUMES else None

        found: dict[str, tuple[int, int, int]] = wait_until(f"all volumes to be online on {node.name}", online)
        return found

    def keys(self, lun: str) -> list[str]:
        """READ KEYS, from outside."""
        keys: list[str] = json.loads(self.nodes[-1].run([BIN / "lun-witness", lun, "keys"]).stdout)["keys"]
        return keys


class Crowd:
    """events: the faults so far. mounts: those of each node. costs: what the undisturbed crowd takes, by moment."""

    def __init__(self, seed: int, seconds: int, guests: int, folder: Path) -> None:
        self.seed, self.seconds = seed, seconds
        self.site = CrowdSite()
        points = list(self.site.volumes)
        self.guests = [SlowGuest(n, self.site.nodes[n % NODES], points[(n + n // NODES) % VOLUMES], folder)
                       for n in range(guests)]
        self.events: list[dict[str, Any]] = []
        self.mounts: dict[str, dict[str, tuple[int, int, int]]] = {}
        self.costs: dict[str, dict[str, Any]] = {}
        self.check_clean: bool | None = None
        self.began = time.monotonic()

    def guests_on(self, node: Node) -> list[SlowGuest]:
        return [guest for guest in self.guests if guest.node is node]

    def others(self, node: Node) -> list[Node]:
        return [other for other in self.site.nodes if other is not node]

    def for_all_guests(self, what: str, action: Callable[[SlowGuest], object]) -> None:
        """All nodes work at once, each on one guest after the other."""
        began = time.monotonic()
        self.site.at_once(self.site.nodes, lambda node: [action(guest) for guest in self.guests_on(node)])
        print(f"{what} {len(self.guests)} VMs in {time.monotonic() - began:.0f} s", flush=True)

    # -- checks -----------------------------------------------------------

    def wait_writes(self, guests: list[SlowGuest]) -> None:
        now = time.monotonic_ns()

        def silent() -> list[SlowGuest]:
            return [guest for guest in guests if not guest.log.writes_since(now)]

        wait_until("all guests to write", lambda: not silent() or time.monotonic_ns() - now > PATIENCE_S * 1e9,
                   2 * PATIENCE_S, POLL_S)
        for guest in silent():
            require(False, f"{guest.name} has not written for {PATIENCE_S} s, and {len(silent()) - 1} others neither: "
                           f"{adm(guest.node, 'vm', 'show', guest.name)}")

    def require_places(self) -> None:
        wanted = sorted((guest.name, guest.node.name) for guest in self.guests)
        running = sorted((word.removeprefix("guest="), node.name) for node in self.site.nodes
                         for pid in node.named("qemu-system-x86") for word in procs.arguments_of(pid)
                         if word.startswith("guest="))
        require(running == wanted, f"QEMUs are missing or in the wrong place: {set(running) ^ set(wanted)}")
        listed = {(vm["name"], vm["node"], vm["state"]) for vm in adm(self.site.nodes[0], "vm", "list")["vms"]}
        wrong = listed ^ {(*place, "running") for place in wanted}
        require(not wrong, f"csvadm vm list differs in {wrong}")

    def settle(self) -> None:
        """All guests write, each runs once, no daemon has crashed and no living node has a new mount."""
        self.wait_writes(self.guests)
        self.require_places()
        for node in self.site.nodes:
            mounts, pids = self.site.mounts(node), daemons.lockd_pids(node)
            require(self.mounts.setdefault(node.name, mounts) == mounts,
                    f"the slots, incarnations and restarts on {node.name} were {self.mounts[node.name]}, now {mounts}")
            require(self.site.lockds.setdefault(node.name, pids) == pids, f"csvlockd on {node.name} has crashed")

    def measure(self, moment: str) -> None:
        seconds = {}
        for query in QUERIES:
            began = time.monotonic()
            self.site.nodes[0].run([BIN / "csvadm", *query.split()])
            seconds[query] = round(time.monotonic() - began, 2)
        self.costs[moment] = {"programs": census.take(self.site, REST_S), "command_s": seconds}

    # -- faults -----------------------------------------------------------

    def reload(self, node: Node) -> None:
        done = adm(node, "node", "reload")
        results = [done["csvlockd"], *(volume["result"] for volume in done["volumes"])]
        require(results == ["reloaded"] * (1 + VOLUMES), f"reload of {node.name}: {done}")
        del self.site.lockds[node.name]

    def drain(self, node: Node) -> None:
        guests = self.guests_on(node)
        done = adm(node, "node", "drain", timeout=MIGRATION_S * (1 + len(guests)))
        moved = {each["vm"]: each["to"] for each in done["migrations"] if not each["error"]}
        require(sorted(moved) == [guest.name for guest in guests], f"drain of {node.name}: {done}")
        for guest in guests:
            guest.node = self.site.node(moved[guest.name])
        adm(node, "node", "undrain")

    def restart(self, guest: SlowGuest) -> None:
        def has_started() -> bool:
            done = guest.node.run([BIN / "csvadm", "vm", "start", guest.name], check=False, timeout=2 * PATIENCE_S)
            require(done.returncode in (0, BUSY), f"starting {guest.name} on {guest.node.name}: exit "
                                                  f"{done.returncode}: {done.stderr}")
            self.events[-1]["refused_starts"] += [done.stderr] if done.returncode else []
            return not done.returncode

        guest.log.allowed_boots += 1
        wait_until(f"{guest.node.name} to start {guest.name}", has_started, PATIENCE_S, every=1)

    def death(self, node: Node) -> None:
        site, guests, event = self.site, self.guests_on(node), self.events[-1]
        keys = {lun: site.key_of(node, lun) for lun in {site.volumes[guest.volume] for guest in guests}}
        event["refused_starts"] = []
        for guest in guests:
            guest.node = min(self.others(node), key=lambda heir: len(self.guests_on(heir)))
        died = time.monotonic_ns()
        site.poweroff(node.name)
        site.at_once(self.others(node), lambda heir: [self.restart(guest) for guest in guests if guest.node is heir])
        self.wait_writes(guests)
        event["restart_s"] = sorted(round((guest.log.first_ns - died) / 1e9, 1) for guest in guests)
        for lun, key in keys.items():
            require(key not in site.keys(lun), f"{lun} has the key of {node.name}, and its VMs run elsewhere")
        site.revive(node)
        del self.mounts[node.name]

    def refill(self, node: Node) -> None:
        """The fullest nodes give up the VMs that `node` needs for an equal share."""
        leaving: dict[Node, list[SlowGuest]] = {other: [] for other in self.others(node)}
        for number in range(len(self.guests) // NODES):
            source = max(leaving, key=lambda other: len(self.guests_on(other)))
            guests = self.guests_on(source)
            guest = guests[(len(self.events) + number) % len(guests)]
            leaving[source].append(guest)
            guest.node = node
        self.events[-1]["vms"] = len(self.guests_on(node))
        self.site.at_once(list(leaving), lambda source: [
            adm(source, "migrate", guest.name, "--to", node.name, timeout=2 * PATIENCE_S) for guest in leaving[source]])

    def strike(self, name: str, node: Node) -> None:
        """One event, with the longest time between two records of the node's guests, and of the others."""
        struck, began = set(self.guests_on(node)), time.monotonic_ns()
        event: dict[str, Any] = {"kind": name, "node": node.name, "vms": len(struck), "time": time.time(),
                                 "at_s": round(time.monotonic() - self.began, 1)}
        self.events.append(event)
        print(f"{event['at_s']:7.1f} s  {name:8}{node.name}", end="", flush=True)
        try:
            getattr(self, name)(node)
            event["took_s"] = round((time.monotonic_ns() - began) / 1e9, 1)
            self.settle()
            struck |= set(self.guests_on(node))
            for key, guests in ("pause_ms", struck), ("others_ms", set(self.guests) - struck):
                event[key] = max((guest.log.gap_around(began, time.monotonic_ns()) for guest in guests), default=None)
            print(f"  {event['vms']:3} VMs  {event['took_s']:5.1f} s", end="")
        finally:
            print(flush=True)

    def plan(self) -> Iterator[tuple[str, Node]]:
        chance = random.Random(self.seed)
        while True:
            for name in chance.sample(FAULTS, len(FAULTS)):
                yield name, chance.choice(self.site.nodes[:-1] if name == "death" else self.site.nodes)

    # -- the course of a run ----------------------------------------------

    def start(self) -> None:
        self.site.down()
        self.site.up()
        code = self.site.state / "guest.bin"
        code.write_bytes(bootsector.code(slow=True))
        for guest, node in itertools.product(self.guests, self.site.nodes):
            (node.dir / "vm" / guest.log.path.name).symlink_to(guest.log.path)
        self.for_all_guests("created", lambda guest: guest.create(code))
        self.for_all_guests("started", lambda guest: adm(guest.node, "vm", "start", guest.name))
        self.settle()
        self.began = time.monotonic()

    def finish(self) -> None:
        nodes = self.site.nodes
        self.site.at_once(nodes, lambda node: adm(node, "vm", "stop", "--all", "--force"))
        self.for_all_guests("verified", lambda guest: guest.verify(nodes[guest.node.number % NODES]))
        self.check_clean = False
        self.site.check()
        self.check_clean = True

    def run(self) -> None:
        """Every kind of fault strikes at least once, however short the run is. SIGUSR1 shortens the run."""
        signal.signal(signal.SIGUSR1, lambda *_: setattr(self, "seconds", round(time.monotonic() - self.began)))
        self.start()
        self.measure("start")
        for number, (name, node) in enumerate(self.plan()):
            if number >= len(FAULTS) and time.monotonic() - self.began >= self.seconds:
                break
            time.sleep(REST_S)
            self.strike(name, node)
            if name != "reload":
                self.strike("refill", node)
        self.measure("end")
        self.finish()

    def close(self) -> None:
        self.site.down()
        self.site.at_once(self.guests, lambda guest: guest.log.close())
