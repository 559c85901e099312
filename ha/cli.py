# SPDX-License-Identifier: GPL-2.0-or-later
"""The command line of csv-ha, which only csvadm uses. It prints one JSON object: the result, or {"error": {...}}."""
import json
import signal
import sys
from collections.abc import Callable

from . import commands, doctor
from .programs import HaError, Json

# The function and the number of its arguments.
VERBS: dict[str, tuple[Callable[..., Json], int]] = {
    "setup": (commands.setup, 0), "enable": (commands.enable, 3), "disable": (commands.disable, 1),
    "list": (commands.list_vms, 0), "prepare": (commands.prepare, 3), "running": (commands.running, 2),
    "stopped": (commands.stopped, 2), "publish": (commands.publish, 0), "doctor": (doctor.examine, 0),
}


def main(words: list[str]) -> int:
    if not words or words[0] not in VERBS or len(words) - 1 != VERBS[words[0]][1]:
        print("csv-ha is a helper of csvadm. See csvadm vm ha --help.", file=sys.stderr)
        return 0 if words == ["--help"] else 2
    # What csvadm has done must reach Pacemaker, also after Ctrl-C.
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN if words[0] in ("running", "stopped") else signal.SIG_DFL)
    try:
        print(json.dumps(VERBS[words[0]][0](*words[1:])))
    except (HaError, OSError) as cause:
        error = cause if isinstance(cause, HaError) else HaError("io", str(cause))
        print(json.dumps({"error": {"code": error.code, "message": error.text, "hint": error.hint}}))
        return 1
    return 0
