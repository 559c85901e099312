# SPDX-License-Identifier: GPL-2.0-or-later
"""The storage cable of the VM's node is pulled and plugged in again, while the guest keeps writing."""
import time
from typing import Any

import redirect
from commands import volume
from harness import csvfs

from .stage import Stage
from .timeline import require

AROUND_RECORDS = 50


def longest_gap(stage: Stage, since_ns: int) -> float:
    """Waits for more records. Returns the guest's longest pause since then, in ms."""
    stage.log.wait_records(AROUND_RECORDS, 60)
    return float(stage.log.gap_around(since_ns, time.monotonic_ns()))


def pull(stage: Stage, name: str) -> dict[str, Any]:
    node = stage.cluster.node(name)
    incarnation = volume(node)["incarnation"]
    pulled = time.monotonic_ns()
    stage.cluster.lun_cut(name)
    relay = redirect.wait_redirected(stage.cluster, node)
    pause_ms = longest_gap(stage, pulled)
    stage.timeline.say(f"{name} is redirected through {relay.name}; the guest paused for {pause_ms / 1000:.1f} s")
    plugged = time.monotonic_ns()
    stage.cluster.lun_heal(name)
    csvfs.wait_online(node)
    return_ms = longest_gap(stage, plugged)
    require(volume(node)["incarnation"] == incarnation, f"{name} has mounted the volume again")
    stage.timeline.say(f"the cable is back and {name} uses it again; the guest paused for {return_ms:.0f} ms")
    return {"through": relay.name, "pause_ms": pause_ms, "return_ms": return_ms}
