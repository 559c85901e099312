# SPDX-License-Identifier: GPL-2.0-or-later
"""What vm-launch takes from a definition, what it refuses, and with which words. No QEMU is started."""
import hashlib
import json
import os
import struct
import subprocess

import pytest

from vm import launcher, paths
from launch import cli, files, process, qemu
from launch.definition import Nic, load
from launch.errors import LaunchError
from launch.identity import Identity
from launch.node import Node

GOOD = """[vm]
name = web1
memory = 64
[disk 0]
path = web1.vhd
size = 1M
[nic 0]
bridge = vmbr0
mac = 52:54:00:00:00:01
[serial]
log = web1.log
"""


@pytest.fixture
def volume(tmp_path):
    """A folder with a definition's files; its parent holds what lies outside."""
    folder = tmp_path / "volume"
    folder.mkdir()
    (folder / "web1.vhd").write_bytes(bytes((1 << 20) + 512))
    (tmp_path / "secret").write_text("secret")
    return folder


@pytest.fixture
def node(tmp_path):
    """A node whose folders are all below tmp_path."""
    return Node(tmp_path / "run", tmp_path / "boot", tmp_path / "log", "qemu-system-x86_64", "",
                parser=str(paths.ROOT / "build" / "bin" / "csv-vm-parse"))


def parse(volume, node, text):
    """The definition, as if it lay on the volume."""
    (volume / "web1.ini").write_text(text)
    return load(volume / "web1.ini", node)


def command_of(definition, incoming=False):
    """QEMU's arguments, with made-up descriptors."""
    channels = qemu.Channels(qmp=103, serial=104, watch=105, log=106, taps=[107], luns={0: 108})
    return qemu.Command(definition, channels, incoming).words


def layers(chain):
    return [(layer.file.path, layer.format, layer.size) for layer in chain]


def test_good(volume, node):
    definition = parse(volume, node, GOOD)
    assert (definition.name, definition.memory, definition.cpus, definition.accel) == ("web1", 64, 1, "tcg")
    assert layers(disk.top for disk in definition.disks) == [(volume / "web1.vhd", "raw", 1 << 20)]
    assert definition.nics == [Nic("nic 0", "vmbr0", "52:54:00:00:00:01", "virtio")]
    assert definition.serial_log == "web1.log"


@pytest.mark.parametrize("bus, aio", [("virtio", "native"), ("sata", "threads")])
def test_only_a_disk_with_an_io_thread_uses_native_aio(volume, node, bus, aio):
    words = command_of(parse(volume, node, GOOD.replace("size = 1M", f"size = 1M\nbus = {bus}")))
    assert json.loads(words[words.index("-blockdev") + 1])["file"]["aio"] == aio
    assert ("iothread,id=io" in words) == any('"iothread": "io"' in word for word in words) == (bus == "virtio")


@pytest.mark.parametrize("used, aio", [(0, "native"), (64000, "threads")])
def test_a_node_without_aio_events_still_starts_vms(tmp_path, used, aio):
    (tmp_path / "aio-max-nr").write_text("65536\n")
    (tmp_path / "aio-nr").write_text(f"{used}\n")
    assert qemu.aio_mode(tmp_path) == aio


def test_memory_units(volume, node):
    assert parse(volume, node, GOOD.replace("memory = 64", "memory = 2G")).memory == 2048


