#!/usr/bin/python3
# SPDX-License-Identifier: GPL-2.0-or-later
"""Draws the speed of FUSE and of direct disks against one reference.

As a program, it draws the table that docs/FIGURES.md records: tests/bench/speed/chart.py >docs/speed.svg
"""
import re
from collections.abc import Mapping
from html import escape
from pathlib import Path

Ratios = Mapping[str, tuple[float, float]]  # each load's speed through FUSE and on a direct disk
SERIES = (("Through FUSE", "#e69f00"), ("Direct disk", "#0072b2"))
WIDTH, LEFT, RIGHT, TOP, ROW, BAR = 720, 190, 60, 84, 44, 16  # pixels


def recorded(page: Path) -> Ratios:
    """The table below the comment that names this program."""
    table = page.read_text(encoding="utf-8").partition(Path(__file__).name)[2].partition("\n\n")[0]
    rows = re.findall(r"^\| (.+?) \| ([\d.]+)[^|]*\| ([\d.]+)", table, re.M)
    if not rows:
        raise SystemExit(f"{page} has no table below a comment that names {Path(__file__).name}")
    return {load: (float(fuse), float(direct)) for load, fuse, direct in rows}


def text(x: float, y: float, words: str, more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{more}>{escape(words, quote=False)}</text>'


def box(x: float, y: float, width: float, color: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.0f}" height="{BAR}" fill="{color}"/>'


def svg(ratios: Ratios) -> str:
    """The chart has its own background, so that it is readable on a dark page too."""
    scale = (WIDTH - LEFT - RIGHT) / max(1, *map(max, ratios.values()))
    bottom = TOP + ROW * len(ratios)
    parts = [f'<rect width="{WIDTH}" height="{bottom + 34}" rx="8" fill="#fff"/>',
             text(20, 30, "A guest's I/O on a local volume, relative to QEMU on a plain file",
                  ' font-size="16" font-weight="bold"'),
             f'<path d="M{LEFT + scale:.0f} {TOP - 8}V{bottom}" stroke="#57606a" stroke-dasharray="4 3"/>',
             text(LEFT + scale, bottom + 18, "1.00 = QEMU on a plain file", ' text-anchor="middle"')]
    for place, (name, color) in enumerate(SERIES):
        parts += [box(LEFT + 150 * place, 48, BAR, color), text(LEFT + 150 * place + BAR + 6, 61, name)]
    for line, (load, values) in enumerate(ratios.items()):
        parts.append(text(LEFT - 10, TOP + ROW * line + BAR + 5, load, ' text-anchor="end"'))
        for place, (value, (_, color)) in enumerate(zip(values, SERIES)):
            end, y = LEFT + value * scale, TOP + ROW * line + (BAR + 1) * place
            # The white box hides the reference line behind the number.
            parts += [box(LEFT, y, end - LEFT, color), box(end + 3, y, 34, "#fff"),
                      text(end + 5, y + 13, f"{value:.2f}")]
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{bottom + 34}"'
                      f' viewBox="0 0 {WIDTH} {bottom + 34}" font-family="sans-serif" font-size="13" fill="#1f2328">',
                      *parts, "</svg>", ""])


if __name__ == "__main__":
    print(svg(recorded(Path(__file__).resolve().parents[3] / "docs" / "FIGURES.md")), end="")
