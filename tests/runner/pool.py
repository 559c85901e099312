# SPDX-License-Identifier: GPL-2.0-or-later
"""Decides which jobs run at once."""
import os
import time

JOBS = int(os.environ.get("JOBS") or len(os.sched_getaffinity(0)))
# Most tests wait for time-outs while their guests use whatever processor time is free. More jobs than processors
# overlap those waits. Far more would trip the time-outs of corosync and csvfs.
SIZE = int(os.environ.get("CLUSTERS") or min(JOBS * 3, 24))
# But a waiting cluster costs processor time too. So above this number, a job starts only while processor time is free.
FLOOR = int(os.environ.get("CLUSTERS") or JOBS + 1)
FREE_PROCESSORS = 0.25
WINDOW_SECONDS = 2
POLL_SECONDS = 0.05


def idle_seconds():
    """The time that all processors together have been idle, or have waited for I/O."""
    with open("/proc/stat") as file:
        return sum(map(int, file.readline().split()[4:6])) / os.sysconf("SC_CLK_TCK")


class Pool:
    """Runs jobs in the given order, as far as their parts' rules allow. tests/run describes the rules."""

    def __init__(self, jobs, rules):
        # An `alone` job would never find its moment later, and the `serial` jobs form the longest chain.
        self.waiting = sorted(jobs, key=lambda job: ("alone", "serial", None).index(rules[job.part]))
        self.rules, self.running = rules, []
        self.stopped = False
        self.window = time.monotonic(), idle_seconds()

    def has_lab(self):
        """A `serial` job runs several emulated machines. If they are slowed, they waste much time on their timers."""
        return any(self.rules[job.part] == "serial" for job in self.running)

    def load(self):
        """The running jobs, of which a lab counts twice."""
        return len(self.running) + self.has_lab()

    def limit(self):
        """How many jobs may run now. It is one more than load() after each window with free processor time."""
        (began, idle), now = self.window, time.monotonic()
        if now - began < WINDOW_SECONDS:
            return FLOOR
        self.window = now, idle_seconds()
        free = (self.window[1] - idle) / (now - began) >= FREE_PROCESSORS
        return max(FLOOR, min(self.load() + free, SIZE, FLOOR + 1 if self.has_lab() else SIZE))

    def exclude_each_other(self, one, other):
        rules = self.rules[one.part], self.rules[other.part]
        return rules == ("serial", "serial") or "alone" in rules and one.mounts and other.mounts

    def start_jobs(self):
        limit = self.limit()
        for job in list(self.waiting):
            if self.load() >= limit:
                break
            if not any(self.exclude_each_other(job, other) for other in self.running):
                self.waiting.remove(job)
                job.start()
                self.running.append(job)

    def stop(self):
        """Interrupts the running jobs and starts no more. A signal handler may call this."""
        self.stopped = True

    def run(self):
        """Yields each job when it has ended."""
        while self.running or (self.waiting and not self.stopped):
            if self.stopped:
                for job in self.running:
                    job.interrupt()
            else:
                self.start_jobs()
            time.sleep(POLL_SECONDS)
            for job in [job for job in self.running if job.poll()]:
                self.running.remove(job)
                yield job
