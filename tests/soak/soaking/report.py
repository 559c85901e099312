# SPDX-License-Identifier: GPL-2.0-or-later
"""The results of a soak, for programs and for people."""
import statistics
from typing import Any

from . import growth
from .guest import FORMATS
from .soak import Soak


def pauses(events: list[dict[str, Any]]) -> dict[str, Any]:
    """The pauses of the guests on the struck node, and the longest of any other guest."""
    done = [event for event in events if "pause_ms" in event]
    own, others = ([event[key] for event in done if event[key] is not None] for key in ("pause_ms", "others_ms"))
    return {"count": len(done), "under_guest": len(own), "p50_ms": statistics.median_low(own) if own else None,
            "max_ms": max(own, default=None), "others_max_ms": max(others, default=None)}


def by_fault(events: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    """Each pair counts for both of its faults. One with a death counts only for that, because it includes a boot."""
    groups: dict[str, list[dict[str, Any]]] = {}
    for event in events:
        names = set(event["kind"].split("&"))
        for name in names & {"death"} or names:
            groups.setdefault(name, []).append(event)
    return {name: pauses(groups[name]) for name in sorted(groups)}


def make(soak: Soak, failure: str | None) -> dict[str, Any]:
    kinds = sorted({event["kind"] for event in soak.events})
    return {"schema": 1, "seed": soak.seed, "seconds": soak.seconds, "faults": [kind.name for kind in soak.kinds],
            "pairs": soak.in_pairs, "target": soak.site.target.kind,
            "passed": failure is None, "failure": failure, "check_clean": soak.check_clean,
            "disks": FORMATS, "rounds": {guest.name: guest.log.round for guest in soak.guests},
            "pauses": {kind: pauses([event for event in soak.events if event["kind"] == kind]) for kind in kinds},
            "pauses_by_fault": by_fault(soak.events), "pacemaker": soak.site.has_pacemaker,
            "growth_judged": len(soak.samples) >= growth.MIN_SAMPLES, "floors": growth.floors(soak.samples),
            "events": soak.events, "samples": soak.samples}


def row(name: str, *cells: object) -> str:
    shown = ("-" if cell is None else f"{cell:.0f}" if isinstance(cell, float) else cell for cell in cells)
    return f"{name:30}" + "".join(f"{cell:>15}" for cell in shown)


def text(report: dict[str, Any]) -> str:
    lines = [row("pause of the guests", "faults", "under a guest", "p50 ms", "max ms", "others' max ms")]
    lines += [row(kind, *figures.values()) for kind, figures in report["pauses_by_fault"].items()]
    if restarts := [event["restart_ms"] for event in report["events"] if "restart_ms" in event]:
        lines.append(row("death, until QEMU starts", "", "", statistics.median_low(restarts), max(restarts)))
    if report["growth_judged"]:
        lines += ["", row("lowest usage in quarter", 1, 2, 3, 4)]
        lines += [row(key, *values) for key, values in report["floors"].items()]
    else:
        lines += ["", f"Growth is judged only in a run with at least {growth.MIN_SAMPLES} faults."]
    if report["passed"]:
        lines += ["", f"{sum(report['rounds'].values())} rounds of writes to {', '.join(FORMATS)} disks: no lost or"
                      " wrong record, no I/O error; csvadm check: clean"]
    return "\n".join(lines)
