# SPDX-License-Identifier: GPL-2.0-or-later
"""This node's directories and programs. They come from the environment, never from the volume."""
import json
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .resolver import Resolver


@dataclass
class Node:
    """wrapper: the program that gives a process the VM's name; note: the file that tells csvlockd QEMU's pid."""
    run_dir: Path
    boot_dir: Path
    log_dir: Path
    qemu: str
    wrapper: str
    note: str = ""
    drained: Path = Path("/var/lib/csvfs/drained")
    parser: str = "csv-vm-parse"
    tls_helper: str = "csv-vm-exec"
    known_id: int | None = None

    @classmethod
    def from_environment(cls, env: Mapping[str, str], programs: Path) -> "Node":
        """The packaged defaults unless the environment overrides them; programs: the directory of csvadm."""
        return cls(Path(env.get("CSV_RUN_DIR", "/run/csvfs")) / "vm",
                   Path(env.get("CSV_VM_BOOT_DIR", "/var/lib/csvfs/boot")),
                   Path(env.get("CSV_VM_LOG_DIR", "/var/log/csvfs/vm")),
                   env.get("CSV_QEMU", "qemu-system-x86_64"),
                   env.get("CSV_VM_EXEC", str(programs / "csv-vm-exec")),
                   env.get("CSV_INCOMING_FILE", ""),
                   Path(env.get("CSV_STATE_DIR", "/var/lib/csvfs")) / "drained",
                   str(programs / "csv-vm-parse"),
                   str(programs / "csv-vm-exec"))

    @property
    def csvadm(self) -> Path:
        """It lies beside the parser."""
        return Path(self.parser).with_name("csvadm")

    @property
    def resolver(self) -> Resolver:
        return Resolver(self.parser)

    def status(self) -> Any:
        answer = subprocess.run([self.csvadm, "--json", "status"], capture_output=True, check=False).stdout
        return json.loads(answer or "{}")

    def cluster_id(self) -> int | None:
        """This node's id in corosync. None if csvlockd has never answered."""
        if self.known_id is None:
            self.known_id = (self.status().get("node") or {}).get("id")
        return self.known_id

    def cluster_mounts(self) -> list[Path]:
        return [Path(volume["mount"]) for volume in self.status().get("volumes", []) if volume["engine"] != "local"]

    def as_vm(self, name: str) -> list[str]:
        """The prefix of a command whose process is to be part of that VM."""
        return [self.wrapper, name] if self.wrapper else []

    def run_file(self, name: str, kind: str) -> Path:
        """Path of one of a VM's runtime files; kind: qmp, serial, lock, err, definition."""
        return self.run_dir / f"{name}.{kind}"
