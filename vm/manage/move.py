# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm move.

1. Note in the new folder where the VM comes from.
2. Copy its files, and draft its definition.
3. Pause the guest, and let the copies become equal.
4. Rename the old definition.
5. Name the new one, switch QEMU over, and let the guest continue.
6. csvadm removes the old files.

Step 4 is the commit. A run that finds the note on any volume undoes the move before it, and finishes the move after it.
The guest writes nothing between steps 3 and 5, and the VM never has two definitions.
"""
import contextlib
import os
import time
from pathlib import Path

from launch import definition, directory, process
from launch.directory import Directory
from launch.headers import XATTR_NEEDED_FILE
from launch.qemu import DIRECT_DEVICE

from . import brake, folder, machine, rewrite
from .context import Context, Failure, Json
from .folder import Folder
from .machine import DEFINITION_BYTES, Machine
from .mirror import Mirrors
from .own_checkpoints import OwnCheckpoints
from .serving import Image

MOVED = ".moved"


def check(vm: Machine, volume: Path, runs: bool) -> list[str]:
    """Returns the checkpoints of backups, which go with the old files."""
    assert vm.loaded
    if vm.loaded.source.root == volume:
        raise Failure("inval", f"{vm.name} is already on that volume")
    for held in vm.of_kind("shared"):
        raise Failure("inval", f"{held.entry.path.name} is a shared or pass-through disk, which cannot be moved")
    for layer in (layer for held in vm.held for layer in held.layers if layer.format == "qcow2"):
        if machine.has_snapshots(layer.file.entry):
            raise Failure("busy", f"{layer.file.path.name} has internal snapshots, which cannot move",
                          "qemu-img snapshot lists and deletes them")
    if runs and vm.loaded.tpm:
        raise Failure("busy", f"{vm.name} has a TPM, whose state cannot move while it runs", "stop the VM first")
    names, own = list(vm.checkpoints()), OwnCheckpoints(vm).recorded()
    for name in names:
        if name not in own:
            raise Failure("busy", f"{vm.name} has the checkpoint {name}, which cannot move", "delete it first")
    return names


def copy_small_files(vm: Machine, new: Folder, skip: list[str]) -> None:
    for held in vm.held:
        if held.part.kind == "cdrom" and held.part.name not in skip:
            new.copy_file(held)
        elif held.part.kind != "disk" and held.part.name not in skip:
            new.write(held.part, held.read())


def copy_stopped(vm: Machine, new: Folder) -> None:
    """The leases keep the VM from starting until this process ends."""
    for held in vm.of_kind("disk"):
        view = held.view
        try:
            os.open(view.handle, os.O_RDWR)
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(held.entry.path)) from None
    for held in vm.of_kind("disk"):
        new.copy_disk(held, vm.prefix)
    copy_small_files(vm, new, [])


def copy_running(vm: Machine, new: Folder, mirrors: Mirrors, record: Json) -> list[tuple[str, Image]]:
    """Returns the new nodes that must not discard until the copy has ended."""
    assert vm.loaded
    devices, who = mirrors.devices(), vm.loaded.qemu_user
    known = [held.part.name for held in vm.held]
    if any(name.startswith(DIRECT_DEVICE) for name in mirrors.nodes()):
        raise Failure("busy", f"{vm.name} has a direct disk, which cannot move while it runs", "stop the VM first")
    for name, node in devices.items():
        if name not in known and name != "firmware":
            raise Failure("inval", f"{vm.name} uses {node['file']}, which its definition does not name",
                          "add it there, and restart the VM")
    if any(held.part.name not in devices for held in vm.of_kind("disk")) or mirrors.monitor.execute("query-jobs"):
        raise Failure("busy", f"{vm.name} has a block job, or lacks a disk of its definition", "wait, or restart it")
    token = os.urandom(3).hex()
    record |= {"old_nodes": mirrors.nodes(), "nodes": {name: f"m{token}-{name}" for name in devices if name in known}}
    new.note(record)
    copy_small_files(vm, new, list(devices))
    reserved = []
    for held in (held for held in vm.held if held.part.name in devices):
        part, source = held.part, devices[held.part.name]
        image = new.make_disk(part, source["image"]["virtual-size"])
        os.chown(new.file_of(part).handle, who.uid, who.gid)
        discards = bool(held.layers and held.layers[0].discards)
        mirrors.start(source["node-name"], record["nodes"][part.name], image, discards and not part.reserved)
        if discards and part.reserved:
            reserved.append((record["nodes"][part.name], image))

    def note_limits(own: list[Json]) -> None:
        record["limits"] = own
        new.note(record)
        vm.context.warnings.append("the guest's writes were slowed during the copy, which could not keep up with them")

    mirrors.copy(brake.Brake(mirrors.monitor, note_limits))
    return reserved


def is_committed(new: Folder, record: Json) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return new.is_published() or os.stat(record["from"] + MOVED).st_ino == record["inode"]
    return False


def undo(new: Folder, mirrors: Mirrors | None, record: Json) -> None:
    if mirrors:
        mirrors.end("cancel")
        if record.get("pid") == mirrors.pid:
            brake.release(mirrors.monitor, record.get("limits", []))
        mirrors.close_nodes(list(record.get("nodes", {}).values()))
        if record.get("paused") == mirrors.pid:
            mirrors.monitor.execute("cont")
    new.remove()


def finish(context: Context, new: Folder, mirrors: Mirrors | None, record: Json) -> Json:
    if not new.is_published():
        new.publish()
    if mirrors and record.get("pid") == mirrors.pid:
        mirrors.end("finalize")
        brake.release(mirrors.monitor, record.get("limits", []))
        devices = mirrors.devices()
        if any(devices[name]["node-name"] != node for name, node in record["nodes"].items() if name in devices):
            raise Failure("io", f"QEMU has not switched to the new files, so {new.name} stays paused",
                          "stop it with --force, start it, and run the command again")
        if record.get("paused"):
            mirrors.monitor.execute("cont")
            record["held_ms"] = round((time.monotonic() - record.pop("since", time.monotonic())) * 1000, 1)
        context.node.run_file(new.name, "definition").write_bytes(os.fsencode(new.definition) + b"\n")
        process.protect(definition.load(new.definition, context.node))
        mirrors.close_nodes(record["old_nodes"])
    return {"name": new.name, "definition": str(new.definition), "held_ms": record.get("held_ms"),
            "old_definition": record["from"] + MOVED, "record": [str(new.path / folder.RECORD),
                                                                 str(new.path / folder.LOCK)]}


def commit(vm: Machine, new: Folder, mirrors: Mirrors | None, record: Json) -> None:
    assert vm.loaded
    source, home = vm.loaded.source.path, Directory.of(vm.loaded.source.entry)
    vm.context.interruptible = False
    if mirrors and mirrors.monitor.execute("query-status")["running"]:
        record["paused"] = mirrors.pid
        new.note(record)
    new.check_place()
    if directory.read(home.file(source.name), DEFINITION_BYTES) != vm.text:
        raise Failure("busy", f"{source} has been changed meanwhile", "run the command again")
    if mirrors:
        record["since"] = time.monotonic()
        mirrors.monitor.execute("stop")
        mirrors.complete()
    with contextlib.suppress(OSError):
        os.removexattr(home.inside, XATTR_NEEDED_FILE + source.name)
    home.rename(source.name, source.name + MOVED)


def main(context: Context, _: str) -> Json:
    about, volume = context.request["vm"], Path(context.request["volume"])
    if about["node"] and not context.request["here"]:
        raise Failure("busy", f"{about['name']} runs on {about['node']}", "run this command on that node")
    if about["state"] == "migrating":
        raise Failure("busy", f"{about['name']} is migrating", "run the command again afterwards")
    new = Folder(context, volume, about["name"])
    mirrors = Mirrors(context, new.name) if about["node"] and about["manager"] == "vm-launch" else None
    given_up = False
    for old in (Folder(context, Path(each), new.name) for each in {str(volume), *context.request["volumes"]}):
        if not os.path.exists(old.path / folder.RECORD) or not (record := old.resume()):
            continue
        context.interruptible = False
        if is_committed(old, record):
            if not old.volume.samefile(volume):
                raise Failure("busy", f"an interrupted move of {new.name} can only be finished",
                              f"first run this command with --volume {old.volume}")
            return finish(context, old, mirrors, record)
        if not os.path.exists(record["from"]):
            raise Failure("noent", f"a move from {record['from']} was interrupted, and that file is missing",
                          f"mount its volume, or remove {old.path}")
        undo(old, mirrors, record)
        context.interruptible = given_up = True
    vm = machine.find(context, "move its disks with virsh blockcopy")
    assert vm.loaded
    if given_up and vm.loaded.source.root == volume:
        return {"name": vm.name, "definition": str(vm.loaded.source.path), "held_ms": None, "kept": []}
    of_backups = check(vm, volume, bool(mirrors))
    new.create()
    record = {"from": str(vm.loaded.source.path), "inode": vm.loaded.source.entry.status.st_ino,
              "pid": mirrors and mirrors.pid}
    reserved = []
    try:
        new.refuse_rivals()
        new.note(record)
        if mirrors:
            reserved = copy_running(vm, new, mirrors, record)
        else:
            copy_stopped(vm, new)
        changes = rewrite.paths([held.part for held in vm.held], new.parts, new.path, volume)
        if refusal := new.define(vm.text, vm.sections, changes, vm.rights):
            raise refusal
        check(vm, volume, bool(mirrors))
        commit(vm, new, mirrors, record)
    except BaseException:
        with context.undoing():
            if not is_committed(new, record):
                undo(new, mirrors, record)
        raise
    result = finish(context, new, mirrors, record)
    for node, image in reserved:
        assert mirrors
        mirrors.allow_discards(node, image)
    if of_backups:
        context.warnings.append("the next backup will be a full one")
    return result
