# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps of a run, in their order."""
import time
from collections import Counter

import guide
from harness.instance import ROOT

from . import checks, guest
from .site import MOUNT, Host, Site

INSTALL = ROOT / "docs" / "INSTALL.md"
ALONE_S = 30  # several times as long as a mount by hand waits for quorum


def follow(site: Site, blocks: list[guide.Block]) -> None:
    """The nodes of a block type it at the same time."""
    for block in blocks:
        site.at_once([site.node(name) for name in block.nodes],
                     lambda node: [node.type(command) for command in block.commands])
    counts = Counter(name for block in blocks for name in block.nodes for _ in block.commands)
    site.transcript.write(f"commands: {sum(len(block.commands) for block in blocks)} in the guide, {counts.total()}"
                          f" typed ({', '.join(f'{count} on {name}' for name, count in counts.items())})")


def upload(site: Site) -> None:
    """The packages and the disk image that the guide asks for."""
    for node in site.nodes:
        for package in node.image.with_name("deb").glob("*.deb"):
            node.upload(package)
    site.node("n1").upload(guest.make_image(site.state))


def install(site: Site, lock: str) -> None:
    """Follow docs/INSTALL.md"""
    upload(site)
    follow(site, guide.blocks(INSTALL, [node.name for node in site.nodes], {lock}))


def inspect(site: Site, lock: str) -> None:
    """Check what the guide has made"""
    n1, n2 = site.nodes[:2]
    site.at_once(site.nodes, lambda node: checks.healthy(node, lock))
    vms = [(vm["name"], vm["state"], vm["node"]) for vm in n1.csvadm("vm", "list")["vms"]]
    site.transcript.check("web1 runs on n2", vms == [("web1", "running", "n2")], vms)
    guest.check_writes(n2, "web1")
    site.transcript.check("web1 booted on n1 and not again on n2",
                          ["BOOT" in guest.serial_log(node, "web1") for node in (n1, n2)] == [True, False])
    checks.only_daemons_are_protected(n2)


def upgrade(site: Site, lock: str) -> None:
    """Follow docs/UPGRADE.md on n2 while web1 runs there"""
    n2 = site.nodes[1]
    processes = "systemctl show --property=MainPID,NRestarts csvlockd; pgrep -x csvfs; pgrep -x qemu-system-x86"
    before = n2.ask(processes)
    said = n2.type("dpkg -i csvfs_*.deb")
    site.transcript.check("the package has reloaded csvlockd and csvfs", said.count("reloaded") == 2, said)
    programs = n2.ask("for pid in $(pgrep -x 'csvfs|csvlockd|csvlockd-watch'); do readlink /proc/$pid/exe; done")
    site.transcript.check("no process runs a replaced program", "(deleted)" not in programs, programs)
    site.transcript.check("systemd saw no restart", n2.ask(processes) == before)
    guest.check_writes(n2, "web1")
    checks.healthy(n2, lock)


def crash(site: Site, lock: str) -> None:
    """Kill csvfs on n2 while web1 runs there"""
    n2 = site.nodes[1]
    unit = f"systemctl show --property=ActiveState,ActiveEnterTimestampMonotonic {MOUNT}"
    before = n2.ask(unit)
    n2.type(f"kill -9 {int(n2.ask('pgrep -x csvfs'))}")
    guest.check_writes(n2, "web1")
    after = n2.ask(unit)
    site.transcript.check("the mount unit has stayed active", "ActiveState=active" in after and after == before, after)
    restarts = [volume["restarts"] for volume in n2.csvadm("status")["volumes"]]
    site.transcript.check("the status counts one restart", restarts == [1], restarts)
    checks.healthy(n2, lock)
    checks.only_daemons_are_protected(n2)


def reboot_cleanly(site: Site, node: Host, vms: str, lock: str) -> None:
    """`vms` is the unit that stops the node's VMs."""
    others = [other for other in site.nodes if other is not node]
    before = site.at_once(others, checks.recoveries)
    site.transcript.write(f"root@{node.name}:~# systemctl reboot")
    node.popen(["systemctl", "reboot"]).wait()  # the agent may be stopped before it answers
    node.wait_off()
    slots = others[0].csvadm("volume", "info", others[0].csvadm("status")["volumes"][0]["lun"])["slots"]
    live = sorted(slot["node"] for slot in slots if slot["state"] != "clean")
    site.transcript.check(f"{node.name} has left its slot clean", live == [other.name for other in others], slots)
    site.power_on([node])
    checks.mounts_by_itself(node)
    checks.stopped_in_order(node, vms, lock)
    site.transcript.check("no node had to recover it", site.at_once(others, checks.recoveries) == before)
    checks.healthy(node, lock)


def reboot(site: Site, lock: str) -> None:
    """Reboot n2 while web1 runs there"""
    n1, n2 = site.nodes[:2]
    site.transcript.write("This guest ignores the power button, so it gets 5 s instead of 120 s.")
    n2.type("mkdir -p /run/systemd/system/csvfs-vms.service.d && printf '[Service]\\nEnvironment=GUEST_TIMEOUT=5\\n'"
            " >/run/systemd/system/csvfs-vms.service.d/lab.conf && systemctl daemon-reload")
    reboot_cleanly(site, n2, "csvfs-vms.service", lock)
    guest.check_disk(n1, f"{MOUNT}/vms/web1/web1-disk0.qcow2", guest.acknowledged(n2, "web1"))


def power_cut(site: Site, lock: str) -> None:
    """Cut the power of all nodes and the target while a VM writes, and start them one by one"""
    n1, n2, *rest = site.nodes
    n1.type("csvadm vm create web2 --import debian.qcow2")
    n1.type("csvadm vm start web2")
    last = guest.check_writes(n1, "web2")
    site.at_once(site.nodes, Host.kill)
    site.target.stop()
    site.transcript.write("All is off. n1 starts, and then the target.")
    site.power_on([n1])
    n1.ask("until systemctl --quiet is-active csvlockd; do sleep 1; done")
    site.target.start()
    time.sleep(ALONE_S)
    n1.type(f"systemctl --no-pager --full status {MOUNT} || true")
    site.transcript.check("n1 waits for quorum", checks.mount_state(n1) == "activating")
    for node in [n2, *rest]:
        site.transcript.write(f"{node.name} starts.")
        site.power_on([node])
        site.at_once([n1, n2] if node is n2 else [node], checks.mounts_by_itself)
    site.at_once(site.nodes, lambda node: checks.healthy(node, lock))
    guest.check_disk(n2, f"{MOUNT}/vms/web2/web2-disk0.qcow2", last)
    site.at_once(site.nodes, lambda node: node.type("csvadm doctor"))
    n2.type("csvadm vm start web2")
    guest.check_writes(n2, "web2")
    n2.type("csvadm vm stop web2 --force")


STEPS = [install, inspect, upgrade, crash, reboot, power_cut]
