# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM from Hyper-V starts and migrates after one command, with the hardware and identity that it had."""
import uuid
from pathlib import Path
from xml.etree import ElementTree

import pytest

import hypervisor
from harness.kernel_line import KERNEL_LINE
from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from vm import bootsector, paths, qmp, uefi
from vm.seriallog import SerialLog
from vmcommands import BUSY, INVALID, MISSING, VMS, create, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
DAMAGED = 8
IMPORT = "vm", "import", "--accel", "tcg"


@pytest.fixture
def export(nodes, place, tmp_path):  # noqa: F811
    """Makes the folder of a VM whose first disk is the child of a disk that only root can read."""
    def make(generation=1, more=None, **options):
        n1, disks = nodes[0], f"{place}/web 1/Virtual Hard Disks"
        paths.build_all()
        (tmp_path / "guest.raw").write_bytes(bytes(bootsector.DISK_SIZE))
        bootsector.install(tmp_path / "guest.raw")
        n1.run(["install", "-d", "-m", "700", disks])
        csvadm(n1, "vhd", "convert", tmp_path / "guest.raw", f"{disks}/os.vhdx", "--type", "dynamic")
        csvadm(n1, "vhd", "create", f"{disks}/os_1.avhdx", "--parent", f"{disks}/os.vhdx")
        csvadm(n1, "vhd", "create", f"{disks}/4kn.vhdx", "--size", "4M", "--logical-sector-size", "4096")
        csvadm(n1, "vhd", "create", f"{disks}/data.vhd", "--size", "4M")
        keys = hypervisor.machine("web 1", generation,
                                  [f"D:\\{name}" for name in ("os_1.avhdx", "4kn.vhdx", "data.vhd")],
                                  **options)
        hypervisor.export(n1.path(f"{place}/web 1"), keys | (more or {}))
        return f"{place}/web 1"
    return make


def ask(node, name, command, **arguments):
    with qmp.Client(node.path(f"/run/csvfs/vm/{name}.qmp")) as monitor:
        return monitor.execute(command, **arguments)


def migrate(source, to, name):
    csvadm(source, "migrate", name, "--to", to.name, "--uri", f"tcp:{to.address('mig')}")


def test_generation_1_boots_and_migrates(nodes, export):  # noqa: F811
    n1, n2, _ = nodes
    folder = export(switches=["External", "Lab"])
    plan = csvadm(n1, *IMPORT, folder, "--switch", "external=vmbr0", "--dry-run")
    assert not plan["imported"] and not n1.path(VMS).exists()
    made = csvadm(n1, *IMPORT, folder, "--switch", "external=vmbr0")
    assert made == plan | {"imported": True}
    assert [disk["bus"] for disk in made["disks"]] == ["sata", "virtio", "sata"]
    assert made["nics"] == [{"bridge": "vmbr0", "mac": "00:15:5d:0a:0b:00"},
                            {"bridge": None, "mac": "00:15:5d:0a:0b:01"}]
    card, disk = (note["not_carried_over"] for note in made["notes"])
    assert "switch Lab" in card and "4kn.vhdx" in disk
    assert "already defined" in refused(n2, BUSY, *IMPORT, folder)
    assert "is a disk of the VM web-1" in refused(n2, BUSY, *IMPORT, folder, "--name", "other")

    with SerialLog(Path(n1.path("/var/log/csvfs/vm/web-1.log"))) as log:
        csvadm(n1, "vm", "start", "web-1")
        log.wait_records(10, 60)
    generation = ask(n1, "web-1", "query-vm-generation-id")
    migrate(n1, n2, "web-1")
    assert ask(n2, "web-1", "query-vm-generation-id") == generation
    assert ask(n2, "web-1", "query-uuid")["UUID"] == str(uuid.uuid5(uuid.NAMESPACE_OID, "web 1"))
    assert ask(n2, "web-1", "qom-get", path="sata-disk0", property="physical_block_size") == 4096
    assert ask(n2, "web-1", "qom-get", path="agent-port", property="name") == "org.qemu.guest_agent.0"
    assert ask(n2, "web-1", "qom-get", path="e1000e-net0", property="mac") == "00:15:5d:0a:0b:00"


