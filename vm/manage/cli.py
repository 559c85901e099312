# SPDX-License-Identifier: GPL-2.0-or-later
"""What csvadm asks. Each answer is one JSON object, with the key "error" if the command has failed.

MODULE REQUEST OPERAND       calls main() of that module, such as backup. REQUEST is JSON
domain NAME                  the files that a libvirt domain writes
freeze MANAGER NAME SOCKET   see agent.py
"""
import ctypes
import importlib
import json
import os
import signal
from pathlib import Path

from hyperv.cli import printable
from launch.errors import LaunchError
from launch.node import Node

from .context import ENDING, Context, Failure, Json, as_failure

PR_SET_PDEATHSIG = 1  # prctl(2)


def attempt(context: Context, verb: str, operand: str) -> Json:
    try:
        result: Json = importlib.import_module(f".{verb}", __package__).main(context, operand)
        return result
    except ModuleNotFoundError as error:
        raise Failure("io", f"Python's module {error.name} is missing", "install the package python3-libnbd") from error
    except (LaunchError, OSError) as error:
        raise as_failure(error) from error
    finally:
        context.interruptible = False
        context.end_progress()


def main(words: list[str], programs: Path) -> int:
    os.umask(0o077)
    node = Node.from_environment(os.environ, programs)
    if words[0] == "freeze":
        from . import agent
        agent.main(words[1], words[2], Path(words[3]))
        return 0
    context = Context(node, {} if words[0] == "domain" else json.loads(words[1]))
    try:
        for number in ENDING:
            if number == signal.SIGTERM or signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, context.on_signal)
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)  # If csvadm is killed, the work is undone too.
        answer = attempt(context, "domains" if words[0] == "domain" else words[0], words[-1])
    except Failure as failure:
        answer = {"error": {"code": failure.code, "message": str(failure), "hint": failure.hint}}
    print(json.dumps(printable({**answer, "warnings": context.warnings})))
    return 0
