# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps of a run with libvirt. QEMU runs as Debian's ordinary user for it, and AppArmor is enforced."""
import guide
from harness.instance import ROOT

from . import guest, steps
from .site import MOUNT, Site

LIBVIRT = ROOT / "docs" / "LIBVIRT.md"
DISK = f"{MOUNT}/web1/web1.qcow2"
# The serial log is where guest.py looks for that of a VM named `domain`.
DOMAIN = """<domain type='qemu'>
  <name>web1</name>
  <memory unit='MiB'>64</memory>
  <os><type arch='x86_64' machine='q35'>hvm</type></os>
  <devices>
{disk}
    <serial type='file'><source path='/var/log/csvfs/vm/domain.log' append='on'/></serial>
  </devices>
</domain>
"""


def upload_domain(site: Site) -> None:
    disk = guide.listing(LIBVIRT, "web1.qcow2'/>")
    (site.state / "web1.xml").write_text(DOMAIN.format(disk=disk), encoding="utf-8")
    site.node("n1").upload(site.state / "web1.xml")


def set_up_libvirt(site: Site, lock: str) -> None:
    """Follow docs/LIBVIRT.md"""
    n1, n2 = site.nodes[:2]
    n2.type(f"csvadm vm stop web1 --force && rm -r {MOUNT}/vms/web1")
    upload_domain(site)
    steps.follow(site, guide.blocks(LIBVIRT, [node.name for node in site.nodes], {n1.image.parent.name}))


def inspect_domain(site: Site, lock: str) -> None:
    """Check the migrated domain"""
    n2 = site.node("n2")
    guest.check_writes(n2, "domain")
    process = n2.type("ps -o user:20=,label:80= -C qemu-system-x86")
    site.transcript.check("QEMU runs as libvirt-qemu under an enforced profile",
                          process.startswith("libvirt-qemu") and "(enforce)" in process)
    n2.type("virsh snapshot-create-as web1 snap1 --disk-only --no-metadata")
    n2.type("virsh blockcommit web1 vda --active --pivot")
    plug = n2.type(f"! virsh attach-disk web1 {MOUNT}/web1/web1.snap1 vdb --subdriver qcow2 2>&1")
    site.transcript.check("The committed overlay cannot be hot-plugged", "is out of date" in plug)
    guest.check_writes(n2, "domain")
    first, second = f"{MOUNT}/web1/first.save", f"{MOUNT}/web1/second.save"
    n2.type(f"virsh save web1 {first} && virsh restore {first}")
    guest.check_writes(n2, "domain")
    n2.type(f"virsh save web1 {second}")
    site.transcript.check("The older memory is refused", "has been changed" in n2.type(f"! virsh restore {first} 2>&1"))
    n2.type(f"virsh restore {second} --paused && virsh resume web1")
    guest.check_writes(n2, "domain")
    site.at_once(site.nodes, lambda node: node.type("csvadm doctor"))


def reboot_domain(site: Site, lock: str) -> None:
    """Reboot n2 while the domain runs there"""
    n1, n2 = site.nodes[:2]
    site.transcript.write("This guest ignores the power button, so it gets 5 s instead of 300 s.")
    n2.type("echo SHUTDOWN_TIMEOUT=5 >>/etc/default/libvirt-guests")
    steps.reboot_cleanly(site, n2, "libvirt-guests.service", lock)
    guest.check_disk(n1, DISK, guest.acknowledged(n2, "domain"))


STEPS = [steps.install, set_up_libvirt, inspect_domain, reboot_domain]
