# SPDX-License-Identifier: GPL-2.0-or-later
"""The table and the plot. Both are made from the rows of the JSON report."""
import datetime
import os
import platform
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness import shell
from harness.instance import ROOT

from . import chart
from .candidates import THIS
from .virtio import DIRECT, LOADS, TUNED

HEADINGS = {"rate": "per second", "reader_rate": "reader, MiB/s", "mean_us": "µs each", "cpu_us": "CPU µs",
            "server_cpu_us": "of it servers", "peak_mib": "peak MiB", "messages": "messages", "p99_us": "p99 µs",
            "max_us": "longest µs", "seconds": "seconds", "ms": "ms each", "pause_ms": "silent, ms",
            "step_ms": "step, ms", "step_p99_ms": "p99 of the step, ms", "journal_ms": "of it journal",
            "waiting": "waiting, %"}


def describe_run() -> dict[str, Any]:
    """The first keys of a JSON report: what was measured, when and where."""
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return {"schema": 1, "date": datetime.datetime.now(datetime.timezone.utc).isoformat(timespec="seconds"),
            "commit": shell.run(["git", "-C", ROOT, "describe", "--always", "--dirty"], check=False).stdout.strip(),
            "kernel": platform.release(), "processor": models[0] if models else platform.machine(),
            "processors": os.cpu_count(), "load_before": os.getloadavg()[0]}


def number(value: float) -> str:
    return f"{value:.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def with_range(spread: dict[str, float]) -> str:
    return f"{number(spread['median'])} ({number(spread['min'])}-{number(spread['max'])})"


def table(row: dict[str, Any], shown: Sequence[str]) -> str:
    """The first metric has its range, and the others only their median."""
    first, *others = shown
    lines = [f"{row['name']}: {row['title']}" + (f" (goal: {row['goal']})" if row["goal"] else ""),
             f"{'':28}{HEADINGS[first]:>24}" + "".join(f"{HEADINGS[key]:>15}" for key in others)]
    for case in row["cases"]:
        metrics = case["metrics"]
        cells = "".join(f"{number(metrics[key]['median']) if key in metrics else '':>15}" for key in others)
        notes = [f"{'reader ' if ratio['metric'] == 'reader_rate' else ''}{with_range(ratio)} of {ratio['versus']}"
                 for ratio in case["ratios"]] + [f"{key}: {value}" for key, value in case["facts"].items()]
        lines.append(f"  {case['name']:26}{with_range(metrics[first]):>24}{cells}   {'; '.join(notes)}".rstrip())
        if "profile" in case:
            lines.append(f"    {case['profile']}")
    return "\n".join(lines) + "\n"


def plot(rows: Sequence[dict[str, Any]], path: Path) -> None:
    """Draws the chart of the manual for this run. It draws nothing if the run has none of the chart's rows."""
    loads = {f"guest-{name}": title for name, title, *_ in LOADS}
    ratios = {}
    for row in (row for row in rows if row["name"] in loads):
        ours = {case["variant"]: case["ratios"][0]["median"] for case in row["cases"] if case["candidate"] == THIS}
        ratios[loads[row["name"]]] = ours[TUNED], ours[DIRECT]
    if ratios:
        path.write_text(chart.svg(ratios), encoding="utf-8")
