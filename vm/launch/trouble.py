# SPDX-License-Identifier: GPL-2.0-or-later
"""Reports why a direct disk cannot go on. QEMU cannot be told, so the disk's process has the guest paused (D4).

A VM of vm-launch is paused by its watcher, which reads the record. libvirt keeps a domain's monitor for itself.
"""
import contextlib
import subprocess
import sys
import threading
import time

from . import helpers

SUSPEND = ("virsh", "--quiet", "--connect", "qemu:///system", "suspend", "--domain")
RETRY_S = 1.0


class Trouble:
    """record: see helpers.py; domain: empty without libvirt. Any thread may call the methods."""

    def __init__(self, record: int | None, domain: str) -> None:
        self.record, self.domain = record, domain
        self.lock = threading.Lock()
        self.problem, self.passes = "", False
        self.pauses = ""  # or helpers.PAUSE, or helpers.PAUSED
        self.suspends = False  # a thread does

    def write(self) -> None:
        marks = " ".join(filter(None, [self.pauses, helpers.PASSES * self.passes]))
        if self.record is not None:
            with contextlib.suppress(OSError):
                helpers.note_problem(self.record, f"{self.problem}\n{marks}" if marks else self.problem)

    def report(self, problem: str, pause: bool = False, passes: bool = False) -> None:
        """An empty text says that all is well. passes: the disk can go on when the cause is removed."""
        with self.lock:
            is_news = problem and problem != self.problem
            self.problem, self.passes = problem, passes
            self.pauses = helpers.PAUSE if pause else self.pauses if problem else ""
            self.write()
            if pause and self.domain and not self.suspends:
                self.suspends = True
                threading.Thread(target=self.suspend, daemon=True).start()
        if is_news:
            print(f"vm-launch: {problem}", file=sys.stderr, flush=True)

    def note_rings_stopped(self) -> None:
        """QEMU waits meanwhile, so no guest that is resumed can be paused for an old reason."""
        with self.lock:
            if self.pauses:
                self.pauses = helpers.PAUSED
                self.write()

    def suspend(self) -> None:
        """libvirt refuses while the domain starts or arrives, and while its daemon restarts."""
        complaint = ""
        while True:
            with self.lock:
                self.suspends = self.pauses == helpers.PAUSE
                if not self.suspends:
                    return
            try:
                said = subprocess.run([*SUSPEND, self.domain], stdin=subprocess.DEVNULL, capture_output=True,
                                      check=False).stderr.decode(errors="replace")
            except OSError as error:
                said = f"virsh: {error.strerror}; install the package libvirt-clients"
            if said and said != complaint:
                print(f"vm-launch: cannot pause the guest yet: {' '.join(said.split())}", file=sys.stderr, flush=True)
            complaint = said
            time.sleep(RETRY_S)
