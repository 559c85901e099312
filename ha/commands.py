# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm ha, and what csvadm tells Pacemaker when it starts, stops or migrates a VM.

Pacemaker restarts a VM whose migration has failed, and ends a guest that does not shut down. So csvadm does the work
itself, as for any VM, and Pacemaker follows afterwards:

1. prepare() makes sure that Pacemaker would leave the VM on the node that it is going to.
2. csvadm acts. Meanwhile it holds a lock, which keeps the monitor from reporting that QEMU has ended.
3. running() or stopped() changes the configuration to match. The agent finds nothing left to do.

The VM is managed all the time. If csvadm or its node dies, Pacemaker recovers the VM as after any failure.
"""
import os
from xml.etree.ElementTree import Element

from . import guest, node_agent, pacemaker, programs, resources
from .pacemaker import Pacemaker, Vm
from .programs import HaError, Json

live = Pacemaker()


def row(vm: Vm, status: Element | None) -> Json:
    node = None if status is None else status.find("node")
    if status is not None and pacemaker.is_true(status.get("failed", "")):
        state = "failed"
    else:
        state = "running" if node is not None else "waiting" if vm.wanted else "stopped"
    return {"name": vm.name, "state": state, "node": None if node is None else node.get("name"),
            "definition": vm.definition}


def list_vms() -> Json:
    """crm_mon shows a VM on a node as soon as its start has begun there, but that start may fail."""
    cib = live.read()
    with pacemaker.copy_of(cib) as file:
        status = Pacemaker(file).resources()
    return {"vms": [row(vm, None if "start" in cib.under_way(vm.id) else status.get(vm.id))
                    for vm in cib.vms().values()]}


def volume_of(path: str) -> str | None:
    """The UUID of the cluster volume that has the file."""
    try:
        device = os.stat(os.path.dirname(path)).st_dev
    except FileNotFoundError:
        return None
    directories = {directory for _, number, directory in guest.csvfs_mounts()
                   if number == f"{os.major(device)}:{os.minor(device)}"}
    for volume in programs.volumes():
        if volume["mount"] in directories and not programs.is_out(volume):
            return str(volume["uuid"])
    return None


def check_storage(name: str, definition: str) -> str:
    """Returns the UUID of the definition's volume. Only the lease of a disk keeps a second QEMU out (A2)."""
    # Pacemaker 2.1.5 rewrites control characters, and escapes nothing behind the first character outside ASCII.
    if not definition.isprintable() or not definition.isascii() and set(definition) & set('<>&"'):
        raise HaError("inval", f"Pacemaker cannot store the path {definition!a}",
                      'rename it, without control characters and without <, >, & and "')
    uuid = volume_of(definition)
    if not uuid:
        raise HaError("inval", f"{definition} is not on a cluster volume, so no other node could start the VM",
                      "move it to a volume that csvadm status lists")
    disks = programs.ask("vm", "show", definition, timeout=programs.TIMEOUT_S).get("disks")
    if disks is None:
        raise HaError("io", f"cannot list the disks of {name}", f"see csvadm vm show {name}")
    if not any(volume_of(disk["disk"]) for disk in disks):
        raise HaError("inval", f"{name} has no disk on a cluster volume, so nothing would keep it from running twice",
                      "put its disks on a volume that csvadm status lists")
    return uuid


def check_same(vm: Vm, definition: str) -> None:
    if definition and definition != vm.definition:
        raise HaError("exist", f"Pacemaker has another VM named {vm.name}, which {vm.definition} defines",
                      f"if that VM is gone, run csvadm vm ha disable {vm.name}")


def forget(resource: str) -> None:
    """Erases what Pacemaker remembers of a deleted resource. It would trust that, and not probe a new one."""
    if live.settle(resource).history(resource):
        live.tool("crm_resource", "--refresh", "--resource", resource)
        live.wait(f"forgotten {resource}", lambda cib: not cib.history(resource))


def add_shared(cib: pacemaker.Cib, section: Element) -> None:
    """A cluster that has its own fence device keeps it. csvlockd fences the storage in any case."""
    if not cib.fence_agents():
        resources.add_fence(section)
    if not cib.of_agent("node"):
        resources.add_node(section)


def read_quorate() -> pacemaker.Cib:
    """A change without quorum would be lost when the node rejoins."""
    cib = live.wait("elected its leader", lambda cib: bool(cib.online()))
    if not pacemaker.is_true(cib.xml.get("have-quorum", "")):
        raise HaError("noquorum", "this node has no quorum", "run the command on a node that has")
    return cib


def read_complete() -> pacemaker.Cib:
    cib = read_quorate()
    if cib.pending():
        raise HaError("nocluster", f"Pacemaker does not run on {', '.join(cib.pending())}, so it would start no VM",
                      "run systemctl enable --now pacemaker on every node, and wait until it has joined")
    return cib


