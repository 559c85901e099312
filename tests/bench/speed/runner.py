# SPDX-License-Identifier: GPL-2.0-or-later
"""Interleaved runs and their statistics."""
import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

T = TypeVar("T")
Sample = dict[str, float]
LOWER_IS_BETTER = {"p99_us", "seconds", "ms", "pause_ms", "step_p99_ms"}


@dataclass
class Case:
    """One line of a row: a load on a candidate."""
    candidate: str
    variant: str
    measure: Callable[[], Sample]
    versus: Sequence[str] = ()  # names of the cases that it is compared with; the plot uses the first
    facts: dict[str, object] = field(default_factory=dict)  # what was found once, before the rounds

    @property
    def name(self) -> str:
        return f"{self.candidate}, {self.variant}" if self.variant else self.candidate


def interleave(turns: Sequence[Callable[[], T]], rounds: int) -> list[list[T]]:
    """Returns the results of each function. Each round calls all of them, and starts one further down the list."""
    results: list[list[T]] = [[] for _ in turns]
    for first in range(rounds):
        for step in range(len(turns)):
            turn = (first + step) % len(turns)
            results[turn].append(turns[turn]())
    return results


def medians(turns: Sequence[Callable[[], float]], rounds: int) -> list[float]:
    return [statistics.median(values) for values in interleave(turns, rounds)]


def spread(values: Sequence[float]) -> dict[str, float]:
    return {"median": statistics.median(values), "min": min(values), "max": max(values)}


def ratio(metric: str, ours: Sequence[Sample], theirs: Sequence[Sample]) -> dict[str, float]:
    """Compares within each round, so that a drift of the machine cancels out. Above 1, `ours` is better."""
    if metric in LOWER_IS_BETTER:
        ours, theirs = theirs, ours
    return spread([above[metric] / below[metric] for above, below in zip(ours, theirs)])


def compare(cases: Sequence[Case], metrics: Sequence[str], rounds: int) -> list[dict[str, Any]]:
    """Runs the cases, and returns their entries for the JSON report."""
    samples = dict(zip((case.name for case in cases), interleave([case.measure for case in cases], rounds)))
    return summarize(cases, samples, metrics)


def summarize(cases: Sequence[Case], samples: dict[str, list[Sample]], metrics: Sequence[str]) -> list[dict[str, Any]]:
    """The entries for samples that have been taken, one for each round under each case's name."""
    return [{"name": case.name, "candidate": case.candidate, "variant": case.variant, "facts": case.facts,
             "metrics": {key: spread([sample[key] for sample in samples[case.name]]) for key in samples[case.name][0]},
             "ratios": [{"versus": other, "metric": metric, **ratio(metric, samples[case.name], samples[other])}
                        for other in case.versus if other in samples for metric in metrics],
             "samples": samples[case.name]} for case in cases]
