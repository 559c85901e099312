# SPDX-License-Identifier: GPL-2.0-or-later
"""The control messages of vhost-user-blk (docs/interop/vhost-user.rst of QEMU). csvfs serves the rings.

A thread for each running queue waits in CSV_IOC_QUEUE (include/csv/direct.h). A message that changes a queue first
stops it, so csvfs never sees a half-changed one.
"""
import array
import contextlib
import ctypes
import errno
import fcntl
import os
import socket
import struct
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum

from .headers import (IOC_QUEUE, QUEUE_BYTES, QUEUE_DISCARDS, QUEUE_EVENT_INDEX, QUEUE_REGIONS_MAX, QUEUE_WRITE_THROUGH,
                      XATTR_GUEST_SIZE)

LIBC = ctypes.CDLL(None, use_errno=True)
SECTOR, SEGMENTS_MAX, ZERO_SECTORS_MAX = 512, 126, 1 << 21
REGION, QUEUE = struct.Struct("<QQQi4x"), struct.Struct("<QQQQiiiI20sIII")
assert (QUEUE_REGIONS_MAX + 1) * REGION.size + QUEUE.size == QUEUE_BYTES

HEADER, PAYLOAD_MAX = struct.Struct("<III"), 4096
VERSION, REPLY, NEEDS_REPLY = 1, 4, 8
FILE_KINDS = ("/memfd:", "anon_inode:[eventfd]", "socket:")
NO_DESCRIPTOR = 1 << 8
CONFIG_HAS_CHANGED = 2  # our only message

SEG_MAX, BLK_SIZE, FLUSH, TOPOLOGY, MQ, DISCARD, WRITE_ZEROES = (1 << bit for bit in (2, 6, 9, 10, 12, 13, 14))
LOG_ALL, INDIRECT, EVENT_INDEX, PROTOCOL, VERSION_1 = (1 << bit for bit in (26, 28, 29, 30, 32))
FEATURES = (SEG_MAX | BLK_SIZE | FLUSH | TOPOLOGY | MQ | WRITE_ZEROES | LOG_ALL | INDIRECT | EVENT_INDEX | PROTOCOL
            | VERSION_1)
PROTOCOL_FEATURES = sum(1 << bit for bit in (0, 1, 3, 5, 9))  # MQ, LOG_SHMFD, REPLY_ACK, BACKEND_REQ, CONFIG


class Request(IntEnum):
    GET_FEATURES = 1
    SET_FEATURES = 2
    SET_OWNER = 3
    RESET_OWNER = 4
    SET_MEM_TABLE = 5
    SET_LOG_BASE = 6
    SET_VRING_NUM = 8
    SET_VRING_ADDR = 9
    SET_VRING_BASE = 10
    GET_VRING_BASE = 11
    SET_VRING_KICK = 12
    SET_VRING_CALL = 13
    SET_VRING_ERR = 14
    GET_PROTOCOL_FEATURES = 15
    SET_PROTOCOL_FEATURES = 16
    GET_QUEUE_NUM = 17
    SET_VRING_ENABLE = 18
    SET_BACKEND_REQ_FD = 21
    GET_CONFIG = 24


class ProtocolError(Exception):
    pass


def explain(error: OSError) -> str:
    """Why a queue or a flush has failed, and what to do."""
    if error.errno == errno.EPROTO:
        return "the guest has broken a queue; reboot the guest"
    if error.errno in (errno.ENOTCONN, errno.ECONNABORTED):
        return "its mount has ended; stop the VM by force, and start it again"
    return f"{error.strerror}; see csvadm status and csvfs's log"


@dataclass
class Disk:
    """What the guest is told. limit: its size in bytes, or None for that of the file."""
    name: str
    queues: int = 1
    limit: int | None = None
    discards: bool = True
    serial: str = ""
    sector_size: int = SECTOR
    physical_sector_size: int = SECTOR


class Descriptor:
    """It is closed with its last reference."""

    def __init__(self, number: int) -> None:
        self.number = number

    def __del__(self) -> None:
        os.close(self.number)


def new_eventfd() -> Descriptor:
    number: int = LIBC.eventfd(0, os.O_NONBLOCK | os.O_CLOEXEC)
    if number < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return Descriptor(number)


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


@dataclass
class Queue:
    """rings: QEMU's addresses of the descriptors, the used and the available ring; base: the next available index."""
    size: int = 0
    rings: tuple[int, ...] = (0, 0, 0)
    base: int = 0
    kick: Descriptor | None = None
    call: Descriptor = field(default_factory=new_eventfd)  # A driver that polls has none.
    failed: bool = False
    thread: threading.Thread | None = None
    abandoned: int = 0
    stop: Descriptor = field(default_factory=new_eventfd)


