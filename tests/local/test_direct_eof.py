# SPDX-License-Identifier: GPL-2.0-or-later
"""O_DIRECT reads around the end of a file whose size is not a multiple of a sector."""
import errno
import mmap
import os

import pytest

MIB = 1 << 20


def test_read_to_the_end(mnt):
    buffer = mmap.mmap(-1, 2 * MIB)
    for size in (0, 1, 511, 512, 5000, MIB + 1, 3 * MIB - 1):
        content, got = os.urandom(size), b""
        (mnt / "saved.img").write_bytes(content)
        with open(os.open(mnt / "saved.img", os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file:
            while count := file.readinto(buffer):
                got += buffer[:count]
        assert got == content


def test_misaligned_read_fails_only_inside_the_file(mnt):
    buffer = memoryview(mmap.mmap(-1, 4096))
    (mnt / "file").write_bytes(bytes(5000))
    with open(os.open(mnt / "file", os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file:
        for offset, length in ((5000, 512), (5000, 1), (5001, 4096), (8192, 7)):
            assert os.preadv(file.fileno(), [buffer[:length]], offset) == 0
        for offset, length in ((0, 1), (1, 512), (4608, 392), (4999, 512)):
            with pytest.raises(OSError) as refused:
                os.preadv(file.fileno(), [buffer[:length]], offset)
            assert refused.value.errno == errno.EINVAL
