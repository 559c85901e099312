# SPDX-License-Identifier: GPL-2.0-or-later
"""Releases tolerate the spread copies of the superblock, and the copies that they leave stale mislead no repair."""
import json
import os
import random
import struct
import subprocess

import pytest

from test_volumes import volume  # noqa: F401
from versions import NEW, RELEASES, V0_3

MIB, BLOCK = 1 << 20, 4096


def begin(volume, version):  # noqa: F811
    volume.version = version
    volume.resize("65M")
    volume.adm("format", volume.lun, "--name", "first", "--slots", "2", "--journal", "1M", *version.old_format)


def zero(volume, offset, size):  # noqa: F811
    with open(volume.lun, "r+b") as file:
        os.pwrite(file.fileno(), bytes(size), offset)


def repair(volume, version):  # noqa: F811
    done = subprocess.run([version.bin / "csvadm", "--json", "check", volume.lun, "--repair"], capture_output=True,
                          text=True, timeout=120, check=False)
    assert done.returncode == 1 and json.loads(done.stdout)["clean"], done.stdout + done.stderr


def wipe_and_repair(volume):  # noqa: F811
    zero(volume, 0, MIB)
    zero(volume, volume.lun.stat().st_size - MIB, MIB)
    repair(volume, NEW)


def info(volume):  # noqa: F811
    told = volume.adm("volume", "info", volume.lun)
    return told | {"slots": len(told["slots"])}


def groups_of(lun):
    with open(lun, "rb") as file:
        start, length, count = struct.unpack_from("<QQI", file.read(BLOCK), 104)
    return [(start + n * length) * BLOCK for n in range(count)]


def count_copies(lun):
    with open(lun, "rb") as file:
        return sum(any(os.pread(file.fileno(), 8, group + 1144)) for group in groups_of(lun))


def fill(volume, size):  # noqa: F811
    """Reserves that much space in files of 2 MiB. Returns each file with the one block that it has written."""
    print("seed 7")
    rng, files = random.Random(7), {}
    for n in range(size // (2 * MIB)):
        path = volume.mnt / f"file{n}"
        files[path] = rng.randbytes(BLOCK)
        with open(path, "wb") as file:
            os.posix_fallocate(file.fileno(), 0, 2 * MIB)
            os.pwrite(file.fileno(), files[path], MIB)
    return files


def verify(volume, files):  # noqa: F811
    assert volume.adm("check", volume.lun)["clean"]
    volume.mount()
    assert [path for path, data in files.items() if path.read_bytes()[MIB:MIB + BLOCK] != data] == []
    volume.umount()


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_first_mount_adds_copies_and_the_release_keeps_them(volume, release):  # noqa: F811
    begin(volume, release)
    volume.version = NEW
    volume.mount()
    volume.umount()
    volume.version = release
    volume.mount()
    files = fill(volume, 56 * MIB)
    volume.umount()
    zero(volume, 2 * BLOCK, BLOCK)  # slot 1
    repair(volume, release)
    before = info(volume)
    wipe_and_repair(volume)
    assert info(volume) == before
    verify(volume, files)


@pytest.mark.parametrize("new_headers", ["intact", "lost"])
@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_release_leaves_the_copies_stale(volume, release, new_headers):  # noqa: F811
    begin(volume, NEW)
    old_groups = groups_of(volume.lun)
    volume.version = release
    volume.adm("volume", "slots", volume.lun, "--add", "1")
    volume.resize("96M")
    volume.adm("volume", "grow", volume.lun)
    volume.adm("volume", "label", volume.lun, "second")
    volume.mount()
    files = fill(volume, 76 * MIB)
    volume.umount()
    before = info(volume)
    for offset in groups_of(volume.lun)[len(old_groups):] if new_headers == "lost" else []:
        zero(volume, offset, BLOCK)
    wipe_and_repair(volume)
    assert info(volume) == before | {"name": "first"}
    verify(volume, files)


def test_release_enables_clones(volume):  # noqa: F811
    begin(volume, NEW)
    volume.version = V0_3
    volume.adm("volume", "upgrade", volume.lun)
    volume.mount()
    files = fill(volume, 2 * MIB)
    volume.adm("clone", volume.mnt / "file0", volume.mnt / "clone", "--thin")
    files[volume.mnt / "clone"] = files[volume.mnt / "file0"]
    volume.umount()
    before = info(volume)
    wipe_and_repair(volume)
    assert info(volume) == before
    verify(volume, files)
