# SPDX-License-Identifier: GPL-2.0-or-later
"""Asks libvirt about a domain."""
import os
from pathlib import Path
from xml.etree import ElementTree

from libvirt_hook import domain

from .context import Context, Json, run

TPM_STATES = Path("/var/lib/libvirt/swtpm")


def virsh(*words: str) -> str:
    return run("virsh", "--connect", "qemu:///system", *words, package="libvirt-clients")


def read(name: str, *options: str) -> ElementTree.Element:
    return ElementTree.fromstring(virsh("dumpxml", "--domain", name, *options))


def tpm_state(xml: ElementTree.Element) -> Path | None:
    """The folder in which libvirt has swtpm keep it."""
    if xml.find("devices/tpm/backend[@type='emulator']") is None:
        return None
    return (TPM_STATES / xml.findtext("uuid", "") / "tpm2").resolve()


def main(_: Context, name: str) -> Json:
    """NVRAM and TPM state exist only after the domain's first start."""
    xml = read(name)
    disks = {device: os.path.realpath(path) for device, path in domain.lasting_disks(xml).items()}
    state = [str(path) for path in (disks.pop("nvram", None), tpm_state(xml)) if path and os.path.exists(path)]
    return {"disks": list(disks.values()), "state": state}
