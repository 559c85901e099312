# SPDX-License-Identifier: GPL-2.0-or-later
"""Faults around the commit of a libvirt migration."""
import concurrent.futures
import random

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from test_commit import restart_lockd
from test_libvirt import PIECE, csvadm, handoffs, hosts, web1  # noqa: F401
from virthost import domain_xml

HOOK = "/etc/libvirt/hooks/qemu.d/csvfs"
STOPPED = "/run/csvfs/vm/web1.stopped"
COMMIT_LIMIT_S = 30  # CSV_HANDOFF_MS
pytestmark = pytest.mark.qemu


def with_arguments(xml, *words):
    """The domain with further arguments for QEMU."""
    arguments = "".join(f"<qemu:arg value='{word}'/>" for word in words)
    return (xml.replace("<domain ", "<domain xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0' ")
            .replace("</domain>", f"<qemu:commandline>{arguments}</qemu:commandline></domain>"))


def memory_filler(hosts, tmp_path):  # noqa: F811
    """Arguments for QEMU that load 20 MiB of noise. Each node gets the file where QEMU's user can reach it."""
    (tmp_path / "fill").write_bytes(random.Random(1).randbytes(20 << 20))
    for host in hosts:
        host.node.run(["install", "-m", "644", tmp_path / "fill", "/run/fill"])
    return "-device", "loader,file=/run/fill,addr=0x800000,force-raw=on"


@pytest.fixture
def large(hosts, web1, tmp_path):  # noqa: F811
    """web1 with so much in its memory that a slow copy takes 20 s."""
    hosts[0].virsh("destroy", "web1")
    web1.xml.write_text(with_arguments(web1.xml.read_text(), *memory_filler(hosts, tmp_path)))
    hosts[0].virsh("create", web1.xml)
    web1.goes_on()
    return web1


def migrate_with(source, to, fault, name="web1", *options):
    """Calls fault() while the memory is copied; returns virsh's CompletedProcess."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        job = pool.submit(source.migrate, name, to, "--bandwidth", "1", *options, check=False)
        wait_until("the copy", lambda: "Memory processed" in source.virsh("domjobinfo", name).stdout, 60,
                   dead=lambda: job.done() and job.result().stderr)
        fault()
        source.virsh("migrate-setspeed", name, "1000", check=False)
        return job.result()


@pytest.mark.parametrize("suspended", [False, True])
def test_csvlockd_restarts_during_the_copy(hosts, large, suspended):  # noqa: F811
    """First the source's, then, on the way back, the destination's."""
    n1, n2 = hosts
    for source, to in ((n1, n2), (n2, n1)):
        if suspended:
            source.virsh("suspend", "web1")
        done = migrate_with(source, to, lambda: restart_lockd(n1.node))
        assert done.returncode == 0, done.stderr
        if suspended:
            to.virsh("resume", "web1")
        large.is_on(to)
    n1.virsh("destroy", "web1")
    large.nothing_lost()


def test_long_freeze_while_a_suspended_guest_moves(hosts, large):  # noqa: F811
    """libvirt ends the source's QEMU without waiting for the commit, so the commit must outlast the freeze."""
    n1, n2 = hosts
    n1.virsh("suspend", "web1")
    done = migrate_with(n1, n2, lambda: csvadm(n1, "volume", "freeze", "vol1", "--timeout", str(COMMIT_LIMIT_S + 8)))
    assert done.returncode == 0, done.stderr
    wait_until("the outcome", lambda: handoffs(n1)[-1]["outcome"], 90)
    n2.virsh("resume", "web1")
    large.is_on(n2)
    n2.virsh("destroy", "web1")
    large.nothing_lost()


def test_abort_during_the_copy(hosts, large):  # noqa: F811
    """A suspended guest must not arrive without its disks."""
    n1, n2 = hosts
    n1.virsh("suspend", "web1")

    def abort():
        csvadm(n1, "handoff", "abort", handoffs(n1)[-1]["id"])
        wait_until("the incoming QEMU to be ended", lambda: n2.state("web1") is None, 30)

    assert migrate_with(n1, n2, abort).returncode != 0
    n1.virsh("resume", "web1")
    large.is_on(n1)


def test_kept_guest_does_not_run_and_is_not_ended(hosts, web1):  # noqa: F811
    """The only copy of a suspended guest is at the destination, and the handoff ends kept."""
    n1, n2 = hosts
    n1.virsh("suspend", "web1")
    n1.node.run(["mv", HOOK, "/etc/libvirt/csvfs.off"])  # so that nobody finishes the handoff
    try:
        n1.migrate("web1", n2)
    finally:
        n1.node.run(["mv", "/etc/libvirt/csvfs.off", HOOK])
    wait_until("the commit", lambda: handoffs(n1)[-1]["state"] == "active", 30)
    assert csvadm(n1, "handoff", "takeback", handoffs(n1)[-1]["id"])["outcome"] == "kept"
    refused = n2.virsh("resume", "web1", check=False)
    assert refused.returncode != 0 and "have stayed on node n1" in refused.stderr, refused.stderr
    assert n2.state("web1") == "paused"


