# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM's definition: the ini file with every value checked and every file opened."""
import hashlib
import re
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from . import images, raw_disk
from .errors import FAILED, LaunchError
from .files import File, open_definition, open_named
from .images import Layer
from .node import Node
from .rights import READ, SEARCH, WRITE

DEFINITION_MAX = 65536  # bytes
SECTOR = 512            # bytes
CDROMS_MAX = 2          # IDE buses that every machine has
DEFAULT_MACHINE = "pc-q35-7.2"  # versioned: both ends of a migration need the same, whatever QEMU they run
# rdrand saves the guest seconds of waiting for entropy; the rest is what x86-64-v2 programs expect.
DEFAULT_CPU = "qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+rdrand"

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
DISPLAY = re.compile(r"none|vnc")
YES_NO = re.compile(r"yes|no")
ACCEL = re.compile(r"tcg|kvm")
MACHINE = re.compile(r"(pc|q35|pc-q35-\d+\.\d+|pc-i440fx-\d+\.\d+)")
CPU = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.+=,-]*")
BRIDGE = re.compile(r"[A-Za-z0-9._-]{1,15}")
MAC = re.compile(r"[0-9a-f][02468ace](:[0-9a-f]{2}){5}")  # an even first octet keeps multicast addresses out

Section = Mapping[str, str]
Sections = Mapping[str, Section]


@dataclass
class Disk:
    """section: its name in the definition; device: this node's device of a whole LUN, whose claim is `top`."""
    section: str
    top: Layer
    backing: list[Layer] = field(default_factory=list)
    device: str | None = None
    shared: bool = False

    @property
    def layers(self) -> list[Layer]:
        """The top one first."""
        return [self.top, *self.backing]


@dataclass
class Nic:
    """A network card; mac in lower case with colons."""
    bridge: str
    mac: str


@dataclass
class Definition:
    """A VM. source: the definition's own file; memory in MiB; uefi: code and NVRAM; tpm: directory of its state."""
    source: File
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
    uefi: tuple[File, File] | None = None
    tpm: File | None = None
    nics: list[Nic] = field(default_factory=list)
    serial_log: str | None = None
    display: str = "none"
    warnings: list[str] = field(default_factory=list)

    def images(self) -> list[File]:
        """The disk images with their backing files and parents."""
        return [file for disk in self.disks if not disk.device for layer in disk.layers
                for file in (layer.file, *layer.parents)]

    def files(self) -> list[File]:
        """All files that QEMU opens."""
        claims = [disk.top.file for disk in self.disks if disk.device]
        return [*self.images(), *claims, *self.cdroms, *(self.uefi or ()), *filter(None, (self.kernel, self.initrd))]


def read_text(source: File, expected_hash: str | None) -> bytes:
    """Text of the definition; its hash is compared over the very bytes that are used."""
    data = source.read(DEFINITION_MAX + 1)
    if len(data) > DEFINITION_MAX:
        raise LaunchError(f"{source.path}: larger than {DEFINITION_MAX} bytes")
    if expected_hash and hashlib.sha256(data).hexdigest() != expected_hash.lower():
        raise LaunchError(f"{source.path}: differs from the definition the source announced; migrate again")
    return data


def parse_sections(text: bytes, path: Path, node: Node) -> tuple[Sections, list[str]]:
    """The sections in the normal form of lib/vmdef.h, and the parser's warnings."""
    done = subprocess.run([node.parser, path, node.boot_dir], input=text, capture_output=True, check=False)
    messages = done.stderr.decode(errors="backslashreplace").splitlines()
    if done.returncode:
        raise LaunchError(messages[-1] if messages else f"{node.parser} failed", max(done.returncode, FAILED))
    sections: dict[str, dict[str, str]] = {}
    try:
        for line in done.stdout.decode().split("\n")[:-1]:
            if line.startswith("\t"):
                key, _, value = line[1:].partition("=")
                sections[next(reversed(sections))][key] = value
            else:
                sections[line] = {}
    except UnicodeDecodeError as error:
        raise LaunchError(f"{path}: not UTF-8 text") from error
    return sections, messages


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


