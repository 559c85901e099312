# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM's definition: the ini file with every value checked and every file opened."""
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from . import images, resolver
from .containers import Container
from .errors import LaunchError
from .files import File
from .identity import Identity
from .node import Node
from .resolver import Json

SECTOR = 512            # bytes
CDROMS_MAX = 2          # IDE buses that every machine has
PCI_DEVICES_MAX = 30    # the bus has 32 slots, and the chipset takes two
DEFAULT_MACHINE = "pc-q35-7.2"  # versioned: both ends of a migration need the same, whatever QEMU they run
# rdrand saves the guest seconds of waiting for entropy; the rest is what x86-64-v2 programs expect.
DEFAULT_CPU = "qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+rdrand"

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
DISPLAY = re.compile(r"none|vnc")
ACCEL = re.compile(r"tcg|kvm")
MACHINE = re.compile(r"(pc|q35|pc-q35-\d+\.\d+|pc-i440fx-\d+\.\d+)")
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
SERIAL = re.compile(r"[A-Za-z0-9._+-]{1,20}")  # what both virtio and ATA can show
CPU = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.+=,-]*")
BRIDGE = re.compile(r"[A-Za-z0-9._-]{1,15}")
MAC = re.compile(r"[0-9a-f][02468ace](:[0-9a-f]{2}){5}")  # an even first octet keeps multicast addresses out

Section = Mapping[str, str]
Sections = Mapping[str, Section]


@dataclass
class Layer:
    """One file that QEMU opens for a disk.

    format              raw or qcow2
    size                bytes of a raw file that the guest sees, None for all
    container           set if `file` is the view of a VHD or VHDX, whose parents csvfs reads with the rights of QEMU
    discards            the guest's discards reach the file
    misnamed            it is a raw file with the name of a container
    by_name             QEMU can open it by name, and nobody with fewer rights can redirect that name
    parents_may_change  somebody with fewer rights than QEMU can give the container another parent
    """
    file: File
    format: str
    size: int | None
    container: Container | None
    discards: bool
    misnamed: bool
    by_name: bool
    parents_may_change: bool


@dataclass
class Disk:
    """section: its name in the definition; device: this node's device of a whole LUN, whose claim is `top`."""
    section: str
    top: Layer
    backing: list[Layer] = field(default_factory=list)
    device: str | None = None
    shared: bool = False
    boot_error: str | None = None
    bus: str = "virtio"
    io: str = "fuse"
    serial: str | None = None
    physical_sector_size: int = SECTOR

    @property
    def sector_size(self) -> int:
        container = self.layers[-1].container
        return container.sector_size if container else SECTOR

    @property
    def layers(self) -> list[Layer]:
        """The top one first."""
        return [self.top, *self.backing]


@dataclass
class Nic:
    """A network card; bridge: None if it is not connected; mac in lower case with colons."""
    section: str
    bridge: str | None
    mac: str
    model: str


@dataclass
class Definition:
    """A VM. source: the definition's own file; memory in MiB; uefi: code and NVRAM; tpm: directory of its state.

    authors: the uids of all but root who can write or replace the definition; tpm_user: for Identity.of();
    boot_order: the sections of all disks and CDs; enlightened: the guest gets Hyper-V's interfaces under KVM.
    """
    source: File
    authors: list[int]
    qemu_user: Identity
    tpm_user: Json
    name: str
    memory: int
    cpus: int
    accel: str
    machine: str
    cpu: str
    kernel: File | None = None
    initrd: File | None = None
    append: str = ""
    disks: list[Disk] = field(default_factory=list)
    cdroms: list[File] = field(default_factory=list)
    ejected: int = 0  # as bits, the drives that an incoming guest has without their CD
    uefi: tuple[File, File] | None = None
    tpm: File | None = None
    nics: list[Nic] = field(default_factory=list)
    serial_log: str | None = None
    display: str = "none"
    uuid: str | None = None
    has_generation_id: bool = False
    clock: str = "utc"
    enlightened: bool = False
    has_agent: bool = False
    secure_boot: bool = False
    boot_order: list[str] = field(default_factory=list)
    cdrom_sections: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def hardware(self) -> str:
        """What a migration cannot change, as lines "KEY VALUE DEFAULT" for csvadm migrate (node/needs.c)."""
        def yes(value: bool) -> str:
            return "yes" if value else "no"

        def key(section: str, name: str) -> str:
            return f"{section.replace(' ', '_')}:{name}"

        settings: list[tuple[str, object, object]] = [
            ("memory", self.memory, 0), ("cpus", self.cpus, 1), ("accel", self.accel, "tcg"),
            ("machine", self.machine, DEFAULT_MACHINE), ("cpu", self.cpu, DEFAULT_CPU),
            ("display", self.display, "none"), ("uuid", self.uuid or "none", "none"),
            ("generation_id", yes(self.has_generation_id), "no"), ("clock", self.clock, "utc"),
            ("hyperv", yes(self.enlightened), "no"), ("agent", yes(self.has_agent), "no"),
            ("[nic]", len(self.nics), 0), ("[cdrom]", len(self.cdroms), 0),
            ("[uefi]", int(bool(self.uefi)), 0), ("[tpm]", int(bool(self.tpm)), 0),
            (key("uefi", "secure_boot"), yes(self.secure_boot), "no"),
            *((key(disk.section, "bus"), disk.bus, "virtio") for disk in self.disks),
            *((key(disk.section, "io"), disk.io, "fuse") for disk in self.disks),
            *((key(nic.section, "model"), nic.model, "virtio") for nic in self.nics)]
        return "".join(f"{key} {value} {default}\n" for key, value, default in settings)

    def images(self) -> list[File]:
        """The disk images with their backing files."""
        return [layer.file for disk in self.disks if not disk.device for layer in disk.layers]

    def files(self) -> list[File]:
        """All files that QEMU opens."""
        claims = [disk.top.file for disk in self.disks if disk.device]
        return [*self.images(), *claims, *self.cdroms, *(self.uefi or ()), *filter(None, (self.kernel, self.initrd))]


