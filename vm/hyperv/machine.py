# SPDX-License-Identifier: GPL-2.0-or-later
"""Turns the keys of a Hyper-V configuration into hardware, and into notes about what cannot be carried over."""
import re
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from . import boot
from .boot import Drive
from .problem import Problem, damaged
from .storage import Keys

BIOS = "_ac6b8dc1-3257-4a70-b1b2-a9c9215659ad_"
IDE = "_83f8638b-8dca-4152-9eda-2ca8b33039b4_"
VLAN_FEATURE = "feature_952c5004-4465-451c-8cb8-fa9ab382b773"
OFFLOAD_FEATURE = "feature_c885bfd1-abb7-418f-8163-9f379c9f7166"  # Every card has it.
CARDS_MAX = 128  # more than Hyper-V allows
DRIVE = re.compile(r"(_[^/]+_)/controller(\d{1,4})/drive(\d{1,4})/pathname")
CARD = re.compile(r"(_[^/]+_(?:/ethernet_card\d+)?)/(?:macaddress|ethernet_card_address)")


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

    def __init__(self, keys: Keys, name: str, notes: Sequence[str] = ()) -> None:
        self.file_name, self.notes = name, notes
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


def drive_notes(config: Configuration, place: str, path: str) -> Iterator[str]:
    if config.number(f"{place}persistent_reservations_supported"):
        yield f"the sharing of {path} with other VMs, because guests have no SCSI reservations"
    for kind in ("limit", "reservation"):
        if iops := config.number(f"{place}iops_{kind}"):
            yield f"the {kind} of {iops} IOPS for {path}"
    if (policy := config.guid(f"{place}qos_policy_id")) and policy.int:
        yield f"the storage QoS policy of {path}, with its limits"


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
            machine.notes += drive_notes(config, place, path)


def read_cards(config: Configuration, machine: Machine) -> None:
    cards = config.matches(CARD)
    if len(cards) > CARDS_MAX:
        raise damaged(config.file_name, f"it gives the VM {len(cards)} network cards")
    for found in cards:
        value, card = config.keys[found[0]], found[1]
        digits = re.sub("[-:]", "", value.hex() if isinstance(value, bytes) else str(value)).lower()
        usable = re.fullmatch("[0-9a-f][02468ace][0-9a-f]{10}", digits) and int(digits, 16)
        names = (config.text(f"{card}/{key}") for key in ("connection/altswitchname", "switchname"))
        machine.cards.append(Card(":".join(re.findall("..", digits)) if usable else None, list(filter(None, names))))
        features = {key.removeprefix(f"{card}/").split("/")[1] for key in config.keys
                    if key.startswith(f"{card}/connection/feature_")}
        if features - {VLAN_FEATURE, OFFLOAD_FEATURE}:
            machine.notes.append(f"the port settings of network card {len(machine.cards)}, such as a bandwidth limit,"
                                 f" an access list or a DHCP guard")
        if VLAN_FEATURE in features:
            machine.notes.append(f"the VLAN settings of network card {len(machine.cards)}, so give it a bridge in that"
                                 f" VLAN")


def read_boot_order(config: Configuration, machine: Machine) -> None:
    if machine.generation == 1:
        kinds = [config.text(f"{BIOS}/boot/device{number}") for number in range(4)]
        machine.boot_order = boot.of_bios(kinds, machine.drives)
        if [kind for kind in map(str.lower, kinds) if kind in ("network", "harddrive")][:1] == ["network"]:
            machine.notes.append("the boot from the network, so the guest starts from its disks and CDs")
        return
    variables = {key.split("/")[2]: value for key, value in config.keys.items()
                 if key.startswith(f"{BIOS}/nvram/") and key.endswith("/data") and isinstance(value, bytes)}
    machine.boot_order = boot.of_uefi(variables, machine.drives)
    machine.notes.append("UEFI's variables, so the guest starts \\EFI\\BOOT\\BOOTX64.EFI"
                         + ("" if variables else " from the first disk that has it"))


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
                      tpm=bool(config.number("security/settings/tpm_enabled")), notes=list(config.notes))
    if not (0 < machine.memory_mib < 1 << 32 and 0 < machine.cpus < 1 << 16):
        raise damaged(config.file_name, "it gives the VM no memory or no processors")
    read_drives(config, machine)
    read_cards(config, machine)
    read_boot_order(config, machine)
    return machine
