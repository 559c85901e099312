# SPDX-License-Identifier: GPL-2.0-or-later
"""Redirected I/O on the test bed and in the lab: turning it on, and waiting for its states."""
import contextlib
import re
from collections.abc import Iterator
from typing import Any

from commands import volume
from daemons import kill_program
from harness import csvfs

CONF = "/etc/csvfs/csvfs.conf"
WAIT_S = 60


def relay_port(node: Any) -> int | None:
    """The port at which the node's csvfs listens at its migration address."""
    listing = node.run(["ss", "-Hltnp", "src", node.address("mig")]).stdout
    found = re.search(r':(\d+) .*"csvfs"', listing)
    return int(found[1]) if found else None


def configure(cluster: Any, node: Any, text: str, relays: bool) -> None:
    """Replaces the node's csvfs.conf, and restarts csvlockd. relays: whether csvfs should then listen."""
    node.run(["sh", "-c", '[ -z "$1" ] && rm -f "$0" || printf %s "$1" >"$0"', CONF, text])
    if not node.pid_of("csvlockd"):
        return
    kill_program(node, "csvlockd")
    csvfs.begin_lockd(node)
    csvfs.wait_lockd(node)
    csvfs.wait_online(node)
    cluster.wait_until(f"the relay of {node.name} to {'start' if relays else 'stop'}",
                       lambda: bool(relay_port(node)) == relays, WAIT_S)


def address_lines(node: Any) -> str:
    return f"[migration]\naddress = {node.address('mig')}\n"


def forget_neighbours(cluster: Any) -> None:
    """A node that was powered off has new links, and the others would look for the old ones for half a minute."""
    for node in cluster.nodes:
        node.run(["ip", "neigh", "flush", "to", f"{node.address('mig')}/24"])


def give_addresses(cluster: Any) -> dict[str, str]:
    """Gives every node its migration address. Returns each node's previous csvfs.conf."""
    before = {node.name: node.run(["cat", CONF], check=False).stdout for node in cluster.nodes}
    forget_neighbours(cluster)
    for node in cluster.nodes:
        configure(cluster, node, before[node.name] + address_lines(node), True)
    return before


@contextlib.contextmanager
def addresses(cluster: Any) -> Iterator[None]:
    """The same for a while. The cluster is healed at the end."""
    before = give_addresses(cluster)
    try:
        yield
    finally:
        cluster.heal()
        for node in cluster.nodes:
            configure(cluster, node, before[node.name], False)


def wait_redirected(cluster: Any, node: Any, but: Any = None) -> Any:
    """Waits until the node's I/O is redirected, and not through `but`. Returns the relay's node."""
    def through() -> str | None:
        now = volume(node)
        assert now["state"] not in ("failed", "fenced"), now
        good = now["state"] == "redirected" and now["redirected_through"] != (but and but.name)
        return now["redirected_through"] if good else None

    return cluster.node(cluster.wait_until(f"{node.name} to be redirected", through, WAIT_S, every=0.2))


def queued(host, *selection):
    """The bytes that wait in the selected connections of a node or the target: (received, to be sent)."""
    rows = [line.split() for line in host.run(["ss", "-Htn", "state", "connected", *selection]).stdout.splitlines()]
    return sum(int(row[1]) for row in rows), sum(int(row[2]) for row in rows)
