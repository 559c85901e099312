# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt domain whose only disk is a direct one."""
import concurrent.futures
import contextlib
import re
import socket

import pytest

from commands import adm
from containers import container, make_disk
from hugepages import _huge_pages  # noqa: F401
from harness.wait import wait_until
from plainvm import lost_records, make_disks
from test_direct_disks import helpers
from test_keeper import restart
from test_libvirt import Web1, handoffs, hosts  # noqa: F401
from test_libvirt_faults import memory_filler, migrate_with, with_arguments
from test_vm_copies import same
from virthost import domain_xml, with_direct_disks
from vm import linux, paths
from vmcommands import BUSY, VMS, csvadm, health, refused, run

pytestmark = pytest.mark.qemu
SLOTS = ("<maxMemory slots='16' unit='GiB'>4</maxMemory>"
         "<cpu><numa><cell id='0' cpus='0' memory='32' unit='MiB'/></numa></cpu>")
DIMM = "<memory model='dimm'><target><size unit='MiB'>2</size><node>0</node></target></memory>"
PRIVATE_DIMM = DIMM.replace("'dimm'", "'dimm' access='private'")
PMEM = ("<memory model='virtio-pmem' access='shared'><source><path>/run/pmem</path></source>"
        "<target><size unit='MiB'>2</size></target></memory>")


@pytest.fixture
def web1(hosts, place, tmp_path):  # noqa: F811
    """Not defined yet."""
    vm = Web1(hosts, tmp_path)
    (vm.disk, _), = make_disks(hosts[0].node, place, tmp_path, 1)
    vm.text = with_direct_disks(domain_xml("web1", [], vm.log), "web1", vda=vm.disk)
    vm.xml.write_text(vm.text)
    yield vm
    for host in hosts:
        for name in host.virsh("list", "--all", "--name").stdout.split():
            host.virsh("destroy", name, check=False)
            host.virsh("undefine", "--managed-save", name, check=False)
        wait_until("the disks' processes to end", lambda host=host: not helpers(host.node))


def check_records(web1):
    """The guest has had no error, and has skipped or repeated no record. It may still be writing."""
    numbers = web1.numbers()
    assert "\nE" not in web1.log.read_text() and numbers == list(range(len(numbers)))


def test_it_migrates_and_runs_once(hosts, web1, tmp_path):  # noqa: F811
    n1, n2 = hosts
    n1.virsh("create", web1.xml)
    web1.goes_on()
    assert "runs on node n1" in n2.virsh("create", web1.xml, check=False).stderr
    assert n1.migrate("web1", n2, "--listen-address", "192.0.2.1", check=False).returncode
    restart(n1.node)
    web1.goes_on()
    n1.migrate("web1", n2)
    web1.goes_on()
    n2.virsh("suspend", "web1")
    n2.migrate("web1", n1)
    n1.virsh("resume", "web1")
    web1.goes_on()
    assert [each["outcome"] for each in handoffs(n1)][-3:] == ["kept", "moved", "moved"]
    assert adm(n2.node, "vhd", "info", web1.disk)["lease"]["node"] == "n1"
    n1.virsh("destroy", "web1")
    assert not helpers(n1.node)
    check_records(web1)
    assert lost_records(n2.node, [(web1.disk, "raw")], web1.numbers(), tmp_path) == []


def test_a_guest_with_huge_pages_migrates(hosts, web1, tmp_path, huge_pages):  # noqa: F811
    n1, n2 = hosts
    huge_pages(40)
    web1.xml.write_text(web1.text.replace("<access ", "<hugepages><page size='2048'/></hugepages><access "))
    n1.virsh("create", web1.xml)
    web1.goes_on()
    maps = n1.node.run(["cat", *(f"/proc/{pid}/smaps" for pid in n1.node.named("csvfs"))]).stdout
    assert re.search(r"KernelPageSize: +2048 kB", maps)
    restart(n1.node)
    n1.migrate("web1", n2)
    web1.goes_on()
    n2.virsh("destroy", "web1")
    check_records(web1)
    assert lost_records(n1.node, [(web1.disk, "raw")], web1.numbers(), tmp_path) == []


