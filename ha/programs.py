# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs csvadm and Pacemaker's tools, always with a time limit and never through a shell."""
import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any

TIMEOUT_S = 30.0
Json = dict[str, Any]


class HaError(Exception):
    """code: an error of include/csv/err.h in lower case, which gives csvadm its exit code; hint: what to do."""

    def __init__(self, code: str, text: str, hint: str = "") -> None:
        super().__init__(f"{text}; {hint}" if hint else text)
        self.code, self.text, self.hint = code, text, hint


def start(words: Sequence[str], env: Mapping[str, str] | None = None) -> subprocess.Popen[str]:
    """CSV_HA=off keeps a csvadm that an agent runs from calling Pacemaker in turn."""
    try:
        return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                encoding="utf-8", errors="replace", env={**os.environ, "CSV_HA": "off", **(env or {})})
    except OSError as error:
        raise HaError("io", f"cannot run {words[0]}: {error.strerror}", "install it") from error


def run(words: Sequence[str], text: str = "", timeout: float = TIMEOUT_S,
        env: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    child = start(words, env)
    try:
        output, errors = child.communicate(text, timeout)
    except subprocess.TimeoutExpired:
        child.kill()  # It is not waited for, because it may be blocked on a volume.
        raise HaError("timeout", f"{words[0]} has not ended after {timeout:.0f} s") from None
    return subprocess.CompletedProcess(words, child.returncode, output, errors)


def complaint(done: subprocess.CompletedProcess[str]) -> str:
    """The program's errors as one line."""
    return " ".join(done.stderr.split()) or f"{done.args[0]} ended with status {done.returncode}"


def ask(*words: str, timeout: float = 10) -> Json:
    """The result of a csvadm command. It is empty, or has only "error", if the command has none."""
    try:
        answer: Json = json.loads(run(["csvadm", "--json", "--timeout", "5", *words], timeout=timeout).stdout)
    except (HaError, ValueError):
        return {}
    return answer


def running(manager: str, name: str) -> Json:
    """Whether the VM runs on this node, and its QEMU's pid (vm/running.h). A failure must not pass for a stopped VM."""
    done = run(["csv-vm-parse", "running", manager, name])
    if done.returncode:
        raise HaError("io", complaint(done))
    return dict(json.loads(done.stdout))


def volumes() -> list[Json]:
    """This node's cluster volumes. The list lacks those whose csvfs does not answer, and is empty without csvlockd."""
    return list(ask("status").get("volumes", []))


def is_out(volume: Json) -> bool:
    """Whether the mount has ended for good. In every other state its I/O works, or waits and may continue."""
    return volume["state"] in ("fenced", "failed")
