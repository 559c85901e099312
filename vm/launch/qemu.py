# SPDX-License-Identifier: GPL-2.0-or-later
"""QEMU's command line. The guest's hardware must never change: VMs migrate between releases of the launcher.

No file name of a user reaches QEMU's key=value parser. A file is passed as a descriptor, or by name inside JSON.
"""
import json
from dataclasses import dataclass, field
from pathlib import Path

from . import generation, tls
from .channels import DISPLAY_SOCKET
from .definition import SECTOR, Definition, Disk, Layer, Nic
from .files import Entry, File

TRANSLATION_BUFFER_MIB = 128  # per tcg VM; QEMU's own default would be a GiB
# Interfaces that need no more of the host than KVM itself, so the guest can move to any node.
ENLIGHTENMENTS = ("hv-relaxed,hv-vapic,hv-spinlocks=0x1fff,hv-vpindex,hv-runtime,hv-time,hv-synic,hv-stimer,"
                  "hv-tlbflush,hv-ipi")
DIRECT = {"direct": True, "no-flush": False}
IO_THREAD = "io"
DIRECT_DEVICE = "direct-disk"  # migrate/qemu/layout.c
DIRECT_QUEUES_MAX, DIRECT_QUEUE_SIZE = 4, 256
AIO_RESERVE = 16384  # A QEMU takes 2048 of the kernel's events, and several may be starting.


@dataclass
class Channels:
    """The descriptors that root opens for QEMU. taps, luns, direct: by the device's index; watch: the watcher's
    monitor; display: a directory in which QEMU creates its VNC socket; tls: the directory with the key."""
    qmp: int
    serial: int
    watch: int
    log: int | None = None
    tpm: int | None = None
    display: int | None = None
    tls: int | None = None
    agent: int | None = None
    taps: dict[int, int] = field(default_factory=dict)
    luns: dict[int, int] = field(default_factory=dict)
    direct: dict[int, int] = field(default_factory=dict)


def aio_mode(limits: Path = Path("/proc/sys/fs")) -> str:
    """Linux's native AIO is faster than QEMU's threads, but QEMU does not start if the kernel's events are used up."""
    try:
        free = int((limits / "aio-max-nr").read_text()) - int((limits / "aio-nr").read_text())
    except OSError:
        return "threads"
    return "native" if free >= AIO_RESERVE else "threads"


def disk_device(index: int, disk: Disk) -> str:
    return f"{DIRECT_DEVICE}{index}" if disk.io == "direct" else f"{disk.bus}-disk{index}"


def direct_queues(definition: Definition) -> int:
    return min(definition.cpus, DIRECT_QUEUES_MAX)


def memory_size(definition: Definition) -> str:
    """When QEMU before 9.0 migrates an emulated guest, it can miss writes to pages that are in the TLB.

    It takes a correct path if the size is not a multiple of 256 KiB. Only a VM with a direct disk can have such a size,
    because any other may migrate to or from a release that does not add the 8 KiB.
    """
    if definition.accel == "tcg" and any(disk.io == "direct" for disk in definition.disks):
        return f"{definition.memory * 1024 + 8}k"
    return f"{definition.memory}M"


def disk_identity(disk: Disk) -> dict[str, object]:
    """Partition tables count in sectors, so a VHDX with large ones needs a device with the same."""
    sizes = {"logical_block_size": disk.sector_size,
             "physical_block_size": max(disk.sector_size, disk.physical_sector_size)}
    options: dict[str, object] = {key: size for key, size in sizes.items() if size != SECTOR}
    return options | {"serial": disk.serial} if disk.serial else options