def test_the_guest_stays_if_the_destination_loses_its_disk(hosts, web1, tmp_path):  # noqa: F811
    def kill():
        assert "migration has ended" in refused(n1.node, BUSY, "vhd", "resize", web1.disk, "--size", "64M")
        n2.node.run(["kill", "-KILL", *helpers(n2.node)])
        wait_until("the destination to end", lambda: n2.state("web1") is None, 30)

    n1, n2 = hosts
    web1.xml.write_text(with_arguments(web1.text, *memory_filler(hosts, tmp_path)))
    n1.virsh("create", web1.xml)
    web1.goes_on()
    assert migrate_with(n1, n2, kill).returncode and n1.state("web1") == "running"
    assert "has lost its process" in n2.node.path("/run/csvfs/vm/web1.err").read_text()
    web1.goes_on()
    n1.virsh("suspend", "web1")
    assert migrate_with(n1, n2, kill).returncode
    n1.virsh("resume", "web1")
    web1.goes_on()
    # A guest that has arrived is never ended, and its next migration gives it a new process.
    n1.migrate("web1", n2, "--suspend")
    n2.node.run(["kill", "-KILL", *helpers(n2.node)])
    wait_until("the report", lambda: "disk0.raw' has lost its process" in run(n2.node, 0, "vm", "show", "web1").stderr)
    n2.virsh("resume", "web1")
    n2.migrate("web1", n1)
    web1.goes_on()
    check_records(web1)


def test_a_suspended_guest_moves_although_its_disk_closes_late(hosts, web1):  # noqa: F811
    """The disk's process still has the image open when libvirt has ended the source's QEMU."""
    n1, n2 = hosts
    n1.virsh("create", web1.xml)
    web1.goes_on()
    n1.virsh("suspend", "web1")
    late, known = helpers(n1.node), [each["id"] for each in handoffs(n1)]
    n1.node.run(["kill", "-STOP", *late])
    with concurrent.futures.ThreadPoolExecutor() as pool:
        job = pool.submit(n1.migrate, "web1", n2)
        try:
            wait_until("the outcome", lambda: any(each["outcome"] for each in handoffs(n1) if each["id"] not in known))
        finally:
            n1.node.run(["kill", "-CONT", *late], check=False)
        job.result()
    n2.virsh("resume", "web1")
    web1.goes_on()


def says(web1, text):
    wait_until(f"the guest to say {text}", lambda: text in web1.log.read_text(), linux.BOOT_DEADLINE_S)


def does_more_rounds(web1):
    rounds = web1.log.read_text().count("\nR ")
    wait_until("more rounds", lambda: web1.log.read_text().count("\nR ") > rounds + 2, linux.BOOT_DEADLINE_S)
    assert "\nE " not in web1.log.read_text()


def linux_xml(hosts, web1, place, kinds, words=""):  # noqa: F811
    """A guest that exercises one direct disk of each kind. Returns the XML and the disks."""
    disks = [make_disk(hosts[0].node, f"{place}/linux", kind, 64 << 20) for kind in kinds]
    text = with_direct_disks(domain_xml("web1", [], web1.log), "web1", **dict(zip(("vda", "vdb"), disks)))
    text = text.replace("'MiB'>32<", "'MiB'>256<")
    # QEMU maps vmlinux. On the volume it would read 14,000 pages one by one, which a busy machine does too slowly.
    for host in hosts:
        host.node.run(["cp", paths.KERNEL, paths.INITRD, "/run"])
    text = text.replace("</os>", f"<kernel>/run/{paths.KERNEL.name}</kernel><initrd>/run/{paths.INITRD.name}</initrd>"
                                 f"<cmdline>{linux.append_line()} csv.exercise=1 {words}</cmdline></os>")
    return re.sub("<serial .*", "<serial type='unix'><source mode='bind' path='/run/web1.serial'/>"
                                f"<log file='{web1.log}' append='on'/></serial>", text), disks


@contextlib.contextmanager
def greeted(node, web1):
    says(web1, "HELLO")
    with socket.socket(socket.AF_UNIX) as serial:
        serial.connect(str(node.path("/run/web1.serial")))
        serial.sendall(b"FROM 0\n")
        yield


