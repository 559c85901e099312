# SPDX-License-Identifier: GPL-2.0-or-later
"""What the tests and the benchmark of high availability share: a cluster with Pacemaker, and watching its VMs."""
import contextlib
import re

import commands
import pacemaker
import redirect
from harness import Cluster, csvfs, logs, procs
from harness.instance import ROOT
from vm import bootsector, disk
from vmcommands import VMS, create, csvadm

WAIT_S = 60


class AddressedCluster(Cluster):
    """Its nodes have their migration addresses before csvlockd first starts, which saves a restart of each."""

    more_conf = ""  # for csvfs.conf

    def start_lockd(self, nodes):
        for node in nodes:
            node.run(["install", "-D", "-m", "644", "/dev/stdin", redirect.CONF],
                     input=self.more_conf + redirect.address_lines(node))
        super().start_lockd(nodes)


@contextlib.contextmanager
def ha_cluster(name, keep_logs=lambda: False, start=True, **options):
    """Nodes with migration addresses and, if `start`, with Pacemaker. The options are those of Cluster."""
    cluster = AddressedCluster(name, **options)
    cluster.more_conf = "[timeouts]\nreattach_ms = 30000\n"  # Tests run Pacemaker's tools while a csvlockd is away.
    cluster.down()
    cluster.up()
    try:
        if start:
            pacemaker.start(cluster)
        yield cluster
    finally:
        if keep_logs():
            logs.keep(cluster.instance, ROOT / "build" / "logs" / name)
        cluster.down()


def revive(cluster):
    """Reboots the nodes that have been fenced or have died, and waits until all can run VMs."""
    for node in cluster.nodes:
        if node.up and not node.frozen and not node.pid_of(pacemaker.ROLE):
            node.kill()
    cluster.heal()
    redirect.forget_neighbours(cluster)
    pacemaker.start(cluster)
    cluster.at_once(cluster.nodes, csvfs.wait_online)
    wait_ready(cluster)


def stop_vms(cluster):
    """Stops the VMs on the nodes that live."""
    for node in cluster.nodes:
        if node.pid_of(pacemaker.ROLE) and not node.frozen and csvfs.volume_state(node) in ("online", "redirected"):
            csvadm(node, "vm", "stop", "--all", "--force")


def wait_ready(cluster):
    def ready():
        return len(pacemaker.status(cluster.nodes[-1]).findall("node_attributes/node/attribute[@value='ready']"))

    cluster.wait_until("all nodes to be ready for VMs", lambda: ready() == len(cluster.nodes), WAIT_S, every=0.3)


def qemus(cluster, name):
    """The nodes that have a QEMU for the VM, with its pid."""
    found = {}
    for node in cluster.nodes:
        for pid in node.named("qemu-system-x86") if node.up else []:
            with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", encoding="utf-8") as file:
                if re.search(rf"\0-name\0(guest=)?{name}[,\0]", file.read()):
                    found[node.name] = pid
    return found


def csvfs_pids(node):
    return [pid for pid in node.pids() if procs.name_of(pid).startswith("csvfs")]


def serial(node, name):
    log = node.dir / "vm" / f"{name}.log"
    return log.read_text(errors="replace") if log.exists() else ""


def boots(cluster, name):
    """How often the guest of echo_guest.S has booted, on all nodes together."""
    return sum(serial(node, name).count("+") for node in cluster.nodes)


def wait_boots(cluster, name, count):
    cluster.wait_until(f"boot {count} of {name}", lambda: boots(cluster, name) >= count, WAIT_S)
    assert boots(cluster, name) == count


def create_writer(node, directory, name):
    """A VM whose guest writes numbered records. Returns the path of its disk."""
    image, path = directory / f"{name}.raw", f"{VMS}/{name}.raw"
    disk.create_raw(image, bootsector.DISK_SIZE)
    bootsector.install(image)
    node.run(["install", "-D", "-m", "644", image, path])
    csvadm(node, "vm", "create", name, "--disk", path, "--memory", "32M", "--accel", "tcg")
    return path


def records(node, name):
    """The numbers that the writing guest has acknowledged on this node."""
    return [int(number) for number in re.findall(r"^R (\d+) 0\r?$", serial(node, name), re.M)]


def wait_restart(cluster, observer, resource, but):
    """Waits until Pacemaker runs the resource on another node than `but`, and returns that node."""
    def where():
        return [name for name in pacemaker.runs_on(observer, resource) if name != but.name]

    name, = cluster.wait_until(f"{resource} to leave {but.name}", where, WAIT_S, every=0.3)
    return cluster.node(name)


def actions(cluster, resource, action):
    """The node of each such action that Pacemaker has ever begun, from its logs. Pacemaker 3 writes each line twice."""
    pattern = rf"local execution of {action} operation for {re.escape(resource)} on (\S+) .*transition_key=(\S+)"
    logged = "".join((node.dir / "pacemaker.main.log").read_text(errors="replace") for node in cluster.nodes)
    return sorted(name for name, _ in set(re.findall(pattern, logged)))


def protected(cluster, node, directory, name):
    """Starts the idle guest on a node, and makes it highly available. Returns its resource."""
    create(node, directory, name)
    csvadm(node, "vm", "start", name)
    csvadm(node, "vm", "ha", "enable", name)
    wait_boots(cluster, name, 1)
    return f"csvfs-vm-{name}"


def was_fenced(observer, node):
    events = pacemaker.status(observer).findall(f"fence_history/fence_event[@target='{node.name}']")
    return any(event.get("status") == "success" for event in events)


def findings(node):
    return commands.findings(node, "ha")
