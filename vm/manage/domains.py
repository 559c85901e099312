# SPDX-License-Identifier: GPL-2.0-or-later
"""Asks libvirt about a domain."""
import json
import os
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from launch.files import Entry
from libvirt_hook import domain

from .context import Context, Json, run
from .serving import Image

TPM_STATES = Path("/var/lib/libvirt/swtpm")
BOOT_FILES = {"firmware": "os/loader", "kernel": "os/kernel", "initrd": "os/initrd", "dtb": "os/dtb"}
# The devices that come from the XML of the running domain, and those whose content lies outside its disks.
LIVE_DEVICES, HOST_DEVICES = ("disk", "lease", "interface", "hostdev"), ("hostdev", "filesystem")
# The elements of a <source> with which the guest sees something else than the file's bytes.
FILTERS = ("encryption", "slices")
FEATURES_AT, DATA_FILE = 72, 1 << 2  # the incompatible features in a qcow2 header of version 3, and one of them


class OutOfReach(Exception):
    """Why a backup cannot copy a disk."""


@dataclass
class Backing:
    """files: the path and format of each, the nearest first; complete: or libvirt reads the last one's header."""
    files: list[tuple[Path, str]]
    complete: bool

    def under(self, top: Path, driver: str) -> Image:
        image = None
        for path, kind in reversed([(top, driver), *self.files]):
            file: Entry | Path = Entry(None, str(path), str(path)) if image or self.complete else path
            image = Image(file, kind, backing=image)
        assert image
        return image


def virsh(*words: str) -> str:
    return run("virsh", "--connect", "qemu:///system", *words, package="libvirt-clients")


def read(name: str, *options: str) -> ElementTree.Element:
    return ElementTree.fromstring(virsh("dumpxml", "--domain", name, *options))


def tpm_state(xml: ElementTree.Element) -> Path | None:
    """The folder in which libvirt has swtpm keep it."""
    if xml.find("devices/tpm/backend[@type='emulator']") is None:
        return None
    return (TPM_STATES / xml.findtext("uuid", "") / "tpm2").resolve()


def attribute(device: ElementTree.Element, tag: str, name: str, default: str = "") -> str:
    element = device.find(tag)
    return default if element is None else element.get(name, default)


def device_of(disk: ElementTree.Element) -> str:
    return attribute(disk, "target", "dev")


def is_read_only(disk: ElementTree.Element) -> bool:
    """A transient disk never changes. While the domain runs, its XML names an overlay, which checkpoints cover."""
    return disk.find("readonly") is not None or disk.find("transient") is not None


def has_data_file(qcow2: str) -> bool:
    """Whether the image keeps its data in another file, which no checkpoint covers."""
    with open(os.open(qcow2, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as file:
        header = os.pread(file.fileno(), FEATURES_AT + 8, 0)
    return int.from_bytes(header[4:8], "big") >= 3 and bool(int.from_bytes(header[FEATURES_AT:], "big") & DATA_FILE)


def has_remote_backing(qcow2: Path) -> bool:
    """Whether its header names a protocol. QEMU takes a colon before the first slash for that."""
    info = json.loads(run("qemu-img", "info", "--force-share", "--output=json", "-f", "qcow2", qcow2))
    return ":" in info.get("backing-filename", "").partition("/")[0]


def backing_of(disk: ElementTree.Element, top: Path) -> Backing:
    """QEMU reaches a backing file on the network only through the header of the file above it."""
    if any(disk.find(f".//{tag}") is not None for tag in FILTERS):
        raise OutOfReach("is qcow2 with encryption or a slice")
    found: list[tuple[Path, str]] = []
    layer = disk.find("backingStore")
    while layer is not None and (source := layer.find("source")) is not None:
        if not (path := domain.source_path(source)):
            if has_remote_backing(found[-1][0] if found else top):
                return Backing(found, False)
            raise OutOfReach(f"has a backing file of the type {layer.get('type')} that its header does not name")
        found.append((Path(path), attribute(layer, "format", "type", "raw")))
        layer = layer.find("backingStore")
    return Backing(found, layer is not None)


def platform_files(xml: ElementTree.Element) -> dict[str, str]:
    """By the names of their parts in a backup."""
    named = {"nvram": domain.disks(xml).get("nvram"), "nvram-template": attribute(xml, "os/nvram", "template"),
             **{part: xml.findtext(place) for part, place in BOOT_FILES.items()}}
    return {part: path for part, path in named.items() if path}


def identity_of(device: ElementTree.Element) -> tuple[str, ...]:
    """What tells a device from the others of a domain, whether that runs or not."""
    if device.tag == "hostdev":
        return device.tag, *(str(sorted(each.attrib.items())) for each in device.iterfind("source/address"))
    name = {"disk": device_of(device), "lease": device.findtext("key", "")}.get(device.tag)
    return device.tag, name or attribute(device, "mac", "address")


def as_it_runs(name: str, live: ElementTree.Element) -> tuple[bytes, list[str]]:
    """The definition with the devices that the domain has now, and what a backup of that lacks.

    The XML of a running domain also has this host's processor, ports and labels, so it is not taken as a whole.
    """
    xml = read(name, "--inactive", "--security-info")
    devices, = xml.findall("devices")
    gaps = [f"what its {each.tag} device leads to" for each in live.iterfind("devices/*") if each.tag in HOST_DEVICES]
    gaps += [f"the libvirt secret of the disk {device_of(each)}" for each in live.iterfind("devices/disk")
             if each.find(".//encryption") is not None]
    if "id" not in live.attrib:
        return ElementTree.tostring(xml, encoding="utf-8"), gaps
    running = {identity_of(each): each for each in read(name, "--migratable", "--security-info").iterfind("devices/*")
               if each.tag in LIVE_DEVICES}
    for defined in [each for each in devices if each.tag in LIVE_DEVICES]:
        now = running.pop(identity_of(defined), None)
        if now is None:
            gaps.append(f"the {' '.join(identity_of(defined))[:60]}, which the domain gets only at its next start")
            devices.remove(defined)
        elif defined.tag in ("disk", "lease"):
            devices[list(devices).index(defined)] = now
    for plugged in running.values():
        plugged[:] = [child for child in plugged if child.tag != "address" or child.get("type") != "pci"]
        devices.append(plugged)
    return ElementTree.tostring(xml, encoding="utf-8"), gaps


def main(_: Context, name: str) -> Json:
    """NVRAM and TPM state exist only after the domain's first start."""
    xml = read(name)
    disks = {device: os.path.realpath(path) for device, path in domain.lasting_disks(xml).items()}
    state = [str(path) for path in (disks.pop("nvram", None), tpm_state(xml)) if path and os.path.exists(path)]
    images = [disks.get(device_of(disk), "") for disk in xml.iterfind("devices/disk/driver[@type='qcow2']/..")]
    return {"disks": list(disks.values()), "state": state,
            "with_data_file": [path for path in images if os.path.isfile(path) and has_data_file(path)]}
