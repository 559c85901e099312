# SPDX-License-Identifier: GPL-2.0-or-later
"""ocf:csvfs:node runs on every node, and sets two node attributes for each volume that is mounted there.

A VM's location rules read them, so Pacemaker starts the VM only where it can run, and prefers nodes with their own path
to the LUN. The agent itself never fails because of a volume.
"""
import json
import os
from pathlib import Path

from . import guest, ocf, programs

ATTRIBUTE_PREFIX, SCORE_PREFIX = "csvfs-volume-", "csvfs-path-"
READY, DRAINED, UNAVAILABLE = "ready", "drained", "unavailable"
OWN_PATH_SCORE, SCORES = 400, {"redirected": 200, "paused": 0}  # by the volume's state
PUBLISHED = guest.HA_DIR / "attributes"  # the directory of each volume that has attributes, by its UUID
STARTED = guest.HA_DIR / "started"       # exists while the resource is started
DRAIN_MARK = Path(os.environ.get("CSV_STATE_DIR") or "/var/lib/csvfs") / "drained"

OPERATIONS = {"start": {"timeout": "60s"}, "stop": {"timeout": "60s"}, "monitor": {"timeout": "60s", "interval": "5s"}}
META_DATA = ocf.meta_data("node", ocf.descriptions(
    "The csvfs volumes of a node", f"Sets the node attribute {ATTRIBUTE_PREFIX}UUID to {READY}, {DRAINED} or"
    f" {UNAVAILABLE} for each csvfs volume of the node, and {SCORE_PREFIX}UUID to a score for its path to the LUN."
    " Run it as a clone."), "", OPERATIONS)


def value_of(volume: programs.Json) -> str:
    """A volume that pauses or recovers stays ready. Pacemaker would stop a VM that it cannot place anywhere."""
    if programs.is_out(volume) or volume["state"] == "down":
        return UNAVAILABLE
    return DRAINED if DRAIN_MARK.exists() else READY


def update(attribute: str, value: object) -> None:
    programs.run(["attrd_updater", "--name", attribute, *(["--delete"] if value is None else ["--update", str(value)])])


def read_published() -> dict[str, str]:
    try:
        return dict(json.loads(guest.read(PUBLISHED)))
    except ValueError:
        return {}


def publish() -> None:
    """While csvlockd or csvfs restarts, the status lacks a volume that is still mounted. That counts as a pause."""
    # A fenced mount may stand beside a new one.
    listed = {volume["uuid"]: volume for volume in sorted(programs.volumes(), key=programs.is_out, reverse=True)}
    directories = {uuid: volume["mount"] for uuid, volume in listed.items()}
    unlisted = {directory for _, _, directory in guest.csvfs_mounts()} - set(directories.values())
    for uuid, directory in read_published().items():
        if uuid in listed:
            continue
        update(SCORE_PREFIX + uuid, None)
        if directory in unlisted:
            directories[uuid] = directory
        else:
            update(ATTRIBUTE_PREFIX + uuid, None)
    guest.replace(PUBLISHED, json.dumps(directories))
    for uuid, volume in listed.items():
        update(SCORE_PREFIX + uuid, SCORES.get(volume["state"], OWN_PATH_SCORE))
        update(ATTRIBUTE_PREFIX + uuid, value_of(volume))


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
    Pacemaker plan anew. If it then chose another destination for a libvirt domain, it would reboot the guest.
    """
    STARTED.unlink(missing_ok=True)
    return ocf.SUCCESS


def main(words: list[str]) -> int:
    return ocf.dispatch(words, META_DATA, {"start": start, "stop": stop, "monitor": monitor}, lambda: ocf.SUCCESS)
