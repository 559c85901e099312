# SPDX-License-Identifier: GPL-2.0-or-later
"""Clones, checkpoints and backups of release 0.3.0 are whole in this version, and the reverse."""
import os
import random
import re
import subprocess

import pytest

import content
from test_volumes import VIEW_SIZE, Checkpoints, volume  # noqa: F401
from versions import V0_3, both_orders

each_order = pytest.mark.parametrize("writer, reader", both_orders(V0_3), ids=str)


def begin(volume, version):  # noqa: F811
    volume.version = version
    volume.resize("1G")
    volume.adm("format", volume.lun, "--name", "compat", "--slots", "2", "--journal", "8M")
    assert "clones" in volume.adm("volume", "info", volume.lun)["features"]
    volume.mount()


def hand_over(volume, version):  # noqa: F811
    volume.umount()
    volume.version = version
    assert volume.adm("check", volume.lun)["clean"]
    volume.mount()


def scribble(path, data, rng):
    """Changes a file, and `data` in the same way."""
    with open(path, "r+b", buffering=0) as file:
        for _ in range(20):
            offset, piece = 512 * rng.randrange(len(data) // 512 - 3), rng.randbytes(1536)
            assert os.pwrite(file.fileno(), piece, offset) == len(piece)
            data[offset:offset + len(piece)] = piece
        os.fsync(file.fileno())


class Family:
    """Files that share blocks, and the bytes that each must have."""

    def __init__(self, volume, seed):  # noqa: F811
        print(f"seed {seed}")
        self.volume, self.rng = volume, random.Random(seed)
        self.files = {volume.mnt / "0.raw": bytearray(self.rng.randbytes(VIEW_SIZE))}
        (volume.mnt / "0.raw").write_bytes(self.files[volume.mnt / "0.raw"])

    def grow(self, *names):
        for name in names:
            source = self.rng.choice(list(self.files))
            self.volume.adm("clone", source, self.volume.mnt / name)
            self.files[self.volume.mnt / name] = bytearray(self.files[source])
            for path in (source, self.volume.mnt / name):
                scribble(path, self.files[path], self.rng)

    def remove(self, name):
        (self.volume.mnt / name).unlink()
        del self.files[self.volume.mnt / name]

    def verify(self):
        assert [path for path, data in self.files.items() if path.read_bytes() != data] == []

    def differences(self):
        first, *others = self.files
        return [self.volume.adm("clone", "diff", first, other)["ranges"] for other in others]


@pytest.mark.parametrize("ending", ["umount", "crash"])
@each_order
def test_clones(volume, writer, reader, ending):  # noqa: F811
    begin(volume, writer)
    family, vm = Family(volume, seed=4), Checkpoints(volume, seed=5)
    family.grow("1.raw", "2.raw", "3.raw")
    vm.write_and_create("one")
    vm.write_and_create("two")
    content.sync(volume.mnt)
    differences = family.differences()
    assert all(0 < sum(each["length"] for each in ranges) for ranges in differences)
    with vm.written():
        if ending == "crash":
            volume.crash()
    if ending == "umount":
        volume.umount()

    volume.version = reader
    volume.mount()
    replayed = re.search(r"journal replayed, [1-9]\d* transactions", volume.log.read_text())
    assert bool(replayed) == (ending == "crash"), volume.log.read_text()
    family.verify()
    vm.verify()
    assert family.differences() == differences
    family.grow("4.raw")
    family.remove("0.raw")
    vm.revert("one")
    vm.write_and_create("three")
    vm.delete("two")

    hand_over(volume, writer)
    family.verify()
    vm.verify()
    for path in list(family.files):
        family.remove(path.name)
    volume.umount()
    assert volume.adm("check", volume.lun)["clean"]


@each_order
def test_backups(volume, tmp_path, writer, reader):  # noqa: F811
    """The reader restores what the writer has saved and continues its series, and then the writer does the same."""
    begin(volume, writer)
    print("seed 6")
    rng, folder, saved = random.Random(6), tmp_path / "backups", []
    definition = volume.mnt / "web1.ini"
    definition.write_text("[vm]\nname = web1\nmemory = 32\n"
                          "[disk 0]\npath = a.raw\n[disk 1]\npath = b.vhdx\nformat = vhdx\n")
    volume.adm("vhd", "create", volume.mnt / "b.vhdx", "--size", str(VIEW_SIZE), "--type", "dynamic",
               "--block-size", "1M")
    disks = {volume.mnt / name: bytearray(rng.randbytes(VIEW_SIZE)) for name in ("a.raw", "b.vhdx@raw")}
    (volume.mnt / "a.raw").touch()
    for path, data in disks.items():
        with open(path, "r+b") as file:
            file.write(data)

    def back_up():
        for path, data in disks.items():
            scribble(path, data, rng)
        volume.adm("vm", "backup", definition, folder, "--verify")
        saved.append([bytes(data) for data in disks.values()])
        for image in ("disk0.qcow2", "disk1.qcow2"):
            info = subprocess.run(["qemu-img", "info", folder / f"{len(saved):04}" / image], capture_output=True,
                                  text=True, check=True).stdout
            assert (f"{len(saved) - 1:04}/{image}" in info) == (len(saved) > 1), "only the first backup is a full one"

    def restore(number):
        name = f"copy{number}"
        volume.adm("vm", "restore", folder / f"{number:04}", "--name", name, "--volume", volume.mnt)
        raw, container = (next((volume.mnt / "vms" / name).glob(f"*.{suffix}")) for suffix in ("raw", "vhdx"))
        assert [raw.read_bytes(), container.with_suffix(".vhdx@raw").read_bytes()] == saved[number - 1]

    back_up()
    back_up()
    hand_over(volume, reader)
    restore(1)
    restore(2)
    back_up()
    hand_over(volume, writer)
    restore(3)
    back_up()
    volume.umount()
