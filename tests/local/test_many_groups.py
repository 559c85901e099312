# SPDX-License-Identifier: GPL-2.0-or-later
"""A volume with more allocation groups than one operation can lock at once."""
import os

import pytest

TIB = 1 << 40


def free_bytes(path):
    status = os.statvfs(path)
    return status.f_bfree * status.f_frsize


@pytest.mark.parametrize("volume", [{"size": "10T"}], indirect=True)  # 160 groups
def test_space_behind_many_full_groups_is_found_and_freed(volume, mnt):
    with open(mnt / "large", "wb") as large:
        os.posix_fallocate(large.fileno(), 0, 9 * TIB)
    volume.remount()  # the new mount does not know which groups are full
    (mnt / "small").write_bytes(b"x" * (1 << 20))
    (mnt / "large").unlink()
    volume.remount()
    assert free_bytes(mnt) > 9.9 * TIB
    assert (mnt / "small").read_bytes() == b"x" * (1 << 20)
