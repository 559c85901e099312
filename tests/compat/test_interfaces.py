# SPDX-License-Identifier: GPL-2.0-or-later
"""What needs no cluster: the scripts cover every command, and installed files, make targets and agents stay."""
import json
import re
import subprocess
from xml.etree import ElementTree

import pytest

import transcript
from versions import NEW, RELEASES, V0_1, V0_2, V0_3

each_release = pytest.mark.parametrize("release", RELEASES, ids=str)


def output(*argv):
    return subprocess.run(argv, capture_output=True, text=True, timeout=120, check=False).stdout


def test_every_command_and_option_of_0_1_is_compared():
    commands = "\n".join(step.command for step in transcript.steps("0.1.0"))
    usage = output(V0_1.bin / "csvadm", "help")
    names = re.findall(r"^  ((?:[a-z][a-z-]* ?){1,2})", usage, re.M)
    assert len(names) > 30
    for word in {*map(str.strip, names), *re.findall(r"--[a-z-]+", usage)}:
        assert f" {word}" in commands, word


@pytest.mark.parametrize("release", RELEASES[1:], ids=str)
def test_every_command_and_option_is_compared(release):
    """An option counts only in a step that runs its own command."""
    lines = [step.command for step in transcript.steps("0.1.0", "0.2.0", "0.2.0-setup", "0.2.0-ha", release.name)]
    table = json.loads(output(release.bin / "csvadm", "--json", "help"))
    assert len(table["commands"]) > 60
    wanted = [("adm", f"--{option['name']}") for option in table["options"]]
    for command in table["commands"]:
        actions = re.findall(r"[a-z]+", command["usage"].removeprefix(command["name"]).partition("--")[0])
        words = [*actions, *(f"--{option['name']}" for option in command["options"])]
        wanted += [(f"adm (--json )?{command['name']}", word) for word in words or [""]]
    for program in ("csv-handoff", "csvlockd"):
        usage = output(release.bin / program, "--help")
        verbs = "|".join(re.findall(r"csv-handoff (\S+)", usage)).split("|")
        wanted += [(program, word) for word in (*verbs, *re.findall(r"--[a-z-]+", usage))]
    patterns = [rf"{command}\b" + (rf".*(?<= ){word}(?![\w-])" if word else "") for command, word in wanted]
    assert [pattern for pattern in patterns if not any(re.search(pattern, line) for line in lines)] == []


@pytest.mark.parametrize("old, new", [
    ('{"size": 1}', '{"bytes": 1}'), ('{"size": 1}', '{"size": 2}'), ('{"pid": 1}', '{"pid": "1"}'),
    ('{"ok": true}', '{"ok": 1}'), ('{"a": [{"b": 1}]}', '{"a": []}'), ('{"size": 1}', "size: 1\n"),
    ("size: 4096\n", "size: 4K\n"), ("a: 1\nb: 2\n", "b: 2\na: 1\n"), ("id state\n1 up\n", "id new state\n1 x up\n"),
    ("", "done\n")])
def test_the_comparison_finds_a_break(old, new):
    step = transcript.Step("n1", 0, "adm status")
    assert list(transcript.differences(step, (0, old, ""), (0, new, "")))
    assert not list(transcript.differences(step, (0, old, ""), (0, old, "")))


# No program uses these. Only the launcher itself imported the modules, and the pages are now SURVIVE.md.
MERGED = {*(f"opt/csvfs/lib/csvfs/launch/{module}.py" for module in ("raw_disk", "rights", "vhost")),
          *(f"opt/csvfs/share/doc/csvfs/internals/{page}.md" for page in ("RELOAD", "RESTART", "SHADOWS"))}
# The same holds for the modules of libvirt's hook, which are now installed in their own package.
HOOK_PACKAGE = re.compile(r"(?<=/lib/csvfs/)libvirt_hook/")


@each_release
def test_installed_files_stay(release, tmp_path):
    targets = ["install"] if release == V0_1 else ["install", "install-ha"]

    def installed(version):
        top = tmp_path / version.name
        subprocess.run(["env", "-u", "MAKEFLAGS", "make", "-s", "-C", version.tree, "--assume-old=all", *targets,
                        f"DESTDIR={top}", "PREFIX=/opt/csvfs"], check=True, timeout=120)
        return {path.relative_to(top) for path in top.rglob("*")}
    old = installed(release)
    new = {HOOK_PACKAGE.sub("launch/", str(path)) for path in installed(NEW)}
    assert len(old) > 20 and set(map(str, old)) - new - MERGED == set()


@each_release
def test_make_targets_stay(release):
    def targets(version):
        database = output("env", "-u", "MAKEFLAGS", "make", "-C", version.tree, "--print-data-base", "-q", "help")
        return {name for line in re.findall(r"^\.PHONY:(.*)", database, re.M) for name in line.split()}
    old = targets(release)
    assert "install" in old and old - targets(NEW) == set()


@pytest.mark.parametrize("agent, words", [("vm", ["meta-data"]), ("node", ["meta-data"]),
                                          ("fence_csvfs", ["-o", "metadata"])])
@pytest.mark.parametrize("release", (V0_2, V0_3), ids=str)
def test_agents_keep_their_parameters_and_actions(tmp_path, release, agent, words):
    """Pacemaker's configuration outlives an upgrade, so a new parameter cannot be required."""
    def describe(version):
        link = tmp_path / version.name / agent
        link.parent.mkdir()
        link.symlink_to(version.bin / "csv-ha")
        meta = ElementTree.fromstring(output(link, *words))
        parameters = {each.get("name"): (each.attrib, each.find("content").attrib) for each in meta.iter("parameter")}
        required = {each.get("name") for each in meta.iter("parameter") if each.get("required") == "1"}
        return parameters, required, {each.get("name") for each in meta.iter("action")}

    old_parameters, old_required, old_actions = describe(release)
    parameters, required, actions = describe(NEW)
    assert "monitor" in old_actions and old_actions <= actions
    assert {name: parameters.get(name) for name in old_parameters} == old_parameters
    assert required == old_required
