# SPDX-License-Identifier: GPL-2.0-or-later
"""What each program takes on all nodes together: processes, threads, descriptors, memory and processor time."""
import contextlib
import os
import re
import time
from collections import Counter, defaultdict
from pathlib import Path

from harness import Cluster, procs


def cpu_s(pid: int) -> float:
    return sum(map(int, procs.stat_fields(pid)[11:13])) / os.sysconf("SC_CLK_TCK")


def take(cluster: Cluster, seconds: float) -> dict[str, dict[str, int]]:
    """Watches for so many seconds. A page that several processes share counts once."""
    before = {pid: cpu_s(pid) for box in (*cluster.nodes, cluster.target) for pid in box.pids()}
    time.sleep(seconds)
    used = {pid: cpu_s(pid) - earlier for pid, earlier in before.items()}
    totals: dict[str, Counter[str]] = defaultdict(Counter)
    for pid in used:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            kib = sum(map(int, re.findall(r"^Pss:\s*(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.M)))
            figures = {"processes": 1, "threads": len(os.listdir(f"/proc/{pid}/task")),
                       "descriptors": len(os.listdir(f"/proc/{pid}/fd")), "KiB": kib,
                       "CPU ms/s": round(1000 * used[pid] / seconds)}
            totals[procs.name_of(pid)].update(figures)
    return {name: dict(totals[name]) for name in sorted(totals)}
