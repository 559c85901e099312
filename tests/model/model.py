# SPDX-License-Identifier: GPL-2.0-or-later
"""The model: what each operation must answer, and whether an answer is that.

An operation is [node, who, umask, name, arguments...]; `who` counts WHO.  predict() applies it to the model, compare() is
called with the answer later, in the order of the operations; only times, which the answers bring, wait until then.
"""
import errno
import os

from attributes import Attrs, Stat
from data import Data
from names import Names
from world import BLOCK, Refused, Who, World

WHO = ((0, 0, ()), (1001, 1001, ()), (1002, 1002, (1001,)), (1003, 1001, (2000,)))  # uid, gid, further groups
CLOCK_NS = 20_000_000  # by so much may a filesystem's clock be behind
TICK_NS = 1_000_000_000  # the same of one that stands still between two ticks of a machine that is busy


class Mismatch(Exception):
    """An answer that the model does not allow."""


class TooManyBlocks(Mismatch):
    """st_blocks is higher than the model allows."""


class Prediction:
    """What is to come of one operation."""

    def __init__(self, op):
        self.op, self.code, self.want, self.touched = op, 0, None, []

    @property
    def awaits_release(self):
        """st_blocks counts the shared blocks that a file has given up until csvfs has released them (S2)."""
        return isinstance(self.want, Stat) and self.want.copied


