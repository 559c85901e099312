# SPDX-License-Identifier: GPL-2.0-or-later
"""csv-ha-domain, for the parameter monitor_scripts of ocf:heartbeat:VirtualDomain.

It marks the domain's QEMU, so that csvfs ends it when the node is fenced, and fails if the domain has lost its disks.
"""
import sys
from xml.etree import ElementTree

from . import guest, ocf
from .programs import HaError


def main(words: list[str]) -> int:
    config = ocf.parameter("config")
    if words or not config:
        print("usage: list csv-ha-domain in monitor_scripts of a VirtualDomain resource", file=sys.stderr)
        return ocf.ERR_ARGS
    try:
        name = ElementTree.parse(config).findtext("name", "")
        state = guest.watch(guest.find("libvirt", name))
    except (HaError, OSError, ElementTree.ParseError) as error:
        print(f"{config}: {error}", file=sys.stderr)
        return ocf.ERR_GENERIC
    if state is guest.State.LOST:
        print(f"{name} has lost a disk, or has none on a csvfs volume", file=sys.stderr)
        return ocf.ERR_GENERIC
    return ocf.SUCCESS
