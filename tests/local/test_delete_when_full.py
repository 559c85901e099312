# SPDX-License-Identifier: GPL-2.0-or-later
"""Whatever only frees space works on a volume without one free block."""
import contextlib
import errno
import itertools
import os
import struct
import subprocess

import pytest

import wounds

MIB = 1 << 20
PER_BLOCK = 251    # entries of an orphan block
ORPHAN_BLOCK = 65  # of slot 0 (docs/internals/FORMAT.md)

pytestmark = pytest.mark.parametrize("volume", [{"size": "64M"}], indirect=True)


@pytest.fixture(name="hold")
def _hold(volume):
    """Opens files, which hold.close() closes."""
    with contextlib.ExitStack() as stack:
        def hold(path):
            return stack.enter_context(open(path, "a+b", buffering=0))
        hold.close = stack.close
        yield hold


def small_files(mnt, count):
    """In directories so small that removing a name frees no block."""
    paths = [mnt / f"d{i // 50}" / str(i) for i in range(count)]
    for path in paths:
        path.parent.mkdir(exist_ok=True)
        path.touch()
    return paths


def until_full(step):
    with pytest.raises(OSError) as failed:
        for i in itertools.count():
            step(i)
    assert failed.value.errno == errno.ENOSPC


def fill(mnt):
    """Takes all data blocks, then all metadata blocks."""
    for i in range(8):
        (mnt / f"fill{i}").mkdir()
    with open(mnt / "hog", "wb", buffering=0) as hog:
        until_full(lambda _: hog.write(bytes(MIB)))
        until_full(lambda _: hog.write(bytes(4096)))
    until_full(lambda i: os.mknod(mnt / f"fill{i % 8}" / str(i)))


def fill_orphan_list(mnt, hold):
    """Files that are opened on a full volume have no entries reserved, as if an old release had filled it."""
    paths = small_files(mnt, PER_BLOCK + 1)
    fill(mnt)
    for path in paths:
        hold(path)
    for path in paths[:-1]:
        path.unlink()
    return paths[-1]


def test_all_open_files_can_be_deleted(mnt, hold):
    paths = small_files(mnt, 600)
    for path in paths:
        hold(path)
    fill(mnt)
    for path in paths:
        path.unlink()
    (mnt / "hog").unlink()
    (mnt / "new").write_bytes(bytes(MIB))
    hold.close()


@pytest.mark.parametrize("how", ["unlink", "image", "rmdir", "rename"])
def test_closed_file_goes_although_the_orphan_list_is_full(mnt, hold, how):
    (mnt / "disk.vhd").write_bytes(b"image")
    (mnt / "dir").mkdir()
    (mnt / "source").write_bytes(b"source")
    still_open = fill_orphan_list(mnt, hold)
    with pytest.raises(OSError) as failed:
        still_open.unlink()
    assert failed.value.errno == errno.ENOSPC
    names = set(os.listdir(mnt))
    gone = {"unlink": "hog", "image": "disk.vhd", "rmdir": "dir", "rename": "source"}[how]
    if how == "rename":
        os.rename(mnt / gone, mnt / "hog")
        assert (mnt / "hog").read_bytes() == b"source"
    else:
        (os.rmdir if how == "rmdir" else os.unlink)(mnt / gone)
    assert set(os.listdir(mnt)) == names - {gone}
    still_open.unlink()
    hold.close()


def test_truncate_and_punch(mnt, hold):
    fill(mnt)
    hog = hold(mnt / "hog")
    os.truncate(mnt / "hog", 8 * MIB + 5)
    assert os.fstat(hog.fileno()).st_blocks * 512 < 9 * MIB
    until_full(lambda i: os.mknod(mnt / f"more{i}") or (mnt / f"more{i}").write_bytes(bytes(MIB)))
    subprocess.run(["fallocate", "--punch-hole", "--length", str(4 * MIB), mnt / "hog"], check=True)
    assert os.fstat(hog.fileno()).st_blocks * 512 < 5 * MIB
    hold.close()


def test_orphans_of_a_dead_node_that_do_not_fit(volume, hold):
    """Slot 0's list is full, slot 1 has an orphan, and no block is free."""
    volume.mount()
    paths = small_files(volume.mnt, PER_BLOCK)
    fill(volume.mnt)
    for path in [volume.mnt / "hog", *paths[1:]]:
        hold(path)
        path.unlink()
    volume.csvadm("volume", "freeze", volume.mnt)  # empties the journal
    volume.kill()
    with contextlib.suppress(OSError):
        hold.close()
    own, other = (wounds.read(volume.image, ORPHAN_BLOCK + slot) for slot in (0, 1))
    assert struct.unpack_from("<I", own, 64) == (PER_BLOCK,)
    hog = own[80:96]
    wounds.restore(volume.image, ORPHAN_BLOCK + 1,
                   wounds.sealed(other[:64] + struct.pack("<I", 1) + other[68:80] + hog + other[96:]))
    wounds.change(volume.image, ORPHAN_BLOCK, 88, struct.unpack_from("<I", hog, 8)[0] + 1)  # a stale entry in its place

    volume.mount()
    (volume.mnt / "new").write_bytes(bytes(8 * MIB))
    volume.umount()
    volume.check()
    assert [wounds.read(volume.image, ORPHAN_BLOCK + slot)[64:68] for slot in (0, 1)] == [bytes(4)] * 2
