# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm backup, restore, clone and move, with a guest that writes and checks its records."""
import contextlib
import json
import os
import re
import select
import signal
import socket
import subprocess
import threading
from xml.etree import ElementTree

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import lost_records
from test_handoff_volumes import SECOND, disks  # noqa: F401
from test_libvirt import hosts  # noqa: F401
from test_libvirt_whole import STATES, TPM, define  # noqa: F401
from test_local import POINT, Lun
from test_migrate import goes_on, hooks, records  # noqa: F401
from test_same_disks import Web1
from test_vm_containers import test_a_definition_gives_no_right_to_checkpoints  # noqa: F401
from vm import bootsector
from vmcommands import BUSY, INVALID, MISSING, VMS, create, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
DAMAGED, MIB, UNIT = 8, 1 << 20, 1 << 16
FORMATS = {"raw": "raw", "qcow2": "qcow2", "vhdx": "raw", "vhd": "raw"}


def guest_file(path):
    return f"{path}@raw" if ".vhd" in path else path


def write(node, path, *commands):
    node.run(["qemu-io", "-f", FORMATS[path.rpartition(".")[2]], guest_file(path), *(f"-c{each}" for each in commands)])


def same(node, path, other):
    node.run(["qemu-img", "compare", "-U", "-f", FORMATS[path.rpartition(".")[2]],
              "-F", FORMATS[str(other).rpartition(".")[2]], guest_file(path), guest_file(str(other))])


def checkpoints(node, vm):
    return [each["name"] for each in csvadm(node, "vm", "checkpoint", "list", vm)["checkpoints"]]


def disks_of(node, vm):
    return [each["disk"] for each in csvadm(node, "vm", "show", vm)["disks"]]


def numbers(text):
    return [int(number) for number in re.findall(r"^R (\d+) 0\n", text, re.M)]


@pytest.fixture
def every_format(nodes, tmp_path):  # noqa: F811
    """The disks of the stopped VM web1. Two of them lie on a template."""
    n1, home = nodes[0], f"{VMS}/web1"
    n1.run(["sh", "-ec", f"""mkdir -p {home} {VMS}/base; cd {VMS}
        head -c 8M /dev/urandom >base/t.raw; truncate -s 32M base/t.raw; cp base/t.raw web1/a.raw
        qemu-img create -f qcow2 -F raw -b ../base/t.raw web1/b.qcow2
        {BIN}/csvadm vhd convert base/t.raw base/t.vhdx --type dynamic
        {BIN}/csvadm vhd create web1/c.vhdx --parent base/t.vhdx
        {BIN}/csvadm vhd convert base/t.raw web1/d.vhd --type dynamic"""])
    paths = [f"{home}/{name}" for name in ("a.raw", "b.qcow2", "c.vhdx", "d.vhd")]
    csvadm(n1, "vm", "create", "web1", *(f"--disk={path}" for path in paths), "--memory", "32M", "--accel", "tcg",
           "--uefi", "--tpm")
    n1.run(["tee", "-a", f"{home}/web1.ini"], input="# a comment\n[nic 0]\nconnected = no\nmac = 52:54:00:00:00:01\n")
    n1.path(f"{home}/web1.tpm/tpm2-00.permall").write_text("secret\n")
    return paths


def test_backups_of_every_format(nodes, every_format, tmp_path):  # noqa: F811
    n1, n2, n3 = nodes
    dest = tmp_path / "backup"
    first = run(n1, 0, "--json", "vm", "backup", "web1", dest, "--progress")
    assert "backing up disk0: 100%" in first.stderr and "verifying disk3: 100%" in first.stderr
    assert {(row["kind"], row["read_bytes"]) for row in json.loads(first.stdout)["disks"]} == {("full", 8 * MIB)}
    for path in every_format:
        write(n2, path, "write -P 1 100k 4k", "write -P 2 20M 4k", "write -z -u 2M 128k")
    second = csvadm(n3, "vm", "backup", "web1", dest)
    assert checkpoints(n1, "web1") == [second["checkpoint"]]
    for path, row in zip(every_format, second["disks"]):
        assert row["kind"] == "incremental" and row["read_bytes"] <= 2 * 4 * UNIT
        same(n1, path, row["file"])

    assert "--name" in refused(n1, BUSY, "vm", "restore", dest)
    csvadm(n1, "vm", "restore", dest / "0001", "--name", "early")
    for path in disks_of(n1, "early"):
        same(n1, path, f"{VMS}/base/t.raw")
    before = n1.path(f"{VMS}/web1/web1.ini").read_text()
    csvadm(n1, "vm", "delete", "web1", "--yes")
    assert not n1.path(f"{VMS}/web1").exists()
    csvadm(n2, "vm", "restore", dest)
    for path, row in zip(disks_of(n2, "web1"), second["disks"]):
        same(n2, path, row["file"])
    after = n1.path(f"{VMS}/web1/web1.ini").read_text()
    assert re.sub("path = .*", "", after) == re.sub("path = .*", "", before)
    assert n1.path(f"{VMS}/web1/web1.tpm/tpm2-00.permall").read_text() == "secret\n"
    assert {row["kind"] for row in csvadm(n1, "vm", "backup", "web1", dest)["disks"]} == {"full"}


