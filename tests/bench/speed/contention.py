# SPDX-License-Identifier: GPL-2.0-or-later
"""The row `guest-locks`: how long the loops of busy direct disks wait for csvfs's mutexes.

Each processor gets one disk of the same volume. tests/bench/mutex counts inside csvfs.
"""
import contextlib
import os
import struct
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from unittest import mock

from harness.instance import ROOT

from .candidates import BUILDS, FILE, RELEASE, Candidate, fill, local_csvfs, run
from .loads import BLOCK, Work, measure
from .rows import Row, Stage
from .runner import Case, Sample
from .virtio import DIRECT, Load, drive, machine

LIBRARY = ROOT / "build" / "lib" / "mutex-profile.so"
COUNTER = struct.Struct("5Q")  # struct counter
DISKS = max(2, len(os.sched_getaffinity(0)))
NAMED = 4  # so many of the locks with the longest waits


@dataclass
class Lock:
    caller: int = 0
    taken: int = 0
    busy: int = 0
    waited_ns: int = 0


def read_locks(profile: Path) -> list[Lock]:
    """Sums over the threads. The lock with the longest waits comes first."""
    locks: dict[int, Lock] = defaultdict(Lock)
    for address, caller, taken, busy, waited_ns in COUNTER.iter_unpack(profile.read_bytes()):
        if taken:
            lock = locks[address]
            locks[address] = Lock(caller, lock.taken + taken, lock.busy + busy, lock.waited_ns + waited_ns)
    return sorted(locks.values(), key=lambda lock: (lock.waited_ns, lock.taken), reverse=True)


def source_of(pid: int, address: int) -> str:
    start = int(Path(f"/proc/{pid}/maps").read_text().partition("-")[0], 16)
    place = run("addr2line", "-e", f"/proc/{pid}/exe", hex(address - start - 1)).partition(":")[0]
    return "/".join(Path(place).parts[-2:])


def cases(stage: Stage) -> Iterator[Case]:
    def sample(candidate: Candidate, profile: Path, images: list[Path], kind: str, facts: dict[str, object]) -> Sample:
        def load() -> Work:
            with open(profile, "r+b") as file:
                file.write(bytes(profile.stat().st_size))
            works = list(pool.map(lambda guest: drive(*guest, Load(kind, BLOCK, 32), size, stage.seconds), guests))
            count, locks = sum(work.count for work in works), read_locks(profile)
            facts["last round"] = ", ".join(
                f"{source_of(candidate.servers[0], lock.caller)} taken {lock.taken / count:.1f} times a request and"
                f" {lock.busy / lock.taken:.2%} busy" for lock in locks[:NAMED])
            return Work(count, sum(work.rate for work in works), sum(work.cpu for work in works),
                        {"waiting": 100 * sum(lock.waited_ns for lock in locks) / 1e9 / stage.seconds / DISKS})

        with contextlib.ExitStack() as stack, ThreadPoolExecutor(DISKS) as pool:
            guests = [stack.enter_context(machine(image, DIRECT)) for image in images]
            return measure(candidate, load)

    size = min(stage.size, 4 * stage.size // DISKS >> 20 << 20)
    for name in (name for name in BUILDS if name != RELEASE):
        folder = stage.folder(stage.bed[FILE])
        profile = folder / "profile"
        profile.touch()
        with mock.patch.dict(os.environ, LD_PRELOAD=str(LIBRARY), MUTEX_PROFILE=str(profile)):
            candidate = stage.cleanup.enter_context(local_csvfs(name, folder, stage.size))
        images = [fill(Path(candidate.path, f"{number}.img"), size) for number in range(DISKS)]
        for kind in ("read", "write"):
            facts: dict[str, object] = {}
            yield Case(name, f"{kind}s", partial(sample, candidate, profile, images, kind, facts), facts=facts)


LOCAL = [Row("guest-locks", "Busy direct disks, and their waits for csvfs's mutexes", cases, None,
             shown=("rate", "server_cpu_us", "waiting"))]
