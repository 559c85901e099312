# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm clone. A checkpoint gives the instant, and is deleted afterwards."""
import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from launch import owner
from launch.files import csvfs_mount
from launch.headers import XATTR_CHECKPOINT
from launch.resolver import Resolver

from . import folder, machine, rewrite
from .context import Context, Failure, Json, run
from .folder import Folder
from .machine import Held, Machine
from .own_checkpoints import OwnCheckpoints


@contextlib.contextmanager
def instant(vm: Machine, name: str) -> Iterator[list[Held]]:
    """Also deletes the checkpoint that an interrupted run has left."""
    if given := vm.context.request.get("checkpoint"):
        yield vm.at(given)
        return
    own = OwnCheckpoints(vm, f"clone {name}")
    try:
        yield vm.at(own.create("clone"))
    finally:
        with vm.context.undoing():
            own.delete()


def clone_disk(vm: Machine, held: Held, new: Folder, has_clones: bool, owned: list[Path]) -> None:
    """A template stays the parent. The VM's own parents will be merged or deleted, so such a disk is copied instead."""
    context, parent = vm.context, next(iter(vm.parents(held)), None)
    held = Held(replace(held.part, reserved=False), held.entry, held.layers)
    if not has_clones or parent and (XATTR_CHECKPOINT in os.listxattr(held.entry.handle)
                                     or parent in owned
                                     or any(layer.size for layer in held.layers[1:])):
        new.copy_disk(held, vm.prefix)
        return
    path = new.add(held.part)
    context.csvadm("clone", "--thin", f"/proc/{os.getpid()}/fd/{held.entry.descriptor}", path)
    folder.set_rights(new.file_of(held.part), {"uid": 0, "gid": 0, "mode": 0o600, "acl": ""})
    if parent and held.part.is_container:
        context.csvadm("vhd", "set-parent", path, "--parent", parent)
    elif parent:
        run("qemu-img", "rebase", "-u", "-f", "qcow2", "-F", held.layers[1].format,
            "-b", os.path.relpath(parent, new.path), path)


def clone_parts(vm: Machine, new: Folder) -> None:
    assert vm.loaded
    owned = owner.record_owner(vm.loaded.source.path, vm.context.node.resolver)
    has_clones = "clones" in vm.context.csvadm("volume", "info", new.volume)["features"]
    with instant(vm, new.name) as parts:
        for held in parts:
            if held.part.kind == "disk":
                clone_disk(vm, held, new, has_clones, owned)
            elif held.part.kind != "cdrom":
                write_small(vm, held, new)


def write_small(vm: Machine, held: Held, new: Folder) -> None:
    new.write(held.part, b"" if held.part.kind == "tpm" and vm.context.request.get("new-tpm") else held.read())


def copy_parts(vm: Machine, new: Folder) -> None:
    """Full copies on another volume. A stopped VM needs no checkpoint, which a snapshot might be unable to take."""
    stopped = not vm.context.request.get("checkpoint") and vm.hold_stopped()
    with contextlib.nullcontext(vm.held) if stopped else instant(vm, new.name) as parts:
        for held in parts:
            if held.part.kind == "disk":
                new.copy_disk(held, vm.prefix)
            elif held.part.kind == "cdrom":
                new.copy_file(held)
            else:
                write_small(vm, held, new)


def find_vm(context: Context) -> tuple[Machine, Path]:
    """The VM, and the new one's volume. A snapshot's absolute paths must not reach the original, which has changed."""
    given, definition = context.request.get("volume"), context.request["vm"]["definition"]
    source = csvfs_mount(Path(definition)) if definition else None
    original = context.original_of(source)
    volume = Path(given) if given else original
    own = None
    if source and original and volume and not volume.samefile(source):
        if not given and str(original) not in context.request["volumes"]:
            raise Failure("unreach", f"the original volume on {original} is not online", "see csvadm status")
        own = Resolver(context.node.parser, "--snapshot", source, original)
    vm = machine.find(context, "clone its disks with csvadm clone, and define them with virt-clone --preserve-data",
                      own)
    assert vm.loaded
    root = vm.loaded.source.root
    volume = root if not volume or volume.samefile(root) else volume
    if os.statvfs(volume).f_flag & os.ST_RDONLY:
        raise Failure("rofs", f"{volume} is mounted read-only", "choose another volume with --volume")
    return vm, volume


def main(context: Context, name: str) -> Json:
    vm, volume = find_vm(context)
    assert vm.loaded
    root = vm.loaded.source.root
    for held in vm.of_kind("shared"):
        raise Failure("inval", f"{held.entry.path.name} is a shared or pass-through disk, which cannot be cloned")
    folder.refuse_namesake(context, name, "choose another name", volume)
    new = Folder(context, volume, name)
    with new.building():
        (clone_parts if volume == root else copy_parts)(vm, new)
        changes = rewrite.paths([held.part for held in vm.held], new.parts, new.path, volume)
        if name != vm.name or volume != context.original_of(root):  # Otherwise it is the same VM.
            changes |= rewrite.identity(vm.sections, name)
        if refusal := new.define(vm.text, vm.sections, changes, vm.rights):
            raise refusal
    if volume != root and not context.request.get("volume"):
        context.warnings.append(f"{root} is a snapshot, so the new VM is a full copy on {volume}")
    return new.result()
