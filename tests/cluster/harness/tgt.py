# SPDX-License-Identifier: GPL-2.0-or-later
"""tgtd as the target.

`rdwr` with `direct`, because tgt's aio backing store ignores SYNCHRONIZE CACHE
and FUA, which would make every crash test worthless.
"""
import contextlib
import ctypes
import os
import re
import socket
import struct
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from . import procs
from .errors import HarnessError
from .instance import ROOT
from .node import Node
from .shell import tail
from .target import PORT, SECOND_PORT, Target
from .wait import wait_until

CONTROL_PORT = "7"  # private by /run of the box; not 0, so a host's tgtadm never hits it by chance
_TID = "1"
FREED_KEY = ROOT / "build" / "lib" / "freed-key.so"


class TgtTarget(Target):
    """It accepts every initiator, and forgets its reservations when it stops."""

    kind, role = "tgt", "tgtd"
    options: tuple[str, ...] = ()  # of tgtd
    send_buffers = "4096 1048576 4194304"  # as in docs/DISKS.md; tgtd takes them when it starts
    second_portal_table = "inet csv-second"
    second_portal_rules = f"""
        chain in {{ type filter hook input priority 0; tcp dport {SECOND_PORT} drop; }}
        chain out {{ type filter hook output priority 0; tcp sport {SECOND_PORT} drop; }}
    """

    def launch(self) -> None:
        self.run(["sysctl", "-w", f"net.ipv4.tcp_wmem={self.send_buffers}"], check=False)  # A container may forbid it.
        self.spawn_server(["env", f"FREED_KEY={self.dir / 'freed'}", "tgtd", "-f", "-C", CONTROL_PORT, *self.options],
                          FREED_KEY)
        wait_until("tgtd to answer its control port", self.answers, 10,
                   dead=self.dead_reason("tgtd"))
        if f":{PORT}" not in self.tgtadm(["--op", "show", "--mode", "portal"]).stdout:
            raise HarnessError(f"tgtd listens on no port:\n{tail(self.dir / 'tgtd.log')}")
        self.admin("new", "target", "-T", self.instance.iqn)
        for number in range(1, self.luns + 1):
            self.add_lun(number)
        self.admin("bind", "target", "-I", "ALL")

    def add_lun(self, number: int) -> None:
        lun = ["--lun", str(number)]
        self.admin("new", "logicalunit", *lun, "-b", self.backing_file(number),
                   "--bstype", "rdwr", "--bsoflags", "direct")
        # Thin: UNMAP and WRITE SAME work.
        self.admin("update", "logicalunit", *lun, "--params",
                   f"thin_provisioning=1,scsi_sn={self.serial(number)}")

    def allow(self, *initiators: str) -> None:
        """Every name may log in already."""

    @contextlib.contextmanager
    def overwrite_freed(self, key: int, kind: int) -> Iterator[None]:
        """The memory of each registration that tgtd frees meanwhile shows this key and this reservation type."""
        if FREED_KEY.name not in Path(f"/proc/{self.pid_of(self.role)}/maps").read_text():
            raise HarnessError(f"the target was started without {FREED_KEY}; run make build-common")
        file = self.dir / "freed"
        file.write_bytes(struct.pack("Q33xB", key, kind))
        try:
            yield
        finally:
            file.unlink()

    def end_connections(self, node: Node) -> None:
        """Shuts tgtd's sockets down. tgtadm would leave them open until their commands have ended."""
        listed = self.run(["ss", "-Htnp", "state", "established", "dst", node.address("stor")]).stdout
        found = re.findall(r"pid=(\d+),fd=(\d+)", listed)
        if not found:
            raise HarnessError(f"{node.name} has no connection to the target")
        for pid, descriptor in found:
            process = os.pidfd_open(int(pid))
            with socket.socket(fileno=ctypes.CDLL(None).pidfd_getfd(process, int(descriptor), 0)) as connection:
                connection.shutdown(socket.SHUT_RDWR)
            os.close(process)

    def set_tcp_retries(self, count: int) -> int:
        before = int(self.run(["sysctl", "-n", "net.ipv4.tcp_retries2"]).stdout)
        self.run(["sysctl", "-w", f"net.ipv4.tcp_retries2={count}"])
        return before

    def add_portal(self) -> None:
        host, _ = self.portal
        self.tgtadm(["--op", "new", "--mode", "portal", "--param", f"portal={host}:{SECOND_PORT}"])

    def tgtadm(self, words: Iterable[object], **options: Any) -> subprocess.CompletedProcess:
        """Run tgtadm against this tgtd."""
        return self.run(["tgtadm", "-C", CONTROL_PORT, "--lld", "iscsi", *words], **options)

    def admin(self, verb: str, mode: str, *words: object) -> subprocess.CompletedProcess:
        """One change to our target."""
        return self.tgtadm(["--op", verb, "--mode", mode, "--tid", _TID, *words])

    def answers(self) -> bool:
        """Whether tgtd obeys tgtadm."""
        return self.tgtadm(["--op", "show", "--mode", "system"], check=False).returncode == 0


class RenamedTgtTarget(TgtTarget):
    """tgt with a scsi_id, as is usual for multipath. csvfs cannot tell then that it is tgt."""

    kind = "tgt-renamed"

    def add_lun(self, number: int) -> None:
        super().add_lun(number)
        self.admin("update", "logicalunit", "--lun", str(number), "--params", f"scsi_id=lun{number},vendor_id=ANY")


class CtlTarget(TgtTarget):
    """tgt behind the fault proxy, with the habits of FreeBSD's CTL.

    The proxy refuses the moves by which csvfs keeps tgt's reservation whole. So tests must spare the last node, which
    has made the reservation.
    """

    kind = "ctl"
    options = ("--iscsi", f"portal=127.0.0.1:{PORT}")

    def launch(self) -> None:
        super().launch()
        host, _ = self.portal
        proxy = ROOT / "tests" / "cluster" / "fault_proxy.py"
        self.spawn("proxy", ["/usr/bin/python3", proxy, "--profile", self.kind, host])
        wait_until("the proxy to listen", lambda: self.run(["ss", "-Hltn", "src", host]).stdout,
                   dead=self.dead_reason("proxy"))

    def stop(self) -> None:
        procs.kill_all(lambda: {self.pid_of("proxy")} - {None}, "proxy")
        super().stop()
