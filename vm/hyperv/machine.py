# SPDX-License-Identifier: GPL-2.0-or-later
"""Turns the keys of a Hyper-V configuration into hardware, and into notes about what cannot be carried over."""
import re
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field

from . import boot
from .boot import Drive
from .problem import Problem, damaged
from .storage import Keys

BIOS = "_ac6b8dc1-3257-4a70-b1b2-a9c9215659ad_"
IDE = "_83f8638b-8dca-4152-9eda-2ca8b33039b4_"
VLAN_FEATURE = "feature_952c5004-4465-451c-8cb8-fa9ab382b773"
DRIVE = re.compile(r"(_[^/]+_)/controller(\d{1,4})/drive(\d{1,4})/pathname")
CARD = re.compile(r"(_[^/]+_(?:/ethernet_card\d+)?)/(?:macaddress|ethernet_card_address)")
HOST_DEVICES = re.compile(r"fibre ?channel|remotefx|3d|gpu|pci express|pmem|persistent memory", re.I)


@dataclass
class Card:
    """mac: None if Hyper-V has yet to choose one; switch: its name and its ID, or nothing if it is not connected."""
    mac: str | None
    switch: list[str]


@dataclass
class Machine:
    name: str
    generation: int
    memory_mib: int
    cpus: int
    machine_id: str | None
    secure_boot: bool
    tpm: bool
    drives: list[Drive] = field(default_factory=list)
    boot_order: list[Drive] = field(default_factory=list)
    cards: list[Card] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


class Configuration:
    """The keys below /configuration. A key of the wrong type counts as missing."""

    def __init__(self, keys: Keys, name: str) -> None:
        self.file_name = name
        self.keys = {key.removeprefix("configuration/"): value for key, value in keys.items()}

    def text(self, key: str) -> str:
        value = self.keys.get(key)
        return value if isinstance(value, str) else ""

    def number(self, key: str) -> int:
        value = self.keys.get(key)
        return int(value) if isinstance(value, int) else 0

    def guid(self, key: str) -> uuid.UUID | None:
        try:
            return uuid.UUID(self.text(key))
        except ValueError:
            return None

    def is_of_vm(self) -> bool:
        """A checkpoint has a configuration of its own."""
        return bool(self.text("properties/name")) and "snapshot" not in self.text("properties/type_id").lower()

    def matches(self, pattern: re.Pattern[str]) -> list[re.Match[str]]:
        """In the order of the devices in the manifest, with the IDE controller first."""
        listed = [IDE, *(f"_{self.text(key).lower()}_" for key in sorted(self.keys)
                         if key.startswith("manifest/") and key.endswith("/instance"))]

        def rank(found: re.Match[str]) -> tuple[int, list[str]]:
            device = found[0].partition("/")[0]
            return listed.index(device) if device in listed else len(listed), [
                part.zfill(8) for part in found.groups()]

        return sorted(filter(None, map(pattern.fullmatch, self.keys)), key=rank)


def read_drives(config: Configuration, machine: Machine) -> None:
    for found in config.matches(DRIVE):
        place, path = found[0].removesuffix("pathname"), config.text(found[0])
        kind = config.text(f"{place}type").upper()
        if not path or kind == "NONE":
            continue
        if kind == "VFD":
            machine.notes.append(f"the floppy disk {path}")
        elif kind not in ("VHD", "ISO"):
            machine.notes.append(f"the host's physical drive {path}")
        elif path.lower().endswith(".vhds"):
            machine.notes.append(f"the VHD set {path}, which Convert-VHD can turn into a VHDX")
        else:
            channel = config.guid(f"{found[1]}/channelinstanceguid")
            machine.drives.append(Drive(kind == "ISO", path, channel, int(found[3])))
            if config.number(f"{place}persistent_reservations_supported"):
                machine.notes.append(f"the sharing of {path} with other VMs, because guests have no SCSI reservations")


def read_cards(config: Configuration, machine: Machine) -> None:
    for found in config.matches(CARD):
        value, card = config.keys[found[0]], found[1]
        digits = re.sub("[-:]", "", value.hex() if isinstance(value, bytes) else str(value)).lower()
        usable = re.fullmatch("[0-9a-f][02468ace][0-9a-f]{10}", digits) and int(digits, 16)
        names = (config.text(f"{card}/{key}") for key in ("connection/altswitchname", "switchname"))
        machine.cards.append(Card(":".join(re.findall("..", digits)) if usable else None, list(filter(None, names))))
        if any(key.startswith(f"{card}/connection/{VLAN_FEATURE}/") for key in config.keys):
            machine.notes.append(f"the VLAN settings of network card {len(machine.cards)}, so give it a bridge in that"
                                 f" VLAN")


def read_boot_order(config: Configuration, machine: Machine) -> None:
    if machine.generation == 1:
        kinds = [config.text(f"{BIOS}/boot/device{number}") for number in range(4)]
        machine.boot_order = boot.of_bios(kinds, machine.drives)
        return
    variables = {key.split("/")[2]: value for key, value in config.keys.items()
                 if key.startswith(f"{BIOS}/nvram/") and key.endswith("/data") and isinstance(value, bytes)}
    machine.boot_order = boot.of_uefi(variables, machine.drives)
    machine.notes.append("UEFI's variables, so the guest starts \\EFI\\BOOT\\BOOTX64.EFI"
                         + ("" if variables else " from the first disk that has it"))


def other_notes(config: Configuration, machine: Machine) -> Iterator[str]:
    if machine.tpm:
        yield "the TPM's content, so BitLocker will ask for its recovery key"
    if any(config.number(f"security/settings/{key}") for key in ("shielding_requested", "ksd_enabled")):
        yield "the VM's shielding or key storage drive, so the guest will ask for the keys of its disks"
    if config.number("settings/memory/bank/dynamic_memory_enabled"):
        yield f"dynamic memory, so the VM keeps its startup memory of {machine.memory_mib} MiB"
    if config.number("settings/processors/nested_virtualization/enabled"):
        yield "nested virtualization"
    if config.number("global_settings/snapshots/list/size"):
        yield "the list of Hyper-V's checkpoints, whose files stay as parents of the disks"
    for key in sorted(config.keys):
        if re.fullmatch(r"_[^/]+_/port\d/connection", key) and config.text(key):
            yield f"the serial port's pipe {config.text(key)}"
        if re.fullmatch(r"manifest/\w+/name", key) and HOST_DEVICES.search(config.text(key)):
            yield f"the device {config.text(key)}"


def interpret(config: Configuration) -> Machine:
    name = config.text("properties/name")
    if not name:
        raise Problem("invalid", f"{config.file_name} is not the configuration of a Hyper-V VM",
                      "give the file in the VM's folder Virtual Machines")
    generation = 2 if config.number("properties/subtype") else 1
    machine_id = config.guid(f"{BIOS}/bios_guid")
    machine = Machine(name, generation, config.number("settings/memory/bank/size"),
                      config.number("settings/processors/count"), str(machine_id) if machine_id else None,
                      secure_boot=generation == 2 and bool(config.number(f"{BIOS}/secure_boot_enabled")),
                      tpm=bool(config.number("security/settings/tpm_enabled")))
    if not (0 < machine.memory_mib < 1 << 32 and 0 < machine.cpus < 1 << 16):
        raise damaged(config.file_name, "it gives the VM no memory or no processors")
    read_drives(config, machine)
    read_cards(config, machine)
    read_boot_order(config, machine)
    machine.notes += other_notes(config, machine)
    return machine