BAD = [  # (what is replaced, by what, a part of the message)
    ("name = web1", "name = ../web1", "[vm] name"),
    ("name = web1", "name = web1,debug-threads=on", "[vm] name"),
    ("name = web1", "", "name is missing"),
    ("memory = 64", "memory = -1", "memory"),
    ("memory = 64", "memory = 9999999999", "memory"),
    ("memory = 64", "memory = 64,maxmem=1T", "memory"),
    ("memory = 64", "memory = 64\ncpus = 0", "cpus"),
    ("memory = 64", "memory = 64\naccel = kvm,nested=on", "accel"),
    ("memory = 64", "memory = 64\nmachine = q35,dumpdtb=/etc/x", "machine"),
    ("memory = 64", "memory = 64\ncpu = -daemonize", "cpu"),
    ("memory = 64", "memory = 64\nappend = quiet", "need kernel"),
    ("memory = 64", "memory = 64\ndaemonize = yes", "unknown key"),
    ("memory = 64", "memory = 64\nkernel = ../secret", "outside the volume"),
    ("[disk 0]", "[disk x]", "unknown section"),
    ("[disk 0]", "[usb 0]", "unknown section"),
    ("[vm]", "[vm2]", "unknown section"),
    ("[vm]", "name = x\n[vm]", "no section headers"),
    ("[serial]", "[vm]", "already exists"),
    ("path = web1.vhd", "path = ../secret", "outside the volume"),
    ("path = web1.vhd", "path = /etc/passwd", "outside the volume"),
    ("path = web1.vhd", "path = /dev/null", "outside the volume"),
    ("path = web1.vhd", "path = nothing.vhd", "No such file"),
    ("path = web1.vhd", "path = .", "not a regular file"),
    ("path = web1.vhd", "path = web1.vhd\nformat = vpc", "raw, qcow2 or lun"),
    ("path = web1.vhd", "path = web1.vhd\ncache = writeback", "only none"),
    ("path = web1.vhd", "path = web1.vhd\nformat = lun", "knows its own"),
    ("path = web1.vhd\nsize = 1M", "path = web1.vhd\nformat = lun", "no registered LUN"),
    ("size = 1M", "", "size is missing"),
    ("size = 1M", "format = vhd", "neither a VHD footer nor a VHDX signature"),
    ("size = 1M", "size = 2M", "more than the file"),
    ("size = 1M", "size = 1000", "no multiple"),
    ("size = 1M", "size = 1M,offset=512", "size"),
    ("[serial]", "[cdrom 0]\npath = ../secret\n[serial]", "outside the volume"),
    ("[serial]", "".join(f"[cdrom {n}]\npath = web1.vhd\n" for n in range(3)) + "[serial]", "more than 2"),
    ("[serial]", "[uefi]\ncode = web1.vhd\n[serial]", "nvram is missing"),
    ("[serial]", "[uefi]\ncode = ../secret\nnvram = web1.vhd\n[serial]", "outside the volume"),
    ("[serial]", "[uefi]\ncode = web1.vhd\nnvram = ../secret\n[serial]", "outside the volume"),
    ("[serial]", "[tpm]\nstate = ..\n[serial]", "outside the volume"),
    ("[serial]", "[tpm]\nstate = web1.vhd\n[serial]", "not a folder"),
    ("bridge = vmbr0", "bridge = vmbr0;reboot", "bridge"),
    ("bridge = vmbr0", "bridge = averylongbridgename", "bridge"),
    ("mac = 52", "mac = 53", "mac"),
    ("mac = 52:54:00:00:00:01", "mac = 52:54:00:00:00:01,romfile=x", "mac"),
    ("log = web1.log", "log = ../web1.log", "log"),
    ("log = web1.log", "log = /etc/cron.d/x", "log"),
    ("log = web1.log", "log = a\n b", "one line"),
]


@pytest.mark.parametrize("old,new,message", BAD)
def test_bad(volume, node, old, new, message):
    assert old in GOOD
    with pytest.raises(LaunchError) as caught:
        parse(volume, node, GOOD.replace(old, new, 1))
    assert message in str(caught.value)
    assert "\n" not in str(caught.value)


def make_container(path, *options):
    raw = path.with_name("source.raw")
    raw.write_bytes(bytes(1 << 20))
    subprocess.run([paths.ROOT / "build/bin/csvadm", "vhd", "convert", raw, path, *options], check=True, timeout=60)


@pytest.mark.parametrize("name, kind, message", [
    ("d.vhd", "dynamic", "VHD"), ("d.avhd", "differencing", "VHD"), ("d.VHDX", "fixed", "VHDX"),
    ("d.vhdx", "dynamic", "VHDX")])
def test_a_container_never_runs_as_raw(volume, node, name, kind, message):
    make_container(volume / "base.vhd")
    make_container(volume / name, "--type", kind, *(["--parent", volume / "base.vhd"] if kind == "differencing" else []))
    (volume / "top.qcow2").write_bytes(qcow2_header(name.encode(), b"raw"))
    for disk in (name, f"{name}\nsize = 512", f"{name}\nformat = vhdx"):
        with pytest.raises(LaunchError, match=f"is a {kind} {message}, and only a csvfs volume can present it"):
            parse(volume, node, GOOD.replace("web1.vhd\nsize = 1M", disk))
    with pytest.raises(LaunchError, match=f"is a {kind} {message}; add @raw"):
        parse(volume, node, GOOD.replace("web1.vhd\nsize = 1M", "top.qcow2\nformat = qcow2"))


