# SPDX-License-Identifier: GPL-2.0-or-later
"""An administrator types random commands on random nodes, and no VM loses a record unless its own disk was the target.

A running VM must keep its records even then. STEPS=2000 and SEED=N give a longer or another walk.
"""
import collections
import hashlib
import os
import random
from dataclasses import dataclass

import pytest

from harness.instance import BIN, MOUNT_POINT
from test_libvirt import hosts  # noqa: F401
from virthost import domain_xml
from vm import qmp
from vmcommands import VMS, csvadm, echo_guest, nodes  # noqa: F401

pytestmark = pytest.mark.qemu
STEPS, SEED = int(os.environ.get("STEPS", "60")), int(os.environ.get("SEED", "1"))
SIZE, RECORD = 1 << 20, 4096
VMS_MIN, VMS_MAX, RUNNING_MAX = 4, 7, 2
DEVICE = "/machine/peripheral/virtio-disk0/virtio-backend"


@dataclass
class Vm:
    name: str
    definition: str
    disk: str
    content: bytearray
    node: object = None  # on which it runs


def is_within(path, other):
    return path == other or path.startswith(other + "/")


def first_mib(vm):
    """A command that prints it. One large request is much faster than head's small ones."""
    return f"dd if={vm.disk}@raw bs={SIZE} count=1 iflag=fullblock status=none"