def disk_size(section: Section, where: str) -> int | None:
    """The bytes that the guest sees of a raw disk, None for all."""
    if "size" not in section:
        return None
    size = number_in(section["size"], SECTOR, 64 << 40, f"{where} size")
    if size % SECTOR:
        raise LaunchError(f"{where} size: {size} is no multiple of {SECTOR}")
    return size


def parse_disk(name: str, section: Section, source: File, node: Node) -> Disk:
    """A [disk N] section."""
    where = f"{source.path}: [{name}]"
    file = open_named(need(section, "path", where), source, READ | WRITE, f"{where} path")
    kind = section.get("format", "raw")
    if kind not in ("raw", "vhd", "vhdx", "qcow2", "lun"):
        raise LaunchError(f"{where} format: {kind!a:.40}: wanted vhd, vhdx, raw, qcow2 or lun")
    if section.get("cache", "none") != "none":
        raise LaunchError(f"{where} cache: only none is safe for a migration")
    if kind != "raw" and "size" in section:
        raise LaunchError(f"{where} size: a {kind} disk knows its own")
    is_shared = matching(section.get("shared", "no"), YES_NO, f"{where} shared") == "yes"
    if is_shared and kind in ("lun", "qcow2"):
        raise LaunchError(f"{where} shared: only a raw disk or a fixed VHD can be shared")
    if kind == "lun":
        return Disk(name, Layer(file, "raw"), device=images.lun_device(file, f"{where} path"))
    if kind == "qcow2":
        backing = [raw_disk.open_backing(layer, node.csvadm, where) if layer.format == "raw" else layer
                   for layer in images.backing_chain(file, where)]
        return Disk(name, Layer(file, kind), backing)
    top = raw_disk.open_top(file, kind != "raw", disk_size(section, where), node.csvadm, where)
    top.discards &= not is_shared  # A shared disk must keep all its blocks.
    return Disk(name, top, shared=is_shared)


def parse_nic(section: Section, where: str) -> Nic:
    """A [nic N] section."""
    return Nic(matching(need(section, "bridge", where), BRIDGE, f"{where} bridge"),
               matching(need(section, "mac", where), MAC, f"{where} mac"))


def parse_platform(definition: Definition, parser: Sections, node: Node) -> None:
    """The kernel, the initrd and the sections [cdrom N], [uefi] and [tpm]."""
    source = definition.source

    def named(name: str, key: str, access: int, boot_dir: Path | None = None) -> File:
        where = f"{source.path}: [{name}]"
        return open_named(need(parser[name], key, where), source, access, f"{where} {key}", boot_dir)

    if parser["vm"].get("kernel"):
        definition.kernel = named("vm", "kernel", READ, node.boot_dir)
    if parser["vm"].get("initrd"):
        definition.initrd = named("vm", "initrd", READ, node.boot_dir)
    if (definition.initrd or definition.append) and not definition.kernel:
        raise LaunchError(f"{source.path}: [vm]: initrd and append need kernel")
    definition.cdroms = [named(name, "path", READ) for name in numbered(parser, "cdrom")]
    if len(definition.cdroms) > CDROMS_MAX:
        raise LaunchError(f"{source.path}: more than {CDROMS_MAX} [cdrom] sections")
    if "uefi" in parser:
        nvram = named("uefi", "nvram", READ | WRITE)
        definition.uefi = named("uefi", "code", READ, node.boot_dir), nvram
    if "tpm" in parser:
        definition.tpm = named("tpm", "state", READ | WRITE | SEARCH)


def load(path: Path, node: Node, expected_hash: str | None = None) -> Definition:
    """Reads and checks a definition, and opens its files."""
    source = open_definition(path)
    path = source.path
    parser, warnings = parse_sections(read_text(source, expected_hash), path, node)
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
        warnings=warnings)
    parse_platform(definition, parser, node)
    definition.disks = [parse_disk(name, parser[name], source, node) for name in numbered(parser, "disk")]
    warnings += [disk.top.warning for disk in definition.disks if disk.top.warning]
    definition.nics = [parse_nic(parser[name], f"{path}: [{name}]") for name in numbered(parser, "nic")]
    if "serial" in parser:
        where = f"{path}: [serial]"
        definition.serial_log = matching(need(parser["serial"], "log", where), NAME, f"{where} log")
    return definition
