# SPDX-License-Identifier: GPL-2.0-or-later
"""The soak's cluster. Its nodes have the settings that `csvadm cluster init` writes, and corosync's own timeouts."""
import contextlib
import os
import shutil
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import daemons
import havms
import pacemaker
import redirect
from commands import adm, volume
from harness import Cluster, Instance, csvfs, faults
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.node import Node
from vm import paths

from . import require

PATIENCE_S = 100


class Watched(Cluster):
    """A cluster, and what a soak has done to each node since it booted.

    kills           how often its csvfs has been killed
    possible_kills  the kills during a reload since the last check, each of which may or may not have caused a restart
    lockds          the pids of its csvlockd
    dead            the nodes that have lost power, from just before that until they boot
    turns           a lock for each daemon of each node, because two faults cannot restart it at once
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.kills: Counter[str] = Counter()
        self.possible_kills: Counter[str] = Counter()
        self.lockds: dict[str, tuple[int, int]] = {}
        self.dead: set[str] = set()
        self.turns: dict[tuple[str, str], threading.Lock] = defaultdict(threading.Lock)
        self.lasting = 0
        self.lasting_lock = threading.Lock()

    @property
    def volumes(self) -> dict[str, str]:
        """The LUN of each mount point."""
        return {MOUNT_POINT: self.lun}

    def bring_up(self) -> None:
        super().bring_up()
        if self.target.kind == "tgt":
            self.target.set_tcp_retries(5)  # as in docs/DISKS.md

    def poweroff(self, which: str) -> None:
        self.dead.add(which)
        super().poweroff(which)

    def start(self, which: str) -> None:
        super().start(which)
        self.dead.discard(which)

    @contextlib.contextmanager
    def until_the_end(self, seconds: float) -> Iterator[None]:
        """The fault that the block begins lasts so much longer. Faults that overlap end together."""
        with self.lasting_lock:
            self.lasting += 1
        try:
            yield
            time.sleep(seconds)
        finally:
            with self.lasting_lock:
                self.lasting -= 1
                if not self.lasting:
                    faults.end(self)

    def wait_ring(self) -> None:
        names = [node.name for node in self.nodes if node.name not in self.dead]
        self.wait_members(names, names, quorate=True)

    def prove_ring(self) -> None:
        """corosync lists the old members until it has noticed a fault. A lock that visits each node needs the ring."""
        for node in [*self.nodes, self.nodes[0]]:
            node.run(["touch", f"{MOUNT_POINT}/ring"], timeout=PATIENCE_S)
        self.wait_ring()

    def wait_new_mount(self, node: Node, life: tuple[int, int]) -> tuple[int, int]:
        """A fenced node mounts again by itself. Returns its new slot and incarnation."""
        def new_life() -> tuple[int, int] | None:
            now = volume(node) if csvfs.volume_state(node) == "online" else {}
            found = now.get("slot"), now.get("incarnation")
            return found if now.get("state") == "online" and found != life else None

        found: tuple[int, int] = self.wait_until(f"{node.name} to mount again by itself", new_life, PATIENCE_S,
                                                 every=0.5)
        del self.kills[node.name]
        self.lockds.pop(node.name, None)
        return found

    def life(self, node: Node) -> tuple[int, int]:
        """Waits until the volume is online on a node. Returns its slot and incarnation."""
        def online() -> tuple[int, int] | None:
            now = volume(node)
            require(now.get("state") not in (None, "failed", "fenced"),
                    f"the volume on {node.name} is {now.get('state', 'not mounted')}: {now.get('reason')}")
            return (now["slot"], now["incarnation"]) if now["state"] == "online" else None

        found: tuple[int, int] = self.wait_until(f"the volume to be online on {node.name}", online, PATIENCE_S,
                                                 every=0.2)
        return found

    def lives(self) -> dict[str, tuple[int, int]]:
        return {node.name: self.life(node) for node in self.nodes}

    def crash(self, node: Node, pid: int | None = None) -> int:
        """Kills csvfs, and returns the pid of its successor."""
        self.kills[node.name] += 1
        return daemons.crash(node, pid)

    def require_no_crash(self) -> None:
        """A daemon that crashes by itself is replaced so quickly that no guest would report it."""
        for node in self.nodes:
            restarts, kills, pids = volume(node)["restarts"], self.kills[node.name], daemons.lockd_pids(node)
            require(kills <= restarts <= kills + self.possible_kills.pop(node.name, 0),
                    f"csvfs on {node.name} has had {restarts} restarts for {kills} kills")
            self.kills[node.name] = restarts
            require(self.lockds.setdefault(node.name, pids) == pids, f"csvlockd on {node.name} has crashed")

    def check(self) -> None:
        """Unmounts the volumes everywhere, and runs csvadm check."""
        for point, lun in self.volumes.items():
            self.at_once(self.nodes, lambda node: adm(node, "umount", point))
            done = self.nodes[-1].run([BIN / "csvadm", "check", lun], check=False, timeout=600)
            require(done.returncode == 0,
                    f"csvadm check of {point} exits with {done.returncode}:\n{done.stdout}{done.stderr}")


class Site(Watched):
    """has_pacemaker: Pacemaker restarts the VMs of a dead node. Otherwise the soak does."""

    def __init__(self, has_pacemaker: bool, nodes: int = 4, luns: int = 1) -> None:
        super().__init__(Instance.from_environment("soak").name, nodes=nodes, luns=luns, lun_size="16G", token_ms=None)
        self.has_pacemaker = has_pacemaker

    def sanitize(self, variant: str, reports: Path) -> None:
        """The daemons will be those of build/VARIANT. A process with a finding writes it to REPORTS.PID."""
        for node in self.nodes:
            node.bin = ROOT / "build" / variant / "bin"
            node.variables |= {f"{name}_OPTIONS": f"log_path={reports}" for name in ("ASAN", "UBSAN", "TSAN")}

    def build(self) -> None:
        super().build()
        key = f"csvfs:{os.urandom(32).hex()}\n"
        for node in self.nodes:
            etc, boot = node.dir / "etc", node.dir / "lib" / "boot"
            for folder in (etc / "hooks", etc / "tls", boot):
                folder.mkdir(parents=True)
            (etc / "csvfs.conf").write_text(redirect.address_lines(node) + "tls = yes\n")
            (etc / "tls" / "keys.psk").touch(0o600)
            (etc / "tls" / "keys.psk").write_text(key)
            shutil.copy(paths.VM_LAUNCH, etc / "hooks")
            for file in (paths.KERNEL, paths.INITRD):
                shutil.copy(file, boot)

    def key_of(self, node: Node, lun: str | None = None) -> str:
        slots = adm(node, "volume", "info", lun or self.lun)["slots"]
        return next(slot["pr_key"] for slot in slots if slot["node"] == node.name and slot["state"] == "live")

    def revive(self, node: Node) -> None:
        del self.kills[node.name]
        self.lockds.pop(node.name, None)
        self.start(node.name)
        redirect.forget_neighbours(self)
        if self.has_pacemaker:
            pacemaker.start(self, [node])
            havms.wait_ready(self)
