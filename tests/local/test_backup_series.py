# SPDX-License-Identifier: GPL-2.0-or-later
"""The life of a series of backups: retention, interrupted merges, damage, and the checkpoints that it leaves."""
import fcntl
import json
import os
import random
import shutil
import subprocess
import sys
import time
import zlib

import pytest

from conftest import ROOT, fsync
from vhds import DAMAGED, MIB, MISSING, USAGE, run

sys.path.insert(0, str(ROOT / "vm"))
from manage import retention, sums  # noqa: E402

UNIT, SIZE, SEED, NOBODY = 1 << 16, 4 * MIB, 1, 65534


class Vm:
    """A stopped VM. saved: what each backup must hold, by its name."""

    def __init__(self, mnt, dest):
        print(f"seed {SEED}")
        self.mnt, self.dest, self.rng, self.saved = mnt, dest, random.Random(SEED), {}
        self.disk, self.ini = mnt / "a.raw", mnt / "a.ini"
        self.disk.write_bytes(self.rng.randbytes(SIZE))
        self.define("a", "a.raw")

    def define(self, name, *disks):
        self.ini.write_text(f"[vm]\nname = {name}\nmemory = 32\n" + "".join(
            f"[disk {number}]\npath = {disk}\n" for number, disk in enumerate(disks)))

    def change(self):
        with open(self.disk, "r+b") as file:
            for data in self.rng.randbytes(5000), self.rng.randbytes(2 * UNIT), bytes(2 * UNIT):
                os.pwrite(file.fileno(), data, self.rng.randrange(SIZE // 4))

    def back_up(self, *options, dest=None):
        self.change()
        done = run("--json", "vm", "backup", self.ini, dest or self.dest, *options)
        result = json.loads(done.stdout) | {"warnings": done.stderr}
        self.saved[os.path.basename(result["backup"])] = self.disk.read_bytes()
        return result

    def listed(self):
        return json.loads(run("--json", "backup", "list", self.dest).stdout)["backups"]

    def by_qemu(self, name):
        copy = self.dest.with_name("copy.raw")
        subprocess.run(["qemu-img", "convert", "-O", "raw", self.dest / name / "disk0.qcow2", copy], check=True)
        return copy.read_bytes()

    def restored(self, name, *options):
        path = self.mnt / "restored.raw"
        result = json.loads(run("--json", "vm", "restore", self.dest / name, "--disk", "disk0", "--output", path,
                                *options).stdout)
        data = path.read_bytes()
        path.unlink()
        return (data, result["bad_ranges"]) if options else data

    def holds(self, *names):
        assert [row["backup"] for row in self.listed()] == list(names)
        for name in names:
            assert self.by_qemu(name) == self.restored(name) == self.saved[name], name

    def checkpoints(self):
        return len(json.loads(run("--json", "vm", "checkpoint", "list", self.ini).stdout)["checkpoints"])


@pytest.fixture
def vm(mnt, tmp_path, monkeypatch):
    monkeypatch.setenv("CSV_STATE_DIR", str(tmp_path))
    return Vm(mnt, tmp_path / "series")


def rot(path, offset):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), b"rot", offset)


def test_rules_count_periods_that_have_a_backup(monkeypatch):
    monkeypatch.setenv("TZ", "UTC-2")
    time.tzset()
    try:
        times = dict(enumerate(["2026-01-31T21:00:00Z", "2026-01-31T23:00:00Z", "2026-06-07T12:00:00Z",
                                "2026-06-08T01:00:00Z", "2026-06-08T02:00:00Z", "2026-06-01T12:00:00Z"], 1))
        for policy, kept in (({"keep-last": 2}, {4, 5}), ({"keep-daily": 2}, {3, 5}), ({"keep-weekly": 3}, {2, 3, 5}),
                             ({"keep-monthly": 3}, {1, 2, 5}), ({"keep-last": 2, "keep-monthly": 2}, {2, 4, 5})):
            assert retention.select(times, policy) == kept
    finally:
        monkeypatch.undo()
        time.tzset()


