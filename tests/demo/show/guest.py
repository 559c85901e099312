# SPDX-License-Identifier: GPL-2.0-or-later
"""The demo's guest: Linux on a fixed VHD, with a dynamic VHDX as a direct disk, and a network card."""
from harness.instance import MOUNT_POINT
from vm import disk, linux

from .stage import VM

MAC = "52:54:00:c5:f5:01"
SEED = 1
VHDX = f"{MOUNT_POINT}/{VM}-data.vhdx"


def make(stage, node, accel):
    """Both disks and the definition on the volume; what csvadm says of the VHD."""
    # With small blocks, nearly every record that the guest copies there allocates one.
    stage.adm(node, "vhd", "create", VHDX, "--type", "dynamic", "--size", disk.GUEST_DISK, "--block-size", "1M")
    text = linux.definition(VM, f"{VM}.vhd", accel=accel, bridge="vmbr0", mac=MAC, size=disk.GUEST_DISK,
                            append=linux.append_line(seed=SEED, address="10.77.4.100/24") + " csv.copy=/dev/vdb")
    text += f"[disk 1]\npath = {VHDX}\nio = direct\n"
    return stage.make_vm(node, disk.GUEST_DISK, text)
