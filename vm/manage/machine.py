# SPDX-License-Identifier: GPL-2.0-or-later
"""An existing VM: its files, and its checkpoints."""
import contextlib
import errno
import hashlib
import os
import stat
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

from launch import definition, directory, files, headers, images, resolver, stale
from launch.containers import VIEW_SUFFIX
from launch.definition import Definition, Layer
from launch.directory import Directory
from launch.files import Entry
from launch.resolver import Resolver
from libvirt_hook import domain, domain_direct

from . import domains
from .context import Context, Failure, Json
from .serving import Image

ACL = "system.posix_acl_access"
TPM_FILE = "tpm2-00.permall"
DEFINITION_BYTES = 65536  # vm/resolve.c
SNAPSHOTS_AT = 60  # their number, in a qcow2 header
SMALL_BYTES = 1 << 28  # of NVRAM, firmware or a kernel


def rights_of(entry: Entry) -> Json:
    acl = b""
    with contextlib.suppress(OSError):
        acl = os.getxattr(entry.handle, ACL)
    return {"uid": entry.status.st_uid, "gid": entry.status.st_gid, "mode": entry.status.st_mode & 0o3777,
            "acl": acl.hex()}


@dataclass
class Part:
    """A file of a VM, as a backup describes it.

    name: such as disk0 or nvram; place: the section and key that name it, or libvirt's device;
    kind: disk, shared (also a LUN), nvram, tpm, boot or cdrom; path: on the volume, where `root` is its mount point;
    format: raw, qcow2, vhd or vhdx; reserved: its space is.
    """
    name: str
    place: list[str]
    kind: str
    path: str
    root: str
    rights: Json
    format: str = "raw"
    sector_size: int = 512
    reserved: bool = False

    @property
    def is_container(self) -> bool:
        return self.format in ("vhd", "vhdx")

    def file_name(self, vm: str) -> str:
        """In the folder of a new VM."""
        if self.kind in ("disk", "cdrom"):
            return f"{vm}-{self.name}.{self.format if self.kind == 'disk' else 'iso'}"
        return f"{vm}.{self.name}"


@dataclass
class Held:
    """A part as it is now, or in a checkpoint. entry: never a view; layers: empty for a libvirt domain.

    backing: what a domain's XML says of the files below; read_only: a disk that never changes, so no checkpoint has it.
    """
    part: Part
    entry: Entry
    layers: list[Layer] = field(default_factory=list)
    backing: domains.Backing | None = None
    read_only: bool = False

    @property
    def view(self) -> Entry:
        return self.beside(self.entry.path.name + VIEW_SUFFIX) if self.part.is_container else self.entry

    def beside(self, name: str) -> Entry:
        return Directory.of(self.entry).file(name)

    def image(self) -> Image:
        driver = "qcow2" if self.part.format == "qcow2" else "raw"
        if not self.layers:
            return self.backing.under(self.view.path, driver) if self.backing else Image(self.view.path, driver)
        backing = None
        for layer in reversed(self.layers[1:]):
            backing = Image(layer.file.entry, layer.format, layer.size, backing)
        return Image(self.view, driver, self.layers[0].size, backing)

    def read(self) -> bytes:
        """Of a small file. A TPM that has never run has no state."""
        entry = self.entry
        if stat.S_ISDIR(entry.status.st_mode):
            if not Directory(entry).has(TPM_FILE):
                return b""
            entry = Directory(entry).file(TPM_FILE)
        if entry.status.st_size > SMALL_BYTES or (self.part.kind == "tpm" and entry.status.st_nlink > 1):
            raise Failure("inval", f"{entry.path} is too large or has hard links")
        return directory.read(entry, SMALL_BYTES)