class Model(Names, Attrs, Data, World):
    """All rules together, over one state."""

    def __init__(self, strict=True):
        super().__init__()
        # csvfs, and not a filesystem of the kernel: reading leaves atime alone, and SEEK_DATA finds no unwritten block whoever
        # has read it.
        self.strict = strict
        self.behind_ns = CLOCK_NS if strict else TICK_NS
        self.numbers = {}  # st_ino -> inode
        self.node = 0
        self.touched = []

    # -- what changes when ---------------------------------------------------------

    def touch(self, inode, sure, maybe=""):
        """These times become the present; those in `maybe` may or may not."""
        self.touched.append((inode, sure, maybe, None))

    def set_time(self, inode, which, value):
        """A time becomes this one."""
        self.touched.append((inode, which, "", value))

    # -- the two steps ---------------------------------------------------------------

    def playable(self, op):
        """Whether the operation has a meaning: its handles are open on its node, nobody would open a fifo or device."""
        name, args = op[3], op[4:]
        for handle in self.handles_of(name, args):
            if handle not in self.handles or self.handles[handle].node != op[0]:
                return False
        if name == "read" and self.handles[args[0]].pos is None:
            return False
        if name != "open":
            return True
        if args[0] in self.handles:
            return False
        try:
            inode = self.walk(self.who(op), args[1], True)[2]
        except Refused:
            return True
        return inode is None or inode.letter != "o"

    @staticmethod
    def handles_of(name, args):
        """The handles that an operation names."""
        if name == "copy":
            return (args[0], args[2])
        return (args[0],) if name in ON_HANDLES else ()

    @staticmethod
    def who(op):
        """Its credentials."""
        return Who(*WHO[op[1]], op[2])

    def predict(self, op):
        """Applies an operation; None: it has no meaning here."""
        if not self.playable(op):
            return None
        self.node, self.touched = op[0], []
        expected = Prediction(op)
        try:
            expected.want = getattr(self, "op_" + op[3])(self.who(op), *op[4:])
        except Refused as refused:
            expected.code = refused.code
            self.touched = [t for t in self.touched if not t[1] and t[2]]
        expected.touched = self.touched
        return expected

    def compare(self, expected, answer):
        """Raises Mismatch unless the answer is what was expected."""
        code, result, begin, end = answer
        want = expected.want
        if expected.code == 0 and isinstance(want, set):
            code, result, want = self.one_of(want, code, result)
        if code != expected.code:
            raise Mismatch(f"{name_of(code)}, where {name_of(expected.code)} is right")
        for inode, sure, maybe, value in expected.touched:
            self.note_times(inode, sure, maybe, value, begin, end)
        if code:
            return
        if isinstance(want, Stat):
            self.compare_stat(want, result)
        elif want == "statfs":
            compare_statfs(result)
        elif expected.op[3] == "readdir":
            self.compare_names(want, result)
        elif result != want:
            raise Mismatch(f"{brief(result)}, where {brief(want)} is right{difference(result, want)}")

    @staticmethod
    def one_of(want, code, result):
        """A set of right answers; None in it stands for ENXIO."""
        if code == errno.ENXIO and None in want:
            return 0, None, None
        if code == 0 and result in want:
            return 0, result, result
        return code, result, want

    def note_times(self, inode, sure, maybe, value, begin, end):
        """Where a time lies now."""
        span = (value, value) if value is not None else (begin - self.behind_ns, end)
        for which in sure:
            inode.times[which] = [span]
        for which in maybe:
            if inode.times[which] is not None:
                inode.times[which] = [*inode.times[which], span]

    def compare_stat(self, want, result):
        """stat(2) against the model."""
        inode = want.inode
        got = dict(zip(("mode", "nlink", "uid", "gid", "size", "blocks", "rdev", "number", "a", "m", "c"), result))
        for key, value in want.want.items():
            if got[key] != value:
                text = oct if key == "mode" else str
                raise Mismatch(f"{key} is {text(got[key])}, where {text(value)} is right")
        if want.blocks:
            low, high = (blocks * (BLOCK // 512) for blocks in want.blocks)
            if not low <= got["blocks"] <= high:
                kind = TooManyBlocks if got["blocks"] > high else Mismatch
                raise kind(f"{got['blocks']} blocks of 512 bytes, where {low} to {high} are right")
        self.same_number(inode, got["number"])
        for which in "mca":
            self.same_time(inode, which, got[which])

    def same_number(self, inode, number):
        """A file keeps its st_ino, and no other that is there has it."""
        other = self.numbers.get(number)
        if inode.number not in (None, number):
            raise Mismatch(f"inode number {number}, which was {inode.number} before")
        if other not in (None, inode) and (other.nlink or other.open):
            raise Mismatch(f"inode number {number}, which another file has")
        inode.number = number
        self.numbers[number] = inode

    def same_time(self, inode, which, value):
        """A time is where it must be, and stays there."""
        spans = inode.times[which]
        if spans is not None and not any(low <= value <= high for low, high in spans):
            if which != "a" or self.strict:
                told = " or ".join(f"{low}..{high}" for low, high in spans)
                raise Mismatch(f"{which}time is {value}, where {told} is right")
        inode.times[which] = [(value, value)]

    def compare_names(self, want, result):
        """readdir(3): names, types and inode numbers."""
        if [entry[:2] for entry in result] != [entry[:2] for entry in want]:
            raise Mismatch(f"names {[e[:2] for e in result]}, where {[e[:2] for e in want]} is right")
        for (_, _, number), (_, _, inode) in zip(result, want):
            self.same_number(inode, number)


ON_HANDLES = {"close", "read", "pread", "write", "pwrite", "seek", "ftruncate", "fallocate", "fsync", "fchmod", "fstat"}


def compare_statfs(result):
    """What must hold of any filesystem."""
    size, blocks, free, available, files, files_free, name_max = result
    if not (size == BLOCK and 0 < blocks and available <= free <= blocks and files_free <= files and name_max == 255):
        raise Mismatch(f"statfs says {result}")


def name_of(code):
    """An errno by name."""
    return errno.errorcode.get(code, str(code)) if code else "success"


def brief(value):
    """A result, short enough for a line."""
    text = repr(value)
    return text if len(text) < 100 else f"{text[:80]}... ({len(value)} long)"


def difference(result, want):
    """Where data differ first."""
    if not isinstance(result, bytes) or not isinstance(want, bytes):
        return ""
    at = next((n for n, (a, b) in enumerate(zip(result, want)) if a != b), min(len(result), len(want)))
    return f"; they differ from byte {at} on, {len(result)} and {len(want)} bytes long"


def told(op):
    """An operation as a line of a trace."""
    node, who, umask, name, *args = op
    names = [flags_of(arg) if name == "open" and n == 2 else oct(arg) if is_mode(name, n) else brief(arg)
             for n, arg in enumerate(args)]
    return f"n{node + 1} uid {WHO[who][0]} umask {umask:03o} {name}({', '.join(names)})"


def is_mode(name, number):
    """Whether an argument is a mode."""
    return (name, number) in (("open", 3), ("mkdir", 1), ("mknod", 1), ("chmod", 1), ("fchmod", 1))


def flags_of(value):
    """Flags of open(2) by name."""
    words = [("O_RDONLY", "O_WRONLY", "O_RDWR")[value & os.O_ACCMODE]]
    words += [name for name in ("O_CREAT", "O_EXCL", "O_TRUNC", "O_APPEND", "O_NOFOLLOW") if value & getattr(os, name)]
    return "|".join(words + (["O_DIRECTORY"] if value & os.O_DIRECTORY else []))
