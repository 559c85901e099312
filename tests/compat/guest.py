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
    """Runs the installed hook. A script written for the release must set CSV_VM_EXEC, or its VMs cannot migrate."""
    return node.run(["env", f"CSV_VM_EXEC={SBIN}/csv-vm-exec", VM_LAUNCH, *words], check=False, timeout=90)


class Guest:
    """The VM; it starts with a disk and a definition on the volume, and does not run yet."""

    def __init__(self, cluster, folder, more_sections=""):
        self.cluster, self.folder = cluster, folder
        disk.create_raw(folder / "boot.raw", bootsector.DISK_SIZE)
        bootsector.install(folder / "boot.raw")
        cluster.nodes[0].run(["cp", folder / "boot.raw", DISK])
        cluster.nodes[0].write(DEFINITION, bootsector.definition(NAME, f"{NAME}.raw") + more_sections)
        self.acknowledged = set()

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

    def assert_runs_on(self, node):
        """The guest makes progress on this node, has the lease there, and has no QEMU elsewhere."""
        for each in self.cluster.nodes:
            self.records(each)
        newest = max(self.acknowledged, default=0)
        try:
            wait_until(f"the guest to write on {node.name}",
                       lambda: max(self.records(node), default=0) > newest + 20, 60)
        except WaitTimeout as error:
            raise AssertionError(f"{error}\n{self.describe(node)}") from None
        wait_until(f"QEMU to run on {node.name} only",
                   lambda: [each for each in self.cluster.nodes if each.named(QEMU)] == [node], 30)
        for each in self.cluster.nodes:
            lease = each.adm("vhd", "info", DISK)["lease"]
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
            wait_until("the VM to close its files", lambda n=node: not n.adm("handle", "list")["handles"], 30)
            self.records(node)
        assert self.acknowledged
        for node in self.cluster.nodes:
            node.run(["cp", DISK, self.folder / "copy.raw"])
            assert bootsector.lost(self.folder / "copy.raw", self.acknowledged) == []