def test_sparse_checksums_make_the_file_of_release_0_3(tmp_path):
    size = (1 << 36) + 512
    table, dense = sums.Sums(size), bytearray(4 * (size // UNIT + 1))
    for index in 0, 1023, 1024, 700000, size // UNIT:
        table[index] = index + 1
        dense[4 * index:4 * index + 4] = (index + 1).to_bytes(4, "little")
    with open(tmp_path / "sums", "w+b") as file:
        table.write(file)
        file.flush()
        assert sums.Sums.read(file, size).crc() == table.crc() == zlib.crc32(dense)
    assert (tmp_path / "sums").read_bytes() == dense and (tmp_path / "sums").stat().st_blocks < 200


def test_retention_merges_backups_away(vm):
    """Another tool has a hard link to the first image, and the second belongs to a user."""
    assert "--keep-last needs a number" in run("vm", "backup", vm.ini, vm.dest, "--keep-last", "0", code=USAGE).stderr
    for _ in range(3):
        vm.back_up()
    os.link(vm.dest / "0001/disk0.qcow2", link := vm.dest.with_name("link"))
    before = link.read_bytes()
    os.chown(vm.dest / "0002/disk0.qcow2", NOBODY, NOBODY)
    with open(vm.dest / ".readers") as reader:
        fcntl.flock(reader, fcntl.LOCK_SH)
        assert "another command reads" in vm.back_up("--keep-last", "1")["warnings"]
    last = vm.back_up("--keep-last", "2")
    assert (last["removed"], last["warnings"]) == (["0001", "0002", "0003"], "")
    vm.holds("0004", "0005")
    assert [row["kind"] for row in vm.listed()] == ["full", "incremental"] and link.read_bytes() == before
    assert vm.back_up("--keep-last", "1")["disks"][0]["kind"] == "incremental"
    vm.holds("0006")
    run("backup", "remove", vm.dest, "--vm", vm.ini, code=USAGE)
    assert f'csvfs_vm_backup_scheduled{{vm="a",definition="{vm.ini}"}} 0' in run("metrics").stdout
    run("backup", "remove", vm.dest, "--vm", vm.ini, "--yes")
    assert "csvfs_vm_backup" not in run("metrics").stdout
    assert not vm.dest.exists() and vm.checkpoints() == 0


def test_retention_on_a_volume_removes_whole_chains(vm):
    vm.dest = vm.mnt / "series"
    vm.back_up()
    assert "--full" in vm.back_up("--keep-last", "1")["warnings"]
    assert [row["state"] for row in vm.listed()] == ["ready", "ready"]
    assert vm.back_up("--keep-last", "1", "--full")["removed"] == ["0001", "0002"]
    vm.holds("0003")


@pytest.mark.parametrize("when, name", [("before", "disk0.qcow2"), ("after", "disk0.qcow2"), ("after", "0001.part")])
def test_a_killed_merge_loses_nothing(vm, tmp_path, name, when):
    """The command is killed at a rename. With an injected error, that has not happened."""
    for _ in range(2):
        vm.back_up()
    vm.change()
    vm.saved["0003"], trace = vm.disk.read_bytes(), tmp_path / "trace"
    kill = "inject=rename,renameat:signal=KILL" + ":error=EIO" * (when == "before")
    done = run("vm", "backup", vm.ini, vm.dest, "--keep-last", "2", code=None,
               under=["strace", "-f", "-o", trace, "-P", name, "-e", "trace=rename,renameat", "-e", kill])
    assert done.returncode and "SIGKILL" in trace.read_text()
    for kept in "0002", "0003":
        assert vm.by_qemu(kept) == vm.restored(kept) == vm.saved[kept]
    if (vm.dest / "0001/merging.json").exists():
        run("vm", "restore", vm.dest / "0001", "--check", code=MISSING)
    assert vm.back_up("--keep-last", "3")["disks"][0]["kind"] == "incremental"
    assert sorted(path.name for path in vm.dest.glob("0*")) == ["0002", "0003", "0004"]
    assert vm.by_qemu("0002") == vm.saved["0002"] and vm.restored("0004") == vm.saved["0004"]


def test_a_sound_backup_is_not_merged_into_a_damaged_one(vm):
    for _ in range(2):
        vm.back_up()
    image = vm.dest / "0002/disk0.qcow2"
    rot(image, image.stat().st_size - 100)
    assert "0001 is not removed yet" in vm.back_up("--keep-last", "2")["warnings"]
    assert [row["state"] for row in vm.listed()] == ["ready", "damaged", "damaged"]
    assert vm.back_up("--keep-last", "2")["disks"][0]["kind"] == "full"
    assert vm.restored("0001") == vm.saved["0001"]


def test_a_broken_chain_and_foreign_files_cost_no_sound_backup(vm):
    for _ in range(3):
        vm.back_up()
    shutil.rmtree(vm.dest / "0002")
    assert vm.back_up("--keep-last", "2")["removed"] == []
    assert [row["state"] for row in vm.listed()] == ["ready", "damaged", "ready"]
    (vm.dest / "0001/notes").touch()
    last = vm.back_up("--keep-last", "1")
    assert last["removed"] == ["0003", "0004"] and "notes is no part of a backup" in last["warnings"]
    run("backup", "remove", vm.dest, "--yes", code=USAGE)
    vm.holds("0001", "0005")
    (vm.dest / "0001/notes").unlink()
    (notes := vm.dest / "2026.part/notes").parent.mkdir()
    notes.touch()
    assert "notes is no part" in run("backup", "remove", vm.dest, "--yes", code=USAGE).stderr and notes.exists()
    vm.back_up("--keep-last", "1")
    notes.parent.rename(vm.dest / "0006.part")
    run("vm", "backup", vm.ini, vm.dest, "--keep-last", "1", code=USAGE)
    assert (vm.dest / "0006.part/notes").exists()


def test_a_chain_is_judged_by_its_content(vm):
    for _ in range(3):
        vm.back_up()
    subprocess.run(["qemu-img", "rebase", "-f", "qcow2", "-b", "", vm.dest / "0002/disk0.qcow2"], check=True)
    shutil.rmtree(vm.dest / "0001")
    assert vm.back_up()["disks"][0]["kind"] == "incremental"
    vm.holds("0002", "0003", "0004")


def test_a_chain_never_outgrows_the_longest_path(vm, tmp_path):
    dest = tmp_path.joinpath(*["x" * 200] * 19)
    dest /= "y" * (4066 - len(str(dest)))
    dest.parent.mkdir(parents=True)
    vm.dest = dest
    assert [vm.back_up()["disks"][0]["kind"] for _ in range(3)] == ["full", "incremental", "full"]
    assert vm.by_qemu("0002") == vm.saved["0002"]


def test_salvage_lists_what_is_wrong(vm):
    for _ in range(2):
        vm.back_up()
    # An image's clusters lie in any order. The second backup has replaced none at this place of the disk.
    image, place = vm.dest / "0001/disk0.qcow2", 3 * MIB
    extents = json.loads(subprocess.check_output(["qemu-img", "map", "--output=json", image]))
    extent, = (each for each in extents if 0 <= place - each["start"] < each["length"])
    rot(image, extent["offset"] + place - extent["start"])
    assert "--salvage" in run("vm", "restore", vm.dest, "--name", "b", "--volume", vm.mnt, code=DAMAGED).stderr
    good = vm.saved["0002"]
    data, (bad,) = vm.restored("0002", "--salvage")
    assert (bad["offset"], bad["length"]) == (place, UNIT) and data != good
    assert data[:place] + data[place + UNIT:] == good[:place] + good[place + UNIT:]
    shutil.rmtree(vm.dest / "0001")
    data, ranges = vm.restored("0002", "--salvage")
    assert [at for at in range(0, SIZE, UNIT) if data[at:at + UNIT] != good[at:at + UNIT]] == [
        at for each in ranges for at in range(each["offset"], each["offset"] + each["length"], UNIT)]
    assert any(data)


def test_checkpoints_do_not_pile_up(vm, tmp_path):
    (vm.mnt / "b.raw").write_bytes(b"b" * MIB)
    (vm.mnt / "c.raw").write_bytes(b"c" * MIB)
    vm.define("a", "a.raw", "b.raw", "c.raw")
    vm.back_up()
    vm.define("a", "a.raw")
    (vm.mnt / "c.raw").unlink()
    vm.back_up()
    assert [path.name for path in vm.mnt.glob("[bc].*")] == ["b.raw"]
    for night in range(4):
        warnings = vm.back_up(dest=tmp_path / "staging")["warnings"]
        shutil.rmtree(tmp_path / "staging")
        assert ("delete the checkpoint" in warnings) == (night > 0)
    assert vm.checkpoints() == 4 and vm.back_up()["disks"][0]["kind"] == "incremental"
    vm.define("renamed", "a.raw")
    vm.ini = vm.ini.rename(vm.mnt / "renamed.ini")
    vm.back_up(dest=tmp_path / "renamed")
    assert vm.checkpoints() == 1


def test_a_backup_has_the_time_of_its_data_and_names_its_gaps(vm):
    subprocess.run(["sh", "-ec", "qemu-img create -qf qcow2 b.qcow2 1M; qemu-img snapshot -c one b.qcow2"], cwd=vm.mnt,
                   check=True)
    vm.define("a", "a.raw", "b.qcow2\nformat = qcow2")
    then = json.loads(run("--json", "vm", "checkpoint", "create", vm.ini, "old").stdout)["checkpoints"][0]["time"]
    while time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()) == then:
        time.sleep(0.05)
    result = vm.back_up("--checkpoint", "old")
    assert result["left_out"] == ["the internal snapshots of b.qcow2"] and "snapshots" in result["warnings"]
    assert vm.listed()[0]["time"] == then


def test_an_overlay_is_not_backed_up_as_a_raw_disk(vm):
    subprocess.run(["qemu-img", "create", "-qf", "qcow2", "-F", "raw", "-b", "a.raw", vm.mnt / "b.qcow2"], check=True)
    vm.define("a", "b.qcow2")
    assert "set format = qcow2" in run("vm", "backup", vm.ini, vm.dest, code=USAGE).stderr


@pytest.mark.parametrize("error", ["ENOLCK", "EOPNOTSUPP"])
def test_a_destination_without_locks_is_named(vm, tmp_path, error):
    done = run("vm", "backup", vm.ini, vm.dest, code=1,
               under=["strace", "-f", "-o", tmp_path / "trace", "-P", vm.dest / ".lock", "-e", "trace=flock",
                      "-e", f"inject=flock:error={error}"])
    assert f"cannot lock a file in {vm.dest}" in done.stderr and "mount" in done.stderr


def test_a_stopped_vm_is_backed_up_from_a_full_volume(vm):
    with open(vm.mnt / "filler", "wb", buffering=0) as filler:
        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(vm.mnt).free - 2 * MIB)
        filler.seek(0, os.SEEK_END)
        with pytest.raises(OSError):
            while True:
                filler.write(bytes(4096))
    with pytest.raises(OSError):
        for number in range(100000):
            (vm.mnt / f"file{number}").touch()
    fsync(vm.mnt)
    assert "no space for a checkpoint" in run("vm", "backup", vm.ini, vm.dest).stderr
    assert vm.by_qemu("0001") == vm.disk.read_bytes()


def test_fewer_kept_backups_make_room_on_a_full_destination(vm, tmp_path):
    (storage := tmp_path / "small").mkdir()
    subprocess.run(["mount", "-n", "-t", "tmpfs", "-o", "size=15M,mode=755", "backups", storage], check=True)
    try:
        vm.dest = storage / "a"
        for _ in range(3):
            vm.back_up("--full")
        for keep, left in ("3", ["0001", "0002", "0003"]), ("2", ["0002", "0003"]):
            done = run("--json", "vm", "backup", vm.ini, vm.dest, "--full", "--keep-last", keep, code=1)
            assert json.loads(done.stdout)["error"]["code"] == "nospc"
            assert [row["backup"] for row in vm.listed()] == left
        assert "removed 0001" in done.stderr
        vm.back_up("--full", "--keep-last", "2")
        vm.holds("0003", "0004")
    finally:
        subprocess.run(["umount", "-n", storage], check=True)
