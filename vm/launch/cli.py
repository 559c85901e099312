# SPDX-License-Identifier: GPL-2.0-or-later
"""The command line of vm-launch."""
import json
import os
import re
import signal
import sys
from collections.abc import Mapping
from pathlib import Path

from . import files, stale
from .errors import FAILED, INVALID, LaunchError
from .node import Node

USAGE = """usage: vm-launch DEFINITION [INCOMING-URI]
       vm-launch --check DEFINITION
       vm-launch --accept DEFINITION
       csv-vm-launch --accept-disk FILE
       csv-vm-launch --accept-memory FILE
       csv-vm-launch --record-domains [OFFLINE-VOLUME]..."""
OPTIONS = ("--check", "--accept", "--accept-disk", "--accept-memory")
URI = re.compile(r"tcp:(\d{1,3}(\.\d{1,3}){3}|\[[0-9a-fA-F:]+\]|[A-Za-z0-9][A-Za-z0-9.-]*):(\d{1,5})")


def check_uri(uri: str) -> str:
    """INCOMING-URI in one form: "" for a boot. QEMU's exec: and fd: would run or open things and are refused."""
    if uri in ("", "-"):
        return ""
    match = URI.fullmatch(uri)
    if uri != "defer" and not (match and int(match[3]) < 65536):
        raise LaunchError(f"incoming {uri!a:.80}: wanted tcp:ADDRESS:PORT, defer or -")
    return uri


def find_disk(path: str) -> files.File:
    if file := files.on_volume(Path(path)):
        return file
    why = "is not a file on a csvfs volume" if os.path.exists(path) else "does not exist"
    raise LaunchError(f"{path!a} {why}. Give the path of the disk")


def accept(disks: list[files.File], node: Node) -> None:
    for disk in disks:
        stale.check_unused(disk, node)
    for disk in disks:
        stale.accept(disk, node.resolver)


def report(text: str) -> None:
    """Prints one line. File names and QEMU's messages may contain control characters, which are escaped."""
    print("".join(char if char.isprintable() else ascii(char)[1:-1] for char in text), file=sys.stderr)


def exit_on_signals() -> None:
    """Makes the signals that end a program raise SystemExit, so that a half-started QEMU is ended too."""
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda *_: sys.exit("vm-launch: the start was interrupted"))


def main(words: list[str], env: Mapping[str, str], programs: Path) -> int:
    """Returns the exit status. programs: the directory of csvadm."""
    if words == ["--help"]:
        print(USAGE)
        return 0
    hook = words[:1] == ["--libvirt-hook"] and len(words) == 3
    records = words[:1] == ["--record-domains"]
    if not hook and not records and (len(words) not in (1, 2) or (len(words) == 1 and words[0] in OPTIONS)):
        print(USAGE, file=sys.stderr)
        return INVALID
    os.umask(0o077)
    node = Node.from_environment(env, programs)
    try:
        if hook:
            from libvirt_hook import domain_hook  # A migration waits for vm-launch, which needs no XML parser.
            return domain_hook.run(words[1], words[2], node)
        if records:
            from libvirt_hook import domain_owner
            print(json.dumps({"schema": 1, **domain_owner.record_defined(words[1:], node)}))
            return 0
        from . import definition, process  # libvirt waits for the hook several times, which needs neither.
        if words[0] == "--accept-disk":
            accept([find_disk(words[1])], node)
        elif words[0] == "--accept-memory":
            from libvirt_hook import saved
            saved.accept(str(find_disk(words[1]).path))
        elif words[0] == "--check":
            definition.load(Path(words[1]), node)
        elif words[0] == "--accept":
            vm = definition.load(Path(words[1]), node)
            process.take_vm_lock(vm, node)
            accept([disk.top.file for disk in vm.disks], node)
        else:
            incoming = check_uri(words[1] if len(words) == 2 else "")
            vm = definition.load(Path(words[0]), node, env.get("CSV_DEFINITION_SHA256"))
            exit_on_signals()
            started = process.start(vm, node, incoming)
            for warning in () if incoming else vm.warnings:
                report(f"vm-launch: warning: {warning}")
            print(json.dumps(started))
    except (LaunchError, OSError) as error:
        report(f"{'csvfs' if hook else 'vm-launch'}: {error}")
        return error.status if isinstance(error, LaunchError) else FAILED
    return 0
