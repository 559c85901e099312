# SPDX-License-Identifier: GPL-2.0-or-later
"""The process beside QEMU for a disk with io = direct (docs/internals/DIRECT.md).

It gives csvfs a copy of QEMU's own descriptor of the image. So the guest's I/O has the handle and the lease that it
would have through FUSE.
"""
import contextlib
import ctypes
import json
import os
import select
import signal
import socket
import sys
from pathlib import Path

from .vhost import Backend, Disk, ProtocolError

SYS_PIDFD_GETFD = 438
IN_MODIFY = 0x02  # inotify(7)
SETTLE_S = 0.0005  # QEMU starts a queue with a series of messages, each of which would stop it again
LIBC = ctypes.CDLL(None, use_errno=True)


def borrow_image(qemu: int, held: int) -> int:
    """held: an O_PATH descriptor of the image."""
    process = os.pidfd_open(qemu)
    for link in Path(f"/proc/{qemu}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if link.lstat().st_mode & 0o200 and os.path.samestat(link.stat(), os.fstat(held)):
                image: int = LIBC.syscall(SYS_PIDFD_GETFD, process, int(link.name), 0)
                if image < 0:
                    raise OSError(ctypes.get_errno(), f"cannot get QEMU's file: {os.strerror(ctypes.get_errno())}")
                if os.path.samestat(os.fstat(image), os.fstat(held)):
                    return image
    raise ProtocolError("QEMU does not have its file open for writing")


def serve(peer: socket.socket, image: int, disk: Disk) -> None:
    """Returns when QEMU has ended. Its command block_resize shows as a change of the file."""
    changes = LIBC.inotify_init1(os.O_CLOEXEC)
    if LIBC.inotify_add_watch(changes, f"/proc/self/fd/{image}".encode(), IN_MODIFY) < 0:
        raise OSError(ctypes.get_errno(), "cannot watch the size of the file; raise fs.inotify.max_user_instances")
    backend = Backend(peer, image, disk)
    while True:
        if not select.select([peer], [], [], SETTLE_S)[0]:
            backend.start_queues()
        ready = select.select([peer, changes], [], [])[0]
        if changes in ready:
            os.read(changes, 4096)
            backend.follow_size()
        if peer in ready and not backend.receive():
            return


def main(words: list[str]) -> int:
    """words: QEMU's pid, the socket, the held image, and the Disk as JSON."""
    qemu, connection, held = map(int, words[:3])
    disk, peer = Disk(**json.loads(words[3])), socket.socket(fileno=connection)
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):  # A guest that shuts down still needs its disk.
        signal.signal(number, signal.SIG_IGN)
    try:
        if peer.recv(1, socket.MSG_PEEK):  # QEMU opens its drives before its devices.
            serve(peer, borrow_image(qemu, held), disk)
    except ConnectionError:
        pass
    except (ProtocolError, OSError) as error:
        print(f"vm-launch: {disk.name} has stopped: {error}", file=sys.stderr, flush=True)
    # csvfs gives up a killed process's requests that wait for a lock.
    os.kill(os.getpid(), signal.SIGKILL)
    return 1
