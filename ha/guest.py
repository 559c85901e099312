# SPDX-License-Identifier: GPL-2.0-or-later
"""A QEMU on this node, seen through /proc and /run. Nothing here touches a volume or QEMU's monitor, so nothing waits
while I/O pauses, and a pause cannot look like a failure (A3).

A watched QEMU has a mark, RUN_DIR/ha/NAME.vm. Its first line has the pid and the start time, and each further line the
volume's UUID and the id of a mount that QEMU uses. csvfs or csvlockd ends the marked processes when the node loses that
volume (lib/vm/ha_marks.c).
"""
import contextlib
import enum
import fcntl
import os
import select
import signal
from collections.abc import Container
from pathlib import Path
from typing import NamedTuple

from . import programs

RUN_DIR = Path(os.environ.get("CSV_RUN_DIR") or "/run/csvfs")
HA_DIR = RUN_DIR / "ha"


class State(enum.Enum):
    ABSENT = enum.auto()
    INCOMING = enum.auto()  # It waits for a migration, so the guest still runs elsewhere.
    RUNNING = enum.auto()
    LOST = enum.auto()      # It lives, but a disk is gone for good.


def read(path: Path | str) -> str:
    """Empty if the file or its process is gone."""
    try:
        return Path(path).read_text(encoding="utf-8", errors="surrogateescape")
    except OSError:
        return ""


def replace(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_name(f".{os.getpid()}")
    draft.write_text(text, encoding="utf-8")
    draft.rename(path)


def csvfs_mounts(pid: int | str = "self") -> list[tuple[str, str, str]]:
    """The id, device and directory of each csvfs mount that the process sees (proc_pid_mountinfo(5)).

    A mount directly below another one of its LUN is left out, because it is dead (lib/host/dead_mount.h).
    """
    found, replaced = [], set()
    for line in read(f"/proc/{pid}/mountinfo").split("\n"):
        mount, _, filesystem = line.partition(" - ")
        if filesystem.startswith("fuse.csvfs "):
            number, parent, device, _, directory = mount.split(" ")[:5]
            lun = filesystem.split(" ")[1]
            for char in " \t\n\\":
                directory = directory.replace(f"\\{ord(char):03o}", char)
            found.append((number, device, directory, lun))
            replaced.add((parent, directory, lun))
    return [(number, device, directory) for number, device, directory, lun in found
            if (number, directory, lun) not in replaced]


class Qemu(NamedTuple):
    """The start time tells it from a later process with the same pid."""
    name: str
    pid: int
    started: str

    @classmethod
    def of(cls, name: str, pid: int) -> "Qemu | None":
        fields = read(f"/proc/{pid}/stat").rpartition(")")[2].split()
        return cls(name, pid, fields[19]) if fields and fields[0] != "Z" else None

    def lives(self) -> bool:
        return Qemu.of(self.name, self.pid) == self

    def kill(self, seconds: float) -> bool:
        """Whether all its threads have ended in time."""
        try:
            descriptor = os.pidfd_open(self.pid)
        except ProcessLookupError:
            return True
        try:
            if Qemu.of(self.name, self.pid) not in (self, None):
                return True
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(descriptor, signal.SIGKILL)
            return bool(select.select([descriptor], [], [], seconds)[0])
        finally:
            os.close(descriptor)

    def mount_ids(self) -> set[str]:
        """The mounts on which it has a file open. A mount that has been detached keeps its id for that long."""
        try:
            files = list(Path(f"/proc/{self.pid}/fdinfo").iterdir())
        except OSError:
            return set()
        return {line.split()[1] for file in files for line in read(file).splitlines() if line.startswith("mnt_id:")}


def mark_path(name: str) -> Path:
    return HA_DIR / f"{name}.vm"


def unmark(name: str) -> None:
    mark_path(name).unlink(missing_ok=True)


def is_launched(name: str) -> bool:
    return bool(programs.running("vm-launch", name)["running"])


def find(manager: str, name: str) -> Qemu | None:
    pid = programs.running(manager, name)["pid"]
    return Qemu.of(name, pid) if pid else None


def find_launched(name: str) -> Qemu | None:
    """The QEMU that vm-launch has started."""
    marked = read(mark_path(name)).split()
    if marked and (qemu := Qemu(name, int(marked[0]), marked[1])).lives():
        return qemu
    return find("vm-launch", name)


def volumes_at(directories: Container[str]) -> list[programs.Json]:
    """One volume for each directory. A fenced mount that has been detached keeps the directory of the one after it."""
    ordered = sorted(programs.volumes(), key=programs.is_out, reverse=True)
    return list({volume["mount"]: volume for volume in ordered if volume["mount"] in directories}.values())


def mark(qemu: Qemu, mounts: dict[str, str]) -> State:
    """Marks a QEMU. If csvlockd cannot name its volumes now, or /run is full, the next monitor tries again.

    mounts: the device of each mount id. libvirt gives QEMU a mount namespace of its own, which has other ids than ours.
    """
    handles = programs.ask("handle", "list", "--vm", qemu.name).get("handles", [])
    if any(handle["state"] == "armed" for handle in handles):
        return State.INCOMING
    device_of = {directory: device for _, device, directory in csvfs_mounts() if device in mounts.values()}
    used = [(volume["uuid"], number) for volume in volumes_at(device_of)
            for number, device in mounts.items() if device == device_of[volume["mount"]]]
    with contextlib.suppress(OSError):
        replace(mark_path(qemu.name), "".join(f"{a} {b}\n" for a, b in [(qemu.pid, qemu.started), *used]))
    # A csvfs that goes out from now on finds the mark. One that has gone out before says so here.
    if any(programs.is_out(volume) for volume in volumes_at(device_of)):
        unmark(qemu.name)
        return State.LOST
    return State.RUNNING


def watch(qemu: Qemu | None) -> State:
    """The state of a QEMU, which gets a mark if it has none. Only then is csvlockd asked."""
    if not qemu:
        return State.ABSENT
    words = read(mark_path(qemu.name)).split()
    marked = set(words[3::2]) if words[:2] == [str(qemu.pid), qemu.started] else set()
    # The mounts are read first, so that a disk that is removed before an unmount does not count as detached.
    attached = {number: device for number, device, _ in csvfs_mounts(qemu.pid)}
    opened = qemu.mount_ids()
    mounts = {number: attached[number] for number in opened & attached.keys()}
    if not mounts or (marked & opened) - attached.keys():
        return State.LOST if qemu.lives() else State.ABSENT
    return State.RUNNING if marked == mounts.keys() else mark(qemu, mounts)


def is_held(name: str) -> bool:
    """Whether a csvadm is stopping or migrating the VM, and has yet to tell Pacemaker (tools/csvadm/vm/ha.c)."""
    try:
        with open(HA_DIR / f"{name}.hold", "rb") as hold:
            fcntl.flock(hold, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except BlockingIOError:
        return True
    return False
