# SPDX-License-Identifier: GPL-2.0-or-later
"""A volume that one version has written opens whole in the other, after an unmount and after a crash."""
import contextlib
import json
import os
import random
import re
import subprocess
from pathlib import Path

import pytest

import content
from harness.wait import wait_until
from versions import RELEASES, V0_2, V0_3, both_orders

IMAGES = ("fixed.vhd", "marked", "first/scattered.raw", "first/preallocated.img")
VIEW_SIZE, PIECE = 6 << 20, 1536


class Volume:
    """A volume in a file, and the csvfs that has it mounted."""

    def __init__(self, folder):
        self.lun, self.mnt, self.log = folder / "lun", folder / "mnt", folder / "csvfs.log"
        self.mnt.mkdir()
        self.version = self.csvfs = None

    def adm(self, *words):
        done = subprocess.run([self.version.bin / "csvadm", "--json", *words], capture_output=True, text=True,
                              timeout=120, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)

    def resize(self, size):
        subprocess.run(["truncate", "-s", size, self.lun], check=True)

    def mount(self):
        self.log.write_text("")
        self.csvfs = subprocess.Popen([self.version.bin / "csvfs", "-f", self.lun, self.mnt,
                                       "-o", f"lock=local,log={self.log}"], stdin=subprocess.DEVNULL)
        wait_until("the mount", self.mnt.is_mount, 60,
                   dead=lambda: self.csvfs.poll() is not None and self.log.read_text())

    def umount(self):
        subprocess.run(["umount", self.mnt], check=True, timeout=60)
        assert self.csvfs.wait(60) == 0, self.log.read_text()

    def crash(self):
        if self.csvfs:
            self.csvfs.kill()
            self.csvfs.wait(60)
            subprocess.run(["umount", "-l", self.mnt], check=False, capture_output=True, timeout=60)

    def images(self):
        return {name: self.adm("vhd", "info", self.mnt / name) for name in IMAGES}


@pytest.fixture
def volume(tmp_path):
    made = Volume(tmp_path)
    yield made
    made.crash()


def create(volume):
    """Formats the volume with every feature of disk format 1, mounts it and fills it."""
    volume.resize("1G")
    volume.adm("format", volume.lun, "--name", "compat", "--slots", "2", "--journal", "8M", *volume.version.old_format)
    volume.resize("2G")
    volume.adm("volume", "grow", volume.lun)
    volume.adm("volume", "slots", volume.lun, "--add", "1")
    volume.adm("volume", "new-uuid", volume.lun)
    volume.mount()
    content.fill(volume.mnt / "first", seed=1)
    volume.adm("vhd", "create", volume.mnt / "fixed.vhd", "--size", "8M")
    (volume.mnt / "marked").write_text("an image by its flag, not by its name")
    volume.adm("vhd", "mark", volume.mnt / "marked")


def crash_in_use(volume):
    """Kills csvfs with a lease held, an orphan open and transactions in the journal. Returns what was durable."""
    leased = os.open(volume.mnt / "fixed.vhd", os.O_RDWR)
    orphan = os.open(volume.mnt / "orphan", os.O_RDWR | os.O_CREAT)
    try:
        os.pwrite(leased, b"written under a lease", 8192)
        os.posix_fallocate(orphan, 0, 64 << 20)
        os.unlink(volume.mnt / "orphan")
        content.sync(volume.mnt)
        stored = content.listing(volume.mnt), volume.images()
        assert stored[1]["fixed.vhd"]["lease"]["alive"]
        os.mkdir(volume.mnt / "last")
        os.fsync(leased)
        content.sync(volume.mnt / "last")
        volume.crash()
        return stored
    finally:
        for descriptor in (leased, orphan):
            with contextlib.suppress(OSError):
                os.close(descriptor)


def assert_same_images(found, stored):
    for name in IMAGES:
        assert stored[name]["image"]
        for key in ("type", "virtual_size", "allocated", "extents", "image"):
            assert found[name][key] == stored[name][key], (name, key)


def change_and_hand_back(volume, writer):
    """The reader changes the volume, and the writer must find all of that."""
    content.fill(volume.mnt / "second", seed=2)
    with open(volume.mnt / "fixed.vhd", "r+b") as image:
        image.write(b"a new lease")
    subprocess.run(["rm", "-r", volume.mnt / "first" / "many"], check=True)
    content.sync(volume.mnt)
    stored = content.listing(volume.mnt)
    volume.umount()
    assert volume.adm("check", volume.lun)["clean"]
    volume.version = writer
    assert volume.adm("check", volume.lun)["clean"]
    volume.mount()
    assert content.listing(volume.mnt) == stored
    volume.umount()


@pytest.mark.parametrize("writer, reader", both_orders(*RELEASES), ids=str)
def test_clean_volume(volume, writer, reader):
    volume.version = writer
    create(volume)
    content.sync(volume.mnt)
    files, images = content.listing(volume.mnt), volume.images()
    volume.umount()
    info, counts = volume.adm("volume", "info", volume.lun), volume.adm("check", volume.lun)
    assert info["features"] == ["own-uuid", "grown", "slots-added"]

    volume.version = reader
    for stored, words in ((info, ("volume", "info")), (counts, ("check",))):
        found = volume.adm(*words, volume.lun)
        for key in stored.keys() - {"slots", "notes"}:
            assert found[key] == stored[key], key
    volume.mount()
    assert content.listing(volume.mnt) == files
    assert_same_images(volume.images(), images)
    change_and_hand_back(volume, writer)