def test_a_damaged_backup_restores_nothing(nodes, every_format, tmp_path):  # noqa: F811
    n1, dest = nodes[0], tmp_path / "backup"
    for _ in range(2):
        csvadm(n1, "vm", "backup", "web1", dest)
    csvadm(n1, "vm", "restore", dest, "--check")
    rot(dest / "0001/disk1.qcow2", 3 * MIB)
    for options in (["--check"], ["--name", "other"]):
        assert "disk1.qcow2" in refused(n1, DAMAGED, "vm", "restore", dest, *options)
    assert not n1.path(f"{VMS}/other").exists()
    done = run(n1, 0, "--json", "vm", "backup", "web1", dest)
    assert "found damage in 0002" in done.stderr
    assert {row["kind"] for row in json.loads(done.stdout)["disks"]} == {"full"}
    csvadm(n1, "vm", "restore", dest, "--check")
    (dest / "0003/disk2.qcow2").unlink()
    done = run(n1, 0, "--json", "vm", "backup", "web1", dest)
    assert "disk2 is a full one" in done.stderr
    assert [row["kind"] for row in json.loads(done.stdout)["disks"]][1:3] == ["incremental", "full"]
    assert "other files" in refused(n1, INVALID, "vm", "backup", "web1", tmp_path)
    assert "web2" in refused(n1, MISSING, "vm", "backup", "web2", dest)


def rot(path, offset):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), b"rot", offset)


def kinds(node, *words):
    return [row["kind"] for row in csvadm(node, "vm", "backup", "web1", *words)["disks"]]


def check_read_only(node, dest, number=""):
    """The error of a check that sees the damaged folder through a read-only mount."""
    done = node.run(["unshare", "-m", "sh", "-ec", f"mount -n --bind -o ro {dest} {dest};"
                     f"{BIN}/csvadm vm restore {dest}/{number} --check"], check=False)
    assert done.returncode == DAMAGED, done.stderr
    return done.stderr


@contextlib.contextmanager
def stopped_at(node, trace, call, path, *words):
    """csvadm stands still during the block, after its first such system call on the path. Then it must succeed."""
    with node.popen(["strace", "-f", "-o", trace, "-P", path, "-e", f"inject={call}:signal=STOP:when=1",
                     BIN / "csvadm", *words], stdout=subprocess.DEVNULL) as command:
        pid = wait_until("the stop", lambda: trace.exists() and re.search(
            r"(\d+) +--- stopped by SIGSTOP", trace.read_text()))[1]
        try:
            yield
        finally:
            node.run(["sh", "-c", f"kill -CONT {pid}"])
    assert not command.returncode


@pytest.fixture
def two_disks(nodes):  # noqa: F811
    home = f"{VMS}/web1"
    nodes[0].run(["sh", "-ec", f"mkdir -p {home}; cd {home}; yes | head -c 2M | tee a.raw >b.raw"])
    csvadm(nodes[0], "vm", "create", "web1", f"--disk={home}/a.raw", f"--disk={home}/b.raw", "--accel", "tcg")


