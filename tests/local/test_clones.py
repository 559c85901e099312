# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm clone, cp, clone diff, volume usage and volume upgrade, on one node."""
import errno
import os
import subprocess

import pytest

from clonefiles import SLACK, UNIT, adm, changed, comes_back, fill, free, put, shares
from conftest import fsync
from harness.instance import BIN
from harness.wait import wait_until
from test_checkpoints import KINDS, SIZE, Guest, count_of, is_one_instant
from vhds import BUSY, KIB, MIB, MISSING, USAGE, generator, qemu, run, same, vhd, view


def random_file(path, size, seed=1):
    path.write_bytes(data := generator(seed).randbytes(size))
    return data


# Safety rules: S1
@pytest.mark.parametrize("tool", ["csvadm", "cp"])
def test_a_clone_takes_no_space_and_is_independent(mnt, tool):
    empty, a, b = free(mnt), mnt / "a.raw", mnt / "b.raw"
    data = random_file(a, 32 * MIB + 100)
    before = free(mnt)
    if tool == "cp":
        subprocess.run(["cp", a, b], check=True)
    else:
        assert adm("clone", a, b)["size"] == len(data)
    assert free(mnt) > before - SLACK and shares(a, b)
    put(a, UNIT + 700, b"of a")
    put(b, 5 * UNIT - 2, b"of b")
    same(a.read_bytes(), data[:UNIT + 700] + b"of a" + data[UNIT + 704:])
    same(b.read_bytes(), data[:5 * UNIT - 2] + b"of b" + data[5 * UNIT + 2:])
    assert changed(a, b) == [(UNIT, UNIT), (4 * UNIT, 2 * UNIT)]
    a.unlink()
    same(b.read_bytes()[:4 * UNIT], data[:4 * UNIT])
    b.unlink()
    comes_back(mnt, empty)


def test_copy_file_range_shares_a_sparse_file(mnt):
    """cp does this for such a file from coreutils 9.2 on."""
    with open(mnt / "a.raw", "w+b") as a, open(mnt / "b.raw", "wb") as b:
        for at in (0, 100 * MIB, 900 * MIB):
            os.pwrite(a.fileno(), generator(at).randbytes(4 * MIB), at)
            assert os.copy_file_range(a.fileno(), b.fileno(), 4 * MIB, at, at) == 4 * MIB
    assert shares(mnt / "a.raw", mnt / "b.raw")


def test_a_folder(mnt):
    top = mnt / "vm"
    (top / "sub").mkdir(parents=True, mode=0o750)
    random_file(top / "sub" / "disk.raw", MIB)
    (top / "empty").touch()
    (top / "link").symlink_to("/etc/shadow")
    os.link(top / "sub" / "disk.raw", top / "second")
    os.chown(top / "sub" / "disk.raw", 4711, 12)
    os.setxattr(top / "empty", "user.note", b"kept")
    vhd("create", top / "base.vhdx", "--size", SIZE, "--type", "dynamic")
    vhd("create", top / "child.vhdx", "--parent", top / "base.vhdx")
    assert adm("clone", top, f"{mnt}/copy/")["files"] == 4
    listings = [subprocess.check_output(["find", "-printf", "%p %y %m %U %G %n %l\n"], cwd=mnt / name).splitlines()
                for name in ("vm", "copy")]
    assert sorted(listings[0]) == sorted(listings[1]) and os.getxattr(mnt / "copy/empty", "user.note") == b"kept"
    assert shares(top / "second", mnt / "copy/second")
    subprocess.run(["rm", "-r", top], check=True)
    assert vhd("info", mnt / "copy/child.vhdx")["chain"][-1]["path"] == str(mnt / "copy/base.vhdx")
    assert os.listdir(mnt) == ["copy"]


def test_a_folder_with_more_files_than_one_request_takes(mnt):
    (mnt / "many").mkdir()
    for number in range(600):
        (mnt / "many" / str(number)).write_text(str(number))
    assert "one instant" in run("clone", mnt / "many", mnt / "copy").stderr
    assert all((mnt / "copy" / str(number)).read_text() == str(number) for number in range(600))


