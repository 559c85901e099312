# SPDX-License-Identifier: GPL-2.0-or-later
"""`make demo STACK=kernel`: the acts of tests/demo/run on the DLM and open-iscsi, with the boot-sector guest."""
from harness import wait_until
from vm import bootsector

from . import checks, guest, steps
from .site import MOUNT, PATIENCE_S, Host, Site


def wait_state(node: Host, state: str) -> None:
    wait_until(f"the volume to be {state} on {node.name}", lambda: checks.states(node) == [state], PATIENCE_S, every=2)
    node.transcript.write(f"ok: the volume is {state} on {node.name}")


def verify(site: Site, name: str, ran_on: Host, last: int) -> None:
    """n3 has never run a VM. Its read waits until the other node is recovered."""
    n3 = site.node("n3")
    wait_until(f"{ran_on.name} to be recovered", lambda: not n3.csvadm("handle", "list", "--vm", name)["handles"],
               PATIENCE_S, every=2)
    guest.check_disk(n3, f"{MOUNT}/vms/{name}/{name}-disk0.qcow2", last)


def set_up(site: Site, lock: str) -> None:
    """1. Three bare nodes follow docs/INSTALL.md, which ends with a live migration n1 -> n2"""
    bootsector.rests = True
    steps.install(site, lock)
    site.at_once(site.nodes, lambda node: checks.healthy(node, lock))
    guest.check_writes(site.node("n2"), "web1")


def migrate_back(site: Site, lock: str) -> None:
    """2. Back n2 -> n1"""
    site.node("n2").type("csvadm migrate web1 --to n1")
    guest.check_writes(site.node("n1"), "web1")


def pull_cable(site: Site, lock: str) -> None:
    """3. n1's storage cable is pulled"""
    n1 = site.node("n1")
    site.lun_cut("n1")
    wait_state(n1, "redirected")
    guest.check_writes(n1, "web1")
    site.lun_heal("n1")
    wait_state(n1, "online")
    guest.check_writes(n1, "web1")


def kill_csvfs(site: Site, lock: str) -> None:
    """4. n1's csvfs is killed"""
    n1 = site.node("n1")
    n1.type(f"kill -9 {int(n1.ask('pgrep -x csvfs'))}")
    guest.check_writes(n1, "web1")
    checks.wait_online(n1)


def kill_node(site: Site, lock: str) -> None:
    """5. n1 loses its power"""
    n1, n2, _ = site.nodes
    last = guest.check_writes(n1, "web1")
    n1.kill()
    verify(site, "web1", n1, last)
    n2.type("csvadm vm start web1 && csvadm vm stop web1 --force")
    site.power_on([n1])
    checks.mounts_by_itself(n1)


def freeze_node(site: Site, lock: str) -> None:
    """6. n2 is frozen, fenced and taken over"""
    n1, n2, _ = site.nodes
    n1.type(f"cp debian.qcow2 {MOUNT}")
    n2.type(f"csvadm vm create web2 --import {MOUNT}/debian.qcow2 && csvadm vm start web2")
    last = guest.check_writes(n2, "web2")
    site.freeze("n2")
    verify(site, "web2", n2, last)
    n1.type("csvadm vm start web2")
    guest.check_writes(n1, "web2")
    site.transcript.write("The DLM does not take a node back, so n2 is switched off instead of thawed.")
    n2.kill()


def check_volume(site: Site, lock: str) -> None:
    """The volume is checked from n3"""
    n3 = site.node("n3")
    site.node("n1").type("csvadm vm stop web2 --force")
    n3.type(f"csvadm check --online {MOUNT}")


STEPS = [set_up, migrate_back, pull_cable, kill_csvfs, kill_node, freeze_node, check_volume]