def test_damage_found_in_a_read_only_folder(nodes, two_disks, tmp_path):  # noqa: F811
    n1, n2, n3 = nodes
    dest = tmp_path / "backup"
    csvadm(n1, "vm", "checkpoint", "create", "web1", "one")
    kinds(n1, dest, "--checkpoint", "one")
    rot(dest / "0001/disk0.qcow2", MIB)
    errors = check_read_only(n2, dest) + check_read_only(n1, dest)
    assert kinds(n3, dest) == ["full", "full"] and "cannot be recorded" not in errors
    rot(dest / "0002/disk0.qcow2", MIB)
    with stopped_at(n1, tmp_path / "trace", "rename,renameat", ".disk1.crc32.new", "vm", "backup", "web1", dest):
        check_read_only(n2, dest)
    csvadm(n1, "vm", "restore", dest / "0003", "--check")
    refused(n1, DAMAGED, "vm", "restore", dest / "0001", "--check")
    assert kinds(n3, dest) == ["incremental", "incremental"]
    csvadm(n1, "vm", "delete", "web1", "--yes")
    assert "with --full, because this cannot be recorded" in check_read_only(n2, dest, "0001")
    assert "is a copy, make the next backup with --full" in refused(n2, DAMAGED, "vm", "restore", dest / "0001",
                                                                    "--check")


@pytest.mark.parametrize("name", ["manifest.json", "definition.ini"])
def test_damage_found_in_a_small_file(nodes, two_disks, tmp_path, name):  # noqa: F811
    """The check ends there, so it does not see the damaged disk."""
    n1, dest = nodes[0], tmp_path / "backup"
    for _ in range(2):
        kinds(n1, dest)
    rot(dest / "0001" / name, 0)
    rot(dest / "0001/disk0.qcow2", MIB)
    error = refused(n1, DAMAGED, "vm", "restore", dest / "0001", "--check")
    assert (dest / "0001/damaged").exists() and name in error and "--full" in error
    assert kinds(n1, dest) == ["full", "full"]


def test_damage_found_by_the_backup(nodes, two_disks, tmp_path):  # noqa: F811
    n1, dest = nodes[0], tmp_path / "backup"
    kinds(n1, dest, "--verify")
    rot(dest / "0001/disk0.qcow2", MIB)
    assert kinds(n1, dest, "--verify") == ["full", "incremental"]
    rot(dest / "0001/disk1.qcow2", 0)
    interrupt(n1, "backing up disk1", signal.SIGKILL, "vm", "backup", "web1", dest, "--verify")
    assert kinds(n1, dest)[0] == "incremental"
    csvadm(n1, "vm", "restore", dest, "--check")


def interrupt(node, text, number, *words):
    """Sends the signal to csvadm and its helper as soon as the progress has this text."""
    with node.popen([BIN / "csvadm", *words, "--progress"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                    text=True, start_new_session=True) as command:
        assert any(text in line for line in command.stderr)
        os.killpg(command.pid, number)
        command.stderr.read()
    assert command.returncode


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["ctrl-c", "killed"])
def test_interrupted_commands_are_run_again(nodes, every_format, tmp_path, number):  # noqa: F811
    n1, dest = nodes[0], tmp_path / "backup"
    csvadm(n1, "vm", "backup", "web1", dest)
    write(n1, every_format[0], "write -P 1 0 1M")
    interrupt(n1, "verifying disk0", number, "vm", "backup", "web1", dest)
    again = csvadm(n1, "vm", "backup", "web1", dest)
    assert (again["disks"][0]["read_bytes"], checkpoints(n1, "web1")) == (MIB, [again["checkpoint"]])
    assert sorted(path.name for path in dest.glob("0*")) == ["0001", "0002"]
    interrupt(n1, "verifying disk0", number, "vm", "restore", dest, "--name", "other")
    assert [vm["name"] for vm in csvadm(n1, "vm", "list")["vms"]] == ["web1"]
    csvadm(n1, "vm", "restore", dest, "--name", "other")
    same(n1, disks_of(n1, "other")[0], every_format[0])


def test_a_clone_has_its_own_identity(nodes, every_format):  # noqa: F811
    n1, n2, _ = nodes
    for path in every_format:
        write(n1, path, "write -P 1 100k 4k")
    csvadm(n2, "vm", "clone", "web1", "web2")
    for path, other in zip(every_format, disks_of(n1, "web2")):
        same(n1, path, other)
    old, new = (n1.path(f"{VMS}/{name}/{name}.ini").read_text().splitlines() for name in ("web1", "web2"))
    assert not [line for line in new if line in old and re.match("(uuid|mac|serial|log|name|nvram|state) ", line)]
    assert "# a comment" in new and checkpoints(n1, "web1") == []
    usage = {row["name"]: row for row in csvadm(n1, "volume", "usage", "vol1")["vms"]}
    assert usage["web2"]["shared"] >= 16 * MIB > usage["web2"]["alone"]
    assert "exists" in refused(n1, BUSY, "vm", "clone", "web1", "web2")
    csvadm(n1, "vm", "delete", "web1", "--yes")
    csvadm(n1, "vm", "clone", "web2", "web3", "--new-tpm")
    assert not list(n1.path(f"{VMS}/web3/web3.tpm").iterdir())
    write(n1, disks_of(n1, "web3")[2], "read -P 1 100k 4k")


