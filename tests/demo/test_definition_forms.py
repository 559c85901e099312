# SPDX-License-Identifier: GPL-2.0-or-later
"""A definition means the same however it is typed or saved. No QEMU is started."""
import re

import pytest

from test_definition import node, volume  # noqa: F401
from launch.definition import load
from launch.errors import LaunchError

PLAIN = """[vm]
name = Web1
memory = 2G
accel = kvm
machine = q35
cpu = host,-avx
[disk 0]
path = web1.vhd
format = raw
size = 1M
[nic 0]
bridge = vmbr0
mac = 52:54:00:00:00:ab
"""
FORMS = {
    "plain": PLAIN.encode(),
    "windows": PLAIN.replace("\n", "\r\n").encode("utf-8-sig"),
    "utf-16": PLAIN.encode("utf-16"),
    "capitals": re.sub(r"(?m)^(\[.*|\w+ =)|kvm|q35|host|raw|:ab", lambda match: match[0].upper(), PLAIN).encode(),
    "quotes": re.sub(r"= (.*)", r'= "\1"', PLAIN).encode(),
    "indented": "".join(" " * number + line for number, line in enumerate(PLAIN.splitlines(True))).encode(),
    "comments": PLAIN.replace("\n", "  # it's a \"note\" ; more\n").encode(),
    "long comments": PLAIN.replace("\n", f" ; {'x' * 2000}\n# Größe {'x = 1 ' * 300}\n").encode("latin-1"),
    "units": PLAIN.replace("2G", "2GB").replace("1M", "1 MiB").encode(),
    "fractions": PLAIN.replace("2G", "2.0g").replace("1M", "1024kb").replace("[disk 0]", "[ disk0 ]").encode(),
}


@pytest.fixture
def read(volume, node):  # noqa: F811
    def definition(data, files=()):
        for name in files:
            (volume / name).write_bytes(bytes(1 << 20))
        (volume / "vm.ini").write_bytes(data)
        return load(volume / "vm.ini", node)
    return definition


@pytest.mark.parametrize("form", FORMS)
def test_same_vm(read, form):
    vm = read(FORMS[form])
    assert (vm.name, vm.memory, vm.accel, vm.machine, vm.cpu) == ("Web1", 2048, "kvm", "q35", "host,-avx")
    assert [(disk.section, disk.top.file.path.name, disk.top.size) for disk in vm.disks] == [
        ("disk 0", "web1.vhd", 1 << 20)]
    assert [(nic.bridge, nic.mac) for nic in vm.nics] == [("vmbr0", "52:54:00:00:00:ab")]
    assert not vm.warnings


@pytest.mark.parametrize("typed,files,meant,warned", [
    ("data #2", ["data #2"], "data #2", False),
    ("data ;2", ["data"], "data", False),
    ("data #2", ["data", "data #2"], "data #2", True),
    ('"data #2" # new', ["data", "data #2"], "data #2", False),
    ('"data"', ['"data"'], '"data"', False),
    ("it's#1", ["it's#1"], "it's#1", False),
])
def test_file_name_that_looks_like_a_comment(read, typed, files, meant, warned):
    vm = read(PLAIN.replace("web1.vhd", typed).encode(), files)
    assert vm.disks[0].top.file.path.name == meant
    assert ["line 8" in warning for warning in vm.warnings] == [True] * warned


@pytest.mark.parametrize("typed,meant,warned", [
    ('a="b c" ds=nocloud;s=x', 'a="b c" ds=nocloud;s=x', False),
    ('"a b" c="d"', '"a b" c="d"', False),
    ('"quiet ; x" # note', "quiet ; x", False),
    ("-- -c a ; b", "-- -c a ; b", True),
])
def test_kernel_command_line(read, typed, meant, warned):
    vm = read(PLAIN.replace("[disk", f"kernel = web1.vhd\nappend = {typed}\n[disk").encode())
    assert (vm.append, len(vm.warnings)) == (meant, warned)


def test_order_of_disks(read):
    text = "[vm]\nname = a\nmemory = 64\n" + "".join(f"[disk {n}]\npath = {n}\n" for n in ("10", "2", "02", "0"))
    assert [disk.top.file.path.name for disk in read(text.encode(), ["10", "2", "02", "0"]).disks] == [
        "0", "2", "02", "10"]


@pytest.mark.parametrize("old,new,message", [
    ("memory", "memroy", r"line 3: \[vm\] memroy: unknown key; did you mean memory\?"),
    ("[disk 0]", "[disk]", r"line 7: \[disk\]: unknown section; did you mean \[disk NUMBER\]\?"),
    ("2G", "1,5G", r"line 3: \[vm\] memory: not a size"),
    ("accel = kvm", "Memory = 1G", "line 4: .* already exists"),
    ("[nic 0]", "[Disk0]", "line 11: .* already exists"),
])
def test_mistakes(read, old, new, message):
    with pytest.raises(LaunchError, match=message):
        read(PLAIN.replace(old, new).encode())
