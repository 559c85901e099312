# SPDX-License-Identifier: GPL-2.0-or-later
"""What make install does to the hook vm-launch, and that the installed launcher needs nothing of the source tree."""
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def install(top, prefix="usr"):
    """Installs below top, with a PREFIX that is valid there too. Returns make's standard error."""
    (top / "root").mkdir(exist_ok=True)
    (top / prefix).mkdir(exist_ok=True)
    inside = top / "root" / (top / prefix).relative_to("/")
    if not inside.exists():
        inside.parent.mkdir(parents=True, exist_ok=True)
        inside.symlink_to(top / prefix)
    return subprocess.run(["make", "-s", "-o", "all", "-C", ROOT, "install", f"DESTDIR={top}/root",
                           f"PREFIX={top / prefix}"], check=True, capture_output=True, text=True).stderr


def runs_installed_launcher(hook):
    done = subprocess.run([hook, "/nonexistent.ini"], env={}, capture_output=True, text=True, check=False)
    return (done.returncode, done.stderr) == (4, "vm-launch: /nonexistent.ini: No such file or directory\n")


@pytest.fixture
def hook(tmp_path):
    path = tmp_path / "root/etc/csvfs/hooks/vm-launch"
    path.parent.mkdir(parents=True)
    return path


@pytest.fixture
def released():
    return subprocess.run(["git", "-C", ROOT, "show", "644b06f:migrate/hook/vm-launch"], check=True,
                          capture_output=True, text=True).stdout


def test_first_install_and_another_prefix(tmp_path, hook):
    install(tmp_path)
    assert runs_installed_launcher(hook)
    install(tmp_path, "opt")
    (tmp_path / "usr/sbin/csv-vm-launch").unlink()
    assert runs_installed_launcher(hook)


def test_released_hook_is_replaced(tmp_path, hook, released):
    hook.write_text(released)
    assert "edited" not in install(tmp_path)
    assert "csv-vm-launch" in hook.read_text() and runs_installed_launcher(hook)


def test_edited_hook_is_kept(tmp_path, hook, released):
    install(tmp_path)
    for text in (hook.read_text() + "# site\n", released + "# site\n"):
        hook.write_text(text)
        assert "has been edited" in install(tmp_path)
        assert hook.read_text() == text
