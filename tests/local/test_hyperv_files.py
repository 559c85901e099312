# SPDX-License-Identifier: GPL-2.0-or-later
"""What csvadm vm import reads from Hyper-V's files, whatever their state. The cluster tests run the VMs."""
import json
import os
import random
import shutil
import struct
import sys
import uuid
from pathlib import Path

import pytest

import hypervisor
from conftest import ROOT
from hypervisor import BIOS, CHANNEL, IDE, SCSI, VM_ID, export, machine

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
    touch(folder, "a/disk.vhdx", "b/disk.vhdx", "disk.vhdx")
    assert [path for path, _ in drives(read(folder), tmp_path)] == ["sys/disk.vhdx", "Data/DISK.vhdx"]
    assert f"not {folder}/disk.vhdx" in read(folder)["warnings"][0]
    for name in ("sys", "Data"):
        shutil.rmtree(tmp_path / name)
    assert "cannot be both" in read(folder)["error"]["message"]
    touch(folder, "Virtual Hard Disks/disk.vhdx")
    assert "may be" in read(folder)["error"]["message"]
    vm = read(folder, f"c:\\sys={folder}/b", f"D:\\Data\\disk.vhdx={folder}/a/disk.vhdx")
    assert [path for path, _ in drives(vm, folder)] == ["b/disk.vhdx", "a/disk.vhdx"]


def add_vm(folder, name, path):
    """One more configuration in the folder."""
    file = folder / "Virtual Machines" / f"{uuid.uuid5(uuid.NAMESPACE_DNS, name)}.vmcx"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(hypervisor.as_store(machine(name, drives=[path])))
    return file


@pytest.mark.parametrize("windows_path, present, others, expected", [
    ("C:/Disks/a.vhdx", ["web/old/a.vhdx", "Disks/a.vhdx"], {}, "Disks/a.vhdx"),
    ("C:/Disks/a.vhdx", ["web/old/a.vhdx"], {}, "cannot find"),
    ("C:/Disks/a.vhdx", ["web/Virtual Hard Disks/a.vhdx"], {}, "web/Virtual Hard Disks/a.vhdx"),
    ("C:/Disks/a.vhdx", ["web/Virtual Hard Disks/a.vhdx", "Disks/a.vhdx"], {}, "may be"),
    ("C:/Disks/a.vhdx", ["web/D/Disks/a.vhdx", "web/C/Disks/a.vhdx"], {}, "web/C/Disks/a.vhdx"),
    ("C:/sql/Virtual Hard Disks/a.vhdx", ["web/files/Virtual Hard Disks/a.vhdx"], {}, "cannot find"),
    ("C:/web/Virtual Hard Disks/a.vhdx", ["web/a.vhdx", "Virtual Hard Disks/a.vhdx"], {}, "may be"),
    ("C:/Disks/a.vhdx", ["web/a.vhdx"], {".": "C:/Other/a.vhdx"}, "web/a.vhdx"),
    # The folder is that of a host, with several VMs.
    ("C:/V2/sql/a.vhdx", ["web/files/a.vhdx"], {"web": "C:/V1/files/a.vhdx"}, "cannot find"),
    ("C:/V2/sql/a.vhdx", ["web/Virtual Hard Disks/a.vhdx"], {"web": "C:/b.vhdx"}, "cannot find"),
    ("C:/V2/data/a.vhdx", ["web/data/a.vhdx"], {"web": "C:/V1/data/a.vhdx"}, "cannot find"),
    ("C:/web/data/a.vhdx", ["web/data/a.vhdx"], {"web": "C:/V1/data/a.vhdx"}, "web/data/a.vhdx"),
    # The folder is a copy, and lies beside the original.
    ("C:/first/a.vhdx", ["web/a.vhdx", "first/a.vhdx"], {"first": "C:/first/a.vhdx"}, "web/a.vhdx"),
    ("C:/first/a.vhdx", ["first/a.vhdx"], {"first": "C:/first/a.vhdx"}, "cannot find"),
    ("C:/first/x/a.vhdx", ["web/x/a.vhdx", "first/x/a.vhdx"], {}, "web/x/a.vhdx")])
def test_a_name_alone_does_not_make_a_file_the_disk(tmp_path, windows_path, present, others, expected):
    configuration = add_vm(tmp_path / "web", "web", windows_path.replace("/", "\\"))
    for folder, path in others.items():
        add_vm(tmp_path / folder, "other", path.replace("/", "\\"))
    touch(tmp_path, *present)
    vm = read(configuration)
    assert expected in vm["error"]["message"] if "error" in vm else drives(vm, tmp_path)[0][0] == expected


def test_a_cut_iso_image_is_refused(tmp_path):
    export(tmp_path, machine("web", drives=["D:\\a.iso"]))
    descriptor = b"\1CD001".ljust(80, b"\0") + struct.pack("<I44xH", 32, 2048)
    (tmp_path / "a.iso").write_bytes((bytes(32768) + descriptor).ljust(32 * 2048, b"\0"))
    assert drives(read(tmp_path), tmp_path) == [("a.iso", 1)]
    os.truncate(tmp_path / "a.iso", 31 * 2048)
    assert "a.iso is incomplete" in read(tmp_path)["error"]["message"]


