# SPDX-License-Identifier: GPL-2.0-or-later
"""Leases and protection follow a libvirt domain through a snapshot, migrations and a block commit."""
import pytest

import virthost
from harness.wait import wait_until
from test_libvirt import hosts, web1  # noqa: F401
from test_vm_disks import holder

pytestmark = pytest.mark.qemu


def refuses(node, *words):
    done = node.run(words, check=False)
    return done.returncode != 0 and "busy" in done.stderr


@pytest.fixture(autouse=True)
def virtio_disks(monkeypatch):
    """QEMU 7.2 can abort if a guest writes to an IDE disk at the moment of a pivot, on any filesystem."""
    monkeypatch.setattr(virthost, "DISK", virthost.DISK.replace("bus='ide'", "bus='virtio'"))


def test_snapshot_migrate_commit_delete(cluster, hosts, web1):  # noqa: F811
    first, second = hosts
    n3, base, overlay = cluster.node("n3"), web1.paths[0], f"{web1.place}/web1.snap1"
    first.migrate("web1", second)
    second.virsh("snapshot-create-as", "web1", "snap1", "--disk-only", "--no-metadata", "--diskspec", "hdb,snapshot=no")
    assert holder(n3, overlay) == ("web1", "n2")
    wait_until("the base to give its lease up", lambda: holder(n3, base) == (None, None), 20)
    second.migrate("web1", first)
    web1.goes_on()
    assert (holder(n3, overlay), holder(n3, base)) == (("web1", "n1"), (None, None))
    for path in (base, overlay):
        assert refuses(n3, "cp", "-f", web1.paths[1], path)
    first.virsh("blockcommit", "web1", "hda", "--active", "--pivot", "--wait")
    n3.run(["rm", overlay])
    web1.is_on(first)
    # The base arrived as a backing file.  A dump inactivates it, as a failing migration does, and then reopens it.
    first.virsh("dump", "web1", web1.folder / "dump")
    web1.is_on(first)
    first.virsh("destroy", "web1")
    web1.nothing_lost()
    n3.run(["rm", "-r", web1.place])


def test_old_definition_does_not_boot_the_base(hosts, web1):  # noqa: F811
    """Another node still has the domain's XML from before the snapshot."""
    first, second = hosts
    overlay = f"{web1.place}/web1.snap1"
    first.virsh("snapshot-create-as", "web1", "snap1", "--disk-only", "--no-metadata", "--diskspec", "hdb,snapshot=no")
    web1.goes_on()
    first.virsh("destroy", "web1")
    refused = second.virsh("create", web1.xml, check=False)
    assert refused.returncode != 0 and "out of date" in refused.stderr and overlay in refused.stderr, refused.stderr
    second.node.run(["qemu-img", "commit", overlay])
    second.virsh("create", web1.xml)
    web1.is_on(second)


def test_overlay_beside_a_running_disk_does_not_stop_a_migration(hosts, web1):  # noqa: F811
    first, second = hosts
    stray = f"{web1.place}/stray.qcow2"
    first.node.run(["qemu-img", "create", "-f", "qcow2", "-o", "preallocation=metadata", stray, "1M"])
    first.node.run(["qemu-img", "rebase", "-u", "-b", web1.paths[1], "-F", "raw", stray])
    first.migrate("web1", second)
    web1.is_on(second)


def refusal(host, xml):
    done = host.virsh("create", xml, check=False)
    assert done.returncode != 0 and "out of date" in done.stderr, done.stderr
    return done.stderr


def test_overlay_in_another_directory(hosts, web1):  # noqa: F811
    """The snapshot is taken after a migration. A commit back into the base makes the old XML right again."""
    first, second = hosts
    overlay, newer = f"{web1.place}/snapshots/top.qcow2", web1.folder / "newer.xml"
    first.node.run(["mkdir", f"{web1.place}/snapshots"])
    first.migrate("web1", second)
    second.virsh("snapshot-create-as", "web1", "--disk-only", "--no-metadata", "--diskspec", f"hda,file={overlay}",
                 "--diskspec", "hdb,snapshot=no")
    web1.goes_on()
    newer.write_text(second.virsh("dumpxml", "--migratable", "web1").stdout)
    second.virsh("destroy", "web1")
    assert overlay in refusal(first, web1.xml)
    first.virsh("create", newer)
    first.virsh("blockcommit", "web1", "hda", "--active", "--pivot", "--wait")
    web1.goes_on()
    first.virsh("destroy", "web1")
    assert web1.paths[0] in refusal(second, newer)
    second.virsh("create", web1.xml)
    web1.is_on(second)


def test_source_of_a_block_copy(hosts, web1):  # noqa: F811
    first, second = hosts
    copy = f"{web1.place}/copy.raw"
    first.virsh("blockcopy", "web1", "hda", copy, "--format", "raw", "--pivot", "--wait")
    web1.goes_on()
    first.virsh("destroy", "web1")
    said = refusal(second, web1.xml)
    assert copy in said and f"csv-vm-launch --accept-disk {web1.paths[0]}" in said
    second.node.run(["csv-vm-launch", "--accept-disk", web1.paths[0]])
    second.virsh("create", web1.xml)
    web1.is_on(second)


def test_a_pivot_that_the_watcher_misses(hosts, web1):  # noqa: F811
    first, second = hosts
    copy = f"{web1.place}/copy.raw"
    holders = "find /proc/[0-9]*/fd -lname '*/web1.csvfs' 2>&- | cut -d/ -f3"
    watcher, = first.node.run(["sh", "-c", holders]).stdout.split()
    first.node.run(["sh", "-c", f"kill -KILL {watcher}"])
    first.virsh("blockcopy", "web1", "hda", copy, "--format", "raw", "--pivot", "--wait")
    first.virsh("destroy", "web1")
    assert copy in refusal(second, web1.xml)


def test_copy_without_pivot_leaves_the_disk_current(hosts, web1):  # noqa: F811
    first, second = hosts
    first.virsh("blockcopy", "web1", "hda", f"{web1.place}/backup.raw", "--format", "raw", "--finish", "--wait")
    first.virsh("destroy", "web1")
    second.virsh("create", web1.xml)
    web1.is_on(second)


def test_newer_file_is_moved_copied_on_and_removed(hosts, web1):  # noqa: F811
    """Only the removal of the newest file makes the old XML right again."""
    first, second = hosts
    copy, moved, last = (f"{web1.place}/{name}" for name in ("copy.raw", "other/renamed.raw", "last.raw"))
    newer = web1.folder / "newer.xml"
    first.virsh("blockcopy", "web1", "hda", copy, "--format", "raw", "--pivot", "--wait")
    newer.write_text(first.virsh("dumpxml", "--migratable", "web1").stdout.replace(copy, moved))
    first.virsh("destroy", "web1")
    second.node.run(["mkdir", f"{web1.place}/other"])
    second.node.run(["mv", copy, moved])
    assert moved in refusal(second, web1.xml)
    first.virsh("create", newer)
    first.virsh("blockcopy", "web1", "hda", last, "--format", "raw", "--pivot", "--wait")
    first.virsh("destroy", "web1")
    second.node.run(["rm", moved])
    assert last in refusal(second, web1.xml)
    second.node.run(["rm", last])
    second.node.run(["touch", *(f"{web1.place}/new{number}" for number in range(4))])  # These may reuse its inode.
    second.virsh("create", web1.xml)
    web1.is_on(second)
