# SPDX-License-Identifier: GPL-2.0-or-later
"""Direct disks, driven without QEMU: requests, bad rings and messages, the dirty log, crashes and a full volume."""
import contextlib
import ctypes
import errno
import fcntl
import os
import random
import select
import signal
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

import frontend
from conftest import as_user
from frontend import (AVAILABLE, DATA, DESCRIPTORS, DISCARD, F_EVENT_INDEX, F_FLUSH, FLUSH, GET_ID, INDIRECT, IOERR,
                      MEMORY, MIB, NEXT, OK, PAGE, READ, SECTOR, UNSUPPORTED, WRITE, ZERO, Frontend)
from harness.wait import wait_until
from kept import SERVED, _kept, _stoppable, _unmounted, open_files, read  # noqa: F401
from test_keeper import Worker
from test_reload import STOPPING, make_disks, reload
from test_watch import scrape

SEED, DISK = int(os.environ.get("SEED", 1)), 64 * MIB
CSV_IOC_QUEUE = 0x41704365


class Load:
    """Keeps requests in flight, each in a zone of its own, and compares each read with a model."""
    DEPTH, ZONE = 16, 256 * 1024

    def __init__(self, guest, seed):
        self.guest, self.rng, self.start = guest, random.Random(seed), guest.index * self.DEPTH * self.ZONE
        self.model, self.expected = bytearray(self.DEPTH * self.ZONE), {}
        for head in range(self.DEPTH):
            self.offer(head)

    def offer(self, head):
        size = self.rng.choice((1, 8, 8, 24, 256)) * SECTOR
        offset = head * self.ZONE + self.rng.randrange(0, self.ZONE - size + 1, SECTOR)
        kind, at = self.rng.choices((READ, WRITE, FLUSH), (10, 10, 1))[0], DATA + head * self.ZONE
        data = self.guest.memory[at:at + size] = self.rng.randbytes(size)
        if kind == WRITE:
            self.model[offset:offset + size] = data
        self.expected[head] = self.model[offset:offset + size] if kind == READ else data
        self.guest.offer(head, kind, self.start + offset, [] if kind == FLUSH else [(at, size)])

    def check(self):
        head, status = self.guest.answer()
        at = DATA + head * self.ZONE
        assert status == OK and self.guest.memory[at:at + len(self.expected[head])] == self.expected[head]
        return head

    def step(self, _=None):
        self.offer(self.check())

    def finish(self):
        while self.guest.in_flight:
            self.check()
        assert self.guest.stop() == self.guest.offered == self.guest.get(frontend.USED + 2)
        assert os.pread(self.guest.image.fileno(), len(self.model), self.start) == self.model


def advance(worker):
    before = worker.count
    wait_until("more requests", lambda: worker.count > before + 2 * Load.DEPTH or worker.error)
    assert not worker.error


