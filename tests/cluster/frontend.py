# SPDX-License-Identifier: GPL-2.0-or-later
"""Plays QEMU and a guest's virtio-blk driver for a direct disk, whose process it starts as vm-launch does."""
import contextlib
import copy
import fcntl
import mmap
import os
import select
import socket
import struct
import subprocess
import sys

from harness.instance import BIN, ROOT
from harness.wait import PATIENCE_S

sys.path.append(str(ROOT / "vm"))

from launch import direct  # noqa: E402

MIB, PAGE, SECTOR = 1 << 20, 4096, 512
MEMORY, MAPPED_AT, SIZE = 64 * MIB, 1 << 40, 256
DESCRIPTORS, AVAILABLE, USED, HEADERS, TABLES, DATA = 0x1000, 0x3000, 0x5000, 0x10000, MIB, 4 * MIB
READ, WRITE, FLUSH, GET_ID, DISCARD, ZERO = 0, 1, 4, 8, 11, 13
OK, IOERR, UNSUPPORTED = 0, 1, 2
NEXT, WRITABLE, INDIRECT = 1, 2, 4
F_FLUSH, F_LOG, F_EVENT_INDEX = 1 << 9, 1 << 26, 1 << 29
SET_FEATURES, SET_MEMORY, SET_LOG, SET_SIZE, SET_RINGS, SET_BASE, GET_BASE, SET_KICK, SET_CALL = 2, 5, 6, *range(8, 14)
SET_CHANNEL, GET_CONFIG, ADD_REGION, REMOVE_REGION = 21, 24, 37, 38


def memory_file(size, seals=fcntl.F_SEAL_SHRINK, flags=0):
    fd = os.memfd_create("memory-backend-memfd", os.MFD_ALLOW_SEALING | flags)
    os.ftruncate(fd, size)
    fcntl.fcntl(fd, fcntl.F_ADD_SEALS, seals)
    return open(fd, "r+b", buffering=0)