def test_stop_cannot_be_noted(hosts, web1):  # noqa: F811
    n1, n2 = hosts
    n1.node.run(["ln", "-sf", "/nonexistent/file", STOPPED])
    try:
        n1.virsh("suspend", "web1")
        n1.migrate("web1", n2)
    finally:
        n1.node.remove_file(STOPPED)
    n2.virsh("resume", "web1")
    web1.is_on(n2)


def test_writes_in_flight_at_the_stop(hosts, web1):  # noqa: F811
    """QEMU's throttle holds them until it drains its disks, which is after the event STOP."""
    n1, n2 = hosts
    n1.virsh("blkdeviotune", "web1", "hdb", "--write-bytes-sec", "1000", "--live")
    for value in range(1, 9):
        n1.virsh("qemu-monitor-command", "--hmp", "web1",
                 f'qemu-io -d ide0-0-1 "aio_write -P {value} {len(web1.written)} {PIECE}"')
        web1.written += bytes([value]) * PIECE
    n1.node.run(["cp", web1.paths[1], web1.folder / "data.raw"])
    assert len((web1.folder / "data.raw").read_bytes().rstrip(b"\0")) < len(web1.written)
    n1.migrate("web1", n2)
    web1.is_on(n2)
    web1.write(n2, 9)


def test_resume_and_commit_in_either_order(hosts, web1):  # noqa: F811
    """A handoff is prepared, and the guest is resumed here.  A dump inactivates the images: the commit is due."""
    n1, n2 = hosts
    dump = ("dump", "web1", web1.folder / "dump")
    for restart, commands in ((False, [("suspend", "web1"), ("resume", "web1")]), (False, [dump]), (True, [dump])):
        n2.node.run([BIN / "csv-handoff", "fetch", "--vm", "web1", *web1.paths])
        if restart:  # the next csvlockd finds both the abort and the commit waiting
            restart_lockd(n1.node)
        for words in commands:
            n1.virsh(*words)
        assert (handoffs(n1)[-1]["outcome"], handoffs(n1)[-1]["owner"]) == ("kept", "n1")
        web1.is_on(n1)
    n1.virsh("destroy", "web1")
    web1.nothing_lost()


@pytest.mark.parametrize("suspended", [False, True])
def test_disks_that_qemu_does_not_lock(hosts, cluster, place, tmp_path, suspended):  # noqa: F811
    """As the claim of a pass-through disk is held: the commit waits until the guest has left, not until it stops."""
    n1, n2 = hosts
    claim, device, xml = f"{place}/claim.raw", "/run/device.raw", tmp_path / "web5.xml"
    for host in hosts:
        host.node.run(["truncate", "-s", "1M", claim, device])
        host.node.run(["chown", "libvirt-qemu:", claim])  # libvirt does not know of this file
    xml.write_text(with_arguments(domain_xml("web5", [device], tmp_path / "web5.log"),
                                  "-blockdev", f"driver=file,node-name=claim,filename={claim},locking=off",
                                  *memory_filler(hosts, tmp_path)))
    n1.virsh("create", xml, *["--paused"] * suspended)

    def stop():
        n1.virsh("suspend", "web5")  # libvirt resumes a guest that ran when the migration began
        assert csvadm(n1, "vhd", "info", claim)["lease"]["node"] == "n1" and handoffs(n1)[-1]["state"] == "prepared"

    try:
        done = migrate_with(n1, n2, stop, "web5", "--unsafe")  # The stand-in for the device is a local file.
        assert done.returncode == 0, done.stderr
        if suspended:
            n2.virsh("resume", "web5")
        assert n2.state("web5") == "running" and csvadm(n2, "vhd", "info", claim)["lease"]["node"] == "n2"
    finally:
        for host in hosts:
            host.virsh("destroy", "web5", check=False)


def test_disk_is_replaced_under_its_path(hosts, web1):  # noqa: F811
    """One of the disks, then both, so that no path leads to the node that has the VM."""
    n1, n2 = hosts
    for path in web1.paths:
        # Only a process of the VM may rename its disks.
        n1.node.run(["sh", "-c", 'csv-vm-exec web1 mv "$0" "$0.old" && truncate -r "$0.old" "$0"', path])
        done = n1.migrate("web1", n2, check=False)
        assert done.returncode != 0 and "is not a file that VM web1 writes on node n1" in done.stderr, done.stderr
    for path in web1.paths:
        n1.node.run(["sh", "-c", 'csv-vm-exec web1 mv "$0.old" "$0"', path])
    web1.is_on(n1)
    n1.migrate("web1", n2)
    web1.is_on(n2)
