# SPDX-License-Identifier: GPL-2.0-or-later
"""The rows of the report. A row prepares its files and returns its cases."""
import contextlib
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from . import loads
from .candidates import (BARE, BUILDS, FILE, ISCSI, MIB, RELEASE, THIS, XFS, Bed, Candidate, bare_fuse, bare_threads,
                         fill, offers_fuse_over_io_uring, run)
from .loads import BLOCK, Work, fio, measure
from .runner import Case, Sample

RANDOM_READ, RANDOM_WRITE = ["--rw=randread", "--bs=4k"], ["--rw=randwrite", "--bs=4k"]
READ_IN_ORDER = ["--rw=read", "--bs=1m"]
UNFLUSHED, FLUSHING = 32 * MIB, "flushed every 32 MiB"  # a third of the least budget for copies


@contextlib.contextmanager
def scratch(candidate: Candidate) -> Iterator[Path]:
    folder = Path(tempfile.mkdtemp(dir=candidate.path))
    try:
        yield folder
    finally:
        shutil.rmtree(folder)
        if candidate.cluster:
            run("sync", candidate.path)
            wait_for_discards(candidate.cluster.target.backing_file(1))


def wait_for_discards(lun: Path) -> None:
    """A mount discards freed space in the background, which would disturb the next sample."""
    before = None
    while (blocks := lun.stat().st_blocks) != before:
        before = blocks
        time.sleep(0.1)


@dataclass
class Stage:
    """What a row works with."""
    bed: Bed
    size: int       # of an image, in bytes
    seconds: float  # of a sample
    cleanup: contextlib.ExitStack

    def having(self, *names: str) -> list[Candidate]:
        return [self.bed[name] for name in names if name in self.bed]

    def folder(self, candidate: Candidate) -> Path:
        return self.cleanup.enter_context(scratch(candidate))

    def image(self, candidate: Candidate) -> Path:
        """An image that was written in order."""
        return fill(self.folder(candidate) / "disk.img", self.size)

    def one_pass(self, options: Sequence[str]) -> list[str]:
        """fio's options for a sample that touches no block twice."""
        return [*options, f"--size={self.size}", f"--runtime={round(self.seconds * 1000)}ms"]

    def timed(self, options: Sequence[str]) -> list[str]:
        return [*self.one_pass(options), "--time_based"]


def depth(count: int) -> list[str]:
    return ["--ioengine=libaio", f"--iodepth={count}"] if count > 1 else []


def thin(path: Path, size: int) -> Path:
    path.touch()
    os.truncate(path, size)
    return path


def sync(path: Path) -> None:
    with open(path, "rb") as file:
        os.fsync(file.fileno())


def fio_sample(candidate: Candidate, image: Path, options: Sequence[str]) -> Sample:
    sample = measure(candidate, partial(fio, image, options))
    sync(image)  # so that the next candidate does not pay for it
    return sample


def data_path(options: Sequence[str], queue: int, stage: Stage, write_size: int = 0) -> Iterator[Case]:
    """With `write_size`, the bare server is also measured with the flushes that csvfs sends by itself."""
    timed = stage.timed([*options, *depth(queue)])
    plain = stage.image(stage.bed[FILE])

    def trial(threads: int) -> float:
        with bare_fuse(plain, threads) as server:
            return fio_sample(server, Path(server.path), timed)["rate"]

    yield Case(FILE, "", partial(fio_sample, stage.bed[FILE], plain, timed))
    threads = max(bare_threads(queue), key=trial)
    bare = stage.cleanup.enter_context(bare_fuse(plain, threads))
    yield Case(BARE, "", partial(fio_sample, bare, Path(bare.path), timed), [FILE],
               {"threads": threads or "one, with io_uring"})
    if write_size:
        flushed = [*timed, f"--fdatasync={UNFLUSHED // write_size}"]
        yield Case(BARE, FLUSHING, partial(fio_sample, bare, Path(bare.path), flushed), [BARE])
    if offers_fuse_over_io_uring():
        queues = stage.cleanup.enter_context(bare_fuse(plain, "queues"))
        yield Case(BARE, "over io_uring", partial(fio_sample, queues, Path(queues.path), timed), [BARE, FILE])
    for each in stage.having(*BUILDS):
        yield Case(each.name, "", partial(fio_sample, each, stage.image(each), timed),
                   [BARE, FILE, f"{BARE}, {FLUSHING}"])


