# SPDX-License-Identifier: GPL-2.0-or-later
"""Starts swtpm and QEMU, and checks the result. After start() QEMU is either usable or gone."""
import contextlib
import errno
import fcntl
import json
import os
import re
import socket
import stat
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from . import channels, containers, helpers, images, owner, shared, stale, tls, watch
from .definition import Definition, Disk
from .errors import BUSY, FAILED, KEPT, LaunchError
from .files import Entry, File
from .headers import IMAGE_MARK, XATTR_EJECTED
from .identity import Identity
from .node import Node
from .qemu import Channels, Command, direct_queues
from .qmp import Qmp

# For each answer of a starting QEMU, which waits for its disks while a lost path or a recovery pauses the volume.
START_DEADLINE_S = 150.0
DIRECT_END_S = 5.0  # how long a failed start waits for the processes of its direct disks
TPM_LOCK = ".lock"  # swtpm opens and locks this file of its directory before it touches the state
IN_USE = re.compile(r'Failed to get ".*" lock|Device or resource busy')

Process = subprocess.Popen[bytes]


def take_vm_lock(definition: Definition, node: Node) -> int:
    """A lock that QEMU inherits and so holds for as long as it lives: a VM cannot be started twice here."""
    node.run_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(node.run_file(definition.name, "lock"), os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        os.close(descriptor)
        raise LaunchError(f"{definition.name}: runs on this node already", BUSY) from error
    return descriptor


def spawn(name: str, node: Node, who: Identity, command: list[str], descriptors: list[int],
          directory: str = "/", as_root: Sequence[str] = ()) -> Process:
    """A process of the VM, in a session of its own, with nothing of the caller's but the descriptors named.

    as_root: a wrapper that runs under the VM's name before the process gives up its rights.
    """
    command = [*node.as_vm(name), *as_root, *who.prefix(), *command]
    with open(node.run_file(name, "err"), "ab") as errors:
        try:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=errors, stderr=errors, cwd=directory,
                                    start_new_session=True, pass_fds=descriptors, umask=who.umask)
        except OSError as error:
            raise LaunchError(f"{command[0]}: {error.strerror}", FAILED) from error


def make_tpm_lock(state: Entry, who: Identity) -> None:
    """Creates swtpm's lock file as an image. It is not opened, because an open file cannot be marked."""
    with contextlib.suppress(FileExistsError):
        os.mknod(TPM_LOCK, stat.S_IFREG | 0o600, dir_fd=state.descriptor)
        made = Entry(state, TPM_LOCK)
        # The directory's owner may have put another file there meanwhile.
        if not os.geteuid() and stat.S_ISREG(made.status.st_mode) and not made.status.st_size:
            os.chown(made.handle, who.uid, who.gid)
    if images.lacks_lease(state, TPM_LOCK, "[tpm] state"):
        images.lacks_lease(state, TPM_LOCK, "[tpm] state", IMAGE_MARK)


def start_tpm(definition: Definition, state: File, node: Node) -> int:
    """Starts swtpm and returns QEMU's end of its control socket. swtpm ends when that is closed.

    swtpm replaces its state files by renaming, so none of them can have a lease. Its lock file stands for all of them:
    as an image it belongs to one VM and moves with the disks. It is also swtpm's standard input, because the swtpm of
    an incoming VM opens it only with the guest's last bytes, when the handoff may be over and the lease free.
    """
    who = Identity.of(definition.tpm_user)
    make_tpm_lock(state.entry, who)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        spawn(definition.name, node, who,
              ["sh", "-pc", f'exec "$0" "$@" <>{TPM_LOCK}', "swtpm", "socket", "--tpm2", "--terminate",
               "--tpmstate", "dir=.,mode=0600", "--ctrl", f"type=unixio,clientfd={theirs.fileno()}"],
              [theirs.fileno()], state.entry.handle)
        return ours.detach()


def open_luns(definition: Definition, luns: dict[int, int]) -> list[str]:
    """A wrapper that turns the O_PATH descriptors of each claim, and then of its LUN, into writable ones.

    csvfs refuses a claim while any process has the LUN open for writing, and QEMU's user may not open the LUN itself.
    """
    numbers = [number for index, lun in luns.items()
               for number in (definition.disks[index].top.file.entry.descriptor, lun)]
    opens = " ".join(f"{number}<>/proc/self/fd/{number}" for number in numbers)
    return ["bash", "-pc", f'exec "$@" {opens}', "vm-launch"] if numbers else []


