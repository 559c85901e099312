# SPDX-License-Identifier: GPL-2.0-or-later
"""tests/budgets records how long each job takes. The longest jobs start first, and a job that has grown is named.

A budget never fails a test, because that would judge the machine.
"""
import math

from . import ROOT

FILE = ROOT / "tests" / "budgets"
HEADER = """\
# SPDX-License-Identifier: GPL-2.0-or-later
# The seconds that each job of tests/run takes. RECORD=1 with a test target, or with tests/run, updates its jobs.
# wall  cpu  part  job
"""
# A job is over its budget if it takes this many times its recorded processor time, and this many seconds more.
FACTOR, MARGIN = 1.5, 5


def key(job):
    return job.part, job.name


def load():
    """{(part, job): (wall, cpu)}"""
    lines = FILE.read_text().splitlines() if FILE.exists() else []
    rows = [line.split(None, 3) for line in lines if not line.startswith("#")]
    return {(part, name): (int(wall), int(cpu)) for wall, cpu, part, name in rows}


def longest_first(jobs):
    """A job without a budget may be long, so it starts first."""
    known = load()
    return sorted(jobs, key=lambda job: -known.get(key(job), (math.inf,))[0])


def record(jobs):
    """Replaces the budgets of the jobs that passed, and drops those of their parts' jobs that no longer exist."""
    parts, present = {job.part for job in jobs}, set(map(key, jobs))
    known = {name: times for name, times in load().items() if name[0] not in parts or name in present}
    known |= {key(job): (round(job.wall), round(job.cpu)) for job in jobs if job.results and not job.failed}
    FILE.write_text(HEADER + "".join(f"{wall:6} {cpu:4}  {part}  {name}\n"
                                     for (part, name), (wall, cpu) in sorted(known.items())))


def remarks(jobs):
    """Names the jobs that are over their budget. The budgets are scaled to the speed of this machine."""
    known = load()
    budgeted = [(job, known[key(job)][1]) for job in jobs if key(job) in known]
    ratios = sorted(job.cpu / cpu for job, cpu in budgeted if cpu >= MARGIN)
    scale = max(1, ratios[len(ratios) // 2]) if ratios else 1
    for job, cpu in budgeted:
        if job.cpu > scale * (cpu * FACTOR + MARGIN):
            yield f"over its budget: {job.name} took {job.cpu:.0f} s of processor time instead of {cpu * scale:.0f} s"
    parts = {part for part, _ in known}
    for job in jobs:
        if job.part in parts and key(job) not in known:
            yield f"no budget: {job.name} took {job.cpu:.0f} s of processor time; RECORD=1 adds it to tests/budgets"
