# SPDX-License-Identifier: GPL-2.0-or-later
"""disk.vhdx@raw is the disk inside disk.vhdx."""
import concurrent.futures
import ctypes
import errno
import fcntl
import os
import struct
import subprocess

import pytest

from conftest import fsync
from vhds import (KIB, MIB, SIZE, _place, _shared_volume, by_csvadm, by_libvhdi, by_qemu, generator,  # noqa: F401
                  make_chain, opened, patch, qemu, refuses, same, scribble, store, vhd, view)

PUNCH, ZERO = 0x03, 0x10
LIBC = ctypes.CDLL(None, use_errno=True)


def fallocate(fd, mode, at, length):
    if LIBC.fallocate(fd, mode, ctypes.c_long(at), ctypes.c_long(length)):
        raise OSError(ctypes.get_errno(), "fallocate")


def work_at_random(rng, fd, data, start, end, steps, unit=1):
    for _ in range(steps):
        length = min(rng.choice((1, 700, 4 * KIB, 70 * KIB, 1100 * KIB)), (end - start) // 2) // unit * unit or unit
        at = rng.randrange(start, end - length + 1, unit)
        step = rng.choice(("write", "write", "write", "read", "read", PUNCH, ZERO, "sync"))
        if step == "write":
            data[at:at + length] = rng.randbytes(length)
            assert os.pwrite(fd, data[at:at + length], at) == length
        elif step == "read":
            same(os.pread(fd, length, at), data[at:at + length])
        elif step == "sync":
            rng.choice((os.fsync, os.fdatasync))(fd)
        else:
            fallocate(fd, step, at, length)
            data[at:at + length] = bytes(length)


@pytest.mark.parametrize("name, options", [
    ("d.vhd", ""), ("d.VHD", "--type dynamic --block-size 512K"), ("d.vhdx", "--block-size 1M"),
    ("d.vhdx", "--type dynamic --block-size 1M"), ("d.vhdx", "--type dynamic --logical-sector-size 4096")])
def test_judges_read_what_was_written_to_the_view(place, name, options):
    rng = generator(name + options)
    path, data = place / name, bytearray(SIZE)
    vhd("create", path, "--size", SIZE, *options.split())
    assert view(path).stat().st_size == SIZE
    assert os.listdir(place) == [name]
    with opened(view(path)) as fd:
        work_at_random(rng, fd, data, 0, SIZE, 120)
    same(by_libvhdi(path), data)
    if name.islower() and "4096" not in options:
        same(by_qemu(path), data)
    same(view(path).read_bytes(), data)
    assert vhd("check", path)["clean"]


@pytest.mark.parametrize("suffix", ["vhd", "vhdx"])
def test_threads_write_a_chain_and_leave_its_parents_alone(place, suffix):
    paths, contents = make_chain(place, suffix, generator(suffix))
    parents = [path.read_bytes() for path in paths[:-1]]
    data, part = bytearray(contents[-1]), SIZE // 6
    with opened(view(paths[-1])) as fd, concurrent.futures.ThreadPoolExecutor(6) as pool:
        same(os.pread(fd, SIZE + 9, 0), data)
        jobs = [pool.submit(work_at_random, generator(f"{suffix}{i}"), fd, data, i * part, (i + 1) * part, 40)
                for i in range(6)]
        for job in jobs:
            job.result()
    same(by_csvadm(paths[-1]), data)
    same(view(paths[-1]).read_bytes(), data)
    assert [path.read_bytes() for path in paths[:-1]] == parents


@pytest.mark.parametrize("suffix", ["vhd", "vhdx"])
def test_libvhdi_reads_a_child_that_was_written_through_its_view(place, suffix):
    """libvhdi misreads a VHD's bitmap unless each of its bytes is all ones or all zeros, so the steps are 4 KiB."""
    paths, contents = make_chain(place, suffix, generator(suffix))
    child, data = place / f"top.a{suffix}", bytearray(contents[-1])
    vhd("create", child, "--parent", paths[-1])
    with opened(view(child)) as fd:
        work_at_random(generator(child.name), fd, data, 0, SIZE, 40, 4 * KIB)
    same(by_libvhdi(*paths, child), data)


def test_qemu_uses_it_with_its_raw_driver(place):
    data = scribble(generator(2), bytes(SIZE))
    (place / "in.raw").write_bytes(data)
    path = place / "d.vhdx"
    vhd("create", path, "--size", SIZE, "--type", "dynamic", "--block-size", "1M")
    qemu("qemu-img", "convert", "-n", "-t", "none", "-f", "raw", "-O", "raw", place / "in.raw", view(path))
    qemu("qemu-img", "compare", "-f", "raw", "-F", "vhdx", place / "in.raw", path)
    qemu("qemu-img", "resize", "-f", "raw", view(path), "9M")
    same(by_qemu(path), data.ljust(9 * MIB, b"\0"))


def test_holes_are_reported_and_discard_frees_space(place):
    path = place / "d.vhdx"
    vhd("create", path, "--size", "64T", "--type", "dynamic")
    far = 40 << 40
    with opened(view(path)) as fd:
        os.pwrite(fd, b"a" * MIB, 8 * MIB)
        os.pwrite(fd, b"b" * 4096, far)
        assert [os.lseek(fd, 0, os.SEEK_HOLE), os.lseek(fd, 0, os.SEEK_DATA)] == [0, 8 * MIB]
        assert [os.lseek(fd, 8 * MIB, os.SEEK_HOLE), os.lseek(fd, 9 * MIB, os.SEEK_DATA)] == [9 * MIB, far]
        refuses(errno.ENXIO, os.lseek, fd, far + 4096, os.SEEK_DATA)
        refuses(errno.ENXIO, os.lseek, fd, 64 << 40, os.SEEK_HOLE)
        before = path.stat().st_blocks
        fallocate(fd, PUNCH, 8 * MIB, MIB)
        assert before - path.stat().st_blocks >= MIB // 512
        assert os.lseek(fd, 0, os.SEEK_DATA) == far


def test_the_disk_ends_like_a_block_device_and_only_grows(place):
    path = store(place / "d.vhd", b"x" * SIZE, "--type", "dynamic")
    with opened(view(path)) as fd:
        assert os.pwrite(fd, b"yyyy", SIZE - 2) == 2
        refuses(errno.ENOSPC, os.pwrite, fd, b"z", SIZE)
        refuses(errno.ENOSPC, fallocate, fd, ZERO, SIZE - 512, 1024)
        assert (os.pread(fd, 9, SIZE - 3), os.pread(fd, 9, SIZE)) == (b"xyy", b"")
        refuses(errno.EINVAL, os.ftruncate, fd, SIZE - 512)
        refuses(errno.EINVAL, os.ftruncate, fd, SIZE + 1)
        os.ftruncate(fd, 3 * SIZE)
        assert os.fstat(fd).st_size == 3 * SIZE
        os.pwrite(fd, b"z", 3 * SIZE - 1)
    refuses(errno.EINVAL, view(path).write_bytes, b"")
    refuses(errno.EINVAL, os.truncate, view(path), 0)
    same(by_qemu(path), b"x" * (SIZE - 2) + b"yy" + bytes(2 * SIZE - 1) + b"z")


def test_cp_copies_from_and_to_a_view(place):
    data = scribble(generator(3), bytes(SIZE))
    one = store(place / "one.vhdx", data, "--type", "dynamic", "--block-size", "1M")
    subprocess.run(["cp", view(one), place / "copy.raw"], check=True, timeout=60)
    same((place / "copy.raw").read_bytes(), data)
    vhd("create", place / "two.vhd", "--size", SIZE, "--type", "dynamic")
    with opened(view(one), os.O_RDONLY) as source, opened(view(place / "two.vhd")) as target:
        while os.copy_file_range(source, target, SIZE):
            pass
    same(by_qemu(place / "two.vhd"), data)


def test_it_shares_owner_attributes_and_locks_with_the_container(place):
    path = store(place / "d.vhdx", bytes(SIZE), "--type", "dynamic")
    os.chown(view(path), 12, 34)
    view(path).chmod(0o640)
    os.setxattr(view(path), "user.a", b"b")
    assert (path.stat().st_uid, path.stat().st_gid, path.stat().st_mode & 0o777) == (12, 34, 0o640)
    assert os.getxattr(path, "user.a") == b"b"
    lock = struct.pack("hhqqi", fcntl.F_WRLCK, os.SEEK_SET, 100, 1, 0)
    with opened(view(path)) as fd, opened(path, os.O_RDONLY) as container:
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, lock)
        assert struct.unpack("hhqqi", fcntl.fcntl(container, fcntl.F_OFD_GETLK, lock))[0] == fcntl.F_WRLCK
        other = subprocess.run(["dd", f"of={view(path)}", "conv=notrunc", "count=0"], capture_output=True, text=True,
                               stdin=subprocess.DEVNULL, timeout=60, check=False)
        assert "busy" in other.stderr
        assert vhd("info", path)["lease"]["vm"].startswith(f"{os.getpid()}:")


