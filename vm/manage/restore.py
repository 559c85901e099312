# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm restore. Each unit is checked when it is read from the backup, and again on the volume."""
import contextlib
import os
import re
from pathlib import Path
from xml.etree import ElementTree

from launch import directory
from launch.definition import NAME
from launch.directory import Directory
from launch.files import csvfs_mount

from . import archive, damage, domains, folder, owners, rewrite, transfer
from .archive import Backup
from .context import Context, Failure, Json
from .folder import Folder
from .machine import TPM_FILE, Part
from .serving import serve
from .sums import Range


def find_backup(path: Path) -> tuple[Directory, str]:
    """The folder above the backup, and the backup's name there."""
    if (path / archive.MANIFEST).exists() or (path.parent / archive.SERIES).exists() and path.is_dir():
        return Directory.at(path.parent), path.name
    series = Directory.at(path)
    for name in archive.names(series)[-1:]:
        return series, name
    raise Failure("noent", f"{path} holds no backup", "give the folder that csvadm vm backup was given")


def choose_volume(context: Context) -> Path:
    if context.request.get("volume"):
        return Path(context.request["volume"])
    volumes = context.csvadm("volume", "list")["volumes"]
    if len(volumes) != 1:
        raise (Failure("usage", "this node has several volumes", "choose one with --volume") if volumes else
               Failure("noent", "no volume is mounted on this node", "see csvadm status"))
    return Path(volumes[0]["mount"])


def read_disk(context: Context, backup: Backup, part: Part, new: Folder | None) -> list[Json]:
    """Without a folder the disk is only checked. Returns the ranges that --salvage could not restore."""
    size, bad = backup.manifest["disks"][part.name]["size"], list[Range]()
    image = new.make_disk(part, size) if new else None
    with serve(image, writes=True) if image else contextlib.nullcontext() as target:
        if context.request.get("salvage"):
            sums, bad = damage.salvage_disk(context, backup, part.name, target)
        else:
            with damage.recording(context, backup.series, backup.path.name):
                sums = damage.read_disk(context, backup, part.name, target)
    if image:
        transfer.verify(context, part.name, image, sums.in_use(), sums)
    if bad:
        count = sum(end - start for start, end in bad)
        note_damage(context, backup, f"{part.name} has {count} bytes that may be wrong, from byte {bad[0][0]} on")
    return [{"disk": part.name, "offset": start, "length": end - start} for start, end in bad]


def note_damage(context: Context, backup: Backup, text: str) -> None:
    context.warnings.append(text)
    damage.record(context, backup.series, backup.path.name, Failure("damaged", text))
    context.interruptible = True


def read_small_files(context: Context, backup: Backup) -> dict[str, bytes]:
    stored = {}
    for name in (name for name in backup.manifest["files"] if not name.endswith(".crc32")):
        try:
            stored[name] = backup.read(name)
        except Failure as failure:
            if failure.code != "damaged" or not context.request.get("salvage"):
                raise
            stored[name] = archive.read_file(backup.folder, name, archive.FILE_BYTES, backup.writers)
            note_damage(context, backup, f"{name} is damaged, and is restored as it is")
    return stored


def settle_owners(context: Context, backup: Backup, new: Folder, parts: list[Part]) -> None:
    """The manifest's owners count only as far as all who can write the backup could have chosen them anyway."""
    of_definition, of_folder = backup.manifest["rights"]
    if owners.may_give(backup.writers, [of_definition, of_folder, *(part.rights for part in parts)]):
        return
    owners.take_away(of_definition, 0o600 | of_definition["mode"] & 0o044)
    owners.take_away(of_folder, 0o755)
    for part in parts:
        owners.take_away(part.rights, 0o700 if part.kind == "tpm" else 0o600)
    context.warnings.append(f"others than root can write {backup.path}, so the VM's files do not get their old owners;"
                            f" check {new.definition.name}, and then run chown -R on {new.path}")


def define_domain(context: Context, backup: Backup, new: Folder, stored: dict[str, bytes]) -> None:
    """libvirt keeps a TPM's state under the domain's UUID. A state that is there already is never replaced."""
    name = context.request.get("name")
    left_out = backup.manifest.get("missing", []) + [part.place[0] for part in backup.parts if part.kind == "shared"]
    original = ElementTree.fromstring(stored["domain.xml"])
    # A copy beside the original must not write the original's disks.
    dropped = [domains.device_of(disk) for disk in original.iterfind("devices/disk") if name
               and domains.device_of(disk) in left_out and disk.find("shareable") is None
               and not domains.is_read_only(disk)]
    context.warnings += [f"the new domain lacks the disk {device}, which stays the original's" for device in dropped]
    xml = rewrite.domain(stored["domain.xml"], backup.parts, new.path, name, dropped)
    new.held.store(folder.DRAFT, ElementTree.tostring(xml, encoding="utf-8"))
    tpm = domains.tpm_state(xml)
    for part in (part for part in backup.parts if part.kind == "tpm" and tpm):
        assert tpm
        if backup.writers:  # They could name any folder of this host as the UUID.
            context.warnings.append(f"if you trust the backup, copy the TPM's state from {new.name}.tpm to {tpm}")
            continue
        if (tpm / TPM_FILE).exists():
            context.warnings.append(f"the TPM keeps its state in {tpm}; the backup's is in {new.name}.tpm")
            continue
        tpm.parent.mkdir(parents=True, exist_ok=True)
        tpm.parent.chmod(0o711)
        written = folder.write_tpm(Directory.at(tpm.parent), tpm.name, stored["tpm"], part.rights)
        folder.set_rights(written.entry, part.rights)
    new.hand_over(backup.manifest["rights"])
    check = "check its XML, which others than root could change, and " if backup.writers else ""
    context.warnings.append(f"to define the domain, {check}run virsh define {new.definition}")