@dataclass
class Machine:
    """text: its definition or XML; rights: of the definition and of its folder; loaded: None for a libvirt domain.

    out_of_reach: why a backup cannot copy a domain's disk, by its device; other_gaps: what else it does not hold;
    cd_drives: a domain's devices that have a CD.
    """
    context: Context
    name: str
    text: bytes
    rights: list[Json]
    held: list[Held]
    sections: Json = field(default_factory=dict)
    loaded: Definition | None = None
    out_of_reach: dict[str, str] = field(default_factory=dict)
    other_gaps: list[str] = field(default_factory=list)
    cd_drives: list[str] = field(default_factory=list)
    listed: dict[str, Json] = field(default_factory=dict)

    def of_kind(self, *kinds: str) -> list[Held]:
        return [held for held in self.held if held.part.kind in kinds]

    @property
    def own_disks(self) -> list[Held]:
        """Those that a checkpoint covers."""
        return [held for held in self.of_kind("disk") if not held.read_only]

    @property
    def home(self) -> Entry:
        """The folder of the first disk, which has the records of the VM's backups."""
        return Directory.of(self.own_disks[0].entry).entry

    @property
    def prefix(self) -> list[str]:
        """A user may have written an image's header, so the program that parses it has only the rights of QEMU."""
        return self.loaded.qemu_user.prefix() if self.loaded else []

    @property
    def makes_chains(self) -> bool:
        """Whether a new checkpoint would be no clone (tools/csvadm/vm/checkpoint.c)."""
        disks = self.own_disks
        return (any(headers.XATTR_CHECKPOINT in os.listxattr(disk.entry.handle) for disk in disks)
                or "clones" not in self.context.csvadm("volume", "info", disks[0].part.root)["features"])

    def checkpoint(self, verb: str, *words: str) -> Json:
        vm = str(self.loaded.source.path) if self.loaded else self.name
        return self.context.csvadm("vm", "checkpoint", *words[1:], "--", verb, vm, *words[:1])

    def checkpoints(self) -> dict[str, str]:
        """The state of each."""
        return {each["name"]: each["state"] for each in self.checkpoint("list")["checkpoints"]}

    def create_checkpoint(self, name: str) -> Json:
        for disk in self.own_disks:
            shares = any(key.startswith(headers.XATTR_SNAPSHOT_RECORD) for key in os.listxattr(disk.entry.handle))
            if disk.part.reserved and not shares and not self.context.request.get("thin") and not self.makes_chains:
                raise Failure("inval", f"the space of {disk.entry.path.name} is reserved, but while it shares blocks a"
                                       " full volume can pause the VM", "add --thin to accept that")
        return self.checkpoint("create", name, "--thin", *self.context.flags("partial", "no-freeze"))

    def hold_stopped(self) -> bool:
        """Keeps the VM from starting until this process ends. False: it runs."""
        taken = []
        try:
            for held in self.own_disks:
                view = held.view
                if not os.statvfs(view.handle).f_flag & os.ST_RDONLY:
                    taken.append(os.open(view.handle, os.O_RDWR))
        except OSError as error:
            for descriptor in taken:
                os.close(descriptor)
            if error.errno != errno.EBUSY:
                raise
            return False
        return True

    def list_checkpoint(self, checkpoint: str) -> Json:
        if checkpoint not in self.listed:
            self.listed[checkpoint] = self.checkpoint("list", checkpoint)
        return self.listed[checkpoint]

    def files_of(self, checkpoint: str) -> dict[str, str]:
        """The name of each of its files, by the path of the live one."""
        listed = self.list_checkpoint(checkpoint)
        if len(listed["checkpoints"]) > 1:
            raise Failure("inval", f"the disks have different checkpoints of the name {checkpoint}",
                          "choose another checkpoint")
        if listed["checkpoints"][0]["state"] == "damaged":
            raise Failure("damaged", f"a file of the checkpoint {checkpoint} is incomplete or was written",
                          "choose another checkpoint")
        if listed["checkpoints"][0]["state"] != "ready":
            raise Failure("inval", f"the checkpoint {checkpoint} is being deleted")
        return {each["disk"]: os.path.basename(each["file"]) for each in listed["files"]}

    def at(self, checkpoint: str) -> list[Held]:
        """All parts, with the checkpoint's files in place of those that it covers."""
        names, found = self.files_of(checkpoint), []
        for held in self.held:
            if name := names.pop(str(held.entry.path), None):
                # The XML describes the disk as it is now, and an older checkpoint may have another backing file.
                held = Held(held.part, held.beside(name), held.layers,
                            None if self.context.request.get("checkpoint") else held.backing)
                self.check_backing(held)
            elif held.part.kind == "disk" and not held.read_only:
                raise Failure("inval", f"{held.entry.path.name} is not part of the checkpoint {checkpoint}")
            found.append(held)
        for path in names:
            if not self.context.request.get("partial"):
                raise Failure("inval", f"the VM writes {path}, which its definition does not name", "add it there")
            self.context.warnings.append(f"{path} is left out, because the definition does not name it")
        return found

    def parents(self, held: Held) -> list[Path]:
        """The files below a disk, the nearest first."""
        ask = self.context.node.resolver.ask
        if held.part.is_container:
            return list(map(Path, ask("container", held.entry.path)["container"]["parents"]))
        if held.layers or held.part.format != "qcow2":
            return [layer.file.path for layer in held.layers[1:]]
        found = [held.entry.path, *(path for path, _ in held.backing.files)] if held.backing else [held.entry.path]
        if held.backing and held.backing.complete:
            return found[1:]
        while (overlay := ask("overlays", found[-1])["overlays"][0]) and Path(overlay["backing"]) not in found:
            found.append(Path(overlay["backing"]))
        return found[1:]

    def check_backing(self, held: Held) -> None:
        if held.part.format != "qcow2" or not held.layers:
            return
        overlay = self.context.node.resolver.ask("overlays", held.entry.path)["overlays"][0]
        then = os.stat(overlay["backing"]).st_ino if overlay else None
        if then != (held.layers[1].file.entry.status.st_ino if held.layers[1:] else None):
            raise Failure("inval", f"{held.entry.path.name} has another backing file than the VM's disk has now",
                          "copy it with qemu-img convert")


