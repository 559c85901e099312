# SPDX-License-Identifier: GPL-2.0-or-later
"""Replays of Proxmox VE. MIGRATIONS and SEED choose the length and the course of the random test."""
import contextlib
import copy
import json
import os
import random
import types

import pytest

import proxmox
from daemons import crash, kill_program
from harness.instance import BIN
from harness.wait import wait_until
from proxmox import NAME, Storage, Vm, last_handoff
from vm import paths, qmp
from vm.seriallog import SerialLog
from vmcommands import csvadm

pytestmark = pytest.mark.qemu
FAULTS = ("cancel", "target ends early", "target ends late", "source csvfs", "target csvfs", "source csvlockd",
          "target csvlockd")


@pytest.fixture
def pve(request, cluster, place, tmp_path):
    """A VM that runs on n1. At the end no acknowledged record may be missing.

    The parameter is the format of the TPM's state, and then functions that change the storage before the start.
    """
    paths.build_all()
    n1 = cluster.nodes[0]
    tpm, *changes = getattr(request, "param", ["raw"])
    storage = Storage(n1, place, tmp_path, tpm)
    for change in changes:
        change(storage, n1)
    with proxmox.scopes(cluster.nodes), SerialLog(tmp_path / "serial.log") as log, contextlib.ExitStack() as stack:
        def make(node):
            vm = Vm(node, storage, log, declares=old_plugin not in changes)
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


def vm_with(tpm, *changes):
    return pytest.param([tpm, *changes], id="-".join([tpm, *(change.__name__ for change in changes)]))


def old_plugin(storage, node):
    """Release 0.3.0 declares nothing, so the fixture does not call the plugin."""


def much_device_state(storage, node):
    """Each of these cards has 48 KiB, which follow the TPM's state. A UNIX socket buffers about 200 KiB."""
    storage.more += ["-device", "ne2k_pci,romfile="] * 12
    storage.uri = f"unix:{storage.tmp_path}/migration"


def bitmap_and_lazy_refcounts(storage, node):
    """QEMU writes both after it has sent the devices' state, and needs the lease for that."""
    node.run(["qemu-img", "amend", "-o", "lazy_refcounts=on", storage.disk])
    node.run(["qemu-img", "bitmap", "--add", storage.disk, "nightly"])


def disk_elsewhere(storage, node):
    old, storage.disk = storage.disk, storage.tmp_path / "disk.qcow2"
    node.run(["qemu-img", "convert", "-O", "qcow2", old, storage.disk])
    storage.chain = lambda: proxmox.block_node(str(storage.disk), "top")


def drive(name, path, options):
    return ["-drive", f"id={name},file={path},format=raw,file.locking=off,{options}"]


def local_disk_and_cds(storage, node):
    storage.local, storage.iso = storage.tmp_path / "local.raw", f"{storage.folder}/vm-100-cloudinit.old.raw"
    storage.cloudinit = f"{storage.folder}/vm-100-cloudinit.raw"
    storage.local.write_bytes(b"local" * (1 << 18))
    node.run(["truncate", "-s", "4M", storage.cloudinit, storage.iso])
    storage.more = [*drive("second", storage.local, "if=virtio"), *drive("seed", storage.cloudinit, "media=cdrom"),
                    *drive("iso", storage.iso, "media=cdrom")]


def strike(pve, fault, source, target):
    side, _, program = fault.partition(" ")
    node = (source if side == "source" else target).node
    if program == "csvfs":
        crash(node)
    elif program == "csvlockd":
        kill_program(node, "csvlockd")
        pve.cluster.start_lockd([node])
        pve.log.wait_records(10, 60)


def migrate(pve, node, fault="", before=lambda source, target: None):
    """Returns the handoff's record. After a failure Proxmox lets the source continue, and then ends the destination."""
    source, target = pve.vm, pve.make(node).start(incoming=True)
    strike(pve, fault, source, target)
    before(source, target)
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
        if target.declares:
            pve.storage.plugin(node, "deactivate")
    else:
        source.end()
    pve.log.wait_records(10, 20)
    record = last_handoff(node)
    assert (record["vm"], record["outcome"]) == (NAME, "kept" if pve.vm is source else "moved")
    for path in pve.storage.on_volume(pve.storage.disk, pve.storage.tpm):
        assert csvadm(node, "vhd", "info", path)["lease"]["node"] == pve.vm.node.name
    return record


@pytest.mark.parametrize("pve", [vm_with("raw"), vm_with("qcow2", old_plugin)], indirect=True)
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


def tpm_complaints(vm):
    """Ends swtpm, which was started just before QEMU."""
    swtpm = vm.children.pop(-2)
    swtpm.kill()
    return swtpm.communicate()[1]


@pytest.mark.parametrize("pve", [vm_with("raw", much_device_state, bitmap_and_lazy_refcounts)], indirect=True)
def test_the_tpm_does_not_wait_for_a_source_that_waits_for_it(pve):
    assert migrate(pve, pve.cluster.nodes[1])["outcome"] == "moved"
    bitmap, = (each for node in pve.vm.ask("query-named-block-nodes") for each in node.get("dirty-bitmaps", []))
    assert bitmap["count"] and not bitmap.get("inconsistent")
    assert tpm_complaints(pve.vm) == ""


