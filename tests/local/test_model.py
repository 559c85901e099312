# SPDX-License-Identifier: GPL-2.0-or-later
"""The model of tests/model on one mount; and that it notices what is wrong."""
import os
import sys

import pytest

from conftest import ROOT

sys.path += [str(ROOT / "tests" / "model"), str(ROOT / "tests" / "cluster")]
import wrong  # noqa: E402
from harness.seed import SEED  # noqa: E402
from playground import Folders  # noqa: E402
from model import Model  # noqa: E402
from plan import Plan  # noqa: E402
from play import Failure  # noqa: E402
from shrink import shrink  # noqa: E402

OPS = 6000


def play(mnt, seed, model=Model, ops=OPS):
    """So many operations of a seed, on one mount."""
    Folders([mnt], model, large=True).play(lambda p: p.run(Plan(p.model, seed, 1), ops))


@pytest.mark.parametrize("seed", [SEED, SEED + 1])
def test_one_mount(mnt, seed):
    print(f"seed {seed}: tests/model/run --seed {seed} --ops {OPS} --strict --dir MOUNTPOINT")
    try:
        play(mnt, seed)
    except Failure as failure:
        pytest.fail(f"seed {seed}\n{failure.report()}")


def test_shared_blocks_leave_the_count_of_an_emptied_file(mnt):
    """csvfs releases them in the background, so the first stat(2) still counts them."""
    flags, size = os.O_RDWR | os.O_CREAT, 1 << 20
    ops = [("open", 1, "a", flags, 0o644), ("open", 2, "b", flags, 0o644), ("pwrite", 1, 7, size, 0),
           ("copy", 1, 0, 2, 0, size), ("ftruncate", 2, 0), ("stat", "b", True), ("ftruncate", 1, 0), ("fstat", 1)]
    Folders([mnt], Model).play(lambda p: p.replay((0, 0, 0o22, *op) for op in ops))


def test_every_wrong_rule_is_noticed(mnt):
    """One of a few seeds must tell."""
    for model in wrong.WRONG:
        for seed in range(1, 11):
            try:
                play(mnt, seed, model, ops=2 * OPS)
            except Failure:
                break
        else:
            pytest.fail(f"{model.__name__}: {model.__doc__}")


def test_a_lost_write_is_noticed_and_the_sequence_shrunk(mnt, monkeypatch):
    monkeypatch.setattr("playground.Agent", wrong.LosesWrite)
    with pytest.raises(Failure) as caught:
        play(mnt, 1)
    monkeypatch.setattr(wrong.LosesWrite, "nth", 1)
    bed = Folders([mnt], Model, large=True)
    for seconds in (5, 30, 150):  # A busy machine may not get to a shorter sequence in the first attempt.
        shorter = shrink(bed, caught.value, seconds)
        if len(shorter.played) < len(caught.value.played):
            break
    assert len(shorter.played) < len(caught.value.played)
    assert any(op[3] == "pwrite" for op in shorter.played)


def test_the_seed_alone_decides(mnt):
    """Twice the same operations, whatever the filesystem answers in time."""
    played = []
    for _ in range(2):
        Folders([mnt], Model, large=True).play(lambda p: (p.run(Plan(p.model, 7, 1), 500), played.append(p.played)))
    assert played[0] == played[1] and len(played[0]) >= 500
