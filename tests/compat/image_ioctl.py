# SPDX-License-Identifier: GPL-2.0-or-later
"""image_ioctl.py DIRECTORY NAME...: a program that has release 0.1.0's CSV_IOC_IMAGE compiled in."""
import errno
import fcntl
import json
import os
import struct
import sys

REQUEST = 0xC1B04351
IMAGE = struct.Struct("<256sIIQIIIIQQ64s64s")
FIELDS = "name op image extents mode run nodeid alive epoch started vm node".split()
INFO, MARK, UNMARK, UNKNOWN = 0, 1, 2, 0xFFFF


def call(descriptor, name, operation):
    try:
        answer = fcntl.ioctl(descriptor, REQUEST, IMAGE.pack(name.encode(), operation, *[0] * 8, b"", b""))
    except OSError as error:
        return errno.errorcode[error.errno]
    values = [value.rstrip(b"\0").decode() if isinstance(value, bytes) else value for value in IMAGE.unpack(answer)]
    return dict(zip(FIELDS, values))


def main(directory, *names):
    folder = os.open(directory, os.O_RDONLY)
    answers = {name: [call(folder, name, op) for op in (INFO, UNMARK, MARK, UNKNOWN)] for name in names}
    answers["open file"] = call(os.open(names[0], os.O_RDWR, dir_fd=folder), "", INFO)
    print(json.dumps(answers))


if __name__ == "__main__":
    main(*sys.argv[1:])
