# SPDX-License-Identifier: GPL-2.0-or-later
"""Thin images get their space in runs of 1 MiB, and holes, discards and ENOSPC stay true."""
import concurrent.futures
import contextlib
import ctypes
import errno
import os
import subprocess

import pytest

from conftest import fsync
from vhds import generator, opened, vhd, view

BLOCK = 4096
MIB = 1 << 20
PUNCH = 0x03
LIBC = ctypes.CDLL(None, use_errno=True)
SMALL = pytest.mark.parametrize("volume", [{"size": "256M"}], indirect=True)


@contextlib.contextmanager
def thin(path, size):
    with opened(path, os.O_RDWR | os.O_CREAT) as fd:
        os.ftruncate(fd, size)
        yield fd


def block_for(offset):
    return (offset + 1).to_bytes(8, "little") * (BLOCK // 8)


def write_blocks(fd, offsets):
    for offset in offsets:
        assert os.pwrite(fd, block_for(offset), offset) == BLOCK


def fill_at_random(fds, size, writers):
    """Each file has several writers at once, which meet in its runs."""
    offsets = list(range(0, size, BLOCK))
    generator("thin").shuffle(offsets)
    with concurrent.futures.ThreadPoolExecutor(len(fds) * writers) as pool:
        for job in [pool.submit(write_blocks, fd, offsets[n::writers]) for fd in fds for n in range(writers)]:
            job.result()
    for fd in fds:
        assert os.pread(fd, size, 0) == b"".join(map(block_for, sorted(offsets)))


def allocated(path):
    return path.stat().st_blocks * 512


def free(mnt):
    return os.statvfs(mnt).f_bfree * BLOCK


def punch(fd, offset, length):
    assert LIBC.fallocate(fd, PUNCH, ctypes.c_long(offset), ctypes.c_long(length)) == 0, ctypes.get_errno()


def test_images_filled_at_random_have_few_extents(mnt):
    paths, size = [mnt / "a.raw", mnt / "b.raw"], 8 * MIB
    with thin(paths[0], size) as one, thin(paths[1], size) as two:
        fill_at_random([one, two], size, 2)
    for path in paths:
        assert vhd("info", path)["extents"] <= 2 * size // MIB


@pytest.mark.parametrize("order", [range(4), (1, 3, 0, 2)], ids=["in order", "overtaking"])
def test_images_that_grow_side_by_side_have_few_extents(mnt, order):
    """Only the first MiB of each may be in pieces.  No space is taken ahead."""
    paths, size, cluster = [mnt / f"{number}.qcow2" for number in range(3)], 12 * MIB, 16 * BLOCK
    offsets = [start + number * cluster for start in range(0, size, 4 * cluster) for number in order]
    with contextlib.ExitStack() as stack:
        fds = [stack.enter_context(thin(path, 0)) for path in paths]
        for offset in offsets:
            for fd in fds:
                os.pwrite(fd, block_for(offset + fd) * 16, offset)
        for fd in fds:
            assert os.pread(fd, size, 0) == b"".join(block_for(offset + fd) * 16 for offset in sorted(offsets))
    for path in paths:
        assert vhd("info", path)["extents"] <= MIB // cluster + 4
        assert allocated(path) <= size + BLOCK


def test_a_dynamic_vhdx_filled_at_random_has_few_extents(mnt):
    path, size = mnt / "d.vhdx", 8 * MIB
    vhd("create", path, "--size", size, "--type", "dynamic")
    empty = vhd("info", path)["extents"]
    with opened(view(path)) as fd:
        fill_at_random([fd], size, 2)
    assert vhd("info", path)["extents"] <= empty + 2 * size // MIB


@pytest.mark.parametrize("name, space", [("disk.raw", MIB), ("plain", BLOCK)])
def test_only_images_get_runs_and_the_rest_is_a_hole(mnt, name, space):
    at = 3 * MIB + 5 * BLOCK
    with thin(mnt / name, 8 * MIB) as fd:
        write_blocks(fd, [at])
        assert allocated(mnt / name) == space
        assert [os.lseek(fd, 0, os.SEEK_DATA), os.lseek(fd, at, os.SEEK_HOLE)] == [at, at + BLOCK]
        assert os.pread(fd, 8 * MIB, 0) == (bytes(at) + block_for(at)).ljust(8 * MIB, b"\0")


def test_a_run_ends_with_the_file(mnt):
    path = mnt / "disk.raw"
    with thin(path, MIB + 2 * BLOCK + 1) as fd:
        write_blocks(fd, [MIB])
        assert allocated(path) == 3 * BLOCK
        write_blocks(fd, [4 * MIB + BLOCK])
        assert allocated(path) == 4 * BLOCK


def test_a_discard_of_the_last_written_block_frees_the_run(mnt):
    path, offsets = mnt / "disk.raw", [MIB + 9 * BLOCK, 2 * MIB - BLOCK, 2 * MIB, 3 * MIB - BLOCK]
    with thin(path, 4 * MIB) as fd:
        write_blocks(fd, offsets)
        punch(fd, 2 * MIB - BLOCK, 2 * BLOCK)
        assert allocated(path) == 2 * MIB - 2 * BLOCK
        punch(fd, offsets[0], BLOCK)
        assert allocated(path) == MIB - BLOCK
        assert path.read_bytes() == bytes(offsets[3]) + block_for(offsets[3]) + bytes(MIB)
        punch(fd, offsets[3], BLOCK)
        assert allocated(path) == 0


def test_a_discard_leaves_untouched_preallocation_around_it(mnt):
    path = mnt / "disk.raw"
    with thin(path, 2 * MIB) as fd:
        os.posix_fallocate(fd, 0, 2 * MIB)
        punch(fd, 9 * BLOCK, BLOCK)
    assert allocated(path) == 2 * MIB - BLOCK


@pytest.mark.parametrize("name, kind, freed", [("d.vhdx", "dynamic", MIB), ("d.vhdx", "fixed", BLOCK),
                                               ("d.vhd", "fixed", BLOCK)])
def test_a_discard_in_a_view_frees_a_run_unless_the_disk_is_fixed(mnt, name, kind, freed):
    vhd("create", mnt / name, "--size", "8M", "--type", kind)
    if kind == "fixed":
        os.setxattr(mnt / name, "user.csvfs.thin", b"")
    with opened(view(mnt / name)) as fd:
        write_blocks(fd, [MIB + BLOCK])
        before = allocated(mnt / name)
        punch(fd, MIB + BLOCK, BLOCK)
        assert before - allocated(mnt / name) == freed


def test_a_discard_leaves_the_space_of_a_bitmap_that_is_not_written_yet(mnt):
    """Otherwise the next flush could fail on a full volume."""
    vhd("create", mnt / "d.vhd", "--size", "64M", "--type", "dynamic")
    with opened(view(mnt / "d.vhd")) as fd:
        write_blocks(fd, [0, 2 * MIB + BLOCK])
        before = allocated(mnt / "d.vhd")
        punch(fd, 2 * MIB, 3 * BLOCK)
        assert 0 < before - allocated(mnt / "d.vhd") <= 3 * BLOCK


def test_a_discarded_range_is_written_again_in_one_piece(mnt):
    path = mnt / "disk.raw"
    with thin(path, MIB) as fd:
        fill_at_random([fd], MIB, 1)
        punch(fd, 64 * BLOCK, 128 * BLOCK)
        fill_at_random([fd], MIB, 1)
    assert allocated(path) == MIB and vhd("info", path)["extents"] <= 3


@SMALL
def test_scattered_writes_take_at_most_half_of_the_free_space(mnt):
    before, count = free(mnt), 600
    with thin(mnt / "huge.raw", 1 << 40) as fd:
        write_blocks(fd, range(0, count * MIB, MIB))
    assert 16 * MIB < allocated(mnt / "huge.raw") <= before // 2 + count * BLOCK


@SMALL
def test_a_nearly_full_volume_gives_every_block_to_data(mnt):
    with opened(mnt / "filler", os.O_RDWR | os.O_CREAT) as filler, thin(mnt / "disk.raw", 1 << 40) as fd:
        os.posix_fallocate(filler, 0, free(mnt) - 4 * MIB)
        with pytest.raises(OSError) as full:
            write_blocks(fd, range(0, 2048 * MIB, MIB))
        assert full.value.errno == errno.ENOSPC
        assert free(mnt) == 0 and os.pread(fd, BLOCK, 900 * MIB) == block_for(900 * MIB)


@SMALL
@pytest.mark.parametrize("aio", ["threads", "native", "io_uring"])
def test_qemu_is_told_that_the_volume_is_full(mnt, aio):
    """By default it pauses a guest only for ENOSPC. The first block of this write has its space."""
    words = ["qemu-io", "-n", "-i", aio, "-f", "raw", mnt / "disk.raw", "-c", "write -P 7 0 1M", "-c", "read -P 7 0 1M"]
    with opened(mnt / "filler", os.O_RDWR | os.O_CREAT) as filler, thin(mnt / "disk.raw", MIB) as fd:
        os.posix_fallocate(fd, 0, BLOCK)
        os.posix_fallocate(filler, 0, free(mnt) - MIB // 2)
    assert "write failed: No space left" in subprocess.run(words, capture_output=True, text=True, check=False).stdout
    os.truncate(mnt / "filler", 0)
    subprocess.run(words, check=True)


@SMALL
def test_a_fragmented_volume_gives_no_runs(mnt):
    """Half of the volume is free, in pieces of eight blocks."""
    piece, count = 8 * BLOCK, 100
    with opened(mnt / "filler", os.O_RDWR | os.O_CREAT) as filler, thin(mnt / "disk.raw", count * MIB) as fd:
        size = (free(mnt) - 2 * MIB) // MIB * MIB
        os.posix_fallocate(filler, 0, size)
        for offset in range(0, size, 2 * piece):
            punch(filler, offset, piece)
        fsync(mnt)
        offsets = range(MIB // 2, count * MIB, MIB)
        write_blocks(fd, offsets)
        assert all(os.pread(fd, BLOCK, offset) == block_for(offset) for offset in offsets)
    assert allocated(mnt / "disk.raw") <= 2 * MIB
