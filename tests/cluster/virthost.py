# SPDX-License-Identifier: GPL-2.0-or-later
"""libvirtd on a node of the cluster, set up as docs/LIBVIRT.md has it, and virsh there."""
import contextlib
import functools
import os
import re
import struct
import subprocess
import uuid

from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.wait import wait_until

LIBVIRTD_CONF = """\
listen_tls = 0
listen_tcp = 1
listen_addr = "{address}"
auth_tcp = "none"
auth_unix_rw = "none"
host_uuid = "{uuid}"
log_outputs = "3:stderr"
"""
# The first two lines are docs/LIBVIRT.md's. The others let libvirtd run without systemd and beside a second one.
# Without the filter, it asks each new QEMU for hundreds of processor flags one by one, which takes longer than the boot.
QEMU_CONF = f"""\
lock_manager = "csv"
shared_filesystems = ["{os.path.dirname(MOUNT_POINT)}"]
security_driver = "none"
cgroup_controllers = []
stdio_handler = "file"
capability_filters = ["cpu-unavailable-features"]
"""
# libvirtd wants its default user to exist, whom a package makes that would also start services. /etc is the node's own.
MAKE_USER = """\
getent passwd libvirt-qemu && exit
echo libvirt-qemu:x:64055:64055::/nonexistent:/usr/sbin/nologin >>/etc/passwd
echo libvirt-qemu:x:64055: >>/etc/group
"""
# If root can use KVM and QEMU's user cannot, libvirt probes QEMU again for each call, which takes seconds.
HIDE_KVM = """\
[ -c /dev/kvm ] && [ ! -e /run/no-kvm ] || exit 0
mknod -m 0 /run/no-kvm c 1 3 && mount -n --bind /run/no-kvm /dev/kvm
"""
# libvirt tells its own labels from another host's by the boot time in utmp. Without this record the nodes would share
# the host's uptime, and rounding would decide whether they look like one host.
UTMP_RECORD = struct.Struct("<h338xI40x")  # ut_type and ut_tv.tv_sec of utmp(5)
BOOT_TIME = 2
DOMAIN = """\
<domain type='qemu'>
  <name>{name}</name>
  <uuid>{uuid}</uuid>
  <memory unit='MiB'>{memory}</memory>
  <vcpu>1</vcpu>
  <os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>{firmware}</os>
  <features><acpi/></features>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    {disks}
    <controller type='usb' model='none'/>
    <serial type='file'><source path='{log}' append='on'><seclabel model='dac' relabel='no'/></source></serial>
    <memballoon model='none'/>
  </devices>
</domain>
"""
DISK = """\
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='{path}'/>
      <target dev='{target}' bus='ide'/>{more}
    </disk>"""
DIRECT_DISK = """\
    <disk type='vhostuser' device='disk'>
      <driver name='qemu' type='raw'/>
      <source type='unix' path='/run/csvfs/direct/{name}'/>
      <target dev='{target}' bus='virtio'/>
    </disk>
    <lease><lockspace>csvfs</lockspace><key>/run/csvfs/direct/{name}</key><target path='{path}'/></lease>"""
SHARED_MEMORY = "<memoryBacking><source type='memfd'/><access mode='shared'/></memoryBacking>"
UEFI = "<loader readonly='yes' type='pflash'>{}</loader><nvram template='{}'>{}</nvram>"


@functools.cache
def has_shared_filesystems():
    """Whether this libvirt knows that setting. Without it, a migration needs --unsafe."""
    version = subprocess.run(["virsh", "--version"], capture_output=True, text=True, check=True).stdout
    return tuple(map(int, version.split("."))) >= (10, 9)


def domain_xml(name, paths, log, uefi=None, shared=()):
    """A domain with these raw disks; it says on `log` what its guest says, wherever it runs.

    The nodes share that file without libvirt knowing, so libvirt must not change its owner.

    uefi: paths of the firmware, of its variables as they are shipped, and of the domain's own; None: a BIOS
    """
    disks = "".join(DISK.format(path=path, target=f"hd{letter}", more="<shareable/>" * (path in shared))
                    for path, letter in zip(paths, "abcd"))
    return DOMAIN.format(name=name, uuid=uuid.uuid4(), disks=disks, log=log, memory=128 if uefi else 32,
                         firmware=UEFI.format(*uefi) if uefi else "")


