# SPDX-License-Identifier: GPL-2.0-or-later
"""The crash tests reach their numbers of images whatever the seed."""
import os
import subprocess

from conftest import ROOT

FEW_REMOVALS = 1798186677546480  # its workload removes so few attributes that there are not 150 images of that


def test_a_poor_workload_is_followed_by_another():
    done = subprocess.run([ROOT / "build/tests/crash/test_crash_xattrs"], capture_output=True, text=True, timeout=300,
                          env={"PATH": os.environ["PATH"], "SEED": str(FEW_REMOVALS)})
    assert done.returncode == 0, done.stdout + done.stderr