def start_qemu(definition: Definition, node: Node, incoming: bool, watch_end: int,
               backends: dict[int, socket.socket]) -> tuple[Process, Command]:
    """Opens what QEMU inherits and starts it. `backends` gets our end of each direct disk's connection."""
    who, name = definition.qemu_user, definition.name
    held: list[int] = []

    def hold(descriptor: int) -> int:
        held.append(descriptor)
        return descriptor

    try:
        hold(take_vm_lock(definition, node))
        os.close(watch.take_lock(node.run_file(name, "watch")))
        helpers.finish(name, node)
        stale.check(definition, node.resolver, search=not incoming)
        for disk in definition.disks:
            shared.check(disk, f"{definition.source.path}: [{disk.section}]")
            if disk.io == "direct":
                images.check_direct(disk.top.file)
            if disk.top.misnamed or disk.top.container:
                stale.mark_raw(disk.top.file, disk.top.misnamed)
        if note := stale.read_attribute(definition.source.entry, XATTR_EJECTED):  # migrate/source/match.c
            definition.ejected = note["drives"] if incoming else 0
            stale.write_attribute(definition.source.entry, XATTR_EJECTED, None)
        if not incoming:
            owner.record_owner(definition.source.path, node.resolver)
            owner.record_definition(definition.source, name, [*definition.files(), *filter(None, [definition.tpm])])
        for kind in ("err", "vnc", "agent", "frozen"):
            node.run_file(name, kind).unlink(missing_ok=True)
        opened = Channels(hold(channels.bind_socket(node.run_file(name, "qmp"))),
                          hold(channels.bind_socket(node.run_file(name, "serial"))), watch_end)
        if incoming and (credentials := tls.open_credentials(name, node)) is not None:
            opened.tls = hold(credentials)
        if definition.has_agent:
            opened.agent = hold(channels.bind_socket(node.run_file(name, "agent")))
        if definition.serial_log:
            opened.log = hold(channels.open_log(definition.serial_log, definition, node, who))
        if definition.tpm:
            opened.tpm = hold(start_tpm(definition, definition.tpm, node))
        if definition.display == "vnc":
            opened.display = hold(channels.open_display_directory(name, node, who))
        opened.taps = {index: hold(channels.open_tap(nic.bridge))
                       for index, nic in enumerate(definition.nics) if nic.bridge}
        opened.luns = {index: hold(os.open(disk.device, os.O_PATH))
                       for index, disk in enumerate(definition.disks) if disk.device}
        for index in (index for index, disk in enumerate(definition.disks) if disk.io == "direct"):
            backends[index], theirs = socket.socketpair()
            opened.direct[index] = hold(theirs.detach())
        command = Command(definition, opened, incoming)
        if definition.disks and all(disk.shared for disk in definition.disks):
            anchor = shared.make_anchor(definition.source, name, who)
            command.add_anchor(anchor)
        return spawn(name, node, who, [node.qemu, *command.words], [watch_end, *held, *command.passed],
                     as_root=open_luns(definition, opened.luns)), command
    finally:
        for descriptor in held:
            os.close(descriptor)


def start_direct(definition: Definition, disk: Disk, node: Node, qemu: int,
                 connection: socket.socket) -> subprocess.Popen[str]:
    from . import direct  # A migration waits for each start, and most VMs have no direct disk.
    return direct.start(definition.name, node, qemu, connection, disk.top.file, direct.Disk(
        f"[{disk.section}]", direct_queues(definition), disk.top.size, disk.top.discards, disk.serial or "",
        disk.sector_size, disk.physical_sector_size), stdout=subprocess.PIPE)


def direct_failure(servers: dict[str, subprocess.Popen[str]], incoming: bool) -> LaunchError | None:
    """After QEMU's end: the error if the process of a direct disk has ended first. servers: by the disk's section."""
    deadline = time.monotonic() + DIRECT_END_S
    for section, server in servers.items():
        with contextlib.suppress(subprocess.TimeoutExpired):
            said = server.communicate(timeout=max(deadline - time.monotonic(), 0))[0]
            if said == "\n":
                continue
            why = said.strip() or f"the process of [{section}] was killed while the VM was starting"
            if incoming:
                return LaunchError(f"{why}. The guest stays at the source; migrate again", KEPT)
            return LaunchError(f"{why}; start the VM again", FAILED)
    return None