# Safety rules: V6
def test_container_and_view_are_never_both_writable(place):
    path = store(place / "d.vhdx", bytes(SIZE), "--type", "dynamic")
    with opened(view(path)):
        refuses(errno.EBUSY, os.open, path, os.O_WRONLY)
        refuses(errno.EBUSY, os.truncate, path, 0)
    with opened(path):
        refuses(errno.EBUSY, os.open, view(path), os.O_RDWR)
    with opened(view(path)) as fd:
        assert os.pwrite(fd, b"a", 0) == 1


# Safety rules: V6
def test_an_open_reader_sees_what_later_writers_do(place):
    path = store(place / "d.vhdx", bytes(SIZE), "--type", "dynamic", "--block-size", "1M")
    with opened(view(path), os.O_RDONLY) as reader:
        assert os.pread(reader, 1, MIB) == b"\0"
        qemu("qemu-io", "-f", "vhdx", "-c", "write -P 65 1M 4k", path)
        assert os.pread(reader, 1, MIB) == b"A"
        with opened(view(path)) as writer:
            os.pwrite(writer, b"B", 3 * MIB)
            assert os.pread(reader, 1, 3 * MIB) == b"B"
        qemu("qemu-io", "-f", "vhdx", "-c", "write -P 67 2M 4k", path)
        assert [os.pread(reader, 1, at * MIB) for at in (1, 2, 3)] == [b"A", b"C", b"B"]


