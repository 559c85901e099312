# SPDX-License-Identifier: GPL-2.0-or-later
"""What Hyper-V promises of a disk holds on a volume too: its space, a freeze, a merge and Windows's rules."""
import os
import shutil
import signal
import struct
import subprocess
import sys

import pytest

from conftest import BIN, Volume
from harness.wait import wait_until
from kept import read
from test_checkpoints import Vm, _stop  # noqa: F401
from vhds import (BUSY, KIB, MIB, _folder, _place, _shared_volume, by_qemu, generator, opened,  # noqa: F401
                  patch, qemu, run, same, store, vhd, view)

TABLE = 3 * MIB  # of a VHDX that csvadm has made
UNMAPPED = 3
# It never flushes, and prints a byte for each write.
WRITER = """
import itertools, os, select, sys
fd = os.open(sys.argv[1], os.O_RDWR)
for number in itertools.takewhile(lambda _: not select.select([0], [], [], 0.002)[0], itertools.count()):
    os.pwrite(fd, b"U" * 512, number * 1024)
    os.write(1, b".")
"""


def allocated(path):
    return os.stat(path).st_blocks * 512


def io(path, *commands):
    subprocess.run(["qemu-io", "-f", "raw", "-d", "unmap", *(f"-c{each}" for each in commands), view(path)], check=True,
                   stdout=subprocess.DEVNULL, timeout=120)


@pytest.mark.parametrize("suffix", ["vhd", "vhdx"])
def test_a_fixed_disk_keeps_its_space_unless_it_is_marked_thin(place, suffix):
    path = place / f"a.{suffix}"
    vhd("create", path, "--size", "32M", "--type", "fixed")
    io(path, "write -P 1 0 32M", "discard 0 16M")
    assert allocated(path) >= 32 * MIB
    same(view(path).read_bytes(), bytes(16 * MIB) + b"\1" * 16 * MIB)
    os.setxattr(path, "user.csvfs.thin", b"yes")
    io(path, "discard 0 32M")
    assert allocated(path) < 8 * MIB


def trim_as_windows(path, count, change=lambda entries: entries):
    with open(path, "rb") as file:
        entries = struct.unpack(f"<{count}Q", os.pread(file.fileno(), 8 * count, TABLE))
    patch(path, TABLE, struct.pack(f"<{count}Q", *change([entry & ~7 | UNMAPPED for entry in entries])))


def test_a_trimmed_block_returns_to_its_place_without_its_old_data(place):
    path = store(place / "a.vhdx", b"o" * 4 * MIB, "--type", "dynamic", "--block-size", "1M")
    trim_as_windows(path, 4)
    size = path.stat().st_size
    io(path, *(f"write -P 110 {block}M 4k" for block in range(4)))
    expected = (b"n" * 4 * KIB).ljust(MIB, b"\0") * 4
    same(view(path).read_bytes(), expected)
    same(by_qemu(path), expected)
    assert path.stat().st_size == size


@pytest.mark.parametrize("state", [UNMAPPED, 6])
def test_a_place_that_two_blocks_name_is_not_used_again(place, state):
    path = store(place / "a.vhdx", b"o" * 2 * MIB, "--type", "dynamic", "--block-size", "1M")
    trim_as_windows(path, 2, lambda entries: (entries[1], entries[1] & ~7 | state))
    io(path, "write -P 98 1M 1M", "write -P 97 0 1M")
    same(view(path).read_bytes(), b"a" * MIB + b"b" * MIB)
    vhd("check", path)


