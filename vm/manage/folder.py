# SPDX-License-Identifier: GPL-2.0-or-later
"""The folder of a new VM. Its definition gets its name last, so an unfinished VM is never listed or started.

A record in the folder says that a command is building it, and the command holds that record's lock. The next command
removes a folder that has the record and no definition. Only root can write the folder until hand_over().
Others may be able to rename it at any time, so all work goes through its descriptor.
"""
import contextlib
import errno
import fcntl
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from launch import definition, directory, owner
from launch.containers import VIEW_SUFFIX
from launch.directory import Directory
from launch.errors import LaunchError
from launch.files import Entry, csvfs_mount
from launch.headers import XATTR_COPY

from . import rewrite, transfer
from .context import Context, Failure, Json, run
from .machine import ACL, SMALL_BYTES, TPM_FILE, Held, Part
from .serving import Image, serve
from .sums import Sums

LOCK, RECORD, DRAFT = ".unfinished", ".unfinished.json", ".definition"
CREATING = ".creating"  # the lock of vm create: tools/csvadm/vm/claim.c


def set_rights(entry: Entry, rights: Json) -> None:
    os.chown(entry.handle, rights["uid"], rights["gid"])
    with contextlib.suppress(OSError):
        os.removexattr(entry.handle, ACL)
    if rights["acl"]:
        os.setxattr(entry.handle, ACL, bytes.fromhex(rights["acl"]))
    os.chmod(entry.handle, rights["mode"])


def write_tpm(parent: Directory, name: str, state: bytes, rights: Json) -> Directory:
    """The caller gives the folder its owner."""
    folder = parent.folder(name) if parent.has(name) else parent.make(name)
    if state:
        folder.store(TPM_FILE, state)
        set_rights(folder.file(TPM_FILE), {**rights, "mode": rights["mode"] & 0o660, "acl": ""})
    return folder


def refuse_namesake(context: Context, name: str, hint: str, volume: Path | None) -> None:
    """A stopped VM on a snapshot yields its name to a new one on the original. volume: None if it is not known yet."""
    for vm in context.csvadm("vm", "list", quiet=True)["vms"]:
        if vm["name"] != name:
            continue
        original = context.original_of(csvfs_mount(Path(vm["definition"]))) if vm["state"] == "stopped" else None
        if not original or volume not in (None, original):
            raise Failure("exist", f"a VM named {name} exists", hint)


