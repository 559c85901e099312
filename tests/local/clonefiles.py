# SPDX-License-Identifier: GPL-2.0-or-later
"""What the tests of clones share."""
import json
import os
import subprocess

from conftest import fsync
from harness.wait import wait_until
from vhds import run

UNIT = 64 << 10
SLACK = 3 << 20  # a chunk of metadata stays allocated


def adm(*words):
    return json.loads(run("--json", *words).stdout)


def free(mnt):
    fsync(mnt)
    return os.statvfs(mnt).f_bfree * 4096


def comes_back(mnt, before):
    wait_until("the space to come back", lambda: free(mnt) >= before - SLACK)


def put(path, at, data):
    with open(path, "r+b", buffering=0) as file:
        assert os.pwrite(file.fileno(), data, at) == len(data)


def changed(*words):
    return [(each["offset"], each["length"]) for each in adm("clone", "diff", *words)["ranges"]]


def shares(a, b):
    return changed(a, b) == [] and os.stat(a).st_blocks > 0


def fill(path):
    """Takes all free space."""
    with open(path, "ab", buffering=0) as file:
        for size in (1 << shift for shift in range(30, 11, -1)):
            while not subprocess.run(["fallocate", "-o", str(os.fstat(file.fileno()).st_size), "-l", str(size), path],
                                     capture_output=True, check=False).returncode:
                pass