def define_vm(context: Context, backup: Backup, new: Folder, stored: dict[str, bytes]) -> None:
    sections = backup.manifest["sections"]
    changes = rewrite.paths(backup.parts, new.parts, new.path, new.volume)
    if new.name != backup.manifest["vm"]:
        changes |= rewrite.identity(sections, new.name)
    if refusal := new.define(stored["definition.ini"], sections, changes, backup.manifest["rights"]):
        context.warnings.append(f"the VM cannot start yet: {refusal}")


def new_folder(context: Context, backup: Backup, is_domain: bool) -> Folder:
    name = context.request.get("name") or backup.manifest["vm"]
    if not re.fullmatch("[^./][^/]*" if is_domain else NAME, name):
        raise Failure("usage", f"{name} cannot be the name of a folder", "add --name")
    folder.refuse_namesake(context, name, "delete it first, or add --name to restore beside it", None)
    return Folder(context, choose_volume(context), name, ".xml" if is_domain else ".ini")


def restore_vm(context: Context, backup: Backup) -> tuple[Json, list[Json]]:
    with damage.recording(context, backup.series, backup.path.name):
        stored = read_small_files(context, backup)
    is_domain = "domain.xml" in stored
    new = None if context.request.get("check") else new_folder(context, backup, is_domain)
    with new.building() if new else contextlib.nullcontext():
        bad = [row for part in backup.parts if part.kind == "disk" for row in read_disk(context, backup, part, new)]
        if new:
            small = [part for part in backup.parts if part.kind != "disk" and part.name in stored]
            settle_owners(context, backup, new, [*new.parts, *small])
            for part in small:
                new.write(part, stored[part.name])
            (define_domain if is_domain else define_vm)(context, backup, new, stored)
            context.warnings += [f"the backup does not hold {gap}" for gap in backup.manifest.get("left_out", [])]
    return new.result("libvirt" if is_domain else "vm-launch") if new else {"vm": backup.manifest["vm"]}, bad


def restore_disk(context: Context, backup: Backup, name: str) -> tuple[Json, list[Json]]:
    """The file belongs to root, and gets its name when it is whole."""
    disks = {part.name: part for part in backup.parts if part.kind == "disk"}
    if name not in disks:
        raise Failure("noent", f"the backup has no disk named {name}", "choose one of " + ", ".join(
            f"{part.name} ({Path(part.path).name})" for part in disks.values()))
    part = disks[name]
    if context.request.get("check"):
        return {"vm": backup.manifest["vm"]}, read_disk(context, backup, part, None)
    path = Path(context.request["output"]).absolute()
    parent, volume = Directory.at(path.parent), csvfs_mount(path.parent.resolve())
    if not volume:
        raise Failure("inval", f"{path} is not on a volume", "see csvadm volume list")
    if path.suffix != f".{part.format}":
        raise Failure("inval", f"{name} has the format {part.format}", f"give a name that ends in .{part.format}")
    if parent.has(path.name):
        raise Failure("exist", f"{path} exists", "choose another name, or move it away")
    new = Folder(context, volume, "restored")
    new.held = parent.make(f".{path.name[:200]}.{os.urandom(4).hex()}.part")
    try:
        bad = read_disk(context, backup, part, new)
        directory.sync(new.file_of(part))
        context.interruptible = False
        parent.create(path.name).close()  # A rename would replace a file that has appeared meanwhile.
        os.rename(part.file_name(new.name), path.name, src_dir_fd=new.held.descriptor, dst_dir_fd=parent.descriptor)
        directory.sync(parent.entry)
    finally:
        with context.undoing():
            parent.remove(new.held.path.name)
    return {"vm": backup.manifest["vm"], "file": str(path)}, bad


def main(context: Context, given: str) -> Json:
    series, number = find_backup(Path(given).resolve(strict=True))
    with archive.reading_series(series):
        if not series.has(number) or archive.is_merging(series, number):
            raise Failure("noent", f"the retention has given the backup {number} up",
                          "see csvadm backup list, and leave its folder to the next backup")
        with damage.recording(context, series, number):
            backup = Backup(series, number)
        disk = context.request.get("disk")
        result, bad = restore_disk(context, backup, disk) if disk else restore_vm(context, backup)
    if context.request.get("salvage"):
        result["bad_ranges"] = bad
    return {**result, "backup": str(backup.path), "time": backup.manifest["time"]}
