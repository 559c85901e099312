# SPDX-License-Identifier: GPL-2.0-or-later
"""A process beside each libvirt domain that marks a file when one of the domain's disks leaves it (stale.py).

libvirt calls no hook for a snapshot or a pivot, but it rewrites the domain's status file. The watcher follows that file
and ends with QEMU. It keeps nothing open on the volume.

It also ends a domain that waits for a migration if one of its direct disks has lost its process.
"""
import contextlib
import ctypes
import fcntl
import json
import os
import select
import signal
import syslog
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import TextIO
from xml.etree import ElementTree

from . import domain, helpers, saved, stale
from .errors import LaunchError
from .files import on_volume
from .node import Node

ACTIVE_DOMAINS = Path("/run/libvirt/qemu")
IN_MOVED_TO = 0x80  # inotify(7): libvirt writes a new status file and renames it
RETRY_S = 1.0
END_S = 10.0  # how long the end of a domain waits for a watcher whose volume does not answer


def read_status(name: str, part: str = "domain") -> ElementTree.Element | None:
    try:
        return ElementTree.parse(ACTIVE_DOMAINS / f"{name}.xml").find(part)
    except FileNotFoundError:
        return None  # The domain is starting or ending.


def qemu_pid(name: str) -> int:
    return int((ACTIVE_DOMAINS / f"{name}.pid").read_text())


def record_changes(xml: ElementTree.Element, written: dict[str, list[str]], left: Callable[[list[str]], None]) -> None:
    """written: every file that each device has used, the current one last.
    left: gets the file that a device has just left, because an external snapshot may have saved the memory too.
    """
    current = domain.lasting_disks(xml)
    for device in written.keys() - current.keys():
        del written[device]  # Another disk may be plugged in under this name.
    for device, path in current.items():
        before = written.get(device, [])
        if before[-1:] != [path]:
            earlier = [other for other in before if other != path]
            new, *old = (on_volume(Path(each)) for each in (path, *earlier))
            stale.record_switch([file.entry for file in old if file], new.entry if new else None, path)
            written[device] = [*earlier, path]
            left(before[-1:])


def note(lock: TextIO, written: dict[str, list[str]]) -> None:
    """libvirt may remove the status file before the watcher has read it. finish() then goes on from this note."""
    lock.truncate(0)
    print(json.dumps(written), file=lock, flush=True)


def awaits_guest(name: str) -> bool:
    return read_status(name, "job[@async='migration in'][@phase='prepare']") is not None


def refuse_guest(name: str, qemu: int, disk: str, errors: Path) -> None:
    """QEMU would accept a guest without its disk. If it ends instead, the guest stays at the source.

    A QEMU that has the only copy of the guest must never end. libvirt records the next phase, and then needs answers
    from this QEMU, before it ends the source's. So the phase is read again while QEMU cannot answer.
    """
    if not awaits_guest(name):
        return
    signal.pidfd_send_signal(qemu, signal.SIGSTOP)
    try:
        if awaits_guest(name):
            with contextlib.suppress(OSError), errors.open("a") as file:
                print(f"csvfs: {disk} has lost its process, so the migration is refused", file=file)
            signal.pidfd_send_signal(qemu, signal.SIGKILL)
    finally:
        signal.pidfd_send_signal(qemu, signal.SIGCONT)


def watch(name: str, xml: ElementTree.Element, node: Node, qemu: int, lock: TextIO,
          writer: saved.Writer) -> ElementTree.Element:
    """Returns the last XML when the process descriptor qemu says that QEMU has ended."""
    written = {device: [path] for device, path in domain.lasting_disks(xml).items()}
    libc = ctypes.CDLL(None)
    changes = libc.inotify_init1(os.O_CLOEXEC)
    polls = libc.inotify_add_watch(changes, bytes(ACTIVE_DOMAINS), IN_MOVED_TO) < 0
    vm = domain.vm_name(name, xml)
    resumed = node.run_file(vm, "resumed")  # lib/vm/vmfile.h; libvirt writes the status after each resume
    living, failed = helpers.of(vm, node), False
    while True:
        for disk in helpers.take_ended(living):
            with contextlib.suppress(ProcessLookupError):
                refuse_guest(name, qemu, disk, node.run_file(vm, "err"))
        try:
            if (now := read_status(name)) is not None:
                record_changes(now, written, lambda paths: saved.record(paths, xml, writer, node))
                note(lock, written)
                xml = now
            if resumed.exists():
                resumed.unlink()
                threading.Thread(target=saved.begin_run, args=(xml, node), daemon=True).start()
            failed = False
        except (OSError, LaunchError, ElementTree.ParseError) as error:
            if not failed:
                syslog.syslog(syslog.LOG_WARNING, f"csvfs: cannot record the disks of {name!a}, will retry: {error}")
            failed = True
        ends = [qemu, *helpers.descriptors(living)]
        ready = select.select(ends if polls else [*ends, changes], [], [], RETRY_S if polls or failed else None)[0]
        if qemu in ready:
            return xml
        if changes in ready:
            os.read(changes, 65536)


def lock_path(name: str) -> Path:
    """The watcher holds this file's lock while it lives."""
    return ACTIVE_DOMAINS / f"{name}.csvfs"


def try_lock(file: TextIO) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def start(name: str, xml: ElementTree.Element, node: Node, writer: saved.Writer, new_run: bool) -> None:
    """Starts the watcher as a daemon, unless the domain has one from before a restart of libvirtd."""
    qemu = os.pidfd_open(qemu_pid(name))
    with lock_path(name).open("a") as lock:
        if not try_lock(lock):
            return
        note(lock, {device: [path] for device, path in domain.lasting_disks(xml).items()})
        writer.store(node)
        if os.fork():
            return
        os.setsid()
        for descriptor in range(3):  # libvirt waits until the hook's output is closed.
            os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
        if new_run or not saved.run_of(xml):
            node.run_file(domain.vm_name(name, xml), "resumed").touch()
        xml = watch(name, xml, node, qemu, lock, writer)
        # QEMU saves a guest's memory even if a direct disk has lost its writes or its lease. That memory must not run.
        flushed = helpers.flushed(domain.vm_name(name, xml), node)
        if all(flushed) and len(flushed) >= len(domain.direct_leases(xml)):
            saved.record(saved.private_disks(xml), xml, writer, node)


def finish(name: str, xml: ElementTree.Element, node: Node) -> None:
    """A domain that has ended may be started again at once, so its marks must be on the volume by then."""
    vm, deadline = domain.vm_name(name, xml), time.monotonic() + END_S
    with contextlib.suppress(FileNotFoundError), lock_path(name).open() as lock:
        while not (ended := try_lock(lock)) and time.monotonic() < deadline:
            time.sleep(0.01)
        lock_path(name).unlink()
        if ended and (written := lock.read()):
            writer = saved.Writer.load(vm, node)  # The watcher of an older release has none.
            record_changes(xml, json.loads(written),
                           lambda paths: saved.record(paths, xml, writer, node) if writer else None)
            node.run_file(vm, "writer").unlink()
