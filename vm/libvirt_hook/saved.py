# SPDX-License-Identifier: GPL-2.0-or-later
"""Keeps the saved memory of a libvirt domain from running on a disk that has changed since.

When a run of the domain ends (runs.py), each disk records the run's id and the epoch of its lease. Every later writer
raises the epoch, and a file that replaces the disk has no such record.

The lease is free before that record is made, and again while a restore loads the memory. So the name of its last holder
must show that no other writer has come between.
"""

import contextlib
import json
import os
import shlex
import socket
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from launch import shared, stale
from launch.errors import KEPT, LaunchError
from launch.files import File, csvfs_mount, on_volume
from launch.headers import XATTR_RUN
from launch.images import ImageState
from launch.node import Node
from launch.verdict import ANY_RUN, Memory, Saved, judge_memory

from . import domain
from .domain_revert import Revert
from .runs import run_of

BADGE_FD = 1000  # lib/vm/badge.c
LOCAL_NODE = 0  # the node id in the leases of a volume with lock=local


@dataclass
class Writer:
    """How leases name the QEMU of one run. RUN_DIR/vm/NAME.writer has a copy while the run may make records.

    names: the VM's, and the one that a process has without csvlockd (fs/lease/vm.h).
    backing: the state of each backing file at some time during the run.
    """
    names: list[str]
    backing: dict[str, list[int]] = field(default_factory=dict, compare=False)

    @classmethod
    def of(cls, vm: str, pid: int) -> "Writer":
        started = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19])
        return cls([vm, f"{pid}:{started}"])

    @classmethod
    def load(cls, vm: str, node: Node) -> "Writer | None":
        try:
            return cls(**json.loads(node.run_file(vm, "writer").read_text()))
        except (FileNotFoundError, ValueError):
            return None

    def store(self, node: Node) -> None:
        node.run_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        node.run_file(self.names[0], "writer").write_text(json.dumps(asdict(self)))

    def held_last(self, lease: ImageState, node: Node) -> bool:
        return lease.vm in self.names and (lease.node_id == LOCAL_NODE or lease.node_id == node.cluster_id())


def content_epoch(file: File, epoch: int) -> int:
    """The last epoch up to this one in which the file may have been written."""
    known = stale.read_attribute(file.entry, XATTR_RUN)
    return int(known.get("written", epoch)) if known.get("epoch") == epoch else epoch


def state_of(file: File, lease: ImageState) -> list[int]:
    """This changes when the file is replaced or opened for writing, except by a QEMU that only loads memory."""
    return [file.entry.status.st_ino, content_epoch(file, lease.epoch)]


def private_disks(xml: ElementTree.Element) -> Iterable[str]:
    return domain.disks(xml, ("readonly", "transient", "shareable")).values()


def device_of(xml: ElementTree.Element, path: str) -> str | None:
    """None for a floppy drive, and for a file that is no longer a disk."""
    return next((device for device, each in domain.disks(xml).items() if each == path != device), None)


def is_on_volume(path: str) -> bool:
    """This is also true if the volume has failed."""
    return bool(csvfs_mount(Path(path)) or csvfs_mount(Path(os.path.realpath(path))))


def leases(paths: Iterable[str]) -> Iterator[tuple[str, File, ImageState]]:
    for path in filter(is_on_volume, paths):
        if (file := on_volume(Path(path))) and (lease := shared.lease_of(file)):
            yield path, file, lease


def states(paths: Iterable[str]) -> dict[str, list[int]]:
    return {path: state_of(file, lease) for path, file, lease in leases(paths)}


def backing_files(xml: ElementTree.Element) -> set[str]:
    return {below for path in private_disks(xml) for below in domain.backing_files(xml, path)}


def accept(path: str) -> None:
    """Lets any memory run on this disk until its next writer opens it."""
    for _, file, lease in leases([path]):
        if lease.alive:
            raise LaunchError(f"{path!a} is in use, so no saved memory fits it. csvadm vm list shows where it is used")
        accepted = {"run": ANY_RUN, "epoch": lease.epoch}
        with contextlib.suppress(ValueError):  # This command also replaces a damaged record.
            accepted["written"] = content_epoch(file, lease.epoch)
        stale.write_attribute(file.entry, XATTR_RUN, accepted)


def record(paths: Iterable[str], xml: ElementTree.Element, run: str, writer: Writer, node: Node) -> None:
    """Marks each disk that is still as that run has left it."""
    for path, file, lease in leases(paths):
        backing = {below: state_of(lower, held) if writer.held_last(held, node) else writer.backing.get(below, [])
                   for below, lower, held in leases(domain.backing_files(xml, path))}
        # A later run on this node has the same name, but removes the copy before it takes a lease.
        if writer.held_last(lease, node) and Writer.load(writer.names[0], node) == writer:
            stale.write_attribute(file.entry, XATTR_RUN, {"run": run, "epoch": lease.epoch, "backing": backing,
                                                          "device": device_of(xml, path)})


class Hold:
    """Keeps a file open in a socket's queue. Any process that has the socket can close the file for all of them."""

    def __init__(self, descriptor: int) -> None:
        sender, self.queue = socket.socketpair()
        with sender:
            socket.send_fds(sender, [b"."], [descriptor])
        os.close(descriptor)

    def release(self) -> None:
        with self.queue:
            self.queue.recv(1)


