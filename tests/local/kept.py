# SPDX-License-Identifier: GPL-2.0-or-later
"""A volume that is mounted in the background, as an administrator mounts it, so that csvfs has a keeper."""
import contextlib
import os
import pathlib
import select
import signal
import subprocess

import pytest

from conftest import BIN
from harness.wait import wait_until
from test_reload import STOPPING

SERVED = "is served again"


def read(pid, name):
    try:
        return pathlib.Path(f"/proc/{pid}/{name}").read_text()
    except OSError:
        return ""


def open_files(pid):
    """Maps the links in /proc/PID/fd to their files. A process that is starting opens and closes its libraries."""
    files = {}
    for fd in os.scandir(f"/proc/{pid}/fd"):
        with contextlib.suppress(FileNotFoundError):
            files[fd.path] = os.readlink(fd.path)
    return files


def children(pid):
    found = subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, check=False)
    return [int(word) for word in found.stdout.split()]


@contextlib.contextmanager
def ending(*pids):
    """The body makes these processes end. This waits until they have."""
    handles = [os.pidfd_open(pid) for pid in pids]
    yield
    for handle in handles:
        assert select.select([handle], [], [], 30)[0]
        os.close(handle)


class Kept:
    def __init__(self, volume):
        self.volume, self.mnt, self.stop, self.held = volume, volume.mnt, volume.dir / "stop", volume.dir / "stop.held"

    def mount(self, *options, programs=BIN, **variables):
        subprocess.run([programs / "csvfs", self.volume.image, self.mnt, "-o",
                        ",".join(("lock=local", f"log={self.volume.log}", *options))],
                       env=os.environ | {"CSV_STOP_FILE": str(self.stop)} | variables, check=True, timeout=60)
        os.statvfs(self.mnt)

    def servers(self):
        return [int(path.name) for path in pathlib.Path("/proc").glob("[0-9]*")
                if read(path.name, "comm") == "csvfs\n" and f"\0{self.volume.image}\0" in read(path.name, "cmdline")]

    def server(self):
        """For a moment, a new child looks like its parent."""
        found = []
        wait_until("one csvfs", lambda: found.append(self.servers()) or len(found[-1]) == 1)
        return found[-1][0]

    def keeper(self):
        found = []
        wait_until("one keeper", lambda: found.append(children(self.server())) or
                   [read(pid, "comm") for pid in found[-1]] == ["csv-keeper\n"])
        return found[-1][0]

    def log(self):
        return self.volume.log.read_text()

    def kill(self, number=signal.SIGKILL):
        pid = self.server()
        with ending(pid):
            os.kill(pid, number)

    def crash(self, number=signal.SIGKILL):
        """Returns when a successor serves the mount."""
        before = self.log().count(SERVED)
        self.kill(number)
        wait_until("a successor", lambda: self.log().count(SERVED) > before or "cannot continue" in self.log())
        assert "cannot continue" not in self.log(), self.log()

    def kill_both(self):
        pid, keeper = self.server(), self.keeper()
        with ending(pid, keeper):
            os.kill(keeper, signal.SIGSTOP)
            os.kill(pid, signal.SIGKILL)
            os.kill(keeper, signal.SIGKILL)

    def umount(self):
        wait_until("the unmount", lambda: self.volume.csvadm("umount", self.mnt, check=False).returncode == 0)
        self.volume.check()

    def clean_up(self):
        self.held.unlink(missing_ok=True)
        for pid in self.servers():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
            for victim in (*children(pid), pid):
                with contextlib.suppress(ProcessLookupError), ending(victim):
                    os.kill(victim, signal.SIGKILL)


@pytest.fixture(name="unmounted")
def _unmounted(volume):
    kept = Kept(volume)
    yield kept
    print(volume.log.read_text()[-4000:] if volume.log.exists() else "")
    kept.clean_up()


@pytest.fixture(name="kept")
def _kept(unmounted):
    unmounted.mount()
    return unmounted


@pytest.fixture(name="stoppable")
def _stoppable(unmounted):
    unmounted.mount(programs=STOPPING)
    return unmounted
