# SPDX-License-Identifier: GPL-2.0-or-later
"""Commands, options, output, exit codes, installed files and make targets of the release still work."""
import re
import subprocess

import pytest

import transcript
from versions import NEW, OLD

CONFIGURATION = """
[node]
name = {name}
group = root
realtime = no

[timeouts]
reattach_ms = 10000
watchdog_ms = 8000
evict_ms = 26000
csvfs_ms = 30000
"""


def output(*argv):
    return subprocess.run(argv, capture_output=True, text=True, timeout=120, check=False).stdout


@pytest.mark.qemu
@pytest.mark.parametrize("form", ["--json", ""], ids=["json", "text"])
def test_commands_behave_as_in_the_release(start_cluster, tmp_path, form):
    """The same commands run at each stage of an upgrade, and at the first stage of a rollback."""
    cluster = start_cluster(OLD, OLD, luns=2, lun_size="2G")
    steps, problems = transcript.steps(), []
    released = transcript.record(cluster, tmp_path, "pass0", form)
    wrong = [(step.command, result) for step, result in zip(steps, released) if result[0] != step.code]
    assert not wrong, "the release does not do what commands.txt says:\n" + "\n".join(map(str, wrong))

    def compare(run, stage):
        for step, old, new in zip(steps, released, transcript.record(cluster, tmp_path, run, form)):
            problems.extend(f"{stage}: {step.command}: {text}" for text in transcript.differences(step, old, new))

    for node in cluster.nodes:
        node.install(NEW)
    compare("pass1", "new tools, old daemons")
    for node in cluster.nodes:
        node.write("/etc/csvfs/csvfs.conf", node.read("/etc/csvfs/csvfs.conf") + CONFIGURATION.format(name=node.name))
        node.restart_lockd()
        node.remount()
    compare("pass2", "new tools, new daemons")
    for node in cluster.nodes:
        node.install(OLD)
    compare("pass3", "old tools, new daemons")
    assert not problems, "\n".join(problems)


def test_every_command_and_option_is_compared():
    commands = "\n".join(step.command for step in transcript.steps())
    usage = output(OLD.bin / "csvadm", "help")
    names = re.findall(r"^  ((?:[a-z][a-z-]* ?){1,2})", usage, re.M)
    assert len(names) > 30
    for word in {*map(str.strip, names), *re.findall(r"--[a-z-]+", usage)}:
        assert f" {word}" in commands, word


@pytest.mark.parametrize("old, new", [
    ('{"size": 1}', '{"bytes": 1}'), ('{"size": 1}', '{"size": 2}'), ('{"pid": 1}', '{"pid": "1"}'),
    ('{"ok": true}', '{"ok": 1}'), ('{"a": [{"b": 1}]}', '{"a": []}'), ('{"size": 1}', "size: 1\n"),
    ("size: 4096\n", "size: 4K\n"), ("a: 1\nb: 2\n", "b: 2\na: 1\n"), ("id state\n1 up\n", "id new state\n1 x up\n"),
    ("", "done\n")])
def test_the_comparison_finds_a_break(old, new):
    step = transcript.Step("n1", 0, "adm status")
    assert list(transcript.differences(step, (0, old, ""), (0, new, "")))
    assert not list(transcript.differences(step, (0, old, ""), (0, old, "")))


def test_installed_files_stay(tmp_path):
    def installed(version):
        top = tmp_path / version.name
        subprocess.run(["env", "-u", "MAKEFLAGS", "make", "-s", "-C", version.tree, "--assume-old=all", "install",
                        f"DESTDIR={top}", "PREFIX=/opt/csvfs"], check=True, timeout=120)
        return {path.relative_to(top) for path in top.rglob("*")}
    old = installed(OLD)
    assert len(old) > 20 and old - installed(NEW) == set()


def test_make_targets_stay():
    def targets(version):
        database = output("env", "-u", "MAKEFLAGS", "make", "-C", version.tree, "--print-data-base", "-q", "help")
        return {name for line in re.findall(r"^\.PHONY:(.*)", database, re.M) for name in line.split()}
    old = targets(OLD)
    assert "install" in old and old - targets(NEW) == set()
