# SPDX-License-Identifier: GPL-2.0-or-later
"""What both resource agents need of the OCF resource agent API, version 1.0."""
import os
import sys
from collections.abc import Callable, Mapping

from .programs import HaError

SUCCESS, ERR_GENERIC, ERR_ARGS, ERR_UNIMPLEMENTED, ERR_PERM, ERR_INSTALLED, ERR_CONFIGURED, NOT_RUNNING = range(8)


def parameter(name: str) -> str:
    return os.environ.get(f"OCF_RESKEY_{name}", "")


def fail(status: int, reason: object) -> int:
    """Pacemaker shows this line with the failed action."""
    print(f"{os.environ.get('OCF_EXIT_REASON_PREFIX', 'ocf-exit-reason:')}{reason}", file=sys.stderr)
    return status


def descriptions(short: str, long: str) -> str:
    return f'<longdesc lang="en">{long}</longdesc>\n<shortdesc lang="en">{short}</shortdesc>\n'


def meta_data(name: str, about: str, parameters: str, operations: Mapping[str, Mapping[str, str]]) -> str:
    """about: from descriptions(); operations: the timeout, and perhaps the interval, of each action."""
    actions = [*operations.items(), ("validate-all", {"timeout": "20s"}), ("meta-data", {"timeout": "20s"})]
    lines = "".join(f'<action name="{action}"' + "".join(f' {key}="{value}"' for key, value in times.items()) + "/>\n"
                    for action, times in actions)
    return (f'<?xml version="1.0"?>\n<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">\n<resource-agent name="{name}">\n'
            f"<version>1.0</version>\n{about}<parameters>\n{parameters}</parameters>\n<actions>\n{lines}</actions>\n"
            "</resource-agent>")


def dispatch(words: list[str], meta: str, actions: Mapping[str, Callable[[], int]], validate: Callable[[], int]) -> int:
    """Runs the action that the command line names, and returns the exit status."""
    usage = f"usage: {os.path.basename(sys.argv[0])} {'|'.join(actions)}|validate-all|meta-data"
    if words in (["meta-data"], ["usage"], ["help"], ["--help"]):
        print(meta if words == ["meta-data"] else usage)
        return SUCCESS
    if len(words) != 1 or words[0] not in (*actions, "validate-all"):
        print(usage, file=sys.stderr)
        return ERR_UNIMPLEMENTED if len(words) == 1 else ERR_ARGS
    if os.geteuid():
        return fail(ERR_PERM, "only root can run this agent")
    status = SUCCESS if words[0] == "stop" else validate()  # A failed stop would fence the node.
    try:
        return status if status or words[0] == "validate-all" else actions[words[0]]()
    except (HaError, OSError) as error:
        return fail(ERR_GENERIC, error)
