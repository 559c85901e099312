# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps of a run with MAINTENANCE=1: each package of a node is restarted and installed again while guests write.

n1 has a plain disk of open-iscsi and a domain of libvirt, n2 has dm-multipath, and on n3 csvfs logs in by itself.
"""
import itertools

import guide
from harness import wait_until
from harness.instance import ROOT
from vm import bootsector

from . import checks, guest, libvirt, steps
from .site import IQN, LUN, MOUNT, PATIENCE_S, PORTAL, SECOND_PORTAL, Host, Site

MULTIPATH_CONF = r"defaults {\n find_multipaths yes\n}\noverrides {\n no_path_retry fail\n}\n"
MORE_RECORDS = 3  # after each command; the first may have been written before it ended
LIMIT_GUEST = 'systemctl set-property --runtime "$(ps -o unit:99= -C qemu-system-x86)" CPUQuota=15%'


def guest_of(node: Host) -> str:
    return "domain" if node.name == "n1" else f"vm-{node.name}"


def blocks_before(site: Site, page: str, part: str, conditions: set[str]) -> list[guide.Block]:
    blocks = guide.blocks(ROOT / "docs" / page, [node.name for node in site.nodes], conditions)
    return list(itertools.takewhile(lambda block: part not in block.text, blocks))


def create_cluster(site: Site, lock: str) -> None:
    """Follow docs/INSTALL.md until the volume is formatted"""
    bootsector.rests = True
    steps.upload(site)
    steps.follow(site, blocks_before(site, "INSTALL.md", "csvadm volume add", {lock}))


def log_in(node: Host) -> str:
    """The administrator logs in without csvadm. Returns the LUN's name on this node."""
    if node.name == "n3":
        return LUN
    discover, target = f"iscsiadm -m discovery -t st -p {PORTAL}", f"iscsiadm -m node -T {IQN}"
    if node.name == "n2":
        node.type(f"printf '{MULTIPATH_CONF}' >/etc/multipath.conf && systemctl restart multipathd")
        node.type(discover.replace(PORTAL, SECOND_PORTAL))
    for command in (discover, f"{target} --op update -n node.startup -v automatic",
                    f"{target} --op update -n node.session.timeo.replacement_timeout -v 30", f"{target} --login"):
        node.type(command)
    pattern = "dm-uuid-mpath-*" if node.name == "n2" else "wwn-*"
    disk: str = wait_until(f"the disk of {node.name}", lambda: node.ask(f"find /dev -name '{pattern}'"),
                           PATIENCE_S, every=2)
    node.type("systemctl start open-iscsi")  # as a boot would have, now that there are targets
    return node.ask(f"readlink -f {disk}")


def mount(site: Site, lock: str) -> None:
    """Mount the volume in three ways"""
    site.at_once(site.nodes, lambda node: node.type(f"csvadm volume add {log_in(node)} {MOUNT}"))
    site.at_once(site.nodes, lambda node: checks.healthy(node, lock))


def start_guests(site: Site, lock: str) -> None:
    """Start a guest on each node"""
    n1, *rest = site.nodes
    libvirt.upload_domain(site)
    n1.type("mkdir -p /var/log/csvfs/vm")
    steps.follow(site, blocks_before(site, "LIBVIRT.md", "virsh migrate", {n1.image.parent.name}))
    for node in rest:
        node.upload(site.state / "debian.qcow2")
        node.type(f"csvadm vm create {guest_of(node)} --import debian.qcow2 --memory 64M")
        node.type(f"csvadm vm start {guest_of(node)}")
    site.transcript.write("A guest that is emulated twice would take all of its node's processor.")
    site.at_once(site.nodes, lambda node: node.type(LIMIT_GUEST))
    site.at_once(site.nodes, lambda node: guest.check_writes(node, guest_of(node)))
    site.at_once(site.nodes, lambda node: guest.watch_pauses(node, guest_of(node)))


