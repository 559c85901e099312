# SPDX-License-Identifier: GPL-2.0-or-later
"""Every abbreviation of an option that a release accepted keeps its meaning. golden/ has the releases' options."""
import collections
import functools
import json
import re
import subprocess

import pytest

from test_protocols import HERE, compile_with, golden_lines, libraries, releases_up_to, run
from versions import NEW, RELEASES, V0_1

# These leave abbreviations to getopt_long() or argparse, so a new option must not begin like a released one.
OTHER_PROGRAMS = {"csvlockd": "lockd/main.c", "csv-handoff": "migrate/hook/csv-handoff.c", "fence_csvfs": "ha/fence.py"}
each_release = pytest.mark.parametrize("release", RELEASES, ids=str)


def recorded(release):
    """The operands and the options of each command."""
    rows = [line.split(";") for each in releases_up_to(release) for line in golden_lines(f"options-{each}.txt")]
    return {command: (operands, options.split()) for command, operands, options in rows}


def meanings(*lists):
    """The option that each accepted word stands for. Whole names win, and then the first list with any match."""
    found = {}
    for word in {option[:end].rstrip("=") for each in lists for option in each for end in range(1, len(option) + 1)}:
        matches = [[option for option in each if option.rstrip("=") == word] for each in lists]
        matches += [[option for option in each if option.startswith(word)] for each in lists]
        if len(first := next(filter(None, matches))) == 1:
            found[word] = first[0]
    return found


def accepted_lines(release):
    """Pairs of command lines that mean the same in a release. The first one has the abbreviation."""
    commands = recorded(release)
    shared = commands["csvadm"][1]
    for command, (operands, own) in commands.items():
        if not command.startswith("csvadm "):
            continue
        name = command.removeprefix("csvadm ")
        for form, lists, joint in ((f"csvadm {{}} {name} {operands}", (shared, own), "="),
                                   (f"{command} {{}} {operands}", (own, shared), " "),
                                   (f"{command} {operands} {{}}", (own, shared), " ")):
            for word, option in meanings(*lists[:1 if release == V0_1 else 2]).items():
                value = f"{joint}5" if option.endswith("=") else ""
                yield form.format(f"--{word}{value}"), form.format(f"--{option.rstrip('=')}{value}")


@pytest.fixture(scope="module")
def parse(tmp_path_factory):
    @functools.cache
    def program(version):
        path = tmp_path_factory.mktemp("parse") / "parse"
        compile_with(version, "-o", path, HERE / "parse.c", *libraries(version))
        return path

    known = collections.defaultdict(dict)  # the releases share most lines

    def results(version, lines):
        new = sorted(set(lines) - known[version].keys())
        printed = subprocess.run([program(version)], input="\n".join(new), capture_output=True, text=True,
                                 timeout=300, check=True).stdout
        known[version].update(zip(new, printed.splitlines(), strict=True))
        return [known[version][line] for line in lines]
    return results


@each_release
def test_csvadm_accepts_the_abbreviations_of(release, parse):
    short, whole = zip(*accepted_lines(release))
    assert len(short) > 1000
    # Release 0.1.0 has no parser of its own. The others also show that the recorded lists are right.
    expected = parse(NEW if release == V0_1 else release, whole)
    assert [line for line, meaning in zip(whole, expected, strict=True) if meaning.startswith("error")] == []
    for version in {NEW, release} - {V0_1}:
        wrong = [(line, found) for line, found, meaning in zip(short, parse(version, short), expected, strict=True)
                 if found != meaning]
        assert wrong == [], version


def test_abbreviations_mix_with_later_options(parse):
    lines = {"vm create a --s 8M --tpm": "vm create a --size 8M --tpm",
             "vm create a --t b --se": "vm create a --template b --secure-boot",
             "lun check --t a --d": "lun check --takeover a --destructive",
             "lun check --t 5 a --ta": "lun check --timeout 5 a --takeover",
             "vm checkpoint create a --t nightly": "vm checkpoint create a --thin nightly"}
    found, expected = (parse(NEW, [f"csvadm {line}" for line in each]) for each in (lines, lines.values()))
    assert found == expected and "error" not in str(found)


@pytest.mark.parametrize("release", RELEASES[1:], ids=str)
def test_all_options_are_recorded(release):
    table, commands = json.loads(run(release.bin / "csvadm", "--json", "help")), recorded(release)
    for each in (table | {"name": ""}, *table["commands"]):
        names = {option.rstrip("=") for option in commands[f"csvadm {each['name']}".strip()][1]}
        assert {option["name"] for option in each["options"]} <= names


def options_in_source(version, program):
    text = (version.tree / OTHER_PROGRAMS[program]).read_text(encoding="utf-8")
    if program == "fence_csvfs":
        return ["help", *re.findall(r'add_argument\((?:"-\w", )?"--([\w-]+)"', text)]
    return re.findall(r'\{ "([\w-]+)", \w+_argument', text)


@each_release
def test_other_programs_accept_the_abbreviations_of(release):
    commands = recorded(release)
    for program in OTHER_PROGRAMS.keys() & commands.keys():
        names = [option.rstrip("=") for option in commands[program][1]]
        assert sorted(names) == sorted(options_in_source(release, program))
        assert meanings(names).items() <= meanings(options_in_source(NEW, program)).items(), program
