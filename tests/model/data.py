# SPDX-License-Identifier: GPL-2.0-or-later
"""What operations on open files do: data, sizes, and which blocks a file has."""
import errno
import os
import random
import stat

from world import BLOCK, EITHER, R, UNWRITTEN, W, WRITTEN, X, Handle, Refused

KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE = 1, 2, 16
SIZE_MAX = 1 << 43  # of what the plan makes; every filesystem that we compare with has so much


class Data:
    """Mixed into the model."""

    # -- opening ------------------------------------------------------------------

    def op_open(self, who, handle, path, flags, mode):
        write = flags & os.O_ACCMODE != os.O_RDONLY
        inode = self.made(who, path, flags, mode)
        if inode is None:
            inode = self.opened(who, path, flags, write)
        self.handles[handle] = Handle(self.node, inode, flags)
        inode.open += 1

    def made(self, who, path, flags, mode):
        """O_CREAT of what is not there: the new inode, which is open whatever its mode."""
        if not flags & os.O_CREAT:
            return None
        parent, name, inode = self.walk(who, path, not flags & (os.O_EXCL | os.O_NOFOLLOW))
        if inode is None:
            self.need(who, parent, W | X)
            return self.make(who, parent, name, stat.S_IFREG | mode & 0o7777)
        if flags & os.O_EXCL:
            raise Refused(errno.EEXIST)
        if inode.is_link:
            raise Refused(errno.ELOOP)
        if inode.is_dir:
            raise Refused(errno.EISDIR)
        self.may_create_in_sticky(who, parent, inode)
        return None

    def may_create_in_sticky(self, who, parent, inode):
        """fs.protected_regular."""
        if not inode.is_file or not self.regular or not parent.mode & stat.S_ISVTX:
            return
        if inode.uid not in (parent.uid, who.uid) and (parent.mode & 0o002 or (parent.mode & 0o020 and self.regular > 1)):
            raise Refused(errno.EACCES)

    def opened(self, who, path, flags, write):
        """What is there, with its O_TRUNC."""
        inode = self.find(who, path, not flags & os.O_NOFOLLOW)
        if flags & os.O_DIRECTORY and not inode.is_dir:
            raise Refused(errno.ENOTDIR)
        if inode.is_link:
            raise Refused(errno.ELOOP)
        truncate = bool(flags & os.O_TRUNC)
        if inode.is_dir and (write or truncate):
            raise Refused(errno.EISDIR)
        want = {os.O_RDONLY: R, os.O_WRONLY: W, os.O_RDWR: R | W}[flags & os.O_ACCMODE]
        self.need(who, inode, want | (W if truncate else 0))
        if truncate:
            self.resize(who, inode, 0)
            self.touch(inode, "mc")
        return inode

    def op_close(self, who, handle):
        self.handles.pop(handle).inode.open -= 1

    # -- reading and writing ----------------------------------------------------------

    def reader(self, handle):
        """The handle, if it may read a file."""
        h = self.handles[handle]
        if h.flags & os.O_ACCMODE == os.O_WRONLY:
            raise Refused(errno.EBADF)
        if h.inode.is_dir:
            raise Refused(errno.EISDIR)
        return h

    def writer(self, handle):
        """The handle, if it may write."""
        h = self.handles[handle]
        if h.flags & os.O_ACCMODE == os.O_RDONLY:
            raise Refused(errno.EBADF)
        return h

    def content(self, inode, offset, length):
        """Bytes of the file, as far as it goes."""
        end = min(inode.size, offset + length)
        parts = []
        while offset < end:
            number, within = divmod(offset, BLOCK)
            step = min(BLOCK - within, end - offset)
            block = inode.data.get(number)
            parts.append(bytes(block[within:within + step]) if block else bytes(step))
            offset += step
        return b"".join(parts)

    def op_pread(self, who, handle, length, offset):
        h = self.reader(handle)
        self.touch(h.inode, "", maybe="a")
        return self.content(h.inode, offset, length)

    def op_read(self, who, handle, length):
        h = self.reader(handle)
        self.touch(h.inode, "", maybe="a")
        got = self.content(h.inode, h.pos, length)
        h.pos += len(got)
        return got

    def op_pwrite(self, who, handle, tag, length, offset):
        h = self.writer(handle)
        return self.store(who, h.inode, h.inode.size if h.flags & os.O_APPEND else offset, tag, length)

    def op_write(self, who, handle, tag, length):
        h = self.writer(handle)
        at = h.inode.size if h.flags & os.O_APPEND else h.pos
        done = self.store(who, h.inode, at, tag, length)
        if done:
            h.pos = at + done
        if done and h.flags & os.O_APPEND and self.strict:
            h.pos = None  # FUSE counts from the end that this node's kernel knew
        return done

    def store(self, who, inode, offset, tag, length):
        """A write's data."""
        if length:
            self.put(inode, offset, random.Random(tag).randbytes(length))
            self.strip(who, inode)
            self.touch(inode, "mc")
        return length

    def put(self, inode, offset, data):
        """Bytes into blocks, which are then written ones."""
        at = 0
        while at < len(data):
            number, within = divmod(offset + at, BLOCK)
            step = min(BLOCK - within, len(data) - at)
            block = inode.data.setdefault(number, bytearray(BLOCK))
            block[within:within + step] = data[at:at + step]
            inode.map[number] = WRITTEN
            at += step
        inode.size = max(inode.size, offset + len(data))

    def strip(self, who, inode):
        """Who writes without privilege takes the set-id bits away, and whoever writes the capabilities."""
        self.drop_caps(inode)
        if not who.root and self.privileges(who, inode):
            self.set_mode(inode, inode.mode & ~self.privileges(who, inode))
            self.touch(inode, "c")

    # -- sizes and blocks ----------------------------------------------------------------

    def op_truncate(self, who, path, length):
        inode = self.find(who, path)
        if inode.is_dir:
            raise Refused(errno.EISDIR)
        if not inode.is_file:
            raise Refused(errno.EINVAL)
        self.need(who, inode, W)
        changed = inode.size != length
        self.resize(who, inode, length)
        self.touch(inode, "mc" if changed else "", maybe="" if changed else "mc")

    def op_ftruncate(self, who, handle, length):
        h = self.handles[handle]
        if h.flags & os.O_ACCMODE == os.O_RDONLY or not h.inode.is_file:
            raise Refused(errno.EINVAL)
        self.resize(who, h.inode, length)
        self.touch(h.inode, "mc")

    def resize(self, who, inode, length):
        """A new end of the file."""
        self.zero(inode, length, inode.size)
        first = -(-length // BLOCK)
        for number in [n for n in inode.map if n >= first]:
            if length < inode.size:
                inode.map.pop(number)
                inode.data.pop(number, None)
            else:
                inode.map[number] = EITHER  # allocated behind the end: may go, may stay
        inode.size = length
        self.strip(who, inode)

    def zero(self, inode, start, end):
        """Bytes become zeros; what is mapped stays so."""
        for number in [n for n in inode.data if n * BLOCK < end and (n + 1) * BLOCK > start and start < end]:
            lo, hi = max(start - number * BLOCK, 0), min(end - number * BLOCK, BLOCK)
            inode.data[number][lo:hi] = bytes(hi - lo)

    def op_fallocate(self, who, handle, mode, offset, length):
        h = self.handles[handle]
        if offset < 0 or length <= 0:
            raise Refused(errno.EINVAL)
        if mode & PUNCH_HOLE and mode & ZERO_RANGE:
            raise Refused(errno.EOPNOTSUPP)
        if mode & PUNCH_HOLE and not mode & KEEP_SIZE:
            raise Refused(errno.EOPNOTSUPP)
        if h.flags & os.O_ACCMODE == os.O_RDONLY:
            raise Refused(errno.EBADF)
        inode, end = h.inode, offset + length
        grows = not mode & KEEP_SIZE and end > inode.size
        if mode & PUNCH_HOLE:
            self.punch(inode, offset, end, None)
        elif mode & ZERO_RANGE:
            self.punch(inode, offset, end, UNWRITTEN)
        else:
            for number in range(offset // BLOCK, -(-end // BLOCK)):
                inode.map.setdefault(number, UNWRITTEN)
        if grows:
            inode.size = end
        self.drop_caps(inode)
        if not who.root and self.privileges(who, inode):
            self.set_mode(inode, inode.mode & ~self.privileges(who, inode))
        self.touch(inode, "c" if grows else "", maybe="m" if grows else "mc")

    def punch(self, inode, start, end, state):
        """Whole blocks become holes (None) or unwritten, parts of blocks zeros."""
        whole = range(-(-start // BLOCK), end // BLOCK)
        self.zero(inode, start, end)
        for number in {start // BLOCK, (end - 1) // BLOCK} - set(whole):
            if (state and number not in inode.map) or (number in inode.map and start <= number * BLOCK and end >= inode.size):
                inode.map[number] = EITHER  # a punch of all that the last block has of the file may take it
        for number in whole if state else [n for n in inode.map if n in whole]:
            inode.data.pop(number, None)
            inode.map.pop(number, None)
            if state:
                inode.map[number] = state

    def op_copy(self, who, source, at, target, to, length):
        one, two = self.handles[source], self.handles[target]
        if one.flags & os.O_ACCMODE == os.O_WRONLY or two.flags & os.O_ACCMODE == os.O_RDONLY or two.flags & os.O_APPEND:
            raise Refused(errno.EISDIR if one.inode.is_dir or two.inode.is_dir else errno.EBADF)
        if one.inode.is_dir or two.inode.is_dir:
            raise Refused(errno.EISDIR)
        length = max(0, min(length, one.inode.size - at))
        if one.inode is two.inode and at < to + length and to < at + length:
            raise Refused(errno.EINVAL)
        if length:
            one.inode.copied = two.inode.copied = True
            before = dict(two.inode.map)
            if not (to - at) % BLOCK:  # If the blocks are shared, a hole replaces written ones too.
                before = {number: state for number, state in before.items()
                          if one.inode.map.get(number + (at - to) // BLOCK) == WRITTEN}
            self.put(two.inode, to, self.content(one.inode, at, length))
            self.loosen(two.inode, before, to, length)
            self.strip(who, two.inode)
            self.touch(two.inode, "mc")
            self.touch(one.inode, "", maybe="a")
        return length

    def loosen(self, inode, before, to, length):
        """Zeros that were copied may have been passed over: such a block may have come, or not."""
        for number in range(to // BLOCK, -(-(to + length) // BLOCK)):
            if before.get(number) != WRITTEN and not any(inode.data[number]):
                inode.map[number] = EITHER

    # -- positions -------------------------------------------------------------------------

    def op_seek(self, who, handle, offset, whence):
        h = self.handles[handle]
        inode = h.inode
        if whence in (os.SEEK_DATA, os.SEEK_HOLE):
            return self.seek_map(h, offset, whence == os.SEEK_DATA)
        h.pos = offset + {os.SEEK_SET: 0, os.SEEK_CUR: h.pos, os.SEEK_END: inode.size}[whence]
        return h.pos

    def seek_map(self, h, offset, data):
        """All answers that are right: a set, for a block may be mapped or not; ENXIO among them as None."""
        inode = h.inode
        if offset >= inode.size or offset < 0:
            raise Refused(errno.ENXIO)
        stops, passes = (WRITTEN, EITHER), (None, UNWRITTEN, EITHER)
        if not data:
            stops, passes = (None, UNWRITTEN, EITHER), (WRITTEN, EITHER)
        right = set()
        for number in self.edges(inode, offset):
            state = inode.map.get(number)
            if state == UNWRITTEN and not self.strict:
                state = EITHER
            if state in stops:
                right.add(max(offset, number * BLOCK))
            if state not in passes:
                break
        else:
            right.add(None if data else inode.size)
        return right

    def edges(self, inode, offset):
        """Blocks from an offset to the end of the file, in order; a run of holes is told by its first block."""
        number, end = offset // BLOCK, -(-inode.size // BLOCK)
        mapped = sorted(n for n in inode.map if number <= n < end)
        for at in mapped:
            if at > number:
                yield number
            yield at
            number = at + 1
        if number < end:
            yield number

    def op_fsync(self, who, handle, data_only):
        del data_only
        assert handle in self.handles
