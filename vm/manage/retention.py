# SPDX-License-Identifier: GPL-2.0-or-later
"""Removes the backups that a series need not keep.

A backup on which the next one builds is merged with that. The next one's data is written into the older image, which
then takes its place. So a merge costs as much as the next backup is large, and a full backup is never copied.

1. Check the next backup's data.  2. Rename the manifest, so that the backup no longer counts.  3. Write, sync and
verify each image, and rename it into the next backup.  4. Correct the later manifests.  5. Remove the folder.

Step 3 changes only units that the next backup hides, so every kept backup is whole at any moment, also for qemu-img.
After an interruption, the next run finds the renamed manifest and repeats steps 3 to 5.
"""
import calendar
import contextlib
import os
import shutil
import time
from collections.abc import Callable
from typing import Any

from launch import directory
from launch.directory import Directory
from launch.errors import LaunchError
from launch.files import csvfs_mount

from . import archive, damage, layers, owners, transfer
from .archive import Backup
from .context import Context, Failure, Json
from .layers import Layer, Layers
from .serving import Image, serve

PERIODS: dict[str, Callable[[str, time.struct_time], str]] = {
    "keep-last": lambda name, _: name,
    "keep-daily": lambda _, when: time.strftime("%Y-%m-%d", when),
    "keep-weekly": lambda _, when: time.strftime("%G-%V", when),
    "keep-monthly": lambda _, when: time.strftime("%Y-%m", when),
}


def select(times: dict[str, str], policy: Json) -> set[str]:
    """For each rule, the newest backup of so many periods. A period without a backup does not count."""
    kept: set[str] = set()
    newest_first = sorted(times, key=lambda name: (times[name], int(name)), reverse=True)
    for rule, period_of in PERIODS.items():
        periods: dict[str, str] = {}
        for name in newest_first:
            when = time.localtime(calendar.timegm(time.strptime(times[name], archive.TIME)))
            periods.setdefault(period_of(name, when), name)
        kept.update(list(periods.values())[:int(policy.get(rule, 0))])
    return kept


def own_data(context: Context, backup: Backup, layer: Layer, disk: str, target: Any = None) -> None:
    """Checks the units that this image supplies or hides. With a target, it also writes them there."""
    with damage.recording(context, backup.series, backup.path.name):
        sums, ranges = backup.sums(disk), layer.stored(zeros=True)
        if wrong := transfer.check(context, f"{'merging' if target else 'checking'} {disk}",
                                   Layers([layer], layer.size), ranges, sums, target):
            raise archive.damaged(layer.entry.path, f"is damaged at the disk's byte {wrong[0][0]}")
    if target:
        transfer.write_zeros(target, ranges, sums)


def merge_disk(context: Context, old: Directory, child: Backup, disk: str) -> None:
    """QEMU opens the files that a header names, so it gets an image that only its own user can change."""
    name, upper = f"{disk}.qcow2", layers.open_layer(child, child.path.name, disk)
    entry, folder = old.file(name), old
    if entry.status.st_nlink > 1 or owners.ANY_USER in owners.writers(entry):  # Another tool may share a hard link.
        folder = child.series.make(f"{old.path.name}.part")
        with open(entry.handle, "rb") as source, folder.create(name, 0o644) as copy:
            shutil.copyfileobj(source, copy, transfer.PIECE)
        entry = folder.file(name)
    Layer(entry, old.path.name, upper.size)
    owner = entry.status.st_uid
    prefix = ["setpriv", f"--reuid={owner}", f"--regid={owners.NOGROUP}", "--clear-groups"] if owner else []
    with serve(Image(entry, "qcow2", direct=False), writes=True, prefix=prefix) as target:
        own_data(context, child, upper, disk, target)
    layers.read_back(context, entry, upper.stored(zeros=True), child.sums(disk))
    os.rename(name, name, src_dir_fd=folder.descriptor, dst_dir_fd=child.folder.descriptor)
    directory.sync(child.folder.entry)
    if folder is not old:
        child.series.remove(folder.path.name)


