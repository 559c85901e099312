# SPDX-License-Identifier: GPL-2.0-or-later
"""The measurements of what locks and handoffs cost (make bench-locks, bench-handoff) work: a few samples. How fast is not asked."""
from importlib.machinery import SourceFileLoader
from importlib.util import module_from_spec, spec_from_loader

import pytest

from harness.instance import ROOT

COUNT, ROUNDS = 20, 2


def program(path):
    """A program of ours as a module."""
    loader = SourceFileLoader(path.name, str(path))
    module = module_from_spec(spec_from_loader(path.name, loader))
    loader.exec_module(module)
    return module


def test_locks(cluster):
    bench = program(ROOT / "tests" / "bench" / "locks")
    found = bench.measure(cluster, "cpg", bench.KINDS, ROUNDS, COUNT)
    assert len(found) == ROUNDS
    for kind, *_ in bench.KINDS:
        assert all(r[kind]["n"] == COUNT and 0 < r[kind]["p50_us"] <= r[kind]["p99_us"] for r in found), kind
    rows = bench.summary(bench.KINDS, found, {})
    assert rows["first"]["base"] == "cpg-own" and rows["pingpong"]["ratio_p50"] > 0


@pytest.mark.parametrize("other", [None, "load", "reader"])
def test_handoff(cluster, other):
    bench = program(ROOT / "tests" / "bench" / "handoff")
    case = (f"2 disks, {other}", 2, bench.GIB, True, other)
    found = bench.measure_disks(cluster, case, ROUNDS, 100)
    assert len(found) == ROUNDS and all(f["blackout"] > f["journal"] > 0 for f in found), found
    assert case[0] in bench.report({case[0]: found}, {}, ROUNDS)


def test_handoff_of_views(cluster):
    bench = program(ROOT / "tests" / "bench" / "handoff")
    found = bench.measure_views(cluster, 1)
    assert all(moves[0]["blackout"] > moves[0]["journal"] > 0 for moves in found.values()), found
    assert "VHDX, 64 TiB" in bench.report(found, {}, 1)


def test_leases_table():
    bench = program(ROOT / "tests" / "bench" / "leases")
    cases = [{"disks": count, "engine": "cpg", "csvfs": [{"step": 4.0, "messages": 3.0}] * 3,
              "sanlock": [{"release": 1.0 * count, "acquire": 7.0 * count, "step": step} for step in (8 * count, 9 * count, 99 * count)]}
             for count in bench.COUNTS]
    lines = bench.table(cases).splitlines()
    assert lines[-3].split()[-3:] == ["2.2", "9.0", "36.0"]
    assert lines[-2].split()[-3:] == ["2.0", "8.0", "32.0"]
    assert lines[-1].split()[-3:] == ["missed", "missed", "met"]
