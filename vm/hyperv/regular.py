# SPDX-License-Identifier: GPL-2.0-or-later
"""Opens a file in a folder that others can write."""
import os
import stat
from pathlib import Path
from typing import BinaryIO

from .problem import Problem


def open_regular(path: Path) -> BinaryIO:
    """Opening a FIFO would wait, and opening a device can have an effect. So the type is checked first."""
    handle = os.open(path, os.O_PATH)
    try:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise Problem("invalid", f"{path} is not a regular file", "copy the file itself from Hyper-V")
        return open(f"/proc/self/fd/{handle}", "rb")
    finally:
        os.close(handle)
