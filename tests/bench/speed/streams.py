# SPDX-License-Identifier: GPL-2.0-or-later
"""The rows `copies-*`: what the copies of unflushed writes (J4) cost a guest that never flushes, and its neighbour.

Each stream writes at least four times the most that a mount keeps by default.
"""
import contextlib
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from harness import csvfs
from harness.instance import MOUNT_POINT

from .candidates import BUILDS, FILE, MIB, THIS, Candidate, local_csvfs
from .loads import BLOCK, measure
from .rows import FLUSHING, UNFLUSHED, Row, Stage, sync
from .runner import Case, Sample
from .virtio import DAEMON, DIRECT, Load, drive, machine

BUDGET_MIB = min(1024, max(96, os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 32 // MIB))
STREAM = Load("write", MIB, 4, at_least=4 * BUDGET_MIB)
FLUSHED_STREAM = replace(STREAM, unflushed=UNFLUSHED)
NO_COPIES, NONVOLATILE = "no copies", "write_cache=nonvolatile"
FLUSH_S, NEIGHBOUR_S = 0.1, 5
SEGMENT = 256 << 10  # As the manual advises. With tgt's default, the target is slower than any budget of copies.


def stream(stage: Stage, candidate: Candidate, image: Path, variant: str, load: Load = STREAM) -> Sample:
    with machine(image, variant) as guest:
        found = measure(candidate, partial(drive, *guest, load, stage.size, stage.seconds))
    sync(image)
    return found


def local_mounts(stage: Stage) -> list[tuple[Candidate, str]]:
    """Each build with the defaults, and this one without copies."""
    without = local_csvfs(THIS, stage.folder(stage.bed[FILE]), stage.size, NONVOLATILE)
    return [(stage.cleanup.enter_context(without), NO_COPIES), *((each, "") for each in stage.having(*BUILDS))]


def alone(stage: Stage) -> Iterator[Case]:
    plain = stage.bed[FILE]
    yield Case(FILE, DAEMON, partial(stream, stage, plain, stage.image(plain), DAEMON))
    yield Case(FILE, FLUSHING, partial(stream, stage, plain, stage.image(plain), DAEMON, FLUSHED_STREAM),
               [f"{FILE}, {DAEMON}"])
    for each, variant in local_mounts(stage):
        yield Case(each.name, variant, partial(stream, stage, each, stage.image(each), DIRECT),
                   [f"{FILE}, {DAEMON}", *([] if variant else [f"{THIS}, {NO_COPIES}", f"{FILE}, {FLUSHING}"])])


def neighbour(stage: Stage) -> Iterator[Case]:
    """The guest that flushes by itself on a mount without copies shows what the disk's flushes cost any filesystem."""
    def sample(light: Path, busy: Path, its_load: Load) -> Sample:
        with machine(light, DIRECT) as one, machine(busy, DIRECT) as other, ThreadPoolExecutor() as pool:
            ours, theirs = pool.map(lambda guest, load: drive(*guest, load, stage.size, NEIGHBOUR_S),
                                    (one, other), (Load("write", BLOCK, 1), its_load))
        sync(busy)
        return {**ours.more, "rate": theirs.rate}

    for each, variant in local_mounts(stage):
        on_images = partial(sample, stage.image(each), stage.image(each))
        yield Case(each.name, variant, partial(on_images, STREAM),
                   [] if variant else [f"{THIS}, {NO_COPIES}", f"{THIS}, {FLUSHING}"])
        if variant:
            yield Case(each.name, FLUSHING, partial(on_images, FLUSHED_STREAM), [f"{THIS}, {NO_COPIES}"])


def slow_flush(stage: Stage) -> Iterator[Case]:
    """On the last node, which no migration uses, csvfs keeps no copies."""
    def sample(candidate: Candidate, image: Path) -> Sample:
        assert candidate.cluster
        with contextlib.ExitStack() as stack:
            stack.callback(candidate.cluster.target.set_delay, 0)
            candidate.cluster.target.set_delay(FLUSH_S, only_flushes=True)
            return stream(stage, candidate, image, DIRECT)

    for each, variant in [(stage.bed[THIS], NO_COPIES), *((each, "") for each in stage.having(*BUILDS))]:
        assert each.cluster
        node = each.cluster.nodes[-1 if variant else 0]
        each.cluster.target.admin("update", "target", "--name", "MaxRecvDataSegmentLength", "--value", SEGMENT)
        node.run([node.bin / "csvadm", "umount", MOUNT_POINT])
        node.options = [*node.options, *([NONVOLATILE] if variant else [])]
        csvfs.mount(node, each.cluster.lun)
        image = stage.image(Candidate(each.name, node.path(MOUNT_POINT)))
        yield Case(each.name, variant, partial(sample, each, image), [] if variant else [f"{THIS}, {NO_COPIES}"])


LOCAL = [Row("copies-stream", "A stream of 1 MiB writes to a direct disk", alone, 0.85),
         Row("copies-beside", "A neighbour's p99 beside that stream", neighbour, 0.5, compared=("p99_us",),
             shown=("p99_us", "rate"))]
IN_MEMORY = [Row("copies-flush", "That stream, if a flush takes 100 ms", slow_flush, 0.8, shown=("rate",))]
