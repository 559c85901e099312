# SPDX-License-Identifier: GPL-2.0-or-later
"""How the raw view finds, checks and protects the parents of a differencing disk."""
import errno
import os
import shutil
import struct

from conftest import as_user
from vhds import (SIZE, _folder, _place, _shared_volume, generator, make_chain, opened, refuses, same,  # noqa: F401
                  store, vhd, view)

DATA = b"p" * SIZE


def last_log(volume):
    return volume.log.read_text().splitlines()[-1]


def family(parent, child):
    for path in (parent, child):
        path.parent.mkdir(parents=True, exist_ok=True)
    store(parent, DATA, "--type", "dynamic")
    store(child, DATA, "--parent", parent)
    return view(child)


# Safety rules: V7
def test_parents_cannot_be_changed_while_a_child_is_open(shared_volume, place, folder):
    outside, contents = make_chain(folder, "vhdx", generator(1))
    paths = [place / path.name for path in outside]
    shutil.copy(outside[0], place)
    with opened(paths[0]):  # It has no child on the volume yet.
        for path in outside[1:]:
            shutil.copy(path, place)
        refuses(errno.EBUSY, os.open, view(paths[2]), os.O_RDONLY)
        assert "is open for writing" in last_log(shared_volume)
    with opened(view(paths[2]), os.O_RDONLY):
        refuses(errno.EBUSY, os.open, paths[0], os.O_WRONLY)
        refuses(errno.EBUSY, os.open, view(paths[1]), os.O_RDWR)
        refuses(errno.EBUSY, os.truncate, paths[1], 0)
        refuses(errno.EBUSY, os.unlink, paths[0])
        same(view(paths[1]).read_bytes(), contents[1])
    same(view(paths[2]).read_bytes(), contents[2])


def test_a_written_or_missing_parent_is_named(shared_volume, place, folder):
    family(folder / "base.vhdx", folder / "child.avhdx")
    shutil.copy(folder / "base.vhdx", place)
    with opened(view(place / "base.vhdx")) as fd:
        os.pwrite(fd, b"x", 0)
    shutil.copy(folder / "child.avhdx", place)
    child = view(place / "child.avhdx")
    refuses(errno.EIO, os.open, child, os.O_RDWR)
    assert "parent base.vhdx: it is another disk or has changed" in last_log(shared_volume)
    (place / "base.vhdx").unlink()
    refuses(errno.ENOLINK, os.open, child, os.O_RDWR)
    assert "cannot find the parent" in last_log(shared_volume)
    assert child.stat().st_size == SIZE


def test_a_parent_is_found_in_another_letter_case_and_through_links(place):
    child = family(place / "Templates" / "Base.vhdx", place / "vm" / "child.avhdx")
    (place / "Templates" / "Base.vhdx").rename(place / "Templates" / "BASE.VHDX")
    (place / "Templates").rename(place / "templates")
    same(child.read_bytes(), DATA)
    (place / "templates").rename(place / "moved")
    for target in ("moved", place / "moved"):
        (place / "Templates").symlink_to(target)
        same(child.read_bytes(), DATA)
        (place / "Templates").unlink()


def test_a_parent_outside_the_volume_is_not_used(place, folder):
    family(folder / "base.vhd", folder / "child.avhd")
    shutil.copy(folder / "child.avhd", place)
    child = view(place / "child.avhd")
    for target in (folder / "base.vhd", os.path.relpath(folder / "base.vhd", place), "base.vhd"):
        (place / "base.vhd").symlink_to(target)
        refuses(errno.ENOLINK, os.open, child, os.O_RDONLY)
        (place / "base.vhd").unlink()


def acl_for_user(uid):
    entries = ((0x01, 6, -1), (0x02, 4, uid), (0x04, 0, -1), (0x10, 4, -1), (0x20, 0, -1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


# Safety rules: V7
def test_the_opener_must_be_allowed_to_read_the_parent(volume, mnt):
    base = mnt / "templates" / "base.vhdx"
    child = family(base, mnt / "child.avhdx")
    child.chmod(0o666)

    def read():
        same(child.read_bytes(), DATA)

    assert as_user(1000, read) == errno.EACCES
    assert "user 1000 may not read the parent" in last_log(volume)
    with opened(child, os.O_RDONLY):  # Root's open must not admit anybody else.
        assert as_user(1000, read) == errno.EACCES
        os.chown(base, 0, 50)
        base.chmod(0o640)
        assert (as_user(1000, read, groups=[50]), as_user(1000, read)) == (0, errno.EACCES)
        base.parent.chmod(0o700)
        assert as_user(1000, read, groups=[50]) == errno.EACCES
    assert as_user(1000, read, groups=[50]) == errno.EACCES
    base.parent.chmod(0o711)
    os.setxattr(base, "system.posix_acl_access", acl_for_user(1001))
    assert (as_user(1001, read), as_user(1000, read, groups=[50])) == (0, errno.EACCES)