def correct_manifest(backup: Backup, gone: str) -> None:
    """Release 0.3.0 reads a chain by its manifest."""
    needing = [disk for disk, about in backup.manifest["disks"].items()
               if any(link["backup"] == gone for link in about["chain"])]
    for disk in needing:
        with contextlib.suppress(Failure):  # A restore will report that.
            backup.manifest["disks"][disk]["chain"] = layers.open_chain(backup, disk).links()
    if needing:
        archive.write_json(backup.folder, archive.MANIFEST, backup.manifest)


def drop(context: Context, series: Directory, name: str, may_merge: bool) -> bool:
    """Returns whether the backup is gone."""
    old = series.folder(name)
    archive.refuse_foreign(old)
    later = [Backup(series, each) for each in archive.names(series) if int(each) > int(name)]
    children = [(backup, disk, layer) for backup in later for disk, about in backup.manifest["disks"].items()
                if any(link["backup"] == name for link in about["chain"])
                and (layer := layers.open_layer(backup, backup.path.name, disk)).below == name]
    if children and not may_merge:
        return False
    if children and csvfs_mount(series.path.resolve()):
        raise Failure("inval", "the next one builds on it, and a csvfs volume lets nobody change a backing file; make a"
                               " backup with --full now and then, or use other storage")
    if len({disk for _, disk, _ in children}) < len(children):
        raise Failure("inval", "several backups build on it")
    if not old.has(archive.MERGING):
        for backup, disk, layer in children:
            own_data(context, backup, layer, disk)
        old.rename(archive.MANIFEST, archive.MERGING)
    for backup, disk, _ in children:
        if any(map(old.has, (damage.MARKER, f"{damage.MARKER}.{disk}"))):
            backup.folder.store(f"{damage.MARKER}.{disk}", f"{name} was damaged\n".encode(), archive.MODE)
        merge_disk(context, old, backup, disk)
    for backup in later:
        correct_manifest(backup, name)
    series.rename(name, f"{name}.part")
    series.remove(f"{name}.part")
    return True


def due(context: Context, series: Directory) -> list[str]:
    """A backup with damage takes no sound one's place, and one whose manifest cannot be read is left alone."""
    if not any(rule in context.request for rule in PERIODS):
        return []
    backups = {}
    for name in archive.names(series):
        try:
            backups[name] = Backup(series, name)
        except Failure as failure:
            context.warnings.append(f"the backup {name} stays, and so do those before it: {failure}")
            backups.clear()
    times = {name: backup.manifest["time"] for name, backup in backups.items()}
    sound = {name: times[name] for name, backup in backups.items() if not damage.is_known(backup)}
    kept = select(times, context.request) | select(sound, context.request)
    return [name for name in list(times)[:-1] if name not in kept]


def apply(context: Context, series: Directory) -> list[str]:
    """The caller holds the lock of the series. Returns the backups that are gone. A failure only keeps one."""
    removed: list[str] = []
    failed, names = [], due(context, series)
    # 1. Finish interrupted merges, because nothing else shows what they build on.  2. Remove the ends of chains, which
    # needs no merge.  3. Merge from the oldest on, so that each backup's data is written only once.
    for name, may_merge in [*((name, True) for name in reversed(archive.names(series, merging=True))),
                            *((name, False) for name in reversed(names)), *((name, True) for name in names)]:
        if name in removed or name in failed:
            continue
        try:
            with archive.keeping_readers_out(series):
                removed += [name] * drop(context, series, name, may_merge)
        except (Failure, LaunchError, OSError) as error:
            failed.append(name)
            if getattr(error, "code", "") == "intr":
                raise
            context.warnings.append(directory.with_real_names(f"the backup {name} is not removed yet: {error}"))
            with contextlib.suppress(Failure, LaunchError):  # The next backup reports a foreign folder.
                archive.remove_drafts(series)
            if archive.is_merging(series, name):
                break  # The older ones may be its backing files.
    return sorted(removed, key=int)