class Frontend:
    """One queue. Each request has one descriptor in the ring, which leads to its own indirect table."""
    index = origin = 0  # of the queue, and the guest's address of self.memory

    def __init__(self, path, features=F_FLUSH | F_EVENT_INDEX, seals=fcntl.F_SEAL_SHRINK, **disk):
        self.image, self.features = open(path, "r+b", buffering=0), features
        self.file = memory_file(MEMORY, seals)
        self.memory = mmap.mmap(self.file.fileno(), MEMORY)
        self.kick, self.call = os.eventfd(0, os.EFD_NONBLOCK), os.eventfd(0, os.EFD_NONBLOCK)
        self.offered = self.seen = 0
        self.in_flight = set()
        self.disk = direct.Disk("[disk 0]", **disk)
        self.connect()
        self.start()

    def connect(self):
        self.socket, theirs = socket.socketpair()
        self.socket.settimeout(PATIENCE_S)
        held = os.open(f"/proc/self/fd/{self.image.fileno()}", os.O_PATH)
        with theirs:
            self.process = direct.spawn(BIN / "csv-vm-direct", os.getpid(), theirs, held, self.disk, subprocess.PIPE)
        os.close(held)

    def disconnect(self):
        """Returns what the process has said."""
        self.socket.close()
        return self.process.communicate(timeout=PATIENCE_S)[1]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if not self.process.stderr.closed:
            print(self.disconnect())
        for each in (self.memory, self.file, self.image):
            each.close()
        os.close(self.kick)
        os.close(self.call)

    # ---- QEMU ----

    def send(self, request, payload=b"", fds=()):
        socket.send_fds(self.socket, [struct.pack("<III", request, 1 | 8, len(payload)) + payload], fds)
        answered, _, size = struct.unpack("<III", self.socket.recv(12, socket.MSG_WAITALL))
        assert answered == request
        return self.socket.recv(size)

    def start(self, base=0):
        self.send(SET_FEATURES, struct.pack("<Q", self.features))
        half = MEMORY // 2
        self.send(SET_MEMORY, struct.pack("<Q8Q", 2, 0, half, MAPPED_AT, 0, half, half, MAPPED_AT + half, half),
                  [self.file.fileno()] * 2)
        self.start_ring(base)

    def start_ring(self, base=0):
        rings = (MAPPED_AT + self.origin + at for at in (DESCRIPTORS, USED, AVAILABLE))
        self.send(SET_SIZE, struct.pack("<II", self.index, SIZE))
        self.send(SET_BASE, struct.pack("<II", self.index, base))
        self.send(SET_RINGS, struct.pack("<4Q8x", self.index, *rings))
        self.send(SET_KICK, struct.pack("<Q", self.index), [self.kick])
        self.send(SET_CALL, struct.pack("<Q", self.index), [self.call])

    def stop(self):
        return struct.unpack("<II", self.send(GET_BASE, struct.pack("<Q", self.index)))[1]

    @contextlib.contextmanager
    def other_queue(self, index):
        """It has a region of its own, and its requests count their addresses from there."""
        other = copy.copy(self)
        other.index, other.origin, other.offered, other.seen, other.in_flight = index, index * MEMORY, 0, 0, set()
        other.kick, other.call = os.eventfd(0, os.EFD_NONBLOCK), os.eventfd(0, os.EFD_NONBLOCK)
        with memory_file(MEMORY) as other.file, mmap.mmap(other.file.fileno(), MEMORY) as other.memory:
            try:
                self.add_region(other.origin, MEMORY, other.file)
                other.start_ring()
                yield other
            finally:
                os.close(other.kick)
                os.close(other.call)

    def add_region(self, address, size, file, offset=0, mapped_at=None):
        self.send(ADD_REGION, struct.pack("<8x4Q", address, size, mapped_at or MAPPED_AT + address, offset),
                  [file.fileno()])

    def start_log(self, log):
        self.send(SET_LOG, struct.pack("<QQ", MEMORY // PAGE // 8, 0), [log.fileno()])
        self.features |= F_LOG
        self.send(SET_FEATURES, struct.pack("<Q", self.features))

    def capacity(self):
        return struct.unpack_from("<Q", self.send(GET_CONFIG, struct.pack("<III60x", 0, 60, 0)), 12)[0] * SECTOR

    # ---- the driver ----

    def get(self, at):
        return struct.unpack_from("<H", self.memory, at)[0]

    def put(self, at, value):
        """struct.pack_into() would clear the bytes first."""
        with memoryview(self.memory).cast("H") as words:
            words[at // 2] = value % 65536

    def barrier(self):
        """Python has no memory barrier, but this call takes a lock in the kernel."""
        os.eventfd_write(self.call, 0)

    def publish(self, head):
        self.put(AVAILABLE + 4 + self.offered % SIZE * 2, head)
        before, self.offered = self.offered, (self.offered + 1) % 65536
        self.put(AVAILABLE + 2, self.offered)
        self.barrier()
        if self.get(USED + 4 + SIZE * 8) == before if self.features & F_EVENT_INDEX else not self.get(USED):
            os.eventfd_write(self.kick, 1)

    def offer(self, head, kind, offset=0, buffers=(), status=None):
        """buffers: address and length of each. status: its address, if it is not to follow the header."""
        header, table = HEADERS + 32 * head, TABLES + 8192 * head
        struct.pack_into("<IIQB", self.memory, header, kind, 0, offset // SECTOR, 0xff)
        direction = WRITABLE if kind in (READ, GET_ID) else 0
        chain = [(header, 16, NEXT), *((*each, NEXT | direction) for each in buffers),
                 (status or header + 16, 1, WRITABLE)]
        for number, (at, *rest) in enumerate(chain):
            struct.pack_into("<QIHH", self.memory, table + 16 * number, self.origin + at, *rest, number + 1)
        struct.pack_into("<QIHH", self.memory, DESCRIPTORS + 16 * head, self.origin + table, 16 * len(chain),
                         INDIRECT, 0)
        self.in_flight.add(head)
        self.publish(head)

    def has_answer(self):
        return self.get(USED + 2) != self.seen

    def answer(self):
        """The head and status of the next answer. It looks at the ring again only after an interrupt."""
        self.put(AVAILABLE + 4 + SIZE * 2, self.seen)
        self.barrier()
        interrupts = select.poll()
        interrupts.register(self.call, select.POLLIN)
        while not self.has_answer():
            assert interrupts.poll(PATIENCE_S * 1000), "no interrupt"
            os.eventfd_read(self.call)
        head, = struct.unpack_from("<I", self.memory, USED + 4 + self.seen % SIZE * 8)
        self.seen = (self.seen + 1) % 65536
        self.in_flight.remove(head)
        return head, self.memory[HEADERS + 32 * head + 16]

    def request(self, kind, offset=0, buffers=(), head=0):
        self.offer(head, kind, offset, buffers)
        answered, status = self.answer()
        assert answered == head
        return status

    def write(self, offset, data):
        self.memory[DATA:DATA + len(data)] = data
        return self.request(WRITE, offset, [(DATA, len(data))])

    def read(self, offset, size, head=0):
        self.memory[DATA:DATA + size] = b"?" * size
        assert self.request(READ, offset, [(DATA, size)], head) == OK
        return self.memory[DATA:DATA + size]

    def clear(self, kind, offset, size, flags=0):
        struct.pack_into("<QII", self.memory, DATA, offset // SECTOR, size // SECTOR, flags)
        return self.request(kind, 0, [(DATA, 16)])
