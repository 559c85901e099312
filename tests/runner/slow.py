# SPDX-License-Identifier: GPL-2.0-or-later
"""tests/slow lists the pytest tests that .ci/run leaves to make release-check."""
from . import ROOT

FILE = ROOT / "tests" / "slow"


def entries():
    """Each is a file, a function or one case, written as pytest names it."""
    return {line for line in FILE.read_text().splitlines() if line and not line.startswith("#")}


def names_of(test):
    """The entries that would list this test. A function's name is not a prefix: test_a does not list test_a_b."""
    return {test, test.partition("[")[0], test.partition("::")[0]}


def stale(listed, tests):
    """The entries whose file is gone, or is among these tests but has no such test."""
    known = {name for test in tests for name in names_of(test)}
    files = {entry: entry.partition("::")[0] for entry in listed - known}
    return sorted(entry for entry, file in files.items() if file in known or not (ROOT / file).exists())
