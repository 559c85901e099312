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

from .candidates import RELEASE, THIS

HEADINGS = {"rate": "per second", "reader_rate": "reader, MiB/s", "mean_us": "µs each", "cpu_us": "CPU µs",
            "server_cpu_us": "of it servers", "peak_mib": "peak MiB", "messages": "messages", "p99_us": "p99 µs",
            "max_us": "longest µs", "seconds": "seconds", "ms": "ms each", "pause_ms": "silent, ms",
            "step_ms": "step, ms", "step_p99_ms": "p99 of the step, ms", "journal_ms": "of it journal",
            "waiting": "waiting, %"}
COLORS = {RELEASE: "#999999", THIS: "#0072b2"}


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
    """Draws each build's ratio to the first case that it is compared with."""
    labels: dict[str, int] = {}
    points: dict[str, list[str]] = {RELEASE: [], THIS: [], "goal": []}
    for row in rows:
        for case in (case for case in row["cases"] if case["candidate"] in COLORS):
            for ratio in (ratio for ratio in case["ratios"] if ratio["versus"] == case["ratios"][0]["versus"]):
                parts = [row["title"], case["variant"], "reader" if ratio["metric"] == "reader_rate" else ""]
                reference = ratio["versus"].removeprefix(f"{case['candidate']}, ")
                line = labels.setdefault(f"{', '.join(filter(None, parts))} / {reference}", len(labels))
                shift = 0.15 if case["candidate"] == THIS else -0.15
                points[case["candidate"]].append(f"{ratio['median']} {line + shift} {ratio['min']} {ratio['max']}")
                if row["goal"] and case["candidate"] == THIS:
                    points["goal"].append(f"{row['goal']} {line}")
    styles = {name: f"with xerrorbars pointtype 7 pointsize 0.6 linecolor '{color}'" for name, color in COLORS.items()}
    styles["goal"] = "with points pointtype 2 linecolor '#d55e00'"
    drawn = [name for name in points if points[name]]
    if not drawn:
        return
    values = [1.0, *(float(word) for name in drawn for point in points[name]
                     for column, word in enumerate(point.split()) if column != 1)]
    script = [f"set terminal svg size 1200,{130 + 26 * len(labels)} font 'sans-serif,12' noenhanced background 'white'",
              "set lmargin at screen 0.53",
              "set logscale x 2", f"set xrange [{min(values) / 1.5}:{max(values) * 1.5}]", "set format x '%.3g'",
              f"set yrange [{len(labels) - 0.4}:-0.6]", "set grid", "set key above",
              "set xlabel 'Speed relative to the reference (median and range)'",
              "set arrow from 1, graph 0 to 1, graph 1 nohead",
              "set ytics scale 0 (" + ", ".join(f'"{text.replace("%", "%%")}" {n}' for text, n in labels.items()) + ")",
              "plot " + ", ".join(f"'-' title '{name}' {styles[name]}" for name in drawn),
              *(line for name in drawn for line in [*points[name], "e"])]
    path.write_text(shell.run(["gnuplot"], input="\n".join(script) + "\n").stdout)
