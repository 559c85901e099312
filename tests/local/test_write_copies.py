# SPDX-License-Identifier: GPL-2.0-or-later
"""The mount options for the copies of unflushed writes (J4) hold, also after a crash and a reload."""
import os

import pytest

from kept import _unmounted, open_files  # noqa: F401
from test_reload import MIB, reload


@pytest.mark.parametrize("option, most_mib", [("write_cache=auto", 96), ("write_copies=16", 16),
                                              ("write_cache=nonvolatile", 0)])
def test_copies_stay_within(unmounted, option, most_mib):
    def shared_mib():
        return max(os.stat(link).st_blocks for link, name in open_files(unmounted.server()).items()
                   if "csvfs-shared" in name) / 2048

    unmounted.mount(option)
    with open(unmounted.mnt / "disk", "w+b", buffering=0) as disk:
        for number, event in enumerate((unmounted.crash, lambda: reload(unmounted.mnt), unmounted.crash)):
            data, before = bytes([number + 1]) * MIB, shared_mib()
            for at in range(40):
                os.pwrite(disk.fileno(), data, at * MIB)
            assert shared_mib() - before <= most_mib + 8  # the requests lie there too
            event()
            assert os.pread(disk.fileno(), 40 * MIB, 0) == data * 40
    unmounted.umount()


@pytest.mark.parametrize("option", ["write_copies=15", "write_copies=1G", "write_cache=off", "write_copies", "lock"])
def test_wrong_value_is_refused(volume, option):
    proc, line = volume.start(option)
    said = proc.communicate(timeout=60)[1]
    assert proc.returncode and option.split("=")[0] in line + said and "unknown mount option" not in line + said
