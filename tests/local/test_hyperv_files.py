# SPDX-License-Identifier: GPL-2.0-or-later
"""What csvadm vm import reads from Hyper-V's files, whatever their state. tests/cluster/test_import.py runs the VMs."""
import json
import os
import random
import shutil
import struct
import sys
from pathlib import Path

import pytest

import hypervisor
from conftest import ROOT
from hypervisor import BIOS, CHANNEL, SCSI, VM_ID, export, machine

sys.path.append(str(ROOT / "vm"))

from hyperv import cli  # noqa: E402

SEED, ROUNDS = int(os.environ.get("SEED", "1")), int(os.environ.get("ROUNDS", "1500"))
BOTH = pytest.mark.parametrize("suffix", ["vmcx", "xml"])
SAMPLES = sorted(path for path in Path(os.environ.get("HYPERV_SAMPLES", "/nonexistent")).glob("*")
                 if path.suffix in (".vmcx", ".xml"))


def read(path, *mapping):
    return json.loads(json.dumps(cli.printable(cli.answer(["read", str(path), *mapping], None))))


def touch(folder, *names):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()


def drives(vm, folder):
    return [(str(Path(drive["path"]).relative_to(folder)), drive["boot"]) for drive in vm["drives"]]


@BOTH
def test_generation_1(tmp_path, suffix):
    paths = ["C:\\x\\OS.avhdx", "C:\\iso\\a.iso", *(f"C:\\x\\d{number}.vhd" for number in range(2, 12))]
    export(tmp_path, machine("Büro & Co (alt)", drives=paths, switches=["External", ""]), suffix)
    touch(tmp_path, "disks/os.AVHDX", "a.iso", *(f"disks/d{number}.vhd" for number in range(2, 12)))
    vm = read(tmp_path)
    assert (vm["name"], vm["title"], vm["generation"], vm["notes"]) == ("Buro-Co-alt", "Büro & Co (alt)", 1, [])
    assert drives(vm, tmp_path) == [("disks/os.AVHDX", 2), ("a.iso", 1),
                                    *((f"disks/d{n}.vhd", 0) for n in range(2, 12))]
    assert vm["cards"] == [{"mac": "00:15:5d:0a:0b:00", "switch": ["External"]},
                           {"mac": "00:15:5d:0a:0b:01", "switch": []}]


@BOTH
def test_generation_2_and_what_is_left_behind(tmp_path, suffix):
    variable = f"{BIOS}/nvram/_8BE4DF61-93CA-11D2-AA0D-00E098032B8CBoot"
    keys = machine("db", 2, ["C:\\a.vhdx", "C:\\b.vhdx", "C:\\set.vhds", "C:\\gone.iso"]) | {
        f"{BIOS}/secure_boot_enabled": True, "security/settings/tpm_enabled": True,
        "settings/memory/bank/dynamic_memory_enabled": True,
        f"{SCSI}/controller0/drive9/pathname": "\\\\?\\scsi#disk", f"{SCSI}/controller0/drive9/type": "PHYSICAL",
        f"{variable}Order/data": b"\x0a\0",
        f"{variable}000A/data": b"\1\0\0\0" + CHANNEL.bytes_le + struct.pack("<BBHHH", 3, 2, 8, 0, 1)}
    configuration = export(tmp_path, keys, suffix)
    memory = hypervisor.as_store({"savedVM/partition_state": b"x"}, "savedstate/")
    configuration.with_suffix(".VMRS").write_bytes(memory)
    touch(tmp_path, "a.vhdx", "b.vhdx")
    vm = read(configuration)
    assert (vm["generation"], vm["secure_boot"], vm["tpm"]) == (2, True, True)
    assert drives(vm, tmp_path) == [("a.vhdx", 0), ("b.vhdx", 1)]
    for subject in ("saved memory", "VHD set C:\\set.vhds", "gone.iso", "physical drive", "BitLocker",
                    "dynamic memory"):
        assert sum(subject in note for note in vm["notes"]) == 1, subject


