# SPDX-License-Identifier: GPL-2.0-or-later
"""Keeps the saved memory of a libvirt domain from running on a disk that has changed since.

Each run of a domain gets a random id in its live XML, which libvirt stores with the memory. When the run ends, each
disk records that id and the epoch of its lease. Every later writer raises the epoch, and a file that replaces the disk
has no such record. A snapshot or a dump stores the memory too, and then resumes the guest, so each resume begins a run.

The lease is free before that record is made, and again while a restore loads the memory. So the name of its last holder
must show that no other writer has come between.
"""

import contextlib
import json
import shlex
import subprocess
import time
import uuid
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

from . import domain, shared, stale
from .errors import INVALID, KEPT, LaunchError
from .files import File, on_volume
from .images import ImageState
from .node import Node

NAMESPACE = "urn:csvfs:run"
RECORD = "trusted.csvfs.run"
ANY_RUN = ""  # the administrator has accepted the disk
RETRY_S = 2.0
LOCAL_NODE = 0  # the node id in the leases of a volume with lock=local


@dataclass
class Writer:
    """How leases name the QEMU of one run. RUN_DIR/vm/NAME.writer has a copy while the run may make records.

    names: the VM's, and the one that a process has without csvlockd (fs/lease/vm.h).
    untaken: the state of each disk whose lease was free after a restore. A paused guest may not take it.
    """
    names: list[str]
    untaken: dict[str, list[int]]

    @classmethod
    def of(cls, vm: str, pid: int, restored: Iterable[str]) -> "Writer":
        started = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19])
        return cls([vm, f"{pid}:{started}"], {path: state_of(file, lease)
                                              for path, file, lease in leases(restored) if not lease.alive})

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


def state_of(file: File, lease: ImageState) -> list[int]:
    """This changes when the file is replaced or opened for writing."""
    return [file.entry.status.st_ino, lease.epoch]


def run_of(xml: ElementTree.Element) -> str | None:
    run = xml.find(f"metadata/{{{NAMESPACE}}}run")
    return None if run is None else run.get("id")


def begin_run(xml: ElementTree.Element, node: Node) -> None:
    """This waits until libvirt has started the domain, so a hook must not call it. A long job makes virsh fail."""
    if not any(leases(private_disks(xml))):
        return
    words = ["virsh", "--connect", "qemu:///system", "metadata", "--live", "--domain", xml.findtext("uuid", ""),
             "--uri", NAMESPACE, "--key", "csvfs", "--set", f"<run id='{uuid.uuid4().hex}'/>"]
    pause = RETRY_S
    while subprocess.run(words, check=False).returncode:
        time.sleep(pause)
        pause *= 2
    node.cluster_id()  # csvlockd may be away when the run ends.


def private_disks(xml: ElementTree.Element) -> Iterable[str]:
    return domain.disks(xml, ("readonly", "transient", "shareable")).values()


def leases(paths: Iterable[str]) -> Iterator[tuple[str, File, ImageState]]:
    for path in paths:
        with contextlib.suppress(OSError):  # libvirt reports it
            if (file := on_volume(Path(path))) and (lease := shared.lease_of(file)):
                yield path, file, lease


def backing_states(xml: ElementTree.Element, path: str) -> dict[str, list[int]]:
    return {below: state_of(file, lease) for below, file, lease in leases(domain.backing_files(xml, path))}


def accept(path: str) -> None:
    for _, file, lease in leases([path]):
        stale.write_attribute(file.entry, RECORD, {"run": ANY_RUN, "epoch": lease.epoch})


def record(paths: Iterable[str], xml: ElementTree.Element, writer: Writer, node: Node) -> None:
    """Marks each disk that is still as the run of that XML has left it."""
    for path, file, lease in leases(paths if run_of(xml) else ()):
        untaken = writer.untaken.get(path) == state_of(file, lease)
        # A later run on this node has the same name, but removes the copy before it takes a lease.
        if (untaken or writer.held_last(lease, node)) and Writer.load(writer.names[0], node) == writer:
            stale.write_attribute(file.entry, RECORD, {"run": run_of(xml), "epoch": lease.epoch,
                                                       "backing": backing_states(xml, path)})


def keep_records(xml: ElementTree.Element, loader: Writer, node: Node) -> None:
    """After a restore that has failed before the guest ran. The leases that its QEMU took have changed nothing."""
    for _, file, lease in leases(private_disks(xml)):
        known = stale.read_attribute(file.entry, RECORD)
        if known.get("epoch") == lease.epoch - 1 and known["run"] == run_of(xml) and loader.held_last(lease, node):
            stale.write_attribute(file.entry, RECORD, {**known, "epoch": lease.epoch})


def check(xml: ElementTree.Element, node: Node, loader: Writer | None = None) -> None:
    """loader: the QEMU that has loaded the memory and is about to run it, which may have taken each lease once.

    Memory that an older release has saved has no id, and no direct disk.
    """
    run, direct = run_of(xml), domain.direct_leases(xml)
    for path, file, lease in leases(private_disks(xml) if run or direct else ()):
        known = stale.read_attribute(file.entry, RECORD)
        epochs = [lease.epoch, lease.epoch - 1] if loader and loader.held_last(lease, node) else [lease.epoch]
        changed = [f"{below!a}, a backing file of {path!a}," for below, state in backing_states(xml, path).items()
                   if known.get("backing", {}).get(below, state) != state]
        if known.get("epoch") not in epochs or known.get("run") not in (run, ANY_RUN):
            changed = [ascii(path)]
        for what in changed:
            also = ", or a direct disk may have lost writes" if direct else ""
            raise LaunchError(f"{what} has been changed or replaced since the domain's memory was saved{also}, and"
                              f" that memory would ruin it. Boot the domain instead: virsh start --force-boot discards"
                              f" a managed save. If the disk's content is the same, run"
                              f" csv-vm-launch --accept-disk {shlex.quote(path)}", KEPT if loader else INVALID)
