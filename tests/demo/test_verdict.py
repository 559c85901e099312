# SPDX-License-Identifier: GPL-2.0-or-later
"""Which disks and which saved memory are refused. The manual's table is the reference."""
import dataclasses
import re
from pathlib import Path

import pytest

from vm import launcher  # noqa: F401
from launch.verdict import ANY_RUN, Asker, Finding, Memory, Saved, State, judge, judge_memory

PAGE = (Path(__file__).resolve().parents[2] / "docs/internals/HANDOFF.md").read_text()
SAVED = Saved(run="a", may_be_older=False, device="vda", epochs=[7], held_last=True, backing={"/base": [3, 1]})
RECORD = {"run": "a", "epoch": 7, "device": "vda", "backing": {"/base": [3, 1]}}
OLDER = {"run": None, "may_be_older": True}


@pytest.mark.parametrize("state", State, ids=lambda state: state.name)
def test_each_state_of_a_disk(state):
    cells = re.search(rf"^\| `{state.name}`:[^|]*\| (.*) \|$", PAGE, re.M)[1].split(" | ")
    found = Finding(state, "/newer")
    assert [judge([found], asker) for asker in Asker] == [found if cell == "refuses" else None for cell in cells]


def test_the_first_refusal_ends_the_search():
    def findings():
        yield Finding(State.GIVEN_UP, "/removed")
        yield Finding(State.OVERLAID, "/overlay")
        raise AssertionError("searched on")

    assert judge(findings(), Asker.LAUNCHER).newer == "/removed"
    assert judge(findings(), Asker.LIBVIRT).newer == "/overlay"
    assert not judge([], Asker.LAUNCHER)


@pytest.mark.parametrize("now, record, expected", [
    ({}, RECORD, Memory.FITS),
    ({"epochs": [8, 7]}, RECORD, Memory.FITS),
    ({}, {"run": ANY_RUN, "epoch": 7}, Memory.FITS),
    ({"epochs": [8], "held_last": False}, {"run": ANY_RUN, "epoch": 7}, Memory.DISK_CHANGED),
    ({"epochs": [8]}, RECORD, Memory.SAVE_MISSED),
    ({}, {}, Memory.SAVE_MISSED),
    ({"held_last": False}, {}, Memory.DISK_CHANGED),
    ({"epochs": [8], "held_last": False}, RECORD, Memory.DISK_CHANGED),
    ({"run": "b"}, RECORD, Memory.DISK_CHANGED),
    ({"run": None}, RECORD, Memory.DISK_CHANGED),
    ({"device": "vdb"}, RECORD, Memory.DISK_CHANGED),
    ({"backing": {"/base": [3, 2]}}, RECORD, Memory.BACKING_CHANGED),
    ({"backing": {"/base": [4, 1]}}, RECORD, Memory.BACKING_CHANGED),
    ({"backing": {"/copy": [4, 1]}}, RECORD, Memory.FITS),
    (OLDER, {}, Memory.UNKNOWN),
    (OLDER, RECORD, Memory.FITS),
    ({**OLDER, "epochs": [8]}, RECORD, Memory.UNKNOWN),
    ({**OLDER, "epochs": [8], "held_last": False}, RECORD, Memory.DISK_CHANGED),
    ({**OLDER, "backing": {"/base": [3, 2]}}, RECORD, Memory.BACKING_CHANGED)])
def test_saved_memory(now, record, expected):
    assert judge_memory(dataclasses.replace(SAVED, **now), record) is expected