def test_backups_of_a_running_vm_across_a_migration_and_a_crash(cluster, place, tmp_path, hooks):  # noqa: F811
    web1, dest, copy = Web1(cluster, place, tmp_path), tmp_path / "backup", tmp_path / "copy.raw"
    vm = f"{place}/web1.ini"
    web1.start("os.qcow2")

    def back_up(kind):
        acknowledged = numbers(records(web1.node)[web1.logged[0]:])
        row, = csvadm(web1.node, "vm", "backup", vm, dest)["disks"]
        assert row["kind"] == kind
        name, = checkpoints(web1.node, vm)
        same(web1.node, f"{place}/os.{name}.qcow2", row["file"])
        subprocess.run(["qemu-img", "convert", "-O", "raw", row["file"], copy], check=True)
        assert acknowledged and bootsector.lost(copy, acknowledged, 1, bootsector.STRIDE) == []

    back_up("full")
    web1.moves()
    assert "on that node" in refused(web1.nodes[1], BUSY, "vm", "backup", vm, dest)
    back_up("incremental")
    web1.execute("stop")
    csvadm(web1.node, "vm", "stop", "web1", "--force")
    back_up("incremental")


@pytest.mark.parametrize("disk", ["disk0.raw", "os.qcow2"])
def test_a_running_vm_moves_to_another_volume(cluster, nodes, place, tmp_path, hooks, disks, disk):  # noqa: F811
    web1, home = Web1(cluster, place, tmp_path), f"{SECOND}/vms/web1"
    n1, n2 = web1.nodes
    begins = list(web1.logged)
    web1.shell(f"head -c 40M /dev/urandom >a.raw; fallocate -l 8M b.raw; truncate -s 64M d.raw;"
               f"{BIN}/csvadm vhd convert a.raw c.vhdx --type dynamic")
    web1.start(disk, "a.raw", "b.raw", "c.vhdx", "d.raw", more="[cdrom 0]\npath = tools.iso\n")
    try:
        csvadm(n1, "vm", "checkpoint", "create", "web1", "one", "--thin")
        assert "checkpoint one" in refused(n1, BUSY, "vm", "move", "web1", "--volume", "vol2")
        csvadm(n1, "vm", "checkpoint", "delete", "web1", "one")
        assert "on that node" in refused(n2, BUSY, "vm", "move", f"{place}/web1.ini", "--volume", "vol2")
        interrupt(n1, "copying", signal.SIGKILL if "raw" in disk else signal.SIGINT,
                  "vm", "move", "web1", "--volume", "vol2")
        goes_on(n1)
        assert csvadm(n1, "vm", "move", "web1", "--volume", "vol2")["definition"] == f"{home}/web1.ini"
        goes_on(n1)
        wait_until("the old files to be closed", lambda: {each["volume"] for each in csvadm(
            n1, "handle", "list", "--vm", "web1")["handles"]} == {"vol2"})
        assert not list(n1.path(place).glob("web1.ini*")) and not list(n1.path(home).glob(".*"))
        web1.moves()
        left = len(records(n1))
        csvadm(n2, "vm", "move", "web1", "--volume", "vol1")
        web1.moves()
        web1.execute("stop")
    finally:
        for node in (n1, n2):
            csvadm(node, "vm", "stop", "--all", "--force")
    assert not n1.path(home).exists()
    moved = disks_of(n1, "web1")
    for path in moved[1], moved[3]:
        same(n1, path, f"{place}/a.raw")
    assert n1.path(moved[2]).stat().st_blocks * 512 >= 8 * MIB > n1.path(moved[4]).stat().st_blocks * 512
    acknowledged = numbers(records(n1)[begins[0]:left] + records(n2)[begins[1]:] + records(n1)[left:])
    n1.run(["qemu-img", "convert", "-O", "raw", moved[0], f"{place}/last.raw"])
    assert acknowledged == list(range(len(acknowledged)))
    assert lost_records(n2, [(f"{place}/last.raw", "raw")], acknowledged, tmp_path) == []


