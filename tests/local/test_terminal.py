# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm as a person uses it: help, a real terminal, odd names, and a volume by any path inside it."""
import fcntl
import json
import os
import pty
import re
import struct
import subprocess
import termios

import pytest

from conftest import BIN, ROOT

VERSION = re.search(r'"(.*)"', (ROOT / "include/csv/version.h").read_text(encoding="utf-8"))[1]


def adm(*words, code=0, cwd=None):
    done = subprocess.run([BIN / "csvadm", *words], capture_output=True, text=True, timeout=120, check=False, cwd=cwd,
                          env=os.environ | {"LC_ALL": "C", "CSV_RUN_DIR": "/nonexistent"})
    assert done.returncode == code, done.stderr
    return done


def on_terminal(*words, columns=200, env=None):
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    shown = b""
    with subprocess.Popen([BIN / "csvadm", *words], stdout=theirs, stderr=theirs, env=os.environ | (env or {})) as run:
        os.close(theirs)
        try:
            while piece := os.read(ours, 4096):
                shown += piece
        except OSError:  # EIO: the program has closed the terminal
            pass
    os.close(ours)
    assert run.returncode == 0, shown
    return shown.decode().replace("\r\n", "\n")


def test_every_command_has_help_with_an_example():
    commands = json.loads(adm("help", "--json").stdout)["commands"]
    overview = adm("--help").stdout
    assert len(commands) > 37
    for command in commands:
        words = command["name"].split()
        text = adm(*words, "--help").stdout
        assert text.startswith(f"usage: csvadm {command['name']}") and text == adm("help", *words).stdout
        assert all(f"\n  {line}\n" in text for line in command["example"].splitlines())
        assert all(option["usage"] in text for option in command["options"])
        assert f"\n  {command['name']} " in overview
    assert "\n  volume grow " in adm("volume", code=2).stdout and "node list" not in adm("volume", "-h").stdout


def test_a_terminal_gets_the_daily_commands_and_a_pipe_gets_all():
    brief, whole = on_terminal("--help"), adm("--help").stdout
    listed = [line for line in brief.splitlines() if line.startswith("  ")]
    assert len(listed) == 15 and set(listed) < set(whole.splitlines()) and listed[0].startswith("  status ")
    assert len(brief.splitlines()) < 24 and "'csvadm help all'" in brief and brief == on_terminal("help")
    assert whole == on_terminal("help", "all") == on_terminal("--help", "all") == adm("help").stdout
    assert on_terminal("help", "volume") == adm("help", "volume").stdout
    assert "unknown command 'all'" in adm("all", code=2).stderr


def test_every_program_tells_its_version(tmp_path):
    for name in ("mkfs", "fsck", "mount", "umount.fuse"):
        (tmp_path / f"{name}.csvfs").symlink_to(BIN / "csvadm")
    for program in [*BIN.glob("csv*"), *tmp_path.iterdir()]:
        said = subprocess.run([program, "--version"], capture_output=True, text=True, timeout=60, check=True)
        assert said.stdout == f"{program.name} (csvfs) {VERSION}\n"
    for program in [BIN / "csvfs", BIN / "csvlockd", BIN / "csv-handoff", *tmp_path.iterdir()]:
        said = subprocess.run([program, "--help"], capture_output=True, text=True, timeout=60, check=True)
        assert said.stdout.startswith("usage: ")


def test_sizes_have_units_only_on_a_terminal(volume):
    assert "\nsize: 4 GiB\n" in on_terminal("volume", "info", volume.image)
    assert f"\nsize: {4 << 30}\n" in adm("volume", "info", volume.image).stdout
    assert json.loads(on_terminal("volume", "info", volume.image, "--json"))["size"] == 4 << 30


@pytest.mark.parametrize("columns", [200, 80, 50])
def test_a_wide_table_is_fitted_to_the_terminal(tmp_path, columns):
    error = "the guest changes its memory too fast " * 4 + "\x1b[31m END"
    entry = {"vm": "日本語-é", "from": "node1.example.com", "to": "node2.example.com", "driver": "qmp", "outcome": "kept",
             "blackout_ms": 12.5, "storage_step_ms": 3.0, "bytes": 3 << 29, "since": "2026-01-01T00:00:00Z",
             "by": "root", "error": error}
    (tmp_path / "migrations.jsonl").write_text(json.dumps(entry) + "\n", encoding="utf-8")
    text = on_terminal("migrate", "history", columns=columns, env={"CSV_STATE_DIR": str(tmp_path), "LC_ALL": "C"})
    head, first, *_ = lines = text.splitlines()
    assert max(len(line) + 3 * ("日本語" in line) for line in lines) <= min(columns, 100), text
    assert first.startswith("日本語-é") and first.index("node1") + 3 == head.index("from"), text
    assert "\x1b" not in text and "More with --json: driver" in text
    assert columns < 80 or "END" in text


def test_names_are_shown_but_never_obeyed(mnt):
    path = mnt / "é\x1b[31m\n.vhd"
    shown = f"path: {mnt}/é\\x1b[31m\\x0a.vhd\n"
    assert json.loads(adm("vhd", "create", "--size=1.5MiB", path, "-j").stdout)["virtual_size"] == 3 << 19
    assert adm("vhd", "info", path).stdout.startswith(shown) and on_terminal("vhd", "info", path).startswith(shown)
    error = adm("vhd", "create", path, "--size", "1M", code=3).stderr
    assert error.startswith(f"csvadm: {shown[6:-1]}: ") and error.count("\n") == 1


def test_a_volume_by_name_or_by_any_path(volume):
    name, mnt = f"pathtest{os.getpid()}", volume.mnt
    adm("volume", "label", volume.image, name)
    volume.mount()
    (mnt / "dir").mkdir()
    (mnt / "dir" / "file").write_bytes(bytes(2 << 20))
    (volume.dir / "link").symlink_to(mnt / "dir" / "file")
    for word in (name, mnt, mnt / "dir", mnt / "dir" / "file", volume.dir / "link", ".", "file"):
        for command in (("volume", "info"), ("volume", "freeze"), ("volume", "thaw")):
            said = json.loads(adm(*command, word, "--json", cwd=mnt / "dir").stdout)
            assert said.get("name", said.get("volume")) == name
    for word in (name, mnt / "dir" / "file"):
        assert json.loads(adm("check", "--online", word, "--json").stdout)["volume"] == name
    assert "use --online" in adm("check", name, code=8).stderr
    assert f"did you mean {name}?" in adm("volume", "info", name.replace("path", "pth"), code=5).stderr
    assert "not on a csvfs volume" in adm("volume", "info", volume.dir, code=2).stderr
    assert json.loads(adm("volume", "slots", mnt / "dir" / "file", "--add", "1", "-j").stdout)["slots"] == 3

    # A file that holds a volume of its own stays a LUN.
    inner = mnt / "inner.img"
    inner.touch()
    os.truncate(inner, 1 << 30)
    adm("format", inner, "--name", "inner", "--slots", "1", "--journal", "4MB")
    adm("volume", "label", inner, "renamed")
    assert adm("volume", "info", inner).stdout.startswith("name: renamed\n")
    assert adm("volume", "info", mnt).stdout.startswith(f"name: {name}\n")

    adm("umount", mnt / "missing", code=4)
    # A script that unmounts an inner volume twice must not unmount the outer one.
    for command in (["umount"], ["volume", "remove"]):
        adm(*command, mnt / "dir", code=4)
        assert os.path.ismount(mnt)
    adm("umount", mnt / "dir" / "file")
    assert volume.wait_end() == 0 and not os.path.ismount(mnt)