def take_leases(xml: ElementTree.Element, loader: Writer, node: Node) -> dict[str, Hold]:
    """QEMU 10 takes no lease until a restored guest runs, so this takes them in QEMU's name.

    The watcher releases them. If it dies, they last as long as QEMU does (migrate/libvirt/inherited.h).
    """
    free = {path: file for path, file, lease in leases(private_disks(xml)) if lease.image and not lease.alive}
    clustered = node.cluster_mounts() if free else []
    held = {}
    for path, file in free.items():
        badge = os.memfd_create(f"csvfs-vm:{loader.names[0 if file.root in clustered else 1]}")
        os.dup2(badge, BADGE_FD, inheritable=False)
        os.close(badge)
        held[path] = Hold(os.open(file.entry.handle, os.O_RDWR))
        os.close(BADGE_FD)
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as qemu:
        qemu.connect(str(node.run_file(loader.names[0], "holder")))  # An older lock manager has made none.
        socket.send_fds(qemu, [b"."], [hold.queue.fileno() for hold in held.values()])
    return held


def carry_over(file: File, lease: ImageState, known: dict[str, Any]) -> None:
    """Records that the lease's last holder writes nothing."""
    stale.write_attribute(file.entry, XATTR_RUN,
                          {**known, "epoch": lease.epoch, "written": content_epoch(file, lease.epoch - 1)})


def keep_bases(bases: Iterable[str], xml: ElementTree.Element, loader: Writer, node: Node) -> None:
    """In a revert that has been admitted. The guest will write to overlays, so this memory goes on fitting."""
    for path, file, lease in leases(bases):
        if loader.held_last(lease, node):
            carry_over(file, lease, {"run": run_of(xml), "backing": states(domain.backing_files(xml, path)),
                                     "device": device_of(xml, path)})


def keep_records(xml: ElementTree.Element, loader: Writer, node: Node) -> None:
    """After a restore that has failed before the guest ran. The leases that its QEMU took have changed nothing."""
    for _, file, lease in leases(private_disks(xml)):
        known = stale.read_attribute(file.entry, XATTR_RUN)
        if known.get("epoch") == lease.epoch - 1 and known["run"] == run_of(xml) and loader.held_last(lease, node):
            carry_over(file, lease, known)


def check(xml: ElementTree.Element, node: Node, loader: Writer | None, revert: Revert | None) -> None:
    """loader: the QEMU that has loaded the memory and is about to run it, which may have taken each lease once.

    Memory has no id if its XML was replaced, or if an older release has saved it. That release has no direct disks,
    and its runs leave no record.
    """
    run, direct = run_of(xml), domain.direct_leases(xml)
    vm, may_be_older = domain.vm_name(xml.findtext("name", ""), xml), not run and not direct
    for path, file, lease in leases(each for each in private_disks(xml) if not revert or each not in revert.unchecked):
        known = stale.read_attribute(file.entry, XATTR_RUN)
        epochs = [lease.epoch, lease.epoch - 1] if loader and loader.held_last(lease, node) else [lease.epoch]
        saved = Saved(run, may_be_older, device_of(xml, path), epochs, lease.vm == vm,
                      states(domain.backing_files(xml, path)) if known else {})
        fit = judge_memory(saved, known)
        if fit in (Memory.FITS, Memory.UNKNOWN):
            continue
        what = ascii(path)
        if fit is Memory.BACKING_CHANGED:
            what = f"{saved.changed_backing(known)[0]!a}, a backing file of {what},"
        if lease.alive and not loader:
            raise LaunchError(f"{path!a} has been changed or replaced since the domain's memory was saved, and is in"
                              f" use now. csvadm vm list shows where the domain runs", KEPT)
        override = f"csv-vm-launch --accept-memory {shlex.quote(path)}"
        if revert:
            raise LaunchError(f"{what} has been changed or replaced since the domain's memory was saved, and that"
                              f" memory may ruin it. Choose another snapshot. Deleting an older snapshot also"
                              f" counts as a change. If that was the only one, the content is the same, and you"
                              f" can repeat the revert after {override}", KEPT)
        also = ", or a direct disk may have lost writes" if direct else ""
        also += ", or the domain's process csv-vm-launch has missed the save" if fit is Memory.SAVE_MISSED else ""
        also += "" if run or may_be_older else ", or the XML is not that of virsh save-image-dumpxml"
        raise LaunchError(f"{what} has been changed or replaced since the domain's memory was saved{also}, and"
                          f" that memory would ruin it. Restore a later save if there is one. Otherwise boot the"
                          f" domain: virsh start --force-boot discards a managed save. If the disk's content is"
                          f" the same, run {override}", KEPT)


def admit(xml: ElementTree.Element, node: Node, loader: Writer | None = None,
          revert: Revert | None = None) -> dict[str, Hold]:
    """Every failure is a refusal, which leaves the memory in its file. Returns what take_leases() does."""
    try:
        held = take_leases(xml, loader, node) if loader else {}
        check(xml, node, loader, revert)
    except Exception as error:
        if isinstance(error, LaunchError) and error.status == KEPT:
            raise
        raise LaunchError(f"cannot check that the disks fit the saved memory: {error}. See csvadm status, and restore"
                          f" the domain again", KEPT) from error
    return held
