# SPDX-License-Identifier: GPL-2.0-or-later
"""Replays of Proxmox VE. MIGRATIONS and SEED choose the length and the course of the random test."""
import contextlib
import copy
import os
import random
import types

import pytest

import proxmox
from daemons import crash, kill_program
from harness.wait import wait_until
from proxmox import NAME, Storage, Vm, last_handoff
from vm import paths
from vm.seriallog import SerialLog
from vmcommands import csvadm

pytestmark = pytest.mark.qemu
FAULTS = ("cancel", "target ends early", "target ends late", "source csvfs", "target csvfs", "source csvlockd",
          "target csvlockd")


@pytest.fixture
def pve(request, cluster, place, tmp_path):
    """A VM that runs on n1. At the end no acknowledged record may be missing."""
    paths.build_all()
    n1 = cluster.nodes[0]
    storage = Storage(n1, place, tmp_path, getattr(request, "param", "raw"))
    with proxmox.scopes(cluster.nodes), SerialLog(tmp_path / "serial.log") as log, contextlib.ExitStack() as stack:
        def make(node):
            vm = Vm(node, storage, log)
            stack.callback(vm.end)
            return vm
        stack.callback(lambda: n1.run(["chattr", "-i", storage.template], check=False))
        bed = types.SimpleNamespace(cluster=cluster, storage=storage, log=log, make=make, vm=make(n1).start())
        log.wait_records(10, 30)
        yield bed
        stack.close()
        assert log.error is None
        assert storage.lost(cluster.nodes[2], log) == []
    storage.remove(n1)


def strike(pve, fault, source, target):
    side, _, program = fault.partition(" ")
    node = (source if side == "source" else target).node
    if program == "csvfs":
        crash(node)
    elif program == "csvlockd":
        kill_program(node, "csvlockd")
        pve.cluster.start_lockd([node])
        pve.log.wait_records(10, 60)


def migrate(pve, node, fault=""):
    """Returns the handoff's record. After a failure Proxmox lets the source continue, and then ends the destination."""
    source, target = pve.vm, pve.make(node).start(incoming=True)
    strike(pve, fault, source, target)
    if fault == "cancel":
        source.ask("migrate-set-parameters", **{"max-bandwidth": 4096})
    if fault != "target ends early":
        source.send_to(target)
        if fault == "cancel":
            source.ask("migrate_cancel")
            source.ask("migrate-set-parameters", **{"max-bandwidth": 1 << 30})
        if source.migration_end() == "completed":
            wait_until("the guest to arrive", lambda: target.status() == "paused", 60)
            if fault != "target ends late":
                target.ask("cont")
                pve.vm = target
    if pve.vm is source:
        source.ask("cont")
        pve.log.wait_records(10, 20)
        target.end()
    else:
        source.end()
    pve.log.wait_records(10, 20)
    record = last_handoff(node)
    assert (record["vm"], record["outcome"]) == (NAME, "kept" if pve.vm is source else "moved")
    for path in (pve.storage.disk, pve.storage.tpm):
        assert csvadm(node, "vhd", "info", path)["lease"]["node"] == pve.vm.node.name
    return record


@pytest.mark.parametrize("pve", ["raw", "qcow2"], indirect=True)
def test_snapshots_and_migrations(pve):
    n1, n2, n3 = pve.cluster.nodes
    for name, node in (("one", n2), ("two", n1)):
        pve.vm.snapshot(name)
        pve.log.wait_records(10, 30)
        assert migrate(pve, node)["outcome"] == "moved"
    assert migrate(pve, n2, "target ends late")["outcome"] == "kept"
    for node in (n3, n1):
        pve.vm.delete_last_snapshot()
        assert migrate(pve, node)["outcome"] == "moved"
    assert len(n1.run(["ls", pve.storage.folder]).stdout.split()) == 2
    assert ".csvfs-parents" not in n1.run(["sh", "-c", "ls -a $(stat -c %m $0)", pve.storage.folder]).stdout


def test_what_is_refused(pve):
    n1, n2, _ = pve.cluster.nodes
    second = pve.make(n2)
    with pytest.raises(Exception, match="busy|swtpm|Connection"):
        second.start()
    second.end()
    for node in (n1, n2):
        for path in (pve.storage.disk, pve.storage.tpm):
            assert "busy" in node.run(["rm", path], check=False).stderr
        for script in ("rm -f $0", "true >>$0", "mv $0 $0.old", "chmod 644 $0", "ln $0 $0.link"):
            assert "not permitted" in node.run(["sh", "-c", script, pve.storage.template], check=False).stderr
    assert "i" in n2.run(["lsattr", pve.storage.template]).stdout.split()[0]
    pve.log.wait_records(10, 30)


