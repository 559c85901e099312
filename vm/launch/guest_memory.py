# SPDX-License-Identifier: GPL-2.0-or-later
"""The guest's memory as QEMU describes it to the process of a direct disk, and as that describes it to csvfs."""
import fcntl
import mmap
import os
import struct
from dataclasses import dataclass
from pathlib import Path

from .headers import QUEUE_REGIONS_MAX, QUEUE_TABLE, QUEUE_TABLE_MAX

REGION, FROM_QEMU = struct.Struct("<QQQi4x"), struct.Struct("<QQQQ")


class ProtocolError(Exception):
    pass


class Descriptor:
    """It is closed with its last reference."""

    def __init__(self, number: int) -> None:
        self.number = number

    def __del__(self) -> None:
        os.close(self.number)

    def is_a(self, kind: str) -> bool:
        """csvfs must never get a file of its own mount: closing that could wait for csvfs itself."""
        return os.readlink(f"/proc/self/fd/{self.number}").startswith(kind)


@dataclass
class Region:
    """address: in the guest; mapped_at: in QEMU."""
    address: int
    size: int
    mapped_at: int
    offset: int
    file: Descriptor

    def pack(self) -> bytes:
        return REGION.pack(self.address, self.size, self.offset, self.file.number)


def is_private(qemu: int, at: int) -> bool:
    """QEMU before 8.2 also passes the file of memory that it maps privately. That file lacks the guest's data."""
    for line in Path(f"/proc/{qemu}/maps").read_bytes().splitlines():
        span, rights = line.split()[:2]
        start, end = (int(each, 16) for each in span.split(b"-"))
        if start <= at < end:
            return rights.endswith(b"p")
    return False


class Memory:
    """unshared: the addresses of the regions that csvfs cannot use. A request for such memory stops its queue."""

    def __init__(self, qemu: int) -> None:
        self.qemu = qemu
        self.regions: dict[int, Region] = {}
        self.unshared: set[int] = set()
        self.table: Descriptor | None = None

    def add(self, description: bytes, file: Descriptor) -> None:
        address, size, mapped_at, offset = FROM_QEMU.unpack_from(description)
        self.remove(description)
        if len(self.regions) == QUEUE_TABLE_MAX:
            raise ProtocolError("the guest has too many memory slots")
        if (file.is_a("/memfd:") and os.fstatvfs(file.number).f_bsize == mmap.PAGESIZE
                and not is_private(self.qemu, mapped_at)):
            self.regions[address] = Region(address, size, mapped_at, offset, file)
        else:
            self.unshared.add(address)

    def remove(self, description: bytes) -> None:
        address = FROM_QEMU.unpack_from(description)[0]
        self.regions.pop(address, None)
        self.unshared.discard(address)
        self.table = None

    def region_of(self, at: int) -> Region:
        for region in self.regions.values():
            if 0 <= at - region.mapped_at < region.size:
                return region
        raise ProtocolError("a ring lies outside the guest's shared memory")

    def address_of(self, at: int) -> int:
        region = self.region_of(at)
        return at - region.mapped_at + region.address

    def index_of(self, ring: int) -> int:
        region = self.region_of(ring)
        return int.from_bytes(os.pread(region.file.number, 2, region.offset + ring - region.mapped_at + 2), "little")

    def describe(self) -> tuple[bytes, int]:
        """The array `region` of CSV_IOC_QUEUE, and its flag. It is valid until the memory changes."""
        packed, flag = b"".join(map(Region.pack, self.regions.values())), 0
        if len(self.regions) > QUEUE_REGIONS_MAX:
            if not self.table:
                self.table = Descriptor(os.memfd_create("regions", os.MFD_ALLOW_SEALING | os.MFD_CLOEXEC))
                os.write(self.table.number, packed)
                fcntl.fcntl(self.table.number, fcntl.F_ADD_SEALS, fcntl.F_SEAL_SHRINK)
            packed, flag = Region(0, len(packed), 0, 0, self.table).pack(), QUEUE_TABLE
        return packed.ljust(QUEUE_REGIONS_MAX * REGION.size, b"\0"), flag