def note_process(pid: int, node: Node) -> None:
    """Tells csvlockd which process was started, by its number and its start time (proc(5), stat, field 22)."""
    if not node.note:
        return
    started = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[19]
    note = Path(node.note)
    note.with_suffix(".new").write_text(f"{pid} {started}\n", encoding="utf-8")
    note.with_suffix(".new").rename(note)


def shorten(line: str) -> str:
    """A message of QEMU without the program's name, and with a block node's file or name in place of its options."""
    line = re.sub(r"^\S*qemu\S*: ", "", line)
    if line.startswith("-blockdev {"):
        with contextlib.suppress(ValueError, KeyError):
            options, end = json.JSONDecoder().raw_decode(line, line.index("{"))
            return f"{options.get('filename') or options['node-name']!a}{line[end:]}"
    return line


def qemu_failure(process: Process, error_path: Path) -> LaunchError:
    """Why QEMU has ended, as one line; an image that another VM holds has an exit status of its own."""
    lines = error_path.read_text(errors="replace").splitlines()
    told = [shorten(line) for line in lines if "warning:" not in line]
    in_use = [line for line in told if IN_USE.search(line)]
    text = "; ".join(in_use[:1] or told[-3:]) or "no message"
    return LaunchError(f"QEMU ended with {process.returncode}: {text}", BUSY if in_use else FAILED)


def connect_monitor(process: Process, path: Path, error_path: Path) -> Qmp:
    """The monitor of a QEMU that has just been started."""
    deadline = time.monotonic() + START_DEADLINE_S
    while time.monotonic() < deadline:
        if process.poll() is not None:
            raise qemu_failure(process, error_path)
        try:
            return Qmp(path, START_DEADLINE_S)
        except TimeoutError:
            break
        except (FileNotFoundError, ConnectionError):
            time.sleep(0.01)
    raise LaunchError(f"QEMU's monitor did not answer within {START_DEADLINE_S:.0f} s; see csvadm status", FAILED)


def open_inodes(pid: int) -> set[tuple[int, int]]:
    inodes = set()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            status = link.stat()
            inodes.add((status.st_dev, status.st_ino))
    return inodes


def check_opened(pid: int, monitor: Qmp, command: Command) -> None:
    """Before the guest runs: QEMU has the very files that were checked, and no header has made it open another."""
    inodes = open_inodes(pid)
    for file in command.named:
        if file.entry.inode not in inodes:
            raise LaunchError(f"{file.path}: was replaced while the VM was starting; start it again", FAILED)
    for block in monitor.execute("query-named-block-nodes", flat=True):
        if block["node-name"] not in command.nodes:
            raise LaunchError(f"a disk image was changed while the VM was starting and now refers to"
                              f" {block['file']!a:.200}; external data files are not supported")


def check_parents(definition: Definition, node: Node) -> None:
    """A user with fewer rights than QEMU may have given a container another parent before QEMU opened it."""
    for layer in (layer for disk in definition.disks for layer in disk.layers):
        if layer.container and layer.parents_may_change:
            now = node.resolver.ask("container", layer.file.path)
            if now["error"] or not now["behind"] or now["container"]["parents"] != layer.container.parents:
                raise LaunchError(f"{layer.container.path}: was changed while the VM was starting; start it again",
                                  FAILED)


def protect(definition: Definition) -> None:
    """csvfs knows the files that QEMU has open, but not the others that a migration needs."""
    assert definition.source.entry.parent
    images.protect(definition.source.entry.parent, definition.name, definition.source.path.name)
    if definition.tpm and definition.tpm.entry.inode != definition.source.entry.parent.inode:
        images.protect(definition.tpm.entry, definition.name)


