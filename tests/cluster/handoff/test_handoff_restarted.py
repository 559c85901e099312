# SPDX-License-Identifier: GPL-2.0-or-later
"""A take-back that comes too late: the destination has died, and another VM has been started on its disks since."""
import errno

import pytest

from agents import Agent, errno_of
from commands import adm
from test_handoff import fails_with
from test_handoff_volumes import DESTINATION, SOURCE, disks, pair, prepare, status  # noqa: F401


# Safety rules: H6
@pytest.mark.parametrize("where", [SOURCE, "n3"])
@pytest.mark.parametrize("taken", [0, 1], ids=["deciding", "other"])
def test_stays_with_the_new_vm(cluster, disks, pair, where, taken):  # noqa: F811
    """The old VM does not write it again, also if the lease names its node; the handoff comes to an end."""
    source, destination = pair
    ident = prepare(cluster, disks, destination)
    adm(cluster.node(SOURCE), "handoff", "commit", ident)
    cluster.kill(DESTINATION)
    with Agent(cluster.node(where)) as new:
        cluster.wait_until("the disk to be free", lambda: not errno_of(new.open, "disk", disks[taken], "O_RDWR"), 30)
        cluster.wait_until("the leases to be read", lambda: status(cluster, ident)["state"] == "active", 30)
        cluster.node(SOURCE).run(["csvadm", "handoff", "takeback", ident], check=False, timeout=20)
        assert status(cluster, ident)["state"] == "done"
        fails_with(errno.ESTALE, source.pwrite, f"d{taken}", "old", 0)
        assert new.pwrite("disk", "new", 0) == 3
