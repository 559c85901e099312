# SPDX-License-Identifier: GPL-2.0-or-later
"""The folder of a new VM. Its definition gets its name last, so an unfinished VM is never listed or started.

A record in the folder says that a command is building it, and the command holds that record's lock. The next command
removes a folder that has the record and no definition. Only root can write the folder until it is complete.
"""
import contextlib
import errno
import fcntl
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from launch import definition
from launch.containers import VIEW_SUFFIX
from launch.errors import LaunchError
from launch.files import csvfs_mount

from . import rewrite, transfer
from .context import Context, Failure, Json, run, store, sync
from .machine import ACL, TPM_FILE, Held, Part
from .transfer import Image

LOCK, RECORD, DRAFT = ".unfinished", ".unfinished.json", ".definition"
CREATING = ".creating"  # the lock of vm create: tools/csvadm/vm/claim.c
OWN_COPY = "trusted.csvfs.copy"  # tools/csvadm/vm/delete.c


def set_rights(path: Path, rights: Json) -> None:
    os.chown(path, rights["uid"], rights["gid"], follow_symlinks=False)
    with contextlib.suppress(OSError):
        os.removexattr(path, ACL)
    if rights["acl"]:
        os.setxattr(path, ACL, bytes.fromhex(rights["acl"]))
    path.chmod(rights["mode"])


def write_tpm(folder: Path, state: bytes, rights: Json) -> None:
    folder.mkdir(exist_ok=True)
    if state:
        store(folder / TPM_FILE, state)
        set_rights(folder / TPM_FILE, {**rights, "mode": rights["mode"] & 0o660, "acl": ""})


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

    def resume(self) -> Json | None:
        """Takes the lock of a folder that an interrupted command has left, and returns what that has noted."""
        try:
            self.lock = os.open(self.path / LOCK, os.O_RDWR | os.O_NOFOLLOW)
        except (FileNotFoundError, NotADirectoryError):
            return None
        if os.fstat(self.lock).st_uid or self.path.is_symlink():
            raise Failure("exist", f"{self.path} exists", "move it away")
        self.take_lock()
        with contextlib.suppress(FileNotFoundError):
            if not (self.path / RECORD).lstat().st_uid:
                return dict(json.loads((self.path / RECORD).read_bytes()))
        return {}

    def take_lock(self) -> None:
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failure("busy", f"another command is making {self.path}", "wait for it") from None

    def note(self, record: Json) -> None:
        store(self.path / RECORD, json.dumps(record).encode())

    def remove(self) -> None:
        """The lock goes last, so that an interrupted removal is continued."""
        for path in self.path.iterdir():
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            elif path.name != LOCK:
                path.unlink()
        (self.path / LOCK).unlink()
        os.close(self.lock)
        self.lock = -1
        self.path.rmdir()

    def create(self) -> None:
        left = self.resume() if self.lock < 0 else None
        if left:
            raise Failure("busy", f"a move of {self.name} to this volume is not finished", "run csvadm vm move again")
        if left is not None and not any(os.path.lexists(self.definition.with_suffix(end)) for end in (".ini", ".xml")):
            self.remove()
        with contextlib.suppress(FileExistsError):
            self.path.parent.mkdir()
            self.path.parent.chmod(0o755)
        if self.path.parent.is_symlink() or csvfs_mount(self.path.parent) != self.volume:
            raise Failure("inval", f"{self.path.parent} is a symbolic link, or is not on the volume")
        with contextlib.suppress(OSError):
            self.path.rmdir()
        try:
            self.path.mkdir()
        except FileExistsError:
            raise Failure("exist", f"{self.path} exists", "move it away") from None
        self.lock = os.open(self.path / LOCK, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
        self.take_lock()
        self.path.chmod(0o711)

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
                if not self.definition.exists():
                    self.remove()
            raise
        (self.path / LOCK).unlink()

    def add(self, part: Part) -> Path:
        self.parts.append(part)
        return self.path / part.file_name(self.name)

    def write(self, part: Part, data: bytes) -> None:
        """A small file, or the state of a TPM."""
        path = self.add(part)
        if part.kind == "tpm":
            write_tpm(path, data, part.rights)
            path = path / TPM_FILE
        else:
            store(path, data)
        if data and path.read_bytes() != data:
            raise Failure("checksum", f"{path.name} does not read back as it was written")

    def make_disk(self, part: Part, size: int) -> Image:
        """An empty one like the part, without parents."""
        path = self.add(part)
        if part.is_container:
            self.context.csvadm("vhd", "create", path, "--size", str(size), "--logical-sector-size",
                                str(part.sector_size), "--type", "fixed" if part.reserved else "dynamic", quiet=True)
            return Image(path.with_name(path.name + VIEW_SUFFIX), "raw")
        if part.format == "qcow2":
            run("qemu-img", "create", "-f", "qcow2", "-o", f"preallocation={'falloc' if part.reserved else 'off'}",
                path, str(size))
            return Image(path, "qcow2")
        with open(path, "xb") as file:
            file.truncate(size)
            if part.reserved:
                os.posix_fallocate(file.fileno(), 0, size)
        return Image(path, "raw")

    def copy_disk(self, held: Held, prefix: list[str]) -> None:
        name = held.entry.path.name
        with transfer.serve(held.image(), prefix=prefix) as source:
            size = source.get_size()
            image, sums = self.make_disk(held.part, size), transfer.new_sums(size)
            with transfer.serve(image, writes=True) as target:
                written, _ = transfer.copy(self.context, f"copying {name}", source, target, [(0, size)], sums)
        transfer.verify(self.context, name, image, written, sums)

    def define(self, text: bytes, sections: Json, changes: rewrite.Changes, rights: list[Json]) -> LaunchError | None:
        """Writes the definition as a draft, and returns why vm-launch would refuse it."""
        for candidate in rewrite.candidates(text, sections, changes):
            store(self.path / DRAFT, candidate)
            parsed = self.context.node.resolver.ask("resolve", self.path / DRAFT, self.context.node.boot_dir)
            if parsed.get("sections") == rewrite.changed(sections, changes):
                break
        else:
            raise Failure("inval", "cannot write the new definition, because a value has both kinds of quotes")
        self.hand_over(rights)
        try:
            definition.load(self.path / DRAFT, self.context.node)
        except LaunchError as error:
            return LaunchError(str(error).replace(DRAFT, self.definition.name), error.status)
        return None

    def hand_over(self, rights: list[Json]) -> None:
        """rights: of the definition, and of the folder."""
        for part in self.parts:
            path = self.path / part.file_name(self.name)
            if part.kind in ("boot", "cdrom"):
                os.setxattr(path, OWN_COPY, str(path.stat().st_ino).encode())
            set_rights(path, part.rights)
        set_rights(self.path / DRAFT, rights[0])
        set_rights(self.path, rights[1])

    def publish(self) -> None:
        if os.path.lexists(self.definition):
            raise OSError(errno.EEXIST, os.strerror(errno.EEXIST), str(self.definition))
        (self.path / DRAFT).rename(self.definition)
        sync(self.path)

    def result(self, manager: str = "vm-launch") -> Json:
        return {"name": self.name, "state": "stopped", "node": None, "manager": manager,
                "definition": str(self.definition)}
