# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm clone, backup, move and delete trust only what they have recorded, and never a file's name or time."""
import json
import os
import re
import subprocess

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from test_handoff_volumes import SECOND, disks  # noqa: F401
from test_libvirt import hosts  # noqa: F401
from test_libvirt_whole import define  # noqa: F401
from test_vm_copies import checkpoints, same, write
from vmcommands import BUSY, VMS, create, csvadm, nodes, refused  # noqa: F401

pytestmark = pytest.mark.qemu
HOME = f"{VMS}/web1"


def test_checkpoints_of_the_user_stay(nodes, disks, tmp_path):  # noqa: F811
    n1, dest = nodes[0], tmp_path / "backup"
    create(n1, tmp_path, "web1", "--volume", "vol1")
    csvadm(n1, "vm", "backup", "web1", dest)
    series = json.loads((dest / "csvfs-backup.json").read_text())["series"]
    names = ["for-web2", "backup-202612-1", f"backup-{series}-2", f"backup-{series}-keep"]
    for name in names:
        csvadm(n1, "vm", "checkpoint", "create", "web1", name)
    csvadm(n1, "vm", "clone", "web1", "web2")
    kept = csvadm(n1, "vm", "backup", "web1", dest)["checkpoint"]
    assert checkpoints(n1, "web1") == [*names, kept]
    for name in names:
        assert f"checkpoint {name}," in refused(n1, BUSY, "vm", "move", "web1", "--volume", "vol2")
        csvadm(n1, "vm", "checkpoint", "delete", "web1", name)
    csvadm(n1, "vm", "move", "web1", "--volume", "vol2")
    assert not n1.path(HOME).exists()
    csvadm(n1, "vm", "delete", "web1", "--yes")


def test_the_checkpoint_of_a_killed_clone_goes_with_the_next_one(nodes, tmp_path):  # noqa: F811
    n1 = nodes[0]
    create(n1, tmp_path, "web1")
    killer = ["strace", "-f", "-o", "/dev/null", "-e", "inject=chown:signal=KILL"]
    assert n1.run([*killer, BIN / "csvadm", "vm", "clone", "web1", "web2"], check=False).returncode
    assert len(checkpoints(n1, "web1")) == 1
    csvadm(n1, "vm", "clone", "web1", "web2")
    assert checkpoints(n1, "web1") == []
    assert not [name for name in os.listxattr(n1.path(HOME)) if "made" in name]


def test_a_checkpoint_with_the_name_of_an_earlier_one_is_backed_up(nodes, tmp_path):  # noqa: F811
    """The second one has the inode, the size and the time of the first."""
    n1, dest, disk = nodes[0], tmp_path / "backup", f"{HOME}/a.raw"
    n1.run(["sh", "-ec", f"mkdir -p {HOME}; truncate -s 4M {disk}"])
    csvadm(n1, "vm", "create", "web1", "--disk", disk, "--memory", "32M", "--accel", "tcg")
    nightly = n1.path(f"{HOME}/a.nightly.raw")
    csvadm(n1, "vm", "checkpoint", "create", "web1", "nightly")
    csvadm(n1, "vm", "backup", "web1", dest, "--checkpoint", "nightly")
    write(n1, disk, "write -P 1 1M 4k")
    csvadm(n1, "vm", "checkpoint", "create", "web1", "other")
    # Which inode a new file gets cannot be chosen, so the old file is given the new content and the new record.
    other, before = n1.path(f"{HOME}/a.other.raw"), nightly.stat()
    nightly.chmod(0o600)
    write(n1, f"{HOME}/a.nightly.raw", "write -P 1 1M 4k")
    nightly.chmod(before.st_mode)
    os.utime(nightly, ns=(before.st_atime_ns, before.st_mtime_ns))
    when = os.getxattr(other, "user.csvfs.snapshot").partition(b"/")[0]
    csvadm(n1, "vm", "checkpoint", "delete", "web1", "other")
    os.setxattr(nightly, "user.csvfs.snapshot", when + b"/nightly/web1")
    os.setxattr(nightly, "user.csvfs.snapshot-size", str(before.st_size).encode())
    os.setxattr(n1.path(disk), "user.csvfs.snapshot.nightly", b"r/" + when)
    row, = csvadm(n1, "vm", "backup", "web1", dest, "--checkpoint", "nightly")["disks"]
    same(n1, disk, row["file"])