@contextlib.contextmanager
def slow_mirrors(path):
    """Stands between the monitor and its clients, and makes each mirror job slow and coarse.

    On a busy machine the guest is slow too, so the jobs report a larger rest until a limit is set. That is the event.
    """
    limited = threading.Event()

    def relay(client):
        with client, socket.socket(socket.AF_UNIX) as qemu, contextlib.suppress(ConnectionError):
            qemu.connect(str(real))
            while data := (ready := select.select([client, qemu], [], [])[0][0]).recv(1 << 16):
                if not limited.is_set():
                    data = re.sub(rb'(?<="total-progress": )\d+', lambda total: b"%d" % (int(total[0]) + 9 * MIB), data)
                (qemu if ready is client else client).sendall(data.replace(
                    b'"sync"', b'"speed": 32000000, "granularity": 1048576, "buf-size": 1048576, "sync"'))
                if b'"iops_size"' in data and b"disk1" in data and ready is client:
                    limited.set()

    def serve():
        with contextlib.suppress(OSError):
            while True:
                relay(listener.accept()[0])

    real = path.rename(path.with_suffix(".real"))
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        threading.Thread(target=serve, daemon=True).start()
        try:
            yield limited
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            real.rename(path)


def test_a_move_ends_under_a_guest_that_outwrites_it(cluster, nodes, place, tmp_path, hooks, disks):  # noqa: F811
    web1, image, stride = Web1(cluster, place, tmp_path), tmp_path / "wide.raw", 4 * bootsector.STRIDE
    node, bootsector.rests = web1.node, False
    image.write_bytes(bootsector.code(stride=stride).ljust(65 * MIB, b"x"))
    web1.shell(f"cp {image} a.raw")
    web1.start("a.raw", "b.raw")
    try:
        web1.execute("human-monitor-command", command_line="block_set_io_throttle virtio-disk1/virtio-backend"
                                                           " 0 0 0 5000 0 0")
        words, monitor = ["vm", "move", "web1", "--volume", "vol2"], node.path("/run/csvfs/vm/web1.qmp")
        with slow_mirrors(monitor) as limited, node.popen([BIN / "csvadm", *words], start_new_session=True) as command:
            try:
                wait_until("the limit", limited.is_set)
            finally:
                os.killpg(command.pid, signal.SIGKILL)
        wait_until("QEMU to have it", lambda: web1.execute("query-block")[0]["inserted"]["iops_wr"])
        with slow_mirrors(monitor):
            assert "were slowed" in run(node, 0, *words).stderr
        goes_on(node)
        limits = [(each["inserted"]["iops"], each["inserted"]["iops_wr"]) for each in web1.execute("query-block")]
        assert limits == [(0, 0), (5000, 0)]
        web1.execute("stop")
    finally:
        csvadm(node, "vm", "stop", "--all", "--force")
    assert not bootsector.lost(node.path(disks_of(node, "web1")[0]), numbers(records(node)[web1.logged[0]:]), 1, stride)


def test_a_vm_moves_to_a_volume_of_no_cluster(nodes, two_disks, cluster, tmp_path):  # noqa: F811
    """Its name is found if its LUN is a URL, and if that was given as a relative path."""
    n1, lun = nodes[0], Lun(cluster)
    lun.format()
    lun.mount("n1")
    try:
        assert csvadm(n1, "vm", "move", "web1", "--volume", "solo")["definition"] == f"{POINT}/vms/web1/web1.ini"
    finally:
        lun.umount("n1")
    n1.run(["sh", "-ec", f"cd {tmp_path}; truncate -s 1G lun; {BIN}/csvadm format ./lun --name near --slots 1;"
                         f"{BIN}/csvadm mount ./lun {POINT} {' '.join(lun.options(n1))}"])
    try:
        assert csvadm(n1, "volume", "info", "near")["name"] == "near"
    finally:
        lun.umount("n1")


