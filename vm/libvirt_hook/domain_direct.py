# SPDX-License-Identifier: GPL-2.0-or-later
"""The direct disks of a libvirt domain. Each is a vhostuser disk, and a <lease> that names its image."""
import contextlib
import fcntl
import os
import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import IO
from xml.etree import ElementTree

from launch import direct, helpers, images
from launch.errors import LaunchError
from launch.files import File, on_volume
from launch.node import Node

from . import domain
from .domain_disks import behind_view, qemu_user

SOCKETS = Path("/run/csvfs/direct")
PATH_MAX = 107  # of sockaddr_un
HUGE_PAGES = ("memoryBacking/hugepages", "devices/memory/source/pagesize")


def sector_size(path: Path, node: Node) -> int:
    """libvirt takes no <blockio> for such a disk."""
    container = behind_view(path, node, must_be_sound=False)
    return container.sector_size if container else direct.SECTOR


def is_ours(address: str) -> bool:
    return Path(address).parent == SOCKETS and len(os.fsencode(address)) <= PATH_MAX


def memory_fault(xml: ElementTree.Element, with_modules: bool = True) -> str | None:
    """The guest can put a request's data into any of its memory, and csvfs has to reach it there."""
    def is_shared(access: str | None) -> bool:
        return access == "shared" if access else xml.find("memoryBacking/access[@mode='shared']") is not None

    cells, modules = xml.findall("cpu/numa/cell"), xml.findall("devices/memory") if with_modules else []
    backing = "All of it needs <source type='memfd'/> and <access mode='shared'/> in <memoryBacking>"
    faults = {
        f"is not in a memfd. {backing}": xml.find("memoryBacking/source[@type='memfd']") is None,
        f"is private. {backing}, and no <cell> may have memAccess='private'":
            not all(map(is_shared, [cell.get("memAccess") for cell in cells] or [None])),
        "is private. Give each <memory> device access='shared'":
            not all(is_shared(module.get("access")) for module in modules),
        "lies in a file. Use only <memory> devices of the models dimm and virtio-mem":
            any(module.get("model") not in ("dimm", "virtio-mem") for module in modules)}
    return next((f"a direct disk cannot use the domain's memory, because some of it {fault}"
                 for fault, applies in faults.items() if applies), None)


def share_modules(text: bytes, xml: ElementTree.Element) -> bytes:
    """The XML that libvirt is to use for a guest that arrives, or nothing if `text` is right.

    Nobody can refuse a private module that is plugged into a running domain. The guest cannot tell it from a shared
    one, so its next QEMU gets that. An edit of libvirt's text keeps the prefixes of other programs' metadata.
    """
    shared = re.sub(rb"(?m)^(    <memory model='(?:dimm|virtio-mem)' access=)'private'", rb"\1'shared'", text)
    return shared if shared != text and domain.direct_leases(xml) else b""


def check(xml: ElementTree.Element) -> list[tuple[str, File, ElementTree.Element]]:
    """Returns the socket, the image and the <disk> of each."""
    leases, found = domain.direct_leases(xml), []
    if len(leases) != len(xml.findall("devices/lease[lockspace='csvfs']")):
        raise LaunchError("two direct disks have the same socket; give each its own")
    disks = [(source.get("path", ""), disk) for disk in xml.iterfind("devices/disk[@type='vhostuser']")
             for source in disk.iterfind("source")]
    for address in (address for address, _ in disks if is_ours(address) and address not in leases):
        raise LaunchError(f"no <lease> names the image of {address!a}; add one with that key and the lockspace csvfs")
    for address, target in leases.items():
        matching, path = [disk for used, disk in disks if used == address], target.get("path", "")
        if len(matching) != 1 or not is_ours(address):
            raise LaunchError(f"the <lease> of {path!a} has the key {address!a}. It must be the socket of one"
                              f" vhostuser disk, with a short name in {SOCKETS}")
        try:
            os.stat(path)
        except (FileNotFoundError, NotADirectoryError) as error:
            raise LaunchError(f"the image {path!a} does not exist; correct the path in its <lease>") from error
        except OSError as error:
            raise LaunchError(f"cannot use the image {path!a}: {error.strerror}; check its volume with csvadm status"
                              f" on {os.uname().nodename}") from error
        file = on_volume(Path(path))
        if not file or file.path.suffix == ".qcow2":
            raise LaunchError(f"{path!a} cannot be a direct disk; use a raw image or a view on a csvfs volume")
        images.check_direct(file, any(xml.find(pages) is not None for pages in HUGE_PAGES))
        found.append((address, file, matching[0]))
    return found


@contextlib.contextmanager
def owners(node: Node) -> Iterator[Path]:
    """Locks the folder in which each socket has a file with its domain's name. The socket's process locks that file."""
    folder = node.run_dir / ".sockets"
    node.run_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    folder.mkdir(exist_ok=True)
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield folder
    finally:
        os.close(descriptor)


def claim(address: str, vm: str, node: Node) -> IO[str]:
    """The socket is this domain's for as long as the returned file is open."""
    with owners(node) as folder:
        owner = folder / Path(address).name
        if owner.exists() and helpers.is_locked(owner):
            raise LaunchError(f"the socket {address!a} belongs to the domain {owner.read_text()!a}; give this disk's"
                              f" <source> and <lease> another")
        file = owner.open("w")
        fcntl.flock(file, fcntl.LOCK_EX)
        print(vm, end="", file=file, flush=True)
        return file


def start(vm: str, xml: ElementTree.Element, node: Node, has_run: bool) -> None:
    """Before libvirt starts QEMU, which by default uses a queue for each processor.

    A guest that is restored or migrated may have memory in a file, which was plugged in while it ran. It goes on as
    before, because a refusal could leave no way to keep it.
    """
    disks = check(xml)
    if disks and (fault := memory_fault(xml, with_modules=not has_run)):
        raise LaunchError(fault)
    for address, file, disk in disks:
        SOCKETS.mkdir(parents=True, exist_ok=True)
        for folder in (SOCKETS, SOCKETS.parent):
            folder.chmod(folder.stat().st_mode | 0o111)
        driver = disk.find("driver")
        queues = int(driver.get("queues", 0)) if driver is not None else 0
        with claim(address, vm, node) as owner, socket.socket(socket.AF_UNIX) as listener:
            Path(address).unlink(missing_ok=True)
            listener.bind(address)
            os.chown(address, *(qemu_user(xml) or (0, 0)))
            listener.listen()
            direct.start(vm, node, 0, listener, file, direct.Disk(
                f"the disk {file.path.name!a}", queues or int(xml.findtext("vcpu", "1")),
                sector_size=sector_size(file.path, node), domain=xml.findtext("uuid", "")), owner.fileno())


def finish(vm: str, xml: ElementTree.Element, node: Node) -> None:
    """A connection ends a process that still waits for a domain which has failed to start."""
    for address in filter(is_ours, domain.direct_leases(xml)):
        with owners(node) as folder:
            owner = folder / Path(address).name
            if owner.exists() and owner.read_text() == vm:
                with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as client:
                    client.setblocking(False)
                    client.connect(address)
                Path(address).unlink(missing_ok=True)
                owner.unlink()
