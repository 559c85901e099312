# SPDX-License-Identifier: GPL-2.0-or-later
"""A disk that enters or leaves a running libvirt domain does not give any domain older or mixed data."""
import contextlib
import signal

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from test_libvirt_chains import wait_for_mark
from test_libvirt_direct_loss import PCI_EJECT
from test_libvirt_faults import HOOK
from test_libvirt_revert import web1  # noqa: F401
from test_libvirt_saved import late_watcher
from test_libvirt_whole import define  # noqa: F401

SLOT = 9
pytestmark = [pytest.mark.qemu, pytest.mark.parametrize("web1", ["qcow2"], indirect=True)]


@contextlib.contextmanager
def plugged(host, disk):
    host.virsh("attach-disk", "web1", disk, "vdb", "--subdriver", "qcow2", "--address", f"pci:0.0.{SLOT}.0")
    yield
    host.virsh("qemu-monitor-command", "--hmp", "web1", f"o /w {PCI_EJECT} {1 << SLOT}")
    wait_until("the disk to go", lambda: "vdb" not in host.virsh("domblklist", "web1").stdout)


def write_plugged(host, pattern):
    host.virsh("qemu-monitor-command", "--hmp", "web1",
               f'qemu-io -d /machine/peripheral/virtio-disk1/virtio-backend "write -P {pattern} 0 4k"')


@pytest.fixture
def web2(hosts, define):  # noqa: F811
    """Boots a file on the second host, runs virsh commands, and ends that domain. Returns the refusal of its start."""
    def boot(disk, *commands):
        xml = hosts[1].node.run(["sed", "s/web1/web2/g", define(disk=disk, driver="qcow2")]).stdout
        done = hosts[1].virsh("create", "/dev/stdin", input=xml, check=bool(commands))
        if not done.returncode:
            for command in (*commands, "destroy web2"):
                hosts[1].virsh(command)
        return done.stderr
    return boot


@pytest.fixture(params=["works", "fails"])
def hook(request, web1):  # noqa: F811
    """The first host's hook, at a detachment."""
    node = web1.host.node
    text = node.run(["cat", HOOK]).stdout
    if request.param == "fails":
        node.run(["tee", HOOK], input=text.replace("\n", '\n[ "$2" != detach ] || exit 1\n', 1))
    yield request.param
    node.run(["tee", HOOK], input=text)


def test_a_late_watcher_marks_an_unplugged_disk_and_keeps_the_marks_of_its_next_domain(web1, web2, hook):  # noqa: F811
    host, place = web1.host, web1.place
    host.node.run(["qemu-img", "create", "-f", "qcow2", f"{place}/data.qcow2", "8M"])
    with late_watcher(host.node):
        with plugged(host, f"{place}/data.qcow2"):
            host.virsh(f"blockcopy web1 vdb {place}/first.qcow2 --pivot --transient-job")
        web2("first.qcow2", f"blockcopy web2 hda {place}/second.qcow2 --pivot")
    host.virsh("destroy", "web1")
    assert ("second.qcow2" if hook == "works" else "first.qcow2") in web2("data.qcow2")
    assert "second.qcow2" in web2("first.qcow2")
    assert not web2("second.qcow2")


def test_a_late_watcher_does_not_trust_an_overlay_that_the_next_domain_has_committed(web1, web2, hook):  # noqa: F811
    host, place = web1.host, web1.place
    host.node.run(["sh", "-ec", f"cd {place}; qemu-img create -f qcow2 data.qcow2 8M;"
                   "qemu-img create -f qcow2 -F qcow2 -b data.qcow2 old.qcow2; qemu-io -c 'write 0 4k' old.qcow2"])
    with late_watcher(host.node):
        with plugged(host, f"{place}/old.qcow2"):
            host.virsh("suspend web1; resume web1")
        web2("old.qcow2", "blockcommit web2 hda --active --pivot")
    host.virsh("destroy", "web1")
    host.node.run(["qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", "old.qcow2", f"{place}/new.qcow2"])
    assert "no longer fits its backing file" in web2("new.qcow2")
    assert not web2("data.qcow2")


