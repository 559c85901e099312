# SPDX-License-Identifier: GPL-2.0-or-later
"""`vhd mark` and `vhd unmark` of a disk that is in use on another node."""
import pytest

from agents import Agent
from commands import adm, refused
from harness.instance import VOLUME


@pytest.mark.parametrize("verb", ["mark", "unmark"])
def test_refusal_leaves_no_lock_request(cluster, place, verb):
    """A request that stayed queued for the lease would block the next migration to that node."""
    n1, n2, path = cluster.node("n1"), cluster.node("n2"), f"{place}/disk.raw"
    with Agent(n1, vm="web1") as vm:
        vm.open("disk", path, "O_RDWR|O_CREAT")
        refused(n2, 3, "vhd", verb, path)
        assert adm(n2, "vhd", "info", path)["lease"]["node"] == "n1"
        locks = adm(n2, "lock", "list", VOLUME)["locks"]
        assert locks and [lock for lock in locks if lock["waiters"]] == []
