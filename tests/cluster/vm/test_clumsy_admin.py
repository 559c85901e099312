# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator types random commands on random nodes, and no VM loses a record unless its own disk was the target.

A running VM must keep its records even then. Each disk begins with a record that no other has, and a clone, an import,
a backup, an archive or a checkpoint must give exactly the records of its source. The walk begins with one round of
ordinary work, which must succeed. `make clumsy-admin STEPS=2000 SEED=n` gives a longer or another walk.
"""
import collections
import contextlib
import copy
import os
import random
import re
from dataclasses import dataclass, field
from xml.etree import ElementTree

import pytest

import hypervisor
from harness.instance import BIN, MOUNT_POINT
from harness.wait import wait_until
from test_handoff_volumes import SECOND, disks  # noqa: F401
from test_libvirt import hosts  # noqa: F401
from virthost import domain_xml
from vm import qmp
from vmcommands import csvadm, echo_guest, nodes  # noqa: F401

pytestmark = pytest.mark.qemu
STEPS, SEED = int(os.environ.get("STEPS", "20")), int(os.environ.get("SEED", "1"))
SIZE, RECORD = 1 << 20, 4096
VMS_MIN, VMS_MAX, RUNNING_MAX = 4, 8, 2
VOLUMES = str(MOUNT_POINT), SECOND
# Inode numbers and the names of a backup's checkpoints differ from run to run, so they must not decide an order.
RANDOM_PARTS = re.compile(r"(?<=parents/)\d+|-[0-9a-f]{8}(?=\.)")


@dataclass
class Vm:
    name: str
    definition: str  # of a libvirt domain: the disk that its XML names
    disk: str
    content: bytes
    node: object = None  # on which it runs
    host: object = None  # the libvirt that defines it
    checkpoints: dict = field(default_factory=dict)  # the content of each

    @property
    def volume(self):
        return next(volume for volume in VOLUMES if is_within(self.disk, volume))

    @property
    def operand(self):
        return self.name if self.host else self.definition


def is_within(path, other):
    return path == other or path.startswith(other + "/")


def with_record(content, at, record):
    return content[:at] + record + content[at + len(record):]


class Walk:
    def __init__(self, all_nodes, libvirt, folder):
        self.rng, self.nodes, self.hosts, self.folder = random.Random(SEED), all_nodes, libvirt, folder
        self.vms, self.backups, self.archives, self.exports = [], [], [], []
        self.count, self.node, self.volume = 0, all_nodes[0], VOLUMES[0]
        self.boot = echo_guest(folder).read_bytes()
        self.outcomes = collections.Counter()
        self.must_succeed = False
        self.node.run(["mkdir", "-p", *(f"{volume}/vms/spare" for volume in VOLUMES), folder / "backups"])

    # ---- choosing ----

    def fresh(self, prefix):
        self.count += 1
        return f"{prefix}{self.count}"

    def listed(self, *tests):
        roots = [f"{self.volume}/vms", f"{self.volume}/.csvfs-parents"]
        found = self.node.run(["find", *roots, "-mindepth", "1", *tests], check=False).stdout.splitlines()
        return sorted(found, key=lambda path: (RANDOM_PARTS.sub("", path), path))

    def file(self):
        return self.rng.choice(self.listed("-type", "f"))

    def container(self):
        return self.rng.choice(self.listed("-name", "*.*vhd*"))

    def some_folder(self):
        return self.rng.choice(self.listed("-type", "d") or [f"{self.volume}/vms/spare"])

    def other_volume(self, vm):
        return VOLUMES[vm.volume == VOLUMES[0]]

    # ---- the model ----

    def note(self, node, words, done):
        print(node.name, *words, "->", done.returncode, done.stderr.strip()[:300], flush=True)
        command = " ".join(word for word in map(str, words[:3]) if re.fullmatch("[a-z][a-z-]*", word) and word != "raw")
        self.outcomes[command, not done.returncode] += 1
        assert not (self.must_succeed and done.returncode), done.stderr
        assert "Traceback" not in done.stderr and done.returncode >= 0, done.stderr
        return not done.returncode

    def run(self, *words, targets=()):
        """Stopped VMs whose own disk lies in `targets` have whatever it holds afterwards."""
        done = self.node.run([BIN / "csvadm" if word == "csvadm" else word for word in words], check=False, timeout=200)
        worked = self.note(self.node, words, done)
        self.hit(*targets)
        return worked

    def virsh(self, host, verb, *words):
        return self.note(host.node, ["virsh", verb, "--", *words], host.virsh(verb, *words, check=False))

    def read(self, disk):
        """The first MiB, or None if the disk does not open."""
        with contextlib.suppress(OSError), open(self.node.path(f"{disk}@raw"), "rb") as view:
            return view.read(SIZE)
        return None

    def hit(self, *targets):
        for vm in [vm for vm in self.vms if not vm.node and any(is_within(vm.disk, each) for each in targets)]:
            vm.content, vm.checkpoints = self.read(vm.disk), {}
            if len(vm.content or b"") != SIZE:
                self.forget(vm)

    def forget(self, vm):
        self.vms = [each for each in self.vms if each is not vm]
        if vm.host:
            vm.host.virsh("undefine", vm.name)

    def disk_of(self, definition):
        return csvadm(self.node, "vm", "show", definition)["disks"][0]["disk"]

    def domain_disk(self, host, name):
        return ElementTree.fromstring(host.virsh("dumpxml", name).stdout).find("devices/disk")

    def add(self, name, volume, content, host=None):
        """A command has made this VM."""
        if host:
            definition = disk = self.domain_disk(host, name).find("source").get("file").removesuffix("@raw")
        else:
            definition = f"{volume}/vms/{name}/{name}.ini"
            disk = self.disk_of(definition)
        assert disk not in [vm.disk for vm in self.vms], f"{name} has got another VM's disk"
        self.vms.append(Vm(name, definition, disk, content, host=host))
        return self.vms[-1]

    def uses_its_disk(self, vm):
        """Whether the definition is still the VM's, and still names its disk. Also goes to the node that has the VM."""
        self.node = vm.node or (vm.host.node if vm.host else self.node)
        if vm.host:
            return vm.definition == vm.disk
        said = self.node.run([BIN / "csvadm", "vm", "show", vm.definition], check=False).stdout
        return f"name: {vm.name}\n" in said and f"{vm.disk} " in said

    def verify(self):
        self.node = self.rng.choice(self.nodes)
        for vm in self.vms:
            found = self.read(vm.disk)
            assert found, self.node.run([BIN / "csvadm", "vhd", "check", vm.disk], check=False).stderr or vm.disk
            wrong = [at for at in range(0, SIZE, RECORD) if found[at:at + RECORD] != vm.content[at:at + RECORD]]
            assert not wrong, f"{vm.disk} of {vm.name}, read on {self.node.name}"

    # ---- new VMs ----

    def new_disk(self, path):
        """Returns its content."""
        content, image = with_record(self.boot, 512, path.encode()), self.folder / "new.raw"
        image.write_bytes(content)
        self.node.run(["mkdir", "-p", os.path.dirname(path)])
        csvadm(self.node, "vhd", "convert", image, path, "--type", self.rng.choice(("fixed", "dynamic")))
        return content

    def create(self, _=None):
        name, suffix = self.fresh("vm"), self.rng.choice(("vhd", "vhdx"))
        template = self.rng.choice(self.listed("-name", f"gold*.{suffix}") + [None])
        if not template:
            template = f"{self.volume}/vms/{self.fresh('gold')}.{suffix}"
            self.new_disk(template)
        content = self.read(template)
        if self.run("csvadm", "vm", "create", name, "--template", template, "--memory", "32M", "--accel", "tcg"):
            vm = self.add(name, self.volume, with_record(content, 768, name.encode()))
            with open(self.node.path(f"{vm.disk}@raw"), "r+b") as view:
                os.pwrite(view.fileno(), name.encode(), 768)

    def define_domain(self, _=None):
        """Its disk may lie in another VM's folder."""
        name, host = self.fresh("dom"), self.rng.choice(self.hosts)
        home = self.rng.choice([f"{self.volume}/vms/{name}", self.some_folder()])
        disk = f"{home}/{name}.{self.rng.choice(('vhd', 'vhdx'))}"
        content, xml = self.new_disk(disk), self.folder / "domain.xml"
        xml.write_text(domain_xml(name, [f"{disk}@raw"], self.folder / "serial.log"))
        if self.virsh(host, "define", xml):
            self.add(name, self.volume, content, host)

    def run_import(self, export, name, host):
        self.node = host.node if host else self.node
        return self.run("csvadm", "vm", "import", export, "--name", name, "--accel", "tcg", *["--libvirt"] * bool(host))

    def export(self, name):
        """All exports give their disk the same name and the same Windows path."""
        export = f"{self.volume}/vms/{self.fresh('export')}"
        hypervisor.export(self.node.path(export), hypervisor.machine(name, drives=["D:\\vms\\os.vhdx"]))
        return export

    def import_vm(self, _=None):
        name, host = self.fresh("hv"), self.rng.choice([None, self.rng.choice(self.hosts)])
        export = self.export(name)
        content = self.new_disk(f"{export}/Virtual Hard Disks/os.vhdx")
        if self.run_import(export, name, host):
            self.exports.append((export, self.add(name, self.volume, content, host)))

    def clone(self, vm):
        name, volume = self.fresh("clone"), self.rng.choice((vm.volume, vm.volume, self.other_volume(vm)))
        point = self.rng.choice([None, *vm.checkpoints])
        if self.uses_its_disk(vm) and self.run("csvadm", "vm", "clone", vm.operand, name, "--thin", "--volume", volume,
                                               *["--checkpoint", point] * bool(point)):
            self.add(name, volume, vm.checkpoints.get(point, vm.content))

    def redefine(self, vm):
        """The administrator gives a disk that has lost its definition a new one."""
        name = self.fresh("vm")
        if not vm.node and not self.uses_its_disk(vm) and self.run(
                "csvadm", "vm", "create", name, "--disk", vm.disk, "--memory", "32M", "--accel", "tcg"):
            self.forget(vm)
            self.add(name, vm.volume, vm.content).checkpoints = vm.checkpoints

    # ---- the VMs' own life ----

    def write(self, vm):
        at, value = self.rng.randrange(1, SIZE // RECORD) * RECORD, self.rng.randrange(1, 256)
        commands = f"write -P {value} {at} {RECORD}", "flush"
        if vm.node and vm.host:
            disk = self.domain_disk(vm.host, vm.name)
            device = disk.find("alias").get("name") + "/virtio-backend" * (disk.find("target").get("bus") == "virtio")
            for each in commands:
                vm.host.virsh("qemu-monitor-command", "--hmp", vm.name, f'qemu-io -d {device} "{each}"')
        elif vm.node:
            with qmp.Client(vm.node.path(f"/run/csvfs/vm/{vm.name}.qmp")) as monitor:
                device = next(each["qdev"] for each in monitor.execute("query-block") if "disk0" in each["qdev"])
                for each in commands:
                    monitor.execute("human-monitor-command", command_line=f'qemu-io -d {device} "{each}"')
        if vm.node or self.run("qemu-io", "-f", "raw", "-c", commands[0], f"{vm.disk}@raw"):
            vm.content = with_record(vm.content, at, bytes([value]) * RECORD)

    def start_or_stop(self, vm):
        if vm.node:
            vm.host.virsh("destroy", vm.name) if vm.host else csvadm(vm.node, "vm", "stop", vm.name, "--force")
            vm.node = None
        elif vm.content[:512] == self.boot[:512] and self.uses_its_disk(vm):
            node = self.node
            for other in [each for each in self.vms if each.node][RUNNING_MAX - 1:]:
                self.start_or_stop(other)
            if self.boot_domain(vm) if vm.host else self.run("csvadm", "vm", "start", vm.definition):
                vm.node = node

    def boot_domain(self, vm):
        """Waits until the firmware has read the disk."""
        return self.virsh(vm.host, "start", vm.name) and wait_until("the domain to boot", lambda: re.search(
            r"rd_req [1-9]", vm.host.virsh("domblkstat", vm.name).stdout), 120, every=0.3)

    def migrate(self, vm):
        if vm.node and vm.host:
            to = next(host for host in self.hosts if host is not vm.host)
            done = vm.host.migrate(vm.name, to, "--persistent", "--undefinesource", check=False)
            if self.note(vm.node, ["virsh", "migrate", "--", vm.name], done):
                vm.node, vm.host = to.node, to
        elif vm.node:
            self.node, to = vm.node, self.rng.choice([node for node in self.nodes if node is not vm.node])
            if self.run("csvadm", "migrate", "--to", to.name, "--uri", f"tcp:{to.address('mig')}", vm.name):
                vm.node = to

    def checkpoint(self, vm, verb=None, name=None):
        verb, name = verb or self.rng.choice(("create", "create", "delete", "revert")), name or self.rng.choice("ab")
        self.node = vm.node or self.node
        if not self.run("csvadm", "vm", "checkpoint", verb, vm.name, name, "--disk", vm.disk, "--drop-later"):
            return
        if verb == "create":
            vm.checkpoints = {**vm.checkpoints, name: vm.content}
        elif verb == "delete":
            vm.checkpoints = {each: content for each, content in vm.checkpoints.items() if each != name}
        elif name in vm.checkpoints:
            vm.content = vm.checkpoints[name]
        else:  # It has come with a copied or renamed file.
            self.hit(vm.disk)

    def move_vm(self, vm):
        for name in vm.checkpoints if self.rng.random() < 0.7 else ():
            self.checkpoint(vm, "delete", name)
        volume = self.other_volume(vm)
        if self.uses_its_disk(vm) and self.run("csvadm", "vm", "move", vm.operand, "--volume", volume):
            vm.definition, vm.checkpoints = f"{volume}/vms/{vm.name}/{vm.name}.ini", {}
            vm.disk = self.disk_of(vm.definition)

    def delete(self, vm):
        if self.uses_its_disk(vm) and not vm.host:
            if self.run("csvadm", "vm", "delete", vm.definition, "--yes"):
                assert not vm.node
                self.forget(vm)
        else:
            self.run("rm", vm.disk, targets=[vm.disk])

    # ---- backups and archives ----

    def backup(self, vm):
        series, image = self.folder / "backups" / vm.name, self.folder / "backup.raw"
        point = self.rng.choice([None, None, *vm.checkpoints])
        if self.uses_its_disk(vm) and self.run("csvadm", "vm", "backup", vm.operand, series, "--thin",
                                               *["--checkpoint", point] * bool(point)):
            path, content = max(series.glob("[0-9]*")), vm.checkpoints.get(point, vm.content)
            self.node.run(["qemu-img", "convert", "-f", "qcow2", path / "disk0.qcow2", image])
            same = image.read_bytes()[:SIZE] == content
            assert same, f"{path} differs from {vm.disk}"
            self.backups.append((path, content, bool(vm.host)))

    def restore(self, _=None):
        """No mistake reaches the backups, so this always works."""
        if not self.backups:
            return
        (path, content, is_domain), name = self.rng.choice(self.backups[-8:]), self.fresh("back")
        assert self.run("csvadm", "vm", "restore", path, "--name", name, "--volume", self.volume)
        host = self.rng.choice(self.hosts) if is_domain else None
        assert not host or self.virsh(host, "define", f"{self.volume}/vms/{name}/{name}.xml")
        self.add(name, self.volume, content, host)

    def pack(self, vm):
        home, archive = os.path.dirname(vm.definition), self.folder / self.fresh("tar")
        if vm.node or vm.host or not is_within(vm.disk, home) or home.endswith("/vms") or not self.uses_its_disk(vm):
            return
        has_parent = csvadm(self.node, "vhd", "info", vm.disk)["type"] == "differencing"
        if self.run("tar", "--xattrs", "-PScf", archive, home):
            self.archives.append((archive, home, copy.copy(vm), has_parent))

    def unpack(self, _=None):
        """Into the old place, whatever is there now. The disk may only be refused because its parent has changed."""
        if not self.archives:
            return
        archive, home, packed, has_parent = self.rng.choice(self.archives[-3:])
        is_clear = self.rng.random() < 0.7 and self.run("rm", "-rf", home, targets=[home])
        attributes = self.rng.choice(("user.*", "*"))
        worked = self.run("tar", "--xattrs", f"--xattrs-include={attributes}", "-Pxf", archive, targets=[home])
        assert worked or not is_clear
        if worked and (self.read(packed.disk) or not has_parent):
            for vm in [vm for vm in self.vms if vm.disk == packed.disk]:
                assert not vm.node
                self.forget(vm)
            self.vms.append(copy.copy(packed))

    # ---- mistakes ----

    def move(self, old, new):
        if not self.run("mv", "-T", old, new):
            return
        for vm in [vm for vm in self.vms if is_within(vm.disk, new)]:
            assert not vm.node
            self.forget(vm)
        for vm in self.vms:
            definition, vm.disk = (new + path[len(old):] if is_within(path, old) else path
                                   for path in (vm.definition, vm.disk))
            vm.definition = vm.definition if vm.host else definition
        if not new.endswith(("vhd", "vhdx")) or new[-1] != old[-1]:
            for vm in [vm for vm in self.vms if vm.disk == new]:
                self.forget(vm)

    def remove(self, _):
        target = self.rng.choice((self.file, self.file, self.container, self.some_folder))()
        self.run("rm", "-r", target, targets=[target])

    def rename(self, _):
        old = self.rng.choice((self.container, self.some_folder))()
        home = self.rng.choice((f"{self.volume}/vms", self.some_folder()))
        self.move(old, f"{home}/{self.fresh('moved')}{os.path.splitext(old)[1]}")

    def rename_onto(self, _):
        old, new = self.container(), self.container()
        if old != new:
            self.move(old, new + self.rng.choice(("", "", "@raw")))

    def overwrite(self, _):
        source, target = self.file(), self.container()
        words = self.rng.choice((
            ("cp", source, target), ("cp", "-a", source, target), ("cp", "--remove-destination", source, target),
            ("cp", source, f"{target}@raw"), ("rsync", "-I", source, target),
            ("rsync", "-I", "--inplace", source, target),
            ("qemu-img", "create", "-f", "qcow2", target, "1M"), ("qemu-img", "convert", "-f", "raw", source, target),
            ("qemu-img", "resize", "-f", "raw", "--shrink", target, "512k"), ("qemu-img", "check", "-r", "all", target),
            ("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", source, f"{target}@raw")))
        self.run(*words, targets=[target])

    def copy_folder(self, _):
        source, target = self.some_folder(), self.some_folder()
        if self.rng.random() < 0.6:
            self.run("cp", "-a", source, f"{self.volume}/vms/{self.fresh('copy')}")
        elif not is_within(source, target) and not is_within(target, source):
            self.run("rsync", "-aI", "--delete", f"{source}/", target, targets=[target])

    def change_container(self, _):
        target = self.container()
        words = self.rng.choice((("merge",), ("compact",), ("resize", "--size", "2M"), ("share",), ("unmark",),
                                 ("set-parent", "--parent", self.container())))
        if self.run("csvadm", "vhd", words[0], target, *words[1:], targets=[target] * (words[0] == "merge")):
            if words[0] == "share":
                self.run("csvadm", "vhd", "unshare", target)

    def start_domain(self, _):
        host, target = self.rng.choice(self.hosts), self.container()
        own_driver = "vhdx" if target[-1] == "x" else "vpc"
        path, driver = self.rng.choice(((f"{target}@raw", "raw"), (target, "raw"), (target, own_driver)))
        xml = self.folder / "domain.xml"
        text = domain_xml("clumsy", [path], self.folder / "serial.log")
        xml.write_text(text.replace("type='raw'", f"type='{driver}'"))
        started = not host.virsh("create", "--paused", xml, check=False).returncode
        print(host.node.name, "virsh create", path, driver, "->", started)
        self.outcomes["virsh create", started] += 1
        if started:
            host.virsh("qemu-monitor-command", "--hmp", "clumsy", 'qemu-io -d ide0-0-0 "write -P 255 0 1M"')
            host.virsh("destroy", "clumsy")
        self.hit(target)

    def borrow(self, vm):
        """A second VM is defined on this one's disk, and is deleted or moved away. The disk must stay."""
        name = self.fresh("twin")
        if self.run("csvadm", "vm", "create", name, "--disk", vm.disk, "--memory", "32M", "--accel", "tcg"):
            if self.rng.random() < 0.3:
                self.run("csvadm", "vm", "move", name, "--volume", self.other_volume(vm))
            self.run("csvadm", "vm", "delete", name, "--yes")

    def import_wrongly(self, _):
        """An export that lacks its disk, or one whose disk a VM has already."""
        name, host = self.fresh("hv"), self.rng.choice([None, self.rng.choice(self.hosts)])
        used = [export for export, vm in self.exports
                if any(vm is each for each in self.vms) and is_within(vm.disk, export) and self.uses_its_disk(vm)]
        assert not self.run_import(self.rng.choice([*used, None]) or self.export(name), name, host)

    # ---- the walk ----

    def take(self, action, vm=None):
        self.node, self.volume = self.rng.choice(self.nodes), vm.volume if vm else VOLUMES[0]
        action(vm)
        self.verify()

    def tour(self):
        self.must_succeed = True
        for action in self.create, self.import_vm, self.define_domain:
            self.take(action)
        vm, domain = self.vms[0], self.vms[2]
        self.checkpoint(vm, "create", "a")
        for action in self.write, self.pack, self.unpack:
            self.take(action, vm)
        vm = self.vms[-1]
        for verb in "revert", "delete":
            self.checkpoint(vm, verb, "a")
        for action in self.start_or_stop, self.write, self.backup, self.move_vm, self.write, self.clone:
            self.take(action, vm)
        for action in self.start_or_stop, self.write, self.restore:
            self.take(action, domain)
        self.must_succeed = False

    def step(self):
        while len(self.vms) < VMS_MIN:
            self.take(self.create)
        if len(self.vms) > VMS_MAX:
            self.take(self.delete, self.rng.choice([vm for vm in self.vms if not vm.node]))
        actions = {self.write: 7, self.start_or_stop: 3, self.migrate: 2, self.checkpoint: 5, self.delete: 0.3,
                   self.create: 0.7, self.define_domain: 0.7, self.import_vm: 0.7, self.redefine: 2, self.clone: 1,
                   self.move_vm: 1, self.backup: 2, self.restore: 0.7, self.pack: 1, self.unpack: 1,
                   self.remove: 3, self.rename: 2, self.rename_onto: 1, self.overwrite: 4, self.copy_folder: 1,
                   self.change_container: 3, self.start_domain: 0.5, self.borrow: 0.7, self.import_wrongly: 0.5}
        self.take(self.rng.choices(list(actions), list(actions.values()))[0], self.rng.choice(self.vms))

    def end(self):
        for vm in [vm for vm in self.vms if vm.host]:
            vm.host.virsh("destroy", vm.name, check=False)
            vm.host.virsh("undefine", vm.name, check=False)


def test_clumsy_administrator(disks, nodes, hosts, tmp_path):  # noqa: F811
    print(f"seed {SEED}")
    walk = Walk(nodes, hosts, tmp_path)
    try:
        walk.tour()
        for number in range(STEPS):
            print(f"step {number}")
            walk.step()
    finally:
        print(*sorted(walk.outcomes.items()), sep="\n")
        walk.end()
    assert {True, False} == {worked for (command, worked) in walk.outcomes if command.startswith("csvadm")}
    for volume in VOLUMES:
        csvadm(nodes[0], "check", "--online", volume)
