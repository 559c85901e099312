# SPDX-License-Identifier: GPL-2.0-or-later
"""ocf:csvfs:vm runs a VM of csvadm vm. The leases of its disks, and not this agent, keep a second QEMU out (A2)."""
import os
import re
import subprocess
import sys
import time

from . import guest, ocf, programs
from .guest import State
from .programs import HaError

SHUTDOWN_S = 120  # the default of shutdown_timeout
KILL_S = 30       # of a stop's timeout are kept for ending QEMU and releasing its disks
BUSY_S = 3        # for the lease of a QEMU that has just ended to become free
RETRY_S = 30      # for a migration to succeed after its first failure. No other recovery begins meanwhile
CANCEL_S = 60     # of a migration's timeout are kept for cancelling it, but at most half
TOO_BUSY = "changes its memory too fast"  # in the error of csvadm migrate
POLL_S = 0.2
NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,62}")
SECONDS = re.compile(r"[0-9]{1,4}")
ID_PREFIX = "csvfs-vm-"  # of the resources that csvadm vm ha creates
BUSY, MISSING, NO_CLUSTER, UNREACHABLE = 3, 4, 5, 6  # exit codes of csvadm

OPERATIONS = {
    "start": {"timeout": "180s"},  # longer than a lost path can pause a volume
    "stop": {"timeout": f"{SHUTDOWN_S + 2 * KILL_S}s"},
    "monitor": {"timeout": "60s", "interval": "5s"},
    "migrate_to": {"timeout": "1800s"},
    "migrate_from": {"timeout": "60s"},
}
META_DATA = ocf.meta_data(
    "vm", ocf.descriptions("A VM of csvadm vm", "Starts, stops and live-migrates a VM whose definition and disks are on"
                           " a csvfs volume. csvadm vm ha enable creates such a resource."),
    '<parameter name="name" required="1" unique="1">\n'
    + ocf.descriptions("The VM's name", "The name in the [vm] section of the definition.")
    + '<content type="string"/>\n</parameter>\n<parameter name="definition" required="1" unique="1">\n'
    + ocf.descriptions("The VM's definition", "The absolute path of the definition. It must be the same on all nodes.")
    + '<content type="string"/>\n</parameter>\n<parameter name="shutdown_timeout">\n'
    + ocf.descriptions("Seconds for a shutdown", "How long the guest gets to shut down before its QEMU is ended.")
    + f'<content type="integer" default="{SHUTDOWN_S}"/>\n</parameter>\n', OPERATIONS)


def name() -> str:
    """Pacemaker may have forgotten the parameters of a deleted resource when it stops it. Its id has the name too."""
    resource = os.environ.get("OCF_RESOURCE_INSTANCE", "")
    return ocf.parameter("name") or (resource.removeprefix(ID_PREFIX) if resource.startswith(ID_PREFIX) else "")


def time_limit() -> float:
    """Seconds after which Pacemaker ends this action."""
    milliseconds = ocf.parameter("CRM_meta_timeout")
    return int(milliseconds) / 1000 if milliseconds.isdecimal() else 3600


def state() -> State:
    return guest.watch(guest.find_launched(name()))


def validate() -> int:
    """The definition is not opened, because its volume may be paused, or not mounted on this node."""
    if not NAME.fullmatch(name()):
        return ocf.fail(ocf.ERR_CONFIGURED, "the parameter name must be the name of a VM")
    if not os.path.isabs(ocf.parameter("definition")):
        return ocf.fail(ocf.ERR_CONFIGURED, "the parameter definition must be an absolute path")
    if not SECONDS.fullmatch(ocf.parameter("shutdown_timeout") or "0"):
        return ocf.fail(ocf.ERR_CONFIGURED, "the parameter shutdown_timeout must be from 0 to 9999 seconds")
    return ocf.SUCCESS


def require_running() -> int:
    found = state()
    if found is State.RUNNING:
        return ocf.SUCCESS
    return ocf.fail(ocf.ERR_GENERIC, f"{name()} {'has lost its disks' if found is State.LOST else 'does not run here'}")


