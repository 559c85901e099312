# SPDX-License-Identifier: GPL-2.0-or-later
"""dm-multipath on a machine, with multipathd and the settings of docs/DISKS.md."""
import re

from harness.node import Node
from harness.wait import wait_until

from .iscsi import DISK_S

# multipath-tools has its own no_path_retry for LIO and many arrays, which takes precedence over the section `defaults`.
CONF = """defaults {
    find_multipaths no
    user_friendly_names yes
}
overrides {
    no_path_retry fail
    recheck_wwid yes
}
"""

# multipathd takes a disk's identity from udev's database. The lab has no udev, so the script writes those entries.
_LOG_IN = """
set -e
modprobe -a dm_multipath dm_service_time scsi_dh_alua
conf=$0 target=$1 luns=$2
shift 2
printf %s "$conf" >/etc/multipath.conf
for portal in "$@"; do
    iscsiadm -m node -T "$target" -p "$portal" -o new
    iscsiadm -m node -T "$target" -p "$portal" -o update -n node.session.timeo.replacement_timeout -v 30
    iscsiadm -m node -T "$target" -p "$portal" --login
done
mkdir -p /run/udev/data /etc/multipath
for lun in $(seq "$luns"); do
    for session in /sys/class/iscsi_session/session*; do
        until disk=$(echo "$session"/device/target*/*:"$lun"/block/sd*) && [ -b "/dev/${disk##*/}" ]; do sleep 0.1; done
        wwid=$(sed 's/^naa[.]/3/' "$disk/device/wwid")
        printf 'I:1\\nE:ID_SERIAL=%s\\nE:ID_WWN=%s\\n' "$wwid" "$wwid" >"/run/udev/data/b$(cat "$disk/dev")"
    done
    echo "lun$lun $wwid" >>/etc/multipath/bindings
done
"""


def disk(number: int) -> str:
    """The path of a LUN's multipath device."""
    return f"/dev/mapper/lun{number}"


def active_paths(node: Node) -> int:
    """How many paths the kernel uses, of all LUNs together."""
    return len(re.findall(r"\d+:\d+ A ", node.run(["dmsetup", "status", "--target", "multipath"]).stdout))


def start(node: Node, iqn: str, portals: list[str], luns: int) -> None:
    """Logs in at each portal, and waits until multipathd has made the devices. iscsid must run."""
    node.run(["sh", "-c", _LOG_IN, CONF, iqn, luns, *portals])
    node.spawn("multipathd", ["multipathd", "-d"])
    wait_until(f"the multipath devices of {node.name}", lambda: active_paths(node) == luns * len(portals), DISK_S,
               every=0.5, dead=node.dead_reason("multipathd"))
    node.run(["dmsetup", "mknodes"])