def hold(name: str, place: list[str], kind: str, entry: Entry, root: Path, **more: object) -> Held:
    part = Part(name, place, kind, os.path.relpath(entry.path, root), str(root), rights_of(entry),
                **more)  # type: ignore[arg-type]
    part.reserved = kind == "disk" and bool(images.is_reserved(entry))
    return Held(part, entry)


def has_snapshots(qcow2: Entry) -> bool:
    with open(qcow2.handle, "rb") as file:
        return any(os.pread(file.fileno(), 4, SNAPSHOTS_AT))


def container_format(path: Path) -> str:
    return "vhdx" if path.name.lower().endswith("vhdx") else "vhd"


def of_definition(context: Context, path: Path, runs: bool, own: Resolver | None = None) -> Machine:
    """own: a resolver to use instead of the node's."""
    node = context.node
    asked = own or node.resolver
    with asked.holding("find", path) as (answer, pid):
        text = directory.read(resolver.take(pid, resolver.check(answer)["file"]), DEFINITION_BYTES)
    with asked.holding("resolve", path, node.boot_dir, hashlib.sha256(text).hexdigest()) as (answer, pid):
        loaded = definition.interpret(answer if "sections" in answer else resolver.check(answer), pid)
    stale.check(loaded, asked, search=not runs)
    root, held = loaded.source.root, []
    for index, disk in enumerate(loaded.disks):
        entry, container = disk.top.file.entry, disk.top.container
        held.append(hold(f"disk{index}", [disk.section, "path"], "shared" if disk.shared or disk.device else "disk",
                         Directory.of(entry).file(container.path.name) if container else entry, root,
                         format=container_format(container.path) if container else disk.top.format,
                         sector_size=disk.sector_size))
        held[-1].layers = disk.layers
    code, nvram = loaded.uefi or (None, None)
    others = [("nvram", ["uefi", "nvram"], "nvram", nvram), ("tpm", ["tpm", "state"], "tpm", loaded.tpm),
              ("firmware", ["uefi", "code"], "boot", code), ("kernel", ["vm", "kernel"], "boot", loaded.kernel),
              ("initrd", ["vm", "initrd"], "boot", loaded.initrd),
              *((f"cdrom{index}", [section, "path"], "cdrom", file)
                for index, (section, file) in enumerate(zip(loaded.cdrom_sections, loaded.cdroms)))]
    held += [hold(name, place, kind, file.entry, root) for name, place, kind, file in others
             if file and file.root == root]
    assert loaded.source.entry.parent
    return Machine(context, loaded.name, text, [rights_of(loaded.source.entry), rights_of(loaded.source.entry.parent)],
                   held, answer["sections"], loaded)


