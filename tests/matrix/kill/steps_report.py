# SPDX-License-Identifier: GPL-2.0-or-later
"""What the cells of the handoff's matrix came to."""
from .places import SIDES

GOAL_MS = 10000  # from the fault to the decision


def text_of(entry):
    """A cell in a few signs: k(ept) or m(oved), and the ms from the fault to the decision."""
    return "FAILED" if "failed" in entry else f"{entry['outcome'][0]} {entry['decided_ms']:.0f}"


def line_of(entry):
    """A cell as it is reported when it has been played."""
    text = f"{entry['row']:18} {entry['side']} at {entry['place']:20}"
    if "failed" in entry:
        return f"{text} FAILED {entry['failed']}"
    return f"{text} {entry['outcome']} after {entry['decided_ms']:6.0f} ms, {entry['owner']} goes on, cell {entry['seconds']:.1f} s"


def table(entries):
    """Places by victims: both sides of a row in one column, source / destination."""
    rows = list(dict.fromkeys(entry["row"] for entry in entries))
    cells = {(e["row"], e["side"], e["place"]): text_of(e) for e in entries}
    lines = ["k(ept) or m(oved), and ms to the decision, when the source / the destination is struck",
             f"{'':20}" + "".join(f"{row:>20}" for row in rows)]
    for place in dict.fromkeys(entry["place"] for entry in entries):
        texts = [" / ".join(cells.get((row, side, place), "-") for side in SIDES) for row in rows]
        lines.append(f"{place:20}" + "".join(f"{text:>20}" for text in texts))
    slow = [entry for entry in entries if entry.get("decided_ms", 0) > GOAL_MS]
    lines.append(f"goal: decided within {GOAL_MS} ms: {f'missed in {len(slow)} cells' if slow else 'met'}")
    return "\n".join(lines + [line_of(entry) for entry in slow])
