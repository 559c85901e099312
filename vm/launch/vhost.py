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
from dataclasses import dataclass, field
from enum import IntEnum

from .guest_memory import FROM_QEMU, REGION, Descriptor, Memory, ProtocolError, Region
from .headers import (IOC_QUEUE, QUEUE_BYTES, QUEUE_DISCARDS, QUEUE_EVENT_INDEX, QUEUE_NO_WAIT, QUEUE_REGIONS_MAX,
                      QUEUE_TABLE, QUEUE_TABLE_MAX, QUEUE_WRITE_THROUGH, XATTR_GUEST_SIZE)
from .trouble import Trouble

LIBC = ctypes.CDLL(None, use_errno=True)
SECTOR, SEGMENTS_MAX, ZERO_SECTORS_MAX = 512, 126, 1 << 21
QUEUE = struct.Struct("<QQQQiiiI20sIII")
assert (QUEUE_REGIONS_MAX + 1) * REGION.size + QUEUE.size == QUEUE_BYTES

HEADER, PAYLOAD_MAX = struct.Struct("<III"), 4096
VERSION, REPLY, NEEDS_REPLY = 1, 4, 8
NO_DESCRIPTOR = 1 << 8
EVENTFD = "anon_inode:[eventfd]"
CONFIG_HAS_CHANGED = 2  # our only message

SEG_MAX, BLK_SIZE, FLUSH, TOPOLOGY, MQ, DISCARD, WRITE_ZEROES = (1 << bit for bit in (2, 6, 9, 10, 12, 13, 14))
LOG_ALL, INDIRECT, EVENT_INDEX, PROTOCOL, VERSION_1 = (1 << bit for bit in (26, 28, 29, 30, 32))
FEATURES = (SEG_MAX | BLK_SIZE | FLUSH | TOPOLOGY | MQ | WRITE_ZEROES | LOG_ALL | INDIRECT | EVENT_INDEX | PROTOCOL
            | VERSION_1)
PROTOCOL_FEATURES = sum(1 << bit for bit in (0, 1, 3, 5, 9))  # MQ, LOG_SHMFD, REPLY_ACK, BACKEND_REQ, CONFIG
MEM_SLOTS = 1 << 15

STUCK = {errno.ENOSPC: "waits, because the volume of {!a} is full; make space there, and resume the guest",
         errno.EROFS: "has stopped, because the volume of {!a} is fenced or has failed; stop the VM by force, and start"
                      " it on another node"}
UNSHARED = "the guest uses memory that csvfs cannot share; restart the VM without the memory that was added"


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
    GET_MAX_MEM_SLOTS = 36
    ADD_MEM_REG = 37
    REM_MEM_REG = 38


def explain(error: OSError) -> str:
    """Why a queue or a flush has failed, and what to do."""
    if error.errno == errno.EPROTO:
        return "the guest has broken a queue; reboot the guest"
    if error.errno in (errno.ENOTCONN, errno.ECONNABORTED):
        return "its mount has ended; stop the VM by force, and start it again"
    return f"{error.strerror}; see csvadm status and csvfs's log"


@dataclass
class Disk:
    """What the guest is told. limit: its size in bytes, or None for that of the file. domain: libvirt's UUID."""
    name: str
    queues: int = 1
    limit: int | None = None
    discards: bool = True
    serial: str = ""
    sector_size: int = SECTOR
    physical_sector_size: int = SECTOR
    domain: str = ""


def only(files: list[Descriptor], kind: str) -> Descriptor:
    if len(files) != 1 or not files[0].is_a(kind):
        raise ValueError(kind)
    return files[0]


def new_eventfd() -> Descriptor:
    number: int = LIBC.eventfd(0, os.O_NONBLOCK | os.O_CLOEXEC)
    if number < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return Descriptor(number)


@dataclass
class Queue:
    """rings: QEMU's addresses of the descriptors, the used and the available ring; base: the next available index."""
    size: int = 0
    rings: tuple[int, ...] = (0, 0, 0)
    base: int = 0
    kick: Descriptor | None = None
    call: Descriptor = field(default_factory=new_eventfd)  # A driver that polls has none.
    failed: bool = False
    stuck: bool = False  # a request has had to wait for the volume
    thread: threading.Thread | None = None
    abandoned: int = 0
    stop: Descriptor = field(default_factory=new_eventfd)


