# SPDX-License-Identifier: GPL-2.0-or-later
"""R1 and R2, each also with its deliberate bug. test_reload.py has the longer tests of a reload."""
import errno
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.wait import wait_until
from test_reload import BLOCK, MIB, STOPPING, make_disks, reload
from vhds import opened


@pytest.fixture(name="stop")
def _stop(volume, monkeypatch, bug):
    """Mounts the volume with the test build, and returns its stop file."""
    monkeypatch.setenv("CSV_STOP_FILE", str(volume.dir / "stop"))
    monkeypatch.setenv("CSV_BUG", bug)
    volume.bin = STOPPING
    volume.mount()
    return volume.dir / "stop"


# Safety rules: R1
@pytest.mark.parametrize("bug", ["", "R1_VIEWS_NOT_FLUSHED"])
def test_writes_just_before_the_pause_stay(volume, stop, bug):
    """Each round allocates after the reload's first flush. There are several, because a timer flushes too."""
    raw, vhdx = make_disks(volume.mnt)
    held, places, record = volume.dir / "stop.held", range(0, 4 * MIB, MIB), b"r" * BLOCK
    with opened(raw) as one, opened(vhdx) as two, ThreadPoolExecutor(1) as pool:
        for at in places:
            stop.write_text("RELOAD.prepared hold")
            reloading = pool.submit(reload, volume.mnt, STOPPING)
            wait_until("the first flush", held.exists)
            os.pwrite(one, record, at)
            os.pwrite(two, record, at)
            held.unlink()
            reloading.result()
        lost = [(fd, at) for fd in (one, two) for at in places if os.pread(fd, BLOCK, at) != record]
    assert bool(lost) == bool(bug), lost


# Safety rules: R2
@pytest.mark.parametrize("bug", ["", "R2_TOKEN_STAYS"])
def test_keeper_does_not_continue_from_outdated_state(volume, stop, bug):
    """The successor dies after it has begun to serve the mount."""
    stop.write_text("RELOAD.continued die")
    error = reload(volume.mnt, STOPPING, code=1)
    if bug:
        assert "the old csvfs goes on" in error
        volume.csvadm("umount", volume.mnt)
    else:
        assert "ended without an answer" in error
        wait_until("the mount to be dead", lambda: errno_of_statfs(volume.mnt) == errno.ENOTCONN)


def errno_of_statfs(path):
    try:
        os.statvfs(path)
    except OSError as error:
        return error.errno
    return 0
