# SPDX-License-Identifier: GPL-2.0-or-later
"""The memory of a direct disk's guest: many regions, changes, memory that is not shared, and its mapping in csvfs."""
import contextlib
import ctypes
import mmap
import os
import pathlib
import random
import select
import signal
import socket
import struct
import subprocess

import pytest

from frontend import (AVAILABLE, DATA, DESCRIPTORS, F_FLUSH, FLUSH, IOERR, MAPPED_AT, MEMORY, MIB, OK, PAGE, READ,
                      REMOVE_REGION, SET_CHANNEL, SET_FEATURES, SET_KICK, SET_RINGS, WRITE, Frontend, memory_file)
from harness.wait import PATIENCE_S, wait_until
from hugepages import HUGE_PAGES, _huge_pages  # noqa: F401
from kept import _kept, _stoppable, _unmounted, ending, read  # noqa: F401
from test_reload import make_disks, reload

MAP_NORESERVE = 0x4000
HUGE = 2 * MIB


def mappings(pid):
    return [line for line in read(pid, "maps").splitlines() if "/memfd:memory-backend-memfd" in line]


def teardown_of(kept):
    found, = (int(path.name) for path in pathlib.Path("/proc").glob("[0-9]*")
              if read(path.name, "comm") == "csv-teardown\n" and str(kept.volume.image) in read(path.name, "cmdline"))
    return found


def test_each_of_many_slots_is_used_also_by_a_successor(kept):
    with contextlib.ExitStack() as stack:
        guest = stack.enter_context(Frontend(make_disks(kept.mnt)[0]))
        slots = {MEMORY * number: stack.enter_context(memory_file(PAGE)) for number in range(1, 101)}
        for number, (address, file) in enumerate(slots.items(), 1):
            file.write(bytes([number]) * PAGE)
            guest.add_region(address, PAGE, file)
        for turn, disturb in enumerate((lambda: None, kept.crash, lambda: reload(kept.mnt))):
            disturb()
            assert guest.request(WRITE, turn * PAGE, [(address, PAGE) for address in slots]) == OK
            assert guest.read(turn * PAGE, 100 * PAGE) == b"".join(bytes([number]) * PAGE for number in range(1, 101))
    kept.umount()


