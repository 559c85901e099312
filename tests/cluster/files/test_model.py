# SPDX-License-Identifier: GPL-2.0-or-later
"""Random operations on two of the nodes, each compared with a model (tests/model); `make model` plays more."""
import sys

import pytest

from harness.instance import ROOT
from harness.seed import SEED

sys.path.append(str(ROOT / "tests" / "model"))
from playground import Bed  # noqa: E402
from plan import Plan  # noqa: E402
from play import Failure  # noqa: E402

OPS = 1500  # about ten seconds


@pytest.mark.parametrize("seed", [SEED, SEED + 5])
def test_two_mounts(cluster, seed):
    again = f"tests/model/run --seed {seed} --ops {OPS}"
    print(f"seed {seed}: {again}")
    bed = Bed(cluster.nodes[:2])
    try:
        bed.play(lambda play: play.run(Plan(play.model, seed), OPS))
    except Failure as failure:
        pytest.fail(f"{failure.report()}\nreplay: {again}")
