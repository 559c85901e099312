# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm create, start, stop, list, show and console, with real QEMU."""
import json
import os
import pty
import select
import signal
import socket
import termios
import threading

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import PlainVm
from vm import qmp
from vmcommands import BUSY, INVALID, MISSING, NOBODY, TIMED_OUT, VMS, create, csvadm, echo_guest, refused, run
from vmcommands import nodes  # noqa: F401

pytestmark = pytest.mark.qemu


def listed(node):
    return [(vm["name"], vm["state"], vm["node"], vm["manager"]) for vm in csvadm(node, "vm", "list")["vms"]]


def files(node, directory):
    return sorted(node.run(["find", directory, "-type", "f", "-printf", "%P %s %T@\n"]).stdout.splitlines())


class Console:
    """csvadm vm console on a terminal."""

    def __init__(self, node, name):
        self.terminal, self.other = pty.openpty()
        self.settings, self.text = termios.tcgetattr(self.other), b""
        self.child = node.popen([BIN / "csvadm", "vm", "console", name], stdin=self.other, stdout=self.other,
                                stderr=self.other)
        self.expect(b"Press Ctrl-] to leave")

    def expect(self, wanted):
        def seen():
            if select.select([self.terminal], [], [], 0.1)[0]:
                self.text += os.read(self.terminal, 4096)
            return wanted in self.text
        wait_until(f"{wanted} on the console", seen, 60)

    def echoes(self, keys):
        os.write(self.terminal, keys)
        self.expect(keys)

    def ended(self):
        """The exit status. The terminal is as it was before."""
        status = self.child.wait(60)
        assert termios.tcgetattr(self.other) == self.settings
        os.close(self.terminal)
        os.close(self.other)
        return status


def test_life_of_a_vm(nodes, tmp_path):  # noqa: F811
    n1, n2, n3 = nodes
    made = create(n1, tmp_path, "web1", "--bridge", "vmbr0", "--vnc")
    assert made["definition"] == f"{VMS}/web1/web1.ini" and made["disks"][0]["size"] == 1 << 20
    n1.run(["chown", "-R", f"{NOBODY}:{NOBODY}", f"{VMS}/web1"])
    assert listed(n3) == [("web1", "stopped", None, "vm-launch")]

    started = csvadm(n2, "vm", "start", "web1")
    assert (started["state"], started["node"], started["guest"]) == ("running", "n2", "running")
    assert n2.run(["ps", "-o", "uid=", started["pid"]]).stdout.strip() == str(NOBODY)
    assert listed(n3) == [("web1", "running", "n2", "vm-launch")]
    for words in (["start", "web1"], ["start", made["definition"]], ["stop", "web1"], ["console", "web1"]):
        assert "runs on n2" in refused(n1, BUSY, "vm", *words)
    assert "runs on n2" in refused(n2, BUSY, "vm", "start", "web1")

    console = Console(n2, "web1")
    wait_until("the guest", lambda: b"+" in (n2.dir / "vm" / "web1.log").read_bytes(), 60)
    console.echoes(b"first\x03\r")
    assert "another session" in refused(n2, BUSY, "vm", "console", "web1")
    csvadm(n2, "migrate", "web1", "--to", "n1", "--uri", f"tcp:{n1.address('mig')}")
    console.expect(b"web1 has moved to n1")
    assert console.ended() == 0 and b"first" in (n2.dir / "vm" / "web1.log").read_bytes()
    console = Console(n1, "web1")
    console.echoes(b"second")
    os.write(console.terminal, b"\x1d")
    assert console.ended() == 0 and b"second" in (n1.dir / "vm" / "web1.log").read_bytes()
    console = Console(n1, "web1")
    console.child.terminate()
    assert console.ended() == -signal.SIGTERM

    shown = csvadm(n1, "vm", "show", "web1")
    assert (shown["node"], shown["memory"], shown["nics"][0]["bridge"]) == ("n1", 32 << 20, "vmbr0")
    display = os.stat(n1.path(shown["vnc"]))
    assert (display.st_uid, display.st_mode & 0o777) == (0, 0o600)
    with socket.socket(socket.AF_UNIX) as viewer:
        viewer.settimeout(30)
        viewer.connect(str(n1.path(shown["vnc"])))
        assert viewer.recv(4) == b"RFB "

    assert csvadm(n1, "vm", "stop", "web1") == {"name": "web1", "state": "stopped", "forced": False, "schema": 1}
    assert csvadm(n3, "vm", "start", made["definition"])["node"] == "n3"
    assert csvadm(n3, "vm", "stop", "web1", "--force")["forced"]
    assert not csvadm(n2, "vm", "stop", "web1")["forced"]
    assert csvadm(n2, "vm", "show", "web1")["state"] == "stopped"
    assert "is not running" in refused(n2, MISSING, "vm", "console", "web1")
    for verb in ("start", "stop", "show", "console"):
        assert "no VM named web2" in refused(n1, MISSING, "vm", verb, "web2")


