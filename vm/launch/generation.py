# SPDX-License-Identifier: GPL-2.0-or-later
"""The VM generation ID, whose change tells a guest that it has been copied, or set back in time.

Each disk has a random part of it in an attribute that counts only on its own inode. A checkpoint, a merge and a compact
hand that attribute on (tools/csvadm/vhd/draft.c). A revert and a copy do not, so the next boot draws a new part.
"""
import uuid

from . import stale
from .definition import Definition
from .headers import XATTR_GENERATION


def current(definition: Definition, boots: bool) -> str:
    """The destination of a migration reads the same attributes as its source."""
    parts = [definition.uuid or definition.name]
    for entry in (disk.top.file.entry for disk in definition.disks if not disk.shared):
        known = stale.read_attribute(entry, XATTR_GENERATION)
        if boots and not known:
            known = {"id": uuid.uuid4().hex}
            stale.write_attribute(entry, XATTR_GENERATION, known)
        parts.append(known.get("id", ""))
    return str(uuid.uuid5(uuid.NAMESPACE_OID, " ".join(parts)))
