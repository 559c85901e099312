# SPDX-License-Identifier: GPL-2.0-or-later
"""tests/run and tests/stages, in a copy of their own."""
import json
import os
import re
import shutil
import signal
import subprocess

import pytest

from conftest import ROOT


@pytest.fixture
def tree(tmp_path):
    shutil.copytree(ROOT / "tests" / "runner", tmp_path / "tests" / "runner")
    shutil.copy(ROOT / "tests" / "run", tmp_path / "tests")
    return tmp_path


def start(tree, *parts, **env):
    return subprocess.Popen([tree / "tests" / "run", *parts], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                            env={"PATH": os.environ["PATH"], "JOBS": "2", **env}, text=True)


def run(tree, *parts, code=0, **env):
    runner = start(tree, *parts, **env)
    output = runner.communicate(timeout=600)[0]
    assert runner.returncode == code, output
    return output


def write_test(tree, name, body):
    (tree / f"test_{name}.py").write_text(f"import os, subprocess, pytest\ndef test_it():\n    {body}\n")


def test_times_of_several_runs_are_saved(tree):
    def times():
        return json.loads((tree / "build" / "times.json").read_text())

    assert "SEED=1\n" in run(tree, "kept=cmd:true", "again=cmd:true")
    kept = times()["kept"]
    assert [(test["name"], test["passed"]) for test in kept["tests"]] == [("true", True)]
    assert isinstance(kept["tests"][0]["seconds"], float)

    assert "SEED=77\n" in run(tree, "again=cmd:false", code=1, SEED="77")
    assert times()["kept"] == kept and times()["again"]["seed"] == "77"
    assert [(test["name"], test["passed"]) for test in times()["again"]["tests"]] == [("false", False)]


def test_jobs_run_side_by_side_unless_they_are_serial(tree):
    """The first two parts meet at a pipe, so they must run together. The third must wait for the first."""
    os.mkfifo(tree / "pipe")
    output = run(tree, "serial:one=cmd:cat pipe && touch ended", "two=cmd:echo >pipe",
                 "serial:three=cmd:test -e ended", "last=cmd:false", code=1, JOBS="4")
    assert output.endswith("FAILED false\n3 passed, 1 failed\n")


def test_no_other_file_runs_beside_one_that_is_alone(tree):
    """Commands do run beside it: it meets one at a pipe."""
    os.mkfifo(tree / "pipe")
    write_test(tree, "alone", "open('pipe').read(); subprocess.run(['sleep', '1']); open('ended', 'x')")
    write_test(tree, "other", "assert os.path.exists('ended')")
    run(tree, "other=pytest:test_other.py", "alone:first=pytest:test_alone.py", "meet=cmd:echo >pipe")


def test_each_file_is_a_job_and_bad_results_fail(tree):
    write_test(tree, "good", "assert os.environ['CSV_CLUSTER']")
    write_test(tree, "skips", "pytest.skip()")
    write_test(tree, "dies", "os._exit(0)")
    (tree / "test_broken.py").write_text("import nothing_of_this_name\n")
    output = run(tree, "files=pytest:test_good.py test_skips.py test_dies.py", "broken=pytest:test_broken.py",
                 "none=cmocka:missing", code=1)
    assert output.endswith("FAILED test_skips.py::test_it\nFAILED test_dies.py\nFAILED test_broken.py\nFAILED missing\n"
                           "1 passed, 4 failed\n")


def test_a_file_runs_again_on_lio_with_its_own_budget(tree):
    write_test(tree, "both", "open(os.environ.get('CSV_TARGET', 'default'), 'x')")
    output = run(tree, "usual=pytest:test_both.py", "lio=pytest-lio:test_both.py::test_it", RECORD="1")
    assert output.endswith("2 passed, 0 failed\n") and (tree / "default").exists() and (tree / "lio").exists()
    assert re.findall(r"(\w+)  test_both.py", (tree / "tests" / "budgets").read_text()) == ["lio", "usual"]


def test_each_test_is_either_quick_or_slow(tree):
    def names(part):
        return [test["name"] for test in json.loads((tree / "build" / "times.json").read_text())[part]["tests"]]

    write_test(tree, "whole", "pass")
    (tree / "test_mixed.py").write_text("import pytest\ndef test_a(): pass\ndef test_a_b(): pass\n"
                                        "@pytest.mark.parametrize('case', ['x y', 'z'])\ndef test_c(case): pass\n")
    listed = ["test_mixed.py::test_a", "test_mixed.py::test_c[x y]"]
    (tree / "tests" / "slow").write_text("\n".join(["# a comment", "", "test_whole.py", *listed]))
    run(tree, "quick=pytest-quick:.", "slow=pytest-slow:.")
    assert names("quick") == ["test_mixed.py::test_a_b", "test_mixed.py::test_c[z]"]
    assert names("slow") == [*listed, "test_whole.py::test_it"]

    (tree / "tests" / "slow").write_text("test_gone.py\ntest_mixed.py::test_gone\ntest_whole.py\n")
    assert "have: test_gone.py, test_mixed.py::test_gone\n" in run(tree, "quick=pytest-quick:test_mixed.py", code=1)


