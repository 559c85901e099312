# SPDX-License-Identifier: GPL-2.0-or-later
"""Memory and descriptors of the daemons, and the rule that tells a leak from warming up."""
import contextlib
import re
from collections import Counter
from pathlib import Path

from harness import procs

Sample = dict[str, int]  # keys such as "n1 csvlockd descriptors"
MIN_SAMPLES = 200  # in a shorter run, the heaps are still warming up
SLACK_KIB, SLACK_SHARE = 256, 0.1
MIGRATION_RECORDS = 64  # CSV_HO_RECORDS_MAX: csvlockd grows until it holds that many


def usage(pid: int) -> tuple[int, int, dict[int, int]]:
    """A process's descriptors, its private memory in KiB, and the KiB of each of its memory files by inode."""
    descriptors = list(Path(f"/proc/{pid}/fd").iterdir())
    status = Path(f"/proc/{pid}/status").read_text()
    shared = {}
    for descriptor in descriptors:
        with contextlib.suppress(FileNotFoundError):
            if str(descriptor.readlink()).startswith("/memfd:"):
                file = descriptor.stat()
                shared[file.st_ino] = file.st_blocks // 2
    return len(descriptors), sum(map(int, re.findall(r"^(?:RssAnon|VmSwap):\s*(\d+)", status, re.MULTILINE))), shared


def sample(node: str, pids: set[int]) -> Sample:
    """Sums over the node's processes of each name, so that a process that is left behind counts too."""
    totals: Counter[str] = Counter()
    shared = {}
    for pid in pids:
        name = procs.name_of(pid)
        if name in ("csvfs", "csv-keeper", "csvlockd"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                descriptors, memory, files = usage(pid)
                totals.update({f"{node} {name} descriptors": descriptors, f"{node} {name} KiB": memory})
                shared |= files
    return {**totals, f"{node} shared KiB": sum(shared.values())}


def floors(samples: list[Sample]) -> dict[str, list[int]]:
    """The lowest value of each figure in each quarter of the run. Busy moments do not raise it, but a leak does."""
    quarters = [samples[len(samples) * n // 4:len(samples) * (n + 1) // 4] for n in range(4)]
    return {key: [min((each.get(key, 0) for each in quarter), default=0) for quarter in quarters]
            for key in sorted(set().union(*samples))}


def is_warm(faults: list[str]) -> bool:
    """Whether the first half of these faults has filled csvlockd's records, which leaks() would take for a leak."""
    return sum("migration" in name for name in faults[:len(faults) // 2]) >= MIGRATION_RECORDS


def leaks(samples: list[Sample]) -> list[str]:
    """The figures whose floor rises in the third quarter and again in the fourth. A single step is a cache filling."""
    if len(samples) < MIN_SAMPLES:
        return []
    found = []
    for key, (_, second, third, fourth) in floors(samples).items():
        slack = SLACK_KIB + SLACK_SHARE * second if key.endswith("KiB") else 0
        if third > second + slack and fourth > third + slack:
            found.append(f"{key}: {second}, {third}, {fourth}")
    return found
