# SPDX-License-Identifier: GPL-2.0-or-later
"""The records of the processes that serve direct disks."""
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import vm.launcher  # noqa: F401
from launch import helpers


def test_a_record_whose_pid_now_belongs_to_a_thread_is_removed(tmp_path):
    """A VM that migrates away leaves its records until it next starts on this node."""
    with ThreadPoolExecutor() as pool:
        (tmp_path / "record").write_text(f"{pool.submit(threading.get_native_id).result()} 5 [disk 0]\n")
        helpers.finish("web1", mock.Mock(run_file=lambda *_: tmp_path))
    assert not list(tmp_path.iterdir())
