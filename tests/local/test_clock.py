# SPDX-License-Identifier: GPL-2.0-or-later
"""No timer of csvfs depends on the wall clock, which NTP may set back."""
import os
import re
import struct
import subprocess
import time
from pathlib import Path

from conftest import BIN
from harness.wait import wait_until
from vhds import opened

JOURNALS_END = 33 << 20  # of the volume's two slots


def test_the_tick_goes_on_when_the_clock_is_set_back(volume, tmp_path, monkeypatch):
    """Once a second, csvfs writes what open files keep in memory: their times, and the tables of views."""
    library, file = tmp_path / "clock_ahead.so", volume.mnt / "file"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("clock_ahead.c")], check=True)
    with monkeypatch.context() as patch:
        patch.setenv("LD_PRELOAD", str(library))
        volume.mount()
    file.write_bytes(bytes(4096))
    with opened(file) as fd, open(volume.image, "rb") as lun:
        for text in (b"first", b"second"):
            os.pwrite(fd, text, 0)
        seconds, nanoseconds = divmod(os.fstat(fd).st_mtime_ns, 10**9)
        assert seconds > time.time() + 1800
        stamp = struct.pack("<qI", seconds, nanoseconds)
        wait_until("the time to reach the journal", lambda: stamp in os.pread(lun.fileno(), JOURNALS_END, 0))


def test_no_program_uses_a_wait_that_has_only_the_wall_clock():
    """The conditions of pthread_cond_timedwait() can choose their clock. These functions cannot."""
    imports = subprocess.run(["nm", "--dynamic", "--undefined-only", BIN / "csvfs", BIN / "csvlockd", BIN / "csvadm"],
                             capture_output=True, text=True, check=True).stdout
    assert "pthread_cond_timedwait" in imports
    assert re.findall(r"pthread_\w+_timed\w*lock|pthread_timedjoin_np|sem_timedwait", imports) == []