class Backend:
    """image: a descriptor of the disk on csvfs, for writing. incoming: the guest has run in another QEMU.

    Any thread may call `report` with the disk's problem, or with an empty text if it has none.
    """

    def __init__(self, peer: socket.socket, image: int, disk: Disk, incoming: bool,
                 report: Callable[[str], None]) -> None:
        self.peer, self.image, self.disk, self.report = peer, image, disk, report
        self.features = 0
        self.flushed = True  # no queue has run since the last flush
        self.regions: list[Region] = []
        self.log: Region | None = None
        self.queues = [Queue() for _ in range(disk.queues)]
        self.channel: Descriptor | None = None
        self.capacity = self.told = self.measure()
        self.noted = self.read_note()
        self.inherited = self.noted if incoming and self.noted < self.capacity else 0
        fcntl.ioctl(image, IOC_QUEUE, bytes(QUEUE_BYTES))  # This tells csvfs that queues will come.

    # ---- the queues ----

    def region_of(self, at: int) -> Region:
        for region in self.regions:
            if 0 <= at - region.mapped_at < region.size:
                return region
        raise ProtocolError("a ring lies outside the guest's memory")

    def index_of(self, ring: int) -> int:
        region = self.region_of(ring)
        return int.from_bytes(os.pread(region.file.number, 2, region.offset + ring - region.mapped_at + 2), "little")

    def describe(self, queue: Queue) -> bytes:
        assert queue.kick
        descriptors, used, available = (at - self.region_of(at).mapped_at + self.region_of(at).address
                                        for at in queue.rings)
        flags = (QUEUE_EVENT_INDEX * bool(self.features & EVENT_INDEX) | QUEUE_DISCARDS * self.disk.discards
                 | QUEUE_WRITE_THROUGH * (not self.features & FLUSH))
        log = self.log.pack() if self.log and self.features & LOG_ALL else bytes(REGION.size)
        return (b"".join(map(Region.pack, self.regions)).ljust(QUEUE_REGIONS_MAX * REGION.size, b"\0") + log
                + QUEUE.pack(descriptors, available, used, self.capacity, queue.kick.number, queue.call.number,
                             queue.stop.number, flags, self.disk.serial.encode(), len(self.regions), queue.abandoned,
                             queue.size))

    def run(self, queue: Queue, description: bytes) -> None:
        try:
            while True:
                with contextlib.suppress(InterruptedError):
                    fcntl.ioctl(self.image, IOC_QUEUE, description)
                    return
        except OSError as error:
            queue.failed = True
            self.report(f"{self.disk.name} has stopped: {explain(error)}")

    def start_queues(self) -> None:
        """QEMU starts the rings of a guest that reboots during a migration before it sends the log."""
        if self.features & LOG_ALL and not self.log:
            return
        for queue in self.queues:
            if queue.kick and not queue.thread and not queue.failed:
                queue.abandoned = (queue.base - self.index_of(queue.rings[1])) % 65536
                queue.thread = threading.Thread(target=self.run, args=(queue, self.describe(queue)), daemon=True)
                self.flushed = False
                queue.thread.start()
                self.announce_size()

    def stop(self, *queues: Queue) -> None:
        """After a failure, nobody knows which requests are complete. To repeat one could overwrite newer data."""
        for queue in queues:
            if queue.thread:
                os.write(queue.stop.number, struct.pack("Q", 1))
        for queue in queues:
            if queue.thread:
                queue.thread.join()
                queue.thread = None
                os.read(queue.stop.number, 8)
                queue.base = (self.index_of(queue.rings[2]) if queue.failed else
                              (self.index_of(queue.rings[1]) + queue.abandoned) % 65536)

    def flush(self) -> None:
        """Makes the writes of a guest that stops durable, as QEMU does for its own disks.

        QEMU cannot be told of an error. The guest's next flush or a handoff's commit repeats the flush (D5).
        """
        try:
            os.fdatasync(self.image)
            self.flushed = True
        except OSError as error:
            self.report(f"cannot flush {self.disk.name}: {explain(error)}")

    # ---- the size ----

    def measure(self) -> int:
        return -(-(self.disk.limit or os.fstat(self.image).st_size) // SECTOR) * SECTOR

    def announce_size(self) -> None:
        """QEMU ignores this while its guest is paused, so each start repeats it."""
        if self.channel and self.told != self.capacity:
            with contextlib.suppress(OSError):
                os.write(self.channel.number, HEADER.pack(CONFIG_HAS_CHANGED, VERSION, 0))

    def read_note(self) -> int:
        try:
            return max(int(os.getxattr(self.image, XATTR_GUEST_SIZE)), 0)
        except (OSError, ValueError):
            return 0

    def note_size(self) -> None:
        """Leaves the size that the guest knows for the next QEMU, in case the guest migrates before it is told.

        QEMU 7.2 interrupts the guest only if a size differs from the last that it has read itself. So a destination
        first gives it the noted size, and then announces the real one.
        """
        known = self.inherited or self.told
        note = known if known < self.capacity else 0
        if note != self.noted:
            with contextlib.suppress(OSError):  # The next message of QEMU causes another try.
                if note:
                    os.setxattr(self.image, XATTR_GUEST_SIZE, str(note).encode())
                elif self.read_note():
                    os.removexattr(self.image, XATTR_GUEST_SIZE)
                self.noted = note

    def follow_size(self) -> None:
        if (size := self.measure()) != self.capacity:
            self.stop(*self.queues)
            self.capacity = size

    def config(self) -> bytes:
        """struct virtio_blk_config."""
        disk = self.disk
        self.told, self.inherited = self.inherited or self.capacity, 0
        exponent = max(disk.physical_sector_size // disk.sector_size, 1).bit_length() - 1
        return struct.pack("<Q4xI4xIB9xHIIIIIB3x", self.told // SECTOR, SEGMENTS_MAX, disk.sector_size, exponent,
                           disk.queues, ZERO_SECTORS_MAX, 1, disk.sector_size // SECTOR, ZERO_SECTORS_MAX, 1,
                           disk.discards)

    # ---- messages ----

    def set_queue(self, request: Request, payload: bytes, files: list[Descriptor]) -> bytes | None:
        index, number = struct.unpack_from("<II", payload)
        has_file = request in (Request.SET_VRING_KICK, Request.SET_VRING_CALL)
        queue = self.queues[index & ~NO_DESCRIPTOR if has_file else index]
        self.stop(queue)
        match request:
            case Request.SET_VRING_NUM:
                queue.size = number
            case Request.SET_VRING_ADDR:
                queue.rings = struct.unpack_from("<QQQ", payload, 8)
            case Request.SET_VRING_BASE:
                queue.base, queue.failed = number % 65536, False
                if not any(each.failed for each in self.queues):
                    self.report("")
            case Request.SET_VRING_KICK:
                queue.kick = files[0]
            case Request.SET_VRING_CALL:
                queue.call = new_eventfd() if index & NO_DESCRIPTOR else files[0]
            case Request.GET_VRING_BASE:
                queue.kick = None
                if not any(each.kick for each in self.queues):
                    self.log = None  # QEMU frees it with the last ring
                    self.flush()
                return struct.pack("<II", index, queue.base)
        return None

    def set_memory(self, payload: bytes, files: list[Descriptor]) -> None:
        count, = struct.unpack_from("<I", payload)
        if count != len(files):
            raise ProtocolError("the table of memory does not match its descriptors")
        self.stop(*self.queues)
        self.regions = []
        for number, file in enumerate(files):
            address, size, mapped_at, offset = struct.unpack_from("<QQQQ", payload, 8 + 32 * number)
            self.regions.append(Region(address, size, mapped_at, offset, file))

    def handle(self, request: Request, payload: bytes, files: list[Descriptor]) -> bytes | None:
        """Returns the reply, if the request has one."""
        match request:
            case Request.GET_FEATURES:
                return struct.pack("<Q", FEATURES | DISCARD * self.disk.discards)
            case Request.GET_PROTOCOL_FEATURES:
                return struct.pack("<Q", PROTOCOL_FEATURES)
            case Request.GET_QUEUE_NUM:
                return struct.pack("<Q", len(self.queues))
            case Request.GET_CONFIG:
                offset, size = struct.unpack_from("<II", payload)
                return payload[:12] + self.config().ljust(256, b"\0")[offset:offset + size]
            case Request.SET_FEATURES:
                self.stop(*self.queues)
                self.features, = struct.unpack_from("<Q", payload)
            case Request.SET_MEM_TABLE:
                self.set_memory(payload, files)
            case Request.SET_LOG_BASE:
                size, offset = struct.unpack_from("<QQ", payload)
                self.stop(*self.queues)
                self.log = Region(0, size, 0, offset, files[0]) if size else None
                return struct.pack("<Q", 0)
            case Request.SET_BACKEND_REQ_FD:
                self.channel = files[0]
                os.set_blocking(self.channel.number, False)
            case (Request.SET_VRING_NUM | Request.SET_VRING_ADDR | Request.SET_VRING_BASE | Request.GET_VRING_BASE
                  | Request.SET_VRING_KICK | Request.SET_VRING_CALL):
                return self.set_queue(request, payload, files)
        return None

    def receive(self) -> bool:
        """Serves one message. False: QEMU has ended."""
        header, control, _, _ = self.peer.recvmsg(HEADER.size, socket.CMSG_LEN(4 * QUEUE_REGIONS_MAX),
                                                  socket.MSG_WAITALL)
        files = [Descriptor(number) for _, _, numbers in control for number in array.array("i", numbers)]
        if len(header) < HEADER.size:
            return False
        request, flags, size = HEADER.unpack(header)
        # csvfs must never get a file of its own mount: closing that could wait for csvfs itself.
        if size > PAYLOAD_MAX or not all(os.readlink(f"/proc/self/fd/{file.number}").startswith(FILE_KINDS)
                                         for file in files):
            raise ProtocolError(f"message {request} is too long, or has a file that is neither a memfd nor an eventfd")
        try:
            reply = self.handle(Request(request), self.peer.recv(size, socket.MSG_WAITALL) if size else b"", files)
        except (ValueError, IndexError, struct.error) as error:
            raise ProtocolError(f"message {request} is not valid") from error
        if reply is None and flags & NEEDS_REPLY:
            reply = struct.pack("<Q", 0)
        if reply is not None:
            self.peer.sendall(HEADER.pack(request, VERSION | REPLY, len(reply)) + reply)
        return True
