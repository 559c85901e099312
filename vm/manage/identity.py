# SPDX-License-Identifier: GPL-2.0-or-later
"""The ID by which vm backup --all finds the series of a VM, whatever the VM is called and wherever it runs.

A domain's ID comes from its UUID. A definition may have no UUID, and a copy of its folder has the same one. So a csvadm
VM gets a random ID, in an attribute of the folder of its definition. That is void in a copy of the folder or the LUN.
"""
import hashlib
import os
import re
from pathlib import Path

from launch import directory, files
from launch.directory import Directory
from launch.files import Entry
from launch.headers import XATTR_IDENTITY
from launch.stale import read_attribute, write_attribute

from .context import Context, Failure, Json
from .machine import DEFINITION_BYTES
from .move import MOVED
from .roster import Member

BYTES = 6


class Record:
    """A folder may hold several definitions, or a new VM after a deleted one. So it has an ID for each file and UUID.

    The file that is named after its folder counts without its name, because a rename changes that.
    """

    def __init__(self, context: Context, definition: str) -> None:
        path = Path(definition)
        if not (root := files.csvfs_mount(path)):
            raise Failure("inval", f"{path} is not on a mounted volume", "see csvadm status")
        self.folder = Entry(Directory.at(path.parent).entry, ".", f"{path.parent}/")
        text = directory.read(Directory.at(path.parent).file(path.name), DEFINITION_BYTES)
        uuid = b"".join(re.findall(rb"(?m)^\s*uuid\s*=\s*([0-9a-fA-F-]+)", text)).decode().lower()
        name = path.name.removesuffix(MOVED)
        self.key = f"{'' if name == f'{path.parent.name}.ini' else name}/{uuid}"
        self.volume = context.csvadm("volume", "info", root, quiet=True)["uuid"]
        record = read_attribute(self.folder, XATTR_IDENTITY)
        self.ids: Json = record["ids"] if record.get("volume") == self.volume else {}

    def get(self) -> str | None:
        return self.ids.get(self.key)

    def set(self, value: str | None) -> None:
        self.ids[self.key] = value
        write_attribute(self.folder, XATTR_IDENTITY, {"volume": self.volume, "ids": self.ids})


def of(context: Context, member: Member, create: bool = False) -> str | None:
    """None: it has none yet, or only its own node knows it. With `create`, the caller keeps other nodes away."""
    if not member.definition:
        return member.uuid and hashlib.sha256(member.uuid.lower().encode()).hexdigest()[:2 * BYTES]
    member.check_online()
    record = Record(context, member.definition)
    if create and not record.get():
        record.set(os.urandom(BYTES).hex())
    return record.get()


def main(context: Context, old_definition: str) -> Json:
    """For vm move, which gives the VM a new folder."""
    old = Record(context, old_definition)
    if value := old.get():
        Record(context, context.request["definition"]).set(value)
        old.set(None)
    return {}