def test_refusals(mnt, tmp_path):
    random_file(mnt / "a", MIB)
    (tmp_path / "outside").write_text("x")
    vhd("create", mnt / "d.vhdx", "--size", SIZE, "--type", "dynamic")
    for code, text, source, dest in ((BUSY, "exists", mnt / "a", mnt / "d.vhdx"), (MISSING, "none", mnt / "none", "b"),
                                     (USAGE, "csvfs volume", mnt / "a", tmp_path / "b"),
                                     (USAGE, "another filesystem", tmp_path / "outside", mnt / "b"),
                                     (USAGE, "raw view", view(mnt / "d.vhdx"), mnt / "b")):
        error = run("clone", source, mnt / dest, code=code).stderr
        assert text in error and error.count("\n") == 1, error
    assert sorted(os.listdir(mnt)) == ["a", "d.vhdx"]


# Safety rules: S4
def test_the_disks_of_a_running_guest_are_cloned_at_one_instant(mnt):
    (mnt / "vm").mkdir()
    names = ["first.raw", *KINDS, "last.raw"]
    for name in names:
        if name in KINDS:
            vhd("create", mnt / "vm" / name, "--size", SIZE, *KINDS[name].split())
        else:
            (mnt / "vm" / name).write_bytes(bytes(SIZE))
    with Guest([mnt / "vm" / name for name in names]) as guest:
        for number in range(6):
            guest.advance()
            before, copy = guest.count, mnt / f"copy{number}"
            adm("clone", "--thin", mnt / "vm", copy)
            counts = [count_of((view(copy / name) if name in KINDS else copy / name).read_bytes()) for name in names]
            assert is_one_instant(counts) and counts[-1] >= before
        guest.advance()


def test_reserved_space_stays_reserved(mnt):
    vhd("create", mnt / "fixed.vhd", "--size", 8 * MIB)
    subprocess.run(["fallocate", "-l", "8M", mnt / "fixed.raw"], check=True)
    for name in ("fixed.vhd", "fixed.raw"):
        put(mnt / name, 0, generator(name).randbytes(4 * MIB))
        subprocess.run(["cp", mnt / name, mnt / f"cp-{name}"], check=True)
        assert not shares(mnt / name, mnt / f"cp-{name}")
        assert "add --thin" in run("clone", mnt / name, mnt / "refused", code=1).stderr
    fill(mnt / "filler")
    put(mnt / "fixed.vhd", 0, b"x" * 8 * MIB)
    put(mnt / "fixed.raw", 0, b"x" * 8 * MIB)
    (mnt / "filler").unlink()
    adm("clone", "--thin", mnt / "fixed.vhd", mnt / "thin.vhd")
    os.setxattr(mnt / "fixed.raw", "user.csvfs.thin", b"")
    subprocess.run(["cp", mnt / "fixed.raw", mnt / "thin.raw"], check=True)
    assert shares(mnt / "fixed.vhd", mnt / "thin.vhd") and shares(mnt / "fixed.raw", mnt / "thin.raw")


@pytest.mark.parametrize("volume", [{"size": "256M"}], indirect=True)
def test_a_full_volume_loses_nothing_and_deleting_works(mnt):
    empty, a = free(mnt), mnt / "a.raw"
    data = bytearray(random_file(a, 48 * MIB))
    for number in range(3):
        adm("clone", a, mnt / f"clone{number}")
        for at in range(number * UNIT, len(data), 5 * UNIT):
            put(a, at, b"new")
            data[at:at + 3] = b"new"
    fill(mnt / "filler")
    with pytest.raises(OSError) as refused:
        for at in range(4 * UNIT, len(data), 5 * UNIT):
            put(a, at, b"more")
            data[at:at + 4] = b"more"
    assert refused.value.errno == errno.ENOSPC
    same(a.read_bytes(), data)
    for number in (1, 0, 2):
        (mnt / f"clone{number}").unlink()
    put(a, len(data) - UNIT, b"x" * UNIT)
    a.unlink()
    (mnt / "filler").unlink()
    comes_back(mnt, empty)


def test_a_shared_disk_gets_its_own_blocks(mnt):
    data = random_file(mnt / "a.raw", 5 * MIB)
    adm("clone", mnt / "a.raw", mnt / "b.raw")
    vhd("share", mnt / "a.raw")
    assert changed(mnt / "a.raw", mnt / "b.raw") == [(0, len(data))]
    same((mnt / "a.raw").read_bytes(), data)
    assert "shared disk" in run("clone", "--thin", mnt / "a.raw", mnt / "c.raw", code=USAGE).stderr