def numbered(parser: Sections, kind: str) -> list[str]:
    """Names of the sections "KIND N" in the order of their numbers."""
    return [name for name in parser if name.startswith(kind + " ")]


def need(section: Section, key: str, where: str) -> str:
    """Value of a key that must be there."""
    value = section.get(key, "")
    if not value:
        raise LaunchError(f"{where}: {key} is missing")
    return value


def matching(value: str, pattern: re.Pattern[str], where: str) -> str:
    """The value, if all of it matches."""
    if not pattern.fullmatch(value):
        raise LaunchError(f"{where}: {value!a:.60} is not allowed here")
    return value


def number_in(value: str, low: int, high: int, where: str) -> int:
    """A whole number, low..high."""
    number = int(value) if re.fullmatch(r"[0-9]{1,19}", value) else -1
    if not low <= number <= high:
        raise LaunchError(f"{where}: {value!a:.60} is not a number from {low} to {high}")
    return number


def choice(section: Section, key: str, words: tuple[str, ...], where: str) -> str:
    """The first of the words is the default."""
    value = section.get(key, words[0])
    if value not in words:
        raise LaunchError(f"{where} {key}: {value!a:.60} is not {' or '.join(words)}")
    return value


def is_set(section: Section, key: str, where: str) -> bool:
    return choice(section, key, ("no", "yes"), where) == "yes"


def take_file(pid: int, held: Json) -> File:
    return File(resolver.take(pid, held), Path(held["root"]), held["writes"])


def take_layer(pid: int, layer: Json, may_discard: bool) -> Layer:
    """The resolver decides on the discards of a VHD or VHDX. may_discard: those of another file, if it is thin."""
    how = layer["qemu"]
    file = take_file(pid, how["open"])
    discards = how["discards"] if layer["container"] else may_discard and images.is_thin(file.entry, layer["size"])
    return Layer(file, how["driver"], how["limit"], Container.of(layer["container"]) if layer["view"] else None,
                 discards, how["misnamed"], how["by_name"], how["parents_may_change"])


def take_disk(pid: int, disk: Json, section: Section) -> Disk:
    """QEMU's own devices offer discards whether or not they reach the file. A direct disk offers them only if they do,
    so the guest of an older release could not migrate to one that has gained them.
    """
    may_discard = not disk["shared"] and not disk["device"] and section.get("io") != "direct"
    top, *backing = (take_layer(pid, layer, may_discard) for layer in disk["chain"])
    return Disk(disk["section"], top, backing, disk["device"], disk["shared"], disk["boot_error"])


def parse_nic(name: str, section: Section, where: str) -> Nic:
    """A [nic N] section."""
    connected = choice(section, "connected", ("yes", "no"), where) == "yes"
    return Nic(name, matching(need(section, "bridge", where), BRIDGE, f"{where} bridge") if connected else None,
               matching(need(section, "mac", where), MAC, f"{where} mac"),
               choice(section, "model", ("virtio", "e1000e"), where))


def parse_controller(disk: Disk, section: Section, where: str) -> None:
    """What the guest sees of a disk beside its content."""
    disk.bus = choice(section, "bus", ("virtio", "sata"), where)
    disk.serial = matching(section["serial"], SERIAL, f"{where} serial") if "serial" in section else None
    disk.physical_sector_size = int(choice(section, "physical_sector_size", ("512", "4096"), where))
    if disk.bus == "sata" and disk.sector_size != SECTOR:
        raise LaunchError(f"{where}: QEMU's SATA disks cannot have logical sectors of {disk.sector_size} bytes;"
                          f" set bus = virtio")
    disk.io = choice(section, "io", ("fuse", "direct"), where)
    obstacles = {"a SATA disk": disk.bus == "sata", "a pass-through disk": disk.device, "a shared disk": disk.shared,
                 "a qcow2 image": disk.top.format != "raw"}
    for kind in (kind for kind, applies in obstacles.items() if applies and disk.io == "direct"):
        raise LaunchError(f"{where}: {kind} cannot have io = direct; remove that line")


