# SPDX-License-Identifier: GPL-2.0-or-later
"""dm-multipath on a machine, with multipathd and the settings of docs/DISKS.md."""
import re
from typing import Any

from harness.node import Node
from harness.target import PORT, SECOND_PORT
from harness.wait import wait_until

from .iscsi import DISK_S
from .lab import Lab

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
# The portal of the path that has a write in flight for several looks in a row, if there is one.
_WRITING_PORT = """
for session in /sys/class/iscsi_session/session*; do
    for look in 1 2 3 4 5; do
        read -r reads writes <"$(echo "$session"/device/target*/*:1/block/sd*/inflight)"
        [ "${writes:-0}" != 0 ] || continue 2
        sleep 0.1
    done
    exec cat "$session"/device/connection*/iscsi_connection/*/persistent_port
done
"""
_CUT_PATH = """
table %(family)s csv-paths {
    chain in { type filter hook prerouting priority 0; ip saddr %(node)s tcp dport %(port)s drop; }
    chain out { type filter hook postrouting priority 0; ip daddr %(node)s tcp sport %(port)s drop; }
}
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


class MultipathLab(Lab):
    """Each machine reaches each LUN through two portals. LIO has no TAS unless `tas` is set, like SCST."""

    def __init__(self, *args: Any, tas: bool = False, **options: Any) -> None:
        super().__init__(*args, **options)
        self.target.tas &= tas

    def disk(self, number: int = 1) -> str:
        return disk(number)

    def build(self) -> None:
        super().build()
        self.target.add_portal()

    def attach_disks(self, node: Node) -> None:
        """The portal that Target.cut_second() cuts is the first path of n2, and the second of the others."""
        ports = (PORT, SECOND_PORT) if node.number % 2 else (SECOND_PORT, PORT)
        start(node, self.instance.iqn, [f"{self.target.portal[0]}:{port}" for port in ports], self.target.luns)

    def wait_paths(self, nodes: list[Node]) -> None:
        for node in nodes:
            self.wait_until(f"multipathd to reinstate the paths of {node.name}",
                            lambda: active_paths(node) == 2 * self.target.luns, DISK_S, every=1)

    @property
    def family(self) -> str:
        """Of the nftables in the target's box."""
        return self.target.second_portal_table.split()[0]

    def cut_writing_path(self, node: Node, reset: bool) -> None:
        """Without `reset`, the node notices only by its pings."""
        for port in node.run(["sh", "-c", _WRITING_PORT]).stdout.split():
            rules = _CUT_PATH % {"family": self.family, "node": node.address("stor"), "port": port}
            self.target.run(["nft", "-f", "-"], input=rules)
            if reset:
                node.run(["ss", "--kill", "dport", "=", f":{port}"], check=False)

    def heal_paths(self) -> None:
        self.target.heal_second()
        self.target.run(["nft", "delete", "table", self.family, "csv-paths"], check=False)