def is_locked(path: Path) -> bool:
    """Only root's files count."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    except OSError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        fcntl.flock(descriptor, fcntl.LOCK_UN)
        return False
    except BlockingIOError:
        return not os.fstat(descriptor).st_uid
    finally:
        os.close(descriptor)


class Folder:
    def __init__(self, context: Context, volume: Path, name: str, suffix: str = ".ini") -> None:
        self.context, self.volume, self.name = context, volume, name
        self.path = volume / "vms" / name
        self.definition = self.path / f"{name}{suffix}"
        self.parts: list[Part] = []  # those that have a file here
        self.lock = -1
        self.held: Directory  # while the lock is held

    def resume(self) -> Json | None:
        """Takes the lock of a folder that an interrupted command has left, and returns what that has noted."""
        try:
            self.held = self.open_parent().folder(self.name)
            lock = self.held.file(LOCK)
        except FileNotFoundError:
            return None
        except LaunchError:
            lock = None
        if not lock or lock.status.st_uid:
            raise Failure("exist", f"{self.path} exists", "move it away")
        self.lock = os.open(lock.handle, os.O_RDWR)
        self.take_lock()
        with contextlib.suppress(FileNotFoundError):
            if not (record := self.held.find(RECORD)).status.st_uid:
                return dict(json.loads(directory.read(record, SMALL_BYTES)))
        return {}

    def open_parent(self) -> Directory:
        with contextlib.suppress(LaunchError):
            if csvfs_mount(self.path.parent) == self.volume:
                return Directory.at(self.volume).folder(self.path.parent.name)
        raise Failure("inval", f"{self.path.parent} is a symbolic link, or is not on the volume")

    def take_lock(self) -> None:
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failure("busy", f"another command is making {self.path}", "wait for it") from None

    def note(self, record: Json) -> None:
        self.held.store(RECORD, json.dumps(record).encode())

    def remove(self) -> None:
        """The lock goes last, so that an interrupted removal is continued."""
        for name in sorted(self.held.names(), key=LOCK.__eq__):
            self.held.remove(name)
        os.close(self.lock)
        self.lock = -1
        if self.is_in_place():
            os.rmdir(self.name, dir_fd=Directory.of(self.held.entry).descriptor)

    def is_in_place(self) -> bool:
        return os.path.lexists(self.path) and os.path.samestat(self.path.lstat(), self.held.entry.status)

    def is_published(self) -> bool:
        return self.held.has(self.definition.name)

    def create(self) -> None:
        left = self.resume() if self.lock < 0 else None
        if left:
            raise Failure("busy", f"a move of {self.name} to this volume is not finished", "run csvadm vm move again")
        if left is not None and not any(self.held.has(self.name + end) for end in (".ini", ".xml")):
            self.remove()
        with contextlib.suppress(FileExistsError):
            self.path.parent.mkdir()
            os.chmod(Directory.at(self.volume).folder(self.path.parent.name).entry.handle, 0o755)
        parent = self.open_parent()
        with contextlib.suppress(OSError):
            os.rmdir(self.name, dir_fd=parent.descriptor)
        try:
            self.held = parent.make(self.name)
        except FileExistsError:
            raise Failure("exist", f"{self.path} exists", "move it away") from None
        with self.held.create(LOCK) as lock:
            self.lock = os.dup(lock.fileno())
        self.take_lock()
        self.held.inside.chmod(0o711)

    def refuse_rivals(self) -> None:
        """With the lock held, and before the last look for a definition. tools/csvadm/vm/claim.c has the rule."""
        for home in (Path(volume, "vms", self.name) for volume in self.context.request["volumes"]):
            if not os.path.isdir(home):
                continue
            if is_locked(home / CREATING) or (is_locked(home / LOCK) and not home.samefile(self.path)):
                raise Failure("busy", f"another command is making {home}", "wait for it")

    def refuse_moving(self) -> None:
        """Such a VM may have no definition at present."""
        for home in (Path(volume, "vms", self.name) for volume in self.context.request["volumes"]):
            if os.path.exists(home / RECORD):
                raise Failure("busy", f"a move to {home} is not finished",
                              "run csvadm vm move again, or choose another name")

    @contextlib.contextmanager
    def building(self) -> Iterator[None]:
        """After the block, the VM exists. After an exception, nothing does."""
        self.refuse_moving()  # Otherwise create() would call the old folder of that move an obstacle.
        self.create()
        try:
            self.refuse_rivals()
            self.refuse_moving()
            yield
            refuse_namesake(self.context, self.name, "another command has just made it", self.volume)
            self.context.interruptible = False
            self.publish()
        except BaseException:
            with self.context.undoing():
                if not self.is_published():
                    self.remove()
            raise
        self.held.remove(LOCK)

    def add(self, part: Part) -> Path:
        """The name under which root's programs create the part's file."""
        self.parts.append(part)
        return self.held.inside / part.file_name(self.name)

    def file_of(self, part: Part) -> Entry:
        return self.held.find(part.file_name(self.name))

    def copy_file(self, held: Held) -> None:
        shutil.copyfile(held.entry.handle, self.add(held.part))
        directory.sync(self.file_of(held.part))

    def write(self, part: Part, data: bytes) -> None:
        """A small file, or the state of a TPM."""
        folder, name = self.held, self.add(part).name
        if part.kind == "tpm":
            folder, name = write_tpm(folder, name, data, part.rights), TPM_FILE
        else:
            folder.store(name, data)
        if data and directory.read(folder.file(name), SMALL_BYTES) != data:
            raise Failure("checksum", f"{name} does not read back as it was written")

    def make_disk(self, part: Part, size: int) -> Image:
        """An empty one like the part, without parents."""
        path = self.add(part)
        if part.is_container:
            self.context.csvadm("vhd", "create", path, "--size", str(size), "--logical-sector-size",
                                str(part.sector_size), "--type", "fixed" if part.reserved else "dynamic", quiet=True)
            return Image(self.held.file(path.name + VIEW_SUFFIX), "raw", is_new=True)
        if part.format == "qcow2":
            run("qemu-img", "create", "-f", "qcow2", "-o", f"preallocation={'falloc' if part.reserved else 'off'}",
                path, str(size))
            return Image(self.file_of(part), "qcow2")
        with self.held.create(path.name) as file:
            file.truncate(size)
            if part.reserved:
                os.posix_fallocate(file.fileno(), 0, size)
        return Image(self.file_of(part), "raw", is_new=True)

    def copy_disk(self, held: Held, prefix: list[str]) -> None:
        name = held.entry.path.name
        with serve(held.image(), prefix=prefix) as source:
            size = source.get_size()
            image, sums = self.make_disk(held.part, size), Sums(size)
            with serve(image, writes=True) as target:
                written, _ = transfer.copy(self.context, f"copying {name}", source, target, [(0, size)], sums)
        transfer.verify(self.context, name, image, written, sums)

    def define(self, text: bytes, sections: Json, changes: rewrite.Changes, rights: list[Json]) -> LaunchError | None:
        """Writes the definition as a draft, and returns why vm-launch would refuse it."""
        for candidate in rewrite.candidates(text, sections, changes):
            self.held.store(DRAFT, candidate)
            set_rights(self.held.file(DRAFT), rights[0])  # Whoever can replace a definition must be able to read it.
            self.check_place()
            parsed = self.context.node.resolver.ask("resolve", self.path / DRAFT, self.context.node.boot_dir)
            if parsed.get("sections") == rewrite.changed(sections, changes):
                break
        else:
            if not self.context.node.resolver.ask("find", self.path / DRAFT)["file"]:
                raise Failure("inval", parsed["error"]["message"].replace(DRAFT, self.definition.name))
            raise Failure("inval", "cannot write the new definition, because a value has both kinds of quotes")
        self.hand_over(rights)
        owner.record_owner(self.path / DRAFT, self.context.node.resolver)
        try:
            definition.load(self.path / DRAFT, self.context.node)
        except LaunchError as error:
            return LaunchError(str(error).replace(DRAFT, self.definition.name), error.status)
        return None

    def hand_over(self, rights: list[Json]) -> None:
        """rights: of the definition, and of the folder."""
        for part in self.parts:
            file = self.file_of(part)
            if part.kind in ("boot", "cdrom"):
                os.setxattr(file.handle, XATTR_COPY, str(file.status.st_ino).encode())
            set_rights(file, part.rights)
        set_rights(self.held.file(DRAFT), rights[0])
        set_rights(self.held.entry, rights[1])

    def check_place(self) -> None:
        if not self.is_in_place():
            raise Failure("busy", f"{self.path} has been renamed meanwhile", "run the command again")

    def publish(self) -> None:
        self.check_place()
        if self.is_published():
            raise OSError(errno.EEXIST, os.strerror(errno.EEXIST), str(self.definition))
        self.held.rename(DRAFT, self.definition.name)

    def result(self, manager: str = "vm-launch") -> Json:
        return {"name": self.name, "state": "stopped", "node": None, "manager": manager,
                "definition": str(self.definition)}