def test_uefi_moves_with_a_running_vm(nodes, disks, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n1, tmp_path, "web1", "--uefi", "--volume", "vol1", "--memory", "128M")
    csvadm(n1, "vm", "start", "web1")
    try:
        csvadm(n1, "vm", "move", "web1", "--volume", "vol2")
        assert not n1.path(f"{VMS}/web1").exists()
        csvadm(n1, "migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}")
    finally:
        for node in (n1, n2):
            csvadm(node, "vm", "stop", "--all", "--force")
    csvadm(n1, "vm", "start", "web1")
    csvadm(n1, "vm", "stop", "web1", "--force")


def test_a_stopped_vm_moves_with_its_tpm(nodes, every_format, disks, tmp_path):  # noqa: F811
    n1 = nodes[0]
    n1.run(["qemu-img", "snapshot", "-c", "inside", every_format[1]])
    assert "internal snapshots" in refused(n1, BUSY, "vm", "move", "web1", "--volume", "vol2")
    n1.run(["qemu-img", "snapshot", "-d", "inside", every_format[1]])
    csvadm(n1, "vm", "move", "web1", "--volume", "vol2")
    assert not n1.path(f"{VMS}/web1").exists()
    for path in disks_of(n1, "web1"):
        same(n1, path, f"{VMS}/base/t.raw")
    assert n1.path(f"{SECOND}/vms/web1/web1.tpm/tpm2-00.permall").read_text() == "secret\n"


def test_two_volumes_get_no_vms_of_one_name(nodes, two_disks, disks, tmp_path):  # noqa: F811
    """The first command has found the name free, and has yet to name its definition."""
    n1, n2, _ = nodes
    dest, small = tmp_path / "backup", ["--size", "1M", "--accel", "tcg"]
    kinds(n1, dest)

    def is_taken(name):
        for words in ["create", name, *small], ["restore", dest, "--name", name]:
            refused(n2, BUSY, "vm", *words, "--volume", "vol2")
        assert not n2.path(f"{SECOND}/vms/{name}").exists()

    with stopped_at(n1, tmp_path / "1", "renameat", "..definition.new", "vm", "clone", "web1", "web2"):
        is_taken("web2")
    with stopped_at(n1, tmp_path / "2", "mknodat", f"{VMS}/web3/web3-disk0.raw",
                    "vm", "create", "web3", *small, "--volume", "vol1"):
        is_taken("web3")
    assert not list(n1.path(VMS).glob("*/.*"))


def test_a_libvirt_domain(hosts, define, place, tmp_path):  # noqa: F811
    host, disk, dest = hosts[0], f"{place}/a.qcow2", tmp_path / "backup"
    node = host.node
    node.run(["sh", "-ec", f"qemu-img create -f qcow2 {disk} 8M; mkdir -p {place}/tpm {STATES};"
                           f"mount -n --bind {place}/tpm {STATES}"])
    try:
        host.virsh("define", define(disk="a.qcow2", driver="qcow2", devices=TPM))
        write(node, disk, "write -P 1 1M 4k")
        host.virsh("start", "web1")
        assert len(csvadm(node, "vm", "checkpoint", "create", "web1", "one")["files"]) == 2
        csvadm(node, "vm", "backup", "web1", dest)
        # A disk that libvirt does not know, and whose name csvfs cannot tell, must not pass for the TPM's lock.
        node.run(["sh", "-ec", f"truncate -s 1M {STATES}/hidden.raw; chmod 666 {STATES}/hidden.raw"])
        host.virsh("qemu-monitor-command", "web1", json.dumps({"execute": "blockdev-add", "arguments": {
            "driver": "file", "node-name": "hidden", "filename": f"{STATES}/hidden.raw"}}))
        assert "cannot find the name" in refused(node, MISSING, "vm", "checkpoint", "create", "web1", "two")
        host.virsh("destroy", "web1")
        write(node, disk, "write -P 2 1M 4k")
        assert csvadm(node, "vm", "backup", "web1", dest)["disks"][0]["kind"] == "incremental"
        csvadm(node, "vm", "checkpoint", "revert", "web1", "one")
        write(node, disk, "read -P 1 1M 4k")
        host.virsh("start", "web1")
        host.virsh("define", csvadm(node, "vm", "restore", dest, "--name", "web2")["definition"])
        write(node, f"{VMS}/web2/web2-disk0.qcow2", "read -P 2 1M 4k")
        host.virsh("destroy", "web1")
        host.virsh("start", "web2")
        host.virsh("destroy", "web2")
        rot(dest / "0002/domain.xml", 0)
        check_read_only(hosts[1].node, dest)
        assert kinds(node, dest) == ["full"]
    finally:
        node.run(["sh", "-c", f"umount -nl {STATES}; rm -rf {VMS}"])


