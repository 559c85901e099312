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

import pytest

from frontend import DATA, MEMORY, MIB, OK, PAGE, READ, REMOVE_REGION, SET_CHANNEL, WRITE, Frontend, memory_file
from harness.wait import wait_until
from hugepages import HUGE_PAGES, _huge_pages  # noqa: F401
from kept import _kept, _unmounted, ending, read  # noqa: F401
from test_reload import make_disks, reload

MAP_NORESERVE = 0x4000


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
def test_memory_that_qemu_maps_privately_is_never_stored(mnt):
    """Its file has other data than the guest sees."""
    with (Frontend(make_disks(mnt)[0]) as guest, memory_file(PAGE) as file,
          mmap.mmap(file.fileno(), PAGE, mmap.MAP_PRIVATE) as private):
        private[:] = b"b" * PAGE
        guest.add_region(MEMORY, PAGE, file, mapped_at=ctypes.addressof(ctypes.c_char.from_buffer(private)))
        assert guest.write(0, b"a" * PAGE) == OK
        guest.offer(1, WRITE, 0, [(MEMORY, PAGE)])
        assert select.select([guest.process.stderr], [], [], 30)[0]
        assert "memory that csvfs cannot share" in guest.process.stderr.readline() and not guest.has_answer()
        assert os.pread(guest.image.fileno(), PAGE, 0) == b"a" * PAGE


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


# Safety rules: D1, D4
@pytest.mark.parametrize("kind", [READ, WRITE])
def test_huge_pages_and_one_that_the_host_cannot_supply(kept, huge_pages, kind):
    """A balloon leaves such a hole. The request waits, and then uses the guest's real page."""
    huge, data = 2 * MIB, random.Random(1).randbytes(2 * MIB)
    spare = int((HUGE_PAGES / "free_hugepages").read_text()) + 2  # more pages than the host can supply
    raw, vhdx = make_disks(kept.mnt)
    huge_pages(1)
    with (Frontend(raw) as guest, Frontend(vhdx) as other, memory_file(spare * huge, flags=os.MFD_HUGETLB) as file,
          mmap.mmap(file.fileno(), spare * huge, mmap.MAP_SHARED | MAP_NORESERVE) as memory):
        os.posix_fallocate(file.fileno(), 0, (spare - 1) * huge)
        memory[:huge], hole, server = data, (spare - 1) * huge, kept.server()
        guest.add_region(MEMORY, spare * huge, file)
        assert guest.request(WRITE, 0, [(MEMORY, huge)]) == OK and guest.read(0, huge) == data
        assert guest.request(READ, PAGE, [(MEMORY + 7, MIB)]) == OK and memory[7:MIB + 7] == data[PAGE:PAGE + MIB]
        huge_pages(0)
        guest.offer(1, kind, 0, [(MEMORY + hole, PAGE)])
        assert "cannot supply a page" in guest.process.stderr.readline() and not guest.has_answer()
        assert other.read(0, PAGE) == bytes(PAGE) and os.pread(guest.image.fileno(), huge, 0) == data
        base = guest.stop()
        huge_pages(2)
        memory[hole:hole + PAGE] = b"a" * PAGE
        guest.start_ring(base)
        assert guest.answer() == (1, OK) and kept.server() == server
        assert memory[hole:hole + PAGE] == guest.read(0, PAGE) == (data[:PAGE] if kind == READ else b"a" * PAGE)
    wait_until("the memory to be given back", lambda: not mappings(kept.server()))
    kept.umount()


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
