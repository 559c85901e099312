# SPDX-License-Identifier: GPL-2.0-or-later
"""A process that waits for the volume, and is killed, ends; one that only gets a signal goes on waiting."""
import signal
import subprocess
import time

import pytest

MAKE = """
import os, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: None)
print("begins", flush=True)
{call}
print("done", flush=True)
"""
CALLS = {
    "mkdir": "os.mkdir(sys.argv[1] + '/new')",
    "create": "open(sys.argv[1] + '/new', 'w')",
    "truncate": "os.truncate(sys.argv[1] + '/old', 1)",
    "rename": "os.rename(sys.argv[1] + '/old', sys.argv[1] + '/new')",
}


def waits_in_kernel(process):
    """Until it waits for csvfs, and that not only for the LOOKUP that comes first, which is answered at once."""
    since = end = time.monotonic()
    while time.monotonic() - since < 0.3:
        assert time.monotonic() - end < 100, "it does not wait for csvfs"
        with open(f"/proc/{process.pid}/wchan", encoding="ascii") as f:
            if "request_wait_answer" not in f.read():
                since = time.monotonic()
        time.sleep(0.01)


@pytest.fixture(name="frozen")
def _frozen(volume, mnt):
    (mnt / "old").write_text("old")
    volume.csvadm("volume", "freeze", mnt, "--timeout", "600")
    yield mnt
    volume.csvadm("volume", "thaw", mnt)


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGTERM], ids=["SIGKILL", "SIGTERM"])
def test_killed(frozen, call, how):
    process = subprocess.Popen(["/usr/bin/python3", "-c", MAKE.format(call=CALLS[call]), frozen], stdout=subprocess.PIPE,
                               text=True)
    with process:
        assert process.stdout.readline() == "begins\n"
        waits_in_kernel(process)
        process.send_signal(how)
        assert process.wait(100) == -how
        assert process.stdout.read() == ""
    assert sorted(path.name for path in frozen.iterdir()) == ["old"]


def test_signalled(volume, frozen):
    """It has a handler for it, as a shell has for the end of a child: nothing may fail for that."""
    with subprocess.Popen(["/usr/bin/python3", "-c", MAKE.format(call=CALLS["mkdir"]), frozen], stdout=subprocess.PIPE,
                          text=True) as process:
        assert process.stdout.readline() == "begins\n"
        waits_in_kernel(process)
        process.send_signal(signal.SIGUSR1)
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(3)
        volume.csvadm("volume", "thaw", frozen)
        assert process.stdout.readline() == "done\n"
        assert process.wait(100) == 0
    assert (frozen / "new").is_dir()
    volume.csvadm("volume", "freeze", frozen)


# Submits one write with Linux's native AIO, as QEMU does, when it has read a line. Then it prints the result.
SUBMIT = """
import ctypes, mmap, os, struct, sys, threading
libc, context, data = ctypes.CDLL(None), ctypes.c_ulong(), mmap.mmap(-1, 4096)
SETUP, GET_EVENTS, SUBMIT = (206, 208, 209) if os.uname().machine == "x86_64" else (0, 4, 2)
disk = os.open(sys.argv[1], os.O_RDWR | os.O_DIRECT)
os.pwrite(disk, data, 0)
address = ctypes.addressof(ctypes.c_char.from_buffer(data))
request = ctypes.create_string_buffer(struct.pack("16xHHIQQ24x", 1, 0, disk, address, 4096))
libc.syscall(SETUP, 1, ctypes.byref(context))
print("open", flush=True)
input()
thread = threading.Thread(target=libc.syscall, args=(SUBMIT, context, 1, ctypes.byref(ctypes.pointer(request))))
if sys.argv[2] == "ended-thread":
    thread.start()
    thread.join()
else:
    thread.run()
print("submitted", flush=True)
event = (ctypes.c_int64 * 4)()
libc.syscall(GET_EVENTS, context, 1, 1, event, None)
print(event[2], flush=True)
"""


@pytest.mark.parametrize("submitter", ["main-thread", "ended-thread"])
@pytest.mark.parametrize("killed", [True, False], ids=["killed", "alive"])
def test_asynchronous_write(volume, mnt, submitter, killed):
    """The kernel reports no interrupt for it, and the process cannot end before it has its answer."""
    disk = mnt / "disk.raw"
    disk.write_bytes(bytes(4096))
    with subprocess.Popen(["/usr/bin/python3", "-c", SUBMIT, disk, submitter], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline() == "open\n"
        volume.csvadm("volume", "freeze", mnt, "--timeout", "600")
        try:
            print(file=process.stdin, flush=True)
            assert process.stdout.readline() == "submitted\n"
            if killed:
                process.kill()
                assert process.wait(100) == -signal.SIGKILL
            else:
                with pytest.raises(subprocess.TimeoutExpired):
                    process.wait(3)
        finally:
            volume.csvadm("volume", "thaw", mnt)
        assert process.stdout.read() == ("" if killed else "4096\n")
