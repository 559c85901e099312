# SPDX-License-Identifier: GPL-2.0-or-later
"""Decides how many jobs run at once.

Most tests wait more than they compute, so one job for each processor would leave the machine idle. Too many would
trip the time-outs of corosync and csvfs. The pool therefore adds a job only while the processors have time to spare.
On a machine that others keep busy, it stays at its smallest size.
"""
import os
import time

PROCESSORS = os.sched_getaffinity(0)
JOBS = int(os.environ.get("JOBS") or len(PROCESSORS))
LEAST = JOBS * 3 // 2
MOST = int(os.environ.get("CLUSTERS") or JOBS * 4)
SAMPLE_SECONDS = 1.0
SPARE_PROCESSORS = 0.3  # So much idle time in a sample admits one more job.
POLL_SECONDS = 0.05


def idle_seconds():
    """For how long our processors have had nothing to do, since the machine's start."""
    with open("/proc/stat", encoding="ascii") as file:
        rows = [line.split() for line in file]
    names = {f"cpu{number}" for number in PROCESSORS}
    return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in names) / os.sysconf("SC_CLK_TCK")


class Pool:
    """Runs jobs in the given order, as far as their parts' rules allow. tests/run describes the rules."""

    def __init__(self, jobs, rules):
        # An `alone` job would never find its moment later, and the `serial` jobs form the longest chain.
        self.waiting = sorted(jobs, key=lambda job: ("alone", "serial", None).index(rules[job.part]))
        self.rules, self.running = rules, []
        self.sample = time.monotonic(), idle_seconds()
        self.stopped = False

    def has_spare_time(self):
        """True at most once for each sample."""
        (began, idle), now = self.sample, time.monotonic()
        if now - began < SAMPLE_SECONDS:
            return False
        self.sample = now, idle_seconds()
        return (self.sample[1] - idle) / (now - began) >= SPARE_PROCESSORS

    def exclude_each_other(self, one, other):
        rules = self.rules[one.part], self.rules[other.part]
        return rules == ("serial", "serial") or "alone" in rules and one.mounts and other.mounts

    def start_jobs(self):
        size = min(MOST, max(LEAST, len(self.running) + self.has_spare_time()))
        for job in list(self.waiting):
            if len(self.running) >= size:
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