def test_linux_without_virtio_finds_its_disk_and_card(nodes, place):  # noqa: F811
    n1, n2, _ = nodes
    csvadm(n1, "vhd", "create", f"{place}/linux.vhdx", "--size", "8M", "--type", "dynamic")
    hypervisor.export(n1.path(place), hypervisor.machine("linux", switches=["External"], memory=256))
    made = csvadm(n1, *IMPORT, place, "--bridge", "vmbr0")
    n1.run(["cp", paths.KERNEL, paths.BUILD / "no-virtio" / "initramfs.cpio", place])
    boot = f"kernel = {place}/{paths.KERNEL.name}\\ninitrd = {place}/initramfs.cpio\\nappend = {KERNEL_LINE}"
    n1.run(["sed", "-i", f"/^\\[vm]/a {boot}", f"{VMS}/linux/linux.ini"])
    with SerialLog(Path(n1.path("/var/log/csvfs/vm/linux.log"))) as log:
        csvadm(n1, "vm", "start", "linux")
        log.wait_line("WROTE 2", 120)
        assert f"HARDWARE {made['uuid']} 00:15:5d:0a:0b:00 4096" in [text.strip() for _, text in log.lines]
    with SerialLog(Path(n2.path("/var/log/csvfs/vm/linux.log"))) as log:
        migrate(n1, n2, "linux")
        log.wait_until(lambda seen: sum(text.startswith("WROTE") for _, text in seen.lines) > 2, 60, "writes")


def test_generation_2_has_secure_boot_and_a_tpm(nodes, export):  # noqa: F811
    n1, n2, _ = nodes
    folder = export(2, {f"{hypervisor.BIOS}/secure_boot_enabled": True, "security/settings/tpm_enabled": True},
                    memory=256)
    assert "BitLocker" in str(csvadm(n1, *IMPORT, folder, "--name", "web1")["notes"])
    assert n1.path(f"{VMS}/web1/web1.nvram").read_bytes() == uefi.VARS.with_suffix(".ms.fd").read_bytes()
    csvadm(n1, "vm", "start", "web1")
    migrate(n1, n2, "web1")
    assert ask(n2, "web1", "query-tpm") and ask(n2, "web1", "qom-get", path="/machine/system.flash0", property="secure")
    csvadm(n2, "vm", "stop", "web1", "--force")
    csvadm(n2, "vm", "delete", "web1", "--yes")
    assert not n1.path(f"{VMS}/web1").exists()


def test_libvirt_starts_the_domain_at_once(nodes, hosts, export):  # noqa: F811
    one, two = hosts
    folder = export(switches=["External"])
    made = csvadm(one.node, *IMPORT, folder, "--libvirt", "--bridge", "vmbr0")
    try:
        assert "already has a domain" in refused(one.node, BUSY, *IMPORT, folder, "--libvirt", "--name", "other")
        for manager in [], ["--libvirt"]:
            assert "libvirt domain web-1" in refused(two.node, BUSY, *IMPORT, folder, "--name", "other", *manager)
        one.virsh("start", "web-1")
        one.migrate("web-1", two)
        xml = ElementTree.fromstring(two.virsh("dumpxml", "web-1").stdout)
        assert xml.findtext("uuid") == made["uuid"] and xml.find("devices/memballoon").get("model") == "virtio"
        assert xml.find("devices/channel/target").get("name") == "org.qemu.guest_agent.0"
        ports = {int(port.get("index")) for port in xml.iterfind("devices/controller[@model='pcie-root-port']")}
        assert len(ports - {int(at.get("bus"), 16) for at in xml.iterfind("devices/*/address[@type='pci']")}) >= 6
    finally:
        for host in hosts:
            host.virsh("destroy", "web-1", check=False)
            host.virsh("undefine", "web-1", check=False)


