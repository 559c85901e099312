# SPDX-License-Identifier: GPL-2.0-or-later
"""Opens what a VM needs of the node and its user may not open: sockets, taps, LUNs and the serial log."""
import contextlib
import fcntl
import os
import shutil
import socket
import struct
import subprocess
from pathlib import Path

from .definition import Definition
from .errors import FAILED, LaunchError
from .identity import Identity
from .node import Node

TUNSETIFF = 0x400454CA
IFF_TAP, IFF_NO_PI, IFF_VNET_HDR = 0x0002, 0x1000, 0x4000
DISPLAY_SOCKET = "vnc"


def bind_socket(path: Path) -> int:
    """A socket for QEMU to listen on. The caller has the VM's lock, so an old socket is a dead QEMU's."""
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        return server.detach()


def open_display_directory(name: str, node: Node, who: Identity) -> int:
    """A directory in which QEMU can create its VNC socket, because QEMU takes no descriptor for that.

    It lies inside a directory that only root can enter, so only the descriptor leads there.
    """
    private = node.run_file(name, "display")
    shutil.rmtree(private, ignore_errors=True)
    private.mkdir(mode=0o700)
    (private / "qemu").mkdir(mode=0o700)
    if not os.geteuid():
        os.chown(private / "qemu", who.uid, who.gid)
    return os.open(private / "qemu", os.O_PATH | os.O_DIRECTORY)


def publish_display(name: str, node: Node) -> None:
    """Before the guest runs, makes the VNC socket root's and moves it beside the VM's other sockets."""
    private = node.run_file(name, "display")
    created = private / "qemu" / DISPLAY_SOCKET
    os.chown(created, os.geteuid(), os.getegid(), follow_symlinks=False)
    created.chmod(0o600)
    created.rename(node.run_file(name, "vnc"))
    shutil.rmtree(private)


def open_tap(bridge: str) -> int:
    """Descriptor of a new tap on the bridge; the tap goes when the last descriptor closes."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    request = struct.pack("16sH22x", b"csvtap%d", IFF_TAP | IFF_NO_PI | IFF_VNET_HDR)
    try:
        answer = fcntl.ioctl(descriptor, TUNSETIFF, request)
        name = answer[:16].rstrip(b"\0").decode()
        # No addresses of its own: the host must not appear on the guest's network.
        subprocess.run(["ip", "link", "set", "dev", name, "addrgenmode", "none", "master", bridge, "up"],
                       check=True, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    except subprocess.CalledProcessError as error:
        os.close(descriptor)
        raise LaunchError(f"bridge {bridge}: {error.stderr.strip()}", FAILED) from error
    except OSError as error:
        os.close(descriptor)
        raise LaunchError(f"tap for bridge {bridge}: {error.strerror}", FAILED) from error
    return descriptor


def open_log(name: str, definition: Definition, node: Node, who: Identity) -> int:
    """The serial log, for appending. A VM may use a new file, the one that bears its name, or one its user owns."""
    node.log_dir.mkdir(mode=0o750, parents=True, exist_ok=True)
    path, flags = node.log_dir / name, os.O_WRONLY | os.O_APPEND
    with contextlib.suppress(FileExistsError):
        descriptor = os.open(path, flags | os.O_CREAT | os.O_EXCL, 0o600)
        if not os.geteuid():
            os.fchown(descriptor, who.uid, who.gid)
        return descriptor
    descriptor = os.open(path, flags | os.O_CREAT, 0o600)
    real = path.resolve()
    if not who.uid or name == f"{definition.name}.log" or node.resolver.allows("write", real, real, who.uid)[0]:
        return descriptor
    os.close(descriptor)
    raise LaunchError(f"{definition.source.path}: [serial] log: permission denied: {who.name} may not write {path};"
                      f" name the log {definition.name}.log")
