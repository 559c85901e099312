# SPDX-License-Identifier: GPL-2.0-or-later
"""One VM of the soak. It runs the exerciser on a raw, a qcow2 and a VHDX disk."""
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from commands import adm
from harness import WaitTimeout, procs, wait_until
from harness.instance import BIN, MOUNT_POINT
from harness.node import Node
from harness.shell import run
from vm import accel, linux, paths

from . import SoakFailed, require
from .guestlog import GuestLog
from .site import PATIENCE_S, Site

FORMATS = ("raw", "qcow2", "vhdx")
LEAKED_CLUSTERS = 3  # an exit code of qemu-img check; QEMU leaves such clusters behind in a power cut
STAYED = (2, 10)  # the exit codes of a migration after which the VM still runs on its source
ROUNDS_AFTER = 10  # so many rounds show that a guest works again


class Guest:
    """node: where it should run. direct: all its disks are direct ones, and so none is a qcow2 image."""

    def __init__(self, site: Site, name: str, seed: int, node: Node, folder: Path, direct: bool) -> None:
        self.site, self.name, self.seed, self.node = site, name, seed, node
        self.direct = direct
        self.formats = ("raw", "raw", "vhdx") if direct else FORMATS
        self.disks = [f"{MOUNT_POINT}/{name}-{number}.{kind}" for number, kind in enumerate(self.formats)]
        self.has_lost_power = False
        self.log = GuestLog(folder / f"{name}.log")

    def create(self, mebibytes: int) -> None:
        node, size = self.node, f"{mebibytes}M"
        node.run(["truncate", "-s", size, self.disks[0]])
        node.run(["truncate", "-s", size, self.disks[1]] if self.direct else
                 ["qemu-img", "create", "-f", "qcow2", self.disks[1], size])
        # With small blocks, every new zone of the exerciser allocates one.
        adm(node, "vhd", "create", self.disks[2], "--type", "dynamic", "--size", size, "--block-size", "1M")
        made = adm(node, "vm", "create", self.name, "--memory", f"{linux.MEMORY_MIB}M", "--accel", accel.choose(),
                   *(word for disk in self.disks for word in ("--disk", disk)))
        boot = (f"[vm]\nkernel = {paths.KERNEL.name}\ninitrd = {paths.INITRD.name}\n"
                f"append = {linux.KERNEL_LINE} csv.exercise=1 csv.seed={self.seed}\n")
        definition = node.path(made["definition"])
        definition.write_text(re.sub(r"\[disk \d]\n", r"\g<0>io = direct\n" if self.direct else r"\g<0>",
                                     definition.read_text().replace("[vm]\n", boot)))
        for each in self.site.nodes:
            (each.dir / "vm" / self.log.path.name).symlink_to(self.log.path)

    # -- waiting ----------------------------------------------------------

    def qemus(self) -> list[Node]:
        """The node of each QEMU process of this VM."""
        return [node for node in self.site.nodes for pid in node.named("qemu-system-x86")
                if f"guest={self.name}" in procs.arguments_of(pid)]

    def wait(self, what: str, condition: Callable[[], object], every: float = 0.03) -> None:
        """QEMU does not pass an I/O error on but pauses the guest, so that error shows here too."""
        def check() -> object:
            self.log.read()
            return condition()

        try:
            wait_until(f"{self.name} to {what}", check, PATIENCE_S, every)
        except WaitTimeout:
            state = adm(self.node, "vm", "show", self.name).get("guest") or "gone"
            raise SoakFailed(f"{self.name} did not {what} within {PATIENCE_S} s; its state on {self.node.name} is"
                             f" {state}") from None

    def wait_rounds(self) -> None:
        self.log.read()
        goal = max(self.log.round, self.log.flushed) + ROUNDS_AFTER
        self.wait("continue", lambda: self.log.round >= goal)

    def tell(self, line: str, what: str, condition: Callable[[], object]) -> None:
        """QEMU may drop the input of a client that has left, so this one stays until the guest has acted."""
        with socket.socket(socket.AF_UNIX) as serial:
            serial.connect(str(self.node.path(f"/run/csvfs/vm/{self.name}.serial")))
            serial.sendall(f"{line}\n".encode())
            self.wait(what, condition)

    def require_once(self) -> None:
        names = [node.name for node in self.qemus()]
        require(names == [self.node.name], f"{self.name} should run once, on {self.node.name}, but runs on {names}")

    # -- its life ---------------------------------------------------------

    def start(self) -> None:
        adm(self.node, "vm", "start", self.name)

    def wait_restart(self) -> None:
        self.has_lost_power, self.log.state = True, "off"
        if not self.site.has_pacemaker:
            self.start_elsewhere()
        self.node = wait_until(f"a new QEMU of {self.name}", self.qemus, PATIENCE_S, every=0.2)[0]

    def start_elsewhere(self) -> None:
        """As a VM manager would, this tries again while the dead node still has the disks."""
        living = [node for node in self.site.nodes if node.name not in self.site.dead]
        heir = living[self.seed % len(living)]
        words = [BIN / "csvadm", "vm", "start", self.name]
        try:
            wait_until(f"{heir.name} to start {self.name}",
                       lambda: heir.run(words, check=False, timeout=PATIENCE_S).returncode == 0, PATIENCE_S, every=0.5)
        except WaitTimeout:
            heir.run(words)  # for its error

    def resume(self) -> None:
        """Tells a guest that is booting what its predecessor has flushed, and waits until it has checked that."""
        self.wait("boot", lambda: self.log.state == "booted")
        self.tell(f"FROM {self.log.flushed}", "check its disks", lambda: self.log.state == "running")

    def has_survived(self) -> bool:
        """After a node has died in the middle of its migration, the guest either continues or needs a new boot."""
        since = time.monotonic_ns()

        def is_lost() -> bool:
            if not self.site.has_pacemaker:
                return not self.qemus()
            return any(line == "HELLO" for _, line in self.log.lines)

        wait_until(f"{self.name} to continue or to boot again",
                   lambda: is_lost() or sum(record.host_ns > since for record in self.log.records) >= ROUNDS_AFTER,
                   PATIENCE_S)
        return not is_lost()

    def locate(self) -> None:
        """Finds the node of a working guest. The other QEMU of a broken migration may need a moment to end."""
        self.node, = wait_until(f"{self.name} to have one QEMU",
                                lambda: nodes if len(nodes := self.qemus()) == 1 else None, PATIENCE_S, every=0.2)

    def try_migration(self, to: Node) -> subprocess.CompletedProcess:
        done = self.node.run([BIN / "csvadm", "migrate", self.name, "--to", to.name], check=False,
                             timeout=2 * PATIENCE_S)
        if done.returncode == 0:
            self.node = to
        return done

    def migrate(self, to: Node, may_stay: bool = False) -> None:
        done = self.try_migration(to)
        require(done.returncode == 0 or may_stay and done.returncode in STAYED,
                f"migrating {self.name} from {self.node.name} to {to.name}: exit {done.returncode}: {done.stderr}")

    def protect(self, on: bool) -> None:
        adm(self.node, "vm", "ha", "enable" if on else "disable", self.name, timeout=PATIENCE_S)

    def stop(self) -> None:
        self.tell("STOP", "power off", lambda: not self.qemus())
        self.log.close()
        self.log.read()
        require(self.log.state == "done", f"{self.name} was ended before it had shut down")

    def verify(self) -> None:
        """Checks every sector of a stopped VM from another node. qemu-img reads the VHDX, and not csvfs's view."""
        node = next(node for node in self.site.nodes if node is not self.node)
        if not self.direct:
            done = node.run(["qemu-img", "check", self.disks[1]], check=False, timeout=600)
            require(done.returncode == 0 or (done.returncode == LEAKED_CLUSTERS and self.has_lost_power),
                    f"qemu-img check of {self.disks[1]}:\n{done.stdout}{done.stderr}")
        adm(node, "vhd", "check", self.disks[2])
        with tempfile.TemporaryDirectory(dir=self.site.state) as folder:
            copies = [f"{folder}/{Path(disk).name}" for disk in self.disks]
            for kind, disk, copy in zip(self.formats, self.disks, copies):
                node.run(["qemu-img", "convert", "-f", kind, "-O", "raw", disk, copy], timeout=600)
            done = run([paths.EXERCISER, "--check", self.log.round, self.seed, *copies], check=False, timeout=600)
        require(done.returncode == 0, f"the disks of {self.name}, read on {node.name}: {done.stdout}{done.stderr}")
