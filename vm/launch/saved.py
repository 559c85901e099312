# SPDX-License-Identifier: GPL-2.0-or-later
"""Keeps the saved memory of a libvirt domain from running on a disk that has changed since.

Each run of a domain gets a random id in its live XML, which libvirt stores with the memory. When the run ends, each
disk records that id and the epoch of its lease. Every later writer raises the epoch, and a file that replaces the disk
has no such record.
"""

import contextlib
import shlex
import subprocess
import uuid
from collections.abc import Iterable, Iterator
from pathlib import Path
from xml.etree import ElementTree

from . import domain, shared, stale
from .errors import LaunchError
from .files import File, on_volume

NAMESPACE = "urn:csvfs:run"
RECORD = "trusted.csvfs.run"
ANY_RUN = ""  # the administrator has accepted the disk
VIRSH_S = 60.0


def run_of(xml: ElementTree.Element) -> str | None:
    run = xml.find(f"metadata/{{{NAMESPACE}}}run")
    return None if run is None else run.get("id")


def begin_run(xml: ElementTree.Element) -> None:
    """This waits until libvirt has started the domain, so a hook must not call it."""
    subprocess.run(["virsh", "--connect", "qemu:///system", "metadata", "--live", "--domain", xml.findtext("uuid", ""),
                    "--uri", NAMESPACE, "--key", "csvfs", "--set", f"<run id='{uuid.uuid4().hex}'/>"],
                   check=False, timeout=VIRSH_S)


def private_disks(xml: ElementTree.Element) -> Iterable[str]:
    return domain.disks(xml, ("readonly", "transient", "shareable")).values()


def epochs(paths: Iterable[str]) -> Iterator[tuple[str, File, int]]:
    for path in paths:
        with contextlib.suppress(OSError):  # libvirt reports it
            if (file := on_volume(Path(path))) and (lease := shared.lease_of(file)):
                yield path, file, lease.epoch


def record(paths: Iterable[str], run: str) -> None:
    """Notes that the disks are now as this run has left them."""
    for _, file, epoch in epochs(paths):
        stale.write_attribute(file.entry, RECORD, {"run": run, "epoch": epoch})


def check(xml: ElementTree.Element) -> None:
    """Memory that an older release has saved has no id, and no direct disk."""
    run, direct = run_of(xml), domain.direct_leases(xml)
    for path, file, epoch in epochs(private_disks(xml) if run or direct else ()):
        known = stale.read_attribute(file.entry, RECORD)
        if known.get("epoch") != epoch or known.get("run") not in (run, ANY_RUN):
            also = ", or a direct disk may have lost writes" if direct else ""
            raise LaunchError(f"{path!a} has been changed or replaced since the domain's memory was saved{also}, and"
                              f" that memory would ruin it. Boot the domain instead: virsh start --force-boot discards"
                              f" a managed save. If the disk's content is the same, run"
                              f" csv-vm-launch --accept-disk {shlex.quote(path)}")