def test_a_migration_that_takes_a_while(pve):
    """The destination's swtpm has not opened its file yet, which is no reason to give up."""
    n2 = pve.cluster.nodes[1]
    pve.vm.ask("migrate-set-parameters", **{"max-bandwidth": 256 << 10})
    assert migrate(pve, n2)["outcome"] == "moved"


def test_a_destination_with_the_wrong_disk_is_ended(pve):
    """Otherwise the migration would complete, and Proxmox would end the only QEMU that has the disks."""
    pve.vm.snapshot("one")
    target, storage = pve.make(pve.cluster.nodes[1]), copy.copy(pve.storage)
    storage.chain = lambda: proxmox.block_node(storage.snapshot_path("one"), "top")
    target.storage = storage
    with contextlib.suppress(ConnectionError):
        target.start(incoming=True)
    wait_until("the destination's end", lambda: target.children[-1].poll() is not None, 30)
    assert last_handoff(target.node)["outcome"] == "kept"
    pve.log.wait_records(10, 30)


def test_resize_backup_and_move_disk(pve):
    n1, n2, _ = pve.cluster.nodes
    vm, storage, size = pve.vm, pve.storage, 2 * proxmox.DISK_SIZE
    vm.ask("block_resize", **{"node-name": proxmox.DRIVE, "size": size})
    backup, moved = f"{storage.folder}/backup.qcow2", f"{storage.folder}/vm-100-disk-2.qcow2"
    for name, path in (("backup", backup), ("moved", moved)):
        n1.run(["qemu-img", "create", "-q", "-f", "qcow2", path, str(size)])
        vm.ask("blockdev-add", **proxmox.block_node(path, name))
    vm.run_job("blockdev-backup", False, device=proxmox.DRIVE, target="fbackup", sync="full")
    vm.drop("backup")
    n2.run(["qemu-img", "check", "-q", backup])
    vm.run_job("blockdev-mirror", True, device=proxmox.DRIVE, replaces="ftop", target="fmoved", sync="full")
    vm.drop("top")
    vm.free(storage.disk)
    storage.disk = moved
    storage.chain = lambda: proxmox.block_node(moved, "top")
    assert migrate(pve, n2)["outcome"] == "moved"


def test_random_migrations(pve):
    seed, count = int(os.environ.get("SEED", "1")), int(os.environ.get("MIGRATIONS", len(FAULTS)))
    print(f"seed {seed}")
    rng, seen = random.Random(seed), set()
    faults = [*FAULTS, *(rng.choice(FAULTS) if rng.random() < 0.25 else "" for _ in range(count - len(FAULTS)))]
    rng.shuffle(faults)
    pve.vm.snapshot("first")
    for number, fault in enumerate(faults):
        if rng.random() < 0.2 and len(pve.storage.snapshots) < 3:
            pve.vm.snapshot(f"s{number}")
        elif rng.random() < 0.2 and len(pve.storage.snapshots) > 1:
            pve.vm.delete_last_snapshot()
        print(f"migration {number}: {fault or 'no fault'}", flush=True)
        record = migrate(pve, rng.choice([node for node in pve.cluster.nodes if node is not pve.vm.node]), fault)
        assert record["id"] not in seen
        assert record["outcome"] == "moved" or fault in FAULTS[:3]
        seen.add(record["id"])
    print(f"{len(seen)} handoff records, {len(pve.log.records)} records of the guest")


def test_a_container_disk(cluster, place):
    n1, n2, _ = cluster.nodes
    disk = f"{place}/vm-300-disk-0.raw"
    mount = f"mkdir -p /run/ct && mount -n -o loop {disk} /run/ct"
    n1.run(["sh", "-ec", f"truncate -s 32M {disk}; mkfs.ext4 -q {disk}; {mount}"])
    try:
        n1.run(["sh", "-ec", f"echo text >/run/ct/file; qemu-img resize -q -f raw {disk} 64M"])
        assert n2.run(["sh", "-c", mount], check=False, timeout=30).returncode
        for node, options in ((n1, ["--shrink", disk, "16M"]), (n2, [disk, "128M"])):
            assert "busy" in node.run(["qemu-img", "resize", "-f", "raw", *options], check=False).stderr
    finally:
        n1.run(["losetup", "-d", n1.run(["findmnt", "-no", "SOURCE", "/run/ct"]).stdout.strip()])
        n1.run(["umount", "-n", "/run/ct"])
    n2.run(["sh", "-ec", f"{mount}; trap 'umount -n /run/ct' EXIT; grep text /run/ct/file"])
    assert n2.path(disk).stat().st_size == 64 << 20


def test_another_node_sees_that_a_disk_is_written(pve):
    disk = pve.cluster.nodes[1].path(pve.storage.disk)
    pve.log.wait_records(4096, 120)  # from here on the guest only overwrites
    before = disk.stat().st_mtime
    wait_until("a later modification time", lambda: disk.stat().st_mtime > before + 1, 60)
