# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM whose guest writes numbered records to its disk and reports each one that was acknowledged."""
import contextlib
import json
import re
import signal

from harness.errors import WaitTimeout
from harness.instance import MOUNT_POINT
from harness.shell import tail
from harness.wait import wait_until
from versions import SBIN, VM_LAUNCH
from vm import bootsector, disk, qmp

NAME = "web1"
DISK = f"{MOUNT_POINT}/{NAME}.raw"
DEFINITION = f"{MOUNT_POINT}/{NAME}.ini"
QEMU = "qemu-system-x86"  # as the kernel shortens it


def run_launcher(node, *words):
    """Runs the installed hook. A script written for release 0.1.0 must set CSV_VM_EXEC, or its VMs cannot migrate."""
    return node.run(["env", f"CSV_VM_EXEC={SBIN}/csv-vm-exec", VM_LAUNCH, *words], check=False, timeout=90)


class Guest:
    """The VM; it starts with a disk and a definition on the volume, and does not run yet."""

    image = readable = DISK  # the file that has the lease, and where the guest's sectors can be read

    def __init__(self, cluster, folder, more_sections=""):
        self.cluster, self.folder = cluster, folder
        disk.create_raw(folder / "boot.raw", bootsector.DISK_SIZE)
        bootsector.install(folder / "boot.raw")
        cluster.nodes[0].write(DEFINITION, self.create_disk(cluster.nodes[0], folder / "boot.raw") + more_sections)
        self.acknowledged = set()

    def create_disk(self, node, raw):
        """Puts the disk on the volume, and returns the VM's definition."""
        node.run(["cp", raw, self.image])
        return bootsector.definition(NAME, f"{NAME}.raw")

    @staticmethod
    def serial_log(node):
        return node.dir / "var" / "log" / "csvfs" / "vm" / f"{NAME}.log"

    def records(self, node):
        """Numbers of the records that the guest has reported on a node."""
        log = self.serial_log(node)
        text = log.read_text(errors="replace") if log.exists() else ""
        numbers = {int(number) for number in re.findall(r"^R (\d+) 0\r?$", text, re.M)}
        self.acknowledged |= numbers
        return numbers

    def launch(self, node):
        done = run_launcher(node, DEFINITION)
        assert done.returncode == 0, done.stderr
        self.assert_runs_on(node)
        return json.loads(done.stdout)

    def assert_writes_on(self, node):
        for each in self.cluster.nodes:
            self.records(each)
        newest = max(self.acknowledged, default=0)
        try:
            wait_until(f"the guest to write on {node.name}",
                       lambda: max(self.records(node), default=0) > newest + 20, 60)
        except WaitTimeout as error:
            raise AssertionError(f"{error}\n{self.describe(node)}") from None

    def assert_runs_on(self, node):
        """The guest makes progress on this node, has the lease there, and has no QEMU elsewhere."""
        self.assert_writes_on(node)
        wait_until(f"QEMU to run on {node.name} only",
                   lambda: [each for each in self.cluster.nodes if each.named(QEMU)] == [node], 60)
        for each in self.cluster.nodes:
            lease = each.adm("vhd", "info", self.image)["lease"]
            assert (lease["node"], lease["vm"]) == (node.name, NAME)

    def describe(self, node):
        """What QEMU and the guest have said last on a node."""
        said = tail(node.path(f"/run/csvfs/vm/{NAME}.err")) + tail(self.serial_log(node), 3)
        with contextlib.suppress(OSError), qmp.Client(node.path(f"/run/csvfs/vm/{NAME}.qmp")) as monitor:
            said += str(monitor.execute("query-status"))
        return f"QEMU processes: {node.named(QEMU)}\n{said}"

    def migrate(self, source, destination):
        result = source.adm("migrate", NAME, "--to", destination.name)
        assert result["outcome"] == "moved"
        self.assert_runs_on(destination)
        return result

    def stop_and_check(self):
        """Kills the VM. Every node must then read every acknowledged record from the disk."""
        for node in self.cluster.nodes:
            node.signal(node.named(QEMU), signal.SIGKILL)
            wait_until("the VM to close its files", lambda n=node: not n.adm("handle", "list")["handles"], 60)
        for node in self.cluster.nodes:
            self.assert_nothing_lost(node)

    def kill_host_and_check(self, host, survivor):
        """Kills the VM's node. The survivor must recover it, and read every acknowledged record."""
        self.cluster.kill(host.name)
        wait_until(f"{survivor.name} to recover {host.name}", lambda: survivor.volume()["recovery"], 60, 0.1)
        self.assert_nothing_lost(survivor)
        survivor.umount()
        assert survivor.adm("check", self.cluster.lun)["clean"]

    def assert_nothing_lost(self, reader):
        """The VM must have ended."""
        for node in self.cluster.nodes:
            self.records(node)
        assert self.acknowledged
        reader.run(["cp", self.readable, self.folder / "copy.raw"])
        assert bootsector.lost(self.folder / "copy.raw", self.acknowledged) == []


class VhdxGuest(Guest):
    """The same guest on a dynamic VHDX, which release 0.1.0 cannot run."""

    image = f"{MOUNT_POINT}/{NAME}.vhdx"
    readable = f"{image}@raw"

    def create_disk(self, node, raw):
        node.adm("vhd", "convert", raw, self.image, "--type", "dynamic", "--block-size", "1M")
        return bootsector.definition(NAME, f"{NAME}.vhdx", image_format="vhdx")


class DirectGuest(VhdxGuest):
    """The same guest with a direct disk, which needs release 0.3.0."""

    def create_disk(self, node, raw):
        definition = super().create_disk(node, raw)
        assert "[disk 0]" in definition
        return definition.replace("[disk 0]", "[disk 0]\nio = direct")
