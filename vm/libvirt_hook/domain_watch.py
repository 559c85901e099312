# SPDX-License-Identifier: GPL-2.0-or-later
"""A process beside each libvirt domain that marks a file when a disk leaves it (domain_switches.py).

libvirt calls no hook for a snapshot or a pivot, but it rewrites the domain's status file. The watcher follows that file
and ends with QEMU. It keeps nothing open on the volume, except the disks of a restored guest that has not run yet.

It also ends a domain that waits for a migration if one of its direct disks has lost its process, and warns of
added memory that such a disk cannot use.
"""
import contextlib
import ctypes
import fcntl
import os
import select
import signal
import syslog
import threading
import time
from pathlib import Path
from typing import TextIO
from xml.etree import ElementTree

from launch import direct, helpers
from launch.errors import LaunchError
from launch.node import Node

from . import domain, domain_direct, domain_revert, libvirt_rpc, runs, saved
from .domain_switches import ACTIVE_DOMAINS, Switches, left_files, remove_past_states

IN_MODIFY = 0x2
IN_MOVED_TO = 0x80  # inotify(7): libvirt writes a new status file and renames it
RETRY_S = 1.0
CONNECT_S = 2.0  # how long the hook waits for the watcher's connection, which libvirt may not accept before its end
END_S = 10.0  # how long the end of a domain waits for a watcher whose volume does not answer


def read_status(name: str, part: str = "domain") -> ElementTree.Element | None:
    try:
        return ElementTree.parse(ACTIVE_DOMAINS / f"{name}.xml").find(part)
    except FileNotFoundError:
        return None  # The domain is starting or ending.


def qemu_pid(name: str) -> int:
    return int((ACTIVE_DOMAINS / f"{name}.pid").read_text())


class Changes:
    """Lets one thread wait for what report_changes() sees."""

    def __init__(self) -> None:
        self.events, self.sender = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)

    def notify(self) -> None:
        with contextlib.suppress(BlockingIOError):
            os.write(self.sender, b".")

    def wait(self, ends: list[int], limit: float | None = None) -> list[int]:
        ready = select.select([*ends, self.events], [], [], limit)[0]
        if self.events in ready:
            os.read(self.events, 65536)
        return ready


def report_changes(masks: dict[Path, int], listeners: list[Changes]) -> None:
    """A thread. A host has few inotify instances, so the listeners share one. If none is left, they poll."""
    libc = ctypes.CDLL(None)
    events = libc.inotify_init1(os.O_CLOEXEC)
    polls = any(libc.inotify_add_watch(events, bytes(path), mask) < 0 for path, mask in masks.items())
    while True:
        for listener in listeners:
            listener.notify()
        if select.select([] if polls else [events], [], [], RETRY_S if polls else None)[0]:
            os.read(events, 65536)


def has_ended(qemu: int) -> bool:
    return bool(select.select([qemu], [], [], 0)[0])


def record_left(left: dict[str, str], xml: ElementTree.Element, log: runs.Log, writer: saved.Writer,
                node: Node) -> None:
    """An external snapshot may have saved the memory that fits these files."""
    if left and (run := runs.run_of(xml)) and log.lasted_until(run, left.values()):
        saved.record(left, xml, run, writer, node)


def awaits_guest(name: str) -> bool:
    return read_status(name, "job[@async='migration in'][@phase='prepare']") is not None


def is_reverted(name: str) -> bool:
    return read_status(name, "job[@async='snapshot']") is not None


def is_restored(name: str) -> bool:
    """Whether a new QEMU has loaded saved memory, and will run it on the files that it has now."""
    return direct.is_incoming(qemu_pid(name)) and not awaits_guest(name) and not is_reverted(name)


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


def warn_of_memory(name: str, xml: ElementTree.Element, errors: Path) -> bool:
    """Returns whether there was a reason. libvirt calls no hook before it plugs memory in."""
    fault = domain_direct.memory_fault(xml) if domain.direct_leases(xml) else None
    if fault:
        warning = f"csvfs: {name!a}: {fault}. The guest can be paused or get I/O errors; see DIRECT.md"
        syslog.syslog(syslog.LOG_WARNING, warning)
        with contextlib.suppress(OSError), errors.open("a") as file:
            print(warning, file=file)
    return bool(fault)


def name_runs(name: str, xml: ElementTree.Element, qemu: int, log: runs.Log, changes: Changes,
              ready: threading.Event, holder: Path) -> None:
    """A thread, because libvirt may keep it waiting. An incoming migration would do so for its whole length.

    It sets ready when it can do no more before the hook has ended.
    """
    while awaits_guest(name) or not any(map(saved.is_on_volume, saved.private_disks(xml))):
        ready.set()
        if qemu in changes.wait([qemu]):
            return
        xml = xml if (now := read_status(name)) is None else now
    while not has_ended(qemu):
        retry = time.monotonic() + RETRY_S  # After a timeout or a restart of libvirtd, this has passed already.
        try:
            with libvirt_rpc.Connection() as libvirt:
                libvirt.open()
                while not has_ended(qemu):
                    run = runs.name_run(libvirt, xml, log, ready)
                    holder.unlink(missing_ok=True)
                    while log.current() == run and not has_ended(qemu):
                        changes.wait([qemu])
        except OSError:
            ready.set()
            select.select([qemu], [], [], max(0.0, retry - time.monotonic()))


