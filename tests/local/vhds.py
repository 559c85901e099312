# SPDX-License-Identifier: GPL-2.0-or-later
"""Helpers for the tests of `csvadm vhd`: the command, random disks, and qemu-img and libvhdi as judges."""
import contextlib
import hashlib
import json
import os
import random
import struct
import subprocess
import tempfile

import pytest
import pyvhdi

from conftest import BIN, Volume

KIB, MIB = 1 << 10, 1 << 20
SIZE = 5 * MIB + 12 * KIB  # the last block is a partial one
USAGE, BUSY, MISSING, DAMAGED, FOREIGN = 2, 3, 4, 8, 9
QEMU_FORMAT = {".vhd": "vpc", ".vhdx": "vhdx", ".raw": "raw"}
VHDX_HEADERS = (64 * KIB, 128 * KIB)
ODD_BLOCKS = "Windows makes a VHD only with blocks of 512 KiB or 2 MiB"


def run(*words, code=0, under=()):
    done = subprocess.run([*map(str, under), BIN / "csvadm", *map(str, words)], capture_output=True, text=True,
                          timeout=120, check=False)
    assert code is None or done.returncode == code, done.stderr
    return done


def vhd(*words):
    """The result of a command that must succeed. It may warn only of a block size that the test has chosen."""
    done = run("--json", "vhd", *words)
    assert [line for line in done.stderr.splitlines() if not ("--block-size" in words and ODD_BLOCKS in line)] == []
    return json.loads(done.stdout)


def digests(folder):
    return {path: hashlib.md5(path.read_bytes()).digest() for path in folder.rglob("*") if path.is_file()}


def refused(folder, code, text, *words):
    """The command fails with one line that has this text, and changes no file in the folder."""
    before = digests(folder)
    error = run("vhd", *words, code=code).stderr
    assert text in error and error.count("\n") == 1, error
    assert digests(folder) == before


def same(found, expected):
    """Compares disks without making pytest print them."""
    assert len(found) == len(expected)
    if found != expected:
        at = next(at for at in range(0, len(found), 512) if found[at:at + 512] != expected[at:at + 512])
        pytest.fail(f"the disks differ in the sector at byte {at}")


def generator(seed):
    print(f"seed {seed!r}")
    return random.Random(seed)


def ranges(rng, size, count):
    """Whole sectors, from a single one to more than a block."""
    for _ in range(count):
        length = min(size, 512 * rng.choice((1, 3, 8, rng.randint(1, 200), rng.randint(1, 2500))))
        yield 512 * rng.randint(0, (size - length) // 512), length


def scribble(rng, disk, count=12):
    """The disk after random writes, some of them of zeros, and one to its last sector."""
    data = bytearray(disk)
    for at, length in [*ranges(rng, len(data), count), (len(data) - 512, 512)]:
        data[at:at + length] = bytes(length) if rng.random() < 0.25 else rng.randbytes(length)
    return bytes(data)


def store(path, data, *options):
    """Makes a disk with this content."""
    with tempfile.NamedTemporaryFile(suffix=".raw") as raw:
        raw.write(data)
        raw.flush()
        vhd("convert", raw.name, path, *options)
    return path


def make_chain(folder, suffix, rng, depth=3, base="dynamic", options=("--block-size", "1M")):
    """Paths and contents of a base and its descendants, the base first."""
    contents = [scribble(rng, bytes(SIZE))]
    paths = [store(folder / f"base.{suffix}", contents[0], "--type", base, *(options if base == "dynamic" else ()))]
    for level in range(1, depth):
        contents.append(scribble(rng, contents[-1]))
        paths.append(store(folder / f"child{level}.a{suffix}", contents[-1], "--parent", paths[-1], *options))
    return paths, contents


def by_csvadm(path, *options):
    with tempfile.TemporaryDirectory() as folder:
        run("vhd", "convert", path, f"{folder}/out.raw", *options)
        with open(f"{folder}/out.raw", "rb") as raw:
            return raw.read()


def qemu(*words):
    done = subprocess.run([*map(str, words)], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def by_qemu(path):
    with tempfile.NamedTemporaryFile() as raw:
        qemu("qemu-img", "convert", "-f", QEMU_FORMAT[path.suffix], "-O", "raw", path, raw.name)
        return raw.read()


@contextlib.contextmanager
def libvhdi(*paths):
    """The last disk of a chain that begins with its base."""
    layers = []
    try:
        for path in paths:
            layer = pyvhdi.file()
            layer.open(str(path))
            if layers:
                layer.set_parent(layers[-1])
            layers.append(layer)
        yield layers[-1]
    finally:
        for layer in reversed(layers):
            layer.close()


def read_pieces(disk, start, end, piece):
    """A long read that begins in a parent makes libvhdi 20210425 miss the child's data further on."""
    return b"".join(disk.read_buffer_at_offset(min(piece, end - at), at) for at in range(start, end, piece))


def by_libvhdi(*paths):
    with libvhdi(*paths) as disk:
        return read_pieces(disk, 0, disk.get_media_size(), 4 * KIB)


def view(path):
    return path.with_name(path.name + "@raw")


@contextlib.contextmanager
def opened(path, flags=os.O_RDWR):
    fd = os.open(path, flags)
    try:
        yield fd
    finally:
        os.close(fd)


def refuses(code, call, *words):
    with pytest.raises(OSError) as caught:
        call(*words)
    assert caught.value.errno == code


def patch(path, at, data):
    with open(path, "r+b") as file:
        file.seek(at, 0 if at >= 0 else 2)
        file.write(data)


def with_vhd_checksum(block, at):
    rest = block[:at] + bytes(4) + block[at + 4:]
    return rest[:at] + struct.pack(">I", ~sum(rest) & 0xFFFFFFFF) + rest[at + 4:]


def set_vhd_id(path, identity):
    data = path.read_bytes()
    footer = with_vhd_checksum(data[-512:-444] + identity.bytes + data[-428:], 64)
    patch(path, -512, footer)
    if data[:512] == data[-512:]:
        patch(path, 0, footer)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def set_vhdx_id(path, identity):
    """Sets the DataWriteGuid in both headers."""
    for at in VHDX_HEADERS:
        with open(path, "rb") as file:
            file.seek(at)
            header = bytearray(file.read(4 * KIB))
        header[4:8], header[32:48] = bytes(4), identity.bytes_le
        header[4:8] = struct.pack("<I", crc32c(header))
        patch(path, at, header)


@pytest.fixture(name="shared_volume", scope="module")
def _shared_volume(tmp_path_factory, request):
    volume = Volume(tmp_path_factory.mktemp("volume"), size="2G", options=getattr(request.module, "FORMAT_OPTIONS", ()))
    try:
        volume.mount()
        yield volume
        volume.umount()
        volume.check()
    finally:
        volume.clean_up()
        volume.image.unlink()


@pytest.fixture(name="place")
def _place(shared_volume):
    """An empty folder on a volume that the tests of one file share."""
    folder = shared_volume.mnt / "test"
    folder.mkdir()
    yield folder
    subprocess.run(["rm", "-rf", *shared_volume.mnt.glob("[!.]*")], check=True, timeout=60)
    subprocess.run(["find", shared_volume.mnt, "-mindepth", "1", "-delete"], check=True, timeout=60)


@pytest.fixture(name="folder")
def _folder(tmp_path):
    """An empty folder that is not on a volume. pytest would keep the disks."""
    yield tmp_path
    subprocess.run(["find", tmp_path, "-mindepth", "1", "-delete"], check=True, timeout=60)
