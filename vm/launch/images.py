# SPDX-License-Identifier: GPL-2.0-or-later
"""What csvfs knows about a disk image."""
import contextlib
import errno
import fcntl
import os
import struct
from dataclasses import dataclass

from .errors import FAILED, LaunchError
from .files import Entry, File, csvfs_mount
from .headers import (
    EXTENTS_BYTES,
    EXTENTS_SPACE,
    IMAGE_BYTES,
    IMAGE_INFO,
    IOC_EXTENTS,
    IOC_IMAGE,
    IOC_QUEUE,
    QUEUE_BYTES,
    QUEUE_FLAGS_AT,
    QUEUE_HUGE,
    SPACE_THIN,
    XATTR_NEEDED_ALL,
    XATTR_NEEDED_FILE,
    XATTR_THIN,
)

IMAGE_ASK, IMAGE_ANSWER = struct.Struct("<256sI172x"), struct.Struct("<260xI8xI4xIIQ8x64s")
assert IMAGE_ASK.size == IMAGE_BYTES
EXTENTS_HEAD = struct.Struct("<8xII")


@dataclass
class ImageState:
    """The fields of struct csv_ioctl_image that the launcher needs. A free lease still names its last holder."""
    image: int
    lease_mode: int
    node_id: int
    alive: int
    epoch: int
    vm: str


def ask_directory(directory: Entry, command: int, asked: bytearray) -> int:
    """Sends an ioctl to the directory's filesystem. Returns the errno, or 0."""
    descriptor = os.open(directory.handle, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.ioctl(descriptor, command, asked)
    except OSError as error:
        return error.errno or errno.EIO
    finally:
        os.close(descriptor)
    return 0


def ask_image(directory: Entry, name: str, where: str, operation: int = IMAGE_INFO) -> ImageState | None:
    """What csvfs says about the file after the operation. None: it lies on another filesystem."""
    asked = bytearray(IMAGE_ASK.pack(os.fsencode(name), operation))
    error = ask_directory(directory, IOC_IMAGE, asked)
    if error in (errno.ENOTTY, errno.ENOSYS, errno.EINVAL):
        return None
    if error:
        raise LaunchError(f"{where}: {name}: {os.strerror(error)}", FAILED)
    image, mode, node_id, alive, epoch, vm = IMAGE_ANSWER.unpack_from(asked)
    return ImageState(image, mode, node_id, alive, epoch, os.fsdecode(vm.partition(b"\0")[0]))


def lacks_lease(directory: Entry, name: str, where: str, operation: int = IMAGE_INFO) -> bool:
    """Whether the file lies on csvfs and is not marked as an image after the operation."""
    state = ask_image(directory, name, where, operation)
    return state is not None and not state.image


def is_reserved(entry: Entry) -> bool | None:
    """Whether fallocate has reserved the file's space. None: csvfs cannot tell."""
    asked = bytearray(EXTENTS_HEAD.pack(EXTENTS_SPACE, 0).ljust(EXTENTS_BYTES, b"\0"))
    with contextlib.suppress(OSError), open(entry.handle, "rb") as file:
        fcntl.ioctl(file, IOC_EXTENTS, asked)
        return bool(EXTENTS_HEAD.unpack_from(asked)[1] != SPACE_THIN)
    return None


def is_thin(entry: Entry, disk_bytes: int) -> bool:
    """Whether a raw or qcow2 file may give space back. If csvfs cannot tell, it may not.

    csvfs records only space that fallocate has reserved. A disk that was written in full, as by dd or by qemu-img's
    preallocation=full, does not stop its guest on a full volume either.
    """
    with contextlib.suppress(OSError):
        os.getxattr(entry.handle, XATTR_THIN)
        return True
    return entry.status.st_blocks * 512 < disk_bytes and is_reserved(entry) is False


def check_direct(file: File, has_huge_pages: bool = False) -> None:
    """Release 0.3.0 has direct disks without huge pages, and refuses the ioctl on a directory with EINVAL."""
    assert file.entry.parent
    question = bytearray(QUEUE_BYTES)
    struct.pack_into("I", question, QUEUE_FLAGS_AT, QUEUE_HUGE)
    error = ask_directory(file.entry.parent, IOC_QUEUE, question)
    if error == errno.ENOTTY or error == errno.EINVAL and has_huge_pages:
        what = "io = direct" if error == errno.ENOTTY else "a direct disk with huge pages"
        raise LaunchError(f"{file.path}: the running csvfs is too old for {what}; run csvadm node reload", FAILED)


def check_leased(file: File) -> None:
    """For a file that QEMU has open for writing. csvfs gives it a lease then, but the first release did not."""
    if file.entry.parent and lacks_lease(file.entry.parent, file.path.name, str(file.path.parent)):
        raise LaunchError(f"{file.path}: is no image, two VMs could write it; run csvadm vhd mark {file.path}")


def protect(folder: Entry, vm: str, name: str = "") -> None:
    """Makes csvfs keep a file of the folder, or all of them, while the VM runs. Only root can ask for that."""
    attribute = XATTR_NEEDED_FILE + name if name else XATTR_NEEDED_ALL
    value = f"{folder.status.st_ino} {vm}".encode()
    if not csvfs_mount(folder.path):
        return
    with contextlib.suppress(OSError):
        if os.getxattr(folder.handle, attribute) == value:
            return
    with contextlib.suppress(OSError):  # A full volume must not keep a VM from starting.
        os.setxattr(folder.handle, attribute, value)
