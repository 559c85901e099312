# SPDX-License-Identifier: GPL-2.0-or-later
"""The one-sector guest seen from the host: puts it on a disk, checks its records (bootsector.S has the layout)."""
import struct

from . import paths

SECTOR = 512            # bytes, also of a record
SLOTS = 4096
STRIDE = 4096           # bytes from one slot to the next, unless the guest is given another stride
RESTS_OFFSET = 0x1F2    # of whether the guest rests, u8
SLOW = 2                # the value there for a slow guest
STRIDE_OFFSET = 0x1F3   # of the stride in the code, in sectors, u32
DISKS_OFFSET = 0x1F7    # of the number of disks in the code, u8
FIRST_OFFSET = 0x1F8    # of the first record's number, u32
DISK_SIZE = 17 << 20    # bytes, enough for all slots

# Without rests, a guest and the daemons that serve it use a whole processor. With them, it sleeps for up to 10 ms
# after it has sent a request, so it still has one waiting in any longer pause. A conftest.py sets this for each test.
rests = False


def code(first=0, disks=1, stride=STRIDE, slow=False):
    """The guest, for sector 0 of its first disk; its first record, number `first`, is on disk `first` mod `disks`.

    A slow guest chooses its first number itself, and writes a record every 4 to 5.5 s.
    """
    sector = bytearray(paths.BOOTSECTOR.read_bytes())
    sector[RESTS_OFFSET] = SLOW if slow else rests
    struct.pack_into("<BI", sector, DISKS_OFFSET, disks, first)
    struct.pack_into("<I", sector, STRIDE_OFFSET, stride // SECTOR)
    return bytes(sector)


def install(image, first=0, disks=1, stride=STRIDE):
    """Writes the guest into sector 0 of a raw image or fixed VHD."""
    with open(image, "r+b") as disk:
        disk.write(code(first, disks, stride))


def record(number):
    """The bytes of a record."""
    words, word = [number], number
    for _ in range(SECTOR // 4 - 1):
        word = (word * 1664525 + 1013904223) & 0xFFFFFFFF
        words.append(word)
    return struct.pack(f"<{len(words)}I", *words)


def offset(number, stride=STRIDE):
    """Where a record lies on the disk, in bytes."""
    return 8 * SECTOR + stride * (number * 40503 % SLOTS)


def lost(image, numbers, disks=1, stride=STRIDE):
    """Those of the acknowledged records that are not on the disk; a slot holds the newest of its numbers.

    The record after the last acknowledged one may have been written too. Of several disks: the numbers of this one.
    """
    newest = {}
    for number in sorted(numbers):
        newest[offset(number, stride)] = number
    following = max(numbers, default=-disks) + disks
    missing = []
    with open(image, "rb") as disk:
        for place, number in newest.items():
            disk.seek(place)
            data = disk.read(SECTOR)
            if data != record(number) and not (place == offset(following, stride) and data == record(following)):
                missing.append(number)
    return sorted(missing)


def definition(name, disk_path, accel="tcg", image_format="raw", size=DISK_SIZE):
    """Text of a VM definition; disk_path is relative to the definition's folder."""
    lines = ["[vm]", f"name = {name}", "memory = 32", f"accel = {accel}", "",
             "[disk 0]", f"path = {disk_path}", f"format = {image_format}"]
    if image_format == "raw":
        lines.append(f"size = {size}")
    return "\n".join(lines + ["", "[serial]", f"log = {name}.log", ""])
