# SPDX-License-Identifier: GPL-2.0-or-later
"""tests/run names the seed and saves the time of each test."""
import json
import os
import shutil
import subprocess

from conftest import ROOT


def test_times_of_several_runs_are_saved(tmp_path):
    (tmp_path / "tests").mkdir()
    runner = shutil.copy(ROOT / "tests" / "run", tmp_path / "tests")

    def run(*parts, **env):
        done = subprocess.run([runner, *parts], env={"PATH": os.environ["PATH"], **env}, capture_output=True,
                              text=True, timeout=60)
        return done, json.loads((tmp_path / "build" / "times.json").read_text())

    done, times = run("kept=cmd:true", "again=cmd:true")
    assert done.returncode == 0 and "SEED=1\n" in done.stdout
    kept = times["kept"]
    assert [(test["name"], test["passed"]) for test in kept["tests"]] == [("true", True)]
    assert isinstance(kept["tests"][0]["seconds"], float)

    done, times = run("again=cmd:false", SEED="77")
    assert done.returncode == 1 and "SEED=77\n" in done.stdout
    assert times["kept"] == kept and times["again"]["seed"] == "77"
    assert [(test["name"], test["passed"]) for test in times["again"]["tests"]] == [("false", False)]


def test_idle_parts_run_in_the_background(tmp_path):
    """The first two parts meet at a pipe, so they must run together. The third needs what the first leaves behind."""
    (tmp_path / "tests").mkdir()
    runner = shutil.copy(ROOT / "tests" / "run", tmp_path / "tests")
    os.mkfifo(tmp_path / "pipe")
    parts = ["idle:back=cmd:cat pipe && chrt -p $$ >policy", "front=cmd:echo >pipe", "wait",
             "after=cmd:grep SCHED_IDLE policy", "idle:last=cmd:false"]
    done = subprocess.run([runner, *parts], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and done.stdout.endswith("FAILED false\n3 passed, 1 failed\n"), done.stdout