def test_a_fixed_vhd_needs_neither_a_size_nor_a_view(volume, node):
    make_container(volume / "d.vhd")
    (volume / "d.vhd@raw").hardlink_to(volume / "d.vhd")
    definition = parse(volume, node, GOOD.replace("web1.vhd\nsize = 1M", "d.vhd"))
    assert layers([definition.disks[0].top]) == [(volume / "d.vhd", "raw", 1 << 20)]


@pytest.mark.parametrize("name, size", [("d.vhdx", None), ("d.vhd", (1 << 20) + 512)])
def test_a_guest_that_saw_the_footer_still_sees_it(volume, node, name, size):
    make_container(volume / "made.vhd")
    (volume / "made.vhd").rename(volume / name)
    top = parse(volume, node, GOOD.replace("web1.vhd\nsize = 1M", f"{name}\nsize = {size}" if size else name)).disks[0].top
    assert (top.size, top.misnamed) == (size, True)


@pytest.mark.parametrize("name", ["d.vhd", "d.vhdx", "d.raw", "d.img"])
@pytest.mark.parametrize("signature", [b"vhdxfile", b"conectix"])
def test_a_signature_from_the_guest_stops_no_vm(volume, node, name, signature):
    """The first release made a fixed VHD under any name."""
    make_container(volume / "made.vhd")
    with open((volume / "made.vhd").rename(volume / name), "r+b") as disk:
        disk.write(signature)
    assert parse(volume, node, GOOD.replace("web1.vhd", name)).disks[0].top.size == 1 << 20


def test_symlink_in_the_state_of_a_tpm(volume, node):
    (volume / "tpm").mkdir()
    (volume / "tpm" / "tpm2-00.permall").symlink_to(volume.parent / "secret")
    with pytest.raises(LaunchError, match="not a regular file"):
        Identity.of(parse(volume, node, GOOD + "[tpm]\nstate = tpm\n").tpm_user)


def test_symlink_out_of_the_volume(volume, node):
    (volume / "link.vhd").symlink_to(volume.parent / "secret")
    with pytest.raises(LaunchError, match="outside the volume"):
        parse(volume, node, GOOD.replace("path = web1.vhd", "path = link.vhd"))


def test_kernel_of_the_node(volume, node):
    node.boot_dir.mkdir()
    (node.boot_dir / "vmlinux").write_bytes(b"kernel")
    definition = parse(volume, node, GOOD.replace("memory = 64", "memory = 64\nkernel = vmlinux\nappend = a,b"))
    assert definition.kernel.path == node.boot_dir / "vmlinux"
    command = command_of(definition)
    assert command[command.index("-append") + 1] == "a,b"


def qcow2_header(backing=b"", kind=b"", features=0):
    """A qcow2 version 3 header: at 104 the extension that tells the backing file's format, at 512 its name."""
    head = struct.pack(">4sIQI", b"QFI\xfb", 3, 512 if backing else 0, len(backing)).ljust(72, b"\0")
    head = (head + struct.pack(">Q", features)).ljust(100, b"\0") + struct.pack(">I", 104)
    if kind:
        head += struct.pack(">II", 0xE2792ACA, len(kind)) + kind.ljust(8, b"\0")
    return head.ljust(512, b"\0") + backing


