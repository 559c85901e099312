# SPDX-License-Identifier: GPL-2.0-or-later
"""The watcher: a process beside each QEMU that marks a disk's file when the guest stops writing to it (stale.py).

It has a monitor of its own and ends with QEMU. Block jobs send events. A snapshot sends none, but QEMU reopens the old
file for reading, which inotify reports. Only then does the watcher ask for file names, because query-block makes QEMU's
main loop wait for the volume. It has no file open on the volume, so it holds no lease.

It also closes the files that a block job has taken out of a disk. QEMU would keep them open, and csvfs would go on
protecting them, because the nodes of its command line exist until they are deleted.
"""
import contextlib
import ctypes
import errno
import fcntl
import os
import re
import select
import socket
import sys
import time
import traceback
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from . import helpers, stale
from .definition import Definition, load
from .errors import BUSY, LaunchError
from .files import Entry, File
from .node import Node
from .qemu import disk_device
from .qmp import Qmp
from .resolver import check, take

DEVICES = "/machine/peripheral"
NO_DRIVE = re.compile(r"Property '[^']*\.drive' not found$")
POLL_S = 1.0  # for a change that causes no event, and between attempts to write a mark
END_S = 30.0  # how long a start waits for the watcher of the last run
MOVE_JOB = "csvfs-move-"  # csvadm vm move decides by its own record which files are current
IN_CLOSE_WRITE = 0x08  # inotify(7)


@dataclass
class Tracked:
    """A disk. written: every file that the guest has written through it; recorded: what the marks say now."""
    written: dict[tuple[int, int], Entry] = field(default_factory=dict)
    recorded: tuple[tuple[int, int] | str, bool] | None = None  # the current file, and whether a job may switch
    settled: tuple[tuple[int, int] | str, bool] | None = None  # the same before a job became ready
    depth: int = sys.maxsize  # the number of its backing files: a commit or a hot-plug reduces it


