# SPDX-License-Identifier: GPL-2.0-or-later
"""Pacemaker on the nodes of the test bed, with the agents of this tree.

    pacemaker.start(cluster)           # on all nodes; then use csvadm vm ha
    cluster.poweroff("n1")
    cluster.start("n1")
    pacemaker.start(cluster)           # again, on the nodes where it does not run

A killed node loses its copy of the configuration, and gets it back from the others.
"""
import signal
from typing import Any
from xml.etree import ElementTree

from harness import procs
from harness.instance import ROOT

ROLE = "pacemaker"
WAIT_S = 60
OCF_DIR = "/usr/lib/ocf/resource.d/csvfs"
# Pacemaker's daemons and ocf-tester run as users who may be unable to reach the source tree.
AGENTS, LOG = "/run/ha/sbin", "/run/ha/pacemaker.log"
COPY_AGENTS = rf"""
set -e
install -D -m 755 -t {AGENTS} "$1/ha/csv-ha"
mkdir -p {AGENTS}/../lib/csvfs
cp -r --preserve=timestamps --no-preserve=mode "$1/ha" {AGENTS}/../lib/csvfs/ # with the compiled modules
for name in vm node fence_csvfs; do ln -sf csv-ha {AGENTS}/$name; done
install -D -m 755 "$1/migrate/hook/vm-launch" /etc/csvfs/hooks/vm-launch
"""
# Overlays put the agents where Pacemaker looks for them, without touching the host. dc-deadtime is the time for which a
# new cluster waits before its first election, 20 s by default. It plays no part in a failover.
INSTALL = rf"""
set -e
[ ! -e /run/.overlay/usr/sbin ] || exit 0
for dir in /usr/sbin /usr/lib/ocf; do
    mkdir -p /run/.overlay$dir/up /run/.overlay$dir/work
    mount -n -t overlay -o lowerdir=$dir,upperdir=/run/.overlay$dir/up,workdir=/run/.overlay$dir/work overlay $dir
done
mkdir -p {OCF_DIR} /run/resource-agents
for agent in {OCF_DIR}/vm {OCF_DIR}/node /usr/sbin/fence_csvfs; do ln -sf {AGENTS}/csv-ha $agent; done
touch "$1" {LOG}
mount -n --bind "$1" {LOG}
mount -n -t tmpfs tmpfs /var/lib/pacemaker
cd /var/lib/pacemaker
mkdir blackbox cib cores pengine
cibadmin --empty >cib/cib.xml
CIB_file=cib/cib.xml crm_attribute --type crm_config --name dc-deadtime --update 2s
chown -R hacluster:haclient .
"""


def copy_agents(node: Any) -> None:
    """Puts the agents into AGENTS. This alone changes nothing for csvadm."""
    node.run(["sh", "-c", COPY_AGENTS, "sh", ROOT])


def install(node: Any) -> None:
    copy_agents(node)
    node.run(["sh", "-c", INSTALL, "sh", node.dir / "pacemaker.main.log"])


def status(node: Any) -> ElementTree.Element:
    """crm_mon's report, which is empty while Pacemaker does not answer."""
    done = node.run(["crm_mon", "--output-as=xml", "--inactive"], check=False)
    return ElementTree.Element("none") if done.returncode else ElementTree.fromstring(done.stdout)


def online(node: Any) -> set[str]:
    return {each.attrib["name"] for each in status(node).findall("nodes/node[@online='true'][@pending='false']")}


def start(cluster: Any, nodes: Any = None) -> None:
    """Starts Pacemaker where it does not run, and waits until it has joined. The nodes default to all that are up."""
    nodes = nodes or [node for node in cluster.nodes if node.up]
    for node in nodes:
        if not node.pid_of(ROLE):
            install(node)
            env = node.environment() | {"PCMK_logfile": LOG, "PCMK_logfacility": "none"}
            # A Pacemaker that panics reboots its machine, which here is the host.
            node.spawn(ROLE, ["setpriv", "--bounding-set", "-sys_boot", "pacemakerd"], env)
    names = {node.name for node in nodes}
    for node in nodes:
        cluster.wait_until(f"Pacemaker on {node.name} to see {sorted(names)}", lambda: names <= online(node), WAIT_S,
                           every=0.3, dead=node.dead_reason(ROLE))


def stop(cluster: Any, node: Any) -> None:
    """An orderly shutdown, as by systemctl stop pacemaker. It moves the node's VMs away."""
    if pid := node.pid_of(ROLE):
        procs.send(pid, signal.SIGTERM)
        cluster.wait_until(f"Pacemaker on {node.name} to end", lambda: not node.pid_of(ROLE), WAIT_S)


def runs_on(node: Any, resource: str) -> list[str]:
    """The nodes on which a resource is started and well, as this node knows it."""
    report = status(node)
    found = report.find(f"resources//resource[@id='{resource}'][@role='Started'][@failed='false']")
    # A monitor may stay pending for ever, and then hides a pending start in the resource's own line.
    pending = report.findall(f"node_history//resource_history[@id='{resource}']/operation_history[@call='-1']")
    if found is None or any(action.get("task") not in ("monitor", "probe") for action in pending):
        return []
    return [each.attrib["name"] for each in found.findall("node")]


def failures(node: Any) -> list[dict[str, str]]:
    """The failed actions that Pacemaker remembers."""
    return [dict(each.attrib) for each in status(node).findall("failures/failure")]
