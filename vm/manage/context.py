# SPDX-License-Identifier: GPL-2.0-or-later
"""What all commands share."""
import contextlib
import errno
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from launch.directory import with_real_names
from launch.errors import BUSY, INVALID, MISSING, LaunchError
from launch.node import Node

Json = dict[str, Any]
ENDING = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
LINE_S, BAR_S = 1.0, 0.2
OF_STATUS = {INVALID: "inval", BUSY: "busy", MISSING: "noent"}
NO_SPACE = (errno.ENOSPC, errno.EDQUOT)
OF_ERRNO = {errno.ENOENT: "noent", errno.EEXIST: "exist", errno.EBUSY: "busy", errno.ENOTDIR: "notdir",
            **dict.fromkeys(NO_SPACE, "nospc")}


class Failure(Exception):
    """code: the name of an error in include/csv/err.h, from which csvadm derives its exit code."""

    def __init__(self, code: str, message: str, hint: str = "") -> None:
        super().__init__(with_real_names(message))
        self.code, self.hint = code, hint

    def pass_interrupt(self) -> None:
        """For a handler that goes on after any other failure."""
        if self.code == "intr":
            raise self


def as_failure(error: Failure | LaunchError | OSError) -> Failure:
    if isinstance(error, LaunchError):
        return Failure(OF_STATUS.get(error.status, "io"), str(error))
    if isinstance(error, OSError):
        name = f"{error.filename}: " if error.filename else ""
        return Failure(OF_ERRNO.get(error.errno or 0, "io"), f"{name}{error.strerror or error}",
                       "free some space" if error.errno in NO_SPACE else "")
    return error


class Context:
    """request: the VM and the options, as tools/csvadm/vm/manage.c gives them."""

    def __init__(self, node: Node, request: Json) -> None:
        self.node, self.request = node, request
        self.warnings: list[str] = []
        self.interruptible = True
        self.shown_at = 0.0

    def on_signal(self, *_: object) -> None:
        if self.interruptible:
            self.interruptible = False
            raise Failure("intr", "the command was interrupted", "run it again")

    @contextlib.contextmanager
    def undoing(self) -> Iterator[None]:
        """For cleaning up after a failure, which must remain the command's error."""
        self.interruptible = False
        try:
            yield
        except (Failure, LaunchError, OSError) as error:
            self.warnings.append(with_real_names(f"the next run will clean up: {error}"))

    def original_of(self, volume: Path | None) -> Path | None:
        """If the volume is a copy of another that is mounted on this node (tools/csvadm/vm/copies.h)."""
        original = self.request["originals"].get(str(volume))
        return Path(original) if original else None

    def flags(self, *names: str) -> list[str]:
        return [f"--{name}" for name in names if self.request.get(name)]

    def csvadm(self, *words: str | Path, quiet: bool = False) -> Json:
        done = subprocess.run([self.node.csvadm, "--json", *words], stdin=subprocess.DEVNULL, capture_output=True,
                              check=False, start_new_session=True)
        try:
            result: Json = json.loads(done.stdout)
        except ValueError as error:
            raise Failure("io", f"csvadm {words[0]} has ended with status {done.returncode}") from error
        if "error" in result:
            raise Failure(result["error"]["code"], result["error"]["message"], result["error"]["hint"] or "")
        if not quiet:
            self.warnings += re.findall("warning: (.*)", with_real_names(os.fsdecode(done.stderr)))
        return result

    def progress(self, action: str, done: int, total: int) -> None:
        """The first and the last step are always shown."""
        lines, now = self.request.get("progress"), time.monotonic()
        if not (lines or sys.stderr.isatty()) or (0 < done < total and
                                                  now - self.shown_at < (LINE_S if lines else BAR_S)):
            return
        self.shown_at = now
        text = f"{action}: {done * 100 // total if total else 100}% of {total / 2**20:,.0f} MiB"
        with contextlib.suppress(OSError):  # The terminal may be gone.
            os.write(2, (f"{text}\n" if lines else f"\r{text}\x1b[K").encode())

    def end_progress(self) -> None:
        if self.shown_at and not self.request.get("progress"):
            with contextlib.suppress(OSError):
                os.write(2, b"\r\x1b[K")


def run(*words: str | Path, package: str = "qemu-utils") -> str:
    """The standard output of a program that must succeed."""
    try:
        done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, check=False,
                              start_new_session=True, env={**os.environ, "LC_ALL": "C.UTF-8"})
    except FileNotFoundError as error:
        raise Failure("io", f"{words[0]} is not installed", f"install the package {package}") from error
    if done.returncode:
        said = " ".join(os.fsdecode(done.stderr).split())
        is_full = said.endswith(tuple(map(os.strerror, NO_SPACE)))
        raise Failure("nospc" if is_full else "io", f"{words[0]}: {said.removeprefix(f'{words[0]}: ')[-200:]}",
                      "free some space" if is_full else "")
    return os.fsdecode(done.stdout)