@pytest.mark.parametrize("which", [0, 1], ids=["raw", "vhdx"])
def test_requests(volume, mnt, which):
    path, data = make_disks(mnt)[which], random.Random(SEED).randbytes(5 * MIB)
    with Frontend(path, serial="one") as guest:
        assert guest.capacity() == DISK
        before = scrape(volume)("csvfs_disk_io_bytes_total", op="write")
        assert guest.write(SECTOR, data) == OK and guest.request(FLUSH) == OK
        assert os.pread(guest.image.fileno(), len(data), SECTOR) == data
        # Buffers of odd sizes at odd places. The last one lies in both regions of the memory.
        buffers = [(DATA + 7 + 8192 * n, 5000) for n in range(400)] + [(MEMORY // 2 - 100, 2 * MIB - 2_000_000)]
        assert guest.request(READ, SECTOR, buffers) == OK
        assert b"".join(guest.memory[at:at + size] for at, size in buffers) == data[:2 * MIB]
        assert guest.request(WRITE, 8 * MIB, buffers) == OK and guest.read(8 * MIB, 2 * MIB) == data[:2 * MIB]
        for number, (kind, flags) in enumerate([(DISCARD, 0), (ZERO, 0), (ZERO, 1)], 1):
            assert guest.clear(kind, number * MIB, MIB, flags) == OK
        assert guest.read(MIB - SECTOR, 3 * MIB + 2 * SECTOR) == (data[MIB - 2 * SECTOR:MIB - SECTOR] + bytes(3 * MIB)
                                                                  + data[4 * MIB - SECTOR:4 * MIB])
        assert guest.request(GET_ID, 0, [(DATA, 20)]) == OK and guest.memory[DATA:DATA + 5] == b"one\0\0"
        for offset, size in ((DISK, SECTOR), (DISK - SECTOR, PAGE), (SECTOR << 63, SECTOR), (0, 100)):
            assert guest.write(offset, b"x" * size) == IOERR
        assert guest.clear(ZERO, DISK - SECTOR, PAGE) == IOERR and guest.clear(DISCARD, 0, PAGE, 1) == UNSUPPORTED
        assert guest.request(99) == UNSUPPORTED and guest.read(0, SECTOR) == bytes(SECTOR)
        assert os.fstat(guest.image.fileno()).st_size == DISK
        assert scrape(volume)("csvfs_disk_io_bytes_total", op="write") == before + 7 * MIB


# Safety rules: J4
@pytest.mark.parametrize("which", [0, 1], ids=["raw", "vhdx"])
def test_a_buffer_that_changes_in_flight(mnt, which):
    """A read gets csvfs's copy before the flush, and the LUN's data after it. Each place is first a hole."""
    with Frontend(make_disks(mnt)[which]) as guest:
        for number in range(32):
            offset, byte = number % 8 * MIB, 0
            guest.offer(0, WRITE, offset, [(DATA, MIB)])
            while not guest.has_answer():
                byte = byte % 255 + 1
                guest.memory[DATA:DATA + MIB:PAGE] = bytes([byte]) * (MIB // PAGE)
            assert guest.answer() == (0, OK)
            before = guest.read(offset, MIB)[::PAGE]
            assert guest.request(FLUSH) == OK and guest.read(offset, MIB)[::PAGE] == before


def test_a_guest_without_flushes_gets_durable_writes(volume, mnt):
    """Its file also ends inside a sector, and it may not discard."""
    path = mnt / "odd.raw"
    path.write_bytes(b"x" * (PAGE + 1))
    with Frontend(path, features=0, discards=False) as guest:
        assert guest.read(PAGE, SECTOR) == b"x".ljust(SECTOR, b"\0")
        assert guest.clear(DISCARD, 0, PAGE) == UNSUPPORTED
        assert guest.write(PAGE, b"y" * SECTOR) == OK
        volume.kill()
        wait_until("the error", lambda: select.select([guest.process.stderr], [], [], 0)[0])
        assert "[disk 0] has stopped" in guest.disconnect()
        with contextlib.suppress(OSError):
            guest.image.close()
    volume.mount()
    assert path.read_bytes() == b"x" * PAGE + b"y" * SECTOR


def test_a_stop_flushes(volume, mnt):
    """A stopped guest's memory may be saved, so the new blocks must be in the view's tables."""
    path = make_disks(mnt)[1]
    with Frontend(path) as guest:
        assert guest.write(MIB, b"y" * PAGE) == OK
        guest.stop()
        volume.kill()
        with contextlib.suppress(OSError):
            guest.image.close()
    volume.mount()
    with open(path, "rb") as file:
        assert os.pread(file.fileno(), PAGE, MIB) == b"y" * PAGE


@pytest.mark.parametrize("has_inotify", (True, False))
def test_growth_is_announced(mnt, tmp_path, monkeypatch, has_inotify):
    if not has_inotify:
        (tmp_path / "csv-vm-direct").write_text(
            "#!/bin/sh\nexec strace -qq -o /dev/null -e trace=inotify_init1 -e inject=inotify_init1:error=EMFILE"
            f' {frontend.BIN}/csv-vm-direct "$@"\n')
        (tmp_path / "csv-vm-direct").chmod(0o755)
        monkeypatch.setattr(frontend, "BIN", tmp_path)
    with Frontend(make_disks(mnt)[1]) as guest:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            guest.send(frontend.SET_CHANNEL, fds=[theirs.fileno()])
            guest.image.truncate(2 * DISK)
            ours.settimeout(guest.socket.gettimeout())
            assert ours.recv(12) == struct.pack("<III", 2, 1, 0)
        assert guest.capacity() == 2 * DISK and guest.write(DISK, bytes(PAGE)) == OK


def test_idle_queues_share_one_thread_that_does_not_run(kept):
    """They wake for a request, a stop, a crash and a reload."""
    def threads():
        """Without the kernel's workers for io_uring."""
        pid = kept.server()
        return {thread: read(pid, f"task/{thread}/schedstat") for thread in os.listdir(f"/proc/{pid}/task")
                if not read(pid, f"task/{thread}/comm").startswith("iou-")}

    def wait_until_idle():
        wait_until("the queues' threads to end", lambda: len(threads()) <= len(before) + 1)

    paths = [kept.mnt / f"{number}.img" for number in range(4)]
    for path in paths:
        path.write_bytes(bytes(PAGE))
    before = threads()
    with contextlib.ExitStack() as stack:
        guests = [stack.enter_context(Frontend(path, F_FLUSH | number % 2 * F_EVENT_INDEX))
                  for number, path in enumerate(paths)]
        assert all(guest.read(0, PAGE) == bytes(PAGE) for guest in guests)
        wait_until_idle()
        seen = []
        wait_until("a quiet half second", lambda: seen.append([ran for thread, ran in threads().items()
                                                               if thread not in before])
                   or seen[-2:] == [seen[-1]] * 2, every=0.5)
        assert len(seen[-1]) == 1
        for turn, disturb in enumerate((lambda: None, kept.crash, lambda: reload(kept.mnt)), 1):
            disturb()
            for guest in guests:
                assert guest.write(0, bytes([turn]) * PAGE) == OK and guest.read(0, PAGE) == bytes([turn]) * PAGE
            wait_until_idle()
        assert [guest.stop() for guest in guests] == [7] * len(guests)
    kept.umount()


BAD_RINGS = {
    "outside the guest's memory": (MEMORY - 8, 16, 0, 0),
    "does not end": (DATA, 0, NEXT, 0),
    "outside its table": (DATA, 16, NEXT, frontend.SIZE),
    "indirect table": (DESCRIPTORS, 16, INDIRECT, 0),
    "too many buffers": (DATA, 1, NEXT, 0),
}


# Safety rules: D1
def test_a_bad_ring_stops_only_its_disk(volume, mnt):
    raw, vhdx = make_disks(mnt)
    with Frontend(raw) as guest, Frontend(vhdx) as other:
        for text, descriptor in BAD_RINGS.items():
            struct.pack_into("<QIHH", guest.memory, DESCRIPTORS, *descriptor)
            guest.publish(0)
            assert "broken a queue" in guest.process.stderr.readline()
            assert text in volume.log.read_text() and other.read(0, PAGE) == bytes(PAGE)
            assert guest.stop() == 1
            guest.memory[:DATA] = bytes(DATA)  # The driver resets the device.
            guest.offered = guest.seen = 0
            guest.start()
        assert guest.write(0, b"a" * PAGE) == OK and guest.read(0, PAGE) == b"a" * PAGE
        guest.put(AVAILABLE + 2, 1000)
        os.eventfd_write(guest.kick, 1)
        assert "broken a queue" in guest.process.stderr.readline()


@pytest.mark.parametrize("queues, threads", [(4, 1), (65, 66)])
def test_the_other_queues_outlast_a_broken_one(mnt, queues, threads):
    """One call serves up to 64 queues. More get a thread each, as under release 0.3.0."""
    with Frontend(make_disks(mnt)[0], queues=queues) as first, contextlib.ExitStack() as stack:
        broken, *others = (stack.enter_context(first.other_queue(index)) for index in range(1, queues))
        assert all(guest.write(0, b"a" * PAGE) == OK for guest in (first, broken, *others))
        assert len(os.listdir(f"/proc/{first.process.pid}/task")) == threads
        struct.pack_into("<QIHH", broken.memory, DESCRIPTORS, *BAD_RINGS["does not end"])
        broken.publish(0)
        assert "broken a queue" in first.process.stderr.readline()
        assert all(guest.read(0, PAGE) == b"a" * PAGE for guest in (first, *others))
        assert [guest.stop() for guest in (first, broken, others[0])] == [2, 2, 2]


# Safety rules: D1
def test_unsafe_memory_and_users_are_refused(mnt):
    raw, _ = make_disks(mnt)
    with Frontend(raw, seals=0) as guest:
        assert "has stopped: Invalid argument" in guest.process.stderr.readline()
        assert as_user(65534, lambda: fcntl.ioctl(guest.image, CSV_IOC_QUEUE, bytes(368))) == errno.EPERM


def refuse_io_uring(error):
    """A seccomp filter makes io_uring_setup fail in this thread, and in the processes that it starts."""
    load_number, if_equal, end, io_uring_setup, fail, allow = 0x20, 0x15, 0x06, 425, 0x50000, 0x7fff0000
    pr_set_seccomp, mode_filter = 22, 2
    code = ctypes.create_string_buffer(struct.pack("HBBI" * 4, load_number, 0, 0, 0, if_equal, 0, 1, io_uring_setup,
                                                   end, 0, 0, fail | error, end, 0, 0, allow))
    assert ctypes.CDLL(None).prctl(pr_set_seccomp, mode_filter, struct.pack("HP", 4, ctypes.addressof(code))) == 0


@pytest.fixture(name="any_host", params=[0, errno.EPERM, errno.EACCES, errno.ENOMEM],
                ids=["io_uring", "sysctl", "selinux", "memlock"])
def _any_host(unmounted, request):
    """A mount on a host that has io_uring, or refuses it in one of several ways."""
    with ThreadPoolExecutor(1) as thread:
        if request.param:
            thread.submit(refuse_io_uring, request.param).result()
        thread.submit(unmounted.mount).result()
    assert ("anon_inode:[io_uring]" in open_files(unmounted.server()).values()) == (not request.param)
    return unmounted


def test_requests_with_and_without_io_uring(any_host):
    print("seed", SEED)
    with Frontend(make_disks(any_host.mnt)[0]) as guest:
        load = Load(guest, SEED)
        for number in range(400):
            load.step()
            if number == 200:
                any_host.crash()
        load.finish()
    any_host.umount()


# Safety rules: D1
def test_an_interrupt_that_would_block_stalls_nothing(any_host):
    """A QEMU shares its eventfd's flags with csvfs. A write to a full eventfd waits for a reader."""
    kept = any_host
    with Frontend(make_disks(kept.mnt)[0]) as guest:
        assert guest.read(0, PAGE) == bytes(PAGE)
        guest.put(AVAILABLE + 4 + frontend.SIZE * 2, guest.seen)  # The next answer is to be signalled.
        os.set_blocking(guest.call, True)
        os.eventfd_write(guest.call, 1)
        os.eventfd_read(guest.call)
        os.eventfd_write(guest.call, 2**64 - 2)
        guest.barrier = lambda: os.eventfd_write(guest.kick, 1)
        try:
            for head in range(4):
                guest.offer(head, WRITE, 0, [(DATA, PAGE)])
                wait_until("the answer", guest.has_answer)
                guest.seen += 1
                guest.put(AVAILABLE + 4 + frontend.SIZE * 2, guest.seen)
            kept.crash()
            reload(kept.mnt)
            assert guest.stop() == guest.offered and not guest.disconnect()
        finally:
            os.eventfd_read(guest.call)
    kept.umount()


def test_an_unknown_message_gets_an_error(mnt):
    with Frontend(make_disks(mnt)[0]) as guest:
        for request in (25, 1000):  # QEMU sends the first if a guest writes to its disk's configuration.
            assert guest.send(request, bytes(13), [guest.image.fileno()]) == struct.pack("<Q", 1)
        assert guest.write(0, b"a" * PAGE) == OK and guest.read(0, PAGE) == b"a" * PAGE


def test_random_messages(mnt):
    """Each is served, or ends the process with one line."""
    print("seed", SEED)
    rng, raw = random.Random(SEED), make_disks(mnt)[0]
    numbers = (0, 0, 0, 1, 2, 256, PAGE, MEMORY, frontend.MAPPED_AT + DATA, 2**64 - 1)
    with Frontend(raw) as guest, frontend.memory_file(PAGE) as small:
        fds = (guest.kick, guest.call, guest.file.fileno(), small.fileno(), guest.image.fileno())
        for _ in range(25):
            with contextlib.suppress(OSError, struct.error):
                while True:
                    payload = b"".join(rng.choice(numbers).to_bytes(8, "little") for _ in range(rng.choice((1, 2, 5))))
                    guest.send(rng.choice((2, 5, 6, 8, 8, 9, 10, 11, 12, 13, 21, 24, rng.randrange(40))), payload,
                               rng.sample(fds, rng.choice((0, 1, 1, 1))))
                    select.select([guest.socket], [], [], 0.002)  # The process may start the queue now.
            said = guest.disconnect()
            assert all(line.startswith("vm-launch: [disk 0] has stopped") for line in said.splitlines()), said
            guest.memory[:DATA] = bytes(DATA)
            guest.connect()
            guest.start()
        assert guest.read(0, PAGE) == bytes(PAGE)


# Safety rules: D3
@pytest.mark.parametrize("features", [F_FLUSH, F_FLUSH | F_EVENT_INDEX], ids=["flags", "event-index"])
def test_each_changed_page_is_logged(mnt, features):
    with Frontend(make_disks(mnt)[1], features) as guest, frontend.memory_file(MEMORY // PAGE // 8) as log:
        assert guest.write(0, b"x" * MIB) == OK
        guest.start_log(log)
        wait_until("the queue to start", lambda: any(os.pread(log.fileno(), 1, 0)))
        os.pwrite(log.fileno(), bytes(MEMORY // PAGE // 8), 0)
        buffers = [(DATA + PAGE - 1, SECTOR), (MEMORY // 2 - PAGE, 2 * PAGE), (MEMORY - PAGE, PAGE)]
        assert guest.request(READ, MIB - PAGE, buffers, head=200) == OK  # data, and then a hole
        assert guest.request(WRITE, 0, [(8 * MIB, PAGE)], head=200) == OK
        guest.stop()
        bits = int.from_bytes(os.pread(log.fileno(), MEMORY, 0), "little")
        written = (frontend.USED, frontend.HEADERS + 32 * 200, DATA, DATA + PAGE, MEMORY // 2 - 1, MEMORY // 2,
                   MEMORY - 1)
        assert {page for page in range(MEMORY // PAGE) if bits >> page & 1} == {at // PAGE for at in written}


# Safety rules: D2
def test_crashes_and_reloads(kept):
    print("seed", SEED)
    with contextlib.ExitStack() as stack:
        guests = [stack.enter_context(Frontend(path, F_FLUSH | F_EVENT_INDEX * n, queues=3))
                  for n, path in enumerate(make_disks(kept.mnt))]
        guests.append(stack.enter_context(guests[0].other_queue(2)))
        stack.enter_context(guests[0].other_queue(1))  # It stays idle.
        loads = [Load(guest, SEED + n) for n, guest in enumerate(guests)]
        with Worker(loads[0].step) as one, Worker(loads[1].step) as two, Worker(loads[2].step) as three:
            for turn in range(12):
                if turn % 4 == 3:
                    reload(kept.mnt)
                elif turn % 4 == 2:  # The process of a disk gets a signal.
                    for number in (signal.SIGSTOP, signal.SIGCONT):
                        loads[0].guest.process.send_signal(number)
                    kept.kill()
                    kept.kill()
                else:
                    kept.crash(signal.SIGKILL if turn else signal.SIGABRT)
                advance(one)
                advance(two)
                advance(three)
        for load in loads:
            load.finish()
    kept.umount()


# Safety rules: D2
def test_a_crash_at_each_step_of_an_answer(stoppable):
    with Frontend(make_disks(stoppable.mnt)[0]) as guest:
        load = Load(guest, SEED)
        with Worker(load.step) as worker:
            for count, place in enumerate(("completing", "published", "forgotten") * 2, 1):
                stoppable.stop.write_text(f"QUEUE.{place} die")
                wait_until("a successor", lambda count=count: stoppable.log().count(SERVED) == count)
                advance(worker)
            reload(stoppable.mnt, STOPPING)
        load.finish()
    stoppable.umount()


# Safety rules: D4
@pytest.mark.parametrize("volume", [{"size": "256M"}], indirect=True)
def test_a_write_waits_for_space(kept):
    """It outlasts a crash, a reload and a move to another process, while later requests are answered."""
    raw, filler, data = make_disks(kept.mnt)[0], kept.mnt / "filler", random.Random(SEED).randbytes(8 * MIB)
    with Frontend(raw) as guest:
        with open(filler, "wb", buffering=0) as file, pytest.raises(OSError, match="No space"):
            while True:
                file.write(bytes(MIB))
        guest.memory[8 * MIB:16 * MIB] = data
        guest.offer(7, WRITE, MIB, [(8 * MIB, len(data))])
        wait_until("the warning", lambda: "waits, and is tried again" in kept.log())
        assert scrape(kept.volume)("csvfs_disk_io_pending_requests", op="write")
        for disturb in (kept.crash, lambda: reload(kept.mnt), lambda: None):
            assert guest.read(0, PAGE) == bytes(PAGE)
            disturb()
        base = guest.stop()
        assert base == guest.offered - 1 and not guest.has_answer()
        assert guest.disconnect() == (f"vm-launch: [disk 0] waits, because the volume of {str(raw)!r} is full; make"
                                      f" space there, and resume the guest\n")
        guest.connect()
        guest.start(base)
        filler.unlink()
        assert guest.answer() == (7, OK) and guest.read(MIB, len(data)) == data
        assert not scrape(kept.volume)("csvfs_disk_io_pending_requests", op="write")
    kept.umount()
