# SPDX-License-Identifier: GPL-2.0-or-later
"""What a disk image says about itself (QEMU's docs/interop/qcow2), and what csvfs knows about it."""
import errno
import fcntl
import json
import os
import struct
from dataclasses import dataclass, field

from .containers import Container
from .errors import FAILED, MISSING, LaunchError
from .files import Entry, File, open_named
from .rights import READ

QCOW2_MAGIC = b"QFI\xfb"
QCOW2_EXTERNAL_DATA = 1 << 2        # incompatible feature bit
QCOW2_BACKING_FORMAT = 0xE2792ACA   # header extension: format of the backing file
QCOW2_HEAD_MAX = 65536              # bytes: everything that is needed lies before this offset
QCOW2_L1_MAX = 32 << 20             # bytes: QEMU's limit
BACKING_MAX = 16                    # files below a disk
CSV_IOC_IMAGE = 0xC1B04351          # include/csv/ioctl.h: _IOWR('C', 0x51, 432 bytes)
LUN_DEVICE = "trusted.csvfs.device"  # include/csv/disk.h
IMAGE_ASK, IMAGE_ANSWER = struct.Struct("<256sI172x"), struct.Struct("<260xI8xI8xI")
IMAGE_INFO, IMAGE_MARK = 0, 1


@dataclass
class Layer:
    """One file of a disk.

    format     raw or qcow2
    size       bytes of a raw file that the guest sees, None for all
    container  set if `file` is the view of a VHD or VHDX, whose parents csvfs reads with the rights of QEMU
    discards   the guest's discards reach the file
    misnamed   it is a raw file with the name of a container
    """
    file: File
    format: str
    size: int | None = None
    container: Container | None = None
    parents: list[File] = field(default_factory=list)
    discards: bool = False
    misnamed: bool = False
    warning: str | None = None


def plain_name(name: str) -> tuple[str, int | None]:
    """The file in one of QEMU's image names, and its size option.

    QEMU writes "json:{...}" when a node has options that a file name cannot express, also into the header of a
    snapshot. Only the name of the local file at the bottom is taken from it; anything else is returned unchanged.
    """
    if not name.startswith("json:"):
        return name, None
    try:
        node = json.loads(name.removeprefix("json:"))
        size = int(node["size"]) if "size" in node else None
        while node["driver"] != "file" and not int(node.get("offset", 0)):
            node = node["file"] if "file" in node else node["backing"]
        found = node["filename"]
    except (ValueError, TypeError, KeyError, RecursionError, OverflowError):
        return name, None
    return (found, size) if isinstance(found, str) and found.isprintable() else (name, None)


def backing_format(head: bytes, version: int) -> str | None:
    """The format that a qcow2 header gives its backing file. It is never guessed: a guest could forge a header."""
    at = struct.unpack_from(">I", head, 100)[0] if version >= 3 else 72
    while at + 8 <= len(head):
        kind, length = struct.unpack_from(">II", head, at)
        if kind == QCOW2_BACKING_FORMAT:
            return head[at + 8:at + 8 + length].decode("ascii", "replace")
        if not kind:
            break
        at += 8 + (length + 7) // 8 * 8
    return None


def read_backing(file: File, where: str) -> tuple[str, str] | None:
    """(name, format) of a qcow2 file's backing file, as its header has them; None if it has none."""
    where = f"{where}: {file.path.name!a:.200}"
    head = file.read(QCOW2_HEAD_MAX).ljust(104, b"\0")
    magic, version, offset, length = struct.unpack_from(">4sIQI", head)
    features, = struct.unpack_from(">Q", head, 72)
    if magic != QCOW2_MAGIC:
        raise LaunchError(f"{where}: not a qcow2 image")
    if version >= 3 and features & QCOW2_EXTERNAL_DATA:
        raise LaunchError(f"{where}: external data files are not supported")
    if not offset:
        return None
    name, kind = head[offset:offset + length], backing_format(head, version)
    if not 0 < length <= 1023 or len(name) != length or b"\0" in name:
        raise LaunchError(f"{where}: the name of its backing file is damaged")
    if kind not in ("raw", "qcow2"):
        raise LaunchError(f"{where}: does not say that its backing file is raw or qcow2;"
                          f" qemu-img rebase -u -F FORMAT does")
    if plain_name(os.fsdecode(name))[0].startswith(("/proc/", "/dev/fd")):
        raise LaunchError(f"{where}: names its backing file by a descriptor;"
                          f" set the real name with qemu-img rebase -u -F {kind} -b FILE")
    return os.fsdecode(name), kind


