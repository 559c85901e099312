# SPDX-License-Identifier: GPL-2.0-or-later
"""The model's state: inodes, names, who may what, and how a path is followed.

It says what Linux does (the kernel's fs/namei.c, fs/attr.c, fs/posix_acl.c), not what csvfs does.
"""
import errno
import stat
from pathlib import Path

BLOCK = 4096
NAME_MAX = 255
LINKS_MAX = 40  # symbolic links followed in one path
R, W, X = 4, 2, 1
WRITTEN, UNWRITTEN, EITHER = "W", "U", "E"  # a block of a file; one that is not listed is a hole


class Refused(Exception):
    """The operation fails with this errno."""

    def __init__(self, code):
        super().__init__(errno.errorcode[code])
        self.code = code


class Who:
    """Credentials of one operation."""

    def __init__(self, uid, gid, groups, umask):
        self.uid, self.gid, self.groups, self.umask = uid, gid, groups, umask
        self.root = uid == 0

    def member(self, gid):
        """Whether the group's permissions are his."""
        return gid == self.gid or gid in self.groups


class Inode:
    """A file of any type. Times are lists of intervals in ns, one of which the true one lies in."""

    count = 0

    def __init__(self, mode, uid, gid):
        Inode.count += 1
        self.serial = Inode.count
        self.mode, self.uid, self.gid = mode, uid, gid
        self.nlink = 2 if stat.S_ISDIR(mode) else 1
        self.names = {}  # of a directory
        self.parent = None  # of a directory
        self.target = ""  # of a symbolic link
        self.rdev = 0
        self.size = 0
        self.data = {}  # number of the block -> its bytes, where any is not zero for sure
        self.map = {}  # number of the block -> WRITTEN, UNWRITTEN or EITHER
        self.copied = False  # It may have shared blocks with another file.
        self.xattrs = {}
        self.access = None  # ACL: list of (tag, permissions, id)
        self.default = None
        self.open = 0  # handles
        self.number = None  # st_ino, once seen
        self.times = {"a": None, "m": None, "c": None}

    is_dir = property(lambda self: stat.S_ISDIR(self.mode))
    is_file = property(lambda self: stat.S_ISREG(self.mode))
    is_link = property(lambda self: stat.S_ISLNK(self.mode))
    letter = property(lambda self: {stat.S_IFDIR: "d", stat.S_IFLNK: "l", stat.S_IFREG: "f"}.get(stat.S_IFMT(self.mode), "o"))


class Handle:
    """An open file of one node."""

    def __init__(self, node, inode, flags):
        self.node, self.inode, self.flags, self.pos = node, inode, flags, 0


def sysctl(name):
    """Of this host, and so of all nodes: its kernel is theirs."""
    try:
        return int(Path("/proc/sys/fs", name).read_text(encoding="ascii"))
    except OSError:
        return 0


class World:
    """All that a sequence of operations has made."""

    def __init__(self):
        self.root = Inode(stat.S_IFDIR | 0o777, 0, 0)
        self.root.parent = self.root
        self.handles = {}
        self.hardlinks, self.symlinks = sysctl("protected_hardlinks"), sysctl("protected_symlinks")
        self.regular = sysctl("protected_regular")

    # -- permissions ----------------------------------------------------------

    def allowed(self, who, inode, want):
        """inode_permission(9): whether all of `want` (R, W, X) is granted."""
        if who.root:
            return inode.is_dir or not want & X or bool(inode.mode & 0o111)
        if who.uid == inode.uid:
            bits = inode.mode >> 6
        elif inode.access and inode.mode & 0o070:  # with an empty mask the kernel does not look at it
            bits = self.of_acl(who, inode, want)
        elif who.member(inode.gid):
            bits = inode.mode >> 3
        else:
            bits = inode.mode
        return bits & want == want

    def of_acl(self, who, inode, want):
        """acl(5): a named user, then the groups, any of which may grant, then others."""
        mask = next((perm for tag, perm, _ in inode.access if tag == 16), 7)
        member = False
        for tag, perm, ident in inode.access:
            if tag == 2 and ident == who.uid:
                return perm & mask
            if (tag == 4 and who.member(inode.gid)) or (tag == 8 and who.member(ident)):
                member = True
                if perm & mask & want == want:
                    return perm & mask
        return 0 if member else inode.mode

    def need(self, who, inode, want):
        """Refuses with EACCES what allowed() does not grant."""
        if not self.allowed(who, inode, want):
            raise Refused(errno.EACCES)

    def owner(self, who, inode):
        """The owner, or who may act as if."""
        return who.root or who.uid == inode.uid

    def may_delete(self, who, parent, inode, is_dir):
        """fs/namei.c: may_delete()."""
        self.need(who, parent, W | X)
        if parent.mode & stat.S_ISVTX and not who.root and who.uid not in (inode.uid, parent.uid):
            raise Refused(errno.EPERM)
        if is_dir and not inode.is_dir:
            raise Refused(errno.ENOTDIR)
        if not is_dir and inode.is_dir:
            raise Refused(errno.EISDIR)

    # -- paths ------------------------------------------------------------------

    def walk(self, who, path, follow):
        """(directory, last name, inode or None). follow: also a symbolic link that is the last."""
        if path == ".":
            return self.root, path, self.root
        budget = [LINKS_MAX]
        return self.step(who, self.root, path.split("/"), follow, budget, True)

    def step(self, who, here, parts, follow, budget, trailing):
        """The rest of a path, from a directory on. trailing: nothing of an outer path comes behind it."""
        for at, name in enumerate(parts):
            last = at == len(parts) - 1
            if not here.is_dir:
                raise Refused(errno.ENOTDIR)
            self.need(who, here, X)
            if len(name.encode()) > NAME_MAX:
                raise Refused(errno.ENAMETOOLONG)
            inode = here.names.get(name)
            if inode and inode.is_link and (follow or not last):
                end = last and trailing
                if end:
                    self.may_follow(who, here, inode)
                budget[0] -= 1
                if budget[0] < 0:
                    raise Refused(errno.ELOOP)
                found = self.step(who, here, inode.target.split("/"), True, budget, end)
                if last:
                    return found
                inode = found[2]
            if last:
                return here, name, inode
            if inode is None:
                raise Refused(errno.ENOENT)
            here = inode
        raise AssertionError("an empty path")

    def may_follow(self, who, parent, link):
        """fs.protected_symlinks."""
        if self.symlinks and who.uid not in (link.uid,) and parent.mode & 0o1002 == 0o1002 and parent.uid != link.uid:
            raise Refused(errno.EACCES)

    def find(self, who, path, follow=True):
        """What a path names, which must be there."""
        inode = self.walk(who, path, follow)[2]
        if inode is None:
            raise Refused(errno.ENOENT)
        return inode

    def place(self, who, path):
        """Where something new is to be made: (directory, name)."""
        parent, name, inode = self.walk(who, path, False)
        if inode is not None:
            raise Refused(errno.EEXIST)
        self.need(who, parent, W | X)
        return parent, name

    def every(self):
        """All inodes that have a path, as (path, inode), parents first; each name once."""
        todo = [("", self.root)]
        while todo:
            path, inode = todo.pop()
            for name in sorted(inode.names, reverse=True):
                todo.append((f"{path}/{name}".lstrip("/"), inode.names[name]))
            if path:
                yield path, inode
