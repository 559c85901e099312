# SPDX-License-Identifier: GPL-2.0-or-later
"""All VMs that this node knows of: those of vm list, its libvirt domains, and the definitions outside vms."""
import contextlib
import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from launch import directory, owner
from launch.containers import VIEW_SUFFIX
from launch.directory import Directory
from launch.errors import LaunchError
from libvirt_hook import domain, domain_owner

from . import domains, machine
from .context import Context, Failure, Json
from .machine import Machine

LAUNCH, LIBVIRT = "vm-launch", "libvirt"  # vm/running.h
USERS_BYTES = 1 << 26


@dataclass(frozen=True)
class Member:
    """node: None while it is stopped; definition: of a csvadm VM; uuid: of a domain that this node's libvirt knows.

    by_disks: it is stopped and another VM has its name, so csvadm can find it only by its disks.
    offline: its definition lies on a volume that would block.
    """
    name: str
    manager: str
    node: str | None
    definition: str | None = None
    uuid: str | None = None
    by_disks: bool = False
    offline: bool = False

    @property
    def key(self) -> tuple[str, str]:
        """Tells it from the others during one command, wherever it runs."""
        return self.manager, self.definition or self.uuid or self.name

    def check_online(self) -> None:
        if self.offline:
            raise Failure("io", f"the volume of {self.name} cannot be read now", "see csvadm status")

    def load(self, context: Context) -> Machine:
        self.check_online()
        if self.manager != LIBVIRT and not self.definition:
            raise Failure("inval", f"neither csvadm nor libvirt has a definition of {self.name}",
                          "use the backups of the program that started it")
        vm = machine.find(Context(context.node, {"vm": vars(self)}))
        vm.context = context
        return ByDisks(**vars(vm)) if self.by_disks else vm


class ByDisks(Machine):
    """A command with its name would reach the other VM, and freeze that one's guest."""

    def disk_options(self) -> list[str]:
        root = self.own_disks[0].part.root
        state = [held for held in self.of_kind("nvram", "tpm") if held.entry.path.is_relative_to(root)]
        return [f"--disk={held.entry.path}" for held in (*self.own_disks, *state)]

    def checkpoint(self, verb: str, *words: str) -> Json:
        options = [*words[1:], "--no-freeze", *([] if "--disk" in words else self.disk_options())]
        return self.context.csvadm("vm", "checkpoint", *options, "--", verb, self.name, *words[:1])


class Roster:
    """copies: the VMs of mounted snapshots; volumes, offline: as in tools/csvadm/vm/inventory.h."""

    def __init__(self, context: Context) -> None:
        answer = context.csvadm("node", "answer", "vms")
        self.context, self.node = context, str(answer["node"])
        self.volumes: list[Json] = answer["volumes"]
        self.offline: list[Json] = answer["offline"]
        self.rows: list[Json] = answer["vms"]
        self.add_outside_definitions()
        self.add_domains()
        protected = [each["dir"] for each in self.volumes if each.get("original") and is_read_only(each["dir"])]
        copies = [row for row in self.rows if domain_owner.is_below(row["definition"] or "", protected)]
        self.copies = [self.member(row) for row in answer["unnamed"] + copies]
        self.members = sorted((self.member(row) for row in self.rows if row not in copies), key=lambda each: each.name)

    def member(self, row: Json) -> Member:
        has_namesake = any(other is not row and other["name"] == row["name"] for other in self.rows)
        return Member(row["name"], row["manager"], row["node"], row["definition"], row.get("uuid"),
                      has_namesake and not row["node"], self.is_offline(row["definition"] or ""))

    def is_offline(self, path: str) -> bool:
        return domain_owner.is_below(path, [each["dir"] for each in self.offline])

    def is_elsewhere(self, member: Member) -> bool:
        return member.node not in (None, self.node)

    def add_outside_definitions(self) -> None:
        for path in (path for each in self.volumes if not each.get("original") for path in started(Path(each["dir"]))):
            if any(row["definition"] == path for row in self.rows):
                continue
            try:
                row = self.context.csvadm("vm", "show", path, quiet=True)
            except Failure as failure:
                failure.pass_interrupt()
                row = {"name": Path(path).stem, "manager": LAUNCH, "node": None, "definition": path}
            self.rows = [*(other for other in self.rows if other["definition"] or any(
                other[key] != row[key] for key in ("name", "manager", "node"))), row]

    def add_domains(self) -> None:
        running = [row for row in self.rows if row["manager"] == LIBVIRT]
        for xml in domain_owner.parse(domain_owner.read_definitions()):
            name = xml.findtext("name", "")
            row = next((row for row in running if row["name"] == name and self.may_run_on(xml, row["node"])), None)
            if not row:
                self.rows.append(row := {"name": name, "manager": LIBVIRT, "node": None, "definition": None})
            row["uuid"] = xml.findtext("uuid")
        for row in (row for row in running if row["node"] == self.node and "uuid" not in row):  # It is transient.
            try:
                row["uuid"] = domains.read(row["name"]).findtext("uuid")
            except Failure as failure:
                failure.pass_interrupt()

    def may_run_on(self, xml: ElementTree.Element, node: str) -> bool:
        """Another node may run another domain of this name. The leases of the disks tell."""
        if node == self.node:
            return True
        try:
            return any(self.is_offline(path) or self.is_leased(path) for path in domain.lasting_disks(xml).values())
        except Failure as failure:
            failure.pass_interrupt()
            return True

    def is_leased(self, path: str) -> bool:
        lease = self.context.csvadm("vhd", "info", path.removesuffix(VIEW_SUFFIX), quiet=True).get("lease")
        return bool(lease and lease["node"])


def is_read_only(folder: str) -> bool:
    return bool(os.statvfs(folder).f_flag & os.ST_RDONLY)


def started(root: Path) -> Iterator[str]:
    """The definitions outside vms that a VM has been started from, and that still exist (launch/owner.py)."""
    lines = []
    with contextlib.suppress(FileNotFoundError, LaunchError):
        entry = Directory.at(root).file(owner.USERS)
        lines = [] if entry.status.st_uid else directory.read(entry, USERS_BYTES).splitlines()
    for line in lines:
        with contextlib.suppress(ValueError, KeyError):
            if (path := root / json.loads(line)["definition"]).is_file():
                yield os.path.realpath(path)