class Watcher:
    """Follows the disks of one VM, also hot-plugged ones. disks and roots are indexed by the device's id."""

    def __init__(self, definition: Definition, node: Node, monitor: Qmp) -> None:
        self.helpers = helpers.of(definition.name, node)
        self.node = node
        self.resolver = node.resolver
        self.monitor = monitor
        self.libc = ctypes.CDLL(None)
        self.inotify: int = self.libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)  # -1: only polling remains
        self.types_without_drive = {"string"}  # The list of devices also has its own property "type".
        self.roots = self.read_roots()
        self.has_guest = False
        self.job_changed = False
        self.job_ready = False  # since the last refresh
        self.followed = definition.source.path
        self.follow(definition)

    def follow(self, definition: Definition) -> None:
        self.definition = definition
        self.disks: dict[str, Tracked] = {}
        self.nodes: dict[str, list[str]] = {}  # of the command line, each disk's top node first
        for index, disk in enumerate(definition.disks):
            entry = disk.top.file.entry
            state = entry.inode, False
            if disk.io == "direct":  # No block job can take it away from the guest.
                continue
            if disk.top.file.writes:
                self.disks[disk_device(index, disk)] = Tracked({entry.inode: entry}, recorded=state, settled=state,
                                                               depth=len(disk.backing))
            self.nodes[disk_device(index, disk)] = [
                f"disk{index}", *(f"disk{index}-{depth}" for depth in range(len(disk.backing)))]
            self.notify_on_close(entry)

    def follow_move(self) -> None:
        """csvadm vm move records the new definition when QEMU has switched to its files."""
        with contextlib.suppress(OSError, LaunchError):
            path = Path(os.fsdecode(self.node.run_file(self.definition.name, "definition").read_bytes()[:-1]))
            if path != self.followed and path.is_absolute():
                self.followed = path
                self.follow(load(path, self.node))

    def notify_on_close(self, entry: Entry) -> None:
        self.libc.inotify_add_watch(self.inotify, entry.handle.encode(), IN_CLOSE_WRITE)

    def read_roots(self) -> dict[str, str]:
        """The top block node of each device that has one. This causes no I/O.

        It runs every second, and QEMU reads its monitor one byte at a time. So it asks as little as it can.
        """
        roots = {}
        for child in self.monitor.execute("qom-list", path=DEVICES):
            if child["type"] in self.types_without_drive:
                continue
            try:
                roots[child["name"]] = self.monitor.execute("qom-get", path=f"{DEVICES}/{child['name']}",
                                                            property="drive")
            except LaunchError as error:
                if NO_DRIVE.search(str(error)):  # Otherwise the device may just have been unplugged.
                    self.types_without_drive.add(child["type"])
        return roots

    def find_defined(self, name: str, block: str) -> Entry | None:
        """The file of the definition that QEMU has opened under this name."""
        for index, disk in enumerate(self.definition.disks):
            file = disk.top.file
            if block == f"disk{index}" and (disk.device or name == str(file.path) and is_linked(file.entry)):
                return file.entry  # even if it has been renamed since
        for file in self.definition.images():
            if name == file.entry.handle:
                return file.entry
        return None

    def find(self, name: str, block: str) -> tuple[Entry | None, str]:
        """The file behind one of QEMU's names, or None if the definition could not name it; and its plain name."""
        if defined := self.find_defined(name, block):
            return defined, name
        source, authors = self.definition.source, map(str, self.definition.authors)
        with self.resolver.holding("follow", name, source.path.parent, source.root, *authors) as (answer, pid):
            name, held = check(answer)["name"], answer["file"]
            return self.find_defined(name, block) or (take(pid, held) if held else None), name

    def record(self, disk: Tracked, current: Entry | None, name: str, may_switch: bool, depth: int) -> None:
        """Updates the marks if the disk's state has changed."""
        # A checkpoint gives a view the inode of the new child. The guest has not left the disk by that.
        for entry in disk.written.values():
            with contextlib.suppress(OSError):
                entry.status = os.fstat(entry.descriptor)
        disk.written = {entry.inode: entry for entry in disk.written.values()}
        if current and current.inode not in disk.written:
            disk.written[current.inode] = current
            self.notify_on_close(current)
        file: tuple[int, int] | str = current.inode if current else name
        state = file, may_switch
        if state == disk.recorded:
            disk.depth = depth
            return
        disk.recorded = None  # in case only some of the marks get written
        earlier = [entry for inode, entry in disk.written.items() if inode != file and is_linked(entry)]
        stale.record_switch(earlier, current if current and is_linked(current) else None,
                            str(current.path) if current else name, may_switch)
        if current and is_linked(current):
            top = File(current, self.definition.source.root)
            stale.trust([top])
            if depth < disk.depth:
                stale.ruin_overlays(top, self.resolver)
        disk.recorded, disk.depth = state, depth

    def refresh(self) -> None:
        """Asks QEMU which file each disk writes to."""
        ready = any(map(may_switch_now, self.monitor.execute("query-block-jobs")))
        roots, unseen = self.read_roots(), set(self.disks)
        for device in self.monitor.execute("query-block"):
            name = device.get("qdev", "").removeprefix(f"{DEVICES}/").removesuffix("/virtio-backend")
            block = device.get("inserted")
            if name not in roots or not block:
                continue
            unseen.discard(name)
            if not block["ro"] and not device["removable"]:
                has_job = roots[name] != block["node-name"] or block["drv"] == "mirror_top"  # a job's filter is on top
                self.record(self.disks.setdefault(name, Tracked()), *self.find(block["file"], block["node-name"]),
                            ready and has_job, block["backing_file_depth"])
        self.record_missed_job(unseen)  # A QEMU that is ending still answers when it has closed its disks.
        self.roots = roots
        self.job_ready = reports_ready_job(self.monitor.events)
        if not self.job_ready:
            for disk in self.disks.values():
                disk.settled = disk.recorded

    def close_unused(self) -> None:
        """QEMU refuses to delete a node that is in use. The nodes of an unplugged disk are left to the user."""
        for device in self.nodes.keys() & self.roots.keys():
            for node in self.nodes[device]:
                with contextlib.suppress(LaunchError):
                    self.monitor.execute("blockdev-del", node_name=node)
        # A name that has become free may be given to a node of the user's.
        left = {node["node-name"] for node in self.monitor.execute("query-named-block-nodes", flat=True)}
        self.nodes = {device: [node for node in nodes if node in left] for device, nodes in self.nodes.items()}

    def wait(self) -> bool:
        """Waits up to POLL_S; whether a disk may have changed its file."""
        if not self.monitor.events and not self.monitor.buffer:
            poller = select.poll()
            for descriptor in (self.monitor.sock.fileno(), self.inotify, *helpers.descriptors(self.helpers)):
                if descriptor >= 0:
                    poller.register(descriptor, select.POLLIN)
            poller.poll(POLL_S * 1000)
        closed = False
        with contextlib.suppress(OSError):
            closed = bool(os.read(self.inotify, 4096))
        moved = self.read_roots() != self.roots
        events, self.monitor.events = self.monitor.events, []
        self.job_changed |= any("JOB" in event["event"] for event in events)
        self.job_ready |= reports_ready_job(events)
        for device in (event["data"].get("device") for event in events if event["event"] == "DEVICE_DELETED"):
            with contextlib.suppress(OSError):  # The volume has failed, or the file is gone.
                self.record_missed_job(self.disks.keys() & {device})
            self.disks.pop(device, None)  # Its id may be given to another disk.
            self.nodes.pop(device, None)
        return closed or moved or self.job_changed

    def record_missed_job(self, devices: Iterable[str]) -> None:
        """QEMU has closed these disks. If a job became ready too late for a refresh, any may have switched before."""
        if not self.job_ready and not reports_ready_job(self.monitor.events):
            return
        for disk in (self.disks[device] for device in devices):
            for inode, entry in disk.written.items():
                if disk.recorded == disk.settled == (inode, False) and is_linked(entry):
                    stale.record_switch([], entry, str(entry.path), may_switch=True)

    def finish(self) -> None:
        """QEMU has ended."""
        with contextlib.suppress(OSError):
            while True:
                self.monitor.events.append(self.monitor.read_message())
        self.record_missed_job(self.disks)

    def check_helpers(self) -> None:
        """QEMU would accept a guest without its disk. If it ends instead, the guest stays at the source."""
        for disk in helpers.take_ended(self.helpers):
            waits = self.monitor.execute("query-status")["status"] == "inmigrate"
            print(f"vm-launch: {disk} has lost its process{'' if waits else '; migrate or restart the VM'}",
                  file=sys.stderr, flush=True)
            if waits:
                self.monitor.execute("quit")

    def pause_for_disks(self) -> None:
        """See trouble.py."""
        with contextlib.suppress(FileNotFoundError, LaunchError):
            if (self.helpers and any(helpers.PAUSE in marks for marks in helpers.marks(self.definition.name, self.node))
                    and self.monitor.execute("query-status")["running"]):
                self.monitor.execute("stop")

    def check_arrival(self) -> None:
        """The commit waits until QEMU locks the images. QEMU 10 does not do that for a guest that arrives paused."""
        status = self.monitor.execute("query-status")["status"]
        self.has_guest = status != "inmigrate"
        if status not in ("inmigrate", "running", "finish-migrate", "postmigrate"):
            with contextlib.suppress(LaunchError):  # An older QEMU lacks the command, and has locked them.
                self.monitor.execute("blockdev-set-active", active=True)

    def run(self) -> None:
        """Returns only by the ConnectionError at QEMU's end."""
        failed = False
        while True:
            self.check_helpers()
            self.pause_for_disks()
            changed = self.wait()
            if not self.has_guest:
                self.check_arrival()
            self.follow_move()
            if changed or failed:
                try:
                    self.refresh()
                    if self.job_changed:
                        self.close_unused()
                        self.job_changed = False
                    failed = False
                except ConnectionError:
                    raise
                except (OSError, LaunchError) as error:
                    if not failed:
                        print(f"vm-launch: cannot record which files the VM writes, will retry: {error}",
                              file=sys.stderr, flush=True)
                    failed = True


