# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads the commands of a guide: the code blocks below `<!-- run: NODES -->` or `<!-- run: NODES if CONDITION -->`."""
import re
from dataclasses import dataclass
from pathlib import Path

_MARKER = "<!-- run:"
_BLOCK = re.compile(r"^ *<!-- run: ((?:all|n\d)(?: n\d)*)(?: if (\w+))? -->\n *```\n(.*?)^ *```$", re.M | re.S)


@dataclass(frozen=True)
class Block:
    nodes: list[str]
    commands: list[str]


def blocks(page: Path, nodes: list[str], conditions: set[str]) -> list[Block]:
    """The blocks that apply to these nodes and conditions, in the page's order."""
    text = page.read_text(encoding="utf-8")
    found = _BLOCK.findall(text)
    if not found or len(found) != text.count(_MARKER):
        raise ValueError(f"{page}: {text.count(_MARKER)} run markers, but {len(found)} valid ones above a code block")
    return [Block([node for node in nodes if where == "all" or node in where.split()],
                  [line.strip() for line in code.splitlines()])
            for where, condition, code in found if not condition or condition in conditions]