@BOTH
def test_a_fifo_or_a_huge_file_is_no_configuration(tmp_path, suffix):
    path = export(tmp_path, machine("web"), suffix)
    touch(tmp_path, "web.vhdx")
    os.mkfifo(path.with_suffix(".vmrs"))
    os.mkfifo(path.with_name("other.xml"))
    assert read(tmp_path)["name"] == "web"
    os.truncate(path, 1 << 36)
    assert "too large" in read(tmp_path)["error"]["message"]
    path.unlink()
    os.mkfifo(path)
    assert "not a regular file" in read(tmp_path)["error"]["message"]


@pytest.mark.parametrize("title, name", [
    ("Łódź-DC", "Lodz-DC"), ("Straße Ærø", "Strasse-Aero"), ("Сервер Щука 1", "Server-Shchuka-1"), ("Київ", "Kiyiv"),
    ("Αθήνα", "Athina"), ("서버", "seobeo"), ("テスト", "tesuto"), ("a–b ★ ２", "a-b-2"), ("数据库-01", "")])
def test_a_name_stays_recognizable_or_must_be_chosen(tmp_path, title, name):
    export(tmp_path, machine(title, drives=[]))
    assert read(tmp_path)["name"] == name


@pytest.mark.parametrize("key, usual, changed, subject", [
    ("global_settings/power/host_startup/action", 0, 2, "automatic start"),
    ("global_settings/power/host_startup/action", 0, 1, "automatic start"),
    ("global_settings/power/host_shutdown/action", 1, 2, "shutdown"),
    ("properties/highly_available", False, True, "high availability"),
    ("properties/notes", "", "Ask Ann", "Ask Ann"),
    (f"{IDE}/controller0/drive0/iops_limit", 0, 500, "limit of 500 IOPS"),
    (f"{IDE}/controller0/drive0/iops_reservation", 0, 50, "50 IOPS"),
    (f"{IDE}/controller0/drive0/qos_policy_id", str(uuid.UUID(int=0)), VM_ID, "QoS policy"),
    ("settings/processors/limit", 100000, 50000, "limit of 50%"),
    ("settings/processors/reservation", 0, 10000, "reserve of 10%"),
    ("settings/processors/weight", 100, 200, "weight"),
    ("settings/processors/features/limit", False, True, "compatibility"),
    ("settings/memory/bank/priority", 5000, 9000, "memory's weight"),
    (f"{BIOS}/boot/device0", "Optical", "Network", "from the network"),
    (f"_bb000000-0000-4000-8000-000000000000_/Connection/Feature_{VM_ID}/Flags", None, 0, "network card 1")])
def test_a_setting_that_is_dropped_is_named(tmp_path, key, usual, changed, subject):
    touch(tmp_path, "web.vhdx")
    export(tmp_path, machine("web", switches=["a"]) | ({} if usual is None else {key: usual}))
    assert read(tmp_path)["notes"] == []
    export(tmp_path, machine("web", switches=["a"]) | {key: changed})
    note, = read(tmp_path)["notes"]
    assert subject in note


@pytest.mark.parametrize("generation", [1, 2])
def test_the_short_form_of_packer(tmp_path, generation):
    """It calls every drive drive0, and lies beside the real configuration unless that has been removed."""
    keys = {key: value for key, value in machine("box", generation).items() if not key.startswith("_")}
    text = hypervisor.as_xml(keys | {"AltSwitchName": "Lab", "secure_boot_enabled": True, "tpm_enabled": True})
    controller = "<controller0>%s</controller0>" % "".join(
        f"<drive0><pathname>C:\\out\\{name}.vhdx</pathname><type>VHD</type></drive0>" for name in "ba")
    controller = f"<scsi>{controller}</scsi>" if generation == 2 else controller
    real = export(tmp_path, machine("real", drives=[]))
    real.with_name("box.XML").write_text(
        text.decode("utf-16").replace("</configuration>", f"<vm-controllers>{controller}</vm-controllers>"
                                                          "</configuration>"))
    touch(tmp_path, "Virtual Hard Disks/a.vhdx", "Virtual Hard Disks/b.vhdx")
    assert read(tmp_path)["name"] == "real"
    real.unlink()
    vm = read(tmp_path)
    assert [Path(drive["path"]).stem for drive in vm["drives"]] == ["b", "a"] and "Packer" in str(vm["notes"])
    assert (vm["cards"], vm["secure_boot"], vm["tpm"]) == ([{"mac": None, "switch": ["Lab"]}], generation == 2, True)


def test_several_vms_are_listed_by_name(tmp_path):
    for number in range(12):
        file = add_vm(tmp_path, f"server{number}", "C:\\a.vhdx")
        answer = read(tmp_path)
        lines = [answer["error"]["message"], *answer.get("warnings", [])]
        assert not number or any(f"server{number}" in line and file.name in line for line in lines)
        assert len(lines[0]) < 240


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
    touch(tmp_path, "web.ova")
    assert "vm create --import" in read(tmp_path / "web.ova")["error"]["hint"]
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
