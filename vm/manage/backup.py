# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm backup.

1. Remove what an interrupted run has left.  2. Take a checkpoint.  3. Write and verify what differs from the checkpoint
of the last backup.  4. Give the backup its number.  5. Delete the last backup's checkpoint.  6. Apply the retention.

So after a crash at any point, the newest complete backup still has its checkpoint.
"""
import contextlib
import errno
import os
import time
import zlib
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

from launch import directory
from launch.directory import Directory
from launch.errors import LaunchError
from launch.headers import XATTR_SNAPSHOT

from . import archive, damage, domains, layers, machine, retention, transfer
from .archive import Backup
from .bases import Bases
from .context import Context, Failure, Json, as_failure, run
from .machine import Held, Machine
from .own_checkpoints import OwnCheckpoints
from .serving import Image, serve
from .sums import Range, Sums, joined

CHAIN_MAX = 200  # images. qemu-img needs a descriptor for each, and reads through all of them.
PATH_MAX = 4096  # QEMU joins the names of the backing files, and does not shorten the result.


def stamp(vm: Machine, held: Held) -> list[int]:
    """The checkpoint's mark tells it from a later one with the same name and inode.

    Nobody should write its file or a parent, but root can. If their status has changed, the next backup is a full one.
    The result is empty if the last backing file lies on the network, because that has no status.
    """
    chain = [held.entry.path, *vm.parents(held)]
    if held.part.format == "qcow2" and not os.path.exists(chain[-1]) and domains.has_remote_backing(chain[-2]):
        return []
    mark = b"0"
    with contextlib.suppress(OSError):  # A chain's checkpoint has none, and no backup builds on it.
        mark = os.getxattr(held.entry.handle, XATTR_SNAPSHOT)
    files = [held.entry.status, *map(os.stat, chain[1:])]
    return [int(mark.partition(b"/")[0]),
            *(value for file in files for value in (file.st_ino, file.st_size, file.st_mtime_ns))]


class Writer:
    """last: the backup on which this one may build."""

    def __init__(self, vm: Machine, series: Directory, name: str, last: Backup | None, trust: damage.Trust) -> None:
        self.trust, self.token, self.series = trust, "", series
        self.context, self.vm, self.path, self.last = vm.context, vm, series.path / name, last
        self.draft: Directory
        self.files: dict[str, int] = {}
        self.disks: Json = {}
        self.rows: dict[str, Json] = {}
        ready = last and vm.checkpoints().get(last.manifest["checkpoint"]) == "ready"
        self.base = vm.files_of(last.manifest["checkpoint"]) if last and ready else {}

    def add_file(self, name: str, data: bytes) -> None:
        self.draft.store(name, data, archive.MODE)
        if directory.read(self.draft.file(name), archive.FILE_BYTES) != data:
            raise transfer.not_as_written(name)
        self.files[name] = zlib.crc32(data)

    def sound_chain(self, disk: str) -> list[Json]:
        """That of the last backup. A Failure says why the new one may not build on it."""
        assert self.last
        if doubt := self.trust.doubt(self.last, disk):
            raise Failure("damaged", doubt)
        chain = layers.open_chain(self.last, disk).links()
        oldest = os.fsencode(self.path) + b"".join(os.fsencode(f"/../{link['backup']}") for link in chain)
        if len(chain) >= CHAIN_MAX or len(oldest) + len(f"/{disk}.qcow2") >= PATH_MAX:
            raise Failure("inval", f"it would need {len(chain)} earlier ones, which is too many for qemu-img")
        if self.context.request.get("verify") or chain != self.last.manifest["disks"][disk]["chain"]:
            damage.verify(self.context, self.last, disk)
        return chain

    def changes(self, held: Held, size: int) -> tuple[list[Range], list[Json]]:
        """Since the last backup, with its chain. A Failure says why they are not known."""
        assert self.last
        part, before = held.part, self.last.manifest["disks"].get(held.part.name)
        name = held.entry.path.name if held.read_only else self.base.get(str(Path(part.root, part.path)))
        if not name or not before:
            raise Failure("noent", "the checkpoint of the last backup is gone, or does not have this disk")
        if not before["source"]:
            raise Failure("inval", "its backing file on the network may have changed")
        old = Held(part, held.beside(name), held.layers, held.backing)
        try:
            unchanged = before["source"] == stamp(self.vm, old)
        except (OSError, LaunchError):  # A parent is gone.
            unchanged = False
        if not unchanged or before["size"] != size or before["format"] != part.format:
            raise Failure("inval", "the disk has been resized or replaced, or a file that the last backup read has been"
                                   " changed")
        chain = self.sound_chain(part.name)
        found = [] if held.read_only else self.context.csvadm(
            "clone", "diff", *(["--qcow2"] if part.format == "qcow2" else []), old.view.path, held.view.path)["ranges"]
        return joined(((each["offset"], each["offset"] + each["length"]) for each in found), size), chain

    def add_sums(self, disk: str, sums: Sums) -> None:
        name = f"{disk}.crc32"
        with self.draft.storing(name, archive.MODE) as file:
            sums.write(file)
        self.files[name] = sums.crc()
        with open(self.draft.file(name).handle, "rb") as file:
            if Sums.read(file, sums.size).crc() != self.files[name]:
                raise transfer.not_as_written(name)

    def add_disk(self, held: Held) -> None:
        name, path = held.part.name, self.draft.inside / f"{held.part.name}.qcow2"
        state = stamp(self.vm, held)  # before the copy, so that the next backup notices a change during it
        with serve(held.image(), prefix=self.vm.prefix) as source:
            size = source.get_size()
            changed, sums = [(0, size)], Sums(size)
            chain: list[Json] = []
            try:
                if self.last:
                    (changed, chain), sums = self.changes(held, size), self.last.sums(name)
            except Failure as failure:
                if failure.code == "intr":
                    raise
                self.context.warnings.append(f"the backup of {name} is a full one: {failure}")
            backing = ["-u", "-F", "qcow2", "-b", archive.backing_name(chain[-1], name)] if chain else []
            run("qemu-img", "create", "-f", "qcow2", *backing, path, str(size))
            # Only whole clusters are written, so QEMU needs no earlier backup, whose header a user may have changed.
            image = Image(self.draft.file(path.name), "qcow2", direct=False)
            with serve(image, writes=True) as target:
                written, read = transfer.copy(self.context, f"backing up {name}", source, target, changed, sums)
        layers.read_back(self.context, self.draft.file(path.name), written, sums)
        self.add_sums(name, sums)
        self.disks[name] = {"size": size, "format": held.part.format, "source": state,
                            "chain": [*chain, {"backup": self.path.name, "bytes": path.stat().st_size}]}
        self.rows[name] = {"disk": name, "kind": "incremental" if chain else "full", "size": size, "read_bytes": read,
                           "file": str(self.path / path.name)}

    def add_disks(self, disks: list[Held]) -> None:
        """A disk is written again if a check has meanwhile found damage in what it builds on."""
        due = disks
        while due:
            self.token = self.trust.begin()
            for held in due:
                self.add_disk(held)
            due = [held for held in disks if self.last and self.rows[held.part.name]["kind"] == "incremental"
                   and self.trust.doubt(self.last, held.part.name)]

    def write(self, checkpoint: str | None, gaps: list[str]) -> None:
        """Without a checkpoint, the caller keeps the VM stopped."""
        vm = self.vm
        self.draft = self.series.make(f"{self.path.name}.part")
        parts = vm.at(checkpoint) if checkpoint else vm.held
        when = (vm.list_checkpoint(checkpoint)["checkpoints"][0]["time"] if checkpoint else
                time.strftime(archive.TIME, time.gmtime()))
        self.add_disks([held for held in parts if held.part.kind == "disk"])
        for held in parts:
            if held.part.kind in ("nvram", "tpm", "boot"):
                self.add_file(held.part.name, held.read())
        self.add_file("definition.ini" if vm.loaded else "domain.xml", vm.text)
        archive.write_json(self.draft, archive.MANIFEST, {
            "vm": vm.name, "time": when, "checkpoint": checkpoint, "left_out": gaps, "missing": list(vm.out_of_reach),
            "disks": self.disks, "files": self.files, "parts": [asdict(held.part) for held in vm.held],
            "rights": vm.rights, "sections": vm.sections, "series": self.trust.series, "token": self.token})
        self.context.interruptible = False
        if self.series.find(self.draft.path.name).inode != self.draft.entry.inode:
            raise Failure("busy", f"{self.draft.path} has been replaced meanwhile", "run the command again")
        self.draft.limit_mode()
        self.series.rename(self.draft.path.name, self.path.name)


def newest(context: Context, folder: Directory) -> Backup | None:
    for name in archive.names(folder)[-1:]:
        try:
            return Backup(folder, name)
        except Failure as failure:
            context.warnings.append(f"this backup is a full one: {failure}")
    return None


def tidy(own: OwnCheckpoints, folder: Directory, last: Backup | None) -> None:
    archive.remove_drafts(folder)
    own.delete(keep=last.manifest["checkpoint"] if last else None)


def find_gaps(context: Context, vm: Machine) -> list[str]:
    """What the backup will not hold. For a disk, the administrator has to accept that."""
    disks = [(held.entry.path.name, "is shared, is a LUN or is not on a volume") for held in vm.of_kind("shared")]
    disks += [(f"the disk {device}", why) for device, why in vm.out_of_reach.items()]
    for disk, why in disks:
        if not context.request.get("partial"):
            raise Failure("inval", f"{disk} {why}", "add --partial to leave it out")
    gaps = [*(f"{disk}, which {why}" for disk, why in disks), *vm.other_gaps,
            *(f"the internal snapshots of {held.entry.path.name}" for held in vm.of_kind("disk")
              if held.part.format == "qcow2" and machine.has_snapshots(held.entry))]
    context.warnings += [f"the backup does not hold {gap}" for gap in gaps]
    return [*gaps, *(f"the CD {held.entry.path.name}" for held in vm.of_kind("cdrom")),
            *(f"the CD in {device}" for device in vm.cd_drives)]


def take_checkpoint(vm: Machine, own: OwnCheckpoints, number: int) -> str | None:
    """None: the VM cannot get one, and stays stopped until the command ends."""
    wanted: str | None = vm.context.request.get("checkpoint")
    for held in vm.own_disks:
        if held.part.format != "qcow2" or not domains.has_data_file(held.entry.handle):
            continue
        if wanted or not vm.hold_stopped():
            raise Failure("inval", f"{held.entry.path.name} has an external data file, which no checkpoint covers",
                          "back up the stopped VM without --checkpoint, or convert the disk with qemu-img")
        return None
    if wanted:
        return wanted
    try:
        return own.create(f"backup-{number}")
    except (Failure, OSError) as error:
        is_full = error.code == "nospc" if isinstance(error, Failure) else error.errno == errno.ENOSPC
        if not is_full or not vm.hold_stopped():
            raise
    vm.context.warnings.append("the volume has no space for a checkpoint, so the next backup will be a full one")
    return None


def main(context: Context, dest: str) -> Json:
    return back_up(context, machine.find(context), Path(dest).absolute())


@contextlib.contextmanager
def making_room(context: Context, folder: Directory) -> Iterator[None]:
    """Without this, a full destination would stay full, however few backups the administrator now wants to keep."""
    try:
        yield
    except (Failure, OSError) as error:
        if as_failure(error).code == "nospc":
            with context.undoing():
                if removed := retention.apply(context, folder):
                    context.warnings.append(f"the retention has removed {', '.join(removed)}; run the command again")
        raise


def back_up(context: Context, vm: Machine, path: Path) -> Json:
    for disk in vm.loaded.disks if vm.loaded else ():
        if disk.boot_error:  # Read as raw, an overlay would lack the data of its backing file.
            raise Failure("inval", disk.boot_error)
    gaps = find_gaps(context, vm)
    path.mkdir(exist_ok=True)
    folder = Directory.at(path)
    series = archive.open_series(folder, vm.name)
    own = OwnCheckpoints(vm, f"backup {series}")
    last, number = newest(context, folder), max(archive.numbers(folder), default=0) + 1
    tidy(own, folder, last)
    # A chain's checkpoint slows the VM, and a merge changes its file, so it is not kept.
    keeps = not vm.makes_chains
    if last and not keeps and not context.request.get("full"):
        context.warnings.append("backups are full ones until the volume has clones and the VM no older checkpoints")
    writer = Writer(vm, folder, archive.name_of(number), last if keeps and not context.request.get("full") else None,
                    damage.Trust(vm, series))
    with making_room(context, folder):
        try:
            checkpoint = take_checkpoint(vm, own, number)
            writer.write(checkpoint, gaps)
        finally:
            with context.undoing():
                newer = Backup(folder, writer.path.name) if keeps and writer.path.exists() else last
                tidy(own, folder, newer if keeps else None)
    with context.undoing():
        bases = Bases(vm)
        bases.tidy(series)
        bases.note(series, Backup(folder, writer.path.name), checkpoint if checkpoint in own.recorded() else None)
    context.interruptible = True
    removed = retention.apply(context, folder)
    return {"vm": vm.name, "backup": str(writer.path),
            "checkpoint": checkpoint if keeps or context.request.get("checkpoint") else None,
            "disks": list(writer.rows.values()), "left_out": gaps, "removed": removed, "frozen_ms": own.frozen_ms}
