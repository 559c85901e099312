# SPDX-License-Identifier: GPL-2.0-or-later
"""The soak: Linux guests verify their disks under random faults. docs/internals/TESTING.md describes it.

site      the cluster
guest     one VM and its disks
guestlog  what that VM reports
faults    what is done to the cluster, and which nodes are spared
pairs     two faults at once
growth    memory and descriptors of the daemons
soak      the course of a run
report    the table and the JSON file
"""
import sys
from pathlib import Path

_TESTS = Path(__file__).resolve().parents[2]
sys.path += [str(_TESTS / "cluster"), str(_TESTS / "demo")]


class SoakFailed(Exception):
    """csvfs has broken a promise."""


def require(condition: object, text: str) -> None:
    if not condition:
        raise SoakFailed(text)
