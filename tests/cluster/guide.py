# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads the code blocks of an administrator's page.

A block without a language holds shell commands, and must stand below one of these lines:

    <!-- run: NODES -->                 `all`, or names such as `n2 n3`
    <!-- run: NODES if CONDITION -->    only in a run that has this condition
    <!-- not run: REASON -->

A `json` block below a run marker holds commands for the monitor of the VM web1. Any other block with a language is a
listing, such as a file or a command's output.
"""
import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

_BLOCK = re.compile(r"^(?: *<!-- ((?:not )?run:.*?) -->\n)? *```(\w*)\n((?s:.*?))^ *```$", re.M)
_RUN = re.compile(r"run: (all|n\d(?: n\d)*)(?: if (\w+))?")


@dataclass(frozen=True)
class Block:
    nodes: list[str]
    language: str
    text: str

    @property
    def commands(self) -> list[str]:
        return self.text.splitlines()


def blocks(page: Path, nodes: list[str], conditions: set[str]) -> list[Block]:
    """The blocks to run with these nodes and conditions, in the page's order. Raises ValueError for a bad marker."""
    text = page.read_text(encoding="utf-8")
    found = _BLOCK.findall(text)
    if sum(bool(marker) for marker, _, _ in found) != len(re.findall(r"<!-- *(?:not )?run", text)):
        raise ValueError(f"{page}: a marker does not stand directly above a code block")
    chosen = []
    for marker, language, code in found:
        if run := _RUN.fullmatch(marker):
            if not run[2] or run[2] in conditions:
                where = [node for node in nodes if run[1] == "all" or node in run[1].split()]
                chosen.append(Block(where, language, textwrap.dedent(code)))
        elif not re.fullmatch(r"not run: \S.*", marker) and (marker or not language):
            raise ValueError(f"{page}: this block needs a valid marker or a language:\n{code}")
    return chosen


def listing(page: Path, part: str) -> str:
    """The first block that contains this text."""
    found = _BLOCK.findall(page.read_text(encoding="utf-8"))
    return next(textwrap.dedent(code) for _, _, code in found if part in code)