def may_switch_now(job: dict[str, Any]) -> bool:
    """A job that has been told to complete is no longer "ready", and may wait long for job-finalize."""
    completes = job["type"] in ("mirror", "commit") and job["status"] in ("waiting", "pending")
    return (job["ready"] or completes) and not job["device"].startswith(MOVE_JOB)


def reports_ready_job(messages: list[dict[str, Any]]) -> bool:
    return any(message.get("event") == "BLOCK_JOB_READY" and not message["data"]["device"].startswith(MOVE_JOB)
               for message in messages)


def is_linked(entry: Entry) -> bool:
    """Whether the file still has a name. An overlay is usually deleted after its commit."""
    try:
        return os.fstat(entry.descriptor).st_nlink > 0
    except OSError as error:
        if error.errno not in (errno.ESTALE, errno.ENOENT):
            raise
        return False


def take_lock(path: Path) -> int:
    """A watcher holds this lock until its last mark is written. A start waits for it here, and so does vm stop."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    deadline = time.monotonic() + END_S
    while time.monotonic() < deadline:
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return descriptor
        time.sleep(0.01)
    os.close(descriptor)
    raise LaunchError(f"{path.stem}: its last run is still recording which disks it wrote; see csvadm status", BUSY)


def start(definition: Definition, node: Node, connection: socket.socket, launchers: Qmp, error_path: Path) -> None:
    """Starts the watcher as a daemon. connection: its monitor; launchers: the other one, which it must not keep."""
    watcher = Watcher(definition, node, Qmp(connection, launchers.sock.gettimeout()))
    lock = take_lock(error_path.with_suffix(".watch"))
    if child := os.fork():
        os.close(lock)
        os.waitpid(child, 0)
        return
    try:
        os.setsid()
        if not os.fork():
            launchers.close()
            os.chdir("/")
            os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
            os.dup2(os.open(error_path, os.O_WRONLY | os.O_APPEND), 1)
            os.dup2(1, 2)
            close_inherited()
            watcher.resolver.pin()
            connection.settimeout(None)
            with contextlib.suppress(ConnectionError):
                watcher.run()
            watcher.finish()
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(0)


def close_inherited() -> None:
    """Closes what the launcher's caller has left open, such as a lock or a pipe. Python's own are close-on-exec."""
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):
            if descriptor > 2 and os.get_inheritable(descriptor):
                os.close(descriptor)
