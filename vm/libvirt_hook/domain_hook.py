# SPDX-License-Identifier: GPL-2.0-or-later
"""The logic of libvirt's hook. The lock manager csv.so moves the disks; the hook does what libvirt tells it nothing of.

  migrate begin     A domain is about to migrate to this node. The node that has its disks prepares their handoff.
  restore begin     Saved memory is about to run. It is refused if a disk has changed since (saved.py). The next step
                    reports that, because libvirt 11.3 takes a failure here for success, and deletes a managed save.
  prepare begin     A domain is about to start. It is refused if a snapshot or block job has replaced a disk,
                    or if it would write a VHD or VHDX as a raw disk. Its <shareable/> disks become shared.
                    Its files get the record that keeps csvadm from deleting them.
                    A snapshot's memory is checked here, because a revert has no earlier step (domain_revert.py).
  start begin       QEMU's user is known now. The domain is refused if that user cannot open a view.
                    Each direct disk gets its process.
  started begin     A domain runs, and gets a watcher (domain_watch.py). One with direct disks that waits for a
                    migration is refused if no node had its disks. Restored memory is checked again before it runs.
  reconnect begin   After a restart of libvirtd, a domain gets a watcher if it has none.
  release end       A domain has ended here, or will not come. Nobody waits for its disks any more.

csv.so makes two more calls. They get the path of a file in place of the XML.

  plug begin        A disk is about to be hot-plugged. It is refused if it is out of date, or a VHDX without its view.
  detach end        A file has left a running domain. The marks catch up, and the domain gets a watcher if it has none.

The first two may print a changed XML, which shares all memory with the domain's direct disks.
A refusal goes to standard error, which libvirt shows to the user.
"""
import contextlib
import json
import os
import subprocess
import sys
from xml.etree import ElementTree

from launch import helpers
from launch.errors import KEPT, LaunchError
from launch.files import find
from launch.node import Node

from . import domain, domain_direct, domain_disks, domain_owner, domain_revert, domain_stale, domain_watch, saved
from .domain_switches import remove_past_states
from .runs import run_of

NO_CLUSTER = 5  # exit code: no csvlockd, or not in a cluster; the lock manager knows whether that is wrong


