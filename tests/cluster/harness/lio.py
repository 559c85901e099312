# SPDX-License-Identifier: GPL-2.0-or-later
"""LIO, the kernel's iSCSI target, in a small emulated machine inside the target's box. ../lio builds that machine.

The box bridges its link to the machine, which has the target's address. LIO keeps its default settings, except that
it asks for no password and that its LUNs are thin.
"""
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

from . import fabric
from .errors import HarnessError
from .instance import ROOT, TARGET_HOST, address
from .kernel_line import KERNEL_LINE
from .node import Node
from .shell import FAVORED, run
from .target import PORT, SECOND_PORT, Target
from .wait import wait_until

GUEST = Path(os.environ.get("CSV_GUEST_BUILD", ROOT / "build" / "guest"))
BOX_HOST = TARGET_HOST - 1  # the box's own address, for programs that tests run beside the machine
# The names of lun-witness, of the kill matrix's outsider.py and of libiscsi's tools.
TOOLS = ("iqn.2026-01.org.csvfs.witness:outside", "iqn.2026-01.local.csvfs.test:outsider",
         *(f"iqn.2007-10.com.github:sahlberg:libiscsi:iscsi-{tool}" for tool in ("inq", "ls")))

_BUILD = ROOT / "tests" / "cluster" / "lio" / "build"
_BUILD_LOCK = ROOT / "tests" / "demo" / "guest" / "build"  # That script unpacks the same kernel.
_CONFIGFS = "/sys/kernel/config/target"
# Without room for a second processor, QEMU 7.2 leaves out the guest's memory barriers, and a virtio queue can hang.
_MACHINE = ("-nodefaults", "-no-user-config", "-display", "none", "-no-reboot",
            "-machine", "q35,sata=off,smbus=off,i8042=off", "-accel", "tcg,tb-size=64",
            "-smp", "1,maxcpus=2", "-m", "256")
_INITIATOR = r"(\S+?)(?:,i,0x(\w+))?"


class Registration(NamedTuple):
    """isid is 12 hexadecimal digits, or empty if LIO has recorded none."""
    initiator: str
    isid: str
    key: int


