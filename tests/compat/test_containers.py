# SPDX-License-Identifier: GPL-2.0-or-later
"""VMs on VHD and VHDX files beside release 0.1.0, which has no views and would give a guest the container itself."""
import pytest

from guest import run_launcher
from harness.instance import MOUNT_POINT
from versions import NEW, V0_1, VM_LAUNCH

pytestmark = pytest.mark.qemu


def define(node, name, disk):
    node.run(["tee", f"{MOUNT_POINT}/{name}.ini"],
             input=f"[vm]\nname = {name}\nmemory = 32\n[disk 0]\npath = {disk}\n")
    return f"{MOUNT_POINT}/{name}.ini"


def refusal(source, name, to):
    done = source.run(["csvadm", "migrate", name, "--to", to], check=False, timeout=180)
    assert done.returncode and source.adm("vm", "show", name)["guest"] == "running"
    return done.stderr


def test_only_a_fixed_vhd_moves_to_the_release(start_cluster):
    old, new = start_cluster(V0_1, NEW).nodes
    old.adm("vhd", "create", f"{MOUNT_POINT}/fixed.vhd", "--size", "4M")
    new.adm("vhd", "create", f"{MOUNT_POINT}/disk.vhdx", "--type", "dynamic", "--size", "4M")
    new.adm("vm", "start", define(new, "fixed", "fixed.vhd\nsize = 4194304"))
    new.adm("vm", "start", define(new, "dynamic", "disk.vhdx"))
    for source, destination in ((new, old), (old, new)):
        assert source.adm("migrate", "fixed", "--to", destination.name)["outcome"] == "moved"
    assert "n1 has not confirmed that it has views" in refusal(new, "dynamic", "n1")

    new.adm("vhd", "create", f"{MOUNT_POINT}/created.vhdx", "--type", "dynamic", "--size", "4M")
    created = new.adm("vm", "create", "created", "--disk", f"{MOUNT_POINT}/created.vhdx", "--accel", "tcg")
    assert run_launcher(old, created["definition"]).returncode == 2

    # The new programs, first with release 0.1.0's hook, and then with only the release's mount left.
    hook = old.read(VM_LAUNCH)
    old.install(NEW)
    old.restart_lockd()
    current = old.read(VM_LAUNCH)
    old.write(VM_LAUNCH, hook, "755")
    assert "as the file itself on the destination" in refusal(new, "dynamic", "n1")
    old.write(VM_LAUNCH, current, "755")
    assert "mount its volume again" in refusal(new, "dynamic", "n1")
    define(new, "fixed", "fixed.vhd")
    for source, destination in ((new, old), (old, new)):
        assert source.adm("migrate", "fixed", "--to", destination.name)["outcome"] == "moved"

    old.remount()
    assert new.adm("migrate", "dynamic", "--to", "n1")["outcome"] == "moved"
