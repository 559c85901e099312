# SPDX-License-Identifier: GPL-2.0-or-later
"""What operations on attributes do: modes, owners, times, extended attributes and ACLs."""
import errno
import stat
import struct

from names import mode_of, with_mode
from world import R, W, Inode, Refused

NOW, OMIT = (1 << 30) - 1, (1 << 30) - 2
ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
CAPS = "security.capability"
CHOWN_ONLY = struct.pack("<5I", 0x02000001, 1, 0, 0, 0)  # a value that the kernel takes: capability 0, effective
CREATE, REPLACE = 1, 2
TREE_BLOCKS = 16  # more than the map of any file here, or its names of attributes, take for themselves
VALUE_BLOCK = 1024  # bytes of attributes that a block holds at least


class Stat:
    """What stat(2) has to say; the times are compared when the answer comes."""

    def __init__(self, inode: Inode, times=True):
        size = inode.size if not inode.is_dir else None
        self.inode, self.times = inode, times
        self.want = {"mode": inode.mode, "nlink": inode.nlink, "uid": inode.uid, "gid": inode.gid, "rdev": inode.rdev}
        if size is not None:
            self.want["size"] = size
        self.blocks, self.copied = None, inode.copied
        if inode.is_file:
            sure = sum(state != "E" for state in inode.map.values())
            nodes = TREE_BLOCKS if inode.map or inode.xattrs or inode.access else 0
            nodes += sum(len(value) // VALUE_BLOCK + 1 for value in inode.xattrs.values())
            self.blocks = sure, len(inode.map) + nodes


class Attrs:
    """Mixed into the model."""

    def op_stat(self, who, path, follow):
        return Stat(self.find(who, path, follow))

    def op_fstat(self, who, handle):
        return Stat(self.handles[handle].inode)

    def op_access(self, who, path, mask):
        try:
            inode = self.find(who, path)
        except Refused:
            return False
        return self.allowed(who, inode, mask)

    def op_statfs(self, who, path):
        self.find(who, path)
        return "statfs"

    # -- mode and owner ----------------------------------------------------------

    def op_chmod(self, who, path, mode):
        self.change_mode(who, self.find(who, path), mode)

    def op_fchmod(self, who, handle, mode):
        self.change_mode(who, self.handles[handle].inode, mode)

    def change_mode(self, who, inode, mode):
        """chmod(2): the set-group-id bit is for members of the group."""
        if not self.owner(who, inode):
            raise Refused(errno.EPERM)
        if mode & stat.S_ISGID and not who.root and not who.member(inode.gid):
            mode &= ~stat.S_ISGID
        self.set_mode(inode, stat.S_IFMT(inode.mode) | mode & 0o7777)
        self.touch(inode, "c")

    def set_mode(self, inode, mode):
        """A new mode; the ACL follows."""
        inode.mode = mode
        if inode.access:
            inode.access = with_mode(inode.access, mode)

    def op_chown(self, who, path, uid, gid, follow):
        inode = self.find(who, path, follow)
        if not who.root:
            if uid != -1 and (who.uid != inode.uid or uid != inode.uid):
                raise Refused(errno.EPERM)
            if gid != -1 and (who.uid != inode.uid or not (who.member(gid) or gid == inode.gid)):
                raise Refused(errno.EPERM)
        dropped = self.privileges(who, inode) if not inode.is_dir else 0
        if dropped and not self.owner(who, inode):
            raise Refused(errno.EPERM)
        if not inode.is_dir:
            self.drop_caps(inode)
        inode.uid = inode.uid if uid == -1 else uid
        inode.gid = inode.gid if gid == -1 else gid
        if dropped:
            mode = inode.mode & ~dropped
            if mode & stat.S_ISGID and not who.root and not who.member(inode.gid):
                mode &= ~stat.S_ISGID
            self.set_mode(inode, mode)
        self.touch(inode, "c")

    def privileges(self, who, inode):
        """The set-id bits that a chown or a write by who is not privileged takes away. Members of the group may leave
        set-group-id where the group may not execute."""
        bits = inode.mode & stat.S_ISUID
        stranger = not who.root and not who.member(inode.gid)
        if inode.mode & stat.S_ISGID and (inode.mode & 0o010 or stranger):
            bits |= stat.S_ISGID
        return bits

    @staticmethod
    def drop_caps(inode):
        """Whoever changes the data takes the file's capabilities away."""
        inode.xattrs.pop(CAPS, None)

    # -- times --------------------------------------------------------------------

    def op_utimens(self, who, path, atime, mtime, follow):
        if atime[1] == mtime[1] == OMIT:
            return
        inode = self.find(who, path, follow)
        if not self.owner(who, inode):
            if not atime[1] == mtime[1] == NOW:
                raise Refused(errno.EPERM)
            self.need(who, inode, W)
        for which, (sec, nsec) in (("a", atime), ("m", mtime)):
            if nsec == NOW:
                self.touch(inode, which)
            elif nsec != OMIT:
                self.set_time(inode, which, sec * 10**9 + nsec)
        self.touch(inode, "c")

    # -- extended attributes --------------------------------------------------------

    def op_setxattr(self, who, path, name, value, flags, follow):
        inode = self.find(who, path, follow)
        if name in (ACCESS, DEFAULT):
            self.set_acl(who, inode, name, acl_of(value))
            return
        self.may_xattr(who, inode, name, W)
        if flags & CREATE and name in inode.xattrs:
            raise Refused(errno.EEXIST)
        if flags & REPLACE and name not in inode.xattrs:
            raise Refused(errno.ENODATA)
        inode.xattrs[name] = value
        self.touch(inode, "c")

    def op_removexattr(self, who, path, name, follow):
        inode = self.find(who, path, follow)
        if name in (ACCESS, DEFAULT):
            self.set_acl(who, inode, name, None)
            return
        self.may_xattr(who, inode, name, W)
        if name not in inode.xattrs:
            raise Refused(errno.ENODATA)
        del inode.xattrs[name]
        self.touch(inode, "c")

    def op_getxattr(self, who, path, name, follow):
        inode = self.find(who, path, follow)
        if name in (ACCESS, DEFAULT):
            if inode.is_link:
                raise Refused(errno.EOPNOTSUPP)
            acl = inode.access if name == ACCESS else inode.default
            if acl is None:
                raise Refused(errno.ENODATA)
            return bytes_of(acl)
        self.may_xattr(who, inode, name, R)
        if name not in inode.xattrs:
            raise Refused(errno.ENODATA)
        return inode.xattrs[name]

    def op_listxattr(self, who, path, follow):
        inode = self.find(who, path, follow)
        names = [name for name in inode.xattrs if who.root or not name.startswith("trusted.")]
        names += [name for name, acl in ((ACCESS, inode.access), (DEFAULT, inode.default)) if acl is not None]
        return sorted(names)

    def may_xattr(self, who, inode, name, want):
        """fs/xattr.c: xattr_permission(); capabilities are for root to set."""
        if name == CAPS:
            if want == W and not who.root:
                raise Refused(errno.EPERM)
            return
        if name.startswith("trusted."):
            if not who.root:
                raise Refused(errno.EPERM if want == W else errno.ENODATA)
            return
        if not inode.is_file and not inode.is_dir:
            raise Refused(errno.EPERM if want == W else errno.ENODATA)
        if inode.is_dir and inode.mode & stat.S_ISVTX and want == W and not self.owner(who, inode):
            raise Refused(errno.EPERM)
        self.need(who, inode, want)

    def set_acl(self, who, inode, name, acl):
        """fs/posix_acl.c. acl None: takes it away."""
        if inode.is_link:
            raise Refused(errno.EOPNOTSUPP)
        if name == DEFAULT and not inode.is_dir:
            if acl is None:
                return
            raise Refused(errno.EACCES)
        if not self.owner(who, inode):
            raise Refused(errno.EPERM)
        before = inode.default if name == DEFAULT else inode.access
        if name == DEFAULT:
            inode.default = acl
        else:
            inode.access = acl if acl and len(acl) > 3 else None
            if acl:
                inode.mode = inode.mode & ~0o777 | mode_of(acl)
                if inode.mode & stat.S_ISGID and not who.root and not who.member(inode.gid):
                    inode.mode &= ~stat.S_ISGID
        nothing = acl is None and before is None
        self.touch(inode, "" if nothing else "c", maybe="c" if nothing else "")


def bytes_of(acl):
    """As it stands in the attribute."""
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", tag, perm, ident) for tag, perm, ident in acl)


def acl_of(value):
    """The entries of an attribute's bytes, which the plan has made soundly."""
    return [struct.unpack_from("<HHI", value, at) for at in range(4, len(value), 8)]
