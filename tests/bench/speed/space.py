# SPDX-License-Identifier: GPL-2.0-or-later
"""Rows for images that grow at their end, and for freeing the blocks of a fragmented one."""
import contextlib
import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from . import loads
from .candidates import BUILDS, MIB, Candidate, run
from .loads import measure
from .rows import RANDOM_WRITE, READ_IN_ORDER, Row, Stage, depth, fio_sample, scratch, thin
from .runner import Case, Sample

CLUSTER = 64 << 10  # of a qcow2 image
IMAGES = 4


def grow(stage: Stage) -> Iterator[Case]:
    """The images take turns to append one cluster."""
    size = stage.size // 2
    options = [*READ_IN_ORDER, f"--size={size}", f"--runtime={round(stage.seconds * 1000)}ms", "--time_based"]
    for each in stage.having(*BUILDS):
        assert each.extents
        folder = stage.folder(each)
        paths = [folder / f"{number}.qcow2" for number in range(IMAGES)]
        with contextlib.ExitStack() as stack:
            files = [stack.enter_context(open(path, "wb", buffering=0)) for path in paths]
            for _ in range(size // CLUSTER):
                for file in files:
                    file.write(b"\xa5" * CLUSTER)
        yield Case(each.name, "filled in order", partial(fio_sample, each, stage.image(each), options))
        yield Case(each.name, "grown beside three others", partial(fio_sample, each, paths[0], options),
                   [f"{each.name}, filled in order"], {"extents": each.extents(paths[0]), "MiB": size // MIB})


def free(stage: Stage) -> Iterator[Case]:
    """The file has an extent for each of up to 16,384 scattered blocks, like a thin image of release 0.1.0."""
    size = min(stage.size, 256 * MIB)

    def punch(image: Path) -> None:
        run("fallocate", "--punch-hole", "--length", size, image)

    def sample(candidate: Candidate, guest: Path, action: Callable[[Path], object] | None) -> Sample:
        with scratch(candidate) as folder:
            image = thin(folder / "old", size)
            if action:
                loads.fio(image, [*RANDOM_WRITE, *depth(32), f"--size={size}", f"--io_size={size // 4}",
                                  "--end_fsync=1"])
            disturb = partial(action, image) if action else lambda: None
            return measure(candidate, partial(loads.guest_beside, guest, disturb, stage.seconds / 4))

    actions: dict[str, Callable[[Path], object]] = {"truncate": lambda image: os.truncate(image, 0), "punch": punch}
    for each in stage.having(*BUILDS):
        guest = stage.image(each)
        yield Case(each.name, "alone", partial(sample, each, guest, None))
        for variant, action in actions.items():
            yield Case(each.name, variant, partial(sample, each, guest, action), [f"{each.name}, alone"])


LOCAL = [
    Row("grow", "1 MiB sequential read of an image that grew at its end", grow, 0.9),
    Row("free", "A guest's p99 latency while blocks are freed", free, compared=("p99_us",),
        shown=("p99_us", "max_us")),
]
