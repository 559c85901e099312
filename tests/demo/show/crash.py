# SPDX-License-Identifier: GPL-2.0-or-later
"""The csvfs of the VM's node is killed while the guest keeps writing."""
import time
from typing import Any

from commands import volume
from daemons import crash, pid_of
from harness import csvfs

from .cable import longest_gap
from .stage import Stage
from .timeline import require


def kill(stage: Stage, name: str) -> dict[str, Any]:
    node = stage.cluster.node(name)
    incarnation, old = volume(node)["incarnation"], pid_of(node, "csvfs")
    killed = time.monotonic_ns()
    new = crash(node)
    pause_ms = longest_gap(stage, killed)
    csvfs.wait_online(node)
    require(volume(node)["incarnation"] == incarnation, f"{name} has mounted the volume again")
    stage.timeline.say(f"process {new} has taken over the mount from {old}; the guest paused for {pause_ms:.0f} ms")
    return {"pause_ms": pause_ms}
