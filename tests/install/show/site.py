# SPDX-License-Identifier: GPL-2.0-or-later
"""The machines, networks and target that the examples of docs/INSTALL.md assume."""
import json
import time
from pathlib import Path
from typing import Any

from bed import qemu, taps
from bed.machine import Machine
from harness import Cluster, HarnessError, Instance, fabric, wait_until
from harness.instance import MARK, ROOT
from harness.shell import run, tail

from .transcript import Transcript

BUILD = ROOT / "build" / "install"
PORTAL = "10.0.1.200"
SECOND_PORTAL = "10.0.1.201"
IQN = "iqn.2026-01.org.example:vms"
LUN = f"iscsi://{PORTAL}/{IQN}/1"
MOUNT = "/csv/vol1"
PATIENCE_S = 600  # for a command, a boot or a shutdown
# The nodes keep csvfs's default timeouts, such as 30 s to start QEMU, which an emulated node on a busy host can miss.
# So their clocks run at half speed: their kernels are told that the time stamp counter is twice as fast as it is.
CLOCK_SLOWDOWN = 2
# After each message corosync's token goes round thirty times, as fast as it can. With encryption that would take most
# of an emulated processor, so the cluster network delivers its packets only every 50 ms.
SLOW_CLUSTER_NET = "filter-buffer,id=slow,netdev=clus,queue=tx,interval=50000"


class GuideInstance(Instance):
    iqn = IQN


class Host(Machine):
    """A lab machine that boots Debian with systemd from a disk of its own."""

    image: Path
    transcript: Transcript

    def begin_power_on(self) -> None:
        disk = self.dir / "root.qcow2"
        self.dir.mkdir(exist_ok=True)
        if not disk.exists():
            (self.dir / "base.img").hardlink_to(self.image)  # another run may replace the image
            run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", "base.img", disk])
        if self.console.exists():
            self.console.replace(self.dir / "console-before.log")
        khz = int(run([self.image.with_name("tsc-khz")]).stdout) * CLOCK_SLOWDOWN
        line = ("console=ttyS0 loglevel=4 tsc=reliable mitigations=off random.trust_cpu=on panic=-1 net.ifnames=0"
                f" cryptomgr.notests rcupdate.rcu_expedited=1 systemd.show_status=auto tsc_early_khz={khz}"
                f" node={self.number}")
        # Without svm the node offers no KVM, which would be emulated too.
        self.spawn_outside("qemu", [
            *self.fabric_words(), "qemu-system-x86_64", "-name", self.name, *qemu._MACHINE, "-m", "2048",
            "-machine", "sata=off,smbus=off,i8042=off", "-global", "qemu64-x86_64-cpu.svm=off",
            "-kernel", self.image.with_name("vmlinux"), "-initrd", self.image.with_name("initramfs.cpio"),
            "-append", line, "-serial", f"file:{self.console}", "-drive", f"file={disk},if=virtio,cache=unsafe",
            *qemu.cards(self), "-object", SLOW_CLUSTER_NET])

    def finish_power_on(self) -> None:
        wait_until(f"{self.name} to boot", self.ready, PATIENCE_S, every=0.5, dead=self.dead_reason("qemu"))

    def wait_off(self) -> None:
        """QEMU ends when its machine reboots or powers off."""
        try:
            wait_until(f"{self.name} to shut down", lambda: not self.up, PATIENCE_S, every=0.5)
        except HarnessError as error:
            raise HarnessError(f"{error}\n{tail(self.console)}") from None

    def environment(self) -> dict[str, str]:
        return {MARK: self.instance.mark(self.name), "HOME": "/root", "LANG": "C.UTF-8", "TERM": "dumb",
                "SHELL": "/bin/bash", "DEBIAN_FRONTEND": "noninteractive",
                "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}

    def type(self, command: str) -> str:
        """Runs a command on a terminal, as an administrator would. It must succeed, and goes into the transcript."""
        began = time.monotonic()
        done = self.run(["env", "-C", "/root", "script", "-qec", command, "/dev/null"], check=False, text=False,
                        timeout=PATIENCE_S)
        output: str = (done.stdout + done.stderr).decode(errors="replace")
        self.transcript.command(self.name, command, output, began)
        if done.returncode:
            raise HarnessError(f"exit code {done.returncode} on {self.name}: {command}")
        return output

    def ask(self, script: str) -> str:
        """The output of a shell script that only looks."""
        return str(self.run(["sh", "-c", script], timeout=PATIENCE_S).stdout).strip()

    def csvadm(self, *words: str) -> Any:
        return json.loads(self.run(["csvadm", "--json", *words]).stdout)

    def upload(self, source: Path) -> None:
        self.run(["sh", "-c", 'cat >"/root/$0"', source.name], input=source.read_bytes(), text=False)


class Site(Cluster):
    """Bare nodes and an empty LUN. All of it lies in the instance's own network namespaces."""

    node_class = Host

    def __init__(self, name: str, nodes: int, image: Path, transcript: Transcript) -> None:
        super().__init__(name, nodes, lun_size="16G", use_csvfs=False)
        self.instance = self.target.instance = GuideInstance(name)
        self.transcript = transcript
        for node in self.nodes:
            node.image, node.transcript = image, transcript

    def create_links(self, node: Host) -> None:
        taps.create(self.instance, node.name)

    def plug(self, box: str, net: str, up: bool) -> None:
        taps.set_link(self.instance, box, net, up)

    def build(self) -> None:
        super().build()
        fabric.batch(self.instance.netns(fabric.TARGET),
                     [f"address add {portal}/24 dev stor0" for portal in (PORTAL, SECOND_PORTAL)])

    def power_on(self, nodes: list[Host]) -> None:
        for node in nodes:
            node.begin_power_on()
        for node in nodes:
            node.finish_power_on()