class Command:
    """words: the arguments; passed: descriptors of files to inherit; named: the files that QEMU opens by name;
    nodes: names of all block nodes."""

    def __init__(self, definition: Definition, channels: Channels, incoming: bool) -> None:
        self.channels = channels
        self.boot_order = definition.boot_order
        self.passed: list[int] = []
        self.named: list[File] = []
        self.nodes: set[str] = set()
        self.words = ["-name", f"guest={definition.name}", "-nodefaults", "-no-user-config", "-display", "none",
                      "-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"]
        self.add_processor(definition)
        self.add_consoles()
        self.add_kernel(definition)
        if any(disk.bus != "sata" and disk.io != "direct" for disk in definition.disks):
            self.words += ["-object", f"iothread,id={IO_THREAD}"]
        if channels.direct:
            self.words += ["-object", f"memory-backend-memfd,id=pc.ram,size={memory_size(definition)},share=on",
                           "-machine", "memory-backend=pc.ram"]
        for index, disk in enumerate(definition.disks):
            if disk.io == "direct":
                self.add_direct_disk(index, disk, direct_queues(definition))
            else:
                self.add_disk(index, disk)
        for index, nic in enumerate(definition.nics):
            self.add_nic(index, nic)
        self.add_platform(definition)
        self.add_identity(definition, incoming)
        if channels.display is not None:
            self.add_display(channels.display)
        if channels.agent is not None:
            self.add_agent(channels.agent)
        if channels.tls is not None:
            self.words += tls.arguments(channels.tls)
        # The guest waits until the launcher has checked what QEMU opened.
        self.words += ["-incoming", "defer"] if incoming else ["-S"]

    def by_descriptor(self, file: File) -> str:
        """A name for the inode that was checked.

        QEMU opens it itself, so csvfs sees the VM's process, and a reopen for reading leaves no writer behind.
        """
        self.passed.append(file.entry.descriptor)
        return file.entry.handle

    def image_name(self, layer: Layer) -> str:
        """QEMU writes an image's name into the header of a snapshot, so it gets the real one where that is safe."""
        if not layer.by_name:
            return self.by_descriptor(layer.file)
        self.named.append(layer.file)
        return str(layer.file.path)

    def fdset(self, descriptor: int) -> str:
        """A name for a file that QEMU's user may not open."""
        self.words += ["-add-fd", f"fd={descriptor},set={descriptor}"]
        return f"/dev/fdset/{descriptor}"

    def add_node(self, name: str, driver: str, options: dict[str, object]) -> None:
        self.nodes.add(name)
        self.words += ["-blockdev", json.dumps({"driver": driver, "node-name": name, **options})]

    def add_device(self, driver: str, name: str, options: dict[str, object]) -> None:
        self.words += ["-device", json.dumps({"driver": driver, "id": name, **options})]

    def add_processor(self, definition: Definition) -> None:
        """Accelerator and processor: the same on every node, or the guest could not move."""
        accel, cpus = definition.accel, str(definition.cpus)
        if accel == "tcg":
            accel = f"tcg,thread=multi,tb-size={TRANSLATION_BUFFER_MIB}"
            # With one processor QEMU before 8.1 leaves out the guest's memory barriers, though its own threads serve
            # the devices, and a virtio queue can hang. Room for a second processor brings the barriers back.
            cpus += f",maxcpus={max(definition.cpus, 2)}"
        cpu = f"{definition.cpu},{ENLIGHTENMENTS}" if definition.enlightened and accel == "kvm" else definition.cpu
        self.words += ["-machine", definition.machine, "-accel", accel, "-cpu", cpu,
                       "-smp", cpus, "-m", memory_size(definition).removesuffix("M")]

    def add_identity(self, definition: Definition, incoming: bool) -> None:
        if definition.uuid:
            self.words += ["-uuid", definition.uuid]
        if definition.has_generation_id:
            self.add_device("vmgenid", "generation", {"guid": generation.current(definition, boots=not incoming)})
        if definition.clock == "local":
            self.words += ["-rtc", "base=localtime,driftfix=slew"]

    def add_consoles(self) -> None:
        """Both monitors and the first serial port, with a log that every start appends to."""
        channels = self.channels
        log = "" if channels.log is None else f",logfile={self.fdset(channels.log)},logappend=on"
        self.words += ["-chardev", f"socket,id=qmp,fd={channels.qmp},server=on,wait=off",
                       "-mon", "chardev=qmp,mode=control",
                       "-chardev", f"socket,id=watch,fd={channels.watch}", "-mon", "chardev=watch,mode=control",
                       "-chardev", f"socket,id=serial0,fd={channels.serial},server=on,wait=off{log}",
                       "-serial", "chardev:serial0"]

    def add_kernel(self, definition: Definition) -> None:
        """Without a kernel the first disk boots."""
        for option, file in (("-kernel", definition.kernel), ("-initrd", definition.initrd)):
            if file:
                self.words += [option, self.by_descriptor(file)]
        if definition.append:
            self.words += ["-append", definition.append]  # QEMU takes this argument as it is

    def add_layer(self, suffix: str, layer: Layer, below: str | None, read_only: bool, aio: str,
                  device: str = "") -> str:
        """The node disk<suffix> on file<suffix>. Its backing node is always given, so QEMU looks for none itself.

        The file node is defined inside the format node and so follows it: a snapshot reopens it for reading, which
        frees its lease, and a commit reopens it for writing.
        """
        source = ({"driver": "host_device", "filename": device, "locking": "off"} if device else
                  {"driver": "file", "filename": self.image_name(layer), "locking": "on"})
        self.nodes.add(f"file{suffix}")
        common: dict[str, object] = {"cache": DIRECT}
        if layer.discards:
            common["discard"] = "unmap"
        file: dict[str, object] = {**source, "node-name": f"file{suffix}", "aio": aio}
        options: dict[str, object] = {"file": file | common, **common, "read-only": read_only}
        if layer.size is not None:
            options["size"] = layer.size
        if layer.format == "qcow2":
            options["backing"] = below
        self.add_node(f"disk{suffix}", layer.format, options)
        return f"disk{suffix}"

    def add_disk(self, index: int, disk: Disk) -> None:
        """A disk and the files below it, the lowest one first.

        Submitting native AIO can wait for the volume. A SATA disk has no I/O thread, so that would stall all of QEMU.
        """
        below, device, aio = None, "", "threads" if disk.bus == "sata" else aio_mode()
        for depth, layer in reversed(list(enumerate(disk.backing))):
            below = self.add_layer(f"{index}-{depth}", layer, below, read_only=True, aio=aio)
        if disk.device:
            # QEMU keeps the claim open for writing: csvfs takes the LUN for it before that open returns.
            self.add_node(f"claim{index}", "file", {"filename": self.by_descriptor(disk.top.file), "read-only": False,
                                                    "auto-read-only": False, "locking": "off"})
            device = self.fdset(self.channels.luns[index])
        top = self.add_layer(str(index), disk.top, below, read_only=False, aio=aio, device=device)
        driver = "virtio-blk-pci"
        options = disk_identity(disk) | ({"share-rw": True} if disk.shared else {})
        if disk.bus == "sata":
            # A controller for each disk keeps all disks in the order of their PCI slots, whatever their buses.
            self.add_device("ich9-ahci", f"sata{index}", {})
            driver, options["bus"] = "ide-hd", f"sata{index}.0"
        else:
            options["iothread"] = IO_THREAD
        # An error stops the guest instead of reaching it: while a failed migration's disks come back nobody holds
        # them for a moment, and what was refused then is retried when the guest continues.
        self.add_device(driver, disk_device(index, disk),
                        {"drive": top, "bootindex": self.boot_order.index(disk.section) + 1, "write-cache": "on",
                         "rerror": "stop", "werror": "stop", **options})

    def add_direct_disk(self, index: int, disk: Disk, queues: int) -> None:
        """The guest's I/O does not pass these block nodes. QEMU has them to keep the file open, list it and grow it.

        Locking is off, because QEMU takes no write lock for a node that no device uses.

        A mirror job would miss the guest's writes, so it must fail. QEMU mirrors only the top node of a chain. Here
        that is a blkdebug node, which fails every read.
        """
        name = disk_device(index, disk)
        self.add_node(f"file{index}", "file", {"filename": self.image_name(disk.top), "locking": "off",
                                               "cache": DIRECT})
        self.add_node(name, "raw", {"file": f"file{index}"} | ({"size": disk.top.size} if disk.top.size else {}))
        self.add_node(f"no-mirror{index}", "blkdebug",
                      {"image": name, "inject-error": [{"event": "none", "iotype": kind}
                                                       for kind in ("read", "block-status")]})
        self.words += ["-chardev", f"socket,id={name},fd={self.channels.direct[index]}"]
        self.add_device("vhost-user-blk-pci", name,
                        {"chardev": name, "num-queues": queues, "queue-size": DIRECT_QUEUE_SIZE,
                         "bootindex": self.boot_order.index(disk.section) + 1})

    def add_anchor(self, anchor: Entry) -> None:
        """QEMU only keeps it open for writing (shared.make_anchor)."""
        self.passed.append(anchor.descriptor)
        self.add_node("anchor", "file", {"filename": anchor.handle, "read-only": False, "auto-read-only": False,
                                         "locking": "off"})

    def add_nic(self, index: int, nic: Nic) -> None:
        """A card on a tap; no boot ROM, so that none has to match."""
        cable = {"netdev": f"net{index}"} if nic.bridge else {}
        if nic.bridge:
            self.words += ["-netdev", json.dumps({"type": "tap", "id": f"net{index}",
                                                  "fd": str(self.channels.taps[index])})]
        self.add_device("virtio-net-pci" if nic.model == "virtio" else nic.model, f"{nic.model}-net{index}",
                        {**cable, "mac": nic.mac, "romfile": ""})

    def add_file(self, name: str, file: File, writes: bool) -> None:
        """A raw file that is not a disk. It stays open in one mode, so that a handoff finds it."""
        self.add_node(name, "file", {"filename": self.by_descriptor(file), "locking": "on", "read-only": not writes,
                                     "auto-read-only": False})

    def add_platform(self, definition: Definition) -> None:
        """CDs; firmware and its variables; the TPM."""
        for index, file in enumerate(definition.cdroms):
            inserted = not definition.ejected >> index & 1
            if inserted:
                self.add_file(f"cdrom{index}", file, writes=False)
            self.add_device("ide-cd", f"ide-cd{index}",
                            {"bus": f"ide.{index}", **({"drive": f"cdrom{index}"} if inserted else {}),
                             "bootindex": self.boot_order.index(definition.cdrom_sections[index]) + 1})
        if definition.uefi:
            self.add_file("firmware", definition.uefi[0], writes=False)
            self.add_file("nvram", definition.uefi[1], writes=True)
            self.words += ["-machine", "pflash0=firmware,pflash1=nvram"]
        if definition.secure_boot:  # Only the firmware's system management mode may then write the variables.
            self.words += ["-machine", "smm=on", "-global", "driver=cfi.pflash01,property=secure,value=on"]
        if definition.tpm:
            self.words += ["-chardev", f"socket,id=swtpm,fd={self.channels.tpm}",
                           "-tpmdev", "emulator,id=tpm,chardev=swtpm", "-device", "tpm-crb,tpmdev=tpm"]

    def add_display(self, directory: int) -> None:
        """A graphics card and a tablet for the pointer. They come late, so the other devices keep their addresses."""
        self.words += ["-vnc", f"unix:/proc/self/fd/{directory}/{DISPLAY_SOCKET}"]
        self.add_device("VGA", "vga", {})
        self.add_device("qemu-xhci", "usb", {})
        self.add_device("usb-tablet", "tablet", {})

    def add_agent(self, listener: int) -> None:
        """The port on which the QEMU guest agent listens."""
        self.words += ["-chardev", f"socket,id=agent,fd={listener},server=on,wait=off"]
        self.add_device("virtio-serial-pci", "virtio-serial", {"max_ports": 2})
        self.add_device("virtserialport", "agent-port", {"chardev": "agent", "name": "org.qemu.guest_agent.0"})
