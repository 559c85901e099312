# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt guest must not go on elsewhere if its direct disk may have lost writes, which QEMU cannot know."""
from xml.etree import ElementTree

import pytest

from commands import adm
from containers import make_disk
from daemons import kill_pids, kill_program, pids_at, wait_gone
from harness import csvfs
from harness.wait import wait_until
from test_direct_disks import helpers
from test_handoff_volumes import SECOND, disks  # noqa: F401
from test_libvirt import hosts  # noqa: F401
from test_libvirt_direct import check_records, web1  # noqa: F401
from test_libvirt_faults import memory_filler, migrate_with, with_arguments
from virthost import domain_xml, with_direct_disks
from vmcommands import run

pytestmark = pytest.mark.qemu
RUN = "urn:csvfs:run"
PCI_EJECT = 0xae08  # the port by which a guest confirms that a slot is free


def start(host, web1):  # noqa: F811
    host.virsh("define", web1.xml)
    host.virsh("start", "web1")
    web1.goes_on()
    wait_until("the id of the run", lambda: host.run_id("web1"))


def kill_mount(node):
    kill_program(node, "csvfs")
    csvfs.wait_online(node)


def kill_helpers(node):
    pids = list(map(int, helpers(node)))
    node.run(["kill", "-KILL", *pids])
    wait_gone(node, pids)


def cannot_migrate(source, to):
    done = source.migrate("web1", to, check=False)
    assert done.returncode and to.state("web1") is None and source.state("web1")
    return done.stderr


def must_boot(host, web1):  # noqa: F811
    host.virsh("managedsave", "web1")
    assert "--force-boot" in host.virsh("start", "web1", check=False).stderr
    host.virsh("start", "web1", "--force-boot")
    web1.goes_on()


# Safety rules: D5
@pytest.mark.parametrize("before", ["running", "paused", "without its process", "without an id"])
def test_a_guest_whose_mount_has_died_goes_on_nowhere(hosts, web1, before):  # noqa: F811
    n1, n2 = hosts
    start(n1, web1)
    if before == "paused":
        n1.virsh("suspend", "web1")
    elif before == "without its process":
        kill_helpers(n1.node)
    elif before == "without an id":
        n1.virsh("metadata", "web1", "--live", "--uri", RUN, "--remove")
    kill_mount(n1.node)
    assert "has lost its disks" in cannot_migrate(n1, n2)
    n1.virsh("resume", "web1", check=False)
    if before != "without its process":
        wait_until("the report", lambda: "start it again" in run(n1.node, 0, "vm", "show", "web1").stderr)
    must_boot(n1, web1)


def test_a_paused_guest_does_not_claim_what_another_has_written(hosts, web1):  # noqa: F811
    """Its disk was flushed before the mount died, so no flush fails."""
    n1, n2 = hosts
    start(n1, web1)
    n1.virsh("suspend", "web1")
    kill_mount(n1.node)
    n2.node.run(["dd", "if=/dev/urandom", f"of={web1.disk}", "seek=2000", "count=1", "conv=notrunc"])
    must_boot(n1, web1)


def test_saved_memory_runs_again(hosts, web1):  # noqa: F811
    """Also if the guest has not run between two saves, or has come from another node."""
    def save_and_start(host, *options):
        wait_until("a new id of the run", lambda: host.run_id("web1") not in seen)
        seen.add(host.run_id("web1"))
        host.virsh("managedsave", "web1", *options)
        host.virsh("start", "web1")

    n1, n2 = hosts
    seen = {None}
    start(n1, web1)
    save_and_start(n1, "--paused")
    save_and_start(n1, "--running")
    web1.goes_on()
    seen.add(wait_until("a new id of the run", lambda: {n1.run_id("web1")} - seen).pop())
    n1.migrate("web1", n2, "--persistent", "--undefinesource")
    save_and_start(n2)
    web1.goes_on()
    check_records(web1)


def test_a_failed_restore_can_be_repeated(hosts, web1, place):  # noqa: F811
    """QEMU has the lease of a direct disk from its start, although its guest never runs."""
    host, memory = hosts[0], f"{place}/memory"
    start(host, web1)
    host.virsh("save", "web1", memory)
    host.node.run(["dd", f"if={memory}", f"of={memory}.cut", "bs=200000", "count=1"])
    assert host.virsh("restore", f"{memory}.cut", check=False).returncode
    host.virsh("restore", memory)
    web1.goes_on()
    check_records(web1)
    host.virsh("destroy", "web1")
    assert "has been changed" in host.virsh("restore", memory, check=False).stderr