def test_stop_all_with_guests_that_do_not_shut_down(nodes, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n1, tmp_path, "good")
    for name in ("deaf", "paused"):
        csvadm(n1, "vm", "create", name, "--size", "1M", "--memory", "16", "--accel", "tcg")
    monitors = {name: n1.path(csvadm(n1, "vm", "start", name)["qmp"]) for name in ("good", "deaf", "paused")}
    monitor = qmp.Client(monitors["paused"])
    monitor.execute("stop")
    monitor.close()
    assert "has not shut down within 1 s" in refused(n1, TIMED_OUT, "vm", "stop", "deaf", "--timeout", "1")
    assert '"paused"' in refused(n1, BUSY, "vm", "stop", "paused")
    assert [vm[1] for vm in listed(n2)] == ["running"] * 3
    assert csvadm(n2, "vm", "stop", "--all")["vms"] == []
    assert not csvadm(n1, "vm", "stop", "good")["forced"]
    monitor = qmp.Client(monitors["deaf"])  # A monitor that is in use must not keep the node from shutting down.
    stopped = csvadm(n1, "vm", "stop", "--all", "--timeout", "1", "--force")["vms"]
    monitor.close()
    assert sorted((vm["name"], vm["state"], vm["forced"]) for vm in stopped) == [
        ("deaf", "stopped", True), ("paused", "stopped", True)]
    assert [vm[1] for vm in listed(n2)] == ["stopped"] * 3


def test_a_stopped_vm_is_stopped_for_other_nodes_despite_a_slow_lun(nodes, place):  # noqa: F811
    n1, n2, _ = nodes
    disk = f"{place}/slow.raw"
    n1.run(["truncate", "-s", "1M", disk])
    csvadm(n1, "vm", "create", "slow", "--disk", disk, "--memory", "16", "--accel", "tcg")
    csvadm(n1, "vm", "start", "slow")
    assert csvadm(n2, "vhd", "info", disk)["lease"]["node"] == "n1"
    n2.run(["grep", "-r", "slow", VMS])  # n1 then has nothing else to write before n2 can list the VM.
    # 0x8a is WRITE (16). The command follows 32 bytes of TCP and 32 of iSCSI.
    n1.run(["nft", "-f", "-"], input="table ip late { chain out { type filter hook output priority 0;"
                                     " tcp dport 3260 @th,512,8 0x8a drop; }; }")
    heal = threading.Timer(1, n1.run, [["nft", "delete", "table", "ip", "late"]])
    heal.start()
    try:
        csvadm(n1, "vm", "stop", "--all", "--force")
        assert [vm[1] for vm in listed(n2)] == ["stopped"]
        assert csvadm(n2, "vm", "start", "slow")["node"] == "n2"
    finally:
        heal.join()


def test_stop_after_an_abandoned_migration(nodes, tmp_path):  # noqa: F811
    """The handoff is prepared and a QEMU waits on n2, as if csvadm migrate had been killed."""
    n1, n2, n3 = nodes
    made = create(n1, tmp_path, "web1")
    csvadm(n1, "vm", "start", "web1")
    csvadm(n1, "handoff", "prepare", made["disks"][0]["disk"], "--to", "n2", "--definition", made["definition"],
           "--launch", "--uri", f"tcp:{n2.address('mig')}")
    wait_until("the guest", lambda: b"+" in (n1.dir / "vm" / "web1.log").read_bytes(), 60)
    assert "add --force to cancel" in refused(n1, BUSY, "vm", "stop", "web1")
    assert "csvadm vm stop --force on n1" in refused(n3, BUSY, "vm", "start", "web1")
    assert csvadm(n1, "vm", "stop", "web1", "--force")["state"] == "stopped"
    assert csvadm(n3, "vm", "start", "web1")["node"] == "n3"


