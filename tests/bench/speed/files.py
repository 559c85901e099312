# SPDX-License-Identifier: GPL-2.0-or-later
"""The rows for the lab's creates and unlinks, and for creates in parallel."""
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from .candidates import BUILDS, RELEASE, THIS, Candidate, run
from .loads import Work, create_files, measure
from .rows import METADATA, Row, Stage, scratch
from .runner import Case, Sample

FILES = 300
CREATORS = 8


def unlink(stage: Stage) -> Iterator[Case]:
    """As in the lab, the other node has listed the files first."""
    def load(folder: Path) -> Work:
        start = time.monotonic()
        run("sh", "-c", 'cd "$0" && rm f*', folder)
        return Work(FILES, FILES / (time.monotonic() - start), 0)

    def sample(candidate: Candidate) -> Sample:
        assert candidate.elsewhere
        with scratch(candidate) as folder:
            for number in range(FILES):
                (folder / f"f{number}").touch()
            there = candidate.elsewhere / folder.name
            run("ls", "-l", there)
            return measure(candidate, partial(load, there))

    for each in stage.having(*BUILDS):
        yield Case(each.name, "", partial(sample, each), [RELEASE] if each.name == THIS else [])


def parallel(stage: Stage) -> Iterator[Case]:
    """Each thread has its own folder, because the kernel allows one create at a time in each."""
    def create(folder: Path) -> Work:
        folder.mkdir()
        return create_files(folder, stage.seconds)

    def load(top: Path) -> Work:
        with ThreadPoolExecutor(CREATORS) as pool:
            done = list(pool.map(create, [top / str(number) for number in range(CREATORS)]))
        return Work(sum(work.count for work in done), sum(work.rate for work in done), sum(work.cpu for work in done))

    def sample(candidate: Candidate) -> Sample:
        with scratch(candidate) as folder:
            return measure(candidate, partial(load, folder))

    for each in stage.having(*BUILDS):
        yield Case(each.name, "", partial(sample, each), [RELEASE] if each.name == THIS else [])


CLUSTERED = [
    Row("create-8", f"Create, write and close small files in {CREATORS} folders at once", parallel, shown=METADATA),
    Row("unlink", f"Remove {FILES} files that another node has created", unlink, shown=METADATA),
]
