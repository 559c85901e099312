# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm move is killed on either side of its commit, alone or together with QEMU."""
import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import lost_records
from test_handoff_volumes import SECOND, disks  # noqa: F401
from test_migrate import goes_on, hooks, qemus, records  # noqa: F401
from test_same_disks import Web1
from test_vm_copies import disks_of, numbers
from vmcommands import csvadm, nodes  # noqa: F401

pytestmark = pytest.mark.qemu
HOME = f"{SECOND}/vms/web1"


# The helper dies when it is about to rename this file.
@pytest.mark.parametrize("qemu_dies", [False, True], ids=["alone", "with-qemu"])
@pytest.mark.parametrize("renames", ["web1.ini", f"{HOME}/.definition"], ids=["before", "after"])
def test_a_second_run_moves_every_record(cluster, nodes, place, tmp_path, hooks, disks,  # noqa: F811
                                         renames, qemu_dies):
    web1 = Web1(cluster, place, tmp_path)
    n1, n2 = web1.nodes
    web1.start("disk0.raw")
    words = "vm", "move", "web1", "--volume", "vol2"
    try:
        killer = ["strace", "-f", "-o", "/dev/null", "-P", renames, "-e", "inject=rename,renameat:signal=KILL"]
        assert n1.run([*killer, BIN / "csvadm", *words], check=False).returncode
        assert not web1.execute("query-status")["running"]
        assert n1.path(f"{place}/web1.ini").exists() == (renames == "web1.ini")
        if qemu_dies:
            n1.run(["kill", "-KILL", *qemus(n1)])
            wait_until("the leases to end", lambda: not csvadm(n1, "handle", "list", "--vm", "web1")["handles"])
            csvadm(n2, *words[:2], f"{place}/web1.ini" if renames == "web1.ini" else "web1", *words[3:])
        else:
            csvadm(n1, *words)
            goes_on(n1)
            web1.execute("stop")
    finally:
        csvadm(n1, "vm", "stop", "--all", "--force")
    assert not list(n1.path(place).glob("web1.ini*")) and not list(n1.path(HOME).glob(".*"))
    acknowledged = numbers(records(n1)[web1.logged[0]:])
    assert acknowledged and lost_records(n2, [(disks_of(n2, "web1")[0], "raw")], acknowledged, tmp_path) == []
    csvadm(n2, "vm", "delete", "web1", "--yes")