@pytest.mark.parametrize("pve", [vm_with("qcow2", disk_elsewhere)], indirect=True)
def test_a_qcow2_tpm_alone_with_a_snapshot(pve):
    n1, n2, n3 = pve.cluster.nodes
    with qmp.Client(n1.path(proxmox.HELPER)) as helper:
        helper.execute("blockdev-snapshot-internal-sync", device="ftpm", name="one")
    assert migrate(pve, n2)["outcome"] == "moved"
    assert tpm_complaints(pve.vm) == ""
    pve.vm.end()
    checked = json.loads(n3.run(["qemu-img", "check", "--output=json", pve.storage.tpm], check=False).stdout)
    assert not checked.get("corruptions") and not checked["check-errors"]


@pytest.mark.parametrize("pve", [vm_with("raw", disk_elsewhere)], indirect=True)
def test_a_raw_tpm_alone(pve):
    """After the cancel, the destination has never opened a file of the volume."""
    n2 = pve.cluster.nodes[1]
    for fault, outcome in (("cancel", "kept"), ("target ends late", "kept"), ("", "moved")):
        assert migrate(pve, n2, fault)["outcome"] == outcome
    assert tpm_complaints(pve.vm) == ""


def mirror_second_disk(source, target):
    socket = source.storage.tmp_path / "nbd"
    target.ask("nbd-server-start", addr={"type": "unix", "data": {"path": str(socket)}})
    target.ask("nbd-server-add", device="second", writable=True)
    source.ask("drive-mirror", device="second", target=f"nbd:unix:{socket}:exportname=second", format="raw",
               sync="full", mode="existing", **{"copy-mode": "write-blocking"})
    wait_until("the mirror", lambda: source.ask("query-block-jobs")[0]["ready"], 60)


@pytest.mark.parametrize("pve", [vm_with("raw", local_disk_and_cds)], indirect=True)
def test_cloud_init_and_a_local_disk_that_moves_to_the_volume(pve):
    n1, n2, _ = pve.cluster.nodes
    storage, new = pve.storage, f"{pve.storage.folder}/vm-100-disk-2.raw"

    def rewrite(node, path):
        words = ["qemu-img", "convert", "-n", "-f", "raw", storage.local, "--target-image-opts",
                 f"driver=raw,file.filename={path},file.locking=off"]
        return node.run(words, check=False).stderr

    assert rewrite(n1, storage.cloudinit) == "" and n2.path(storage.cloudinit).read_bytes().startswith(b"local")
    assert "busy" in rewrite(n1, storage.iso)
    storage.plugin(n1, "activate", storage.iso)
    assert "busy" in rewrite(n1, storage.iso) and "busy" in rewrite(n2, storage.cloudinit)
    assert "busy" in n1.run(["rm", storage.cloudinit], check=False).stderr
    n1.run([BIN / "csv-vm-parse", "declare", storage.iso, NAME, "cloudinit"])
    assert rewrite(n1, storage.iso) == ""

    n2.run(["truncate", "-s", str(storage.local.stat().st_size), new])
    storage.more = [word.replace(str(storage.local), new) for word in storage.more]
    assert migrate(pve, n2, before=mirror_second_disk)["outcome"] == "moved"
    assert n1.path(new).read_bytes() == storage.local.read_bytes()
    storage.plugin(n2, "activate", storage.cloudinit)
    assert rewrite(n2, storage.cloudinit) == ""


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
    for prefix, complaint in ((pve.vm.prefix, ""), ([], "busy")):  # Any program in the scope may use a declared disk.
        said = n1.run([*prefix, "sh", "-c", "true <>$0", pve.storage.disk], check=False).stderr
        assert complaint in said and bool(said) == bool(complaint)
    assert "with Proxmox" in n1.run([BIN / "csvadm", "cluster", "leave"], check=False).stderr
    assert "i" in n2.run(["lsattr", pve.storage.template]).stdout.split()[0]
    pve.log.wait_records(10, 30)


def test_a_migration_that_takes_a_while(pve):
    """The destination's swtpm has not opened its file yet, which is no reason to give up."""
    n2 = pve.cluster.nodes[1]
    pve.vm.ask("migrate-set-parameters", **{"max-bandwidth": 256 << 10})
    assert migrate(pve, n2)["outcome"] == "moved"


@pytest.mark.parametrize("wrong", ["snapshot", "overlay", "disk of another VM"])
def test_a_destination_with_the_wrong_disk_is_ended(pve, wrong):
    """Otherwise the migration would complete, and Proxmox would end the only QEMU that has the disks."""
    pve.vm.snapshot("one")
    target = pve.make(pve.cluster.nodes[1])
    storage = target.storage = copy.copy(pve.storage)
    if wrong == "snapshot":
        storage.chain = lambda: proxmox.block_node(storage.snapshot_path("one"), "top")
    elif wrong == "overlay":
        storage.plugin(target.node, "activate", storage.add_overlay(target.node))
    else:
        other = f"{storage.folder}/vm-101-disk-0.raw"
        target.node.run(["truncate", "-s", "4M", other])
        target.node.run([BIN / "csv-vm-parse", "declare", other, "pve-101", "disk"])
        storage.more = drive("second", other, "if=virtio")
    target.assert_turned_away()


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


@pytest.mark.parametrize("pve", [vm_with("raw", old_plugin)], indirect=True)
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
