# SPDX-License-Identifier: GPL-2.0-or-later
"""The random VM test (vmwalk), under libvirt and under vm-launch. `make vm-walk` runs it with more steps."""
import functools
import os

import pytest

from test_migrate import addressed  # noqa: F401
from virthost import running
from vmwalk.launcher import LauncherGuest
from vmwalk.libvirt import LibvirtGuest
from vmwalk.walk import STEPS, walk

SEED = int(os.environ.get("WALK_SEED") or 1)
COUNT = int(os.environ.get("WALK_STEPS") or len(STEPS))  # under each manager
pytestmark = pytest.mark.qemu


@pytest.mark.usefixtures("addressed")
def test_under_vm_launch(cluster, tmp_path):
    print(dict(walk(cluster, LauncherGuest, tmp_path, SEED, COUNT)))


def test_under_libvirt(cluster, tmp_path):
    with running(cluster.nodes) as hosts:
        print(dict(walk(cluster, functools.partial(LibvirtGuest, hosts), tmp_path, SEED, COUNT)))