def test_only_containers_have_views_and_a_real_name_wins(place):
    path = store(place / "d.vhdx", b"v" * SIZE, "--type", "dynamic")
    (place / "d.raw").write_bytes(path.read_bytes())
    (place / "dir.vhd").mkdir()
    assert not any(view(place / name).exists() for name in ("d.raw", "dir.vhd", "none.vhd"))
    for call, *words in ((os.unlink,), (os.rename, place / "x"), (os.link, place / "x")):
        refuses(errno.EPERM, call, view(path), *words)
    (place / "real").write_text("real")
    refuses(errno.EPERM, os.rename, place / "real", view(path))
    path.rename(place / "away")
    (place / "real").rename(view(path))
    (place / "away").rename(path)
    assert view(path).read_text() == "real"
    view(path).unlink()
    with opened(view(path), os.O_RDONLY) as fd:
        path.unlink()
        assert not view(path).exists()
        assert os.pread(fd, 1, 0) == b"v"


def test_a_guest_cannot_change_how_its_fixed_vhd_is_opened(place):
    forged = store(place / "forged.vhdx", b"f" * MIB, "--type", "dynamic", "--block-size", "1M").read_bytes()
    path = place / "d.vhd"
    vhd("create", path, "--size", len(forged))
    with opened(view(path)) as fd:
        os.pwrite(fd, forged, 0)
    same(view(path).read_bytes(), forged)


