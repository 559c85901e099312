# SPDX-License-Identifier: GPL-2.0-or-later
"""Wounds a metadata block on a LUN that is a file, and seals it again, so that only its meaning is wrong."""
import os
import struct
import time

BLOCK = 4096
MAGIC_INODE = b"CSVI"
NLINK = 80  # offset in an inode (docs/internals/FORMAT.md)


def table():
    """Of CRC32C."""
    for value in range(256):
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
        yield value


TABLE = list(table())


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def sealed(block):
    """The block with a checksum that fits."""
    block = block[:4] + bytes(4) + block[8:]
    return block[:4] + struct.pack("<I", crc32c(block)) + block[8:]


def read(image, number):
    with open(image, "rb") as file:
        return os.pread(file.fileno(), BLOCK, number * BLOCK)


def wait_home(image, number, seconds=100):
    """Until the inode's block lies at home, with what is in it now; a checkpoint writes it some seconds after the last commit."""
    deadline = time.monotonic() + seconds
    while read(image, number)[:4] != MAGIC_INODE:
        assert time.monotonic() < deadline, f"block {number} does not come home"
        time.sleep(0.1)


def change(image, number, offset, value):
    """Puts a 32-bit number into a block; returns the block as it was."""
    old = read(image, number)
    with open(image, "r+b") as file:
        os.pwrite(file.fileno(), sealed(old[:offset] + struct.pack("<I", value) + old[offset + 4:]), number * BLOCK)
    return old


def restore(image, number, old):
    with open(image, "r+b") as file:
        os.pwrite(file.fileno(), old, number * BLOCK)