def test_a_domain_with_direct_disks_runs_at_once(nodes, hosts, export):  # noqa: F811
    host = hosts[0]
    made = csvadm(host.node, *IMPORT, export(), "--libvirt", "--direct")
    try:
        assert {disk["bus"] for disk in made["disks"]} == {"virtio"}
        top = host.node.path(made["disks"][0]["disk"])
        size = top.stat().st_size
        host.virsh("start", "web-1")
        wait_until("the guest's writes", lambda: top.stat().st_size > size)
        assert host.virsh("dumpxml", "web-1").stdout.count("<disk type='vhostuser'") == 3
    finally:
        host.virsh("destroy", "web-1", check=False)
        host.virsh("undefine", "web-1", check=False)


def test_a_failed_import_changes_nothing(nodes, export):  # noqa: F811
    n1, folder = nodes[0], export()
    disks = f"{folder}/Virtual Hard Disks"
    assert "no bridge named br9" in refused(n1, MISSING, *IMPORT, export_with_card(n1, folder), "--bridge", "br9")
    n1.run(["sh", "-ec", 'cd "$0"; mv os_1.avhdx os.vhdx /run; mv /run/os_1.avhdx .', disks])
    assert "cannot find the parent" in refused(n1, MISSING, *IMPORT, folder)
    n1.run(["rm", f"{disks}/os_1.avhdx"])
    assert "cannot find the disk D:\\os_1.avhdx" in refused(n1, MISSING, *IMPORT, folder)
    n1.run(["truncate", "-s", "17K", f"{folder}/Virtual Machines/{hypervisor.VM_ID}.vmcx"])
    assert "is damaged" in refused(n1, INVALID, *IMPORT, folder)
    assert not n1.path(VMS).exists()


def test_an_upload_gets_only_files_that_its_user_may_use(nodes, hosts, place):  # noqa: F811
    n1, upload = nodes[0], f"{place}/upload"

    def shell(script):
        n1.run(["sh", "-ec", f"cd {place}; {script}"])

    def configure(folder, drive):
        hypervisor.export(n1.path(folder), hypervisor.machine("web", drives=[f"D:\\{drive}"]))
        shell("chown -hR nobody: upload")

    shell("mkdir upload root; cd root; truncate -s 1M a.iso a.raw; chmod 600 a.*; ln -s ../root/a.raw ../upload/l.vhd")
    csvadm(n1, "vhd", "create", f"{place}/root/base.vhd", "--size", "1M", "--type", "dynamic")
    csvadm(n1, "vhd", "create", f"{upload}/child.avhd", "--parent", f"{place}/root/base.vhd")
    shell("chmod 600 root/base.vhd; ln -s child.avhd@raw upload/view.iso")
    for drive, file, manager in (("root\\a.raw", "a.raw", []), ("l.vhd", "a.raw", ["--libvirt"]),
                                 ("root\\a.iso", "a.iso", []), ("child.avhd", "base.vhd", ["--libvirt"])):
        configure(upload, drive)
        assert f"root/{file}: permission denied: user nobody" in refused(n1, INVALID, *IMPORT, upload, *manager)
    configure(upload, "view.iso")
    assert "is the view of" in refused(n1, INVALID, *IMPORT, upload)
    configure(f"{place}/root", "a.raw")
    shell("ln -s ../root upload/vm")
    assert "permission denied: user nobody" in refused(n1, INVALID, *IMPORT, f"{upload}/vm")
    assert not n1.path(VMS).exists()
    configure(upload, "child.avhd")
    shell("chmod 644 root/base.vhd")
    assert "libvirt would not notice" in run(n1, 0, *IMPORT, upload, "--libvirt", "--dry-run").stderr