def setup() -> Json:
    change, section, _ = resources.new_configuration()
    add_shared(read_complete(), section)
    live.merge(change)
    return {"fence_agents": sorted(live.settle(resources.NODE).fence_agents())}


def enable(name: str, definition: str, node: str) -> Json:
    """node: where the VM runs, or empty. Neither a running nor a stopped VM is disturbed."""
    uuid, cib = check_storage(name, definition), read_complete()
    change, section, constraints = resources.new_configuration()
    add_shared(cib, section)
    if name in cib.vms():
        check_same(cib.vms()[name], definition)
    else:
        forget(resources.vm_id(name))
        resources.add_vm(section, name, definition, bool(node))
    resource = cib.vms()[name].id if name in cib.vms() else resources.vm_id(name)
    resources.add_volume_rules(constraints, resource, uuid)
    live.merge(change)
    return row(live.settle(resource).vms()[name], live.resources().get(resource)) | {"ha": True}


def disable(name: str) -> Json:
    """The agent does not end the VM of a deleted resource."""
    vm = read_quorate().vms().get(name)
    if vm:
        uses = " or ".join(f"@{role}='{vm.id}'" for role in ("rsc", "with-rsc", "first", "then"))
        live.delete(f"//constraints/*[{uses}] | //resources//primitive[@id='{vm.id}']")
        forget(vm.id)
    return {"name": name, "ha": False, "changed": bool(vm)}


def find(name: str) -> Vm | None:
    """The VM's resource. Without Pacemaker on this node, csvadm goes on and warns if the VM had one."""
    try:
        return live.read().vms().get(name)
    except HaError:
        if name in pacemaker.saved_cib().vms():
            raise HaError("notconn", f"Pacemaker does not answer on this node, so it may later undo this for {name}")
        return None


def place(target: Pacemaker, vm: Vm, node: str) -> None:
    target.merge(resources.preference(vm.id, node))
    target.set_wanted(vm, True)


def clear_failures(vm: Vm, node: str) -> pacemaker.Cib:
    """Returns the CIB when Pacemaker has nothing left to do for the VM."""
    cib = live.settle(vm.id)
    if not cib.has_failed(vm.id, node):
        return cib
    live.tool("crm_resource", "--cleanup", "--resource", vm.id, "--node", node)
    live.wait(f"cleared the failures of {vm.name}", lambda cib: not cib.has_failed(vm.id, node))
    return live.settle(vm.id)


def unblock(vm: Vm) -> None:
    """Ends the block after a migration that could not finish. Pacemaker probes the VM and manages it again."""
    if node := live.read().blocked_on(vm.id):
        live.tool("crm_resource", "--refresh", "--resource", vm.id, "--node", node)
        live.wait(f"cleared the failed migration of {vm.name}", lambda cib: not cib.blocked_on(vm.id))


def check_placement(cib: pacemaker.Cib, vm: Vm, node: str) -> None:
    if node not in cib.online():
        raise HaError("busy", f"{vm.name} is highly available, but Pacemaker does not run on {node}", "start it there")

    def change(copy: Pacemaker) -> None:
        place(copy, vm, node)
        copy.set_blocking(cib, vm.id, False)

    if pacemaker.predict(cib, vm.id, change) != [node]:
        raise HaError("busy", f"Pacemaker would not run {vm.name} on {node}",
                      "look for standby, maintenance, a ban, a pending node or no quorum with crm_mon -1 -L")


def prepare(name: str, node: str, definition: str) -> Json:
    """Fails unless Pacemaker would keep the VM on that node."""
    if vm := find(name):
        check_same(vm, definition)
        check_placement(clear_failures(vm, node), vm, node)
    return {"ha": bool(vm)}


def running(name: str, node: str) -> Json:
    """The VM has started on that node, or has moved there. Once Pacemaker knows, stickiness keeps it there."""
    if vm := find(name):
        try:
            place(live, vm, node)
            unblock(vm)
            live.settle(vm.id)
        finally:
            live.delete(resources.preference_xpath(vm.id))
    return {}


def runs_elsewhere(vm: Vm) -> bool:
    nodes = live.nodes_of(vm.id)
    return bool(nodes) and live.tool("crm_node", "--name").strip() not in nodes


def stopped(name: str, where: str) -> Json:
    """where: "everywhere", or "here" if csvadm knows only this node, whose QEMU may have waited for a migration."""
    if (vm := find(name)) and not (where == "here" and runs_elsewhere(vm)):
        live.set_wanted(vm, False)
        unblock(vm)
        live.settle(vm.id)
    return {}


def publish() -> Json:
    """After a drain or an undrain, Pacemaker need not wait for the next monitor. In standby there is none."""
    if node_agent.PUBLISHED.exists():
        node_agent.publish()
    return {}
