# SPDX-License-Identifier: GPL-2.0-or-later
"""The loads, and the measurement of what one costs a candidate."""
import itertools
import json
import mmap
import os
import random
import re
import resource
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from harness import HarnessError

from .candidates import Candidate, memory_mib, run
from .runner import Sample

SEED = 1
BLOCK = 4096
GUEST_RATE = 500  # I/Os per second of the guest whose latency is watched


@dataclass
class Work:
    """What a load has done."""
    count: int   # operations
    rate: float  # operations per second
    cpu: float   # seconds that the load itself has used
    more: Sample = field(default_factory=dict)


def process_cpu(pid: int) -> float:
    """Seconds, for all threads. The clock's number is what clock_getcpuclockid(3) returns."""
    return time.clock_gettime(~pid << 3 | 2)


def measure(candidate: Candidate, load: Callable[[], Work]) -> Sample:
    """Runs the load. CPU time and messages are per operation."""
    sent = candidate.messages() if candidate.messages else 0
    if candidate.csvfs:
        Path(f"/proc/{candidate.csvfs}/clear_refs").write_text("5")  # resets VmHWM
    before = sum(map(process_cpu, candidate.servers))
    work = load()
    servers = sum(map(process_cpu, candidate.servers)) - before
    if not work.count or not work.rate:
        raise HarnessError(f"{candidate.name} completed no operation. Raise --seconds.")
    sample = {"rate": work.rate, "mean_us": 1e6 / work.rate, "cpu_us": (work.cpu + servers) / work.count * 1e6,
              "server_cpu_us": servers / work.count * 1e6, **work.more}
    if candidate.csvfs:
        sample["peak_mib"] = memory_mib(candidate.csvfs, "VmHWM")
    if candidate.messages:
        sample["messages"] = (candidate.messages() - sent) / work.count
    return sample


def fio_jobs(*jobs: tuple[Path, Sequence[str]]) -> list[Work]:
    """Runs the jobs side by side with direct I/O, until one of them ends."""
    words: list[str] = []
    for file, options in jobs:
        words += ["--name=load", "--filename=" + str(file).replace(":", r"\:"), *options]
    text = run("fio", "--output-format=json", "--direct=1", "--fallocate=none", f"--randseed={SEED}", "--exitall",
               *words)
    return [Work(job["read"]["total_ios"] + job["write"]["total_ios"], job["read"]["iops"] + job["write"]["iops"],
                 (job["usr_cpu"] + job["sys_cpu"]) / 100 * job["job_runtime"] / 1000)
            for job in json.loads(text[text.index("{"):])["jobs"]]


def fio(file: Path, options: Sequence[str]) -> Work:
    return fio_jobs((file, options))[0]


def qemu_bench(count: int, options: Sequence[object], enter: Sequence[str] = ()) -> Work:
    def children_cpu() -> float:
        return float(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]))

    before = children_cpu()
    text = run(*enter, "qemu-img", "bench", "-t", "none", "--pattern", "1", "-c", count, *options)
    return Work(count, count / float(re.findall(r"completed in ([\d.]+)", text)[0]), children_cpu() - before)


def repeat(operation: Callable[[int], None], seconds: float) -> Work:
    """Calls the operation with 0, 1, 2 and so on."""
    start, cpu, count = time.monotonic(), time.thread_time(), 0
    while count == 0 or time.monotonic() < start + seconds:
        operation(count)
        count += 1
    return Work(count, count / (time.monotonic() - start), time.thread_time() - cpu)


def create_files(folder: Path, seconds: float) -> Work:
    def create(number: int) -> None:
        file = os.open(f"{folder}/{number}", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
        os.write(file, b"x" * BLOCK)
        os.close(file)

    return repeat(create, seconds)


def reopen(file: Path, seconds: float) -> Work:
    return repeat(lambda _: os.close(os.open(file, os.O_RDONLY)), seconds)


def guest_beside(image: Path, disturb: Callable[[], object], seconds: float) -> Work:
    """Reads and writes at GUEST_RATE for `seconds`, or for as long as `disturb` runs.

    An I/O that is due while an earlier one hangs counts as waiting. Otherwise a long stall would be one slow I/O among
    many fast ones, and the 99th percentile would miss it.
    """
    rng, buffer, waits = random.Random(SEED), mmap.mmap(-1, BLOCK), []
    size = image.stat().st_size
    with open(os.open(image, os.O_RDWR | os.O_DIRECT), "r+b", buffering=0) as disk, ThreadPoolExecutor(1) as pool:
        start, cpu = time.monotonic(), time.thread_time()
        ended = pool.submit(lambda: (disturb(), time.monotonic())[1])
        for number in itertools.count():
            due = start + number / GUEST_RATE
            if ended.done() and due > max(start + seconds, ended.result()):
                break
            if (early := due - time.monotonic()) > 0:
                time.sleep(early)
                due = time.monotonic()
            (os.pwritev if number % 2 else os.preadv)(disk.fileno(), [buffer], rng.randrange(0, size, BLOCK))
            waits.append((time.monotonic() - due) * 1e6)
        rate = len(waits) / (time.monotonic() - start)
    waits.sort()
    return Work(len(waits), rate, time.thread_time() - cpu,
                {"p99_us": waits[len(waits) * 99 // 100], "max_us": waits[-1]})
