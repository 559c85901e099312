# SPDX-License-Identifier: GPL-2.0-or-later
"""The walk's VM under libvirt: every piece of work is a virsh command."""
from commands import VM_MIGRATE
from harness.wait import wait_until
from virthost import domain_xml, vm_migrate_hook, with_direct_disks

from .guest import NAME, PATIENCE_S, Guest


class LibvirtGuest(Guest):
    """hosts: a VirtHost for each node."""

    can_unplug = True
    activates_late = True  # QEMU takes over the images of a migrated guest only when that guest runs

    def __init__(self, hosts, *rest):
        self.hosts = {host.node.name: host for host in hosts}
        self.targets = {}  # of each disk but the first
        super().__init__(*rest)

    def virsh(self, verb, *words, **options):
        return self.hosts[self.node.name].virsh(verb, NAME, *words, **options)

    def log(self, _node):
        return self.folder / "console.log"

    def start(self):
        self.create_disk()
        xml = domain_xml(NAME, self.chain, self.log(self.node)).replace("type='raw'", "type='qcow2'")
        xml = xml.replace("dev='hda' bus='ide'", "dev='vda' bus='virtio'")
        xml = xml.replace("<serial ", "<controller type='scsi' model='virtio-scsi'/><serial ")
        for path in self.direct:
            self.targets[path] = "vdb"
            xml = with_direct_disks(xml, NAME, vdb=path)
            for order, target in enumerate(("<target dev='vda'", "<target dev='vdb'"), 1):
                xml = xml.replace(target, f"<boot order='{order}'/>{target}")  # The BIOS ignores other disks.
        # As in vm/launch/qemu.py, emulation needs room for a second processor.
        (self.folder / "domain.xml").write_text(xml.replace("<vcpu>1<", "<vcpu current='1'>2<"))
        for host in self.hosts.values():
            host.node.run(["install", "-D", "-m", "755", "/dev/stdin", VM_MIGRATE], input=vm_migrate_hook(host))
        self.hosts[self.node.name].virsh("create", self.folder / "domain.xml")

    def stop(self):
        for host in self.hosts.values():
            host.virsh("destroy", NAME, check=False)
            host.node.remove_file(VM_MIGRATE)

    def state(self):
        states = {name: host.state(NAME) for name, host in self.hosts.items()}
        assert [name for name, state in states.items() if state] == [self.node.name], states
        return states[self.node.name]

    def suspend(self):
        self.virsh("suspend")

    def resume(self):
        self.virsh("resume")

    def snapshot(self, overlay):
        self.virsh("snapshot-create-as", "--disk-only", "--no-metadata", "--diskspec", f"vda,file={overlay}",
                   *(word for target in self.targets.values() for word in ("--diskspec", f"{target},snapshot=no")))

    def commit(self):
        self.virsh("blockcommit", "vda", "--active", "--pivot", "--wait")

    def copy(self, path):
        self.virsh("blockcopy", "vda", path, "--format", "qcow2", "--pivot", "--wait")

    def resize(self, size):
        self.virsh("blockresize", "vda", f"{size}B")

    def plug(self, path):
        self.targets[path] = next(name for name in ("sda", "sdb", "sdc") if name not in self.targets.values())
        self.virsh("attach-disk", path, self.targets[path], "--cache", "none", "--subdriver", "raw",
                   "--alias", f"ua-{self.targets[path]}")

    def unplug(self, path):
        self.virsh("detach-disk", self.targets.pop(path))

    def qemu_io(self, path, command):
        self.virsh("qemu-monitor-command", "--hmp", f'qemu-io -d ua-{self.targets[path]} "{command}"')

    def save_and_restore(self, state, node):
        self.virsh("save", state)
        self.hosts[node.name].virsh("restore", state)

    def backup(self, path):
        others = "".join(f"<disk name='{target}' backup='no'/>" for target in self.targets.values())
        (self.folder / "backup.xml").write_text(
            f"<domainbackup><disks><disk name='vda' type='file'><target file='{path}'/><driver type='qcow2'/></disk>"
            f"{others}</disks></domainbackup>")
        self.virsh("backup-begin", self.folder / "backup.xml")
        wait_until("the backup to end", lambda: "None" in self.virsh("domjobinfo").stdout, PATIENCE_S)
        assert "Completed" in self.virsh("domjobinfo", "--completed").stdout

    def migrate(self, node):
        return self.hosts[self.node.name].migrate(NAME, self.hosts[node.name], check=False)

    def describe(self):
        """libvirt keeps the domain's description up to date by itself."""
        return False