def test_disks_are_found_by_their_paths_and_never_by_a_guess(tmp_path):
    folder = tmp_path / "vms" / "web"
    export(folder, machine("web", drives=["C:\\Sys\\disk.vhdx", "D:\\Data\\disk.vhdx"]))
    touch(tmp_path, "vms/disk.vhdx", "vms/other/disk.vhdx")
    assert "cannot find the disk C:\\Sys\\disk.vhdx" in read(folder)["error"]["message"]
    touch(tmp_path, "sys/disk.vhdx", "Data/DISK.vhdx")
    assert [path for path, _ in drives(read(folder), tmp_path)] == ["sys/disk.vhdx", "Data/DISK.vhdx"]
    touch(folder, "a/disk.vhdx")
    assert "cannot be both" in read(folder)["error"]["message"]
    touch(folder, "b/disk.vhdx")
    assert "may be" in read(folder)["error"]["message"]
    vm = read(folder, f"c:\\sys={folder}/b", f"D:\\Data\\disk.vhdx={folder}/a/disk.vhdx")
    assert [path for path, _ in drives(vm, folder)] == ["b/disk.vhdx", "a/disk.vhdx"]


def test_a_folder_must_hold_one_vm(tmp_path):
    touch(tmp_path, "web.vhdx", "unattend.xml")
    assert read(tmp_path)["error"]["code"] == "noent"
    first = export(tmp_path, machine("web"))
    (tmp_path / "Snapshots").mkdir()
    shutil.copy(first, tmp_path / "Snapshots")
    export(tmp_path, machine("old"), "xml")
    assert read(tmp_path)["name"] == "web"
    assert "a checkpoint of web" in read(tmp_path / "Snapshots" / first.name)["error"]["message"]
    assert "vm create --disk" in read(tmp_path / "web.vhdx")["error"]["hint"]
    export(tmp_path / "second", machine("db"))
    assert "holds 2 VMs" in read(tmp_path)["error"]["message"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16-le"])
def test_an_edited_xml_file(tmp_path, encoding):
    path = export(tmp_path, machine("web"), "xml")
    touch(tmp_path, "web.vhdx")
    path.write_bytes(path.read_text("utf-16").replace("\n", "\r\n").encode(encoding))
    assert read(path)["name"] == "web"


def test_a_damaged_store_is_refused_or_reads_the_same(tmp_path):
    print(f"seed {SEED}")
    rng, path = random.Random(SEED), export(tmp_path, machine("web", switches=["a"]))
    touch(tmp_path, "web.vhdx")
    sound, expected, refused = path.read_bytes(), read(path), 0
    used = [at for at, byte in enumerate(sound) if byte]
    for _ in range(ROUNDS):
        data = bytearray(sound[:rng.randrange(len(sound))] if rng.random() < 0.05 else sound)
        for at in rng.sample(used, rng.choice((1, 1, 4))):
            data[at:at + 1] = bytes([rng.choice((0, 1, 255, rng.randrange(256)))])
        path.write_bytes(data)
        vm = read(path)
        assert "error" in vm or vm == expected
        refused += "error" in vm
    assert ROUNDS // 2 < refused < ROUNDS


@BOTH
def test_no_content_makes_the_reader_fail(tmp_path, suffix):
    """Here the checksums are right."""
    print(f"seed {SEED}")
    rng, keys = random.Random(SEED), machine("web", 2, switches=["a"])
    path, outcomes = export(tmp_path, keys, suffix), set()
    touch(tmp_path, "web.vhdx")

    def spoil(data):
        at = rng.randrange(len(data))
        return data[:at] + bytes([rng.randrange(256)]) + data[at + 1:] if rng.random() < 0.03 else data

    for _ in range(ROUNDS // 2):
        values = (-1, 1 << 62, True, "", "\\", "..\\..", "C:", b"\1", "x" * 300)
        odd = keys | {rng.choice(list(keys)): rng.choice(values)}
        path.write_bytes(hypervisor.as_store(odd, spoil=spoil) if suffix == "vmcx" else
                         b">".join(map(spoil, filter(None, hypervisor.as_xml(odd).split(b">")))))
        outcomes.add("error" in read(path))
    assert outcomes == {True, False}


if SAMPLES:
    @pytest.mark.parametrize("sample", SAMPLES, ids=lambda path: path.name)
    def test_files_that_hyper_v_has_written(tmp_path, sample):
        shutil.copy(sample, tmp_path / f"{VM_ID}{sample.suffix}")
        touch(tmp_path, "Default Generation 1.vhdx", "Default Generation 2.vhdx")
        vm = read(tmp_path)
        assert vm["title"] == f"Default Generation {vm['generation']}" == Path(vm["drives"][0]["path"]).stem
        assert (vm["secure_boot"], vm["cards"]) == (vm["generation"] == 2, [{"mac": None, "switch": []}])
