# SPDX-License-Identifier: GPL-2.0-or-later
"""A mount waits for a late LUN and for the end of an unmounted csvfs, and csvfs logs to the journal."""
import os
import select
import shutil
import signal
import socket
import subprocess

import pytest

from conftest import BIN


def mount_words(volume, *options):
    return [BIN / "csvadm", "mount", volume.image, volume.mnt, "-o", ",".join((f"log={volume.log}", *options))]


@pytest.mark.parametrize("option, env", [("wait=100", {}), ("wait=forever", {}), ("_netdev", {}),
                                         ("rw", {"CSV_MOUNT_WAIT": "forever"})])
def test_mount_waits_for_a_late_lun(volume, option, env):
    away = volume.image.rename(volume.dir / "away")
    with subprocess.Popen(mount_words(volume, option, "noexec"), env=os.environ | env, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as mount:
        try:
            told = mount.stderr.readline()
        finally:
            away.rename(volume.image)
        assert mount.wait(60) == 0 and "waiting" in told and str(volume.image) in told
    assert os.statvfs(volume.mnt).f_flag & os.ST_NOEXEC
    volume.csvadm("umount", volume.mnt)


def test_what_a_mount_does_not_wait_for(volume):
    def fails(*options):
        done = subprocess.run(mount_words(volume, *options), capture_output=True, text=True, timeout=60, check=False)
        return done.returncode, "waiting" in done.stderr

    assert fails("wait=soon") == fails("wait=-1") == fails("wait=forever", "nonsense") == (2, False)
    volume.mount()
    assert fails("wait=forever") == (3, False)
    volume.umount()
    volume.image.write_bytes(bytes(1 << 20))
    assert fails("wait=forever") == (9, False)
    volume.image.unlink()
    assert fails() == fails("_netdev", "wait=0") == (4, False)
    assert fails("wait=2") == (4, True)


@pytest.mark.parametrize("command", ["mount", "check"])
def test_command_right_after_umount_waits_for_csvfs(volume, command):
    volume.mount()
    (volume.mnt / "file").write_text("kept")
    link = volume.dir / "link"
    link.symlink_to(volume.image)
    words = mount_words(volume) if command == "mount" else [BIN / "csvadm", "check", link]
    volume.proc.send_signal(signal.SIGSTOP)  # as slow as a csvfs can be
    try:
        subprocess.run(["umount", "-ci", volume.mnt], check=True, timeout=60)
        follower = subprocess.Popen(words, stdout=subprocess.DEVNULL)
        with pytest.raises(subprocess.TimeoutExpired):
            follower.wait(0.5)
    finally:
        volume.proc.send_signal(signal.SIGCONT)
    assert (volume.wait_end(), follower.wait(60)) == (0, 0)
    if command == "mount":
        assert (volume.mnt / "file").read_text() == "kept"
        volume.csvadm("umount", volume.mnt)


@pytest.mark.parametrize("journald, options, where", [(True, "rw", "journal"), (False, "rw", "default"),
                                                      (True, "log=/var/log/own", "own")])
def test_where_csvfs_logs(volume, journald, options, where):
    for name in ("run/systemd/journal", "varlog"):
        (volume.dir / name).mkdir(parents=True)
    script = """mount -n --bind run /run; mount -n --bind varlog /var/log; mount -n -t proc proc /proc
                "$0" mount ./lun mnt -o "$1"; "$0" umount ./mnt"""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        if journald:
            journal.bind(str(volume.dir / "run/systemd/journal/socket"))
        subprocess.run(["unshare", "--mount", "--pid", "--fork", "sh", "-ec", script, BIN / "csvadm", options],
                       cwd=volume.dir, env={"PATH": os.environ["PATH"]}, check=True, timeout=120)
        logs = {{"csvfs.log": "default"}.get(path.name, path.name): path.read_text()
                for path in (volume.dir / "varlog").iterdir()}
        while select.select([journal], [], [], 0)[0]:
            logs["journal"] = logs.get("journal", "") + journal.recv(4096).decode()
    assert list(logs) == [where] and "volume test mounted" in logs[where]
    if where == "journal":
        assert "PRIORITY=6\nSYSLOG_FACILITY=3\nSYSLOG_IDENTIFIER=csvfs\nMESSAGE=volume test mounted" in logs[where]


def test_command_does_not_wait_for_a_csvfs_that_is_mounting(volume):
    """Between open and mount, /dev/fuse polls like a connection that has ended. A shell plays a csvfs there."""
    program = shutil.copy("/bin/sh", volume.dir / "csvfs")
    with open("/dev/fuse", "r+b", buffering=0) as fuse, \
            subprocess.Popen([program, "-c", "read x", volume.image], stdin=subprocess.PIPE,
                             pass_fds=[fuse.fileno()]) as mounting:
        try:
            subprocess.run([BIN / "csvadm", "--timeout", "3600", *mount_words(volume)[1:]], check=True, timeout=60)
        finally:
            mounting.kill()
    volume.csvadm("umount", volume.mnt)
