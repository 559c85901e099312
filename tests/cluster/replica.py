# SPDX-License-Identifier: GPL-2.0-or-later
"""Copies of the cluster's LUN, as an array makes them. They are offered as LUN 2 of tgt."""
import struct
import subprocess

from harness.initiator import crc32c

CLUSTER_NAME = slice(216, 280)  # in the superblock


def offer(cluster, image, protected=False):
    """Replaces LUN 2 with a copy of the image at one instant. It has no reservations. Returns its URL."""
    target = cluster.target
    target.admin("delete", "logicalunit", "--lun", "2")
    target.freeze()
    try:
        subprocess.run(["cp", "--sparse=always", image, target.backing_file(2)], check=True)
    finally:
        target.thaw()
    target.add_lun(2)
    if protected:
        target.admin("update", "logicalunit", "--lun", "2", "--params", "readonly=1")
    return cluster.instance.lun_url(2)


def copy_lun(cluster, protected=False):
    return offer(cluster, cluster.target.backing_file(1), protected)


def from_other_site(cluster):
    """The test bed has one cluster, so the copy's superblock gets the name of another. Its slots stay as they are."""
    with open(cluster.target.backing_file(2), "r+b") as file:
        block = bytearray(file.read(4096))
        block[CLUSTER_NAME], block[4:8] = b"site-a".ljust(64, b"\0"), bytes(4)
        block[4:8] = struct.pack("<I", crc32c(bytes(block)))
        file.seek(0)
        file.write(block)