def backing_chain(top: File, where: str) -> list[Layer]:
    """All files below a qcow2 image. Whoever can write one of them chooses the next."""
    chain: list[Layer] = []
    above, seen = top, {top.entry.inode}
    while named := read_backing(above, where):
        name, size = plain_name(named[0])
        above = open_named(name, above, READ, f"{where}: backing file")
        if above.entry.inode in seen or len(chain) == BACKING_MAX:
            raise LaunchError(f"{where}: {name!a:.200}: backing files in a circle, or more than {BACKING_MAX}")
        seen.add(above.entry.inode)
        if named[1] == "raw":
            return [*chain, Layer(above, "raw", size)]
        chain.append(Layer(above, "qcow2"))
    return chain


def holds_data(file: File) -> bool:
    """Whether anything has been written to a qcow2 image since it was created or committed."""
    with open(file.entry.handle, "rb") as image:
        entries, offset = struct.unpack_from(">IQ", image.read(48).ljust(48, b"\0"), 36)
        image.seek(min(offset, file.entry.status.st_size))
        return bool(image.read(min(entries * 8, QCOW2_L1_MAX)).strip(b"\0"))


@dataclass
class ImageState:
    """The fields of struct csv_ioctl_image that the launcher needs."""
    image: int
    lease_mode: int
    alive: int


def ask_image(directory: Entry, name: str, where: str, operation: int = IMAGE_INFO) -> ImageState | None:
    """What csvfs says about the file after the operation. None: it lies on another filesystem."""
    asked = bytearray(IMAGE_ASK.pack(os.fsencode(name), operation))
    descriptor = os.open(directory.handle, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.ioctl(descriptor, CSV_IOC_IMAGE, asked)
    except OSError as error:
        if error.errno in (errno.ENOTTY, errno.ENOSYS, errno.EINVAL):
            return None
        raise LaunchError(f"{where}: {name}: {error.strerror}", FAILED) from error
    finally:
        os.close(descriptor)
    return ImageState(*IMAGE_ANSWER.unpack_from(asked))


def lacks_lease(directory: Entry, name: str, where: str, operation: int = IMAGE_INFO) -> bool:
    """Whether the file lies on csvfs and is not marked as an image after the operation."""
    state = ask_image(directory, name, where, operation)
    return state is not None and not state.image


def check_leased(file: File) -> None:
    """For a file that QEMU has open for writing. csvfs gives it a lease then, but the first release did not."""
    if file.entry.parent and lacks_lease(file.entry.parent, file.path.name, str(file.path.parent)):
        raise LaunchError(f"{file.path}: is no image, two VMs could write it; run csvadm vhd mark {file.path}")


def lun_device(claim: File, where: str) -> str:
    """This node's device for a registered LUN. csvfs says which, never the volume's content."""
    try:
        return os.fsdecode(os.getxattr(claim.entry.handle, LUN_DEVICE))
    except OSError as error:
        if error.errno not in (errno.ENODATA, errno.ENOTSUP):
            raise LaunchError(f"{where}: {claim.path.name}: {error.strerror}", FAILED) from error
        raise LaunchError(f"{where}: {claim.path.name}: no registered LUN, or this node does not see it;"
                          f" csvadm disk list", MISSING) from error
