# SPDX-License-Identifier: GPL-2.0-or-later
"""The iSCSI name that csvfs uses on a node. It follows csv_initiator_name() in lib/bdev/iscsi_auth.c."""
import re
from pathlib import Path

from .node import Node


def crc32c(data: bytes) -> int:
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return crc ^ 0xffffffff


def read_name(path: Path) -> str:
    found = re.search(r"^(?:InitiatorName=)?([^#\s]+)", path.read_text(), re.M) if path.exists() else None
    return found[1] if found else ""


def name_of(node: Node) -> str:
    """All nodes have the host's machine id."""
    machine = crc32c(read_name(Path("/etc/machine-id")).encode())
    return read_name(node.dir / "etc" / "initiatorname") or f"iqn.2026-01.local.csvfs:{node.name}.{machine:08x}"
