# SPDX-License-Identifier: GPL-2.0-or-later
"""The checks of csvadm doctor. They report nothing unless Pacemaker has a resource or the fence agent of csvfs."""
import os
from collections.abc import Iterator
from pathlib import Path

from . import commands, guest, node_agent, pacemaker, programs, resources
from .pacemaker import Cib
from .programs import HaError, Json

Finding = tuple[str, str, str, str | None]  # status, check, message, fix
AGENTS = ("/usr/lib/ocf/resource.d/csvfs/vm", "/usr/lib/ocf/resource.d/csvfs/node", "/usr/sbin/fence_csvfs")
SEE_MANUAL = "see HA.md in csvfs's manual"


def is_used(cib: Cib) -> bool:
    return bool(cib.vms() or cib.of_agent("node") or "fence_csvfs" in cib.fence_agents())


def check_host() -> Iterator[Finding]:
    for agent in AGENTS:
        if not os.access(agent, os.X_OK):
            yield "error", "agents", f"{agent} is missing", "install the package csvfs-ha"
    if os.path.isdir("/run/systemd/system") and programs.run(["systemctl", "is-enabled", "pacemaker"]).returncode:
        yield "warning", "boot", "pacemaker is not enabled at boot", "run systemctl enable pacemaker"
    if not any(guest.read(state).strip() == "active" for state in Path("/sys/class/watchdog").glob("*/state")):
        yield ("warning", "watchdog", "no watchdog is active, so the guests of a hung host may stay on the network"
               " while they are restarted elsewhere", f"set RuntimeWatchdogSec for systemd, or use sbd; {SEE_MANUAL}")


def check_options(cib: Cib) -> Iterator[Finding]:
    def reset(option: str) -> str:
        return f"run crm_attribute --name {option} --delete"

    if not pacemaker.is_true(cib.option("stonith-enabled", "true")):
        yield ("warning", "fencing", "Pacemaker's fencing is off, so a node that fails to stop a VM keeps it",
               reset("stonith-enabled"))
    elif not cib.fence_agents():
        yield "error", "fencing", "Pacemaker has no fence device, so it restarts nothing", "run csvadm vm ha setup"
    if (policy := cib.option("no-quorum-policy", "stop")) in ("ignore", "freeze"):
        yield ("warning", "quorum-policy", f"no-quorum-policy is {policy}, so a node that is cut off keeps its guests"
               " running", reset("no-quorum-policy"))
    if pacemaker.is_true(cib.option("maintenance-mode", "false")):
        yield "warning", "maintenance", "Pacemaker restarts nothing in maintenance mode", reset("maintenance-mode")
    others = [each.attrib["id"] for each in cib.primitives() if each.get("class") != "stonith"
              and each.get("provider") != "csvfs" and each.get("type") != "VirtualDomain"]
    if others and cib.fence_agents() == {"fence_csvfs"}:
        yield ("warning", "other-resources", f"fence_csvfs does not stop {', '.join(others)} on a failed node",
               "use power fencing instead")


def check_nodes(cib: Cib, volumes: list[Json]) -> Iterator[Finding]:
    online = cib.online()
    for node in cib.pending():
        yield ("error", "nodes", f"{node} runs corosync without Pacemaker, which can block the restart of any VM",
               "run systemctl enable --now pacemaker on that node")
    for volume in volumes if cib.of_agent("node") else []:
        values = [cib.attributes(node).get(node_agent.ATTRIBUTE_PREFIX + volume["uuid"]) for node in online]
        if values.count(node_agent.READY) + values.count(node_agent.DRAINED) < 2:
            yield ("warning", "volumes", f"volume {volume['name']} works on fewer than two of Pacemaker's nodes. If its"
                   " only node dies, nobody can fence that node, and none of its VMs is restarted",
                   "mount the volume on every node")


def check_vms(cib: Cib, volumes: list[Json], waits: list[Json]) -> Iterator[Finding]:
    """A definition is looked for only on a volume that answers, and that waits for no other node."""
    blocked = {wait["volume"] for wait in waits}
    readable = tuple(f"{volume['mount']}/" for volume in volumes
                     if volume["state"] in ("online", "redirected") and volume["name"] not in blocked)
    status = commands.live.resources()
    for vm in cib.vms().values():
        state = commands.row(vm, status.get(vm.id))["state"]
        if vm.definition.startswith(readable) and not os.path.exists(vm.definition):
            yield ("warning", "vms", f"{vm.name} is highly available, but {vm.definition} does not exist",
                   f"run csvadm vm ha disable {vm.name}")
        elif node := cib.blocked_on(vm.id):
            yield ("error", "vms", f"Pacemaker could not migrate {vm.name}, and no longer watches it on {node}",
                   f"move it with csvadm migrate, or run crm_resource --cleanup --resource {vm.id} to retry")
        elif state in ("waiting", "failed"):
            yield "error", "vms", f"{vm.name} should run, but its state is \"{state}\"", "crm_mon -1 shows the reason"
        if cib.xml.find(f"configuration/constraints/*[@id='{resources.PREFERENCE}{vm.id}']") is not None:
            yield ("warning", "vms", f"an interrupted command has tied {vm.name} to one node", "migrate it, or run"
                   f" cibadmin --delete --xml-text '<rsc_location id=\"{resources.PREFERENCE}{vm.id}\"/>'")


def findings() -> Iterator[Finding]:
    try:
        cib = commands.live.read()
    except HaError as error:
        if is_used(pacemaker.saved_cib()):
            yield "error", "pacemaker", error.text, error.hint or "see Pacemaker's log"
        return
    if not is_used(cib):
        return
    status = programs.ask("status")
    volumes = status.get("volumes", [])
    nodes = ", ".join(sorted(cib.online()))
    yield "ok", "pacemaker", f"Pacemaker runs on {nodes}; highly available VMs: {len(cib.vms())}", None
    yield from check_host()
    yield from check_options(cib)
    yield from check_nodes(cib, volumes)
    yield from check_vms(cib, volumes, status.get("waiting_for", []))


def examine() -> Json:
    return {"findings": [dict(zip(("status", "check", "message", "fix"), finding)) for finding in findings()]}