def monitor() -> int:
    """The hold is tested last. csvadm takes it before QEMU ends, and keeps it until the monitor is cancelled."""
    found = state()
    recurring = ocf.parameter("CRM_meta_interval") not in ("", "0")
    if found is State.RUNNING or recurring and guest.is_held(name()):
        return ocf.SUCCESS
    return ocf.fail(ocf.ERR_GENERIC, f"{name()} has lost its disks") if found is State.LOST else ocf.NOT_RUNNING


def keep_destination(node: str | None) -> None:
    """Any change in the cluster makes Pacemaker plan anew, and between migrate_to and migrate_from a VM has no
    stickiness. Another choice would reboot the guest, so a constraint holds the destination. None removes it.
    """
    if not ocf.parameter("CRM_meta_on_node"):
        return
    from . import resources
    from .pacemaker import Pacemaker
    resource = os.environ.get("OCF_RESOURCE_INSTANCE", "")
    try:
        if node:
            Pacemaker().merge(resources.preference(resource, node, resources.DESTINATION))
        else:
            Pacemaker().delete(resources.preference_xpath(resource, resources.DESTINATION))
    except HaError as error:
        print(f"cannot change the constraint for the destination of {name()}: {error}", file=sys.stderr)


def arrived() -> int:
    """The end of a start or a migration. A start also follows every migration that has failed."""
    keep_destination(None)
    return require_running()


def start() -> int:
    began = time.monotonic()
    while state() is not State.RUNNING:
        done = programs.run(["csvadm", "vm", "start", ocf.parameter("definition")], timeout=time_limit())
        if not done.returncode:
            break
        retry_s = {BUSY: BUSY_S, NO_CLUSTER: time_limit() / 2, UNREACHABLE: time_limit() / 2}.get(done.returncode, 0)
        if time.monotonic() - began >= retry_s:
            return ocf.fail(ocf.ERR_INSTALLED if done.returncode == MISSING else ocf.ERR_GENERIC,
                            programs.complaint(done))
        time.sleep(POLL_S)
    return arrived()


def is_released() -> bool:
    """Whether Pacemaker stops the resource only because it has been deleted, as by csvadm vm ha disable."""
    if not ocf.parameter("CRM_meta_on_node"):
        return False
    from .pacemaker import Pacemaker  # The monitor runs often and needs no XML parser.
    try:
        return not Pacemaker().read().has_resource(os.environ.get("OCF_RESOURCE_INSTANCE", ""))
    except HaError:
        return False


def lacks_quorum() -> bool:
    return bool(re.search(r"^Quorate:\s*No", programs.run(["corosync-quorumtool", "-s"]).stdout, re.M))


def shut_down() -> None:
    """Gives the guest its time, but only while it has its disks and no other node can have taken over (A4)."""
    wanted = ocf.parameter("shutdown_timeout")
    seconds = max(0, min(int(wanted) if SECONDS.fullmatch(wanted) else SHUTDOWN_S, int(time_limit()) - KILL_S))
    stopping = None
    while state() is State.RUNNING and not lacks_quorum():
        stopping = stopping or programs.start(["csvadm", "vm", "stop", "--force", "--timeout", str(seconds), name()])
        try:
            stopping.wait(0.5)
            return
        except subprocess.TimeoutExpired:
            continue


def stop() -> int:
    """A failed stop makes Pacemaker fence the node, so only a QEMU that cannot be ended fails it."""
    if not NAME.fullmatch(name()):
        return ocf.SUCCESS
    qemu = guest.find_launched(name())
    if guest.watch(qemu) is State.RUNNING and is_released():
        guest.unmark(name())
        return ocf.SUCCESS
    try:
        shut_down()
    except HaError as error:
        ocf.fail(ocf.SUCCESS, error)
    ended = not qemu or qemu.kill(KILL_S / 2)
    try:
        # This waits until the leases are free, and cancels an unfinished migration.
        programs.run(["csvadm", "--timeout", "5", "vm", "stop", "--force", name()], timeout=KILL_S / 3)
    except HaError as error:
        ocf.fail(ocf.SUCCESS, error)
    if not ended or guest.is_launched(name()):
        return ocf.fail(ocf.ERR_GENERIC, f"the QEMU of {name()} has been killed, but still waits for its storage")
    guest.unmark(name())
    return ocf.SUCCESS


