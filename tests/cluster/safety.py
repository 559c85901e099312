#!/usr/bin/python3
# SPDX-License-Identifier: GPL-2.0-or-later
"""Finds the tests that guard each rule of docs/SAFETY.md. conftest.py marks those tests for `make check`.

usage: tests/cluster/safety.py [RULE...]

A test names its rules in a comment line above its function and decorators, such as `Safety rules: J1, F2`. A comment
that begins with `Safety rules of the whole file:` covers all tests of its file.

With rules, the program lists their tests. Otherwise it fails if a test names an unknown rule, if a rule names an
unknown bug, if `make check` runs no test of a rule, if tests/slow lists such a test, or if no test switches a
deliberate bug on.
"""
import re
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
ROOT = TESTS.parent
# `make check` runs the marked tests in these folders.
CHECKED = ("unit", "sim", "crash", "local", "cluster")
MARKER = re.compile(r"^(?:#|/\*) Safety rules( of the whole file)?: (\w+(?:, \w+)*)(?: \*/)?\n"
                    r"(?:(?:[@ ].*\n)*(?:def|static void) (test_\w+)\()?", re.M)


def rules():
    """Returns {rule: its deliberate bugs}."""
    found = {}
    for section in (ROOT / "docs" / "SAFETY.md").read_text().split("\n### ")[1:]:
        item = re.search(r"^- Deliberate bugs: (.*(?:\n  .*)*)", section, re.M)
        found[section.partition(":")[0]] = re.findall(r"`([^`]+)`", item[1]) if item else []
    return found


def marked():
    """Yields (rule, file, function), with the file relative to tests/. The function is "" for a whole file."""
    for path in sorted([*TESTS.glob("*/test_*.c"), *TESTS.glob("*/test_*.py"), *TESTS.glob("cluster/*/test_*.py")]):
        text = path.read_text()
        found = MARKER.findall(text)
        comments = re.findall(r"Safety rules?( of [\w ]+)?:", text)
        if sum(bool(whole or name) for whole, _, name in found) != len(comments):
            sys.exit(f"{path}: a comment with safety rules is malformed, or stands above no test.")
        for whole, names, function in found:
            yield from ((rule, str(path.relative_to(TESTS)), "" if whole else function) for rule in names.split(", "))


def named_tests():
    """Returns the set of (file, function) that guard any rule."""
    return {(file, function) for _, file, function in marked() if function}


def problems():
    bugs = set(re.findall(r"^\tX\((\w+)\)", (ROOT / "lib" / "base" / "bug.h").read_text(), re.M))
    known, tests = rules(), list(marked())
    for rule, file, function in tests:
        if rule not in known:
            yield f"tests/{file} names the rule {rule}, which docs/SAFETY.md does not have."
        if file.startswith(("cluster/", "lab/")) and not function:
            yield f"tests/{file} names {rule} for the whole file, but only marked functions are selected there."
    for rule, rule_bugs in known.items():
        if not any(its == rule and file.partition("/")[0] in CHECKED for its, file, _ in tests):
            yield f"Rule {rule} has no test that `make check` runs."
        yield from (f"Rule {rule} names the bug {bug}, which lib/base/bug.h does not define."
                    for bug in rule_bugs if bug not in bugs)
    # `make check` selects the safety tests of a cluster file even if tests/slow lists that whole file.
    slow = {line.partition("[")[0] for line in (TESTS / "slow").read_text().splitlines()}
    for rule, file, function in tests:
        covering = {entry for entry in slow if entry.partition("::")[0] == f"tests/{file}"}
        if function:
            covering &= {f"tests/{file}::{function}", None if file.startswith("cluster/") else f"tests/{file}"}
        yield from (f"tests/slow lists {entry}, but .ci/run must run every test of rule {rule}." for entry in covering)
    # These are the sources of the programs that `make check` runs from the build with deliberate bugs.
    sources = [*TESTS.glob("sim/test_*.c"), TESTS / "crash" / "test_crash_bugs.c", TESTS / "unit" / "test_recover.c",
               TESTS / "unit" / "test_iscsi_routes.c", *TESTS.glob("crash/test_crash_*kills.c"),
               TESTS / "unit" / "test_keep_crash.c", *TESTS.glob("local/test_*_rules.py"),
               TESTS / "cluster" / "nodes" / "test_reload.py"]
    code = re.sub(r"/\*.*?\*/", "", " ".join(path.read_text() for path in sources), flags=re.S)
    words = set(re.findall(r"\w+", code.replace("CSV_BUG_", "")))
    yield from (f"No test of `make check` switches on the deliberate bug {bug}." for bug in sorted(bugs - words))


if __name__ == "__main__":
    if sys.argv[1:]:
        print("\n".join(f"{rule} tests/{file} {name}" for rule, file, name in sorted(marked()) if rule in sys.argv[1:]))
    else:
        sys.exit("\n".join(problems()) or 0)