def with_direct_disks(xml, name, **paths):
    """The domain with further disks. paths: the image of each, by its device."""
    disks = "".join(DIRECT_DISK.format(name=f"{name}-{target}", target=target, path=path)
                    for target, path in paths.items())
    return xml.replace("</devices>", f"{disks}</devices>{SHARED_MEMORY}")


class VirtHost:
    """One node with its libvirtd."""

    def __init__(self, node):
        self.node = node
        self.address = node.address("mig")

    def begin(self):
        """Starts libvirtd; wait() waits for it."""
        node = self.node
        for leaf in ("log", "cache"):  # the rest of what it writes to is the node's own anyway
            (node.dir / "virt" / leaf).mkdir(parents=True, exist_ok=True)
            node.run(["mount", "-n", "--bind", node.dir / "virt" / leaf, f"/var/{leaf}"])
        node.run(["sh", "-c", MAKE_USER])
        node.run(["sh", "-c", HIDE_KVM])
        node.path("/run/utmp").write_bytes(UTMP_RECORD.pack(BOOT_TIME, 1_600_000_000 + 60 * node.number))
        self.write("libvirtd.conf", LIBVIRTD_CONF.format(address=self.address, uuid=uuid.uuid4()))
        self.write("qemu.conf", QEMU_CONF)
        node.run(["install", "-D", "-m", "755", ROOT / "migrate" / "libvirt" / "qemu-hook",
                  "/etc/libvirt/hooks/qemu.d/csvfs"])
        self.spawn()

    def spawn(self):
        env = self.node.environment() | {"LIBVIRT_LOCK_MANAGER_PLUGIN_DIR": str(BIN.parent / "lib")}
        self.node.spawn("libvirtd", ["/usr/sbin/libvirtd", "--listen"], env)

    def wait(self):
        """Until it answers."""
        wait_until(f"libvirtd of {self.node.name}", lambda: self.virsh("uri", check=False).returncode == 0, 60,
                   dead=self.node.dead_reason("libvirtd"))

    def end(self):
        """Ends its VMs and itself."""
        for name in self.virsh("list", "--name", check=False).stdout.split():
            self.virsh("destroy", name, check=False)
        pid = self.node.pid_of("libvirtd")
        if pid:
            self.node.run(["kill", str(pid)])
            wait_until("libvirtd to end", lambda: not self.node.pid_of("libvirtd"), 20)
        self.node.run(["umount", "-n", "/var/log", "/var/cache"], check=False)

    def write(self, name, text):
        """A file in the node's own /etc/libvirt."""
        self.node.run(["install", "-D", "-m", "644", "/dev/stdin", f"/etc/libvirt/{name}"], input=text)

    def virsh(self, *words, check=True, **options):
        """virsh on this node; its CompletedProcess."""
        return self.node.run(["virsh", "--quiet", "-c", "qemu:///system", *words], check=check, timeout=90, **options)

    def state(self, name):
        """"running", "paused", "shut off"; None: the domain is not known here."""
        done = self.virsh("domstate", name, check=False)
        return done.stdout.strip() if done.returncode == 0 else None

    def run_id(self, name):
        """The id that the domain's watcher gives to each run, or None."""
        found = re.search(r'csvfs:run .*id="(\w+)"', self.virsh("dumpxml", name).stdout)
        return found and found[1]

    def migrate(self, name, to, *options, check=True):
        """virsh migrate to another VirtHost."""
        unsafe = [] if has_shared_filesystems() or "--unsafe" in options else ["--unsafe"]
        return self.virsh("migrate", "--live", "--p2p", *unsafe, "--migrateuri", f"tcp://{to.address}", *options,
                          name, f"qemu+tcp://{to.address}/system", check=check)


@contextlib.contextmanager
def running(nodes):
    """A VirtHost for each of the nodes, with libvirtd running."""
    hosts = [VirtHost(node) for node in nodes]
    try:
        for host in hosts:
            host.begin()
        for host in hosts:
            host.wait()
        yield hosts
    finally:
        for host in hosts:
            host.end()


def vm_migrate_hook(host):
    """The shipped vm-migrate, changed to reach the other nodes by TCP, because the test bed has no ssh."""
    address = host.address[:-1] + "${2#n}"
    hook = (ROOT / "migrate" / "hook" / "vm-migrate").read_text()
    return hook.replace('"qemu+ssh://$2/system"', f"qemu+tcp://{address}/system --migrateuri tcp://{address}")