def boot_order(parser: Sections, path: Path) -> list[str]:
    """Drives with the key boot come first. The others follow, the disks before the CDs."""
    def rank(name: str) -> int:
        return number_in(parser[name]["boot"], 1, 99, f"{path}: [{name}] boot") if "boot" in parser[name] else 100

    return sorted([*numbered(parser, "disk"), *numbered(parser, "cdrom")], key=rank)


def take_files(definition: Definition, answer: Json, pid: int) -> None:
    """The disks, the kernel, the initrd and the files of [cdrom N], [uefi] and [tpm]."""
    definition.kernel, definition.initrd, definition.tpm, code, nvram = (
        take_file(pid, answer[key]) if answer[key] else None
        for key in ("kernel", "initrd", "tpm", "firmware", "nvram"))
    definition.uefi = (code, nvram) if code and nvram else None
    definition.cdroms = [take_file(pid, cdrom) for cdrom in answer["cdroms"]]
    definition.disks = [take_disk(pid, disk, answer["sections"][disk["section"]]) for disk in answer["disks"]]
    definition.warnings += [disk["warning"] for disk in answer["disks"] if disk["warning"]]


def load(path: Path, node: Node, expected_hash: str | None = None) -> Definition:
    """Reads and checks a definition, and opens its files."""
    with node.resolver.holding("resolve", path, node.boot_dir, *filter(None, [expected_hash])) as (answer, pid):
        if "sections" not in answer:
            resolver.check(answer)
        return interpret(answer, pid)


def interpret(answer: Json, pid: int) -> Definition:
    """A mistake in [vm] is reported before a problem with a file."""
    source, parser = take_file(pid, answer["definition"]), answer["sections"]
    path = source.path
    if "vm" not in parser:
        raise LaunchError(f"{path}: no [vm] section")
    vm, where = parser["vm"], f"{path}: [vm]"
    definition = Definition(
        source=source,
        name=matching(need(vm, "name", where), NAME, f"{where} name"),
        memory=number_in(need(vm, "memory", where), 16, 1 << 22, f"{where} memory in MiB"),
        cpus=number_in(vm.get("cpus", "1"), 1, 255, f"{where} cpus"),
        accel=matching(vm.get("accel", "tcg"), ACCEL, f"{where} accel"),
        machine=matching(vm.get("machine", DEFAULT_MACHINE), MACHINE, f"{where} machine"),
        cpu=matching(vm.get("cpu", DEFAULT_CPU), CPU, f"{where} cpu"),
        append=vm.get("append", ""),
        display=matching(vm.get("display", "none"), DISPLAY, f"{where} display"),
        uuid=matching(vm["uuid"], UUID, f"{where} uuid") if "uuid" in vm else None,
        has_generation_id=is_set(vm, "generation_id", where),
        clock=choice(vm, "clock", ("utc", "local"), where),
        enlightened=is_set(vm, "hyperv", where),
        has_agent=is_set(vm, "agent", where),
        secure_boot=is_set(parser.get("uefi", {}), "secure_boot", f"{path}: [uefi]"),
        boot_order=boot_order(parser, path),
        cdrom_sections=numbered(parser, "cdrom"),
        qemu_user=Identity.of(resolver.check(answer)["qemu_user"]),
        tpm_user=answer["swtpm_user"],
        authors=answer["authors"],
        warnings=answer["warnings"])
    if definition.accel == "kvm":
        definition.qemu_user.add_kvm_group()
    take_files(definition, answer, pid)
    if (definition.initrd or definition.append) and not definition.kernel:
        raise LaunchError(f"{where}: initrd and append need kernel")
    if len(definition.cdroms) > CDROMS_MAX:
        raise LaunchError(f"{path}: more than {CDROMS_MAX} [cdrom] sections")
    if definition.secure_boot and "q35" not in definition.machine:
        raise LaunchError(f"{path}: [uefi] secure_boot needs a q35 machine")
    for disk in definition.disks:
        parse_controller(disk, parser[disk.section], f"{path}: [{disk.section}]")
    definition.nics = [parse_nic(name, parser[name], f"{path}: [{name}]") for name in numbered(parser, "nic")]
    devices = len(definition.disks) + len(definition.nics) + (2 if definition.display == "vnc" else 0)
    devices += definition.has_agent
    if devices > PCI_DEVICES_MAX:
        raise LaunchError(f"{path}: the VM needs {devices} PCI slots, but has {PCI_DEVICES_MAX}; each disk and network"
                          f" card takes one, as does the agent, and the display takes two")
    if "serial" in parser:
        where = f"{path}: [serial]"
        definition.serial_log = matching(need(parser["serial"], "log", where), NAME, f"{where} log")
    if definition.accel == "tcg" and any(disk.io == "direct" for disk in definition.disks):
        definition.warnings.append("under emulation, a boot loader on a direct disk can hang, because QEMU may run old"
                                   " code in place of what csvfs has read; use accel = kvm, or io = fuse")
    return definition
