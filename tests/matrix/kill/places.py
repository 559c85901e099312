# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps of a handoff at which the test build of csvfs can be stopped (CSV_STOP in lib/base/bug.h)."""
from dataclasses import dataclass

SOURCE, DESTINATION = SIDES = ("n1", "n2")


@dataclass(frozen=True)
class Place:
    """name of the place; the node whose csvfs comes there; what was asked for: prepare, commit, write, takeback; moved: a
    commit that is answered before the place has an end."""
    name: str
    at: str
    request: str


PLACES = [Place(*words) for words in (
    ("ARM.begin", "n2", "prepare"), ("ARM.answer", "n2", "prepare"),
    ("COMMIT.begin", "n1", "commit"), ("COMMIT.quiet", "n1", "commit"), ("COMMIT.transaction", "n1", "commit"),
    ("COMMIT.durable", "n1", "commit"), ("COMMIT.answer", "n1", "commit"), ("COMMIT.home", "n1", "moved"),
    ("ACTIVATE.begin", "n2", "commit"), ("ACTIVATE.taken", "n2", "commit"), ("ACTIVATE.answer", "n2", "commit"),
    ("ACTIVATE.ahead", "n2", "moved"),
    ("REVOKE.begin", "n1", "commit"), ("RUN.marked", "n2", "write"),
    ("RETURN.begin", "n2", "takeback"), ("RETURN.quiet", "n2", "takeback"), ("RETURN.transaction", "n2", "takeback"),
    ("RETURN.durable", "n2", "takeback"), ("RETURN.answer", "n2", "takeback"))]

# With a pass-through disk in the bundle: the destination has taken the LUN, and not yet said so in the run mark.
LUN_TAKEN = Place("ACTIVATE.luns", "n2", "commit")

# Where the disks stay, or come back to, the source when a side dies. The commit block decides; a destination that dies
# before its first write, and before the source was told that it has taken up, gives them back by its recovery.
_BEFORE_COMMIT = {"ARM.begin", "ARM.answer", "COMMIT.begin", "COMMIT.quiet", "COMMIT.transaction"}
_KEPT = {SOURCE: _BEFORE_COMMIT | {p.name for p in PLACES if p.name.startswith("RETURN")},
         DESTINATION: {p.name for p in (*PLACES, LUN_TAKEN) if p.request != "moved"} - {"REVOKE.begin", "RUN.marked"}}


def outcome_of_death(place, victim, through=False):
    """What a handoff comes to whose victim is dead from one moment to the next.

    through  a pass-through disk is in the bundle: the run mark is there before the destination answers, not at a first write
    """
    if through and victim == DESTINATION and place.name == "ACTIVATE.answer":
        return "moved"
    return "kept" if place.name in _KEPT[victim] else "moved"


def place_named(name):
    """A place."""
    return next(one for one in (*PLACES, LUN_TAKEN) if one.name == name)