def thin_read(stage: Stage) -> Iterator[Case]:
    timed = stage.timed(READ_IN_ORDER)
    for each in stage.having(XFS, *BUILDS):
        assert each.extents
        ordered, scattered = stage.image(each), thin(stage.folder(each) / "thin.img", stage.size)
        filling = fio(scattered, [*RANDOM_WRITE, *depth(32), f"--size={stage.size}", "--end_fsync=1"])
        yield Case(each.name, "filled in order", partial(fio_sample, each, ordered, timed), (),
                   {"extents": each.extents(ordered)})
        yield Case(each.name, "filled at random", partial(fio_sample, each, scattered, timed),
                   [f"{each.name}, filled in order"],
                   {"extents": each.extents(scattered), "writes per second while filling": round(filling.rate)})


def write_and_sync(stage: Stage) -> Iterator[Case]:
    options = stage.one_pass([*RANDOM_WRITE, "--fdatasync=1"])

    def first_writes(candidate: Candidate, variant: str) -> Sample:
        with scratch(candidate) as folder:
            image = thin(folder / "disk.img", stage.size)
            with open(image, "r+b") as file:
                if variant == "preallocated":
                    os.posix_fallocate(file.fileno(), 0, stage.size)
                os.fsync(file.fileno())
            return fio_sample(candidate, image, options)

    for each in stage.having(XFS, *BUILDS):
        yield Case(each.name, "overwritten", partial(fio_sample, each, stage.image(each), options))
        for variant in ("thin", "preallocated"):
            versus = [f"{each.name}, overwritten", *([f"{XFS}, {variant}"] if each.name != XFS else [])]
            yield Case(each.name, variant, partial(first_writes, each, variant), versus)


def qemu(options: Sequence[str], count_per_second: int, stage: Stage) -> Iterator[Case]:
    """qemu-img bench has no time limit, so the count stands for a typical second."""
    count = max(32, round(count_per_second * stage.seconds))
    for each in stage.having(ISCSI, *BUILDS):
        disk = [each.path] if each.name == ISCSI else ["-i", "native", stage.image(each)]
        load = partial(loads.qemu_bench, count, [*options, "-f", "raw", *disk], each.enter)
        yield Case(each.name, "", partial(measure, each, load), [] if each.name == ISCSI else [ISCSI])


def backup(stage: Stage) -> Iterator[Case]:
    """The reader always reads the written first half of an image, and the writer fills an empty second half."""
    def both(written: Path, read: Path) -> Work:
        writer, reader = loads.fio_jobs((written, stage.one_pass([*RANDOM_WRITE, f"--offset={stage.size}"])),
                                        (read, stage.timed(READ_IN_ORDER)))
        return Work(writer.count + reader.count, writer.rate, writer.cpu + reader.cpu, {"reader_rate": reader.rate})

    def sample(candidate: Candidate, written: Path, read: Path) -> Sample:
        os.truncate(written, 2 * stage.size)
        found = measure(candidate, partial(both, written, read))
        os.truncate(written, stage.size)
        sync(written)
        return found

    for each in stage.having(*BUILDS):
        assert each.elsewhere
        image, other = stage.image(each), thin(stage.folder(each) / "other.img", stage.size)
        read = each.elsewhere / image.relative_to(each.path)
        yield Case(each.name, "separate", partial(sample, each, other, read))
        yield Case(each.name, "same image", partial(sample, each, image, read), [f"{each.name}, separate"])


def create(stage: Stage) -> Iterator[Case]:
    def sample(candidate: Candidate) -> Sample:
        with scratch(candidate) as folder:
            return measure(candidate, partial(loads.create_files, folder, stage.seconds))

    for each in stage.having(*BUILDS):
        yield Case(each.name, "", partial(sample, each), [RELEASE] if each.name == THIS else [])


def reopen(stage: Stage) -> Iterator[Case]:
    for each in stage.having(*BUILDS):
        file = stage.folder(each) / "file"
        file.write_bytes(b"x" * BLOCK)
        load = partial(loads.reopen, file, stage.seconds)
        yield Case(each.name, "", partial(measure, each, load), [RELEASE] if each.name == THIS else [])