@pytest.mark.parametrize("watcher", ["late", "dead"])
def test_a_disk_that_was_committed_and_unplugged_is_marked_without_the_watcher(web1, web2, watcher):  # noqa: F811
    host, disk, top = web1.host, f"{web1.place}/data.qcow2", f"{web1.place}/top.qcow2"
    host.node.run(["qemu-img", "create", "-f", "qcow2", disk, "8M"])
    with contextlib.ExitStack() as later:
        with plugged(host, disk):
            host.virsh("snapshot-create-as", "web1", "--disk-only", "--no-metadata", "--diskspec", f"vdb,file={top}")
            wait_for_mark(host, disk, "replaced")
            write_plugged(host, 98)
            pids = later.enter_context(late_watcher(host.node))
            if watcher == "dead":
                host.node.signal([pids.pop()], signal.SIGKILL)
            host.virsh("blockcommit web1 vdb --active --pivot")
            write_plugged(host, 99)
        assert f"set its disk to {disk!a}" in web2("top.qcow2")
    host.virsh("destroy", "web1")
    assert f"set its disk to {disk!a}" in web2("top.qcow2")
    assert not web2("data.qcow2")
    for file, pattern in ((top, 98), (disk, 99)):
        host.node.run(["qemu-io", "-r", "-c", f"read -P {pattern} 0 4k", file])


def test_an_empty_overlay_that_was_committed_and_unplugged_is_outdated(web1, web2, hook):  # noqa: F811
    host, disk, top = web1.host, f"{web1.place}/data.qcow2", f"{web1.place}/top.qcow2"
    host.node.run(["qemu-img", "create", "-f", "qcow2", disk, "8M"])
    with contextlib.ExitStack() as later, plugged(host, disk):
        host.virsh("snapshot-create-as", "web1", "--disk-only", "--no-metadata", "--diskspec", f"vdb,file={top}")
        wait_for_mark(host, disk, "replaced")
        later.enter_context(late_watcher(host.node))
        host.virsh("blockcommit web1 vdb --active --pivot")
    host.virsh("destroy", "web1")
    assert f"later writes went to {disk!a}" in web2("top.qcow2")
    host.node.run(["rm", top])
    assert not web2("data.qcow2")


def test_a_late_watcher_does_not_undo_what_follows_an_unplugging(web1, web2):  # noqa: F811
    """The administrator renames the newest file of one disk, and accepts the older file of another."""
    host, place = web1.host, web1.place
    with late_watcher(host.node):
        for name in ("one", "two"):
            host.node.run(["qemu-img", "create", "-f", "qcow2", f"{place}/{name}.qcow2", "8M"])
            with plugged(host, f"{place}/{name}.qcow2"):
                host.virsh(f"blockcopy web1 vdb {place}/{name}.copy --pivot --transient-job")
        host.node.run(["mv", f"{place}/one.copy", f"{place}/renamed.qcow2"])
        host.node.run([BIN / "csv-vm-launch", "--accept-disk", f"{place}/two.qcow2"])
    host.virsh("destroy", "web1")
    assert ("renamed.qcow2" in web2("one.qcow2"), web2("two.qcow2")) == (True, "")


def test_a_late_watcher_marks_an_unplugged_disk_if_the_hook_is_not_executable(web1, web2):  # noqa: F811
    host, place = web1.host, web1.place
    host.node.run(["qemu-img", "create", "-f", "qcow2", f"{place}/data.qcow2", "8M"])
    host.node.run(["chmod", "-x", HOOK])
    try:
        with late_watcher(host.node), plugged(host, f"{place}/data.qcow2"):
            host.virsh(f"blockcopy web1 vdb {place}/first.qcow2 --pivot --transient-job")
    finally:
        host.node.run(["chmod", "+x", HOOK])
    wait_for_mark(host, f"{place}/data.qcow2", "replaced")
    assert "first.qcow2" in web2("data.qcow2")


