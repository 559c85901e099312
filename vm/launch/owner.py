# SPDX-License-Identifier: GPL-2.0-or-later
"""Records who owns a file, and who uses it if csvadm could not find that out (vm/owner.h).

csvadm knows the definitions in the folder vms. It cannot see a libvirt domain that is shut off on another node, or a
definition elsewhere on the volume. A failure here does not stop a VM: a volume may be full or read-only.
"""
import contextlib
import json
import os
import stat
from collections.abc import Iterable, Sequence
from pathlib import Path

from .files import File
from .headers import XATTR_OWNER
from .resolver import Resolver
from .stale import read_attribute, write_attribute

DEFINITIONS_MAX = 16  # for one file, so that their paths fit in the attribute
USERS = ".csvfs-users"  # tools/csvadm/vm/users.c reads it


def list_users(root: Path, rows: Sequence[dict[str, str]]) -> None:
    """Adds the rows that the volume's list lacks. Unlike a file's record, they outlast its replacement by a copy.

    Nodes only append, so they need no lock. Each line begins with its separator, in case the one before was cut short.
    """
    flags = os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW | os.O_NONBLOCK
    with contextlib.suppress(OSError), open(os.open(root / USERS, flags, 0o600), "r+b", buffering=0) as file:
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode) or status.st_uid != 0 or status.st_nlink != 1:
            return
        known = set(file.read().splitlines())
        if new := [line for row in rows if (line := json.dumps(row).encode()) not in known]:
            file.write(b"".join(b"\n" + line for line in new))
            os.fsync(file.fileno())


def record_owner(definition: Path, resolver: Resolver) -> list[Path]:
    """Returns the files that the VM owns, also those whose record could not be written."""
    return [Path(path) for path in resolver.ask("own", definition)["owned"]]


def record_definition(source: File, name: str, files: Iterable[File]) -> None:
    """source: the definition of the VM `name`."""
    path, inode = os.path.relpath(source.path, source.root), source.entry.status.st_ino
    if path == f"vms/{name}/{name}.ini" or not path.isprintable():  # The latter may not be UTF-8.
        return
    list_users(source.root, [{"name": name, "definition": path}])
    for file in (file for file in files if file.root == source.root):
        with contextlib.suppress(OSError):
            record = read_attribute(file.entry, XATTR_OWNER)
            known = dict(record.get("definitions", {}))
            if known.get(path) != inode:
                others = [each for each in known.items() if each[0] != path and each[1] != inode]
                known = dict([*others, (path, inode)][-DEFINITIONS_MAX:])
                write_attribute(file.entry, XATTR_OWNER, record | {"definitions": known})


def record_domain(file: File, name: str, uuid: str) -> bool:
    """Returns whether the file has the record of a domain now. Of those that only read it, that names the first."""
    with contextlib.suppress(OSError):
        record = read_attribute(file.entry, XATTR_OWNER)
        wanted = record | {"domain": name, "domain_uuid": uuid}
        if "domain" not in record or (file.writes and wanted != record):
            write_attribute(file.entry, XATTR_OWNER, wanted)  # This ignores a read-only mount.
            record = read_attribute(file.entry, XATTR_OWNER)
        return "domain" in record
    return False