def stall(stage: Stage) -> Iterator[Case]:
    """The same work on another node shares only the target and the processors with the guest."""
    def nothing(folder: Path) -> Callable[[], object]:
        return lambda: None

    def creates(folder: Path) -> Callable[[], object]:
        return partial(loads.create_files, folder, 2 * stage.seconds)  # long enough for a commit

    def delete(folder: Path) -> Callable[[], object]:
        """The image is twice the usual size and fully allocated, after scattered writes to every 32nd block."""
        image = thin(folder / "old.img", 2 * stage.size)
        fio(image, [*RANDOM_WRITE, *depth(32), f"--size={2 * stage.size}", f"--io_size={stage.size // 16}"])
        with open(image, "r+b") as file:
            os.posix_fallocate(file.fileno(), 0, 2 * stage.size)
            os.fsync(file.fileno())
        return image.unlink

    def sample(candidate: Candidate, image: Path, prepare: Callable[[Path], Callable[[], object]],
               other_node: bool = False) -> Sample:
        with scratch(candidate) as folder:
            if other_node:
                assert candidate.elsewhere
                folder = candidate.elsewhere / folder.name
            return measure(candidate, partial(loads.guest_beside, image, prepare(folder), stage.seconds))

    for each in stage.having(*BUILDS):
        image = stage.image(each)
        yield Case(each.name, "alone", partial(sample, each, image, nothing))
        for variant, prepare in (("creates", creates), ("large delete", delete)):
            control = f"{variant} on another node"
            yield Case(each.name, control, partial(sample, each, image, prepare, True), [f"{each.name}, alone"])
            yield Case(each.name, variant, partial(sample, each, image, prepare),
                       [f"{each.name}, alone", f"{each.name}, {control}"])


@dataclass
class Row:
    name: str
    title: str
    cases: Callable[[Stage], Iterator[Case]]
    goal: float | None = None  # for the ratio to the first case in `versus`
    compared: Sequence[str] = ("rate",)
    shown: Sequence[str] = ("rate", "cpu_us", "server_cpu_us", "peak_mib")


METADATA = ("rate", "mean_us", "messages", "cpu_us")

LOCAL = [
    Row("read-1", "4 KiB random read, depth 1", partial(data_path, RANDOM_READ, 1), 0.95),
    Row("read-32", "4 KiB random read, depth 32", partial(data_path, RANDOM_READ, 32), 0.95),
    Row("write-1", "4 KiB random write, depth 1", partial(data_path, RANDOM_WRITE, 1, write_size=BLOCK), 0.95),
    Row("write-32", "4 KiB random write, depth 32", partial(data_path, RANDOM_WRITE, 32, write_size=BLOCK), 0.95),
    Row("mixed", "4 KiB random, 70 % reads", partial(data_path, ["--rw=randrw", "--rwmixread=70", "--bs=4k"], 1)),
    Row("stream", "1 MiB sequential write", partial(data_path, ["--rw=write", "--bs=1m"], 1, write_size=MIB)),
    Row("stream-sync", "1 MiB sequential write, flushed every 16 MiB",
        partial(data_path, ["--rw=write", "--bs=1m", "--fdatasync=16"], 1)),
    Row("thin", "1 MiB sequential read of a thin image", thin_read, 0.9),
    Row("sync", "4 KiB write and fdatasync", write_and_sync, 0.5),
]
CLUSTERED = [
    *(Row(f"qemu-{verb}-{name}", f"qemu-img bench, {text} {verb}, depth {queue}",
          partial(qemu, [*flags, "-s", size, "-d", str(queue)], count), 0.9)
      for verb, flags in (("read", []), ("write", ["-w"]))
      for name, text, size, queue, count in (("1", "4 KiB", "4k", 1, 3000), ("32", "4 KiB", "4k", 32, 10000),
                                             ("1m", "1 MiB", "1M", 4, 300))),
    Row("backup", "Thin image written, and read on another node", backup, 0.9, ("rate", "reader_rate"),
        ("rate", "reader_rate", "messages", "cpu_us")),
    Row("create", "Create, write and close a small file", create, 10, shown=METADATA),
    Row("open", "Open and close a file again", reopen, shown=METADATA),
    Row("stall", "A guest's p99 latency beside creates and a delete", stall,
        compared=("p99_us",), shown=("p99_us", "max_us")),
]
