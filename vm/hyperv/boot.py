# SPDX-License-Identifier: GPL-2.0-or-later
"""The order in which a VM tries its drives. Each function returns the drives that the order names, the first first."""
import struct
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

GLOBAL_VARIABLE = "8be4df61-93ca-11d2-aa0d-00e098032b8c"  # the vendor of UEFI's Boot#### and BootOrder
SCSI_NODE = struct.Struct("<BBHHH")  # of a device path: type 3, subtype 2, length 8, target and LUN


@dataclass
class Drive:
    """channel: the VMBus instance of a SCSI controller, None on IDE; number: its place on the controller."""
    is_cd: bool
    path: str
    channel: uuid.UUID | None
    number: int


def of_bios(kinds: Sequence[str], drives: Sequence[Drive]) -> list[Drive]:
    """kinds: such as Optical and HardDrive. The BIOS boots only from IDE."""
    return [drive for kind in kinds for drive in drives
            if not drive.channel and kind.lower() == ("optical" if drive.is_cd else "harddrive")]


def options(variables: dict[str, bytes]) -> Iterator[bytes]:
    """The active load options."""
    order = variables.get(f"_{GLOBAL_VARIABLE}bootorder", b"")
    for number, in struct.iter_unpack("<H", order[:len(order) // 2 * 2]):
        option = variables.get(f"_{GLOBAL_VARIABLE}boot{number:04x}", b"")
        if option and option[0] & 1:
            yield option


def of_uefi(variables: dict[str, bytes], drives: Sequence[Drive]) -> list[Drive]:
    """variables: by their names in the configuration. An option that names only a partition stands for the disks."""
    found: list[Drive] = []
    for option in options(variables):
        if "\\efi\\".encode("utf-16-le") in option.lower():
            found += [drive for drive in drives if not drive.is_cd]
        found += [drive for drive in drives if drive.channel
                  and drive.channel.bytes_le + SCSI_NODE.pack(3, 2, SCSI_NODE.size, 0, drive.number) in option]
    return found
