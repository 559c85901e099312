# SPDX-License-Identifier: GPL-2.0-or-later
"""Asks csv-vm-parse, which alone decides what a VM's files are and who may use them (vm/resolve.h)."""
import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .errors import FAILED, LaunchError
from .files import Entry

Json = dict[str, Any]


class Resolver:
    """program: the path of csv-vm-parse; options: for each of its commands."""

    def __init__(self, program: str | Path, *options: str | Path) -> None:
        self.program, self.options = program, options

    def pin(self) -> None:
        """From now on this process runs the same program, even if another version of csvfs is installed."""
        self.program = f"/proc/{os.getpid()}/fd/{os.open(self.program, os.O_PATH)}"

    @contextlib.contextmanager
    def holding(self, *words: str | Path) -> Iterator[tuple[Json, int]]:
        """The answer, and the pid of a process that holds its files meanwhile. The caller must check the answer."""
        command = [self.program, "--hold", *self.options, *words]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
            assert child.stdout
            try:
                answer = json.loads(os.fsdecode(child.stdout.readline()))
            except ValueError as error:
                raise LaunchError(f"{self.program} failed", FAILED) from error
            except BaseException:
                child.kill()  # It may be waiting for the volume.
                raise
            yield answer, child.pid

    def ask(self, *words: str | Path) -> Json:
        """The answer, which may have an error."""
        with self.holding(*words) as (answer, _):
            return answer

    def allows(self, access: str, path: Path, root: Path, *ids: int) -> tuple[bool, str]:
        """Whether a user may read or write a file, and that user's name. ids: the uid, and perhaps one more gid."""
        answer = check(self.ask("allows", access, path, root, *map(str, ids)))
        return answer["allowed"], answer["user"]


def check(answer: Json) -> Json:
    """Raises the answer's error."""
    if answer["error"]:
        raise LaunchError(answer["error"]["message"], answer["error"]["exit"])
    return answer


def take(pid: int, held: Json) -> Entry:
    """The very file that the process has checked, with its directory."""
    path = Path(held["path"])
    directory = Entry(None, str(path.parent), f"/proc/{pid}/fd/{held['directory_fd']}")
    return Entry(directory, path.name, f"/proc/{pid}/fd/{held['fd']}")
