# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm restore. Each unit is checked when it is read from the backup, and again on the volume."""
import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from launch.definition import NAME

from . import archive, domains, folder, rewrite, transfer
from .archive import Backup
from .context import Context, Failure, Json, store
from .folder import Folder
from .machine import TPM_FILE, Part
from .transfer import Image


def find_backup(path: Path) -> Backup:
    if (path / archive.MANIFEST).exists() or (path.parent / archive.SERIES).exists() and path.is_dir():
        return Backup(path)
    for number in archive.numbers(path)[-1:]:
        return Backup(path / archive.name_of(number))
    raise Failure("noent", f"{path} holds no backup", "give the folder that csvadm vm backup was given")


def choose_volume(context: Context) -> Path:
    if context.request.get("volume"):
        return Path(context.request["volume"])
    volumes = context.csvadm("volume", "list")["volumes"]
    if len(volumes) != 1:
        raise (Failure("usage", "this node has several volumes", "choose one with --volume") if volumes else
               Failure("noent", "no volume is mounted on this node", "see csvadm status"))
    return Path(volumes[0]["mount"])


@contextlib.contextmanager
def noting_damage(backup: Backup) -> Iterator[None]:
    """An I/O error counts too, although it may be the volume's. That costs only one full backup."""
    try:
        yield
    except Failure as failure:
        if failure.code in ("damaged", "io"):
            try:
                store(backup.path / archive.DAMAGED, os.fsencode(f"{failure}\n"))
            except OSError as error:
                failure.hint = f"make the next backup with --full, because this cannot be recorded: {error.strerror}"
        raise


def read_disk(context: Context, backup: Backup, part: Part, new: Folder | None) -> None:
    """Without a folder the disk is only checked."""
    backup.check_chain(part.name)
    size, sums = backup.manifest["disks"][part.name]["size"], backup.sums(part.name)
    path, ranges = backup.path / f"{part.name}.qcow2", transfer.in_use(sums, size)
    with transfer.serve(Image(path, "qcow2", direct=False)) as source:
        if new:
            image = new.make_disk(part, size)
            with transfer.serve(image, writes=True) as target:
                wrong = transfer.check(context, f"restoring {part.name}", source, ranges, sums, target)
        else:
            everything = transfer.joined(sorted([*ranges, *transfer.with_data(source, [(0, size)])]), size)
            wrong = transfer.check(context, f"checking {part.name}", source, everything, sums)
    if wrong is not None:
        raise archive.damaged(path, f"or a backing file of it is damaged at the disk's byte {wrong}")
    if new:
        transfer.verify(context, part.name, image, ranges, sums)


def define_domain(context: Context, backup: Backup, new: Folder) -> None:
    """libvirt keeps a TPM's state under the domain's UUID. A state that is there already is never replaced."""
    xml = rewrite.domain(backup.read("domain.xml"), backup.parts, new.path, context.request.get("name"))
    store(new.path / folder.DRAFT, ElementTree.tostring(xml, encoding="utf-8"))
    tpm = domains.tpm_state(xml)
    for part in (part for part in backup.parts if part.kind == "tpm" and tpm):
        assert tpm
        if (tpm / TPM_FILE).exists():
            context.warnings.append(f"the TPM keeps its state in {tpm}; the backup's is in {new.name}.tpm")
            continue
        tpm.parent.mkdir(parents=True, exist_ok=True)
        tpm.parent.chmod(0o711)
        folder.write_tpm(tpm, backup.read("tpm"), part.rights)
        folder.set_rights(tpm, part.rights)
    new.hand_over(backup.manifest["rights"])
    context.warnings.append(f"to define the domain, run virsh define {new.definition}")


def define_vm(context: Context, backup: Backup, new: Folder) -> None:
    sections = backup.manifest["sections"]
    changes = rewrite.paths(backup.parts, new.parts, new.path, new.volume)
    if new.name != backup.manifest["vm"]:
        changes |= rewrite.identity(sections, new.name)
    if refusal := new.define(backup.read("definition.ini"), sections, changes, backup.manifest["rights"]):
        context.warnings.append(f"the VM cannot start yet: {refusal}")


def main(context: Context, given: str) -> Json:
    backup = find_backup(Path(given).resolve(strict=True))
    about = {"backup": str(backup.path), "time": backup.manifest["time"]}
    stored = {name: backup.read(name) for name in backup.manifest["files"] if not name.endswith(".crc32")}
    disks = [part for part in backup.parts if part.kind == "disk"]
    if context.request.get("check"):
        with noting_damage(backup):
            for part in disks:
                read_disk(context, backup, part, None)
        return {"vm": backup.manifest["vm"], **about}
    name, is_domain = context.request.get("name") or backup.manifest["vm"], "domain.xml" in stored
    if not re.fullmatch("[^./][^/]*" if is_domain else NAME, name):
        raise Failure("usage", f"{name} cannot be the name of a folder", "add --name")
    folder.refuse_namesake(context, name, "delete it first, or add --name to restore beside it")
    new = Folder(context, choose_volume(context), name, ".xml" if is_domain else ".ini")
    with new.building():
        for part in backup.parts:
            if part.name in stored:
                new.write(part, stored[part.name])
        with noting_damage(backup):
            for part in disks:
                read_disk(context, backup, part, new)
        (define_domain if is_domain else define_vm)(context, backup, new)
    return {**new.result("libvirt" if is_domain else "vm-launch"), **about}
