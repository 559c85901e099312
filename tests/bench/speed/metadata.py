# SPDX-License-Identifier: GPL-2.0-or-later
"""The rows for stat, `ls -l` and POSIX locks."""
import fcntl
import os
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from .candidates import BUILDS, RELEASE, THIS, Candidate, run
from .loads import Work, measure, repeat
from .rows import METADATA, Row, Stage, scratch
from .runner import Case, Sample

FILES = 300


def elsewhere(candidate: Candidate, path: Path) -> Path:
    assert candidate.elsewhere
    return candidate.elsewhere / path.relative_to(candidate.path)


def versus(candidate: Candidate) -> list[str]:
    return [RELEASE] if candidate.name == THIS else []


def stat(stage: Stage) -> Iterator[Case]:
    def load(file: Path) -> Work:
        def look(_: int) -> None:
            os.stat(file)

        return repeat(look, stage.seconds)

    for each in stage.having(*BUILDS):
        file = stage.folder(each) / "file"
        file.touch()
        yield Case(each.name, "", partial(measure, each, partial(load, file)), versus(each))


def listing(stage: Stage) -> Iterator[Case]:
    def load(folder: Path) -> Work:
        start = time.monotonic()
        run("ls", "-l", folder)
        return Work(FILES, FILES / (time.monotonic() - start), 0)

    def sample(candidate: Candidate) -> Sample:
        with scratch(candidate) as folder:
            for number in range(FILES):
                (folder / f"f{number}").touch()
            return measure(candidate, partial(load, elsewhere(candidate, folder)))

    for each in stage.having(*BUILDS):
        yield Case(each.name, "", partial(sample, each), versus(each))


def lock_and_unlock(seconds: float, path: Path) -> Work:
    def pair(_: int) -> None:
        fcntl.lockf(file, fcntl.LOCK_EX)
        fcntl.lockf(file, fcntl.LOCK_UN)

    with open(path, "wb") as file:
        return repeat(pair, seconds)


def locks(contended: bool, stage: Stage) -> Iterator[Case]:
    """The rate is that of the slower node."""
    def load(paths: Sequence[Path]) -> Work:
        with ThreadPoolExecutor(len(paths)) as pool:
            done = list(pool.map(partial(lock_and_unlock, stage.seconds), paths))
        return Work(sum(work.count for work in done), min(work.rate for work in done), sum(work.cpu for work in done))

    for each in stage.having(*BUILDS):
        file = stage.folder(each) / "file"
        file.touch()
        paths = [file, elsewhere(each, file)] if contended else [file]
        yield Case(each.name, "", partial(measure, each, partial(load, paths)), versus(each))


CLUSTERED = [
    Row("stat", "Stat a file again", stat, shown=METADATA),
    Row("list", f"ls -l of {FILES} new files on another node", listing, shown=METADATA),
    Row("lock", "POSIX lock and unlock", partial(locks, False), shown=METADATA),
    Row("lock-both", "POSIX lock and unlock, two nodes contend", partial(locks, True), shown=METADATA),
]
