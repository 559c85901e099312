# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm restore. Each unit is checked when it is read from the backup, and again on the volume."""
import contextlib
import re
from pathlib import Path
from xml.etree import ElementTree

from launch.definition import NAME
from launch.directory import Directory

from . import archive, damage, domains, folder, owners, rewrite, transfer
from .archive import Backup
from .context import Context, Failure, Json
from .folder import Folder
from .machine import TPM_FILE, Part


def find_backup(path: Path) -> tuple[Directory, str]:
    """The folder above the backup, and the backup's name there."""
    if (path / archive.MANIFEST).exists() or (path.parent / archive.SERIES).exists() and path.is_dir():
        return Directory.at(path.parent), path.name
    series = Directory.at(path)
    for number in archive.numbers(series)[-1:]:
        return series, archive.name_of(number)
    raise Failure("noent", f"{path} holds no backup", "give the folder that csvadm vm backup was given")


def choose_volume(context: Context) -> Path:
    if context.request.get("volume"):
        return Path(context.request["volume"])
    volumes = context.csvadm("volume", "list")["volumes"]
    if len(volumes) != 1:
        raise (Failure("usage", "this node has several volumes", "choose one with --volume") if volumes else
               Failure("noent", "no volume is mounted on this node", "see csvadm status"))
    return Path(volumes[0]["mount"])


def read_disk(context: Context, backup: Backup, part: Part, new: Folder | None) -> None:
    """Without a folder the disk is only checked."""
    size = backup.manifest["disks"][part.name]["size"]
    image = new.make_disk(part, size) if new else None
    with transfer.serve(image, writes=True) if image else contextlib.nullcontext() as target:
        with damage.recording(context, backup.series, backup.path.name):
            sums = backup.sums(part.name)
            damage.read_disk(context, backup, part.name, target)
    if image:
        transfer.verify(context, part.name, image, transfer.in_use(sums, size), sums)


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
    xml = rewrite.domain(stored["domain.xml"], backup.parts, new.path, context.request.get("name"))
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


def main(context: Context, given: str) -> Json:
    series, number = find_backup(Path(given).resolve(strict=True))
    with damage.recording(context, series, number):
        backup = Backup(series, number)
        stored = {name: backup.read(name) for name in backup.manifest["files"] if not name.endswith(".crc32")}
    is_domain = "domain.xml" in stored
    new = None if context.request.get("check") else new_folder(context, backup, is_domain)
    with new.building() if new else contextlib.nullcontext():
        for part in backup.parts:
            if part.kind == "disk":
                read_disk(context, backup, part, new)
        if new:
            small = [part for part in backup.parts if part.kind != "disk" and part.name in stored]
            settle_owners(context, backup, new, [*new.parts, *small])
            for part in small:
                new.write(part, stored[part.name])
            (define_domain if is_domain else define_vm)(context, backup, new, stored)
    result = new.result("libvirt" if is_domain else "vm-launch") if new else {"vm": backup.manifest["vm"]}
    return {**result, "backup": str(backup.path), "time": backup.manifest["time"]}
