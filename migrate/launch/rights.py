# SPDX-License-Identifier: GPL-2.0-or-later
"""Who may read, write or replace a file, by its owner, mode and POSIX ACL (acl(5), "Access check algorithm")."""
import errno
import functools
import grp
import os
import pwd
import stat
import struct
from collections.abc import Iterable
from dataclasses import dataclass

READ, WRITE, SEARCH = 4, 2, 1
NOGROUP = 65534
# The members of a group cannot be listed reliably, so one user without an account stands for all of them: it is in
# that group only and its uid is this number plus the gid.
MEMBER_UID = 1 << 31
ACL_USER, ACL_GROUP_OBJ, ACL_GROUP = 0x02, 0x04, 0x08  # tags in linux/posix_acl.h


@dataclass(frozen=True, order=True)
class User:
    """A user with a primary group and all of its groups."""
    uid: int
    gid: int
    groups: tuple[int, ...]
    name: str

    @property
    def is_member(self) -> bool:
        """Whether it stands for any member of a group."""
        return self.uid == MEMBER_UID + self.gid

    def covers(self, other: "User") -> bool:
        """Whether this user has all the rights of the other one."""
        return self in (ROOT, other) or other == EVERYONE or (other.is_member and other.gid in self.groups)


ROOT = User(0, 0, (0,), "root")
EVERYONE = User(MEMBER_UID + NOGROUP, NOGROUP, (NOGROUP,), "any user")


@functools.cache
def member(gid: int) -> User:
    """Any member of a group."""
    if gid == NOGROUP or gid >= MEMBER_UID - 1:
        return EVERYONE
    try:
        name = grp.getgrgid(gid).gr_name
    except KeyError:
        name = str(gid)
    return User(MEMBER_UID + gid, gid, (gid,), f"group {name}")


@functools.cache
def user(uid: int) -> User:
    """A user with the groups that this node gives it."""
    if uid == 0:
        return ROOT
    try:
        entry = pwd.getpwuid(uid)
    except KeyError:
        return member(uid - MEMBER_UID) if uid >= MEMBER_UID else User(uid, NOGROUP, (NOGROUP,), f"user {uid}")
    return User(uid, entry.pw_gid, tuple(os.getgrouplist(entry.pw_name, entry.pw_gid)), f"user {entry.pw_name}")


@functools.cache
def group_user(gid: int) -> User:
    """Who acts through a group. A user's private group, such as root's, stands for that user."""
    try:
        group = grp.getgrgid(gid)
        owner = pwd.getpwnam(group.gr_name)
    except KeyError:
        return member(gid)
    members = {*group.gr_mem, *(entry.pw_name for entry in pwd.getpwall() if entry.pw_gid == gid)}
    return user(owner.pw_uid) if owner.pw_gid == gid and members <= {owner.pw_name} else member(gid)


def weakest(users: Iterable[User]) -> User | None:
    """The user whose rights all the others have too; None if there is no such user."""
    ordered = sorted({ROOT, *users})
    return next((one for one in ordered if all(other.covers(one) for other in ordered)), None)


@dataclass(frozen=True)
class Permissions:
    """Of one file or directory. users, groups: (id, rwx bits) with the ACL's mask applied."""
    status: os.stat_result
    users: tuple[tuple[int, int], ...]
    groups: tuple[tuple[int, int], ...]

    @classmethod
    def of(cls, descriptor: int) -> "Permissions":
        """Reads them from a descriptor, which may be an O_PATH one."""
        status = os.fstat(descriptor)
        mask = status.st_mode >> 3 & 7
        try:
            acl = b"" if stat.S_ISLNK(status.st_mode) else os.getxattr(f"/proc/self/fd/{descriptor}",
                                                                       "system.posix_acl_access")
        except OSError as error:
            if error.errno not in (errno.ENODATA, errno.ENOTSUP):
                raise
            acl = b""
        entries = list(struct.iter_unpack("<HHI", acl[4:])) or [(ACL_GROUP_OBJ, mask, 0)]
        return cls(status, tuple((who, bits & mask) for tag, bits, who in entries if tag == ACL_USER),
                   tuple((who if tag == ACL_GROUP else status.st_gid, bits & mask)
                         for tag, bits, who in entries if tag in (ACL_GROUP, ACL_GROUP_OBJ)))

    def allow(self, who: User, wanted: int) -> bool:
        """Whether a process of that user gets the access without any capability."""
        if who.uid == self.status.st_uid:
            granted = [self.status.st_mode >> 6]
        else:
            granted = ([bits for uid, bits in self.users if uid == who.uid]
                       or [bits for gid, bits in self.groups if gid in who.groups] or [self.status.st_mode])
        return any(bits & wanted == wanted for bits in granted)

    def writers(self) -> set[User]:
        """Who can change the content. The owner always can, after a chmod."""
        found = {user(self.status.st_uid)}
        found |= {user(uid) for uid, bits in self.users if bits & WRITE}
        found |= {group_user(gid) for gid, bits in self.groups if bits & WRITE}
        return found | {EVERYONE} if self.status.st_mode & stat.S_IWOTH else found

    def replacers(self, entry: os.stat_result) -> set[User]:
        """Who can have put that entry into this directory, or can put another in its place."""
        linked = entry.st_nlink > 1 and not stat.S_ISDIR(entry.st_mode)
        if self.status.st_mode & stat.S_ISVTX and not linked:
            return {user(self.status.st_uid), user(entry.st_uid)}
        return self.writers()
