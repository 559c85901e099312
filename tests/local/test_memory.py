# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs stays within the memory bound that docs/LIMITS.md states."""
import os
import re
import subprocess
from pathlib import Path

import pytest

from conftest import ROOT

JOURNAL_MIB = 16  # of the fixture's volume
COPIES_MIB = 64   # for unflushed writes


@pytest.fixture(name="mnt")
def _mnt(volume):
    """The default for the copies depends on the host."""
    volume.mount(f"write_copies={COPIES_MIB}")
    yield volume.mnt
    volume.umount()
    volume.check()


def peak_mib(volume):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{volume.proc.pid}/status").read_text())[1]) / 1024


def documented_mib():
    fixed, factor = re.search(r"csvfs +<= +(\d+) MiB \+ (\d+) x", (ROOT / "docs" / "LIMITS.md").read_text()).groups()
    return int(fixed) + int(factor) * JOURNAL_MIB + COPIES_MIB


def test_work_beyond_the_caches_takes_no_more_memory(volume, mnt):
    """The files need four times the cached blocks, and twice the cached locks."""
    with open(mnt / "data", "wb", buffering=0) as data:
        for _ in range(2 * COPIES_MIB):
            data.write(b"x" * (1 << 20))
        for number in range(1500):  # each fsync leaves a small transaction in the journal
            os.fchmod(data.fileno(), 0o600 + number % 2)
            os.fsync(data.fileno())
    peaks = []
    for folder in (mnt / str(number) for number in range(4)):
        folder.mkdir()
        for number in range(16384):
            os.mknod(f"{folder}/{number}")
        peaks.append(peak_mib(volume))
    print("peaks in MiB:", peaks)
    assert peaks[-1] <= documented_mib()
    assert sum(os.lstat(entry).st_nlink for entry in (mnt / "0").iterdir()) == 16384  # these have left both caches


def test_a_request_in_flight_takes_a_megabyte(volume, mnt):
    """Ten times as many requests are sent as are in flight, and their sizes vary."""
    depth, before = 32, peak_mib(volume)
    subprocess.run(["fio", "--name=load", f"--filename={mnt}/data", "--size=320M", "--direct=1", "--rw=randrw",
                    "--bsrange=4k-1m", "--ioengine=libaio", f"--iodepth={depth}", "--randseed=1", "--fallocate=native"],
                   check=True, capture_output=True, timeout=300)
    assert peak_mib(volume) - before <= depth + COPIES_MIB + JOURNAL_MIB
