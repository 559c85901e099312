# SPDX-License-Identifier: GPL-2.0-or-later
"""With libvirt's default settings, QEMU is not root and libvirt changes the owner of the images."""
import pytest

from test_libvirt import hosts, web1  # noqa: F401
from virthost import has_shared_filesystems

QEMU_USER = "libvirt-qemu"
pytestmark = pytest.mark.qemu


def owners(host, *paths):
    return host.node.run(["stat", "-c", "%U", *paths]).stdout.split()


def as_if_booted_at_another_time(host, paths):
    """libvirt trusts its notes on a file only if they bear its host's boot time. The test bed's nodes share one."""
    host.node.run(["setfattr", "-n", "trusted.libvirt.security.timestamp_dac", "-v", "1", *paths])


def test_owner_returns_when_the_domain_ends(hosts, web1):  # noqa: F811
    n1, _ = hosts
    qemu = n1.node.run(["cat", "/run/libvirt/qemu/web1.pid"]).stdout.strip()
    assert owners(n1, f"/proc/{qemu}", *web1.paths) == [QEMU_USER] * 3
    n1.virsh("destroy", "web1")
    assert owners(n1, *web1.paths) == ["root", "root"]
    n1.node.run(["chown", "daemon:", web1.paths[0]])
    n1.virsh("create", web1.xml)
    n1.virsh("destroy", "web1")
    assert owners(n1, *web1.paths) == ["daemon", "root"]


def test_disks_stay_with_qemu_through_migrations(hosts, web1):  # noqa: F811
    """A migration fails, the next one succeeds, and then a snapshot makes QEMU open its disks again."""
    n1, n2 = hosts
    n1.node.run(["chmod", "600", *web1.paths])
    as_if_booted_at_another_time(n1, web1.paths)
    n2.node.run(["mkdir", "-p", "/etc/libvirt/qemu"])
    n2.node.run(["mount", "-n", "-t", "tmpfs", "-o", "ro", "tmpfs", "/etc/libvirt/qemu"])
    try:
        assert "Read-only" in n1.migrate("web1", n2, "--persistent", check=False).stderr
    finally:
        n2.node.run(["umount", "-n", "/etc/libvirt/qemu"])
    assert owners(n1, *web1.paths) == [QEMU_USER] * 2
    web1.is_on(n1)
    n1.migrate("web1", n2)
    assert owners(n1, *web1.paths) == [QEMU_USER] * 2
    n2.virsh("snapshot-create-as", "web1", "top", "--disk-only", "--no-metadata")
    web1.goes_on()
    assert owners(n1, f"{web1.place}/web1.top") == [QEMU_USER]
    n1.node.run(["chown", f"{QEMU_USER}:daemon", f"{web1.place}/web1.top"])  # Only libvirt is refused.


def test_unsafe_is_needed_only_by_an_old_libvirt(hosts, web1):  # noqa: F811
    n1, n2 = hosts
    done = n1.virsh("migrate", "--live", "--p2p", "--migrateuri", f"tcp://{n2.address}", "web1",
                    f"qemu+tcp://{n2.address}/system", check=False)
    assert (done.returncode == 0, "unsafe" in done.stderr) == (has_shared_filesystems(), not has_shared_filesystems())
    web1.is_on(n2 if has_shared_filesystems() else n1)
