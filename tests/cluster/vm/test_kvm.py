# SPDX-License-Identifier: GPL-2.0-or-later
"""The one-sector guest migrates under KVM, if a probe finds that it works. Other hosts emulate the guest."""
import pytest

from plainvm import lost_records
from test_direct_disks import web1  # noqa: F401
from test_migrate import goes_on, hooks, launch, records  # noqa: F401
from test_vm_copies import numbers
from vm import accel
from vmcommands import csvadm
from vmcommands import nodes  # noqa: F401

pytestmark = pytest.mark.qemu
PROBE_S = 30  # Nested KVM takes seconds for the BIOS.


@pytest.mark.parametrize("io", ["fuse", "direct"])
def test_the_guest_migrates_under_the_fastest_accelerator(web1, place, tmp_path, io):  # noqa: F811
    has_kvm = accel.sector_seconds("kvm", PROBE_S) is not None
    print("KVM works" if has_kvm else "KVM does not work here")
    begins = dict(zip(web1.nodes, web1.logged))
    web1.define(f"disk0.raw\nio = {io}")
    web1.shell(f"sed -i '1a accel = {'kvm' if has_kvm else 'tcg'}' web1.ini")
    launch(web1.node, f"{place}/web1.ini")
    goes_on(web1.node)
    for _ in range(6):
        web1.moves()
        assert web1.execute("query-kvm")["enabled"] == has_kvm
    web1.execute("stop")
    csvadm(web1.node, "vm", "stop", "web1", "--force")
    written = sorted(number for node, begin in begins.items() for number in numbers(records(node)[begin:]))
    assert written == list(range(len(written)))
    assert lost_records(web1.node, [(f"{place}/disk0.raw", "raw")], written, tmp_path) == []