@pytest.mark.parametrize("zone", ["online_movable", "online_kernel"])
def test_linux_outlives_its_use_of_a_private_dimm(hosts, web1, place, tmp_path, zone):  # noqa: F811
    """Movable memory gets the buffers of programs. The kernel's memory also gets the rings."""
    n1, n2 = hosts
    text, _ = linux_xml(hosts, web1, place, ["raw"], f"memhp_default_state={zone}")
    web1.xml.write_text(text.replace("</features>", "</features>" + SLOTS.replace("'32'", "'256'")))
    (tmp_path / "dimm.xml").write_text(PRIVATE_DIMM.replace(">2<", ">128<"))
    n1.virsh("define", web1.xml)
    n1.virsh("start", "web1", "--paused")
    n1.virsh("attach-device", "web1", tmp_path / "dimm.xml", "--live")
    n1.virsh("resume", "web1")
    with greeted(n1.node, web1) if zone == "online_movable" else contextlib.nullcontext():
        wait_until("the pause", lambda: n1.state("web1") == "paused", linux.BOOT_DEADLINE_S)
    assert "memory that csvfs cannot share" in run(n1.node, 0, "vm", "show", "web1").stderr
    if zone == "online_movable":
        n1.virsh("resume", "web1")
        wait_until("the next pause", lambda: n1.state("web1") == "paused")
        n1.virsh("managedsave", "web1")
        n1.virsh("start", "web1")
        n1.virsh("resume", "web1")
    else:
        n1.migrate("web1", n2)
        n2.virsh("resume", "web1")
        with greeted(n2.node, web1):
            says(web1, "READY")
    does_more_rounds(web1)


def test_linux_sees_its_disks_grow(hosts, web1, place):  # noqa: F811
    n1, n2 = (host.node for host in hosts)
    text, disks = linux_xml(hosts, web1, place, ["raw", "vhdx"])
    web1.xml.write_text(text.replace("<vcpu>1<", "<vcpu current='1'>2<"))
    hosts[0].virsh("create", web1.xml)
    with greeted(n1, web1):
        says(web1, "READY")
    assert "for a direct disk" in refused(n2, BUSY, "vhd", "resize", disks[0], "--size", "96M")
    for number, size in enumerate((96 << 20, 128 << 20)):
        assert adm(n1, "vhd", "resize", container(disks[number]), "--size", str(size))["virtual_size"] == size
        says(web1, f"SIZE {number} {size}")
    does_more_rounds(web1)
    hosts[0].virsh("suspend", "web1")
    adm(n1, "vhd", "resize", disks[0], "--size", "112M")
    hosts[0].migrate("web1", hosts[1])
    hosts[1].virsh("resume", "web1")
    says(web1, f"SIZE 0 {112 << 20}")


def test_mistakes_backups_and_saved_memory(hosts, web1, place, tmp_path):  # noqa: F811
    host, node = hosts[0], hosts[0].node
    csvadm(node, "vhd", "create", f"{place}/a.vhdx", "--size", "8M", "--type", "dynamic")
    for old, new, text in ((">csvfs</lockspace>", ">other</lockspace>", "no <lease> names"),
                           ("/run/csvfs/direct", "/run", "a short name in /run/csvfs/direct"),
                           ("disk0.raw", "none.raw", "does not exist"),
                           (str(web1.disk), "/etc/passwd", "cannot be a direct disk"),
                           ("<source type='memfd'/>", "", "is not in a memfd"),
                           ("</devices>", f"{PRIVATE_DIMM}</devices>{SLOTS}", "Give each <memory> device"),
                           ("disk0.raw", "a.vhdx", "Append @raw")):
        web1.xml.write_text(web1.text.replace(old, new))
        assert text in host.virsh("create", web1.xml, check=False).stderr
    web1.xml.write_text(web1.text.replace("</devices>", f"</devices>{SLOTS}"))
    host.virsh("define", web1.xml)
    host.virsh("start", "web1")
    web1.goes_on()
    done = csvadm(node, "vm", "backup", "web1", tmp_path / "backup")
    same(node, f"{place}/disk0.{done['checkpoint']}.raw", done["disks"][0]["file"])
    copy = node.path(csvadm(node, "vm", "restore", tmp_path / "backup", "--name", "web2")["definition"])
    copy.write_text(copy.read_text().replace(str(web1.log), str(tmp_path / "web2.log")))
    host.virsh("create", f"{VMS}/web2/web2.xml")
    assert adm(node, "vhd", "info", f"{VMS}/web2/web2-disk0.raw")["lease"]["vm"] == "web2"
    # libvirt asks nobody before it plugs memory in, or saves it.
    (tmp_path / "dimm.xml").write_text(PRIVATE_DIMM)
    host.virsh("attach-device", "web1", tmp_path / "dimm.xml", "--live")
    wait_until("the warning", lambda: "is private" in node.path("/run/csvfs/vm/web1.err").read_text())
    host.virsh("managedsave", "web1")
    host.virsh("start", "web1")
    web1.goes_on()
    assert "access='private'" not in host.virsh("dumpxml", "web1").stdout
    # libvirt 9.0 itself fails this migration at its end.
    for each in hosts:
        each.node.run(["sh", "-c", "truncate -s 2M /run/pmem && chmod 666 /run/pmem"])
    (tmp_path / "pmem.xml").write_text(PMEM)
    host.virsh("attach-device", "web1", tmp_path / "pmem.xml", "--live")
    done = host.migrate("web1", hosts[1], check=False)
    assert not done.returncode or "virtio-pmem memory device info is not handled" in done.stderr
    web1.goes_on()
    assert "\nE" not in web1.log.read_text()


