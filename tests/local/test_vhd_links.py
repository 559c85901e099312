# SPDX-License-Identifier: GPL-2.0-or-later
"""root runs `csvadm vhd` in a folder where a user makes links and renames things, and no other file changes."""
import os
import re
import signal
import subprocess
import time

from conftest import BIN
from vhds import BUSY, MIB, USAGE, _place, _shared_volume, opened, refused, run, store, vhd  # noqa: F401

NOBODY = 65534


def users_link(path, target):
    path.symlink_to(target)
    os.lchown(path, NOBODY, NOBODY)
    return path


def stopped(trace, call, number, step, *words):
    """Calls step() after that system call, and returns the exit code."""
    trace.write_text("")
    with subprocess.Popen(["strace", "-f", "-o", trace, "-e", f"trace={call}", "-e",
                           f"inject={call}:signal=STOP:when={number}", BIN / "csvadm", "vhd", *words]) as command:
        while not (stop := re.search(r"(\d+) +--- stopped by SIGSTOP", trace.read_text())):
            assert command.poll() is None
            time.sleep(0.005)
        try:
            step()
        finally:
            os.kill(int(stop[1]), signal.SIGCONT)
    return command.returncode


def test_only_a_link_to_its_owners_file_counts(place):
    (place / "private").mkdir(0o700)
    base = store(place / "base.vhd", bytes(MIB))
    disk = place / "private/d.vhd"
    vhd("create", disk, "--parent", base)
    folder, link = users_link(place / "folder", "private"), users_link(place / "link.vhd", disk)
    (place / "roots.vhd").symlink_to("link.vhd")
    for path in link, folder / "d.vhd", place / "roots.vhd":
        for verb, *words in ["set-parent", "--parent", base], ["resize", "--size", "2M"], ["compact"], ["merge"]:
            refused(place, USAGE, "is a symbolic link of the user 65534", verb, path, *words)
    image = place / "private/d.qcow2"
    subprocess.run(["qemu-img", "create", "-qf", "qcow2", image, "1M"], check=True)
    refused(place, USAGE, "symbolic link", "resize", users_link(place / "link.qcow2", image), "--size", "2M")
    refused(place, USAGE, "symbolic link", "share", users_link(place / "shared.vhd", base))
    refused(place, USAGE, "symbolic link", "create", folder / "new.vhd", "--size", "1M")
    refused(place, USAGE, "symbolic link", "convert", base, folder / "new.vhd")
    os.chown(disk, NOBODY, NOBODY)
    vhd("set-parent", place / "roots.vhd", "--parent", base)


def test_create_notices_that_its_file_was_replaced(place, tmp_path):
    new, private = place / "new.vhd", tmp_path / "private"
    private.touch()

    def replace():
        new.unlink()
        users_link(new, private)

    assert stopped(tmp_path / "trace", "mknodat", 1, replace, "create", new, "--size", "1M") == BUSY
    assert not private.read_bytes()


def test_set_parent_stays_in_the_folder_that_it_was_given(place, tmp_path):
    """vm clone gives it the descriptor of a new VM's folder. Another folder takes its name once that is looked up."""
    base, new, other = store(place / "base.vhd", bytes(MIB)), place / "new", place / "other"
    for folder in new, other:
        folder.mkdir()
        vhd("create", folder / "d.vhd", "--parent", base)
    before = (other / "d.vhd").read_bytes()

    def exchange():
        for old, name in (new, "spare"), (other, "new"), (place / "spare", "other"):
            old.rename(place / name)

    with opened(new, os.O_PATH) as held:
        words = "set-parent", f"/proc/{os.getpid()}/fd/{held}/d.vhd", "--parent", base
        trace = run("vhd", *words, under=["strace", "-e", "trace=readlink,openat"]).stderr
        last = trace.partition("O_RDWR")[0].count("readlink(")
        assert stopped(tmp_path / "trace", "readlink", last, exchange, *words) == BUSY
    assert (new / "d.vhd").read_bytes() == before