def test_half_a_disk_or_an_archive_is_refused(nodes, place, tmp_path):  # noqa: F811
    n1 = nodes[0]
    (tmp_path / "a.raw").write_bytes(b"a" * (4 << 20))
    hypervisor.export(n1.path(place), hypervisor.machine("web", drives=["D:\\child.avhdx"]))
    csvadm(n1, "vhd", "convert", tmp_path / "a.raw", f"{place}/a.vhdx", "--type", "dynamic", "--block-size", "1M")
    csvadm(n1, "vhd", "create", f"{place}/child.avhdx", "--parent", f"{place}/a.vhdx")
    n1.run(["sh", "-ec", f"""cd {tmp_path}; cp {place}/*vhdx .; rm {place}/child.avhdx {place}/a.vhdx
            for kind in qcow2 vmdk vdi; do qemu-img convert -O $kind a.raw a.$kind; done
            qemu-img convert -O vmdk -o subformat=monolithicFlat a.raw b.vmdk; cp a.vdi whole.vdi
            truncate -s -2M a.vhdx a.qcow2 a.vmdk a.vdi b-flat.vmdk; cp a.vhdx child.avhdx {place}
            echo 'config.version = "8"' >web.vmx; cp web.vmx renamed
            tar -cf web.ova web.vmx; cp web.ova web.img; gzip -k web.img; cp web.ova {place}"""])
    assert "copy it again" in refused(n1, DAMAGED, *IMPORT, place)
    words = "vm", "create", "web", "--accel", "tcg"
    assert "copy it again" in refused(n1, DAMAGED, *words, "--disk", f"{place}/a.vhdx")
    for name in ("a.qcow2", "a.vmdk", "b.vmdk", "a.vdi"):
        assert "copy it again" in refused(n1, DAMAGED, *words, "--import", tmp_path / name)
    assert "not a disk" in refused(n1, INVALID, *words, "--disk", f"{place}/web.ova")
    for name in ("web.ova", "web.vmx", "renamed", "web.img", "web.img.gz"):
        assert "not a disk" in refused(n1, INVALID, *words, "--import", tmp_path / name)
    assert not n1.path(VMS).exists()
    csvadm(n1, *words, "--import", tmp_path / "whole.vdi")


def export_with_card(node, folder):
    hypervisor.export(node.path(folder), hypervisor.machine("web 1", drives=["D:\\os_1.avhdx"], switches=["External"]))
    return folder


def test_the_generation_id_changes_at_a_revert_and_in_a_copy(nodes):  # noqa: F811
    n1, n2, _ = nodes
    n1.run(["mkdir", "-p", f"{VMS}/web1"])
    csvadm(n1, "vhd", "create", f"{VMS}/web1/a.vhdx", "--size", "8M", "--type", "dynamic")
    csvadm(n1, "vm", "create", "web1", "--disk", f"{VMS}/web1/a.vhdx", "--memory", "32M", "--accel", "tcg")

    def boot(node, vm="web1"):
        csvadm(node, "vm", "start", vm)
        found = ask(node, "web1", "query-vm-generation-id")["guid"]
        csvadm(node, "vm", "stop", vm, "--force")
        return found

    first = boot(n1)
    for verb, name in (("create", "one"), ("create", "two"), ("delete", "two")):
        csvadm(n1, "vm", "checkpoint", verb, "web1", name)
    assert boot(n2) == first
    csvadm(n1, "vm", "checkpoint", "revert", "web1", "one")
    reverted = boot(n1)
    n1.run(["cp", "-a", f"{VMS}/web1", f"{VMS}/copy"])
    assert len({first, reverted, boot(n1, f"{VMS}/copy/web1.ini")}) == 3 and boot(n1) == reverted


def test_create_finds_the_firmware(nodes, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n1, tmp_path, "web1", "--uefi", "--tpm")
    assert n1.path(f"{VMS}/web1/web1.firmware").read_bytes() == uefi.CODE.read_bytes()
    n1.run(["sed", "-i", f"s|^code.*|code = {uefi.CODE}|", f"{VMS}/web1/web1.ini"])
    csvadm(n1, "vm", "start", "web1")
    migrate(n1, n2, "web1")
