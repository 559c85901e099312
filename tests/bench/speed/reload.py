# SPDX-License-Identifier: GPL-2.0-or-later
"""The longest wait of a guest during csvadm node reload. It replaces csvlockd, so it is the last row."""
from collections.abc import Iterator
from functools import partial

from harness.instance import BIN, MOUNT_POINT

from . import loads
from .candidates import THIS
from .rows import Row, Stage
from .runner import Case, Sample


def pauses(stage: Stage) -> Iterator[Case]:
    ours = stage.bed[THIS]
    image = stage.image(ours)

    def sample(*volumes: str) -> Sample:
        assert ours.cluster
        command = partial(ours.cluster.nodes[0].run, [BIN / "csvadm", "node", "reload", *volumes])
        return loads.guest_beside(image, command, stage.seconds).more

    yield Case(THIS, "csvfs alone", partial(sample, MOUNT_POINT))
    yield Case(THIS, "csvlockd and csvfs", sample)


CLUSTERED = [Row("reload", "A guest's longest wait during a reload", pauses, compared=("max_us",), shown=("max_us",))]
