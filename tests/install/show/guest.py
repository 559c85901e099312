# SPDX-License-Identifier: GPL-2.0-or-later
"""The VM on the nodes. It is the boot-sector guest, which writes numbered records and reports each one."""
import re
import struct
from pathlib import Path

from harness import HarnessError, wait_until
from harness.instance import ROOT
from harness.shell import run
from vm import bootsector

from .site import PATIENCE_S, Host

MORE_RECORDS = 20
PAUSES = "/run/guest-pauses"


def make_image(folder: Path) -> Path:
    """The guide's debian.qcow2."""
    raw, image = folder / "guest.raw", folder / "debian.qcow2"
    raw.write_bytes(bootsector.code().ljust(bootsector.DISK_SIZE, b"\0"))
    run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, image])
    return image


def serial_log(node: Host, name: str) -> str:
    log = node.ask(f"cat /var/log/csvfs/vm/{name}.log")
    if error := re.search(r"^E .*", log, re.M):
        raise HarnessError(f"the guest {name} on {node.name} reports: {error[0]}")
    return log


def acknowledged(node: Host, name: str) -> int:
    """The number of the last record that the guest has reported on this node, or -1."""
    return max(map(int, re.findall(r"^R (\d+) 0", serial_log(node, name), re.M)), default=-1)


def check_writes(node: Host, name: str, more: int = MORE_RECORDS) -> int:
    """Waits for more records, and returns the last one's number."""
    goal = acknowledged(node, name) + more
    wait_until(f"{name} to write on {node.name}", lambda: acknowledged(node, name) >= goal, PATIENCE_S, every=2)
    node.transcript.write(f"ok: {name} keeps writing on {node.name}, and has passed record {goal}")
    return goal


def watch_pauses(node: Host, name: str) -> None:
    node.upload(ROOT / "tests" / "install" / "watch-pauses")
    node.ask(f"systemd-run --unit=watch-pauses --property=StandardOutput=append:{PAUSES}"
             f" python3 /root/watch-pauses /var/log/csvfs/vm/{name}.log")
    wait_until(f"the first pause on {node.name}", lambda: node.ask(f"head -n 1 {PAUSES} || true"), PATIENCE_S, every=2)


def forget_pauses(node: Host) -> None:
    node.ask(f": >{PAUSES}")


def longest_pause(node: Host) -> float:
    """The longest time between two records since forget_pauses(), in seconds of the node's clock."""
    return max(map(float, node.ask(f"cat {PAUSES}").split()))


def check_disk(node: Host, disk: str, last: int) -> None:
    """The disk of a stopped VM has all records up to `last`, and any that follow them without a gap."""
    image, raw = node.dir / "copy.qcow2", node.dir / "copy.raw"
    image.write_bytes(node.run(["cat", disk], text=False).stdout)
    run(["qemu-img", "convert", "-f", "qcow2", "-O", "raw", image, raw])
    data = raw.read_bytes()
    newest = max(struct.unpack_from("<I", data, bootsector.offset(slot))[0] for slot in range(bootsector.SLOTS))
    lost = bootsector.lost(raw, range(max(last, newest - 1) + 1))
    node.transcript.check(f"{node.name} reads every acknowledged record from {disk} (0 to {last})",
                          last >= 0 and not lost, f"lost: {lost}")