def watch(name: str, xml: ElementTree.Element, node: Node, qemu: int, switches: Switches, writer: saved.Writer,
          log: runs.Log, held: dict[str, saved.Hold], changes: Changes) -> ElementTree.Element:
    """Returns the last XML when the process descriptor qemu says that QEMU has ended."""
    vm = domain.vm_name(name, xml)
    living, failed, warned = helpers.of(vm, node), False, False
    while True:
        for disk in helpers.take_ended(living):
            with contextlib.suppress(ProcessLookupError):
                refuse_guest(name, qemu, disk, node.run_file(vm, "err"))
        try:
            with switches.locked():
                now = switches.catch_up(lambda: read_status(name))
                if now is not None:
                    if not has_ended(qemu):
                        domain_revert.release_bases(node.run_file(vm, "bases"), now)
                    has_run = held and read_status(name, ".[@state='running']") is not None
                    for path in held.keys() - set(() if has_run else saved.private_disks(now)):
                        held.pop(path).release()
                    switches.record(now)
            if now is not None:
                record_left(left_files(domain.lasting_disks(xml), now), xml, log, writer, node)
                xml = now
                backing = saved.states(saved.backing_files(xml) - writer.backing.keys())
                if not has_ended(qemu):
                    writer.backing.update(backing)
            failed = False
        except (OSError, LaunchError, ElementTree.ParseError) as error:
            if not failed:
                syslog.syslog(syslog.LOG_WARNING, f"csvfs: cannot record the disks of {name!a}, will retry: {error}")
            failed = True
        warned = warned or warn_of_memory(name, xml, node.run_file(vm, "err"))
        if qemu in changes.wait([qemu, *helpers.descriptors(living)], RETRY_S if failed else None):
            return xml


def lock_path(name: str) -> Path:
    """The watcher holds this file's lock while it lives."""
    return ACTIVE_DOMAINS / f"{name}.csvfs"


def try_lock(file: TextIO) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def start(name: str, xml: ElementTree.Element, node: Node, qemu: int, writer: saved.Writer,
          held: dict[str, saved.Hold]) -> None:
    """Starts the watcher as a daemon, unless the domain has one from before a restart of libvirtd."""
    vm = domain.vm_name(name, xml)
    with lock_path(name).open("a+") as lock:
        if not try_lock(lock):
            return
        switches = Switches(name, lock, node)
        switches.begin(xml)
        writer.store(node)
        log, holder = runs.Log(node.run_file(vm, "runs")), node.run_file(vm, "holder")
        if os.fork():
            return
        os.setsid()
        for_runs, for_disks, ready = Changes(), Changes(), threading.Event()
        masks = {ACTIVE_DOMAINS: IN_MOVED_TO, Path(f"/proc/self/fd/{log.descriptor}"): IN_MODIFY}
        threading.Thread(target=report_changes, args=(masks, [for_runs, for_disks]), daemon=True).start()
        threading.Thread(target=name_runs, args=(name, xml, qemu, log, for_runs, ready, holder), daemon=True).start()
        ready.wait(CONNECT_S)
        for descriptor in range(3):  # libvirt waits until the hook's output is closed.
            os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
        threading.Thread(target=node.cluster_id, daemon=True).start()  # csvlockd may be away when the run ends.
        xml = watch(name, xml, node, qemu, switches, writer, log, held, for_disks)
        for hold in held.values():
            hold.release()
        if holder.exists() or node.run_file(vm, "bases").exists():
            return  # The restore or revert has failed, so the disks still fit its memory.
        # QEMU saves a guest's memory even if a direct disk has lost its writes or its lease. That memory must not run.
        flushed = helpers.flushed(vm, node)
        if all(flushed) and len(flushed) >= len(domain.direct_leases(xml)) and (run := log.current()):
            saved.record(saved.private_disks(xml), xml, run, writer, node)


def catch_up(name: str, node: Node) -> None:
    """Writes the marks that the watcher has not written yet."""
    with lock_path(name).open("r+") as note:
        switches = Switches(name, note, node)
        with switches.locked():
            switches.catch_up(lambda: read_status(name))


def finish(name: str, xml: ElementTree.Element, node: Node) -> None:
    """A domain that has ended may be started again at once, so its marks must be on the volume by then."""
    vm, deadline = domain.vm_name(name, xml), time.monotonic() + END_S
    with contextlib.suppress(FileNotFoundError), lock_path(name).open("r+") as lock:
        while not (ended := try_lock(lock)) and time.monotonic() < deadline:
            time.sleep(0.01)
        lock_path(name).unlink()
        if ended:
            switches = Switches(name, lock, node)
            left = left_files(switches.last_marked(), xml)
            switches.catch_up(lambda: xml)
            if switches.written:
                switches.record(xml)
            if writer := saved.Writer.load(vm, node):  # The watcher of an older release has none.
                record_left(left, xml, runs.Log(node.run_file(vm, "runs")), writer, node)
            node.run_file(vm, "writer").unlink()
    remove_past_states(name)