def test_a_backup_sees_a_change_of_a_domains_backing_file(hosts, define, place, tmp_path):  # noqa: F811
    """csvfs does not protect the backing file of an image that is not named .qcow2."""
    host, dest = hosts[0], tmp_path / "backup"
    node = host.node
    node.run(["sh", "-ec", f"cd {place}; truncate -s 8M base.raw;"
                           "qemu-img create -f qcow2 -F raw -b base.raw middle.img;"
                           "qemu-img create -f qcow2 -F qcow2 -b middle.img a.img"])
    host.virsh("define", define(disk="a.img", driver="qcow2"))
    kinds = [csvadm(node, "vm", "backup", "web1", dest)["disks"][0]["kind"] for _ in range(2)]
    assert kinds == ["full", "incremental"]
    write(node, f"{place}/base.raw", "write -P 1 1M 4k")
    # The base changes again between the next backup's copy and its end, while the helper is stopped at a rename.
    stopper = ["strace", "-f", "-o", tmp_path / "trace", "-P", ".disk0.crc32.new",
               "-e", "inject=rename,renameat:signal=STOP"]
    with node.popen([*stopper, BIN / "csvadm", "--json", "vm", "backup", "web1", dest],
                    stdout=subprocess.PIPE) as third:
        helper = wait_until("the stop", lambda: (tmp_path / "trace").exists() and re.search(
            r"(\d+) +--- stopped by SIGSTOP", (tmp_path / "trace").read_text()))[1]
        node.run(["qemu-img", "compare", "-U", f"{place}/a.img", dest / "0003.part/disk0.qcow2"])
        write(node, f"{place}/base.raw", "write -P 2 2M 4k")
        node.run(["sh", "-c", f"kill -CONT {helper}"])
        assert json.load(third.stdout)["disks"][0]["kind"] == "full"
    node.run(["qemu-img", "compare", f"{place}/a.img", csvadm(node, "vm", "backup", "web1", dest)["disks"][0]["file"]])


@pytest.mark.parametrize("base", ["top.qcow2", "top.one.qcow2"])
def test_delete_keeps_what_lies_below_a_foreign_overlay(nodes, base):  # noqa: F811
    """The overlay may be the disk of a libvirt domain, which has no definition on the volume."""
    n1, overlay = nodes[0], f"{VMS}/foreign.qcow2"
    n1.run(["sh", "-ec", f"mkdir -p {HOME}; cd {HOME}; truncate -s 4M base.raw; qemu-io -f raw -c 'write -P 1 0 4k'"
                         " base.raw; qemu-img create -f qcow2 -F raw -b base.raw top.qcow2"])
    csvadm(n1, "vm", "create", "web1", "--disk", f"{HOME}/top.qcow2", "--memory", "32M", "--accel", "tcg")
    for name in ("one", "two"):
        csvadm(n1, "vm", "checkpoint", "create", "web1", name)
    n1.run(["qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", f"{HOME}/{base}", overlay])
    write(n1, overlay, "write -P 2 1M 4k")
    assert csvadm(n1, "vm", "delete", "web1", "--yes")["kept"] == [f"{HOME}/base.raw", f"{HOME}/{base}"]
    assert sorted(path.name for path in n1.path(HOME).iterdir()) == ["base.raw", base]
    write(n1, overlay, "read -P 1 0 4k", "read -P 2 1M 4k")


def test_delete_removes_only_the_cds_that_a_move_has_copied(nodes, disks, tmp_path):  # noqa: F811
    n1, iso = nodes[0], f"{HOME}/web1-cdrom0.iso"
    n1.run(["sh", "-ec", f"mkdir -p {HOME}; truncate -s 1M {iso}"])
    create(n1, tmp_path, "web1", "--volume", "vol1", "--iso", iso)
    csvadm(n1, "vm", "move", "web1", "--volume", "vol2")
    assert n1.path(iso).exists() and n1.path(f"{SECOND}/vms/web1/web1-cdrom0.iso").exists()
    csvadm(n1, "vm", "delete", "web1", "--yes")
    assert not n1.path(f"{SECOND}/vms/web1").exists()
