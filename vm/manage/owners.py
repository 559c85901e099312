# SPDX-License-Identifier: GPL-2.0-or-later
"""Decides who owns a restored VM.

The owner of a definition decides which files its VM may use, and whoever can write a backup can name any owner there.
"""
import contextlib
import os
import pwd
import stat

from launch.files import Entry

from .context import Json

NOGROUP = 65534
ANY_USER = (1 << 31) + NOGROUP  # It has no account, and only the rights that everyone has (vm/rights.h).


def writers(entry: Entry) -> set[int]:
    """Those other than root who can change a file or folder. With an ACL, the group's bits limit all its entries."""
    return {entry.status.st_uid, *([ANY_USER] if entry.status.st_mode & (stat.S_IWGRP | stat.S_IWOTH) else [])} - {0}


def groups_of(uid: int) -> list[int]:
    with contextlib.suppress(KeyError):
        account = pwd.getpwuid(uid)
        return os.getgrouplist(account.pw_name, account.pw_gid)
    return [NOGROUP]


def may_give(users: set[int], all_rights: list[Json]) -> bool:
    """Whether each of the users could have made files with these rights."""
    return all(rights["uid"] == uid and rights["gid"] in groups_of(uid) for uid in users for rights in all_rights)


def take_away(rights: Json, mode: int) -> None:
    rights.update(uid=ANY_USER, gid=NOGROUP, mode=mode, acl="")
