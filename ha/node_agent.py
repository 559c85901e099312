# SPDX-License-Identifier: GPL-2.0-or-later
"""ocf:csvfs:node runs on every node, and sets a node attribute for each volume that is mounted there.

A VM's location rule reads the attribute, so Pacemaker starts the VM only where it can run. The agent itself never fails
because of a volume.
"""
import os
from pathlib import Path

from . import guest, ocf, programs

ATTRIBUTE_PREFIX = "csvfs-volume-"
READY, DRAINED, UNAVAILABLE = "ready", "drained", "unavailable"
PUBLISHED = guest.HA_DIR / "attributes"  # their names
STARTED = guest.HA_DIR / "started"       # exists while the resource is started
DRAIN_MARK = Path(os.environ.get("CSV_STATE_DIR") or "/var/lib/csvfs") / "drained"

OPERATIONS = {"start": {"timeout": "60s"}, "stop": {"timeout": "60s"}, "monitor": {"timeout": "60s", "interval": "5s"}}
META_DATA = ocf.meta_data("node", ocf.descriptions(
    "The csvfs volumes of a node", f"Sets the node attribute {ATTRIBUTE_PREFIX}UUID to {READY}, {DRAINED} or"
    f" {UNAVAILABLE} for each csvfs volume of the node. Run it as a clone."), "", OPERATIONS)


def value_of(volume: programs.Json) -> str:
    """After a node's death the survivors' volumes are recovering, or briefly without quorum. They stay ready."""
    if programs.is_out(volume) or volume["state"] in ("down", "paused"):
        return UNAVAILABLE
    return DRAINED if DRAIN_MARK.exists() else READY


def publish() -> None:
    values: dict[str, str] = {}
    # A fenced mount may stand beside a new one.
    for volume in sorted(programs.volumes(), key=programs.is_out, reverse=True):
        values[ATTRIBUTE_PREFIX + volume["uuid"]] = value_of(volume)
    gone = set(guest.read(PUBLISHED).split()) - values.keys()
    guest.replace(PUBLISHED, "".join(f"{attribute}\n" for attribute in values))
    for attribute in gone:
        programs.run(["attrd_updater", "--name", attribute, "--delete"])
    for attribute, value in values.items():
        programs.run(["attrd_updater", "--name", attribute, "--update", value])


def start() -> int:
    publish()
    STARTED.touch()
    return ocf.SUCCESS


def monitor() -> int:
    if not STARTED.exists():
        return ocf.NOT_RUNNING
    publish()
    return ocf.SUCCESS


def stop() -> int:
    """The attributes stay. In a standby or a shutdown this runs while VMs migrate away, and a change would make
    Pacemaker plan anew. If it then chose another destination, it would reboot the guest.
    """
    STARTED.unlink(missing_ok=True)
    return ocf.SUCCESS


def main(words: list[str]) -> int:
    return ocf.dispatch(words, META_DATA, {"start": start, "stop": stop, "monitor": monitor}, lambda: ocf.SUCCESS)