@pytest.mark.parametrize("kind", ["vhdx", "vhd", "qcow2", "compressed", "subclusters"])
def test_diff_of_what_the_guest_sees(mnt, kind):
    rng, data = generator(kind), bytes(range(256)) * (32 * KIB) + bytes(8 * MIB)
    (mnt / "plain").write_bytes(data)
    old, new = (mnt / f"{name}.{kind if 'vhd' in kind else 'qcow2'}" for name in ("old", "new"))
    if "vhd" in kind:
        vhd("convert", mnt / "plain", new, "--type", "dynamic")
    else:
        qemu("qemu-img", "convert", "-f", "raw", "-O", "qcow2", mnt / "plain", new,
             *{"compressed": ["-c"], "subclusters": ["-o", "extended_l2=on"]}.get(kind, []))
    adm("clone", new, old)
    files = (view(old), view(new)) if "vhd" in kind else ("--qcow2", old, new)
    assert changed(*files) == []
    places = [rng.randrange(len(data) // 4096) * 4096 for _ in range(8)]
    qemu("qemu-io", "-f", *(("raw", files[1]) if "vhd" in kind else ("qcow2", new)), "-c", f"write -z -u {MIB} {UNIT}",
         *(f"-cwrite -P 7 {at} 4096" for at in places))
    found = changed(*files)
    assert all(any(start <= at < start + length for start, length in found) for at in (MIB, MIB + UNIT - 1, *places))
    assert sum(length for _, length in found) <= 2 * 9 * UNIT


def test_usage(mnt, tmp_path):
    (mnt / "one").mkdir()
    (mnt / "two").mkdir()
    random_file(mnt / "one/a", 8 * MIB)
    adm("clone", mnt / "one/a", mnt / "one/b")
    adm("clone", mnt / "one/a", mnt / "two/c")
    put(mnt / "two/c", 0, b"x" * MIB)

    def rows():
        return {os.path.basename(row["path"]): (row["alone"] / MIB, row["shared"] / MIB)
                for row in adm("volume", "usage", mnt)["folders"]}

    wait_until("the retired extents to be released", lambda: rows() == {"one": (1, 7), "two": (1, 7)})
    os.link(mnt / "one/a", mnt / "two/link")
    (mnt / "two/folder").symlink_to("../one")
    assert rows() == {"one": (1, 7), "two": (1, 7)}
    # Each visit takes a lock from the node that writes the file.
    subprocess.run(["strace", "-fo", tmp_path / "trace", "-e", "%%stat", BIN / "csvadm", "volume", "usage", mnt],
                   check=True, capture_output=True)
    assert (tmp_path / "trace").read_text().count('/one/b"') == 1


@pytest.mark.parametrize("volume", [{"options": ["--no-clones"]}], indirect=True)
@pytest.mark.parametrize("mounted", [True, False])
def test_upgrade(volume, mnt, mounted):
    data = random_file(mnt / "a", MIB)
    vhd("create", mnt / "fixed.vhd", "--size", SIZE)
    assert "volume upgrade" in run("clone", mnt / "a", mnt / "b", code=1).stderr
    subprocess.run(["cp", mnt / "a", mnt / "b"], check=True)
    assert not shares(mnt / "a", mnt / "b")
    if not mounted:
        volume.umount()
    for _ in range(2):
        assert adm("volume", "upgrade", mnt if mounted else volume.image)["clones"]
    if not mounted:
        volume.mount()
    assert "clones" in adm("volume", "info", mnt)["features"]
    adm("clone", mnt / "a", mnt / "c")
    assert shares(mnt / "a", mnt / "c") and (mnt / "c").read_bytes() == data
    assert "add --thin" in run("clone", mnt / "fixed.vhd", mnt / "refused", code=1).stderr


def test_repair_rebuilds_the_counts(volume, mnt):
    empty, contents = free(mnt), [bytearray(random_file(mnt / "0", 64 * MIB))]
    for number in range(1, 4):
        adm("clone", mnt / str(number - 1), mnt / str(number))
        contents.append(bytearray(contents[-1]))
        for at in range(number * UNIT, 64 * MIB, 4 * UNIT):
            put(mnt / str(number), at, b"own")
            contents[-1][at:at + 3] = b"own"
    fsync(mnt)
    volume.umount()
    put(volume.image, 130 * 4096, bytes(4096))
    assert volume.csvadm("check", volume.image, check=False).returncode
    repaired = volume.csvadm("check", "--repair", volume.image, check=False)
    assert repaired.returncode == 1, repaired.stdout + repaired.stderr
    volume.check()
    volume.mount()
    for number, content in enumerate(contents):
        same((mnt / str(number)).read_bytes(), content)
        (mnt / str(number)).unlink()
    comes_back(mnt, empty)
