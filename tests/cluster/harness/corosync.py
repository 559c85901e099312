# SPDX-License-Identifier: GPL-2.0-or-later
"""corosync on a node: its configuration, its start, what it says of the membership."""
import os
import time

from .errors import HarnessError
from .instance import address
from .shell import run, tail
from .wait import Strict, wait_until

POLL_S = 0.25  # Each question makes corosync fill 12 MiB of new buffers.
QUIET_POLL_S = 2  # while its log, which has each change of the membership, does not grow
# corosync rounds its sleeps down to milliseconds and spins for the rest, which is a third of its idle processor time.
SLACK = ["sh", "-c", 'echo 1000000 2>/dev/null >/proc/self/timerslack_ns; exec "$@"', "sh"]

_TOTEM = """\
totem {{
    version: 2
    cluster_name: {cluster}
    transport: knet
    keyfile: {key}
{token}{options}{link}}}
"""
_TOKEN = """\
    token: {}
    # Without this each node beyond two adds 650 ms to the time in which a death is noticed.
    token_coefficient: 0
"""

# No real-time scheduling and no cgroup move: the test bed has no right to either.
_SYSTEM = """\
system {{
    state_dir: {state}
    sched_rr: no
    move_to_root_cgroup: no
    allow_knet_handle_fallback: yes
}}
logging {{
    to_stderr: no
    to_syslog: no
    to_logfile: yes
    logfile: {log}
    timestamp: hires
}}
"""


def make_key(path):
    """Write the key that all nodes share."""
    run(["corosync-keygen", "-k", path])


def config_text(cluster, number):
    """corosync.conf of node `number`; all differ only in their own paths."""
    node = cluster.node(number)
    token = "" if cluster.token_ms is None else _TOKEN.format(cluster.token_ms)
    text = _TOTEM.format(cluster=cluster.instance.name, key=cluster.key_file, token=token,
                         options=option_lines(cluster.totem_options), link=link_text(cluster.link_options))
    text += "nodelist {\n"
    for other in cluster.nodes:
        text += (f"    node {{\n        nodeid: {other.number}\n        name: {other.name}\n"
                 f"        ring0_addr: {address('clus', other.number)}\n    }}\n")
    return text + "}\n" + quorum_text(cluster) + _SYSTEM.format(state=node.dir / "corosync", log=log_file(node))


def quorum_text(cluster):
    """The quorum section of corosync.conf."""
    options = cluster.quorum_options
    if options is None:
        options = {"provider": "corosync_votequorum", "expected_votes": len(cluster.nodes)}
        if len(cluster.nodes) == 2:
            options["two_node"] = 1
    return option_lines({"quorum": options}, "")


def option_lines(options, indent="    "):
    """Options as corosync.conf has them, a line each; a dict is a section."""
    return "".join(f"{indent}{key} {{\n{option_lines(value, indent + '    ')}{indent}}}\n" if isinstance(value, dict)
                   else f"{indent}{key}: {value}\n" for key, value in options.items())


def link_text(options):
    """The section of corosync.conf for the one link; nothing if it has no options."""
    if not options:
        return ""
    return "    interface {\n" + option_lines({"linknumber": 0, **options}, " " * 8) + "    }\n"


def log_file(node):
    """Where a node's corosync logs."""
    return node.dir / "corosync.main.log"


def begin_start(cluster, number):
    """Start corosync on a node, unless it runs."""
    node = cluster.node(number)
    if node.pid_of("corosync"):
        return
    (node.dir / "corosync").mkdir(exist_ok=True)
    node.spawn("corosync", [*SLACK, "corosync", "-f", "-c", write_config(cluster, node)])


def write_config(cluster, node):
    """Write a node's corosync.conf; returns its path."""
    conf = node.dir / "corosync.conf"
    conf.write_text(config_text(cluster, node.number), encoding="utf-8")
    os.chmod(conf, 0o600)
    return conf


def reload(cluster, running):
    """Give the nodes that run the cluster's present node list, as an administrator does."""
    for node in running:
        write_config(cluster, node)
    running[0].run(["corosync-cfgtool", "-R"])


def membership(node):
    """What a node believes: {'quorate': bool, 'members': {ids}}, or None if it does not answer."""
    try:
        done = node.run(["corosync-quorumtool", "-s", "-p"], check=False, timeout=Strict(20) * node.slowness)
    except HarnessError:
        return None
    return parse_quorumtool(done.stdout)


def parse_quorumtool(text):
    """Parse `corosync-quorumtool -s -p`; None if it is no answer."""
    quorate, members, in_list = None, set(), False
    for line in text.splitlines():
        words = line.split()
        if line.startswith("Quorate:"):
            quorate = words[1] == "Yes"
        elif words[:1] == ["Nodeid"]:
            in_list = True
        elif in_list and words and words[0].isdigit():
            members.add(int(words[0]))
    return None if quorate is None else {"quorate": quorate, "members": members}


def wait_members(node, expected, seconds, quorate=None):
    """Wait until a node sees exactly these members (node ids).

    quorate  if given, also wait for this value
    Returns the membership; raises WaitTimeout with the end of the log.
    """
    expected, log = set(expected), log_file(node)
    asked_size, asked_at = None, 0

    def check():
        nonlocal asked_size, asked_at
        size = log.stat().st_size if log.exists() else None
        if size and size == asked_size and time.monotonic() < asked_at + QUIET_POLL_S:
            return None
        asked_size, asked_at = size, time.monotonic()
        seen = membership(node)
        ok = (seen and seen["members"] == expected
              and (quorate is None or seen["quorate"] == quorate))
        return seen if ok else None

    what = f"{node.name} to see members {sorted(expected)}"
    if quorate is not None:
        what += " with quorum" if quorate else " without quorum"
    gone = node.dead_reason("corosync")
    return wait_until(what, check, seconds, every=POLL_S,
                      dead=lambda: gone() and f"{gone()}{tail(log)}")
