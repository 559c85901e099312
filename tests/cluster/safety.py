#!/usr/bin/python3
# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads from docs/SAFETY.md which tests guard each safety rule. conftest.py marks those tests for `make check`.

Run as a program, it fails if a rule names a test or a bug that does not exist, if `make check` runs no test of a rule,
or if no test switches a deliberate bug on.
"""
import re
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
ROOT = TESTS.parent
# `make check` runs whatever a rule names in these folders.
CHECKED = ("unit", "sim", "crash", "local", "cluster")


def listed(section, label):
    """Returns the words in backquotes from the list item that starts with the label."""
    item = re.search(rf"^- {label}: (.*(?:\n  .*)*)", section, re.M)
    return re.findall(r"`([^`]+)`", item[1]) if item else []


def rules():
    """Returns {rule: (tests, bugs)}. Its tests are {file: [function, ...]}; an empty list means the whole file."""
    found = {}
    for section in (ROOT / "docs" / "SAFETY.md").read_text().split("\n### ")[1:]:
        tests, file = {}, None
        for word in listed(section, "Tests"):
            if "/" in word:
                file = word
                tests.setdefault(file, [])
            elif file is None:
                sys.exit(f"Rule {section.partition(':')[0]} names {word} before its file.")
            else:
                tests[file].append(word)
        found[section.partition(":")[0]] = tests, listed(section, "Deliberate bugs")
    return found


def named_tests():
    """Returns the set of (file, function) that any rule names, with the file relative to tests/."""
    return {(file, name) for tests, _ in rules().values() for file, names in tests.items() for name in names}


def problems():
    bugs = set(re.findall(r"^\tX\((\w+)\)", (ROOT / "lib" / "bug.h").read_text(), re.M))
    for rule, (tests, rule_bugs) in rules().items():
        if not any(file.partition("/")[0] in CHECKED for file in tests):
            yield f"Rule {rule} has no test that `make check` runs."
        for file, names in tests.items():
            if not (TESTS / file).is_file():
                yield f"Rule {rule} names tests/{file}, which does not exist."
                continue
            if file.startswith("cluster/") and not names:
                yield f"Rule {rule} names tests/{file} without a test function, so `make check` runs none of it."
            defined = re.findall(r"^(?:def|static void) (\w+)\(", (TESTS / file).read_text(), re.M)
            yield from (f"Rule {rule} names {name}, which tests/{file} does not define."
                        for name in names if name not in defined)
        yield from (f"Rule {rule} names the bug {bug}, which lib/bug.h does not define."
                    for bug in rule_bugs if bug not in bugs)
    # These are the sources of the programs that `make check` runs from the build with deliberate bugs.
    sources = [*TESTS.glob("sim/test_*.c"), TESTS / "crash" / "test_crash_bugs.c", TESTS / "unit" / "test_recover.c",
               TESTS / "unit" / "test_iscsi_routes.c", *TESTS.glob("crash/test_crash_*kills.c"),
               TESTS / "unit" / "test_keep_crash.c", *TESTS.glob("local/test_*_rules.py"),
               TESTS / "cluster" / "test_reload.py"]
    code = re.sub(r"/\*.*?\*/", "", " ".join(path.read_text() for path in sources), flags=re.S)
    words = set(re.findall(r"\w+", code.replace("CSV_BUG_", "")))
    yield from (f"No test of `make check` switches on the deliberate bug {bug}." for bug in sorted(bugs - words))


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or 0)