def identity(node: Host) -> object:
    """What changes if the node is fenced, if it mounts again, or if its guest is restarted."""
    return ([(volume["slot"], volume["incarnation"]) for volume in node.csvadm("status")["volumes"]],
            node.ask(f"pgrep -x qemu-system-x86; systemctl show --property=ActiveEnterTimestampMonotonic {MOUNT}"))


def survive(site: Site, lock: str, *commands: str, in_turn: bool = False) -> None:
    """Each command runs on all nodes, at once or in turn. Then all guests must write, on the same mounts as before."""
    before = site.at_once(site.nodes, identity)
    for command in commands:
        site.at_once(site.nodes, guest.forget_pauses)
        for nodes in [[node] for node in site.nodes] if in_turn else [site.nodes]:
            site.at_once(nodes, lambda node: node.type(command))
        site.at_once(site.nodes, checks.wait_online)
        site.at_once(site.nodes, lambda node: guest.check_writes(node, guest_of(node), MORE_RECORDS))
        after = site.at_once(site.nodes, identity)
        site.transcript.check("all nodes have kept their mounts and their guests", after == before, (before, after))
        pauses = ", ".join(f"{guest.longest_pause(node)} s on {node.name}" for node in site.nodes)
        site.transcript.write(f"The guests' longest pauses, by their nodes' clocks: {pauses}")
    site.at_once(site.nodes, lambda node: checks.healthy(node, lock))


def again(package: str) -> str:
    """dpkg runs the same scripts as for an upgrade."""
    return f"dpkg -i /srv/again/{package}/*.deb"


def open_iscsi(site: Site, lock: str) -> None:
    """Restart open-iscsi, and install it again"""
    survive(site, lock, "systemctl restart iscsid", "systemctl restart open-iscsi", again("open-iscsi"))


def multipath_tools(site: Site, lock: str) -> None:
    """Restart multipath-tools, and install it again"""
    survive(site, lock, "systemctl restart multipathd", again("multipath-tools"))


def libvirt_and_qemu(site: Site, lock: str) -> None:
    """Restart libvirt, and install it and QEMU again"""
    survive(site, lock, "systemctl restart libvirtd", again("libvirt"), again("qemu"))


def csvfs(site: Site, lock: str) -> None:
    """Restart csvlockd, and install csvfs again"""
    survive(site, lock, "systemctl restart csvlockd", "dpkg -i csvfs_*.deb", in_turn=True)


def corosync(site: Site, lock: str) -> None:
    """Restart corosync, and install it again"""
    survive(site, lock, "systemctl restart corosync", again("corosync"), in_turn=True)


def network(site: Site, lock: str) -> None:
    """Restart the network"""
    survive(site, lock, "systemctl restart networking", in_turn=True)


def everything(site: Site, lock: str) -> None:
    """Restart all daemons in one command, as needrestart does after an upgrade of a library"""
    survive(site, lock, "systemctl daemon-reexec && systemctl restart systemd-udevd iscsid multipathd corosync csvlockd"
                        " libvirtd", in_turn=True)


def verify(site: Site, lock: str) -> None:
    """End the guests, and read their records on another node"""
    for node, reader in zip(site.nodes, site.nodes[1:] + site.nodes[:1]):
        name = guest_of(node)
        node.type("virsh destroy web1" if name == "domain" else f"csvadm vm stop {name} --force")
        disk = libvirt.DISK if name == "domain" else f"{MOUNT}/vms/{name}/{name}-disk0.qcow2"
        guest.check_disk(reader, disk, guest.acknowledged(node, name))


def log_out(site: Site, lock: str) -> None:
    """Without a mounted volume, stopping open-iscsi ends the sessions"""
    n1 = site.node("n1")
    n1.type(f"umount {MOUNT} && systemctl stop open-iscsi")
    site.transcript.check("n1 has no session left", not n1.ask("ls /sys/class/iscsi_session"))


STEPS = [create_cluster, mount, start_guests, open_iscsi, multipath_tools, libvirt_and_qemu, csvfs, corosync, network,
         everything, verify, log_out]