def test_a_request_waits_while_qemu_splits_a_region(mnt):
    half = MEMORY // 2
    ours, theirs = socket.socketpair()
    with ours, theirs, Frontend(make_disks(mnt)[0]) as guest:
        guest.send(SET_CHANNEL, b"", [theirs.fileno()])
        assert guest.write(0, b"a" * PAGE) == OK
        guest.send(REMOVE_REGION, struct.pack("<8x4Q", half, half, 0, 0))
        guest.offer(1, READ, 0, [(MEMORY - PAGE, PAGE)])
        for address in (half, half + half // 2):
            assert not select.select([guest.process.stderr], [], [], 0.05)[0]
            guest.add_region(address, half // 2, guest.file, address)
        assert struct.unpack("<III", ours.recv(100))[0] == 2 and guest.capacity()
        assert guest.answer() == (1, OK) and guest.memory[-PAGE:] == b"a" * PAGE


# Safety rules: D1
@pytest.mark.parametrize("is_told", [True, False])
def test_a_request_for_private_memory_waits_until_that_is_shared(mnt, is_told):
    """Its file has other data than the guest sees. QEMU 7.2 passes that file, and QEMU 10 does not."""
    with (Frontend(make_disks(mnt)[0]) as guest, memory_file(PAGE) as file,
          mmap.mmap(file.fileno(), PAGE, mmap.MAP_PRIVATE) as private):
        private[:] = b"b" * PAGE
        if is_told:
            guest.add_region(MEMORY, PAGE, file, mapped_at=ctypes.addressof(ctypes.c_char.from_buffer(private)))
        assert guest.write(0, b"a" * PAGE) == OK
        guest.offer(1, WRITE, 0, [(MEMORY, PAGE)])
        assert select.select([guest.process.stderr], [], [], 30)[0]
        assert "memory that csvfs cannot share" in guest.process.stderr.readline() and not guest.has_answer()
        assert os.pread(guest.image.fileno(), PAGE, 0) == b"a" * PAGE
        base = guest.stop()
        file.write(private)
        private.close()
        guest.add_region(MEMORY, PAGE, file)
        guest.start_ring(base)
        assert guest.answer() == (1, OK) and guest.read(0, PAGE) == b"b" * PAGE


# Safety rules: D1
def test_a_request_for_memory_in_a_file_fails_alone(kept, tmp_path):
    (tmp_path / "pmem").write_bytes(b"b" * PAGE)
    with Frontend(make_disks(kept.mnt)[0]) as guest, open(tmp_path / "pmem", "r+b") as file:
        guest.add_region(MEMORY, PAGE, file)
        for disturb in (lambda: None, kept.crash):
            disturb()
            assert guest.write(0, b"a" * 2 * PAGE) == OK
            for kind in (WRITE, READ):
                assert guest.request(kind, 0, [(MEMORY, PAGE), (DATA + PAGE * 2, PAGE)]) == IOERR
            assert guest.read(0, 2 * PAGE) == b"a" * 2 * PAGE
    assert (tmp_path / "pmem").read_bytes() == b"b" * PAGE
    kept.umount()


def test_pages_that_a_migration_only_reads_are_given_back(mnt):
    """The guest writes to some of them meanwhile, and keeps that."""
    rng, size, written = random.Random(1), 4 * MEMORY, {}
    with (memory_file(size) as file, mmap.mmap(file.fileno(), size) as memory, memory_file(PAGE) as log,
          Frontend(make_disks(mnt)[0]) as guest):
        guest.start_log(log)
        wait_until("the first look", lambda: len(mappings(guest.process.pid)) == 2)
        for at in range(0, size, PAGE):
            assert not memory[at]
            if at % (64 * PAGE) == 0:
                place = rng.randrange(at + 1)
                memory[place] = written[place] = rng.randrange(1, 256)
        wait_until("the memory to shrink", lambda: os.fstat(file.fileno()).st_blocks * 512 < size // 4)
        assert all(memory[place] == byte for place, byte in written.items()) and guest.read(0, PAGE) == bytes(PAGE)


def test_pages_that_count_but_are_not_resident_cause_no_endless_scan(mnt, tmp_path):
    """Such pages are in swap, or here come from fallocate. Each period has an fstat, and only a scan has an lseek."""
    trace = tmp_path / "trace"
    trace.touch()
    with memory_file(MEMORY) as file, memory_file(PAGE) as log, Frontend(make_disks(mnt)[0]) as guest:
        os.posix_fallocate(file.fileno(), 0, MEMORY)
        with mmap.mmap(file.fileno(), MEMORY):
            guest.start_log(log)
            wait_until("the first look", lambda: len(mappings(guest.process.pid)) == 2)
            with subprocess.Popen(["strace", "-qqf", "-o", trace, "-e", "trace=lseek,%fstat", "-p",
                                   str(guest.process.pid)]) as tracer:
                try:
                    wait_until("some periods", lambda: trace.read_text().count("fstat") > 40)
                finally:
                    tracer.terminate()
    assert trace.read_text().count("SEEK_DATA") < 10


@contextlib.contextmanager
def memory_with_a_hole(guest, huge_pages):
    """Huge pages at the guest's address MEMORY. The host cannot supply the last, as after a balloon has freed it."""
    size = (int((HUGE_PAGES / "free_hugepages").read_text()) + 2) * HUGE
    huge_pages(1)
    with (memory_file(size, flags=os.MFD_HUGETLB) as file,
          mmap.mmap(file.fileno(), size, mmap.MAP_SHARED | MAP_NORESERVE) as memory):
        os.posix_fallocate(file.fileno(), 0, size - HUGE)
        huge_pages(0)
        guest.add_region(MEMORY, size, file)
        yield memory, size - HUGE


def lacks_a_page(guest):
    assert select.select([guest.process.stderr], [], [], PATIENCE_S)[0]
    return "cannot supply a page" in guest.process.stderr.readline()


# Safety rules: D1, D4
@pytest.mark.parametrize("kind", [READ, WRITE])
def test_huge_pages_and_one_that_the_host_cannot_supply(kept, huge_pages, kind):
    """The request waits, and then uses the guest's real page."""
    data, (raw, vhdx) = random.Random(1).randbytes(HUGE), make_disks(kept.mnt)
    with Frontend(raw) as guest, Frontend(vhdx) as other, memory_with_a_hole(guest, huge_pages) as (memory, hole):
        memory[:HUGE], server = data, kept.server()
        assert guest.request(WRITE, 0, [(MEMORY, HUGE)]) == OK and guest.read(0, HUGE) == data
        assert guest.request(READ, PAGE, [(MEMORY + 7, MIB)]) == OK and memory[7:MIB + 7] == data[PAGE:PAGE + MIB]
        guest.offer(1, kind, 0, [(MEMORY + hole, PAGE)])
        assert lacks_a_page(guest) and not guest.has_answer()
        assert other.read(0, PAGE) == bytes(PAGE) and os.pread(guest.image.fileno(), HUGE, 0) == data
        base = guest.stop()
        huge_pages(2)
        memory[hole:hole + PAGE] = b"a" * PAGE
        guest.start_ring(base)
        assert guest.answer() == (1, OK) and kept.server() == server
        assert memory[hole:hole + PAGE] == guest.read(0, PAGE) == (data[:PAGE] if kind == READ else b"a" * PAGE)
    wait_until("the memory to be given back", lambda: not mappings(kept.server()))
    kept.umount()


# Safety rules: D1, J4
def test_a_failed_flush_whose_status_lies_in_a_missing_page(stoppable, huge_pages):
    """The guest would find a zero there, which means success."""
    with Frontend(make_disks(stoppable.mnt)[1]) as guest, memory_with_a_hole(guest, huge_pages) as (memory, hole):
        stoppable.stop.write_text("VIEW.inherit lie")  # The successor loses the view's changes.
        while stoppable.stop.exists():  # The timer may write the tables before the crash.
            os.pwrite(guest.image.fileno(), b"x" * PAGE, guest.image.seek(MIB, os.SEEK_CUR))
            stoppable.crash()
        assert guest.request(FLUSH) == IOERR
        guest.offer(1, FLUSH, status=MEMORY + hole)
        assert lacks_a_page(guest) and not guest.has_answer()
        base = guest.stop()
        huge_pages(2)
        guest.start_ring(base)
        assert guest.answer()[0] == 1 and memory[hole] == IOERR
        guest.disconnect()
        with pytest.raises(OSError, match="Input/output"):
            guest.image.close()


# Safety rules: D1, D2
@pytest.mark.parametrize("start", [0, -4], ids=["index", "entry"])
def test_a_used_ring_in_a_missing_page(mnt, huge_pages, start):
    """The guest must not find an old entry, and no request may be forgotten."""
    with Frontend(make_disks(mnt)[0], F_FLUSH) as guest, memory_with_a_hole(guest, huge_pages) as (memory, hole):
        used = hole + start
        assert guest.stop() == 0
        guest.offer(7, READ, 0, [(DATA, PAGE)])
        guest.send(SET_RINGS, struct.pack("<4Q8x", 0, MAPPED_AT + DESCRIPTORS, MAPPED_AT + MEMORY + used,
                                          MAPPED_AT + AVAILABLE))
        guest.send(SET_KICK, struct.pack("<Q", 0), [guest.kick])
        assert lacks_a_page(guest)
        huge_pages(2)
        assert struct.unpack_from("<HI", memory, used + 2) == (0, 0)
        guest.send(SET_FEATURES, struct.pack("<Q", F_FLUSH))
        wait_until("the answer", lambda: struct.unpack_from("<HI", memory, used + 2) == (1, 7))


def test_no_queue_and_no_successor_waits_until_memory_is_unmapped(kept):
    """The old mapping lasts for as long as csv-teardown is stopped."""
    with Frontend(make_disks(kept.mnt)[0]) as guest:
        for disturb in (kept.crash, lambda: reload(kept.mnt)):
            assert guest.request(WRITE, 0, [(DATA, PAGE), (MEMORY - PAGE, PAGE)]) == OK
            before, teardown = mappings(kept.server()), teardown_of(kept)
            assert len(before) == 1 and os.listdir(f"/proc/{teardown}/fd") == ["0"]
            with ending(teardown):
                os.kill(teardown, signal.SIGSTOP)
                try:
                    disturb()
                    assert guest.read(0, PAGE) == bytes(PAGE) and mappings(teardown) == before
                finally:
                    os.kill(teardown, signal.SIGCONT)
        teardown = teardown_of(kept)
    wait_until("the memory to be given back", lambda: not mappings(kept.server()))
    with ending(teardown):
        kept.umount()