@pytest.mark.parametrize("writer, reader", both_orders(*RELEASES), ids=str)
def test_dirty_journal(volume, writer, reader):
    volume.version = writer
    create(volume)
    files, images = crash_in_use(volume)

    volume.version = reader
    crashed = volume.adm("check", volume.lun)
    assert crashed["clean"]
    volume.mount()
    assert re.search(r"journal replayed, [1-9]\d* transactions", volume.log.read_text()), volume.log.read_text()
    (volume.mnt / "last").rmdir()
    assert content.listing(volume.mnt) == files
    assert_same_images(volume.images(), images)
    with open(volume.mnt / "fixed.vhd", "r+b"):
        assert volume.images()["fixed.vhd"]["lease"]["epoch"] > images["fixed.vhd"]["lease"]["epoch"]
    volume.umount()
    assert volume.adm("check", volume.lun)["used"] <= crashed["used"] - (64 << 20), "the orphan was not freed"
    volume.mount()
    change_and_hand_back(volume, writer)


class Checkpoints:
    """A VM's VHDX and VHD with checkpoints, and the bytes that the guest must find in each of them."""

    def __init__(self, volume, seed):
        print(f"seed {seed}")
        self.volume, self.rng = volume, random.Random(seed)
        self.disks = [volume.mnt / "web1.vhdx", volume.mnt / "web1.vhd"]
        self.present = {disk.name: bytearray(VIEW_SIZE) for disk in self.disks}
        self.kept = {}
        for disk in self.disks:
            volume.adm("vhd", "create", disk, "--size", str(VIEW_SIZE), "--type", "dynamic", "--block-size", "1M")

    def run(self, action, *words):
        options = [word for disk in self.disks for word in ("--disk", disk)]
        return self.volume.adm("vm", "checkpoint", action, "web1", *words, *options)

    @contextlib.contextmanager
    def written(self):
        """Writes and flushes pieces of each disk, which stays open meanwhile."""
        views = {disk.name: os.open(f"{disk}@raw", os.O_RDWR) for disk in self.disks}
        try:
            for name, view in views.items():
                for _ in range(10):
                    offset, data = 512 * self.rng.randrange((VIEW_SIZE - PIECE) // 512), self.rng.randbytes(PIECE)
                    assert os.pwrite(view, data, offset) == PIECE
                    self.present[name][offset:offset + PIECE] = data
                os.fsync(view)
            yield
        finally:
            for view in views.values():
                with contextlib.suppress(OSError):  # csvfs may have crashed
                    os.close(view)

    def write_and_create(self, name):
        with self.written():
            pass
        # csvfs learns of a close only after close(2) has returned, and csvadm takes this process for a running VM.
        wait_until("the leases to go", lambda: not any(
            (self.volume.adm("vhd", "info", disk)["lease"] or {}).get("alive") for disk in self.disks), 60)
        self.run("create", name)
        self.kept[name] = {disk: bytes(data) for disk, data in self.present.items()}

    def delete(self, name):
        self.run("delete", name)
        del self.kept[name]

    def revert(self, name):
        self.run("revert", name)
        self.present = {disk: bytearray(data) for disk, data in self.kept[name].items()}

    def verify(self):
        listed = self.run("list")
        assert [(each["name"], each["state"]) for each in listed["checkpoints"]] == [(n, "ready") for n in self.kept]
        views = {each["view"]: self.kept[each["checkpoint"]][os.path.basename(each["disk"])]
                 for each in listed["files"]}
        assert len(views) == len(self.kept) * len(self.disks)
        views |= {f"{disk}@raw": self.present[disk.name] for disk in self.disks}
        assert [view for view, data in views.items() if Path(view).read_bytes() != data] == []


@pytest.mark.parametrize("ending", ["umount", "crash"])
@pytest.mark.parametrize("writer, reader", both_orders(V0_2, V0_3), ids=str)
def test_checkpoints(volume, writer, reader, ending):
    """The reader finds every checkpoint whole and works with them, and the writer then finds the result."""
    volume.version = writer
    volume.resize("1G")
    volume.adm("format", volume.lun, "--name", "compat", "--slots", "2", "--journal", "8M", *volume.version.old_format)
    volume.mount()
    vm = Checkpoints(volume, seed=3)
    vm.write_and_create("one")
    vm.write_and_create("two")
    created = vm.run("list")["checkpoints"]
    with vm.written():
        if ending == "crash":
            volume.crash()
    if ending == "umount":
        volume.umount()

    volume.version = reader
    volume.mount()
    replayed = re.search(r"journal replayed, [1-9]\d* transactions", volume.log.read_text())
    assert bool(replayed) == (ending == "crash"), volume.log.read_text()
    assert [each["time"] for each in vm.run("list")["checkpoints"]] == [each["time"] for each in created]
    vm.verify()
    vm.revert("two")
    vm.verify()
    vm.write_and_create("three")
    vm.delete("one")
    vm.verify()
    volume.umount()

    volume.version = writer
    assert volume.adm("check", volume.lun)["clean"]
    volume.mount()
    vm.verify()
    for disk in vm.disks:
        assert volume.adm("vhd", "check", disk)["clean"]
    volume.umount()
