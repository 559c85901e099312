# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt domain runs once, keeps its TPM's state, and never gets memory that is older than its disks."""
import signal
from pathlib import Path

import pytest

from daemons import stop_pids, wait_gone
from harness.instance import BIN
from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from test_libvirt_containers import write
from virthost import DISK, domain_xml
from vmcommands import csvadm

pytestmark = pytest.mark.qemu
TPM = "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"
STATES = "/var/lib/libvirt/swtpm"


@pytest.fixture
def define(hosts, place, tmp_path):  # noqa: F811
    """Returns the XML file of a domain with the disk a.vhd."""
    def make(name="web1", kind="dynamic", devices="", driver="raw", disk="a.vhd@raw", shared=False):
        path, xml = f"{place}/{disk}", tmp_path / "domain.xml"
        if not hosts[0].node.path(f"{place}/a.vhd").exists():
            csvadm(hosts[0].node, "vhd", "create", f"{place}/a.vhd", "--type", kind, "--size", "8M")
        xml.write_text(domain_xml(name, [path], tmp_path / "serial.log", shared=[path] * shared)
                       .replace("</devices>", f"{devices}</devices>").replace("type='raw'", f"type='{driver}'"))
        return xml
    yield make
    for host in hosts:
        for name in filter(None, host.virsh("list", "--all", "--name").stdout.splitlines()):
            host.virsh("destroy", name, check=False)
            host.virsh("undefine", "--managed-save", name, check=False)


def test_a_domain_with_only_a_shared_disk_runs_once_and_migrates(hosts, define):  # noqa: F811
    n1, n2 = hosts
    xml = define(kind="fixed", shared=True)
    n1.virsh("create", xml)
    assert "runs on another node" in n2.virsh("create", xml, check=False).stderr
    n1.migrate("web1", n2)
    assert "runs on another node" in n1.virsh("create", xml, check=False).stderr
    n1.virsh("create", define("web2", shared=True))
    n2.virsh("destroy", "web1")
    wait_until("the lock to go", lambda: not n1.virsh("create", define(shared=True), check=False).returncode)


def test_tpm_state_on_the_volume_survives_migrations(hosts, define, place):  # noqa: F811
    n1, n2 = hosts
    for host in hosts:
        host.node.run(["sh", "-ec", f"mkdir -p {place}/tpm {STATES}; mount -n --bind {place}/tpm {STATES}"])

    def states():
        return n1.node.run(["find", f"{place}/tpm", "-name", "*.permall"]).stdout.split()

    try:
        n1.virsh("create", define(devices=TPM))
        before = states()
        assert before
        for source, target in ((n1, n2), (n2, n1)):
            source.migrate("web1", target)
            assert (target.state("web1"), states()) == ("running", before)
        assert n1.migrate("web1", n2, "--migrateuri", "tcp://127.0.0.1:1", check=False).returncode
        assert (n1.state("web1"), states()) == ("running", before)
    finally:
        for host in hosts:
            host.virsh("destroy", "web1", check=False)
            host.node.run(["umount", "-nl", STATES])


def test_saved_memory_runs_only_on_the_disk_that_it_has_left(hosts, define, place):  # noqa: F811
    host, disk = hosts[0], f"{place}/a.vhd"

    def start(*options):
        host.virsh("start", "web1", *options)
        seen.update(wait_until("a new id of the run", lambda: {host.run_id("web1")} - seen))

    def refused(*words):
        return "has been changed or replaced" in host.virsh(*words, check=False).stderr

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
    def start(host):
        host.virsh("create", xml)
        wait_until("the id of the run", lambda: host.run_id("web1"))

    n1, n2 = hosts
    xml = define()
    start(n1)
    watcher = [pid for pid in n1.node.named("csv-vm-launch") if "started" in Path(f"/proc/{pid}/cmdline").read_text()]
    assert len(watcher) == 1
    stop_pids(n1.node, watcher)
    try:
        n1.virsh("save", "web1", "/run/late.save")
        if writer == "a program":
            n1.node.run(["dd", "if=/dev/urandom", f"of={place}/a.vhd@raw", "count=1", "conv=notrunc"])
        elif writer != "nobody":
            host = n1 if writer == "the domain here" else n2
            start(host)
            write(host, "write -P 97 0 4k")
            host.virsh("destroy", "web1")
    finally:
        n1.node.signal(watcher, signal.SIGCONT)
    wait_gone(n1.node, watcher)
    restored = n1.virsh("restore", "/run/late.save", check=writer == "nobody")
    assert ("has been changed or replaced" in restored.stderr) == (writer != "nobody")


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
        assert "has been changed or replaced" in host.virsh("start", "web1", check=False).stderr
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


def test_a_domain_with_a_space_in_its_name_has_checkpoints(hosts, define):  # noqa: F811
    hosts[0].virsh("create", define("My VM"))
    assert csvadm(hosts[0].node, "vm", "checkpoint", "create", "My VM", "one")["files"]
    assert not csvadm(hosts[0].node, "vm", "checkpoint", "delete", "My VM", "one")["files"]


def test_no_driver_of_qemu_gets_a_parent_or_a_child(hosts, define, place):  # noqa: F811
    define(kind="fixed")
    csvadm(hosts[0].node, "vhd", "create", f"{place}/child.vhd", "--parent", f"{place}/a.vhd")
    for disk, driver, said in (("a.vhd", "raw", "would ruin"), ("a.vhd", "vpc", "would ruin"),
                               ("child.vhd", "vpc", "reads zeros")):
        assert said in hosts[0].virsh("create", define(disk=disk, driver=driver), check=False).stderr