class Walk:
    def __init__(self, all_nodes, libvirt, folder):
        self.rng, self.nodes, self.hosts, self.folder = random.Random(SEED), all_nodes, libvirt, folder
        self.vms, self.count, self.node = [], 0, all_nodes[0]
        self.boot = echo_guest(folder).read_bytes()
        self.outcomes = collections.Counter()
        self.node.run(["mkdir", "-p", VMS])

    # ---- choosing ----

    def fresh(self, prefix):
        self.count += 1
        return f"{prefix}{self.count}"

    def listed(self, *tests):
        roots = [VMS, f"{MOUNT_POINT}/.csvfs-parents"]
        return sorted(self.node.run(["find", *roots, "-mindepth", "1", *tests], check=False).stdout.split())

    def file(self):
        return self.rng.choice(self.listed("-type", "f"))

    def container(self):
        return self.rng.choice(self.listed("-name", "*.*vhd*"))

    def some_folder(self):
        return self.rng.choice(self.listed("-type", "d"))

    def run(self, *words, targets=()):
        """Stopped VMs whose own disk lies in `targets` have whatever it holds afterwards."""
        done = self.node.run([BIN / "csvadm" if word == "csvadm" else word for word in words], check=False, timeout=200)
        print(self.node.name, *words, "->", done.returncode, done.stderr.strip()[:200])
        command = " ".join(word for word in words[:3] if word.isalpha() or word == "qemu-img")
        self.outcomes[command, not done.returncode] += 1
        self.hit(*targets)
        return not done.returncode

    def hit(self, *targets):
        self.vms = [vm for vm in self.vms if vm.node or not any(is_within(vm.disk, target) for target in targets)
                    or self.adopt(vm)]

    def adopt(self, vm):
        copy = self.folder / "copy"
        if self.node.run(["sh", "-c", f"{first_mib(vm)} >{copy}"], check=False).returncode:
            return False
        vm.content = bytearray(copy.read_bytes())
        return len(vm.content) == SIZE

    def move(self, old, new):
        if self.run("mv", "-T", old, new, targets=[new]):
            for vm in self.vms:
                vm.definition, vm.disk = (new + path[len(old):] if is_within(path, old) else path
                                          for path in (vm.definition, vm.disk))
            if not new.endswith(("vhd", "vhdx")) or new[-1] != old[-1]:
                self.vms = [vm for vm in self.vms if vm.disk != new]

    # ---- the VMs' own life ----

    def create(self):
        name, suffix = self.fresh("vm"), self.rng.choice(("vhd", "vhdx"))
        template = self.rng.choice(self.listed("-name", f"gold*.{suffix}") + [None])
        if not template:
            template = f"{VMS}/{self.fresh('gold')}.{suffix}"
            csvadm(self.node, "vhd", "convert", echo_guest(self.folder), template, "--type",
                   self.rng.choice(("fixed", "dynamic")))
        if self.run("csvadm", "vm", "create", name, "--template", template, "--memory", "32M", "--accel", "tcg"):
            disk = csvadm(self.node, "vm", "show", name)["disks"][0]["disk"]
            vm = Vm(name, f"{VMS}/{name}/{name}.ini", disk, bytearray())
            self.vms += [vm] * self.adopt(vm)

    def write(self, vm):
        at, value = self.rng.randrange(1, SIZE // RECORD) * RECORD, self.rng.randrange(1, 256)
        command = f"write -P {value} {at} {RECORD}"
        if vm.node:
            monitor = qmp.Client(vm.node.path(f"/run/csvfs/vm/{vm.name}.qmp"))
            for each in (command, "flush"):
                monitor.execute("human-monitor-command", **{"command-line": f'qemu-io -d {DEVICE} "{each}"'})
            monitor.close()
        if vm.node or self.run("qemu-io", "-f", "raw", "-c", command, f"{vm.disk}@raw"):
            vm.content[at:at + RECORD] = bytes([value]) * RECORD

    def start_or_stop(self, vm):
        if vm.node:
            csvadm(vm.node, "vm", "stop", vm.name, "--force")
            vm.node = None
        elif (sum(bool(each.node) for each in self.vms) < RUNNING_MAX and vm.content[:512] == self.boot[:512]
              and self.uses_its_disk(vm) and self.run("csvadm", "vm", "start", vm.definition)):
            vm.node = self.node

    def uses_its_disk(self, vm):
        """Whether the definition is still the VM's, and still names its disk."""
        said = self.node.run([BIN / "csvadm", "vm", "show", vm.definition], check=False).stdout
        return f"name: {vm.name}\n" in said and f"{vm.disk} " in said

    def migrate(self, vm):
        to, self.node = self.node, vm.node or self.node
        if vm.node and self.run("csvadm", "migrate", vm.name, "--to", to.name, "--uri", f"tcp:{to.address('mig')}"):
            vm.node = to

    def checkpoint(self, vm):
        verb = self.rng.choice(("create", "create", "delete", "revert"))
        self.node = vm.node or self.node
        self.run("csvadm", "vm", "checkpoint", verb, vm.name, self.rng.choice("ab"), "--disk", vm.disk, "--drop-later",
                 targets=[vm.disk] * (verb == "revert"))

    def delete(self, vm):
        if self.uses_its_disk(vm):
            self.run("csvadm", "vm", "delete", vm.definition, "--yes", targets=[vm.disk])

    # ---- mistakes ----

    def remove(self, _):
        target = self.rng.choice((self.file, self.file, self.container, self.some_folder))()
        self.run("rm", "-r", target, targets=[target])

    def rename(self, _):
        old = self.rng.choice((self.container, self.some_folder))()
        self.move(old, f"{self.rng.choice((VMS, self.some_folder()))}/{self.fresh('moved')}{os.path.splitext(old)[1]}")

    def rename_onto(self, _):
        old, new = self.container(), self.container()
        if old != new:
            self.move(old, new + self.rng.choice(("", "", "@raw")))

    def overwrite(self, _):
        source, target = self.file(), self.container()
        self.run(*self.rng.choice((
            ("cp", source, target), ("cp", "-a", source, target), ("cp", "--remove-destination", source, target),
            ("cp", source, f"{target}@raw"), ("rsync", "-I", source, target),
            ("rsync", "-I", "--inplace", source, target),
            ("qemu-img", "create", "-f", "qcow2", target, "1M"), ("qemu-img", "convert", "-f", "raw", source, target),
            ("qemu-img", "resize", "-f", "raw", "--shrink", target, "512k"), ("qemu-img", "check", "-r", "all", target),
            ("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", source, f"{target}@raw"))), targets=[target])

    def copy_folder(self, _):
        source, target = self.some_folder(), self.some_folder()
        if self.rng.random() < 0.6:
            self.run("cp", "-a", source, f"{VMS}/{self.fresh('copy')}")
        elif not is_within(source, target) and not is_within(target, source):
            self.run("rsync", "-a", "--delete", f"{source}/", target, targets=[target])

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

    # ---- the walk ----

    def step(self):
        self.node = self.rng.choice(self.nodes)
        while len(self.vms) < VMS_MIN:
            self.create()
        actions = {self.write: 6, self.start_or_stop: 2, self.migrate: 1, self.checkpoint: 5, self.delete: 0.3,
                   self.remove: 3, self.rename: 2, self.rename_onto: 1, self.overwrite: 4, self.copy_folder: 1,
                   self.change_container: 3, self.start_domain: 0.7, lambda _: self.create(): len(self.vms) < VMS_MAX}
        self.rng.choices(list(actions), list(actions.values()))[0](self.rng.choice(self.vms))

    def verify(self):
        script = "".join(f"{first_mib(vm)} | sha256sum;" for vm in self.vms)
        done = self.rng.choice(self.nodes).run(["sh", "-c", script or ":"])
        for vm, line in zip(self.vms, done.stdout.splitlines(), strict=True):
            assert line.split()[0] == hashlib.sha256(vm.content).hexdigest(), f"{vm.disk}: {done.stderr}"


def test_clumsy_administrator(nodes, hosts, tmp_path):  # noqa: F811
    print(f"seed {SEED}")
    walk = Walk(nodes, hosts, tmp_path)
    for number in range(STEPS):
        print(f"step {number}")
        walk.step()
        walk.verify()
    print(*sorted(walk.outcomes.items()), sep="\n")
    assert {True, False} == {worked for (command, worked) in walk.outcomes if command.startswith("csvadm")}
    csvadm(nodes[0], "check", "--online", MOUNT_POINT)
