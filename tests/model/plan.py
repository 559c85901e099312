# SPDX-License-Identifier: GPL-2.0-or-later
"""Which operation comes next: chosen by a seed and by what the model has, by nothing else."""
import os
import random
import stat

from attributes import ACCESS, CAPS, CHOWN_ONLY, DEFAULT, NOW, OMIT, bytes_of
from data import KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE
from model import WHO
from names import EXCHANGE, NOREPLACE
from world import BLOCK

INODES_MAX = 60
HANDLES_MAX = 12
SWEEP_EVERY = 3000
DEPTH_MAX = 5
NAMES = "abcdefgh"
LONG = "n" * 255
MODES = (0o755, 0o777, 0o700, 0o644, 0o600, 0o666, 0o1777, 0o2775, 0o3777, 0o4755, 0o6755, 0o2644, 0o2770, 0o070, 0o007, 0)
UMASKS = (0o022, 0o022, 0, 0o077, 0o002)
XATTRS = ("user.a", "user.b", "user.long-name", "trusted.t", "trusted.u", CAPS)
VALUES = (0, 1, 10, 100, 300)
LARGE_VALUES = (0, 1, 10, 300, 400, 513, 4000, 65536)  # not every filesystem takes these
SLICE = 1 << 17  # of a file, read at once by a sweep