def test_a_restored_domain_is_the_one_that_ran(hosts, define, place, tmp_path):  # noqa: F811
    """The header of a.qcow2 names another backing file than the XML."""
    host, dest = hosts[0], tmp_path / "backup"
    node = host.node
    node.run(["sh", "-ec", f"cd {place}; for name in base decoy ro next now once kernel; do yes $name | head -c 1M"
                           " >$name.raw; done; qemu-img create -f qcow2 -F raw -b decoy.raw a.qcow2; chmod 666 *.*"])
    devices = (f"<disk type='file'><source file='{place}/ro.raw'/><target dev='vdb'/><readonly/></disk>"
               f"<disk type='file'><source file='{place}/once.raw'/><target dev='vdt'/><transient/></disk>"
               "<graphics type='vnc' passwd='sesame'><listen type='none'/></graphics>")
    xml = ElementTree.parse(path := node.path(str(define(disk="a.qcow2", driver="qcow2", devices=devices))))
    xml.find("devices/disk").append(ElementTree.fromstring(
        f"<backingStore type='file'><format type='raw'/><source file='{place}/base.raw'/>"
        "<backingStore/></backingStore>"))
    xml.write(path)
    try:
        host.virsh("define", path)
        host.virsh("start", "web1")
        for name, device, when in ("next", "vdc", "--config"), ("now", "vdd", "--live"):
            host.virsh("attach-disk", "web1", f"{place}/{name}.raw", device, when, "--cache", "none")
        for kind in "full", "incremental":
            done = run(node, 0, "--json", "vm", "backup", "web1", dest)
            assert [row["kind"] for row in json.loads(done.stdout)["disks"]] == [kind] * 4 and "vdc" in done.stderr
        host.virsh("destroy", "web1")
        copy = csvadm(node, "vm", "restore", dest, "--name", "web2")["definition"]
        text = node.path(copy).read_text()
        assert "sesame" in text and place not in text
        for disk, name in zip(ElementTree.fromstring(text).iterfind("devices/disk/source"),
                              ("base", "ro", "once", "now"), strict=True):
            same(node, disk.get("file"), f"{place}/{name}.raw")
        host.virsh("define", copy)
        host.virsh("start", "web2")
        host.virsh("destroy", "web2")

        xml.find("devices").append(ElementTree.fromstring(
            "<disk type='network'><source protocol='nbd' name='x'><host transport='unix' socket='/run/none'/></source>"
            "<target dev='vde'/></disk>"))
        ElementTree.SubElement(xml.find("os"), "kernel").text = f"{place}/kernel.raw"
        xml.find("devices").append(ElementTree.fromstring(
            f"<disk type='file'><source file='{place}/gone.raw'/><target dev='vdf'/><readonly/></disk>"))
        xml.write(path)
        host.virsh("undefine", "web1")
        host.virsh("define", path)
        assert "vde is of the type network" in refused(node, INVALID, "vm", "backup", "web1", dest)
        assert "vdf, which is missing" in run(node, 0, "vm", "backup", "web1", dest, "--partial").stderr
        text = node.path(csvadm(node, "vm", "restore", dest, "--name", "web3")["definition"]).read_text()
        assert "nbd" not in text and re.findall(rf"{place}/([\w.]*)", text) == ["gone.raw"]  # which nobody writes
        node.run(["cmp", f"{place}/kernel.raw", ElementTree.fromstring(text).findtext("os/kernel")])
    finally:
        node.run(["rm", "-rf", VMS])


SLICE = "<slices><slice type='storage' offset='65536' size='524288'/></slices>"
LUKS = ("<encryption format='luks'><secret type='passphrase' uuid='11111111-1111-1111-1111-111111111111'/>"
        "</encryption>")


def second_disk(path, inside="", below=""):
    """The XML of vdb. inside: elements of its source."""
    return (f"<disk type='file'><driver name='qemu' type='{path.rpartition('.')[2]}' cache='none'/>"
            f"<source file='{path}'>{inside}</source>{below}<target dev='vdb'/></disk>")