@pytest.mark.parametrize("header,message", [
    (qcow2_header(), None),
    (qcow2_header(b"web1.vhd", b"raw"), None),
    (qcow2_header(b"web1.vhd"), "does not say"),
    (qcow2_header(b"web1.vhd", b"vmdk"), "does not say"),
    (qcow2_header(b"../secret", b"raw"), "outside the volume"),
    (qcow2_header(b"/dev/null", b"raw"), "outside the volume"),
    (qcow2_header(b"json:{}", b"raw"), "No such file"),
    (qcow2_header(b'json:{"driver": "raw", "file": {"driver": "file", "filename": "web1.vhd"}}', b"raw"), None),
    (qcow2_header(b'json:{"driver": "raw", "file": {"driver": "file", "filename": "../secret"}}', b"raw"), "outside"),
    (qcow2_header(b'json:{"driver": "raw", "file": {"driver": "nbd", "path": "web1.vhd"}}', b"raw"), "No such file"),
    (qcow2_header(b"/proc/self/fd/5", b"raw"), "by a descriptor"),
    (qcow2_header(b"web1.vhd", b"qcow2"), "not a qcow2"),
    (qcow2_header(b"d.qcow2", b"qcow2"), "in a circle"),
    (qcow2_header(b"a\0b", b"raw"), "damaged"),
    (qcow2_header(features=4), "external data"),
    (b"", "not a qcow2"),
])
def test_qcow2(volume, node, header, message):
    (volume / "d.qcow2").write_bytes(header)
    text = GOOD.replace("path = web1.vhd\nsize = 1M", "path = d.qcow2\nformat = qcow2")
    if message is None:
        assert parse(volume, node, text).disks[0].top.format == "qcow2"
        return
    with pytest.raises(LaunchError, match=message):
        parse(volume, node, text)


def test_backing_chain(volume, node):
    """All files are named for QEMU, the lower ones read-only, each as the backing node of the next."""
    (volume / "middle.qcow2").write_bytes(qcow2_header(b"web1.vhd", b"raw"))
    (volume / "top.qcow2").write_bytes(qcow2_header(b"middle.qcow2", b"qcow2"))
    text = GOOD.replace("path = web1.vhd\nsize = 1M", "path = top.qcow2\nformat = qcow2")
    definition = parse(volume, node, text)
    assert layers(definition.disks[0].backing) == [(volume / "middle.qcow2", "qcow2", None),
                                                   (volume / "web1.vhd", "raw", None)]
    words = command_of(definition)
    nodes = [json.loads(words[at + 1]) for at, word in enumerate(words) if word == "-blockdev"]
    assert [(n["node-name"], n.get("backing"), n.get("read-only", False)) for n in nodes if "file" in n] == [
        ("disk0-1", None, True), ("disk0-0", "disk0-1", True), ("disk0", "disk0-0", False)]


def test_lun(volume, node):
    """QEMU opens the claim for writing, then the device that csvfs names."""
    (volume / "data.lun").touch()
    os.setxattr(volume / "data.lun", "trusted.csvfs.device", b"/dev/dm-3")  # csvfs computes it
    definition = parse(volume, node, GOOD.replace("path = web1.vhd\nsize = 1M", "path = data.lun\nformat = lun"))
    assert definition.disks[0].device == "/dev/dm-3"
    command = command_of(definition)
    nodes = [json.loads(value) for word, value in zip(command, command[1:]) if word == "-blockdev"]
    assert [(one["driver"], one.get("filename")) for one in (nodes[0], nodes[1]["file"], nodes[1])] == [
        ("file", definition.disks[0].top.file.entry.handle), ("host_device", "/dev/fdset/108"), ("raw", None)]
    assert os.readlink(nodes[0]["filename"]) == str(volume / "data.lun")
    assert (nodes[0]["read-only"], nodes[0]["auto-read-only"]) == (False, False)


def test_no_name_becomes_an_option(volume, node):
    (volume / "a,b=c.raw").write_bytes(bytes(4096))
    text = GOOD.replace("memory = 64", "memory = 64\nkernel = a,b=c.raw\ninitrd = a,b=c.raw")
    definition = parse(volume, node, text.replace("path = web1.vhd\nsize = 1M", "path = a,b=c.raw"))
    command = command_of(definition, incoming=True)
    blockdev = json.loads(command[command.index("-blockdev") + 1])
    assert blockdev["file"]["filename"] == str(volume / "a,b=c.raw")
    assert sum("a,b" in word for word in command) == 1
    assert command[-2:] == ["-incoming", "defer"]


def test_wrapper(tmp_path):
    assert Node.from_environment({}, tmp_path).as_vm("web1") == [str(tmp_path / "csv-vm-exec"), "web1"]
    assert Node.from_environment({"CSV_VM_EXEC": "/opt/enrol"}, tmp_path).as_vm("web1") == ["/opt/enrol", "web1"]
    assert Node.from_environment({"CSV_VM_EXEC": ""}, tmp_path).as_vm("web1") == []


@pytest.mark.parametrize("uri", ["exec:reboot", "fd:3", "unix:/tmp/x", "tcp:1.2.3.4", "tcp:h:99999", "tcp:a,b:1",
                                 "tcp:-x:1", "rdma:h:1"])