class Plan:
    """An endless sequence for a number of nodes. large: with attributes that only some filesystems take."""

    def __init__(self, model, seed, nodes=2, large=True):
        self.model, self.rng, self.nodes = model, random.Random(seed), nodes
        self.values = LARGE_VALUES if large else VALUES
        self.node, self.handle, self.queue, self.count = 0, 0, [], 0
        self.makers = [(weight, getattr(self, "plan_" + name)) for name, weight in WEIGHTS.items()]
        self.weights = [weight for weight, _ in self.makers]
        self.paths, self.dirs = [], []

    def next(self):
        """The next operation."""
        self.count += 1
        if self.count % SWEEP_EVERY == 0:
            self.queue += self.sweep()
        while not self.queue:
            self.look()
            _, maker = self.rng.choices(self.makers, self.weights)[0]
            op = maker()
            if op:
                self.queue += self.with_care(op)
        return self.queue.pop(0)

    def with_care(self, op):
        """Now and then another node looks at once at what an operation has done. A rename's names are looked up first:
        where both directories differ the kernel answers ESTALE for a directory that another node has moved here."""
        first = self.full(op)
        if op[0] == "rename" and self.nodes > 1:
            return [*([first[0], 0, 0o022, "stat", path, False] for path in op[1:3]), first]
        if self.rng.random() > 0.3 or op[0] in ("stat", "close", "open"):
            return [first]
        path = next((arg for arg in reversed(op[1:]) if isinstance(arg, str)), None)
        if path is None or path.startswith(("user.", "trusted.", "system.")):
            return [first]
        return [first, [self.rng.randrange(self.nodes), 0, 0o022, "stat", path, False]]

    def full(self, op):
        """With node and credentials; a run of operations stays on a node."""
        handles = self.model.handles_of(op[0], op[1:])
        if handles:
            node = self.model.handles[handles[0]].node
        else:
            if self.rng.random() < 0.25:
                self.node = self.rng.randrange(self.nodes)
            node = self.node
        who = 0 if self.rng.random() < 0.5 else self.rng.randrange(len(WHO))
        return [node, who, self.rng.choice(UMASKS), *op]

    def look(self):
        """The paths that there are."""
        every = list(self.model.every())
        self.paths = [path for path, _ in every]
        self.dirs = [""] + [path for path, inode in every if inode.is_dir and path.count("/") < DEPTH_MAX]
        self.files = [path for path, inode in every if inode.is_file]

    # -- pieces --------------------------------------------------------------------

    def new(self):
        """A path that may be new."""
        way = self.rng.choice(self.dirs)
        name = self.rng.choice(NAMES) if self.rng.random() < 0.98 else self.rng.choice((LONG, LONG + "x"))
        return f"{way}/{name}".lstrip("/")

    def old(self):
        """A path that is there, mostly; sometimes one through a file, or to nothing."""
        dice = self.rng.random()
        if dice < 0.04 or not self.paths:
            return self.new()
        path = self.rng.choice(self.paths)
        return path if dice < 0.97 else f"{path}/{self.rng.choice(NAMES)}"

    def file(self):
        """A path of a regular file, mostly."""
        return self.rng.choice(self.files) if self.files and self.rng.random() < 0.9 else self.old()

    def either(self):
        return self.old() if self.rng.random() < 0.6 else self.new()

    def mode(self):
        return self.rng.choice(MODES) if self.rng.random() < 0.9 else self.rng.randrange(0o10000)

    def some_handle(self, writable=False):
        """An open handle; None: there is none."""
        handles = [h for h, what in self.model.handles.items()
                   if not writable or what.flags & os.O_ACCMODE != os.O_RDONLY or self.rng.random() < 0.05]
        return self.rng.choice(handles) if handles else None

    def offset(self, inode=None):
        """In a file: edges of blocks and of the file, and what lies between."""
        base = self.rng.choice((0, 0, BLOCK, 3 * BLOCK, 8 * BLOCK, 16 * BLOCK, 17 * BLOCK, inode.size if inode else 0))
        dice = self.rng.random()
        if dice < 0.02:
            base = self.rng.choice((1 << 20, 1 << 31, 1 << 40))
        if base > 1 << 42:
            base = 0
        return max(0, base + self.rng.choice((0, 0, 0, 1, -1, 512, -512, self.rng.randrange(BLOCK))))

    def length(self):
        return self.rng.choice((1, 3, 100, 511, 512, 1000, BLOCK, BLOCK, BLOCK + 1, 2 * BLOCK, 5 * BLOCK, 16 * BLOCK + 7,
                                self.rng.randrange(1, 40000)))

    def tag(self):
        return self.rng.randrange(1 << 32)

    # -- names -----------------------------------------------------------------------

    def full_house(self):
        """Whether enough is there, so that rather something goes."""
        return len(self.paths) >= INODES_MAX and self.rng.random() < 0.9

    def plan_mkdir(self):
        return None if self.full_house() else ["mkdir", self.either() if self.rng.random() < 0.1 else self.new(), self.mode()]

    def plan_mknod(self):
        if self.full_house():
            return None
        kind, device = self.rng.choice(((stat.S_IFREG, 0), (stat.S_IFIFO, 0), (stat.S_IFSOCK, 0), (stat.S_IFCHR, os.makedev(1, 3)),
                                        (stat.S_IFBLK, os.makedev(259, 70000)), (stat.S_IFDIR, 0)))
        return ["mknod", self.new(), kind | self.mode(), device]

    def plan_symlink(self):
        if self.full_house():
            return None
        target = "/".join(self.rng.choice(NAMES) for _ in range(self.rng.choice((1, 1, 2, 3))))
        if self.rng.random() < 0.05:
            target = self.rng.choice(("", "x" * 255, "y/" * 600 + "z", "z" * 4095, "z" * 4096))
        return ["symlink", target, self.new()]

    def plan_readlink(self):
        links = [path for path in self.paths if len(path) < 200]
        return ["readlink", self.rng.choice(links) if links else self.old()]

    def plan_link(self):
        return None if self.full_house() else ["link", self.file(), self.either() if self.rng.random() < 0.1 else self.new()]

    def plan_unlink(self):
        return ["unlink", self.old()]

    def plan_rmdir(self):
        return ["rmdir", self.rng.choice(self.dirs[1:]) if len(self.dirs) > 1 and self.rng.random() < 0.8 else self.old()]

    def plan_rename(self):
        flags = self.rng.choices((0, NOREPLACE, EXCHANGE, NOREPLACE | EXCHANGE), (60, 15, 24, 1))[0]
        source, target = self.old(), self.either()
        if self.rng.random() < 0.05:
            target = f"{source}/{self.rng.choice(NAMES)}"
        return ["rename", source, target, flags]

    def plan_readdir(self):
        return ["readdir", self.rng.choice(self.dirs) or "." if self.rng.random() < 0.9 else self.old()]

    # -- files -------------------------------------------------------------------------

    def plan_open(self):
        if len(self.model.handles) >= HANDLES_MAX:
            return self.plan_close()
        flags = self.rng.choice((os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR, os.O_RDWR))
        for flag, chance in ((os.O_TRUNC, 0.1), (os.O_APPEND, 0.15), (os.O_NOFOLLOW, 0.1)):
            flags |= flag if self.rng.random() < chance else 0
        dice = self.rng.random()
        if dice < 0.4 and not self.full_house():
            flags |= os.O_CREAT | (os.O_EXCL if self.rng.random() < 0.3 else 0)
        elif dice < 0.45:
            flags = os.O_RDONLY | os.O_DIRECTORY
            self.files = self.dirs[1:] or self.files
        self.handle += 1
        return ["open", self.handle, self.new() if flags & os.O_CREAT and self.rng.random() < 0.7 else self.file(), flags,
                self.mode()]

    def plan_close(self):
        handle = self.some_handle()
        return handle and ["close", handle]

    def plan_read(self):
        handle = self.some_handle()
        return handle and ["read", handle, self.length()]

    def plan_pread(self):
        handle = self.some_handle()
        return handle and ["pread", handle, self.length() * 2, self.offset(self.model.handles[handle].inode)]

    def plan_write(self):
        handle = self.some_handle(True)
        if not handle or max(self.model.handles[handle].pos or 0, self.model.handles[handle].inode.size) > 1 << 41:
            return None
        return ["write", handle, self.tag(), self.length() if self.rng.random() < 0.97 else 0]

    def plan_pwrite(self):
        handle = self.some_handle(True)
        if not handle or self.model.handles[handle].inode.size > 1 << 41:
            return None
        return ["pwrite", handle, self.tag(), self.length(), self.offset(self.model.handles[handle].inode)]

    def plan_seek(self):
        handle = self.some_handle()
        if not handle or not self.model.handles[handle].inode.is_file:
            return None
        inode = self.model.handles[handle].inode
        whence = self.rng.choice((os.SEEK_SET, os.SEEK_END, os.SEEK_DATA, os.SEEK_DATA, os.SEEK_HOLE, os.SEEK_HOLE))
        return ["seek", handle, 0 if whence == os.SEEK_END else self.offset(inode), whence]

    def plan_truncate(self):
        return ["truncate", self.file(), self.offset()]

    def plan_ftruncate(self):
        handle = self.some_handle(True)
        return handle and ["ftruncate", handle, self.offset(self.model.handles[handle].inode)]

    def plan_fallocate(self):
        handle = self.some_handle(True)
        if not handle:
            return None
        mode = self.rng.choice((0, 0, KEEP_SIZE, PUNCH_HOLE | KEEP_SIZE, PUNCH_HOLE | KEEP_SIZE, ZERO_RANGE,
                                ZERO_RANGE | KEEP_SIZE))
        if self.rng.random() < 0.02:
            mode = PUNCH_HOLE
        return ["fallocate", handle, mode, self.offset(self.model.handles[handle].inode), self.length()]

    def plan_copy(self):
        source, target = self.some_handle(), self.some_handle(True)
        if not source or self.model.handles[source].node != self.model.handles[target or source].node:
            return None
        if self.rng.random() < 0.5:  # csvfs shares whole blocks, from 16 on
            return ["copy", source, self.rng.choice((0, 0, BLOCK)), target or source,
                    self.rng.choice((0, 3, 17, 40)) * BLOCK, self.rng.choice((16 * BLOCK, 20 * BLOCK, 33 * BLOCK + 7))]
        return ["copy", source, self.offset(), target or source, self.offset(), self.length()]

    def plan_fsync(self):
        handle = self.some_handle()
        return handle and ["fsync", handle, self.rng.random() < 0.5]

    # -- attributes -----------------------------------------------------------------------

    def plan_stat(self):
        return ["stat", self.old(), self.rng.random() < 0.5]

    def plan_fstat(self):
        handle = self.some_handle()
        return handle and ["fstat", handle]

    def plan_access(self):
        return ["access", self.old(), self.rng.randrange(8)]

    def plan_statfs(self):
        return ["statfs", self.old()]

    def plan_chmod(self):
        return ["chmod", self.old(), self.mode()]

    def plan_fchmod(self):
        handle = self.some_handle()
        return handle and ["fchmod", handle, self.mode()]

    def plan_chown(self):
        ids = (-1, 0, 1001, 1002, 1003)
        uid, gid = self.rng.choice(ids), self.rng.choice(ids + (2000,))
        return None if uid == gid == -1 else ["chown", self.old(), uid, gid, self.rng.random() < 0.5]

    def plan_utimens(self):
        times = [self.rng.choice(((0, NOW), (0, OMIT), (1, 2), (-7, 999999999), (1 << 33, 5), (self.rng.randrange(1 << 31), 0)))
                 for _ in range(2)]
        return ["utimens", self.old(), *times, self.rng.random() < 0.5]

    def plan_setxattr(self):
        name = self.rng.choice(XATTRS)
        value = CHOWN_ONLY if name == CAPS else self.rng.randbytes(self.rng.choice(self.values))
        return ["setxattr", self.old(), name, value, self.rng.choice((0, 0, 0, 1, 2)), self.rng.random() < 0.8]

    def plan_setacl(self):
        acl = [(1, self.rng.randrange(8), 0xffffffff)]
        if self.rng.random() < 0.7:
            acl.append((2, self.rng.randrange(8), self.rng.choice((1001, 1002, 1003))))
        acl.append((4, self.rng.randrange(8), 0xffffffff))
        if self.rng.random() < 0.5:
            acl.append((8, self.rng.randrange(8), self.rng.choice((1001, 1002, 2000))))
        if len(acl) > 2:
            acl.append((16, self.rng.randrange(8), 0xffffffff))
        acl.append((32, self.rng.randrange(8), 0xffffffff))
        return ["setxattr", self.old(), self.rng.choice((ACCESS, ACCESS, DEFAULT)), bytes_of(acl), 0, True]

    def xattr_name(self):
        return self.rng.choice(XATTRS + (ACCESS, DEFAULT))

    def plan_getxattr(self):
        return ["getxattr", self.old(), self.xattr_name(), self.rng.random() < 0.8]

    def plan_listxattr(self):
        return ["listxattr", self.old(), self.rng.random() < 0.8]

    def plan_removexattr(self):
        return ["removexattr", self.old(), self.xattr_name(), self.rng.random() < 0.8]

    # -- everything ---------------------------------------------------------------------------

    def sweep(self):
        """Every node looks at all that is there."""
        ops = []
        for node in range(self.nodes):
            for path, inode in [(".", self.model.root), *self.model.every()]:
                ops += self.look_at(node, path, inode)
        return ops

    def look_at(self, node, path, inode):
        """Operations that show all of one file."""
        words = [["stat", path, False]]
        if path != ".":
            words += [["listxattr", path, False]] + [["getxattr", path, name, False] for name in sorted(inode.xattrs)]
        if inode.is_dir:
            words.append(["readdir", path])
        elif inode.is_link:
            words.append(["readlink", path])
        elif inode.is_file:
            self.handle += 1
            slices = sorted({number * BLOCK // SLICE for number in inode.map} | {max(inode.size - 1, 0) // SLICE})
            words.append(["open", self.handle, path, os.O_RDONLY | os.O_NOFOLLOW, 0])
            words += [["pread", self.handle, SLICE, at * SLICE] for at in slices]
            words.append(["close", self.handle])
        return [[node, 0, 0o022, *word] for word in words]


WEIGHTS = {
    "mkdir": 5, "mknod": 3, "symlink": 4, "readlink": 1, "link": 4, "unlink": 7, "rmdir": 4, "rename": 9, "readdir": 3,
    "open": 14, "close": 7, "read": 5, "pread": 8, "write": 7, "pwrite": 12, "seek": 5, "truncate": 4, "ftruncate": 4,
    "fallocate": 8, "copy": 4, "fsync": 2, "stat": 6, "fstat": 4, "access": 3, "statfs": 1, "chmod": 5, "fchmod": 1,
    "chown": 4, "utimens": 5, "setxattr": 5, "setacl": 3, "getxattr": 4, "listxattr": 2, "removexattr": 3,
}
