# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests that Debian 12's libvirt is too old for. No suite includes them (docs/internals/TESTING.md)."""
import pytest

from test_libvirt import hosts  # noqa: F401
from test_libvirt_containers import write
from test_libvirt_revert import web1  # noqa: F401
from test_libvirt_saved import CHANGED, overwrite, second_hook
from test_libvirt_whole import define  # noqa: F401

pytestmark = pytest.mark.qemu


@pytest.fixture
def two_snapshots(web1):  # noqa: F811
    assert web1.reverts_external, "these tests need libvirt 9.9 or later"
    web1.snapshot("one")
    write(web1.host, "write -P 98 0 4k")
    web1.snapshot("two")
    return web1


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
@pytest.mark.parametrize("step", ["prepare", "started"])
def test_a_failed_revert_does_not_boot_the_snapshots_files(two_snapshots, step):
    domain, host = two_snapshots, two_snapshots.host
    domain.revert("one")
    write(host, "write -P 99 0 4k")
    with second_hook(host, step, "exit 1"):
        assert domain.revert("two", check=False).returncode
    refusal = host.virsh("start", "web1", check=False).stderr
    assert "is out of date" in refusal
    host.virsh(*refusal.rpartition("virsh")[2].split())
    host.virsh("start", "web1")
    domain.expect("read -P 99 0 4k")
    domain.revert("two")
    domain.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["view"], indirect=True)
@pytest.mark.parametrize("writer", ["a commit", "a commit before a snapshot", "a program"])
def test_a_write_after_the_deletion_of_an_older_snapshot_is_noticed(two_snapshots, writer):
    domain, host = two_snapshots, two_snapshots.host
    write(host, "write -P 99 0 4k")
    host.virsh("snapshot-delete", "web1", "one")
    if "commit" in writer:
        host.virsh("blockcommit", "web1", "hda", "--active", "--pivot")
    if "snapshot" in writer:
        domain.snapshot("three")
    host.virsh("destroy", "web1")
    if writer == "a program":
        overwrite(host, domain.base)
    assert CHANGED in domain.revert("two", check=False).stderr
