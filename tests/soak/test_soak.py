# SPDX-License-Identifier: GPL-2.0-or-later
"""The shortest soak, in which each kind of fault strikes once."""
import json
import subprocess
from pathlib import Path

import soaking  # noqa: F401
from harness.seed import SEED

RUN = Path(__file__).with_name("run")
FAULTS = ["cut", "death", "kill", "migration", "reload", "target"]


def test_each_fault_once():
    out = RUN.parents[2] / "build" / "logs" / "soak"
    done = subprocess.run([RUN, "--seconds", "0", "--seed", str(SEED), "--faults", ",".join(FAULTS), "--out", out])
    report = json.loads((out / "report.json").read_text())
    assert done.returncode == 0 and report["check_clean"], report["failure"]
    assert [kind for kind, pauses in report["pauses"].items() if pauses["p50_ms"]] == FAULTS


def test_unknown_fault_is_refused():
    done = subprocess.run([RUN, "--faults", "kil"], capture_output=True, text=True)
    assert done.returncode == 2 and "there is no fault named 'kil'; choose from " in done.stderr
