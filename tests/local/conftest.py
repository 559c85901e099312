# SPDX-License-Identifier: GPL-2.0-or-later
"""A volume in a file, mounted by csvfs with lock=local; always taken down again."""
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
BIN = pathlib.Path(os.environ.get("CSV_BIN", ROOT / "build" / "bin"))

sys.path.append(str(ROOT / "tests" / "cluster"))

from harness.wait import PATIENCE_S, wait_until  # noqa: E402


class Volume:
    """One image file and the csvfs that serves it."""

    def __init__(self, folder, size="4G", block=4096, options=()):
        self.dir = pathlib.Path(folder)
        self.image = self.dir / "lun"
        self.mnt = self.dir / "mnt"
        self.log = self.dir / "log"
        self.mnt.mkdir()
        self.proc = None
        self.bin = BIN
        subprocess.run(["truncate", "-s", size, self.image], check=True)
        self.csvadm("format", self.image, "--name", "test", "--slots", "2", "--journal", "16M", *options)

    def csvadm(self, *words, check=True):
        return subprocess.run([BIN / "csvadm", *words], check=check, capture_output=True, text=True, timeout=360)

    def start(self, *options, where=None):
        """Start csvfs in the foreground; the line that it says when it is ready or has failed."""
        ready, tell = os.pipe()
        env = dict(os.environ, CSV_READY_FD=str(tell))
        opts = ",".join(("lock=local", f"log={self.log}", *options))
        proc = subprocess.Popen([self.bin / "csvfs", "-f", self.image, where or self.mnt, "-o", opts], env=env,
                                pass_fds=[tell], stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        os.close(tell)
        with os.fdopen(ready) as line:
            return proc, line.readline().strip()

    def mount(self, *options):
        self.proc, line = self.start(*options)
        assert line.startswith("ok "), line
        return line

    def wait_end(self, seconds=PATIENCE_S):
        code = self.proc.wait(seconds)
        self.proc.stderr.close()
        self.proc = None
        return code

    def umount(self):
        subprocess.run(["umount", self.mnt], check=True, timeout=60)
        assert self.wait_end() == 0, self.log.read_text()

    def kill(self):
        """As a crash: what the kernel still has of the mount is thrown away."""
        self.proc.send_signal(signal.SIGKILL)
        self.wait_end()
        subprocess.run(["umount", "-l", self.mnt], check=False, capture_output=True, timeout=60)

    def remount(self):
        self.umount()
        self.mount()

    def check(self):
        """The image, unmounted, must be in order."""
        done = self.csvadm("--json", "check", self.image, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    def clean_up(self):
        if self.proc:
            subprocess.run(["umount", "-l", self.mnt], check=False, capture_output=True, timeout=60)
            try:
                self.wait_end(10)
            except subprocess.TimeoutExpired:
                self.proc.kill()
                self.wait_end()
        subprocess.run(["umount", "-l", self.mnt], check=False, capture_output=True, timeout=60)


def fsync(path):
    """Of a volume's root, this syncs the volume. os.sync() would also wait for the volumes of other tests."""
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def as_user(uid, call, gid=None, groups=()):
    """What call() returns to an unprivileged process: 0, or the errno of its OSError."""
    pid = os.fork()
    if pid == 0:
        code = 255
        try:
            os.setgroups(list(groups))
            os.setresgid(gid or uid, gid or uid, gid or uid)
            os.setresuid(uid, uid, uid)
            call()
            code = 0
        except OSError as e:
            code = e.errno
        finally:
            os._exit(code)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


@pytest.fixture(name="volume")
def _volume(request):
    folder = tempfile.mkdtemp(prefix="csvfs-test-")
    vol = None
    try:
        os.chmod(folder, 0o755)  # for as_user()
        vol = Volume(folder, **{"options": getattr(request.module, "FORMAT_OPTIONS", ()), **getattr(request, "param", {})})
        yield vol
    finally:
        if vol:
            vol.clean_up()
        if not os.path.ismount(pathlib.Path(folder) / "mnt"):
            shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture(name="mnt")
def _mnt(volume):
    """A mounted volume; unmounted cleanly and checked at the end."""
    volume.mount()
    yield volume.mnt
    if volume.proc:
        wait_until("the unmount", lambda: volume.proc.poll() is not None or subprocess.run(
            ["umount", volume.mnt], check=False, capture_output=True, timeout=60).returncode == 0)
        assert volume.wait_end() == 0, volume.log.read_text()
        volume.check()