@pytest.mark.parametrize("at, data, code, cause", [
    (0, bytes(8), errno.EINVAL, "neither a VHD footer nor a VHDX signature"),
    (3 * MIB, struct.pack("<Q", 2 * MIB | 6), errno.EIO, "metadata")])
def test_a_damaged_container_is_refused_and_left_alone(shared_volume, place, at, data, code, cause):
    path = store(place / "d.vhdx", b"v" * SIZE, "--type", "dynamic", "--block-size", "1M")
    patch(path, at, data)
    before = path.read_bytes()
    refuses(code, os.open, view(path), os.O_RDWR | os.O_CREAT)
    assert cause in shared_volume.log.read_text().splitlines()[-1]
    same(path.read_bytes(), before)
    assert os.listdir(place) == ["d.vhdx"]


# Safety rules: V6
@pytest.mark.parametrize("name", ["d.vhd", "d.vhdx"])
def test_flushed_writes_survive_a_crash(volume, name):
    volume.mount()
    path, data = volume.mnt / name, bytearray(SIZE)
    vhd("create", path, "--size", SIZE + 2 * MIB, "--type", "dynamic", "--block-size", "1M")
    fd, synchronous = os.open(view(path), os.O_RDWR), os.open(view(path), os.O_RDWR | os.O_DSYNC)
    work_at_random(generator(name), fd, data, 0, SIZE, 40, 512)
    os.fdatasync(fd)
    os.pwrite(fd, b"maybe", SIZE + MIB)
    os.pwrite(synchronous, b"surely", SIZE + MIB + 512)
    volume.kill()
    for descriptor in (fd, synchronous):
        refuses(errno.ENOTCONN, os.close, descriptor)
    volume.mount()
    found = view(path).read_bytes()
    same(found[:SIZE], data)
    assert found[SIZE + MIB + 512:].startswith(b"surely")
    with opened(view(path)):
        pass  # This replays the log of a VHDX, without which qemu-img refuses it.
    same(by_qemu(path), found)
    volume.umount()
    volume.check()


def test_a_sync_of_the_volume_covers_views(volume):
    volume.mount()
    path = volume.mnt / "d.vhdx"
    vhd("create", path, "--size", SIZE, "--type", "dynamic", "--block-size", "1M")
    fd = os.open(view(path), os.O_RDWR)
    os.pwrite(fd, b"synced", MIB)
    fsync(volume.mnt)  # as csvadm volume sync does; a child process would flush the view by closing fd
    volume.kill()
    refuses(errno.ENOTCONN, os.close, fd)
    volume.mount()
    assert view(path).read_bytes()[MIB:].startswith(b"synced")
    volume.umount()


@pytest.mark.parametrize("volume", [{"size": "96M"}], indirect=True)
@pytest.mark.parametrize("name", ["d.vhd", "d.vhdx"])
def test_a_full_volume_gives_enospc_and_a_sound_container(mnt, name):
    path, written = mnt / name, 0
    (mnt / "ballast").write_bytes(bytes(4 * MIB))
    vhd("create", path, "--size", "1G", "--type", "dynamic", "--block-size", "1M")
    with opened(view(path)) as fd:
        with pytest.raises(OSError, match="No space"):
            while True:
                written += os.pwrite(fd, b"w" * MIB, written)
        os.fsync(fd)
        os.pwrite(fd, b"w" * 4096, 0)
        (mnt / "ballast").unlink()
        written += os.pwrite(fd, b"w" * MIB, written)
    assert written > 30 * MIB and vhd("check", path)["clean"]
    with opened(view(path), os.O_RDONLY) as fd:
        same(os.pread(fd, written, 0), b"w" * written)