class LioTarget(Target):
    """stop() is a power loss. Only the reservations that were made with APTPL survive it."""

    kind, role = "lio", "lio"
    tas = True
    second_portal_table = "bridge csv-second"
    second_portal_rules = f"""
        chain pass {{ type filter hook forward priority 0;
                      tcp dport {SECOND_PORT} drop; tcp sport {SECOND_PORT} drop; }}
    """

    @property
    def shared(self) -> Path:
        """The folder that the machine sees as /etc/target and /var/target."""
        return self.dir / "shared"

    @property
    def group(self) -> str:
        """The portal group's folder in the machine."""
        return f"{_CONFIGFS}/iscsi/{self.instance.iqn}/tpgt_1"

    def store(self, number: int = 1) -> str:
        """The folder of a LUN's backing store in the machine."""
        return f"{_CONFIGFS}/core/iblock_0/lun{number}"

    def numbers(self) -> list[int]:
        """Each backing file is a LUN."""
        return sorted(int(path.stem.removeprefix("lun")) for path in self.dir.glob("lun*.img"))

    def allowed(self) -> list[str]:
        path = self.dir / "initiators"
        return [*TOOLS, *(path.read_text().split() if path.exists() else [])]

    # -- commands in the machine ------------------------------------------

    def shell(self, script: str, check: bool = True, timeout: float = 30) -> subprocess.CompletedProcess:
        """Runs a script in the machine with busybox's `sh -e`. run() runs a program beside the machine instead."""
        if not self.server():
            raise HarnessError("LIO is down; start it: tests/cluster/ctl target-start")
        job = Path(tempfile.mkdtemp(dir=self.shared / "jobs"))
        (job / "script").write_text(script + "\n")
        (job / "status").touch()
        with open(self.dir / "commands", "r+b", buffering=0) as port:
            port.write(f"{job.name}\n".encode())
        status = wait_until(f"LIO's machine to run {script[:200]!r}", (job / "status").read_text, timeout, every=0.01,
                            dead=self.dead_reason(self.role))
        done = subprocess.CompletedProcess(script, int(status), (job / "stdout").read_text(),
                                           (job / "stderr").read_text())
        shutil.rmtree(job)
        if check and done.returncode != 0:
            raise HarnessError(f"exit {done.returncode} in LIO's machine: {script}\n{done.stderr}")
        return done

    def registrations(self, number: int = 1) -> list[Registration]:
        text = self.shell(f"cat {self.store(number)}/pr/res_pr_registered_i_pts").stdout
        return [Registration(name, isid, int(key, 16))
                for name, isid, key in re.findall(rf"Node: {_INITIATOR} Key: (\w+)", text)]

    def holder(self, number: int = 1) -> tuple[str, str] | None:
        """The initiator name and the ISID that hold the reservation."""
        found = re.search(rf"Initiator: {_INITIATOR}$", self.shell(f"cat {self.store(number)}/pr/res_holder").stdout)
        return (found[1], found[2] or "") if found else None

    def aptpl_active(self, number: int = 1) -> bool:
        return "Activated" in self.shell(f"cat {self.store(number)}/pr/res_aptpl_active").stdout

    # -- starting ---------------------------------------------------------

    def launch(self) -> None:
        run(["flock", _BUILD_LOCK, _BUILD], timeout=600)
        self.create_bridge()
        shutil.rmtree(self.shared / "jobs", ignore_errors=True)
        for leaf in ("jobs", "pr", "alua"):
            (self.shared / leaf).mkdir(parents=True, exist_ok=True)
        booted = self.shared / "booted"
        booted.unlink(missing_ok=True)
        if not (self.dir / "commands").exists():
            os.mkfifo(self.dir / "commands")
        self.spawn_server([*FAVORED, *self.qemu_words()])
        wait_until("LIO's machine to boot", booted.exists, every=0.02, dead=self.dead_reason(self.role))
        host, _ = self.portal
        luns = [line for index, number in enumerate(self.numbers()) for line in self.lun_lines(index, number)]
        # The link comes up last, so that no initiator finds a target without its LUNs.
        self.shell("\n".join([f"mkdir -p {self.group}", *luns, *self.acl_lines(self.allowed()),
                              f"ip address add {host}/24 dev eth0", f"mkdir {self.group}/np/{host}:{PORT}",
                              f"echo 0 >{self.group}/attrib/authentication", f"echo 1 >{self.group}/enable",
                              "echo 1 >/proc/sys/net/ipv4/conf/eth0/arp_notify",
                              "ip link set lo up", "ip link set eth0 up"]))

    def create_bridge(self) -> None:
        netns = self.instance.netns(self.name)
        if run(["ip", "-netns", netns, "link", "show", "lio0"], check=False).returncode != 0:
            fabric.batch(netns, [*fabric.bridge_lines("br0"), "address flush dev stor0", "link set stor0 master br0",
                                 f"address add {address('stor', BOX_HOST)}/24 dev br0",
                                 "tuntap add lio0 mode tap", "link set lio0 master br0 up"])

    def qemu_words(self) -> list:
        words = ["qemu-system-x86_64", "-name", "lio", *_MACHINE, "-kernel", GUEST / "vmlinux",
                 "-initrd", GUEST / "lio" / "initramfs.cpio", "-append", f"{KERNEL_LINE} ipv6.disable=1",
                 "-serial", "stdio", "-serial", f"pipe:{self.dir / 'commands'}",
                 "-fsdev", f"local,id=shared,path={self.shared},security_model=none",
                 "-device", "virtio-9p-pci,fsdev=shared,mount_tag=target",
                 "-netdev", "tap,id=stor,ifname=lio0,script=no,downscript=no",
                 "-device", "virtio-net-pci,netdev=stor,mac=52:54:00:1a:00:c8,romfile="]
        for number in self.numbers():
            # The disk has a write cache, and a flush becomes fdatasync(). Merged requests would defeat hold_write().
            words += ["-drive", f"id=lun{number},file={self.backing_file(number)},format=raw,if=none,"
                                "cache=none,aio=threads,discard=unmap,werror=report,file.locking=off",
                      "-device", f"virtio-blk-pci,drive=lun{number},request-merging=off"]
        return words

    def lun_lines(self, index: int, number: int) -> list[str]:
        store, disk = self.store(number), f"vd{chr(ord('a') + index)}"
        return [f"echo none >/sys/block/{disk}/queue/scheduler", f"echo 2 >/sys/block/{disk}/queue/nomerges",
                f"mkdir -p {store} {self.group}/lun/lun_{number}",
                f"echo udev_path=/dev/{disk} >{store}/control", f"echo 1 >{store}/enable",
                f"echo {self.serial(number)} >{store}/wwn/vpd_unit_serial",
                f"echo 1 >{store}/attrib/emulate_tpu", f"echo 1 >{store}/attrib/emulate_tpws",
                f"echo {int(self.tas)} >{store}/attrib/emulate_tas",
                *(f"printf %s {shlex.quote(saved)} >{store}/pr/res_aptpl_metadata"
                  for saved in self.saved_registrations(number)),
                f"ln -s {store} {self.group}/lun/lun_{number}/store"]

    def saved_registrations(self, number: int) -> list[str]:
        """LIO writes its APTPL file, but does not read it. On a real target, targetcli restores it in the same way."""
        path = self.shared / "pr" / f"aptpl_{self.serial(number)}"
        text = path.read_text() if path.exists() else ""
        return [",".join(entry.split()) for entry in re.findall(r"PR_REG_START: \d+(.*?)PR_REG_END", text, re.S)]

    def acl_lines(self, initiators: list[str]) -> list[str]:
        pairs = [(f"{self.group}/acls/{name}/lun_{number}", number) for name in initiators for number in self.numbers()]
        return [f"mkdir -p {' '.join(folder for folder, _ in pairs)}",
                *(f"ln -s {self.group}/lun/lun_{number} {folder}/lun" for folder, number in pairs)]

    # -- changes ----------------------------------------------------------

    def allow(self, *initiators: str) -> None:
        new = sorted(set(initiators) - set(self.allowed()))
        with open(self.dir / "initiators", "a") as file:
            file.writelines(f"{name}\n" for name in new)
        if new and self.server():
            self.shell("\n".join(self.acl_lines(new)))

    def add_lun(self, number: int) -> None:
        """The machine gets its disks when it boots, so it is restarted."""
        self.stop()
        self.start()

    def restart_without_tas(self) -> None:
        """LIO then treats a LUN reset as SCST does by default. It takes the setting only before a LUN is exported."""
        self.tas = False
        self.stop()
        self.start()

    def resets(self) -> int:
        return int(self.shell(f"cat {self.store()}/statistics/scsi_tgt_dev/resets").stdout)

    def end_connections(self, node: Node) -> None:
        """Resets them from the node's side, because the machine has no tool for that."""
        if not node.run(["ss", "-Htn", "--kill", "state", "established", "dst", self.portal[0]]).stdout:
            raise HarnessError(f"{node.name} has no connection to the target")

    def set_tcp_retries(self, count: int) -> int:
        """The machine forgets this when it stops."""
        return int(self.shell(f"sysctl -n net.ipv4.tcp_retries2; sysctl -qw net.ipv4.tcp_retries2={count}").stdout)

    def add_portal(self) -> None:
        self.shell(f"mkdir -p {self.group}/np/{self.portal[0]}:{SECOND_PORT}")