class Backend:
    """image: a descriptor of the disk on csvfs, for writing. incoming: the guest has run in another QEMU."""

    def __init__(self, peer: socket.socket, qemu: int, image: int, disk: Disk, incoming: bool,
                 trouble: Trouble) -> None:
        self.peer, self.image, self.disk, self.trouble = peer, image, disk, trouble
        self.features = 0
        self.flushed = True  # no queue has run since the last flush
        self.memory, self.memory_changes = Memory(qemu), False
        self.log: Region | None = None
        self.queues = [Queue() for _ in range(disk.queues)]
        self.channel: Descriptor | None = None
        self.capacity = self.told = self.measure()
        self.noted = self.read_note()
        self.inherited = self.noted if incoming and self.noted < self.capacity else 0
        # This also tells csvfs that queues will come.
        question = QUEUE.pack(*[0] * 7, QUEUE_TABLE, b"", 0, 0, 0).rjust(QUEUE_BYTES, b"\0")
        self.has_slots = bool(fcntl.ioctl(image, IOC_QUEUE, bytearray(question)))

    # ---- the queues ----

    def describe(self, queue: Queue, flags: int) -> bytes:
        assert queue.kick
        descriptors, used, available = map(self.memory.address_of, queue.rings)
        regions, table = self.memory.describe()
        flags |= (table | QUEUE_EVENT_INDEX * bool(self.features & EVENT_INDEX) | QUEUE_DISCARDS * self.disk.discards
                  | QUEUE_WRITE_THROUGH * (not self.features & FLUSH))
        log = self.log.pack() if self.log and self.features & LOG_ALL else bytes(REGION.size)
        return regions + log + QUEUE.pack(descriptors, available, used, self.capacity, queue.kick.number,
                                          queue.call.number, queue.stop.number, flags, self.disk.serial.encode(),
                                          len(self.memory.regions), queue.abandoned, queue.size)

    def serve(self, description: bytes) -> None:
        while True:
            with contextlib.suppress(InterruptedError):
                fcntl.ioctl(self.image, IOC_QUEUE, description)
                return

    def run(self, queue: Queue, until_stuck: bytes, until_stopped: bytes) -> None:
        """Once a request has to wait, the queue goes on until the guest is paused (D4)."""
        try:
            try:
                return self.serve(until_stuck)
            except OSError as error:
                if error.errno in STUCK:
                    queue.stuck = True
                    why = STUCK[error.errno].format(os.readlink(f"/proc/self/fd/{self.image}"))
                    self.trouble.report(f"{self.disk.name} {why}", pause=True, passes=error.errno == errno.ENOSPC)
                elif error.errno != errno.EINVAL:  # That is the answer of release 0.3.0, also after a rollback.
                    raise
            self.serve(until_stopped)
        except OSError as error:
            queue.failed = True
            is_guests = error.errno == errno.EPROTO and not self.memory.unshared
            why = UNSHARED if error.errno == errno.EPROTO and not is_guests else explain(error)
            self.trouble.report(f"{self.disk.name} has stopped: {why}", pause=not is_guests)

    def start_queues(self) -> None:
        """QEMU starts the rings of a guest that reboots during a migration before it sends the log."""
        if self.memory_changes or self.features & LOG_ALL and not self.log:
            return
        for queue in self.queues:
            if queue.kick and not queue.thread and not queue.failed:
                queue.abandoned = (queue.base - self.memory.index_of(queue.rings[1])) % 65536
                queue.thread = threading.Thread(target=self.run, daemon=True, args=(
                    queue, self.describe(queue, QUEUE_NO_WAIT), self.describe(queue, 0)))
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
                queue.base = (self.memory.index_of(queue.rings[2]) if queue.failed else
                              (self.memory.index_of(queue.rings[1]) + queue.abandoned) % 65536)

    def flush(self) -> None:
        """Makes the writes of a guest that stops durable, as QEMU does for its own disks.

        QEMU cannot be told of an error. The guest's next flush or a handoff's commit repeats the flush (D5).
        """
        try:
            os.fdatasync(self.image)
            self.flushed = True
        except OSError as error:
            if not self.trouble.pauses:  # That reason says more.
                self.trouble.report(f"cannot flush {self.disk.name}: {explain(error)}")

    # ---- the size ----

    def measure(self) -> int:
        return -(-(self.disk.limit or os.fstat(self.image).st_size) // SECTOR) * SECTOR

    def notify_qemu(self) -> bool:
        """Makes it read the configuration. It ignores this while its rings are stopped."""
        with contextlib.suppress(OSError):
            return bool(self.channel and os.write(self.channel.number, HEADER.pack(CONFIG_HAS_CHANGED, VERSION, 0)))
        return False

    def announce_size(self) -> None:
        """Each start repeats it, because the guest may have been paused."""
        if self.told != self.capacity:
            self.notify_qemu()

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
                queue.base, queue.failed, queue.stuck = number % 65536, False, False
                if not any(each.failed or each.stuck for each in self.queues):
                    self.trouble.report("")
            case Request.SET_VRING_KICK:
                queue.kick = only(files, EVENTFD)
            case Request.SET_VRING_CALL:
                queue.call = new_eventfd() if index & NO_DESCRIPTOR else only(files, EVENTFD)
            case Request.GET_VRING_BASE:
                queue.kick = None
                if not any(each.kick for each in self.queues):
                    self.log = None  # QEMU frees it with the last ring
                    self.trouble.note_rings_stopped()
                    self.flush()
                return struct.pack("<II", index, queue.base)
        return None

    def set_memory(self, request: Request, payload: bytes, files: list[Descriptor]) -> None:
        """QEMU changes a region by removing it and adding its parts, and does not say when it has finished.

        It answers a notice of a changed configuration only then, so the queues wait for that or any other message.
        """
        self.stop(*self.queues)
        if request == Request.ADD_MEM_REG:
            self.memory.add(payload[8:], files[0])
        elif request == Request.REM_MEM_REG:
            self.memory.remove(payload[8:])
            self.memory_changes = self.memory_changes or self.notify_qemu()
        elif struct.unpack_from("<I", payload)[0] != len(files):
            raise ProtocolError("the table of memory does not match its descriptors")
        else:
            self.memory = Memory(self.memory.qemu)
            for number, file in enumerate(files):
                self.memory.add(payload[8 + FROM_QEMU.size * number:], file)

    def handle(self, request: Request, payload: bytes, files: list[Descriptor]) -> bytes | None:
        """Returns the reply, if the request has one."""
        match request:
            case Request.GET_FEATURES:
                return struct.pack("<Q", FEATURES | DISCARD * self.disk.discards)
            case Request.GET_PROTOCOL_FEATURES:
                return struct.pack("<Q", PROTOCOL_FEATURES | MEM_SLOTS * self.has_slots)
            case Request.GET_MAX_MEM_SLOTS:
                return struct.pack("<Q", QUEUE_TABLE_MAX)
            case Request.GET_QUEUE_NUM:
                return struct.pack("<Q", len(self.queues))
            case Request.GET_CONFIG:
                offset, size = struct.unpack_from("<II", payload)
                return payload[:12] + self.config().ljust(256, b"\0")[offset:offset + size]
            case Request.SET_FEATURES:
                self.stop(*self.queues)
                self.features, = struct.unpack_from("<Q", payload)
            case Request.SET_MEM_TABLE | Request.ADD_MEM_REG | Request.REM_MEM_REG:
                self.set_memory(request, payload, files)
            case Request.SET_LOG_BASE:
                size, offset = struct.unpack_from("<QQ", payload)
                self.stop(*self.queues)
                self.log = Region(0, size, 0, offset, only(files, "/memfd:")) if size else None
                return struct.pack("<Q", 0)
            case Request.SET_BACKEND_REQ_FD:
                self.channel = only(files, "socket:")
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
        if size > PAYLOAD_MAX:
            raise ProtocolError(f"message {request} is too long")
        payload = self.peer.recv(size, socket.MSG_WAITALL) if size else b""
        self.memory_changes &= request in (Request.ADD_MEM_REG, Request.REM_MEM_REG)
        is_known = request in list(Request)
        try:
            reply = self.handle(Request(request), payload, files) if is_known else None
        except (ValueError, IndexError, struct.error) as error:
            raise ProtocolError(f"message {request} is not valid") from error
        if reply is None and flags & NEEDS_REPLY:
            reply = struct.pack("<Q", not is_known)
        if reply is not None:
            self.peer.sendall(HEADER.pack(request, VERSION | REPLY, len(reply)) + reply)
        return True