def test_bad_uri(uri):
    with pytest.raises(LaunchError):
        cli.check_uri(uri)


@pytest.mark.parametrize("uri,meant", [("", ""), ("-", ""), ("defer", "defer"), ("tcp:10.0.0.2:0", "tcp:10.0.0.2:0"),
                                       ("tcp:[fe80::1]:4444", "tcp:[fe80::1]:4444"), ("tcp:n2:4444", "tcp:n2:4444")])
def test_good_uri(uri, meant):
    assert cli.check_uri(uri) == meant


def test_hash(volume, node):
    path = volume / "web1.ini"
    path.write_text(GOOD)
    good = hashlib.sha256(GOOD.encode()).hexdigest()
    assert load(path, node, good).name == "web1"
    with pytest.raises(LaunchError, match="differs"):
        load(path, node, "0" * 64)


def test_volume_root(tmp_path):
    table = tmp_path / "mountinfo"
    table.write_text("22 1 0:1 / / rw - ext4 /dev/vda rw\n"
                     "40 22 0:40 / /csv/vol\\0401 rw shared:1 - fuse.csvfs lun rw\n"
                     "41 22 0:41 / /csv/vol rw - ext4 /dev/vdb rw\n")
    path = tmp_path.__class__
    assert files.csvfs_mount(path("/csv/vol 1/vms/web/web.ini"), table) == path("/csv/vol 1")
    assert files.csvfs_mount(path("/csv/vol/vms/web.ini"), table) is None
    assert files.csvfs_mount(path("/home/web.ini"), table) is None


def test_as_a_program(volume, tmp_path):
    (volume / "web1.ini").write_text(GOOD.replace("size = 1M", "size = 9M"))
    env = {"PATH": "/usr/bin:/bin", "CSV_RUN_DIR": str(tmp_path / "run")}
    with pytest.raises(launcher.LaunchFailed) as caught:
        launcher.launch(volume / "web1.ini", env=env)
    assert caught.value.status == 2 and str(caught.value).startswith("vm-launch: ")
    with pytest.raises(launcher.LaunchFailed) as caught:
        launcher.launch(volume / "none.ini", env=env)
    assert caught.value.status == 4
    assert not (tmp_path / "run").exists()


def test_answer_for_a_plugin(volume, node):
    """A name that is not UTF-8, or has characters that JSON escapes, reaches the launcher unchanged."""
    base = os.fsdecode(b'b\xff"\\.raw')
    (volume / base).write_bytes(bytes(4096))
    (volume / "top.qcow2").write_bytes(qcow2_header(os.fsencode(base), b"raw"))
    make_container(volume / "d.vhd")
    text = GOOD.replace("web1.vhd\nsize = 1M", "top.qcow2\nformat = qcow2\n[disk 1]\npath = d.vhd")
    assert parse(volume, node, text).disks[0].backing[0].file.path == volume / base
    done = subprocess.run([node.parser, "resolve", volume / "web1.ini"], capture_output=True, check=True, timeout=60)
    assert [[(layer["file"], layer["format"], layer["view"], layer["size"]) for layer in disk["chain"]]
            for disk in json.loads(os.fsdecode(done.stdout))["disks"]] == [
        [(str(volume / "top.qcow2"), "qcow2", None, 0), (str(volume / base), "raw", None, 4096)],
        [(str(volume / "d.vhd"), "vhd", None, 1 << 20)]]


@pytest.mark.parametrize("node_options, named", [
    ({"node-name": "file0", "filename": '/csv/a"}: b.raw'}, '/csv/a"}: b.raw'), ({"node-name": "disk0"}, "disk0")])
def test_a_failure_of_qemu_names_the_disk_and_not_its_options(tmp_path, node_options, named):
    """QEMU repeats the whole option, which would push the cause out of csvadm's message."""
    option = json.dumps({"driver": "file", **node_options, "cache": {"direct": True}})
    (tmp_path / "err").write_text(f"qemu-system-x86_64: -blockdev {option}: Image is corrupt\n")
    failure = process.qemu_failure(subprocess.CompletedProcess([], 1), tmp_path / "err")
    assert str(failure) == f"QEMU ended with 1: {named!a}: Image is corrupt"