def explain(failure: LaunchError, definition: Definition, node: Node) -> LaunchError:
    """When csvfs refuses a view, it can tell QEMU only an errno."""
    for disk in definition.disks:
        where = f"{definition.source.path}: [{disk.section}]"
        for layer in disk.layers:
            if not layer.container or layer.container.in_use:
                continue
            if failure.status == BUSY and f"{layer.file.path}': {os.strerror(errno.EBUSY)}" in str(failure):
                return LaunchError(f"{where}: {layer.container.path.name!a:.200} is in use as a parent or backing"
                                   f" file, or one of its parents is being written; stop that VM first", BUSY)
            if failure.status == FAILED and (cause := containers.diagnose(layer.container.path, node.csvadm, where)):
                return cause
    return failure


def run_or_listen(monitor: Qmp, incoming: str, encrypted: bool) -> str | None:
    """Lets the guest run, or makes QEMU wait for it; then the URI with the port that it really got."""
    # The storage handoff needs the pause before the switch-over. Both ends are told, since either may be a source.
    monitor.execute("migrate-set-capabilities", capabilities=[
        {"capability": "events", "state": True}, {"capability": "pause-before-switchover", "state": True}])
    if not incoming:
        monitor.execute("cont")
        return None
    if encrypted:
        monitor.execute("migrate-set-parameters", tls_creds=tls.CREDENTIALS)
    if incoming == "defer":
        return incoming
    monitor.execute("migrate-incoming", uri=incoming)
    addresses = monitor.execute("query-migrate").get("socket-address", [])
    uri = f"{incoming.rsplit(':', 1)[0]}:{addresses[0]['port']}" if addresses else incoming
    return uri.replace("tcp:", "tls:", 1) if encrypted else uri


def enter_scope(name: str, node: Node) -> None:
    """Under systemd, gives the VM's processes a unit of their own. If that fails, the wrapper prints a warning."""
    if node.wrapper and os.path.isdir("/run/systemd/system"):
        subprocess.run([node.wrapper, "--scope", name], stdin=subprocess.DEVNULL, check=False)


def start(definition: Definition, node: Node, incoming: str) -> dict[str, object]:
    """Starts the VM and returns the object that vm-launch prints."""
    if node.drained.exists():
        raise LaunchError("this node is drained: no VM is started on it until csvadm node undrain", BUSY)
    for disk in definition.disks:
        if disk.boot_error and not incoming:
            raise LaunchError(disk.boot_error)
    enter_scope(definition.name, node)
    monitor_path, error_path = node.run_file(definition.name, "qmp"), node.run_file(definition.name, "err")
    ours, theirs = socket.socketpair()
    backends: dict[int, socket.socket] = {}
    servers: dict[str, subprocess.Popen[str]] = {}
    with theirs:
        process, command = start_qemu(definition, node, bool(incoming), theirs.fileno(), backends)
    try:
        note_process(process.pid, node)
        for index, connection in backends.items():
            disk = definition.disks[index]
            with connection:
                servers[disk.section] = start_direct(definition, disk, node, process.pid, connection)
        with ours, contextlib.closing(connect_monitor(process, monitor_path, error_path)) as monitor:
            check_opened(process.pid, monitor, command)
            check_parents(definition, node)
            for file in definition.files():
                if file.writes:
                    images.check_leased(file)
            protect(definition)
            if definition.display == "vnc":
                channels.publish_display(definition.name, node)
            # Whoever migrates the VM away later has to send its definition along.
            node.run_file(definition.name, "definition").write_bytes(os.fsencode(definition.source.path) + b"\n")
            node.run_file(definition.name, "hardware").write_text(f"pid {process.pid} 0\n{definition.hardware()}")
            watch.start(definition, node, ours, monitor, error_path)
            listening = run_or_listen(monitor, incoming, command.channels.tls is not None)
        if any(server.poll() is not None for server in servers.values()):
            raise LaunchError(f"a direct disk has lost its process; see {error_path}", FAILED)
    except BaseException as error:
        process.kill()
        process.wait()
        if isinstance(error, (LaunchError, OSError)) and (cause := direct_failure(servers, bool(incoming))):
            raise cause from None
        if isinstance(error, LaunchError):
            raise explain(error, definition, node) from None
        raise
    return {"schema": 1, "pid": process.pid, "qmp": str(monitor_path),
            "serial": str(node.run_file(definition.name, "serial")), "incoming": listening}
