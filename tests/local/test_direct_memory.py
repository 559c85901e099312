# SPDX-License-Identifier: GPL-2.0-or-later
"""The memory of a direct disk's guest: many regions, changes, memory that is not shared, and its mapping in csvfs."""
import contextlib
import ctypes
import mmap
import os
import pathlib
import select
import signal
import socket
import struct

from frontend import DATA, MEMORY, OK, PAGE, READ, REMOVE_REGION, SET_CHANNEL, WRITE, Frontend, memory_file
from harness.wait import wait_until
from kept import _kept, _unmounted, ending, read  # noqa: F401
from test_reload import make_disks, reload


def mappings(pid):
    return [line for line in read(pid, "maps").splitlines() if "/memfd:guest" in line]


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