def test_joint_files_are_one_job_in_the_given_order(tree):
    write_test(tree / "tests", "b", "os.environ['SEEN'] = os.environ['CSV_JOINT']")
    write_test(tree / "tests", "a", "assert os.environ['SEEN']")
    output = run(tree, "both=pytest-joint:tests/test_b.py tests/test_a.py")
    assert "both: tests, 2 tests\n" in output and output.endswith("2 passed, 0 failed\n")


def test_a_stranger_is_neither_seen_nor_blamed(tree):
    """The stranger starts in the tree while the test runs, and has a file with one of the project's names."""
    for name in ("began", "go"):
        os.mkfifo(tree / name)
    write_test(tree, "alone", "open('began', 'w').close(); name = open('go').read(); "
               "assert not os.path.exists(name) and subprocess.run(['pgrep', 'sleep']).returncode == 1")
    runner, file = start(tree, "alone=pytest:test_alone.py"), f"/dev/shm/csv-stranger-{os.getpid()}"
    (tree / "began").read_text()
    with subprocess.Popen(["sleep", "infinity"], cwd=tree, env={"PWD": str(tree)}) as stranger, open(file, "x"):
        try:
            (tree / "go").write_text(file)
            output = runner.communicate(timeout=600)[0]
            assert output.endswith("1 passed, 0 failed\n") and stranger.poll() is None, output
        finally:
            stranger.kill()
            os.unlink(file)


@pytest.mark.parametrize("command, left", [
    ("env -i setsid -f sleep infinity", r"process \d+: .*sleep infinity"), ("touch /tmp/csv-x", "file /tmp/csv-x"),
    ("touch /dev/shm/csv-x", "file /dev/shm/csv-x"), ("ip netns add csv-x", "network namespace csv-x"),
    ("mkdir build/cluster-$CSV_CLUSTER-x", "directory .*-x"),
    ("truncate -s 1M /tmp/csv-x && losetup -f /tmp/csv-x", r"loop device /dev/loop\d+: /tmp/csv-x")])
def test_own_leftovers_fail_the_job(tree, command, left):
    write_test(tree, "untidy", f"subprocess.run({command!r}, shell=True, check=True)")
    output = run(tree, "untidy=pytest:test_untidy.py", code=1, CSV_TEST_EXIT_SECONDS="0")
    assert re.search(f"^left behind: {left}$", output, re.M) and output.endswith("1 passed, 1 failed\n"), output


def test_processor_time_includes_daemons_and_is_held_against_the_budget(tree):
    (tree / "work").write_text("")
    part = "busy=cmd:setsid -f sh work"
    run(tree, part, RECORD="1")
    assert re.search(r"^ +\d+ +0  busy  setsid -f sh work$", (tree / "tests" / "budgets").read_text(), re.M)
    (tree / "work").write_text("/usr/bin/python3 -c 'import time\nwhile time.process_time() < 5.5: pass'")
    output = run(tree, part, "busy=cmd:true", CSV_TEST_EXIT_SECONDS="600")
    assert re.search("over its budget: setsid -f sh work took [5-9] s", output) and "no budget: true" in output


def test_a_job_that_hangs_or_is_interrupted_fails(tree):
    assert "interrupted after" in run(tree, "hangs=cmd:sleep infinity", code=1, CSV_TEST_SECONDS="1")
    os.mkfifo(tree / "began")
    write_test(tree, "waits", "open('began', 'w').close(); subprocess.run(['sleep', 'infinity'])")
    runner = start(tree, "serial:first=pytest:test_waits.py", "serial:second=cmd:touch ran")
    (tree / "began").read_text()
    runner.send_signal(signal.SIGINT)
    output = runner.communicate(timeout=600)[0]
    assert runner.returncode == 1 and "KeyboardInterrupt" in output and not (tree / "ran").exists(), output


def test_stages_continue_after_a_failure():
    done = subprocess.run([ROOT / "tests" / "stages", "exit 3", "true"], capture_output=True, text=True, timeout=600)
    rows = re.findall(r"^ +\d+ s +\d+ s  (\w+)  (.{4})", done.stdout.rpartition("stage\n")[2], re.M)
    assert done.returncode == 1 and rows == [("FAILED", "exit"), ("passed", "true"), ("FAILED", "all ")]