def test_a_snapshot_does_not_wait_for_the_marks(web1):  # noqa: F811
    web1.host.node.run(["flock", "/run/libvirt/qemu/web1.past",
                        "virsh", "snapshot-create-as", "web1", "one", "--disk-only", "--no-metadata"])
    wait_for_mark(web1.host, web1.base, "replaced")


def refused_plug(host, disk, driver="qcow2"):
    done = host.virsh("attach-disk", "web1", disk, "vdb", "--subdriver", driver, check=False)
    assert done.returncode and "vdb" not in host.virsh("domblklist", "web1").stdout
    return done.stderr


def test_an_outdated_file_is_plugged_in_only_after_it_is_accepted(web1):  # noqa: F811
    host = web1.host
    disk, top, copy = (f"{web1.place}/{name}.qcow2" for name in ("it's%s", "top", "copy"))
    host.node.run(["qemu-img", "create", "-f", "qcow2", disk, "8M"])
    with plugged(host, disk):
        host.virsh("snapshot-create-as", "web1", "--disk-only", "--no-metadata", "--diskspec", f"vdb,file={top}")
        write_plugged(host, 98)
    assert f"{disk!a} is out of date: later writes went to {top!a}" in refused_plug(host, disk)
    with plugged(host, top):
        host.virsh("blockcommit web1 vdb --active --pivot")
    assert "no longer fits its backing file" in refused_plug(host, top)
    with plugged(host, disk):
        host.virsh("blockcopy", "web1", "vdb", copy, "--pivot", "--transient-job")
        host.virsh("blockcopy", "web1", "vdb", disk, "--pivot", "--transient-job", "--reuse-external")
    assert f"later writes went to {disk!a}" in refused_plug(host, copy)
    host.node.run([BIN / "csv-vm-launch", "--accept-disk", copy])
    with plugged(host, copy):
        write_plugged(host, 99)
    for file, pattern in ((disk, 98), (copy, 99)):
        host.node.run(["qemu-io", "-r", "-c", f"read -P {pattern} 0 4k", file])


def test_a_plugged_template_outdates_its_clones_unless_it_is_transient(web1, web2):  # noqa: F811
    host, disk = web1.host, f"{web1.place}/data.qcow2"
    host.node.run(["sh", "-ec", f"cd {web1.place}; qemu-img create -f qcow2 data.qcow2 8M;"
                   "qemu-img create -f qcow2 -F qcow2 -b data.qcow2 top.qcow2; qemu-io -c 'write 0 4k' top.qcow2"])
    host.virsh("attach-device", "web1", "/dev/stdin", input=f"<disk type='file'><driver name='qemu' type='qcow2'/>"
               f"<source file='{disk}'/><target dev='vdb'/><transient/></disk>")
    host.virsh("destroy web1; start web1")
    assert not web2("top.qcow2")
    with plugged(host, disk):
        write_plugged(host, 98)
        wait_for_mark(host, f"{web1.place}/top.qcow2")
    assert "no longer fits its backing file" in web2("top.qcow2")


def test_a_vhdx_is_plugged_in_only_through_its_view(web1):  # noqa: F811
    host, disk = web1.host, f"{web1.place}/data.vhdx"
    host.node.run(["qemu-img", "create", "-f", "vhdx", disk, "8M"])
    assert "@raw" in refused_plug(host, disk, "raw")
    host.virsh("attach-disk", "web1", f"{disk}@raw", "vdb")
    write_plugged(host, 98)
    host.virsh("destroy", "web1")
    host.node.run(["qemu-io", "-r", "-f", "vhdx", "-c", "read -P 98 0 4k", disk])


def test_a_pivot_replaces_a_dead_watcher(web1, web2):  # noqa: F811
    host = web1.host
    with late_watcher(host.node) as pids:
        host.node.signal([pids.pop()], signal.SIGKILL)
    host.virsh(f"blockcopy web1 hda {web1.place}/copy.qcow2 --pivot --transient-job")
    wait_for_mark(host, web1.base, "replaced")
    assert "copy.qcow2" in web2("b.qcow2")