@pytest.mark.parametrize("side", ["source", "destination"])
def test_corosync_ends_during_the_copy(file_cluster, hosts, web1, tmp_path, side):  # noqa: F811
    """The destination's mount is idle. The guest stays paused until that mount notices its fence, or gives up."""
    n1, n2 = hosts
    victim = n1 if side == "source" else n2
    web1.xml.write_text(with_arguments(web1.text, *memory_filler(hosts, tmp_path)))
    start(n1, web1)
    log = victim.node.dir / "csvfs.log"
    before = log.stat().st_size
    try:
        assert migrate_with(n1, n2, lambda: kill_program(victim.node, "corosync")).returncode
        assert n2.state("web1") is None
        if victim is n2:
            web1.goes_on()
            check_records(web1)
        wait_until("the end of the mount", lambda: b"is out on this node" in log.read_bytes()[before:])
        assert b"csvlockd did not come back" not in log.read_bytes()[before:]
    finally:
        n1.virsh("destroy", "web1", check=False)
        victim.end()
        victim.node.kill()
        file_cluster.heal()
        victim.begin()
        victim.wait()


def test_the_mount_dies_during_the_copy(hosts, web1, tmp_path):  # noqa: F811
    n1, n2 = hosts
    web1.xml.write_text(with_arguments(web1.text, *memory_filler(hosts, tmp_path)))
    start(n1, web1)
    assert migrate_with(n1, n2, lambda: kill_mount(n1.node)).returncode
    assert n2.state("web1") is None


@pytest.mark.parametrize("during_the_copy", [False, True])
def test_one_of_two_volumes_dies(hosts, disks, web1, tmp_path, during_the_copy):  # noqa: F811
    def kill():
        kill_pids(n1.node, pids_at(n1.node, SECOND))

    n1, n2 = hosts
    data = make_disk(n1.node, f"{SECOND}/data", "raw", 8 << 20)
    n1.node.run(["sync", data])
    text = with_direct_disks(domain_xml("web1", [], web1.log), "web1", vda=web1.disk, vdb=data)
    web1.xml.write_text(with_arguments(text, *memory_filler(hosts, tmp_path)))
    start(n1, web1)
    if during_the_copy:
        assert migrate_with(n1, n2, kill).returncode and n2.state("web1") is None
    else:
        kill()
        cannot_migrate(n1, n2)
    wait_until("the volume to be mounted again", lambda: not n1.node.run(["ls", data], check=False).returncode, 60)
    cannot_migrate(n1, n2)


def test_a_fenced_guest_goes_on_nowhere(hosts, web1):  # noqa: F811
    n1, n2 = hosts
    start(n1, web1)
    adm(n2.node, "node", "fence", "n1", "--yes")
    wait_until("n1 to notice", lambda: csvfs.volume_state(n1.node) == "fenced", 60)
    other = web1.xml.with_name("other.xml")
    other.write_text(with_direct_disks(domain_xml("other", [], web1.log), "other", vda=f"{web1.disk}.other"))
    refusal = n1.virsh("create", other, check=False).stderr
    adm(n1.node, "node", "rejoin")
    assert "csvadm status" in refusal
    assert "has lost its disks" in cannot_migrate(n1, n2)
    must_boot(n1, web1)


def test_a_stopped_domain_migrates_offline(hosts, web1):  # noqa: F811
    """No node has its disks either. Its definition is a copy of its live XML, with the id of a run."""
    n1, n2 = hosts
    start(n1, web1)
    web1.xml.write_text(n1.virsh("dumpxml", "web1").stdout)
    n1.virsh("destroy", "web1")
    n1.virsh("define", web1.xml)
    n1.virsh("migrate", "--offline", "--persistent", "web1", f"qemu+tcp://{n2.address}/system")
    n2.virsh("start", "web1")
    web1.goes_on()


@pytest.mark.parametrize("then", ["save", "lose"])
def test_an_unplugged_disk_does_not_count(hosts, web1, place, tmp_path, then):  # noqa: F811
    """Its process has ended after a flush. That neither forbids a restore, nor excuses the disk that stays."""
    n1, n2 = hosts
    data = make_disk(n1.node, f"{place}/data", "raw", 8 << 20)
    web1.xml.write_text(with_direct_disks(domain_xml("web1", [], web1.log), "web1", vda=web1.disk, vdb=data))
    start(n1, web1)
    xml = ElementTree.fromstring(n1.virsh("dumpxml", "web1").stdout)
    slot = int(xml.findall("devices/disk/address")[1].get("slot"), 16)
    n1.virsh("qemu-monitor-command", "--hmp", "web1", f"o /w {PCI_EJECT} {1 << slot}")  # The guest has no ACPI driver.
    wait_until("the disk to go", lambda: "vdb" not in n1.virsh("domblklist", "web1").stdout)
    (tmp_path / "lease.xml").write_bytes(ElementTree.tostring(xml.findall("devices/lease")[1]))
    n1.virsh("detach-device", "web1", tmp_path / "lease.xml", "--live")
    wait_until("its process to end", lambda: len(helpers(n1.node)) == 1)
    web1.goes_on()
    if then == "lose":
        kill_helpers(n1.node)
        must_boot(n1, web1)
        return
    assert "data.raw" in cannot_migrate(n1, n2)  # QEMU has that file open until it ends.
    web1.goes_on()
    n1.virsh("managedsave", "web1")
    n1.virsh("start", "web1")
    n1.migrate("web1", n2)
    web1.goes_on()
    check_records(web1)
    n2.node.run(["dd", "if=/dev/zero", f"of={data}", "count=1", "conv=notrunc"])
