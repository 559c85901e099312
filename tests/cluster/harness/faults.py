# SPDX-License-Identifier: GPL-2.0-or-later
"""Faults that leave a node alive: of corosync, of the networks, and of the LUN's speed.

Nodes are given by name or number. A fault that lasts is recorded in the state directory, so that another process can
end it. end() ends them and repairs nothing else. Cluster.heal() also starts corosync, and any node that has failed.
"""
import contextlib
import os
import signal
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from . import corosync, fabric, procs
from .errors import HarnessError, WaitTimeout
from .instance import MARK
from .shell import run, spawn_detached
from .wait import wait_until

if TYPE_CHECKING:
    from .cluster import Cluster

Which = str | int
# A login, a command and a write of one sector fit into such a frame, and a block of 4 KiB does not. So a port that
# drops larger ones behaves like a port without jumbo frames in a network that uses them.
SMALL_FRAME = 1000
_TABLE = "bridge csv-faults"
_FLAP = 'while ip link set "$0" down; sleep "$1"; ip link set "$0" up; do sleep "$2"; done'


def _folder(cluster: "Cluster") -> Path:
    return cluster.state / "faults"


def _record(cluster: "Cluster", name: str) -> Path:
    _folder(cluster).mkdir(exist_ok=True)
    path = _folder(cluster) / name
    path.touch()
    return path


def _in_fabric(cluster: "Cluster") -> list[str]:
    return ["nsenter", f"--net={fabric.netns_path(cluster.instance.netns(fabric.FABRIC))}"]


def _port(cluster: "Cluster", which: Which, net: str = "clus") -> str:
    return fabric.port(cluster.node(which).name, net)


# -- corosync -------------------------------------------------------------

def stop_corosync(cluster: "Cluster", which: Which) -> None:
    """Stops corosync as systemd does: with the command of its unit, or by a signal if that has not helped in 90 s."""
    node = cluster.node(which)
    if node.pid_of("corosync"):
        node.run(["corosync-cfgtool", "-H", "--force"])
        with contextlib.suppress(WaitTimeout):  # the command travels through the ring, which may be unable to form
            cluster.wait_until(f"corosync of {node.name} to end", lambda: not node.pid_of("corosync"), 90)
        node.signal({node.pid_of("corosync")} - {None}, signal.SIGKILL)
        cluster.wait_until(f"corosync of {node.name} to be killed", lambda: not node.pid_of("corosync"), 10)


def start_corosync(cluster: "Cluster", which: Which) -> None:
    """Starts corosync and waits until it answers. Like systemd, this does not wait for the other nodes."""
    node = cluster.node(which)
    corosync.begin_start(cluster, node.number)
    wait_until(f"corosync of {node.name} to answer", lambda: corosync.membership(node), cluster.start_s,
               every=corosync.POLL_S, dead=node.dead_reason("corosync"))


def restart_corosync(cluster: "Cluster", which: Which) -> None:
    stop_corosync(cluster, which)
    start_corosync(cluster, which)


# -- links ----------------------------------------------------------------

def _set_port(cluster: "Cluster", which: Which, up: bool) -> None:
    """A node without power has no port, and it may lose power at any moment."""
    port = _port(cluster, which)
    try:
        fabric.batch(cluster.instance.netns(fabric.FABRIC), [f"link set {port} {'up' if up else 'down'}"])
    except HarnessError:
        if port in fabric.links(cluster.instance):
            raise


def reboot_switch(cluster: "Cluster", order: Sequence[Which] = (), down_s: float = 15, gap_s: float = 5) -> None:
    """All ports of the cluster network go down. After down_s they return in this order, gap_s apart.

    The default order is from the last node to the first. This returns when the last port is up.
    """
    order = order or [node.name for node in reversed(cluster.nodes)]
    for node in cluster.nodes:
        _set_port(cluster, node.name, False)
    for place, which in enumerate(order):
        time.sleep(gap_s if place else down_s)
        _set_port(cluster, which, True)


def flap_link(cluster: "Cluster", which: Which, down_s: float = 6, up_s: float = 4) -> None:
    """A node's cluster link goes down and up, until end()."""
    port = _port(cluster, which)
    spawn_detached([*_in_fabric(cluster), "sh", "-c", _FLAP, port, down_s, up_s], _record(cluster, f"{port}.flap"),
                   cluster.state / "flap.log", os.environ | {MARK: cluster.instance.mark("flap")})


def _drop(cluster: "Cluster", *matches: str) -> None:
    """The switches drop the frames that these nftables expressions match."""
    _record(cluster, "drops")
    rules = "".join(f"{match} drop\n" for match in matches)
    run([*_in_fabric(cluster), "nft", "-f", "-"],
        input=f"table {_TABLE} {{ chain drops {{ type filter hook forward priority 0;\n{rules}}}\n}}\n")


def lose_frames(cluster: "Cluster", which: Which, percent: int = 20) -> None:
    """A node's cluster link loses this share of the frames in each direction."""
    _drop(cluster, *(f'{side} "{_port(cluster, which)}" numgen random mod 100 < {percent}'
                     for side in ("iifname", "oifname")))


def mute(cluster: "Cluster", which: Which) -> None:
    """A one-way cut: the node hears the cluster network, but nobody hears the node."""
    _drop(cluster, f'iifname "{_port(cluster, which)}"')


def deafen(cluster: "Cluster", which: Which) -> None:
    """The other one-way cut: everybody hears the node, but it hears nobody."""
    _drop(cluster, f'oifname "{_port(cluster, which)}"')


def separate(cluster: "Cluster", one: Which, other: Which) -> None:
    """A partial partition: two nodes cannot reach each other on the cluster network, but both reach the rest."""
    ports = _port(cluster, one), _port(cluster, other)
    if ports[0] == ports[1]:
        raise HarnessError(f"a node cannot be separated from itself; name two nodes, not {one} twice")
    _drop(cluster, *(f'iifname "{source}" oifname "{to}"' for source, to in (ports, ports[::-1])))


def drop_large_frames(cluster: "Cluster", which: Which, received: bool = False, network: str = "stor") -> None:
    """A node's port drops the large frames that it sends, so writes hang. With `received`, reads hang."""
    side = "oifname" if received else "iifname"
    _drop(cluster, f'{side} "{_port(cluster, which, network)}" meta length > {SMALL_FRAME}')


# -- the LUN --------------------------------------------------------------

def slow_lun(cluster: "Cluster", delay_s: float = 2) -> None:
    """Each read, write and flush of the backing store takes this much longer. The target answers all else at once."""
    _record(cluster, "slow")
    cluster.target.set_delay(delay_s)


def end(cluster: "Cluster") -> None:
    """Ends flapping, dropped frames and the LUN's delay. It costs almost nothing if there are none."""
    for record in sorted(_folder(cluster).glob("*")):
        if record.name == "drops":
            run([*_in_fabric(cluster), "nft", f"add table {_TABLE}; delete table {_TABLE}"])
        elif record.name == "slow":
            cluster.target.set_delay(0)
        elif record.suffix == ".flap":
            procs.kill_all(lambda: procs.with_mark(cluster.instance.mark("flap")), "the flapping links")
            _set_port(cluster, record.stem.partition("-")[0], True)
        record.unlink()
