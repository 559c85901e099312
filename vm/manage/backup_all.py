# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm backup --all.

A node backs up the VMs that run on it, and the stopped ones that no other node has backed up in this round
(destination.py). It lists the VMs again until none is left, and finishes under the same lock as that last list. So a VM
that migrates is either found by its new node, or that node has finished before, and a later node reports it as missed.
"""
import contextlib
import json
import os
import subprocess
from pathlib import Path

from launch.errors import LaunchError

from . import ages, identity
from .bases import Bases
from .context import Context, Failure, Json, as_failure
from .destination import Destination
from .roster import Member, Roster

DONE, ELSEWHERE, EXCLUDED, FAILED = "done", "elsewhere", "excluded", "failed"


def is_excluded(context: Context, member: Member) -> bool:
    return member.name in context.request.get("exclude", "").split(",")


def record_ages(context: Context, roster: Roster) -> None:
    """The records on the volume also know the backups of other nodes."""
    times: dict[tuple[str, str], str | None] = {}
    for member in (member for member in roster.members if not is_excluded(context, member)):
        key = member.name, member.definition or ""
        times.setdefault(key, None)
        try:
            if member.definition or member.uuid:
                times[key] = Bases(member.load(context)).last_time()
        except (Failure, LaunchError, OSError) as error:
            as_failure(error).pass_interrupt()
    ages.schedule(context, times, complete=bool(roster.volumes) and not roster.offline)


def in_own_process(context: Context, member: Member, vm_id: str, series: Path) -> Json:
    request = json.dumps(context.request | {"vm": vars(member), "identity": vm_id})
    words = [context.node.csvadm.with_name("csv-vm-launch"), "--manage", "backup_one", request, series]
    with subprocess.Popen(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as child:
        try:
            printed = child.communicate()[0]
        except Failure:
            child.terminate()
            child.communicate()
            raise
    if child.returncode:
        raise Failure("io", f"its backup has ended with status {child.returncode}", "run the command again")
    answer: Json = json.loads(printed)
    context.warnings += [f"{member.name}: {warning}" for warning in answer["warnings"]]
    if error := answer.get("error"):
        raise Failure("io", error["message"], error["hint"])
    return answer


class Run:
    """rows: the result, by Member.key."""

    def __init__(self, context: Context, dest: Destination) -> None:
        self.context, self.dest = context, dest
        self.rows: dict[tuple[str, str], Json] = {}

    def report(self, member: Member, state: str, reason: str | None = None, **more: object) -> Json:
        self.rows[member.key] = {"vm": member.name, "manager": member.manager, "state": state,
                                 "node": member.node, "backup": None, "reason": reason} | more
        if state == FAILED:
            self.context.warnings.append(f"{member.definition or member.name} is not backed up: {reason}")
        return self.rows[member.key]

    def back_up(self, member: Member, vm_id: str, wait: bool) -> None:
        with self.dest.lock(vm_id, wait):
            with self.dest.round() as state:
                earlier = state["vms"].get(vm_id, {})
            if earlier.get("state") == DONE:
                self.report(member, ELSEWHERE, f"{earlier['node']} has backed it up", node=earlier["node"],
                            backup=earlier["backup"])
                return
            answer = in_own_process(self.context, member, vm_id, self.dest.series_of(member.name, vm_id))
            self.note(vm_id, self.report(member, DONE, node=self.dest.node, backup=answer["backup"]))

    def note(self, vm_id: str, row: Json) -> None:
        """On a full destination the note is lost. Another node then repeats the work, or the report."""
        with contextlib.suppress(OSError), self.dest.round() as state:
            if state["vms"].get(vm_id, {}).get("state") != DONE:
                state["vms"][vm_id] = row

    def has_left(self, member: Member) -> bool:
        roster = Roster(self.context)
        now = [each for each in roster.members if each.key in (member.key, (member.manager, member.name))]
        return bool(now) and all(map(roster.is_elsewhere, now))

    def attempt(self, member: Member, wait: bool) -> None:
        """It leaves no row if another node is at work on the VM, or if the VM has gone to another node."""
        vm_id = None
        try:
            with self.dest.round():
                vm_id = identity.of(self.context, member, create=True)
            if not vm_id:
                member.load(self.context)  # This says why.
                raise Failure("io", "libvirt has not told its UUID", "run the command again")
            self.back_up(member, vm_id, wait)
        except (Failure, LaunchError, OSError) as error:
            failure = as_failure(error)
            failure.pass_interrupt()
            if (wait or not isinstance(error, BlockingIOError)) and not self.has_left(member):
                row = self.report(member, FAILED, "; ".join(filter(None, (str(failure), failure.hint))))
                self.note(vm_id or member.name, row)

    def has_been_tried(self, member: Member, state: Json) -> bool:
        """Only its own node knows the UUID of a domain that is not defined here."""
        if not member.definition and not member.uuid:
            return any((row["vm"], row["manager"]) == (member.name, member.manager) for row in state["vms"].values())
        try:
            return (identity.of(self.context, member) or member.name) in state["vms"]
        except (Failure, LaunchError, OSError) as error:
            as_failure(error).pass_interrupt()
            return member.name in state["vms"]

    def finish(self, roster: Roster, state: Json) -> None:
        if state["began"] == self.dest.began:
            state["nodes"][roster.node] = "finished"
        for member in (member for member in roster.members if member.key not in self.rows):
            if state["nodes"].get(member.node) == "finished" and not self.has_been_tried(member, state):
                self.report(member, FAILED, f"it has come to {member.node} after that node's backups; "
                                            "run the command there")
            else:
                self.report(member, ELSEWHERE, f"it runs on {member.node}")
        for member in roster.copies:
            self.report(member, EXCLUDED, f"{member.definition} lies on a snapshot of a volume")

    def all(self) -> Roster:
        while True:
            with self.dest.round() as state:
                roster = Roster(self.context)
                for member in (member for member in roster.members if is_excluded(self.context, member)):
                    self.report(member, EXCLUDED, "--exclude names it")
                due = [each for each in roster.members if each.key not in self.rows and not roster.is_elsewhere(each)]
                if not due:
                    self.finish(roster, state)
                    return roster
            for wait in False, True:  # The nodes share the stopped VMs, and each waits for the others only at its end.
                for member in (member for member in due if member.key not in self.rows):
                    self.attempt(member, wait)


def main(context: Context, given: str) -> Json:
    roster = Roster(context)
    record_ages(context, roster)  # first, so that the alert also fires if the destination fails or hangs
    if not roster.volumes and not roster.offline:
        raise Failure("noent", "no volume is mounted on this node", "see csvadm status")
    run = Run(context, Destination(Path(os.path.abspath(given)), roster.node))
    roster = run.all()
    record_ages(context, roster)
    context.warnings += [f"the VMs on volume {each['name']} may be missing, because its state is \"{each['state']}\""
                         for each in roster.offline]
    return {"vms": sorted(run.rows.values(), key=lambda row: (row["vm"], row["manager"])),
            "unread_volumes": [each["name"] for each in roster.offline]}
