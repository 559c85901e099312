# SPDX-License-Identifier: GPL-2.0-or-later
"""A VHD that Xen has made stays valid for Xen, whatever csvfs does to it.

judge() applies the rules of `vhd-util check`. If VHD_UTIL names that program, it is asked too.
"""
import os
import struct
import subprocess
import uuid

import pytest

from test_vhd_faults import kills
from vhds import (MIB, _folder, _place, _shared_volume, by_csvadm, generator, opened, patch, run, same,  # noqa: F401
                  vhd, view, with_vhd_checksum)

SECTOR, BLOCK, FREE = 512, 2 * MIB, 0xFFFFFFFF
SIZE = 4 * BLOCK
FULL, HALF = b"\xff" * SECTOR, b"\xff" * 256 + bytes(256)
FOOTER, HEADER = struct.Struct(">8sIIQI4sI4sQQIII16s"), struct.Struct(">8sQQIIII16s8x512s192s")
BATMAP, LOCATOR = struct.Struct(">8sQIII"), struct.Struct(">4sII4xQ")
KEY_HASH = b"\0\1" + b"k" * 64  # follows the batmap's fields if the disk is encrypted


def padded(data, fill=b"\0"):
    return data + fill * (-len(data) % SECTOR)


def make(path, blocks, parent=None, entries=SIZE // BLOCK):
    """Lays the file out as vhd-util does. blocks: the bitmap of each. Returns the disk's content."""
    content = bytearray(by_csvadm(parent) if parent else SIZE)
    batmap_at = 3 * SECTOR + len(padded(bytes(4 * entries)))
    bits, table = bytearray(padded(bytes(-(-entries // 8)))), [FREE] * entries
    at, body, locators = batmap_at + SECTOR + len(bits), b"", b""
    for code in (b"MacX", b"W2ku", b"W2ru") if parent else ():
        text = f"file://./{parent.name}".encode() if code == b"MacX" else f".\\{parent.name}".encode("utf-16-le")
        locators += LOCATOR.pack(code, SECTOR, len(text), at + len(body))
        body += padded(text)
    for block, bitmap in blocks.items():
        data = generator(f"{path.name} {block}").randbytes(bitmap.count(0xFF) * 8 * SECTOR)
        content[block * BLOCK:block * BLOCK + len(data)] = data
        body += bytes(-(at + len(body) + SECTOR) % 4096)
        table[block] = (at + len(body)) // SECTOR
        body += bitmap + data.ljust(BLOCK, b"\0")
        bits[block // 8] |= (bitmap == FULL) << 7 - block % 8
    footer = with_vhd_checksum(padded(FOOTER.pack(
        b"conectix", 2, 0x10000, SECTOR, 0, b"tap", 0x10003, b"", SIZE, SIZE, SIZE // SECTOR // 68 << 16 | 0x411,
        4 if parent else 3, 0, uuid.uuid5(uuid.NAMESPACE_OID, path.name).bytes)), 64)
    header = with_vhd_checksum(padded(HEADER.pack(
        b"cxsparse", 2**64 - 1, 3 * SECTOR, 0x10000, entries, BLOCK, 0, parent.read_bytes()[68:84] if parent else b"",
        parent.name.encode("utf-16-be") if parent else b"", locators)), 36)
    batmap = BATMAP.pack(b"tdbatmap", batmap_at + SECTOR, len(bits) // SECTOR, 0x10002, ~sum(bits) & FREE) + KEY_HASH
    bits[SECTOR:] = b"\xee" * (len(bits) - SECTOR)  # Xen leaves the part that the size does not need unwritten.
    path.write_bytes(footer + header + padded(struct.pack(f">{entries}I", *table), b"\xff") + padded(batmap) + bits
                     + body + footer)
    judge(path)
    return bytes(content)


def check_locators(path, data, header):
    """Returns where they end."""
    end = 0
    for code, space, length, at in LOCATOR.iter_unpack(header[-1]):
        if any(code):
            text = data[at:at + length].decode("utf-8" if code == b"MacX" else "utf-16-le")
            parent = path.parent / text.removeprefix("file://").replace("\\", "/")
            assert not text.startswith("\\") and parent.name == header[-2].decode("utf-16-be").rstrip("\0")
            assert parent.read_bytes()[68:84] == header[-3]
            end = max(end, at + space)
    return end


def judge(path, key_hash=KEY_HASH, in_order=True):
    """Returns the blocks that the batmap calls full. in_order: no header may lie behind a block."""
    data = path.read_bytes()
    footer = FOOTER.unpack_from(data)
    assert data[:SECTOR] == data[-SECTOR:] and footer[5:7] == (b"tap\0", 0x10003)
    header, size = HEADER.unpack_from(data, footer[3]), footer[9]
    table = struct.unpack_from(f">{header[4]}I", data, header[2])
    batmap_at = header[2] + len(padded(bytes(4 * len(table))))
    tag, bits_at, sectors, version, checksum = BATMAP.unpack_from(data, batmap_at)
    assert (tag, version) == (b"tdbatmap", 0x10002) and data.startswith(key_hash, batmap_at + BATMAP.size)
    bits = data[bits_at:bits_at + len(padded(bytes(size // BLOCK // 8 or 1)))]
    assert checksum == ~sum(bits) & FREE and sectors * SECTOR * 8 >= len(table)
    full = [block for block in range(len(bits) * 8) if bits[block // 8] & 0x80 >> block % 8]
    assert all(data.startswith(FULL, table[block] * SECTOR) for block in full)
    headers_end = max(footer[3] + 2 * SECTOR, bits_at + sectors * SECTOR, check_locators(path, data, header))
    assert headers_end <= len(data) - SECTOR
    assert in_order == all(sector * SECTOR >= headers_end for sector in table)
    assert in_order != ("vhd-util" in run("vhd", "check", path).stdout)
    if program := os.environ.get("VHD_UTIL"):
        assert in_order != bool(subprocess.run([program, "check", "-b", "-n", path], check=False).returncode)
    return full


def holds(path, content):
    with open(view(path), "rb") as disk:
        same(disk.read(len(content)), content)
        assert not any(disk.read(BLOCK))


@pytest.mark.parametrize("blocks", [{}, {2: FULL, 0: HALF}], ids=["empty", "used"])
def test_write_and_repair_of_the_footer(place, blocks):
    path = place / "d.vhd"
    content = make(path, blocks)
    patch(path, -SECTOR + 64, b"torn")
    with opened(view(path)) as disk:
        os.pwrite(disk, b"x" * 4096, BLOCK)
    assert judge(path) == ([2] if blocks else [])
    holds(path, content[:BLOCK] + b"x" * 4096 + content[BLOCK + 4096:])


@pytest.mark.parametrize("entries", [4, 5000])
def test_compact(place, entries):
    base, child = place / "base.vhd", place / "child.vhd"
    make(base, {1: FULL}, entries=entries)
    content = make(child, {3: FULL, 1: HALF}, base, entries)
    for path, full in (base, [1]), (child, [3]):
        vhd("compact", path)
        assert judge(path) == full and HEADER.unpack_from(path.read_bytes(), SECTOR)[4] == entries
    holds(child, content)


@pytest.mark.parametrize("words", [["compact"], ["resize", "--size", "10M"]], ids=["compact", "resize"])
def test_a_lost_batmap_comes_back(place, words):
    path = place / "d.vhd"
    content = make(path, {1: FULL})
    patch(path, 4 * SECTOR, bytes(SECTOR))
    assert "vhd compact" in run("vhd", "check", path).stdout
    vhd(*words, path)
    judge(path, key_hash=b"")
    holds(path, content)


@pytest.mark.parametrize("entries, size", [(4, "100M"), (4, "1G"), (4, "2040G"), (5000, "9G"), (5000, "20G")])
def test_resize(place, entries, size):
    path = place / "d.vhd"
    content = make(path, {2: FULL, 0: HALF, 3: FULL}, entries=entries)
    vhd("resize", path, "--size", size)
    assert judge(path) == [2, 3]
    holds(path, content)


def test_no_block_moves_under_a_guest(place):
    path = place / "d.vhd"
    content = make(path, {2: FULL})
    with opened(view(path)) as disk:
        os.ftruncate(disk, 1 << 30)
    assert judge(path, in_order=False) == [2]
    vhd("compact", path)
    assert judge(path) == [2]
    holds(path, content)


def test_set_parent_and_merge(place):
    base, middle, top = place / "base.vhd", place / "middle.vhd", place / "top.vhd"
    make(base, {0: FULL})
    make(middle, {1: HALF, 2: FULL}, base)
    content = make(top, {3: FULL}, middle)
    far = place.joinpath(*["f" * 200] * 4, "far.vhd")  # Its path needs more room than the three old ones had.
    far.parent.mkdir(parents=True)
    for new in base.with_name("near.vhd"), far:
        base = base.rename(new)
        vhd("set-parent", middle, "--parent", base)
        assert judge(middle) == [2]
    vhd("merge", middle)
    assert judge(base) == [0] and judge(top) == [3]
    run("vhd", "resize", top, "--size", "1G")
    judge(top)
    vhd("merge", top)
    assert judge(base) == [0]
    holds(base, content)


def test_a_killed_resize_loses_nothing(folder):
    path = folder / "d.vhd"
    content = make(path, {0: HALF})
    for _ in kills(folder, generator(1), "resize", path, "--size", "300M", every="fdatasync"):
        vhd("compact", path)
        assert judge(path) == [0]
        vhd("convert", path, folder / "out.raw")
        with open(folder / "out.raw", "rb") as raw:
            same(raw.read(SIZE), content)
