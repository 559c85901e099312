# SPDX-License-Identifier: GPL-2.0-or-later
"""How long a backup freezes a guest: with a million extents, and beside ten other backups.

usage: python3 tests/bench/freeze.py

A stand-in for the guest agent measures from the request to freeze until the request to thaw. It answers at once, so the
figures leave out the time that a guest needs to write its own cache.
"""
import os
import statistics
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests" / "cluster"), str(ROOT / "tests" / "demo")]

from guestagent import GuestAgent  # noqa: E402
from harness import Cluster, Instance, signals  # noqa: E402
from harness.instance import BIN, MOUNT_POINT  # noqa: E402
from vmcommands import VMS  # noqa: E402

BLOCK, PATTERN_EXTENTS = 4096, 1024
PATTERN_BYTES = 2 * BLOCK * PATTERN_EXTENTS
MANY_EXTENTS, OTHERS, OTHERS_EXTENTS = 1 << 20, 10, 1 << 11
PATIENCE_S = 1800


def adm(node: Any, *words: str | Path) -> None:
    node.run([BIN / "csvadm", *words], timeout=PATIENCE_S)


def create_vm(node: Any, name: str, extents: int) -> None:
    """Every other block of its disk is a hole. All disks share the blocks of one pattern, which saves space."""
    folder, pattern = Path(node.path(f"{VMS}/{name}")), Path(node.path(f"{MOUNT_POINT}/pattern"))
    folder.mkdir(parents=True)
    (folder / f"{name}.ini").write_text(f"[vm]\nname = {name}\nmemory = 32M\nagent = yes\n[disk 0]\npath = a.raw\n")
    if not pattern.exists():
        with pattern.open("wb", buffering=0) as file:
            for number in range(PATTERN_EXTENTS):
                os.pwrite(file.fileno(), b"x" * BLOCK, (2 * number + 1) * BLOCK)
    size, done = extents // PATTERN_EXTENTS * PATTERN_BYTES, 0
    with pattern.open("rb") as source, (folder / "a.raw").open("wb") as disk:
        disk.truncate(size)
        while done < size:
            at = done % PATTERN_BYTES
            done += os.copy_file_range(source.fileno(), disk.fileno(), PATTERN_BYTES - at, at, done)


def with_many_extents(node: Any, rounds: int) -> list[float]:
    """Only the backup's checkpoint is taken, because the copy of 8 GiB comes after the thaw."""
    create_vm(node, "aged", MANY_EXTENTS)
    adm(node, "vm", "start", "aged")
    times = []
    with GuestAgent(node, "aged") as agent:
        for number in range(rounds):
            adm(node, "vm", "checkpoint", "create", "aged", f"c{number}")
            times.append(agent.frozen_ms)
    adm(node, "vm", "stop", "aged", "--force")
    return times


def beside_other_backups(nodes: list[Any], folder: Path, rounds: int) -> list[float]:
    """Eleven running VMs on all nodes are backed up at once. Returns the freezes of all of them."""
    hosts = {f"vm{number}": nodes[number % len(nodes)] for number in range(OTHERS + 1)}
    for name, node in hosts.items():
        create_vm(node, name, OTHERS_EXTENTS)
        adm(node, "vm", "start", name)

    def back_up(name: str) -> float:
        with GuestAgent(hosts[name], name) as agent:
            adm(hosts[name], "vm", "backup", name, folder / name)
            return agent.frozen_ms

    with ThreadPoolExecutor(len(hosts)) as pool:
        return [time for _ in range(rounds) for time in pool.map(back_up, hosts)]


def measure_freezes(rounds: int = 3) -> dict[str, list[float]]:
    """Each freeze in milliseconds, under "million_extents" and "beside_ten_backups". It starts a cluster of its own."""
    cluster = Cluster(f"{Instance.from_environment('bench').name}-freeze", lun_size="4G", token_ms=None)
    cluster.down()
    cluster.up()
    try:
        with tempfile.TemporaryDirectory(dir=ROOT / "build") as folder:
            beside = beside_other_backups(cluster.nodes, Path(folder), rounds)
        for node in cluster.nodes:
            adm(node, "vm", "stop", "--all", "--force")
        return {"million_extents": with_many_extents(cluster.nodes[0], rounds), "beside_ten_backups": beside}
    finally:
        cluster.down()


if __name__ == "__main__":
    signals.unify()
    for title, times in measure_freezes().items():
        print(f"{title}: median {statistics.median(times):.1f} ms, maximum {max(times):.1f} ms of {len(times)} freezes")
    print(f"load average: {os.getloadavg()[0]:.1f}")