def hold_domain_disk(context: Context, xml: ElementTree.Element, disk: ElementTree.Element, given: str,
                     name: str) -> Held:
    device, path = domains.device_of(disk), Path(os.path.realpath(given))
    stored = path.with_name(path.name.removesuffix(VIEW_SUFFIX))
    root, kind = files.csvfs_mount(stored), domains.attribute(disk, "driver", "type", "raw")
    if domains.is_read_only(disk) and not root:
        raise domains.OutOfReach("is not on a volume")
    if not stored.exists() or kind not in ("raw", "qcow2"):
        if domains.is_read_only(disk):
            raise domains.OutOfReach("is missing, or is neither raw nor qcow2")
        raise Failure("inval", f"the disk {device} of {xml.findtext('name')} is missing, or is neither raw nor qcow2")
    entry = Directory.at(stored.parent).find(stored.name)
    if root:
        directory.regular(entry)
    sector_size = (domain_direct.sector_size(path, context.node) if disk.get("type") == "vhostuser" else
                   int(domains.attribute(disk, "blockio", "logical_block_size", "512")))
    held = hold(name, [device], "disk" if root and given not in domain.shareable_disks(xml) else "shared", entry,
                root or Path("/"), format=container_format(stored) if stored != path else kind, sector_size=sector_size)
    held.backing = domains.backing_of(disk, path) if kind == "qcow2" else None
    held.read_only = domains.is_read_only(disk)
    return held


def of_domain(context: Context, name: str, xml: ElementTree.Element) -> Machine:
    """Each device is copied, or is named in `out_of_reach` or `other_gaps`."""
    text, gaps = domains.as_it_runs(name, xml)
    rights = [{"uid": 0, "gid": 0, "mode": mode, "acl": ""} for mode in (0o600, 0o755)]
    vm = Machine(context, name, text, rights, [], other_gaps=gaps)
    for disk in sorted(xml.iterfind("devices/disk"), key=domains.is_read_only):
        device, given, source = domains.device_of(disk), domain.disk_path(xml, disk), disk.find("source")
        if source is None or not (given or source.attrib.keys() & {"pool", "protocol", "dir", "path", "type"}):
            continue  # an empty drive
        if disk.get("device") == "cdrom":
            vm.cd_drives.append(device)
        elif not given:
            vm.out_of_reach[device] = (f"lies in the pool {source.get('pool')}, which is not defined"
                                       if "pool" in source.attrib else f"is of the type {disk.get('type')}")
        else:
            try:
                vm.held.append(hold_domain_disk(context, xml, disk, given, f"disk{len(vm.held)}"))
            except domains.OutOfReach as why:
                vm.out_of_reach[device] = str(why)
    for part, given in domains.platform_files(xml).items():
        path = Path(os.path.realpath(given))
        root = files.csvfs_mount(path)
        if path.exists() and (root or part == "nvram"):  # The others belong to the host's packages.
            entry = Directory.at(path.parent).find(path.name)
            vm.held.append(hold(part, [part], "nvram" if part == "nvram" else "boot",
                                directory.regular(entry) if root else entry, root or Path("/")))
    if (tpm := domains.tpm_state(xml)) and tpm.is_dir():
        vm.held.append(hold("tpm", ["tpm"], "tpm", Directory.at(tpm.parent).folder(tpm.name).entry, Path("/")))
    return vm


def find(context: Context, instead: str = "", own: Resolver | None = None) -> Machine:
    """The VM of the request. instead: what to do for a libvirt domain, if the command does not take one."""
    vm, not_found = context.request["vm"], context.request.get("not_found")
    if vm["definition"] and vm["manager"] != "libvirt":
        machine = of_definition(context, Path(vm["definition"]), bool(vm["node"]), own)
    else:
        try:
            xml = domains.read(vm["name"], "--security-info")
        except Failure:
            if not_found:
                raise Failure("noent", *not_found) from None
            raise Failure("busy" if vm["manager"] == "libvirt" else "inval",
                          f"{vm['name']} runs on {vm['node']}, and this node has no definition of it",
                          "use the program that started it, on that node") from None
        if instead:
            raise Failure("inval", f"{vm['name']} is a libvirt domain", instead)
        machine = of_domain(context, vm["name"], xml)
    if not machine.own_disks:
        reasons = "".join(f"; the disk {device} {why}" for device, why in machine.out_of_reach.items())
        raise Failure("inval", f"{machine.name} has no disk of its own on a volume{reasons}")
    return machine