def run(name: str, operation: str, node: Node) -> int:
    """Reads the domain's XML or a path from standard input, and returns the hook's exit status."""
    if operation not in ("plug", "detach"):
        xml = ElementTree.fromstring(text := sys.stdin.buffer.read())
        if operation in ("migrate", "restore"):
            sys.stdout.buffer.write(domain_direct.share_modules(text, xml))
    elif (status := domain_watch.read_status(name)) is not None:
        xml = status
    else:
        return 0

    vm = domain.vm_name(name, xml)
    arriving, runs = node.run_file(vm, "arriving"), node.run_file(vm, "runs")  # lib/vm/vmfile.h
    prepared = node.run_file(vm, "prepared")  # exists if the last migration to this node has a handoff
    restoring = node.run_file(vm, "restoring")  # the id of admitted memory, until its guest may run
    reverting = node.run_file(vm, "reverting")  # a Revert
    holder, bases = node.run_file(vm, "holder"), node.run_file(vm, "bases")  # lib/vm/vmfile.h
    refusal = node.run_file(vm, "refusal")  # the id of refused memory, and the reason

    def is_restore() -> bool:
        return restoring.exists() and restoring.read_text() == (run_of(xml) or "")

    def handoff(verb: str, *paths: str, stderr: int | None = None) -> "subprocess.CompletedProcess[bytes]":
        return subprocess.run(["csv-handoff", verb, "--vm", vm, "--", *paths],
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr)

    if operation == "migrate":
        for file in (prepared, refusal):
            file.unlink(missing_ok=True)
        paths = domain.disks(xml).values()
        fetched = handoff("fetch", *paths) if paths else None
        code = fetched.returncode if fetched else 0
        if not code:
            node.run_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
            arriving.touch()
            if fetched and domain.direct_leases(xml) and "id" in json.loads(fetched.stdout):
                prepared.touch()
        return 0 if code == NO_CLUSTER else code
    if operation == "restore":
        node.run_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        for file in (restoring, refusal):
            file.unlink(missing_ok=True)
        try:
            saved.admit(xml, node)
            restoring.write_text(run_of(xml) or "")
        except LaunchError as error:
            refusal.write_text(json.dumps([run_of(xml), str(error)]))
        return 0
    if operation == "prepare":
        domain_owner.record(xml)
        snapshots = domain_revert.Snapshots(name)
        if refusal.exists():
            memory, reason = json.loads(refusal.read_text())
            refusal.unlink()
            if memory == run_of(xml):
                domain_stale.check(xml, snapshots, [], node)  # This refusal is more useful: it names the newer file.
                raise LaunchError(reason)
        for file in (node.run_file(vm, "writer"), runs, reverting, holder, bases):
            file.unlink(missing_ok=True)
        remove_past_states(name)
        revert = None if is_restore() else snapshots.revert()
        domain_stale.check(xml, snapshots, revert.bases if revert else [], node)
        if revert:
            saved.admit(xml, node, revert=revert)
            node.run_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
            domain_revert.guard_bases(bases, revert.bases)
            revert.store(reverting)
            restoring.write_text(run_of(xml) or "")
        domain_disks.check_formats(xml, node)
        domain_disks.share_for_domain(xml, node)
    elif operation == "start":
        domain_disks.check_views(xml, node)
        domain_direct.finish(vm, xml, node)
        helpers.finish(vm, node)
        domain_direct.start(vm, xml, node, is_restore() or arriving.exists())
    elif operation == "plug":
        path = os.fsdecode(sys.stdin.buffer.read())
        if disk := find(path):
            domain_stale.check_plugged(xml, path, disk, domain_revert.Snapshots(name), node)
            domain_disks.check_plugged(disk, node)
    elif operation == "detach":
        domain_watch.catch_up(name, node)
        pid = domain_watch.qemu_pid(name)
        domain_watch.start(name, xml, node, os.pidfd_open(pid), saved.Writer.of(vm, pid), {})
    elif operation == "release":
        domain_direct.finish(vm, xml, node)
        for verb in ("abort", "finish"):
            handoff(verb, stderr=subprocess.DEVNULL)  # Usually there is no handoff.
        never_ran = holder.exists() or (restoring.exists() and not runs.exists())
        for file in (arriving, prepared, restoring, reverting, refusal):
            file.unlink(missing_ok=True)
        domain_watch.finish(name, xml, node)  # The watcher reads the records that the next line removes.
        helpers.finish(vm, node)
        for file in (runs, holder, bases):
            file.unlink(missing_ok=True)
        if never_ran:
            saved.keep_records(xml, saved.Writer([vm]), node)
        domain_owner.record(xml, list(domain.lasting_disks(xml).values()))  # What it wrote may have moved away.
    else:
        # QEMU has no flush of a direct disk that could fail. No earlier hook can tell a live from an offline migration.
        if operation == "started" and domain.direct_leases(xml) and domain_watch.awaits_guest(name) \
                and not prepared.exists():
            raise LaunchError(f"the domain {name!a} has lost its disks at the source, perhaps with its last writes;"
                              f" destroy it there, and start it again", KEPT)
        pid = domain_watch.qemu_pid(name)
        writer, held = saved.Writer.of(vm, pid), {}
        revert = domain_revert.Revert.load(reverting) if operation == "started" else None
        if revert and domain_watch.is_reverted(name):
            held = saved.admit(xml, node, writer, revert)
            saved.keep_bases(revert.bases, xml, writer, node)
        elif revert and revert.bases:
            raise LaunchError(f"{revert.bases[0]!a} is out of date: it belongs to a snapshot."
                              f" Use virsh snapshot-revert", KEPT)
        elif operation == "started" and domain_watch.is_restored(name):
            held = saved.admit(xml, node, writer)
        restoring.unlink(missing_ok=True)
        domain_owner.record(xml, list(domain.lasting_disks(xml).values()))  # Its backing files are known now.
        with contextlib.suppress(OSError, LaunchError):  # The watcher tries again.
            writer.backing = saved.states(saved.backing_files(xml) if operation == "started" else ())
        domain_watch.start(name, xml, node, os.pidfd_open(pid), writer, held)
    return 0
