# SPDX-License-Identifier: GPL-2.0-or-later
"""Disks of each kind on the volume: raw images, and VHD and VHDX containers that are used through their raw view."""
import json

from commands import adm
from harness.instance import BIN
from harness.wait import wait_until

VIEW = "@raw"
BUSY = 3
BLOCK = 1 << 20  # bytes; writes this far apart each allocate a block, in every kind
DEFAULT_BLOCK = 32 << 20  # of a dynamic VHDX
# The files of each kind, the base first.
LAYERS = {"raw": [".raw"], "chain": ["-base.vhdx", "-middle.avhdx", ".avhdx"], "vhdx": [".vhdx"], "vhd": [".vhd"]}
KINDS = ("chain", "vhdx", "vhd")  # those with a view


def files_of(stem, kind):
    return [stem + ending for ending in LAYERS[kind]]


def container(path):
    """The file behind a view. A raw image is its own file."""
    return path.removesuffix(VIEW)


def make_disk(node, stem, kind, size, start=None, block=BLOCK):
    """Makes a sparse disk, and returns the path to open. The file `start` goes to the start of its base.

    With `block` None, the blocks have the default size.
    """
    base, *children = files_of(stem, kind)
    view = "" if kind == "raw" else VIEW
    blocks = ["--block-size", str(block)] if block else []
    if view:
        adm(node, "vhd", "create", base, "--type", "dynamic", "--size", str(size), *blocks)
    else:
        node.run(["truncate", "-s", str(size), base])
    if start:
        node.run(["dd", f"if={start}", f"of={base}{view}", "conv=notrunc", "status=none"])
    for child in children:
        node.run(["chmod", "a+r", base])  # libvirt gives only the child to QEMU's user
        adm(node, "vhd", "create", child, "--parent", base, *blocks)
        base = child
    return base + view


def check(node, path):
    """`csvadm vhd check` of a view that nobody writes any more. It must find no error. Returns its report."""
    def attempt():
        done = node.run([BIN / "csvadm", "--json", "vhd", "check", container(path)], check=False, timeout=60)
        return done.returncode != BUSY and done  # close(2) does not wait until the lease is given back
    done = wait_until(f"{path} to be free", attempt, 30 * node.slowness)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)
