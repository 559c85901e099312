# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm clone. A checkpoint gives the instant, and is deleted afterwards."""
import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace

from . import folder, machine, rewrite
from .context import Context, Failure, Json, run
from .folder import Folder
from .machine import CHAIN_RECORD, Held, Machine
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


def clone_disk(vm: Machine, held: Held, new: Folder, has_clones: bool) -> None:
    """A template stays the parent. The VM's own parents will be merged or deleted, so such a disk is copied instead."""
    assert vm.loaded
    context, home, parent = vm.context, vm.loaded.source.path.parent, next(iter(vm.parents(held)), None)
    held = Held(replace(held.part, reserved=False), held.entry, held.layers)
    if not has_clones or parent and (CHAIN_RECORD in os.listxattr(held.entry.handle)
                                     or home.name == vm.name and parent.is_relative_to(home)
                                     or any(layer.size for layer in held.layers[1:])):
        new.copy_disk(held, vm.prefix)
        return
    path = new.add(held.part)
    context.csvadm("clone", "--thin", f"/proc/{os.getpid()}/fd/{held.entry.descriptor}", path)
    os.chown(path, 0, 0)
    path.chmod(0o600)
    if parent and held.part.is_container:
        context.csvadm("vhd", "set-parent", path, "--parent", parent)
    elif parent:
        run("qemu-img", "rebase", "-u", "-f", "qcow2", "-F", held.layers[1].format,
            "-b", os.path.relpath(parent, new.path), path)


def main(context: Context, name: str) -> Json:
    vm = machine.find(context, "clone its disks with csvadm clone, and define them with virt-clone --preserve-data")
    assert vm.loaded
    for held in vm.of_kind("shared"):
        raise Failure("inval", f"{held.entry.path.name} is a shared or pass-through disk, which cannot be cloned")
    folder.refuse_namesake(context, name, "choose another name")
    volume = vm.loaded.source.root
    has_clones = "clones" in context.csvadm("volume", "info", volume)["features"]
    new = Folder(context, volume, name)
    with new.building():
        with instant(vm, name) as parts:
            for held in parts:
                if held.part.kind == "disk":
                    clone_disk(vm, held, new, has_clones)
                elif held.part.kind != "cdrom":
                    new.write(held.part, b"" if held.part.kind == "tpm" and context.request.get("new-tpm")
                              else held.read())
        changes = rewrite.paths([held.part for held in vm.held], new.parts, new.path, volume)
        if refusal := new.define(vm.text, vm.sections, changes | rewrite.identity(vm.sections, name), vm.rights):
            raise refusal
    return new.result()
