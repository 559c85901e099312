# SPDX-License-Identifier: GPL-2.0-or-later
"""Lets a test have huge pages."""
import fcntl
import pathlib

import pytest

HUGE_PAGES = pathlib.Path("/sys/kernel/mm/hugepages/hugepages-2048kB")


@pytest.fixture(name="huge_pages")
def _huge_pages():
    """A function that says how many huge pages the host may make on demand."""
    setting = HUGE_PAGES / "nr_overcommit_hugepages"
    with setting.open() as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)  # The setting is the host's, so tests take turns.
        before = setting.read_text()
        try:
            yield lambda count: setting.write_text(str(count))
        finally:
            setting.write_text(before)