# Safety rules: D4
def test_it_takes_many_dimms_and_pauses_on_a_full_volume(hosts, web1, place, tmp_path):  # noqa: F811
    host, node = hosts[0], hosts[0].node
    web1.xml.write_text(web1.text.replace("</features>", f"</features>{SLOTS}"))
    (tmp_path / "dimm.xml").write_text(DIMM)
    host.virsh("define", web1.xml)
    host.virsh("start", "web1")
    web1.goes_on()
    for _ in range(10):
        host.virsh("attach-device", "web1", tmp_path / "dimm.xml", "--live")
    host.virsh("managedsave", "web1")
    host.virsh("start", "web1")
    web1.goes_on()
    host.virsh("suspend", "web1")
    csvadm(node, "vm", "checkpoint", "create", "web1", "shares-all-blocks")
    try:
        node.run(["sh", "-c", f"cd {place}; for size in 1G 64M 4M 256K 4K; do"
                              " while fallocate -o $(stat -c %s filler || echo 0) -l $size filler; do :; done; done"])
        host.virsh("resume", "web1")
        wait_until("the pause", lambda: host.state("web1") == "paused")
        assert health(node)[:2] == ("io-error", "waiting")
    finally:
        node.run(["rm", f"{place}/filler"])
    wait_until("the space", lambda: not node.run(["fallocate", "-l", "64M", f"{place}/room"], check=False).returncode)
    host.virsh("resume", "web1")
    web1.goes_on()
    check_records(web1)


def test_an_image_is_one_disk_of_its_domain(hosts, web1):  # noqa: F811
    """QEMU takes no lock for a direct disk, so it cannot refuse the second use itself."""
    host, plain = hosts[0], f"<disk type='file'><source file='{web1.disk}'/><target dev='vdb'/></disk>"
    for text in (with_direct_disks(domain_xml("web1", [], web1.log), "web1", vda=web1.disk, vdb=web1.disk),
                 web1.text.replace("</devices>", f"{plain}</devices>")):
        web1.xml.write_text(text)
        assert "already a direct disk" in host.virsh("create", web1.xml, check=False).stderr
        assert not helpers(host.node)
    web1.xml.write_text(web1.text)
    host.virsh("create", web1.xml)
    assert "already a direct disk" in host.virsh("attach-disk", "web1", web1.disk, "vdb", check=False).stderr
    web1.goes_on()
    host.migrate("web1", hosts[1])
    web1.goes_on()


def test_a_socket_belongs_to_one_domain(hosts, web1, place, tmp_path):  # noqa: F811
    host, other = hosts[0], tmp_path / "web2.xml"
    disk = make_disk(host.node, f"{place}/other", "raw", 8 << 20)
    other.write_text(with_direct_disks(domain_xml("web2", [], tmp_path / "web2.log"), "web1", vda=disk))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        errors = [done.stderr for done in pool.map(lambda xml: host.virsh("create", xml, check=False),
                                                   (web1.xml, other))]
    winner, loser = ("web2", web1.xml) if errors[0] else ("web1", other)
    assert sum(map(bool, errors)) == 1 and f"belongs to the domain '{winner}'" in "".join(errors)
    assert f"belongs to the domain '{winner}'" in host.virsh("create", loser, check=False).stderr
    assert host.state(winner) == "running" and len(helpers(host.node)) == 1
    host.virsh("destroy", winner)
    host.virsh("create", loser)