def why_not_retry(target: str) -> str:
    """Pacemaker fences a node, and restarts its VMs, only after this action. So a lost member ends the attempts."""
    if target not in programs.run(["crm_node", "--partition"]).stdout.split():
        return f"{target} has left the cluster"
    return "this node has no quorum" if lacks_quorum() else ""


def run_migration(target: str, deadline: float) -> subprocess.CompletedProcess[str]:
    """SIGTERM makes csvadm cancel. Pacemaker's own timeout would kill it, and QEMU would later pause the guest."""
    child = programs.start(["csvadm", "migrate", "--to", target, "--", name()])
    try:
        output, errors = child.communicate(timeout=deadline - time.monotonic())
    except subprocess.TimeoutExpired:
        child.terminate()
        output, errors = child.communicate()
    return subprocess.CompletedProcess(child.args, child.returncode, output, errors)


def block_on_failure(block: bool) -> None:
    """Chooses whether Pacemaker leaves the guest alone if this migrate_to fails, or restarts it.

    A node that shuts down cannot keep the guest. The block is part of this node's history, so a fence ends it.
    """
    node, resource = ocf.parameter("CRM_meta_on_node"), os.environ.get("OCF_RESOURCE_INSTANCE", "")
    if not node:
        return
    from .pacemaker import Pacemaker
    try:
        cib = Pacemaker().read()
        leaving = cib.attributes(node).get("shutdown", "0") not in ("", "0")
        Pacemaker().set_blocking(cib, resource, block and not leaving)
        if block:
            Pacemaker().count_failed_migration(resource, node)
    except HaError as error:
        print(f"cannot change on-fail for the migration of {name()}: {error}", file=sys.stderr)


def stay(reason: str) -> int:
    """The migration cannot finish, but nothing is wrong with the guest or this node."""
    block_on_failure(state() is State.RUNNING)
    return ocf.fail(ocf.ERR_GENERIC, reason)


def migrate_to() -> int:
    """If csvadm migrate has moved the VM already, nothing is left to do. migrate_from checks that it has arrived.

    Pacemaker reboots the guest after a failure. A pause of either node can cause one, so the agent retries (A3).
    """
    target = ocf.parameter("CRM_meta_migrate_target")
    if not target:
        return ocf.fail(ocf.ERR_ARGS, "the destination of the migration is not given")
    allowed = time_limit() - min(CANCEL_S, time_limit() / 2)
    deadline, too_long = time.monotonic() + allowed, f"the migration has not finished after {allowed:.0f} s"
    block_on_failure(False)
    while guest.is_held(name()) and guest.is_launched(name()):
        if time.monotonic() > deadline:
            return stay(too_long)
        time.sleep(POLL_S)
    if not guest.is_launched(name()):
        return ocf.SUCCESS
    give_up = None
    while (done := run_migration(target, deadline)).returncode:
        if TOO_BUSY in done.stderr:
            return stay(programs.complaint(done))
        if time.monotonic() > deadline:
            return stay(f"{too_long}: {programs.complaint(done)}")
        give_up = give_up or time.monotonic() + RETRY_S
        if time.monotonic() > give_up or state() is not State.RUNNING:
            return ocf.fail(ocf.ERR_GENERIC, programs.complaint(done))
        if reason := why_not_retry(target):
            return ocf.fail(ocf.ERR_GENERIC, reason)
        print(f"the migration will be retried: {programs.complaint(done)}", file=sys.stderr, flush=True)
        time.sleep(1)
    keep_destination(target)
    return ocf.SUCCESS


def main(words: list[str]) -> int:
    return ocf.dispatch(words, META_DATA, {"start": start, "stop": stop, "monitor": monitor, "migrate_to": migrate_to,
                                           "migrate_from": arrived}, validate)
