# SPDX-License-Identifier: GPL-2.0-or-later
"""Lets libvirt's QEMU use the files of an imported VM, and defines the domain on this node."""
import json
import stat
import subprocess
from pathlib import Path
from xml.etree import ElementTree

from .problem import Problem

VIRSH = ("virsh", "--quiet", "--connect", "qemu:///system")


def run(*words: str | Path, text: str = "") -> str:
    try:
        done = subprocess.run(words, input=text, capture_output=True, encoding="utf-8", errors="replace", check=False)
    except FileNotFoundError as error:
        raise Problem("failed", f"cannot run {words[0]}", "install libvirt-daemon-system and acl") from error
    if done.returncode:
        raise Problem("failed", f"{Path(words[0]).name} failed: " + " ".join(done.stderr.split()))
    return done.stdout


def qemu_user() -> int:
    label = ElementTree.fromstring(run(*VIRSH, "capabilities")).findtext("host/secmodel[model='dac']/baselabel", "+0")
    return int(label.partition(":")[0])


def check(name: str, machine_id: str | None) -> None:
    """Before anything is created."""
    run("setfacl", "--version")
    if name in run(*VIRSH, "list", "--all", "--name").splitlines():
        raise Problem("exists", f"libvirt already has a domain named {name}", "choose another name with --name")
    if machine_id in run(*VIRSH, "list", "--all", "--uuid").split():
        raise Problem("exists", f"libvirt already has a domain with the UUID {machine_id}",
                      "undefine it if it is an earlier import of this VM")


def allow(uid: int, path: Path, access: str) -> None:
    if not path.stat().st_mode & (stat.S_IXOTH if access == "x" else stat.S_IROTH):
        run("setfacl", "--modify", f"u:{uid}:{access}", "--", path)


def define(order: Path) -> None:
    """libvirt itself gives QEMU the files that the domain names, but neither their parents nor their folders.

    order: JSON with the domain's "xml", and with the "parents" and "folders" as descriptors of csvadm in /proc. Users
    may be able to replace files on the volume, so nothing is looked up there again after csvadm has checked it.
    """
    uid, domain = qemu_user(), json.loads(order.read_bytes())
    for key, access in (("parents", "r"), ("folders", "x")) if uid else ():
        for handle in domain[key]:
            allow(uid, Path(handle), access)
    run(*VIRSH, "define", "/dev/stdin", text=domain["xml"])
