# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests that Debian 12's libvirt is too old for. No suite includes them (docs/internals/TESTING.md)."""
import pytest

from daemons import kill_program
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
    host.virsh(*refusal.rpartition("virsh")[2].split()[:2])
    host.virsh("start", "web1")
    domain.expect("read -P 99 0 4k")
    domain.revert("two")
    domain.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_failed_revert_is_remembered_after_an_edit_and_on_another_node(two_snapshots, hosts):  # noqa: F811
    domain, host = two_snapshots, two_snapshots.host
    domain.revert("one")
    write(host, "write -P 99 0 4k")
    newest = domain.disk()
    with second_hook(host, "prepare", "exit 1"):
        assert domain.revert("two", check=False).returncode
    host.virsh("desc", "web1", "--config", "edited")
    assert newest in host.virsh("start", "web1", check=False).stderr
    xml = host.virsh("dumpxml", "web1").stdout
    assert newest in hosts[1].virsh("create", "/dev/stdin", input=xml, check=False).stderr
    domain.accept(domain.refusal())
    host.virsh("start", "web1")
    domain.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_revert_that_fails_before_the_hook_does_not_boot_the_snapshots_files(two_snapshots):
    domain, host, hook = two_snapshots, two_snapshots.host, "/etc/libvirt/hooks/qemu.d/csvfs"
    domain.revert("one")
    write(host, "write -P 99 0 4k")
    newest = domain.disk()
    host.virsh("destroy", "web1")
    host.node.run(["mount", "--bind", "/bin/false", hook])
    failed = domain.revert("two", check=False).returncode
    host.node.run(["umount", hook])
    assert failed and "is out of date" in domain.refusal()
    host.virsh("desc", "web1", "--config", "edited")
    assert newest in domain.refusal()
    domain.set_disk(newest)
    host.virsh("start", "web1")
    domain.expect("read -P 99 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_accepting_a_snapshots_memory_does_not_make_its_files_current(two_snapshots):
    domain, host = two_snapshots, two_snapshots.host
    write(host, "write -P 99 0 4k")
    newest = domain.disk()
    host.virsh("snapshot-delete", "web1", "one")
    domain.accept(domain.revert("two", check=False).stderr)
    assert newest in domain.refusal()
    domain.set_disk(newest)
    host.virsh("start", "web1")
    domain.expect("read -P 99 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
@pytest.mark.parametrize("choice, pattern", [("newest", 99), ("accept", 97), ("revert", 98)])
def test_a_snapshot_after_a_failed_revert_does_not_hide_it(two_snapshots, choice, pattern):
    domain, host = two_snapshots, two_snapshots.host
    write(host, "write -P 99 0 4k")
    newest = domain.disk()
    with second_hook(host, "prepare", "exit 1"):
        assert domain.revert("one", check=False).returncode
    host.virsh("snapshot-create-as", "web1", "backup", "--disk-only")
    refusal = domain.refusal()
    assert newest in refusal and "virsh define" not in refusal
    if choice == "newest":
        domain.set_disk(newest)
    elif choice == "accept":
        domain.accept(refusal)
    else:
        domain.revert("two")
        host.virsh("destroy", "web1")
    host.virsh("start", "web1")
    domain.expect(f"read -P {pattern} 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
@pytest.mark.parametrize("remedy", ["repeat", "define"])
def test_the_definition_is_stored_after_a_revert_whose_start_has_failed(web1, remedy):  # noqa: F811
    host = web1.host
    host.virsh("snapshot-create-as", "web1", "one", "--disk-only")
    with second_hook(host, "prepare", "exit 1"):
        assert web1.revert("one", "--running", check=False).returncode
    if remedy == "repeat":
        web1.revert("one", "--running")
    else:
        host.virsh("start", "web1")
    write(host, "write -P 99 1M 4k")
    if remedy == "define":
        host.virsh("define", "/dev/stdin", input=host.virsh("dumpxml", "--inactive", "--security-info", "web1").stdout)
    host.virsh("destroy", "web1")
    kill_program(host.node, "libvirtd")
    host.spawn()
    host.wait()
    host.virsh("start", "web1")
    web1.expect("read -P 97 0 4k", "read -P 99 1M 4k")


def revert_without_overlays(domain):
    take_names = f"now=$(date +%s); mkdir $(seq -f {domain.place}/b.%.0f $((now - 120)) $now)"
    with second_hook(domain.host, "started", take_names):
        assert "failed to create image file" in domain.revert("one", check=False).stderr


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_snapshot_of_the_paused_guest_after_a_failed_revert_keeps_both_branches(two_snapshots):
    domain, host, newest = two_snapshots, two_snapshots.host, two_snapshots.disk()
    revert_without_overlays(domain)
    host.virsh("snapshot-create-as", "web1", "three", "--disk-only")
    host.virsh("resume", "web1")
    write(host, "write -P 99 1M 4k")
    domain.expect("read -P 97 0 4k", "read -P 99 1M 4k")
    host.node.run(["qemu-io", "-r", "-U", "-c", "read -P 98 0 4k", "-c", "read -P 0 1M 4k", newest])


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_guest_does_not_run_if_libvirt_could_not_add_the_overlays(two_snapshots):
    domain, host = two_snapshots, two_snapshots.host
    revert_without_overlays(domain)
    assert "has no overlay" in host.virsh("resume", "web1", check=False).stderr
    assert host.state("web1") == "paused"
    host.virsh("managedsave", "web1")
    assert "is out of date: it belongs to a snapshot" in host.virsh("start", "web1", check=False).stderr
    host.virsh("managedsave-remove", "web1")
    for name, pattern in (("one", 97), ("two", 98)):
        domain.revert(name)
        domain.expect(f"read -P {pattern} 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_snapshot_of_memory_alone_is_reverted_on_an_accepted_disk(web1):  # noqa: F811
    web1.host.virsh("snapshot-create-as", "web1", "one", "--memspec", f"{web1.place}/one",
                    "--diskspec", "hda,snapshot=no")
    write(web1.host, "write -P 98 0 4k")
    refusal = web1.revert("one", check=False).stderr
    assert CHANGED in refusal
    web1.accept(refusal)
    web1.revert("one")
    web1.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["view"], indirect=True)
def test_the_deletion_of_an_older_snapshot_does_not_hide_a_write(two_snapshots):
    domain, host = two_snapshots, two_snapshots.host
    host.virsh("destroy", "web1")
    host.node.run(["qemu-io", "-f", "raw", "-c", "write 512k 4k", domain.base])
    host.virsh("snapshot-delete", "web1", "one")
    assert CHANGED in domain.revert("two", check=False).stderr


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
