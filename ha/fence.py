# SPDX-License-Identifier: GPL-2.0-or-later
"""fence_csvfs, Pacemaker's fence agent. It follows ClusterLabs' FenceAgentAPI.

"off" asks csvlockd, as csvadm node fence and dlm_controld's agent do. All of them wait for the same recovery, so they
can ask at the same time. csvlockd answers when, with quorum, no volume has a slot of the node that is not fenced and
replayed (A1). "on" has nothing to do: a node comes back by mounting again, which gives it a new incarnation.
"""
import argparse
import re
import sys
import time

from . import programs
from .programs import HaError

TIMEOUT_S = 50  # Pacemaker's stonith-timeout is 60 s by default.
OFF = 2         # the exit status of "status"
POLL_S = 0.05
MOUNT_IT = "if only that node had a volume mounted, mount it on another"

META_DATA = f"""<?xml version="1.0"?>
<resource-agent name="fence_csvfs" shortdesc="Fence agent for csvfs volumes">
<longdesc>fence_csvfs makes the LUNs of all csvfs volumes refuse a node's writes, and waits until its journals are \
replayed. It does not power the node off, so it protects only what is stored on these volumes.</longdesc>
<parameters>
<parameter name="action" unique="0" required="1">
<getopt mixed="-o, --action=[action]"/><content type="string" default="off"/>
<shortdesc lang="en">The fencing action</shortdesc>
</parameter>
<parameter name="plug" unique="0" required="0">
<getopt mixed="-n, --plug=[node]"/><content type="string"/>
<shortdesc lang="en">The node's name in corosync.conf</shortdesc>
</parameter>
<parameter name="timeout" unique="0" required="0">
<getopt mixed="--timeout=[seconds]"/><content type="integer" default="{TIMEOUT_S}"/>
<shortdesc lang="en">Seconds to wait for the fence and the replay</shortdesc>
</parameter>
</parameters>
<actions>
<action name="off"/><action name="on" automatic="0"/><action name="status"/><action name="list"/>
<action name="monitor"/><action name="metadata"/><action name="validate-all"/>
</actions>
</resource-agent>"""


def read_options(words: list[str]) -> dict[str, str]:
    """From the command line, or without one from lines NAME=VALUE on standard input. Unknown names are ignored."""
    parser = argparse.ArgumentParser(prog="fence_csvfs", description="Locks a node out of all csvfs volumes.")
    parser.add_argument("-o", "--action", help="off (default), on, status, list, monitor, metadata or validate-all")
    parser.add_argument("-n", "--plug", metavar="NODE", help="the node's name")
    parser.add_argument("--timeout", metavar="SECONDS", help=f"how long off waits (default {TIMEOUT_S})")
    if words:
        try:
            return {key: value for key, value in vars(parser.parse_args(words)).items() if value is not None}
        except SystemExit as end:
            sys.exit(1 if end.code else 0)  # argparse's 2 would mean that the node is off
    pairs = (line.strip().partition("=") for line in sys.stdin)
    return {key: value for key, _, value in pairs}


def has_volume() -> bool:
    """A csvlockd that has just started knows of no volume until one is mounted, and would confirm any fence."""
    return any(not programs.is_out(volume) and volume["state"] != "down" for volume in programs.volumes())


def list_nodes() -> int:
    """Pacemaker uses the agent only for the nodes in this list, so a node without volumes leaves the job to others."""
    if has_volume():
        listing = programs.run(["corosync-cmapctl", "-b", "nodelist.node"]).stdout
        for name in re.findall(r"^nodelist\.node\.\d+\.name \(str\) = (.+)$", listing, re.M):
            print(name)
    return 0


def query(*words: str, timeout: float = 10) -> programs.Json:
    answer = programs.ask(*words, timeout=timeout)
    if not answer or "error" in answer:
        raise HaError("nocluster", answer.get("error", {}).get("message", "csvlockd does not answer"))
    return answer


def find_node(node: str) -> programs.Json:
    """The list also reads the LUNs' keys, which takes a while if a path is down."""
    nodes: list[programs.Json] = query("node", "list", timeout=programs.TIMEOUT_S)["nodes"]
    for each in nodes:
        if each["name"] == node:
            return each
    raise HaError("noent", f"no node of the cluster is named {node!a}", "see csvadm node list")


def wait_until_safe(node: str, deadline: float) -> None:
    """A csvlockd of release 644b06f remembers a fence request, also a failed one, and repeats it when the cluster
    merges. A request from the losing side of a split would then put the winner out. csvlockd recovers a node that has
    left without being asked, so the request waits until that has succeeded.
    """
    while (found := find_node(node))["state"] != "member" and found["slot"] is not None:
        if time.monotonic() >= deadline:
            raise HaError("timeout", f"the volumes of {node} have not been recovered",
                          f"see csvadm status; {MOUNT_IT}")
        time.sleep(POLL_S)


def turn_off(node: str, seconds: int) -> int:
    deadline = time.monotonic() + seconds
    if not has_volume():
        raise HaError("unreach", f"this node cannot fence {node}, because it has no working csvfs volume",
                      "mount the volumes, or run csvadm node rejoin")
    wait_until_safe(node, deadline)
    left = max(1, round(deadline - time.monotonic()))
    done = programs.run(["csvadm", "--timeout", str(left), "node", "fence", "--yes", "--", node], timeout=left + 5)
    if done.returncode:
        raise HaError("io", programs.complaint(done), MOUNT_IT if done.returncode == 6 else "")
    return 0


def status_of(node: str) -> int:
    """A node is off while it has no slot on any volume."""
    is_off = find_node(node)["slot"] is None
    print(f"Status: {'OFF' if is_off else 'ON'}")
    return OFF if is_off else 0


def act(options: dict[str, str]) -> int:
    action, seconds = options.get("action", "off"), options.get("timeout", str(TIMEOUT_S))
    node = options.get("plug") or options.get("port") or options.get("nodename") or ""
    if not re.fullmatch(r"[0-9]{1,4}", seconds) or not 1 <= int(seconds) <= 3600:
        raise HaError("usage", f"the timeout {seconds!a} is not a number of seconds from 1 to 3600")
    if action in ("off", "on", "status") and not node:
        raise HaError("usage", f"the action {action} needs a node", "give its name with --plug")
    if action == "off":
        return turn_off(node, int(seconds))
    if action == "status":
        return status_of(node)
    if action == "list":
        return list_nodes()
    if action == "metadata":
        print(META_DATA)
    elif action == "monitor":
        query("status")
    elif action not in ("on", "validate-all"):
        raise HaError("usage", f"the action {action!a} is not supported", "use off, because this agent cannot reboot")
    return 0


def main(words: list[str]) -> int:
    try:
        return act(read_options(words))
    except HaError as error:
        print(f"fence_csvfs: {error}", file=sys.stderr)
        return 1