@pytest.mark.parametrize("inside, tag", [(SLICE, "slices"), (LUKS, "encryption")], ids=["slice", "luks"])
def test_a_guest_sees_the_same_of_a_restored_disk(hosts, define, place, tmp_path, inside, tag):  # noqa: F811
    host, dest, raw, overlay = hosts[0], tmp_path / "backup", f"{place}/b.raw", f"{place}/b.qcow2"
    node = host.node
    node.run(["sh", "-ec", f"yes | head -c 1M >{raw}; qemu-img create -f qcow2 -F raw -b {raw} {overlay}"])
    try:
        host.virsh("define", define(devices=second_disk(raw, inside)))
        gaps = csvadm(node, "vm", "backup", "web1", dest)["left_out"]
        copy = node.path(csvadm(node, "vm", "restore", dest, "--name", "web2")["definition"])
        source, = ElementTree.parse(copy).findall("devices/disk/target[@dev='vdb']/../source")
        same(node, source.get("file"), raw)
        assert ([part.attrib for part in source.iterfind(f"{tag}//*")]
                == [part.attrib for part in ElementTree.fromstring(inside).iterfind(".//*")])
        assert gaps == ["the libvirt secret of the disk vdb"] * (inside == LUKS)
        below = f"<backingStore type='file'><format type='raw'/><source file='{raw}'>{inside}</source></backingStore>"
        for disk in second_disk(overlay, below=below), second_disk(overlay, inside):
            host.virsh("undefine", "web1")
            host.virsh("define", define(devices=disk))
            assert "the disk vdb is qcow2" in refused(node, INVALID, "vm", "backup", "web1", dest)
            assert "the disk vdb" in csvadm(node, "vm", "backup", "web1", dest, "--partial")["left_out"][0]
        host.virsh("detach-disk", "web1", f"{place}/a.vhd@raw", "--config")
        assert "the disk vdb is qcow2" in refused(node, INVALID, "vm", "backup", "web1", dest)
    finally:
        node.run(["rm", "-rf", VMS])


def test_a_backing_file_on_the_network_is_read_each_time(hosts, define, place, tmp_path):  # noqa: F811
    host, dest, disk, base = hosts[0], tmp_path / "backup", f"{place}/b.qcow2", f"{place}/base.raw"
    node, url = host.node, f"nbd+unix:///?socket={tmp_path}/nbd"
    node.run(["sh", "-ec", f"truncate -s 1M {base}; qemu-nbd -f raw -t -e 9 -k {tmp_path}/nbd --fork"
                           f" --pid-file {tmp_path}/pid {base} >/dev/null 2>&1"])
    try:
        node.run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", url, disk])
        host.virsh("define", define(devices=second_disk(disk)))
        for number in 1, 2:
            node.run(["qemu-io", "-f", "raw", "-c", f"write -P {number} 0 128k", url])
            warnings = run(node, 0, "vm", "backup", "web1", dest).stderr
            same(node, disk, dest / f"000{number}/disk1.qcow2")
        assert "on the network" in warnings
    finally:
        node.run(["sh", "-c", f"kill $(cat {tmp_path}/pid); rm -rf {VMS}"])


def test_an_external_data_file_is_read_only_while_nobody_writes_it(hosts, define, place, tmp_path):  # noqa: F811
    """No checkpoint covers that file."""
    host, dest, disk = hosts[0], tmp_path / "backup", f"{place}/b.qcow2"
    node = host.node
    node.run(["sh", "-ec", f"qemu-img create -f qcow2 -o data_file={place}/b.data {disk} 1M; chmod 666 {place}/b.*"])
    host.virsh("define", define(devices=second_disk(disk)))
    csvadm(node, "vm", "checkpoint", "create", "web1", "old", "--disk", disk)
    for verb, name in ("create", "new"), ("revert", "old"):
        assert "external data file" in refused(node, INVALID, "vm", "checkpoint", verb, "web1", name)
    for number in 1, 2:
        write(node, disk, f"write -P {number} 0 4k")
        csvadm(node, "vm", "backup", "web1", dest)
        same(node, disk, dest / f"000{number}/disk1.qcow2")
    assert checkpoints(node, "web1") == ["old"]
    assert "external data file" in refused(node, INVALID, "vm", "backup", "web1", dest, "--checkpoint", "old")
    host.virsh("start", "web1")
    for options in [], ["--partial"]:
        assert "external data file" in refused(node, INVALID, "vm", "backup", "web1", dest, *options)
