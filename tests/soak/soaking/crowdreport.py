# SPDX-License-Identifier: GPL-2.0-or-later
"""The results of the soak of many VMs, for programs and for people."""
import statistics
from typing import Any

from .crowd import Crowd
from .report import by_fault, row


def make(crowd: Crowd, failure: str | None) -> dict[str, Any]:
    return {"schema": 1, "seed": crowd.seed, "seconds": crowd.seconds, "guests": len(crowd.guests),
            "target": crowd.site.target.kind, "passed": failure is None, "failure": failure,
            "check_clean": crowd.check_clean,
            "acknowledged": sum(len(numbers) for guest in crowd.guests for numbers in guest.log.boots),
            "verified": sum(guest.verified for guest in crowd.guests),
            "pauses_by_fault": by_fault(crowd.events), "costs": crowd.costs, "events": crowd.events}


def spread(seconds: list[float]) -> tuple[str, str]:
    return f"{statistics.median_low(seconds):.1f}", f"{max(seconds):.1f}"


def text(report: dict[str, Any]) -> str:
    events = [event for event in report["events"] if "pause_ms" in event]
    lines = [row("", "faults", "VMs", "p50 s", "max s", "max gap ms", "others' gap ms")]
    for kind, pauses in report["pauses_by_fault"].items():
        if own := [event for event in events if event["kind"] == kind]:
            lines.append(row(kind, len(own), sum(event["vms"] for event in own),
                             *spread([event["took_s"] for event in own]), pauses["max_ms"], pauses["others_max_ms"]))
    if restarts := [event["restart_s"] for event in events if event.get("restart_s")]:
        lines += [row(f"death, until the {name} writes", "", "", *spread([each[place] for each in restarts]))
                  for name, place in (("first", 0), ("last", -1))]
    for moment, costs in report["costs"].items():
        lines += ["", row(f"all nodes at the {moment}", *next(iter(costs["programs"].values())))]
        lines += [row(name, *figures.values()) for name, figures in costs["programs"].items()]
        lines.append(", ".join(f"{query} {seconds} s" for query, seconds in costs["command_s"].items()))
    if report["passed"]:
        lines += ["", f"{report['guests']} guests acknowledged {report['acknowledged']} records. The disks have all"
                      f" {report['verified']} that were not overwritten; csvadm check: clean"]
    return "\n".join(lines)
