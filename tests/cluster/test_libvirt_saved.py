# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt domain never gets memory that is older than its disks."""
import signal
from pathlib import Path

import pytest

from daemons import stop_pids, wait_gone
from harness.instance import BIN
from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from test_libvirt_containers import write
from test_libvirt_whole import define  # noqa: F401
from virthost import DISK
from vmcommands import csvadm

pytestmark = pytest.mark.qemu
CHANGED = "has been changed or replaced"


def create(host, xml):
    host.virsh("create", xml)
    return wait_until("the id of the run", lambda: host.run_id("web1"))


def resting_watcher(node):
    """A list with its pid, once it has set the id of the run and has read the domain's status."""
    pids = node.named("csv-vm-launch")
    status = Path(f"/proc/{pids[0]}/status").read_text() if len(pids) == 1 else ""
    return "State:\tS" in status and "Threads:\t1\n" in status and pids


def test_saved_memory_runs_only_on_the_disk_that_it_has_left(hosts, define, place):  # noqa: F811
    host, disk = hosts[0], f"{place}/a.vhd"

    def start(*options):
        host.virsh("start", "web1", *options)
        seen.update(wait_until("a new id of the run", lambda: {host.run_id("web1")} - seen))

    def refused(*words):
        return CHANGED in host.virsh(*words, check=False).stderr

    seen = {None}
    host.virsh("define", define())
    start()
    csvadm(host.node, "vm", "checkpoint", "create", "web1", "old")
    write(host, "write -P 97 0 4k")
    host.virsh("managedsave", "web1")
    start()
    host.virsh("managedsave", "web1")
    csvadm(host.node, "vm", "checkpoint", "revert", "web1", "old", "--disk", disk)
    assert refused("start", "web1")
    start("--force-boot")

    host.virsh("save", "web1", "/run/first.save")
    start()
    host.virsh("save", "web1", "/run/second.save")
    assert refused("restore", "/run/first.save")
    hosts[1].node.run(["dd", "if=/dev/zero", f"of={disk}@raw", "count=1", "conv=notrunc"])
    assert refused("restore", "/run/second.save")
    host.node.run([BIN / "csv-vm-launch", "--accept-disk", f"{disk}@raw"])
    host.virsh("restore", "/run/second.save")


@pytest.mark.parametrize("writer", ["nobody", "a program", "the domain elsewhere", "the domain here"])
def test_a_late_watcher_does_not_claim_what_another_has_written(hosts, define, place, writer):  # noqa: F811
    """The disk's lease is free as soon as QEMU has ended, and the watcher makes its record only after that."""
    n1, n2 = hosts
    xml = define()
    create(n1, xml)
    watcher = wait_until("the watcher to rest", lambda: resting_watcher(n1.node))
    stop_pids(n1.node, watcher)
    try:
        n1.virsh("save", "web1", "/run/late.save")
        if writer == "a program":
            n1.node.run(["dd", "if=/dev/urandom", f"of={place}/a.vhd@raw", "count=1", "conv=notrunc"])
        elif writer != "nobody":
            host = n1 if writer == "the domain here" else n2
            create(host, xml)
            write(host, "write -P 97 0 4k")
            host.virsh("destroy", "web1")
    finally:
        n1.node.signal(watcher, signal.SIGCONT)
    wait_gone(n1.node, watcher)
    restored = n1.virsh("restore", "/run/late.save", check=writer == "nobody")
    assert (CHANGED in restored.stderr) == (writer != "nobody")


def test_a_write_during_a_restore_is_noticed(hosts, define, place):  # noqa: F811
    """QEMU takes the lease only when it has loaded the memory. A second hook writes after csvfs's first check."""
    host, disk, hook = hosts[0], f"{place}/a.vhd@raw", "/etc/libvirt/hooks/qemu.d/writer"
    host.virsh("define", define())
    host.virsh("start", "web1")
    wait_until("the id of the run", lambda: host.run_id("web1"))
    host.virsh("managedsave", "web1")
    host.node.run(["install", "/dev/stdin", hook],
                  input=f'#!/bin/sh\n[ "$2" != prepare ] || dd if=/dev/zero of={disk} count=1 conv=notrunc\n')
    try:
        assert CHANGED in host.virsh("start", "web1", check=False).stderr
    finally:
        host.node.run(["rm", hook])
    assert host.state("web1") == "shut off"
    host.node.run([BIN / "csv-vm-launch", "--accept-disk", disk])
    host.virsh("start", "web1")
    assert "restored" in host.virsh("domstate", "--reason", "web1").stdout


def test_saved_memory_runs_on_another_node(hosts, define, place):  # noqa: F811
    n1, n2 = hosts
    memory = f"{place}/web1.save"
    n1.node.run(["qemu-img", "create", "-f", "qcow2", f"{place}/b.qcow2", "8M"])
    second = DISK.format(path=f"{place}/b.qcow2", target="hdb", more="").replace("'raw'", "'qcow2'")
    n1.virsh("create", define(devices=second))
    seen = {None}
    for source, target, state in ((n1, n2, "--paused"), (n2, n1, "--running")):
        seen |= wait_until("a new id of the run", lambda host=source: {host.run_id("web1")} - seen)
        source.virsh("save", "web1", memory)
        target.virsh("restore", memory, state)
    assert n1.state("web1") == "running"


@pytest.mark.parametrize("disk", ["hda,snapshot=no", "hda"])
def test_a_save_does_not_approve_the_memory_of_an_earlier_snapshot(hosts, define, place, disk):  # noqa: F811
    host, earlier, later = hosts[0], f"{place}/earlier", f"{place}/later"
    create(host, define())
    host.virsh("snapshot-create-as", "web1", "one", "--no-metadata", "--memspec", earlier, "--diskspec", disk)
    write(host, "write -P 97 0 4k")
    if disk == "hda":
        host.virsh("blockcommit", "web1", "hda", "--active", "--pivot")
    xml = host.virsh("save-image-dumpxml", earlier).stdout
    wait_until("a new id of the run", lambda: host.run_id("web1") not in xml)
    host.virsh("save", "web1", later)
    assert CHANGED in host.virsh("restore", earlier, check=False).stderr
    host.virsh("restore", later)


def test_a_snapshots_memory_runs_once_its_overlay_is_removed(hosts, define, place):  # noqa: F811
    host, memory, overlay = hosts[0], f"{place}/memory", f"{place}/top.qcow2"
    create(host, define())
    host.virsh("snapshot-create-as", "web1", "--no-metadata", "--memspec", memory, "--diskspec", f"hda,file={overlay}")
    write(host, "write -P 97 0 4k")
    host.virsh("destroy", "web1")
    host.node.run(["rm", overlay])
    host.virsh("restore", memory)
    assert host.state("web1") == "running"


def test_a_write_to_a_backing_file_is_noticed(hosts, define, place):  # noqa: F811
    host, memory = hosts[0], f"{place}/memory"
    create(host, define())
    host.virsh("snapshot-create-as", "web1", "one", "--no-metadata", "--disk-only")
    host.virsh("save", "web1", memory)
    host.virsh("restore", memory)
    host.virsh("save", "web1", memory)
    host.node.run(["dd", "if=/dev/urandom", f"of={place}/a.vhd@raw", "count=1", "conv=notrunc"])
    assert "a backing file of" in host.virsh("restore", memory, check=False).stderr