def test_a_freeze_has_all_acknowledged_writes_of_a_view(volume, folder):
    volume.mount()
    store(volume.mnt / "base.vhdx", bytes(64 * MIB), "--type", "dynamic")
    vhd("create", volume.mnt / "a.vhdx", "--parent", volume.mnt / "base.vhdx")
    copy, progress = Volume(folder), folder / "progress"

    def written():
        return progress.stat().st_size

    with open(progress, "wb") as out, subprocess.Popen([sys.executable, "-c", WRITER, view(volume.mnt / "a.vhdx")],
                                                       stdin=subprocess.PIPE, stdout=out):
        wait_until("some writes", lambda: written() > 50)
        run("volume", "freeze", volume.mnt)
        subprocess.run(["cp", "--sparse=always", volume.image, copy.image], check=True)
        acknowledged = written()
        run("volume", "thaw", volume.mnt)
        wait_until("more writes", lambda: written() > acknowledged + 50)
    try:
        run("volume", "new-uuid", copy.image)
        copy.mount()
        assert view(copy.mnt / "a.vhdx").read_bytes().count(b"U") >= 512 * acknowledged
        copy.umount()
    finally:
        copy.clean_up()
    volume.umount()


def scatter(path, content, rng, count):
    with opened(view(path)) as fd:
        for _ in range(count):
            at = rng.randrange(len(content) // 512 - 8) * 512
            data = rng.choice((rng.randbytes(4 * KIB), rng.randbytes(512), bytes(4 * KIB)))
            os.pwrite(fd, data, at)
            content[at:at + len(data)] = data


@pytest.mark.parametrize("suffix", ["vhd", "vhdx"])
@pytest.mark.parametrize("depth", [2, 3])
def test_scattered_writes_merge_into_any_parent(place, suffix, depth):
    rng = generator(f"{suffix}{depth}")
    content = bytearray(rng.randbytes(3 * MIB) + bytes(5 * MIB))
    paths = [store(place / f"0.{suffix}", content, "--type", "dynamic")]
    for level in range(1, depth):
        paths.append(place / f"{level}.{suffix}")
        vhd("create", paths[-1], "--parent", paths[-2])
        scatter(paths[-1], content, rng, 300)
    vhd("merge", paths[-1])
    same(view(paths[-2]).read_bytes(), content)
    vhd("check", paths[-2])


def interrupt_delete(volume, stop, vm):
    """Returns how far the merge has come. It stops at its first position after 0."""
    held = stop.with_suffix(".held")
    stop.write_text("CHECKPOINT.merging hold\n")
    with subprocess.Popen([BIN / "csvadm", *vm.words("delete", "one")], stdout=subprocess.DEVNULL) as delete:
        wait_until("the merge", held.exists)
        delete.send_signal(signal.SIGINT)
        wait_until("the kernel to interrupt the request",
                   lambda: "\tD" in read(delete.pid, "status").split("State:")[1][:2])
        os.statvfs(volume.mnt)  # csvfs receives the interrupt before this request.
        held.unlink()
    return int(os.getxattr(vm.disks[0], "user.csvfs.merged").split()[-1])


@pytest.mark.parametrize("volume", [{"options": ["--no-clones"]}], indirect=True)
@pytest.mark.parametrize("written", [False, True])
def test_an_interrupted_merge_resumes_unless_the_disk_was_written(volume, stop, written):
    store(volume.mnt / "a.vhdx", bytes(16 * MIB), "--type", "dynamic")
    vm = Vm(volume.mnt, "a.vhdx")
    vm.do("create", "one")
    io(vm.disks[0], "write -P 1 0 16M")
    assert interrupt_delete(volume, stop, vm) == MIB
    assert "user.csvfs.merged" not in os.listxattr(vm.disks[0])
    os.setxattr(vm.disks[0], "user.csvfs.merged",  # as if it had come further, which the result then shows
                b" ".join([*os.getxattr(vm.disks[0], "user.csvfs.merged").split()[:-1], b"%d" % (2 * MIB)]))
    if written:
        io(vm.disks[0], "write -P 1 0 4k")
    vm.do("delete", "one")
    same(view(vm.disks[0]).read_bytes(), b"\1" * MIB + bytes([written]) * MIB + b"\1" * 14 * MIB)


def test_files_that_windows_refuses_are_made_only_with_a_warning(place):
    assert "512 KiB or 2 MiB" in run("vhd", "create", place / "a.vhd", "--size", "64M", "--type", "dynamic",
                                     "--block-size", "8M").stderr
    vhd("create", place / "b.vhd", "--size", "16M", "--type", "dynamic", "--block-size", "512K")
    vhd("create", place / "c.vhd", "--parent", place / "b.vhd")
    assert "larger than its parent" in run("vhd", "resize", place / "c.vhd", "--size", "32M").stderr


def test_a_merge_gives_the_parent_the_childs_items(place):
    vhd("create", place / "p.vhdx", "--size", "16M", "--type", "dynamic", "--physical-sector-size", "512")
    vhd("create", place / "c.vhdx", "--parent", place / "p.vhdx", "--physical-sector-size", "4096")
    metadata, own = 2 * MIB, b"an item of Windows"
    with opened(place / "c.vhdx") as fd:
        count, = struct.unpack("<H", os.pread(fd, 2, metadata + 10))
        os.pwrite(fd, b"G" * 16 + struct.pack("<3I", 128 * KIB, len(own), 3), metadata + 32 + 32 * count)
        os.pwrite(fd, own, metadata + 128 * KIB)
        os.pwrite(fd, struct.pack("<H", count + 1), metadata + 10)
    assert vhd("merge", place / "c.vhdx")["physical_sector_size"] == 4096
    region = (place / "p.vhdx").read_bytes()[metadata:metadata + MIB]
    at, length = struct.unpack_from("<2I", region, region.index(b"G" * 16) + 16)
    assert region[at:at + length] == own
    qemu("qemu-img", "check", place / "p.vhdx")


def test_slots_that_do_not_all_fit_are_refused_as_a_whole(volume):
    def slots(where):
        return run("volume", "info", where).stdout.count("clean")

    before = slots(volume.image)
    assert "no more than 64" in run("volume", "slots", volume.image, "--add", 63, code=None).stderr
    volume.mount()
    assert "no more than 64" in run("volume", "slots", volume.mnt, "--add", 63, code=None).stderr
    subprocess.run(["fallocate", "-l", str(shutil.disk_usage(volume.mnt).free * 99 // 100), volume.mnt / "full"],
                   check=True)
    volume.remount()
    assert "journals of 30 slots need" in run("volume", "slots", volume.mnt, "--add", 30, code=None).stderr
    volume.umount()
    assert slots(volume.image) == before


@pytest.mark.parametrize("written", [False, True])
def test_vhd_merge_resumes_after_a_full_volume(volume, written):
    volume.mount()
    parent, child, filler = (volume.mnt / name for name in ("p.vhdx", "c.vhdx", "filler"))
    vhd("create", parent, "--size", "64M", "--type", "dynamic", "--block-size", "1M")
    vhd("create", child, "--parent", parent)
    io(child, "write -P 1 0 64M")
    subprocess.run(["fallocate", "-l", str(shutil.disk_usage(volume.mnt).free - 32 * MIB), filler], check=True)
    assert "space" in run("vhd", "merge", child, code=None).stderr
    *merge, done = os.getxattr(child, "user.csvfs.merged").split()
    assert 0 < int(done) < 63 * MIB
    filler.unlink()
    assert "has not finished" in run("vhd", "create", volume.mnt / "new.vhdx", "--parent", parent, code=BUSY).stderr
    # The result then shows what the second run has skipped.
    os.setxattr(child, "user.csvfs.merged", b" ".join([*merge, b"%d" % (63 * MIB)]))
    if written:
        io(child, "write -P 1 0 4k")
    vhd("merge", child)
    same(view(parent).read_bytes()[62 * MIB:], bytes([written]) * MIB + b"\1" * MIB)
    vhd("create", volume.mnt / "new.vhdx", "--parent", parent)