def test_list_has_vms_of_other_managers(nodes, place, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    n2.run(["cp", echo_guest(tmp_path), f"{place}/plain.raw"])
    csvadm(n1, "vm", "create", "twin", "--disk", f"{place}/plain.raw", "--accel", "tcg", "--memory", "16")
    plain = PlainVm(n2, [(f"{place}/plain.raw", "raw")], tmp_path / "log", wrapper=[BIN / "csv-vm-exec", "by-hand"])
    try:
        assert listed(n1) == [("by-hand", "running", "n2", "other"), ("twin", "stopped", None, "vm-launch")]
        assert "in use by by-hand on n2" in refused(n1, BUSY, "vm", "start", "twin")
        assert "csvadm did not start it" in refused(n2, INVALID, "vm", "stop", "by-hand")
    finally:
        plain.end()


def test_create_reads_existing_disks(nodes, place):  # noqa: F811
    n1, n2, _ = nodes
    odd = f"{place}/é #1; a's.img"
    csvadm(n1, "vhd", "create", f"{place}/a.vhd", "--size", "3M")
    for name, kind in ((odd, "qcow2"), (f"{place}/forged.raw", "qcow2"), (f"{place}/other.vmdk", "vmdk")):
        n1.run(["qemu-img", "create", "-f", kind, name, "5M"])
    n1.run(["truncate", "-s", "2M", f"{place}/forged.raw", f"{place}/install.iso"])
    made = csvadm(n1, "vm", "create", "db1", "--disk", f"{place}/a.vhd", "--size", "1.5M", "--disk", odd,
                  "--disk", f"{place}/forged.raw", "--import", f"{place}/a.vhd", "--iso", f"{place}/install.iso",
                  "--memory", "16M", "--cpus", "2", "--accel", "tcg")
    sizes = [3 << 20, 3 << 19, 5 << 20, 2 << 20, 3 << 20]
    assert [disk["format"] for disk in made["disks"]] == ["vhd", "raw", "qcow2", "raw", "qcow2"]
    assert [disk["size"] for disk in made["disks"]] == sizes and made["disks"][2]["disk"] == odd
    monitor = qmp.Client(n2.path(csvadm(n2, "vm", "start", "db1")["qmp"]))
    assert [block["inserted"]["image"]["virtual-size"] for block in monitor.execute("query-block")] == [*sizes, 2 << 20]
    assert len(monitor.execute("query-cpus-fast")) == 2
    monitor.close()
    n1.run(["sh", "-ec", f"cd {VMS}/db1; truncate -s 1M cd 'cd #1'; printf '[vm]\\nname = db3\\nmemory = 16\\n"
            "[cdrom 0]\\npath = cd #1\\n' >db3.ini"])
    assert "line 5: all of the text counts" in run(n1, 0, "vm", "start", f"{VMS}/db1/db3.ini").stderr
    assert "use --import" in refused(n1, INVALID, "vm", "create", "db2", "--disk", f"{place}/other.vmdk")


def test_hyper_v_disks_are_imported(nodes, place, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    raw, parent, imports = tmp_path / "content.raw", [], []
    for suffix in ("vhd", "vhdx"):
        for name, content in ((f"base.{suffix}", b"a" * 8192), (f"child.a{suffix}", b"a" * 4096 + b"b" * 4096)):
            raw.write_bytes(content.ljust(1 << 20, b"\0"))
            csvadm(n1, "vhd", "convert", raw, f"{place}/{name}", *(parent or ["--type", "dynamic"]))
            parent = [] if parent else ["--parent", f"{place}/{name}"]
        imports += ["--import", f"{place}/{name}"]
    fixed = f"{place}/fixed.vhd"
    csvadm(n1, "vhd", "convert", raw, fixed)
    made = csvadm(n1, "vm", "create", "db1", *imports, "--disk", fixed, "--memory", "16M", "--accel", "tcg")
    for disk in made["disks"][:2]:
        n1.run(["qemu-img", "compare", "-f", "qcow2", "-F", "raw", disk["disk"], raw])
    assert len(n1.run(["ls", "-A", f"{VMS}/db1"]).stdout.split()) == 3
    csvadm(n2, "vm", "start", "db1")
    assert "in use by db1 on n2" in refused(n1, BUSY, "vhd", "resize", fixed, "--size", "2M")
    csvadm(n2, "vm", "stop", "db1", "--force")
    n1.run(["cp", f"{place}/base.vhdx", fixed])
    assert "is a dynamic VHDX; rename it" in refused(n2, INVALID, "vm", "start", "db1")


def test_import_reads_only_the_folder_of_the_image(nodes, tmp_path):  # noqa: F811
    n1, folder, secret = nodes[0], tmp_path / "download", tmp_path / "secret"
    folder.mkdir()
    secret.write_bytes(b"s" * 4096)
    (folder / "base").write_bytes(b"b" * 4096)
    (folder / "link").symlink_to(secret)
    for name, backing, kind in (("good", "base", "raw"), ("direct", secret, "raw"), ("linked", "link", "raw"),
                                ("deep", "direct", "qcow2")):
        n1.run(["qemu-img", "create", "-f", "qcow2", "-b", backing, "-F", kind, folder / name])
    n1.run(["qemu-img", "create", "-f", "qcow2", "-o", f"data_file={tmp_path}/data", folder / "external", "1M"])
    n1.run(["qemu-img", "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", folder / "d.vmdk", "4K"])
    (folder / "extent").write_text((folder / "d.vmdk").read_text().replace("d-flat.vmdk", "../secret"))
    for name in ("direct", "linked", "deep", "external", "extent"):
        assert "if you trust" in refused(n1, INVALID, "vm", "create", "db1", "--import", folder / name,
                                         "--accel", "tcg")
    made = csvadm(n1, "vm", "create", "db1", "--import", folder / "good", "--import", folder / "d.vmdk",
                  "--accel", "tcg")
    n1.run(["qemu-img", "compare", "-f", "qcow2", "-F", "raw", made["disks"][0]["disk"], folder / "base"])


def test_create_overwrites_nothing_and_leaves_nothing(nodes, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    guest, damaged = echo_guest(tmp_path), tmp_path / "damaged.qcow2"
    damaged.write_bytes(b"QFI\xfb\0\0\0\3" + b"\xff" * 504)
    create(n1, tmp_path, "web1")
    n1.run(["install", "-D", guest, f"{VMS}/web2/web2-disk1.raw"])
    before = files(n1, VMS)
    for status, text, words in (
            (BUSY, "already defined", ["web1", "--size", "1M"]),
            (BUSY, "web2-disk1.raw: File exists", ["web2", "--size", "1M", "--size", "1M"]),
            (1, "No space left", ["web3", "--size", "1M", "--size", "60T"]),
            (1, "cannot import", ["web3", "--import", damaged]),
            (INVALID, "use --import", ["web3", "--disk", guest]),
            (MISSING, "cannot open", ["web3", "--iso", tmp_path / "missing.iso"]),
            (MISSING, "no bridge named br9", ["web3", "--size", "1M", "--bridge", "br9"]),
            (INVALID, "--size 20 is not", ["web3", "--size", "20"]),
            (INVALID, "nothing to boot", ["web3"]),
            (INVALID, "../web3", ["../web3", "--size", "1M"])):
        assert text in refused(n2, status, "vm", "create", "--accel", "tcg", *words)
    # Ctrl-C reaches qemu-img too, and says nothing about the image.
    n1.run(["qemu-img", "create", "-f", "qcow2", tmp_path / "good.qcow2", "1M"])
    (tmp_path / "qemu-img").write_text('#!/bin/sh\n[ "$1" != check ] || kill -TERM $$\nexec /usr/bin/qemu-img "$@"\n')
    (tmp_path / "qemu-img").chmod(0o755)
    done = n2.run(["sh", "-c", 'PATH=$0:$PATH "$@"', tmp_path, BIN / "csvadm", "vm", "create", "web3", "--import",
                   tmp_path / "good.qcow2", "--accel", "tcg"], check=False)
    assert done.returncode and "qemu-img was interrupted" in done.stderr
    assert files(n1, VMS) == before and n1.run(["ls", VMS]).stdout.split() == ["web1", "web2"]
    n1.run(["cp", f"{VMS}/web1/web1.ini", f"{VMS}/web2/web2.ini"])
    assert "defines web1, not web2" in refused(n1, INVALID, "vm", "start", "web2")
    n1.run(["ln", "-sf", damaged, f"{VMS}/web1/web1-disk0.qcow2"])  # vm show must not open the node's own files
    assert csvadm(n1, "vm", "show", "web1")["disks"][0]["size"] is None
    n1.run(["sh", "-c", 'rm "$0" && mkfifo "$0"', f"{VMS}/web2/web2.ini"])
    assert [vm[0] for vm in listed(n1)] == ["web1", "web2"]
    assert "not a regular file" in refused(n1, INVALID, "vm", "start", "web2")


@pytest.mark.parametrize("flags, qemu, accel", [
    ("fpu vmx", 'exec "$real" "${@/#kvm/tcg}"', "kvm"),  # An emulator stands in for a KVM that works.
    ("fpu svm", "echo 'failed to initialize kvm' >&2; exit 1", "tcg"),
    ("fpu hypervisor", 'exec "$real" "${@/#kvm/tcg}"', "tcg")], ids=["works", "fails", "paravirtual"])
def test_create_probes_kvm(nodes, tmp_path, flags, qemu, accel):  # noqa: F811
    (tmp_path / "cpuinfo").write_text(f"flags\t: {flags}\n")
    program = tmp_path / "qemu-system-x86_64"
    program.write_text(f"#!/bin/bash\nreal=/usr/bin/qemu-system-x86_64\n{qemu}\n")
    program.chmod(0o755)
    done = nodes[0].run(["unshare", "-m", "sh", "-c", 'mount --bind "$0/cpuinfo" /proc/cpuinfo && PATH=$0:$PATH "$@"',
                         tmp_path, BIN / "csvadm", "--json", "vm", "create", "web1", "--size", "1M"])
    assert json.loads(done.stdout)["accel"] == accel
    assert ("KVM does not work here" in done.stderr) == (accel == "tcg")
