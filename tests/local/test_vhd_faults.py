# SPDX-License-Identifier: GPL-2.0-or-later
"""`csvadm vhd` with disks that are in use or damaged, on a full volume, and when it is killed."""
import collections
import contextlib
import errno
import os
import re
import shutil
import struct
import subprocess
import uuid

import pytest

from harness.instance import BIN
from test_leases import Holder
from vhds import (BUSY, DAMAGED, FOREIGN, KIB, MIB, MISSING, USAGE, VHDX_HEADERS, _folder, _place,  # noqa: F401
                  _shared_volume, by_csvadm, by_libvhdi, generator, make_chain, patch, refused, run, same, scribble,
                  set_vhd_id, store, vhd)

BOTH = pytest.mark.parametrize("suffix", ["vhd", "vhdx"])
CHANGES = "pwrite64,fdatasync,fsync,ftruncate,fallocate,linkat,rename,renameat,renameat2,unlink,unlinkat"


def small_chain(folder, suffix):
    base = store(folder / f"base.{suffix}", b"b" * MIB, "--type", "dynamic", "--block-size", "1M")
    return base, store(folder / f"child.{suffix}", b"c" * KIB + b"b" * (MIB - KIB), "--parent", base)


def all_refuse(folder, code, text, path):
    for words in (["check"], ["convert", folder / "out.raw"], ["resize", "--size", "9M"], ["compact"], ["merge"]):
        refused(folder, code, text, words[0], path, *words[1:])


# ---- in use ----

@contextlib.contextmanager
def qemu_holding(path, *options):
    with subprocess.Popen(["qemu-io", *options, "-f", "raw", path], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as qemu:
        assert qemu.stdout.read(8) == b"qemu-io>"
        yield
        qemu.communicate(b"quit\n", timeout=60)


def test_a_disk_with_a_lease_is_refused(place, folder):
    """The child arrives while its parent is open for writing."""
    base, child = small_chain(place, "vhdx")
    shutil.move(child, folder)
    vm = Holder(base)
    try:
        shutil.move(folder / child.name, place)
        refused(place, BUSY, f"in use by {vm.proc.pid}:", "merge", child)
        refused(place, BUSY, f"in use by {vm.proc.pid}:", "convert", child, place / "out.raw")
        assert len(vhd("info", child)["chain"]) == 2
    finally:
        vm.close()
    vhd("merge", child)


def test_a_disk_that_qemu_reads_can_be_copied_but_not_changed(place):
    base, child = small_chain(place, "vhd")
    with qemu_holding(base, "-r"):
        refused(place, BUSY, "in use", "merge", child)
        vhd("convert", child, place / "out.raw")
    vhd("merge", child)


def test_a_disk_that_qemu_writes_is_refused_off_a_volume(folder):
    path = store(folder / "d.vhd", bytes(MIB), "--type", "dynamic")
    with qemu_holding(path):
        refused(folder, BUSY, "in use", "compact", path)
        refused(folder, BUSY, "in use", "convert", path, folder / "out.raw")
    vhd("compact", path)


# ---- damage ----

@pytest.mark.parametrize("suffix, code, text, wounds", [
    ("vhd", DAMAGED, "checksum", [(40, b"x"), (-472, b"x")]),
    ("vhd", DAMAGED, "checksum", [(512 + 100, b"x")]),
    ("vhdx", DAMAGED, "header", [(at + 100, b"x") for at in VHDX_HEADERS]),
    ("vhdx", DAMAGED, "region", [(192 * KIB + 100, b"x"), (256 * KIB + 100, b"x")]),
    ("vhdx", FOREIGN, "VHD", [(0, bytes(8))])])
def test_a_damaged_header(folder, suffix, code, text, wounds):
    _, child = small_chain(folder, suffix)
    for at, data in wounds:
        patch(child, at, data)
    all_refuse(folder, code, text, child)


def test_a_damaged_table_in_a_parent(folder):
    base = store(folder / "base.vhd", b"b" * 2 * MIB, "--type", "dynamic", "--block-size", "1M")
    child = store(folder / "child.vhd", b"c" * 2 * MIB, "--parent", base)
    data = base.read_bytes()
    table, = struct.unpack_from(">Q", data, 512 + 16)
    patch(base, table + 4, data[table:table + 4])  # two blocks in one place
    for words in (["convert", child, folder / "out.raw"], ["compact", child], ["merge", child]):
        refused(folder, DAMAGED, "base.vhd", *words)
    assert re.search(r"base\.vhd +error .*overlap", run("vhd", "check", child, code=DAMAGED).stdout)


@BOTH
def test_a_missing_or_wrong_parent(folder, suffix):
    base, child = small_chain(folder, suffix)
    base.unlink()
    all_refuse(folder, MISSING, base.name, child)
    store(base, b"b" * MIB, "--type", "dynamic", "--block-size", "1M")
    all_refuse(folder, DAMAGED, base.name, child)


def test_a_parent_outside_the_volume_is_not_read(place, folder):
    base, child = small_chain(place, "vhd")
    for path in (child, base):
        shutil.move(path, folder)
    base.symlink_to(folder / base.name)
    shutil.move(folder / child.name, place)
    done = run("vhd", "convert", child, place / "out.raw", code=None)
    assert done.returncode and base.name in done.stderr and not (place / "out.raw").exists()


def test_a_loop(folder):
    base, child = small_chain(folder, "vhd")
    identity = uuid.UUID(vhd("info", base)["id"])
    store(folder / "third.vhd", b"b" * MIB, "--parent", child).replace(base)
    set_vhd_id(base, identity)
    all_refuse(folder, DAMAGED, "loop", child)


@BOTH
def test_a_chain_past_the_limit(folder, suffix):
    """Each of the 64 disks holds one piece of the data."""
    data, disks = bytearray(256 * KIB), [folder / f"{level}.{suffix}" for level in range(65)]
    for level in range(64):
        data[level * 4 * KIB:(level + 1) * 4 * KIB] = bytes([level + 1]) * 4 * KIB
        store(disks[level], data, "--block-size", "1M" if suffix == "vhdx" else "512K",
              *(("--parent", disks[level - 1]) if level else ("--type", "dynamic")))
    assert vhd("check", disks[63])["layers"] == 64
    same(by_csvadm(disks[63]), data)
    same(by_libvhdi(*disks[:64]), data)
    refused(folder, USAGE, "at most 64", "convert", disks[0], disks[64], "--parent", disks[63])
    lower = store(folder / f"lower.{suffix}", data, "--parent", store(folder / f"new.{suffix}", data))
    run("vhd", "set-parent", disks[1], "--parent", lower, "--force")
    refused(folder, FOREIGN, "more than 64", "convert", disks[63], folder / "out.raw")


# ---- no space ----

@pytest.mark.parametrize("volume", [{"size": "256M"}], indirect=True)
@BOTH
def test_a_full_volume(mnt, suffix):
    data = generator(suffix).randbytes(8 * MIB)
    base = store(mnt / f"base.{suffix}", bytes(len(data)), "--type", "dynamic", "--block-size", "1M")
    child = store(mnt / f"child.{suffix}", data, "--parent", base)
    fixed = store(mnt / f"fixed.{suffix}", data[:MIB], *(["--block-size", "1M"] if suffix == "vhdx" else []))
    with open(mnt / "filler", "wb") as filler:
        with pytest.raises(OSError) as full:
            for at in range(0, 256 * MIB, MIB):
                os.posix_fallocate(filler.fileno(), at, MIB)
        assert full.value.errno == errno.ENOSPC
        filler.truncate(at - 2 * MIB)
        os.fsync(filler.fileno())
    for words in (["convert", child, mnt / "out.raw"], ["compact", child], ["resize", fixed, "--size", "64M"],
                  ["merge", child]):
        assert "space" in run("vhd", *words, code=1).stderr
    assert len(list(mnt.iterdir())) == 4 and vhd("check", child)["clean"] and vhd("check", fixed)["clean"]
    same(by_csvadm(fixed), data[:MIB])
    same(by_csvadm(child), data)
    (mnt / "filler").unlink()
    vhd("merge", child)
    same(by_csvadm(base), data)


def test_a_disk_that_does_not_fit_never_fills_the_volume(mnt, tmp_path):
    """Every guest with a thin disk would be paused, although the command gives the space back at once."""
    vhd("create", mnt / "small.vhd", "--size", "1M", "--type", "fixed")
    with open(mnt / "thin.raw", "wb") as thin:
        thin.truncate(20 << 30)
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", "-o", "preallocation=falloc", mnt / "a.qcow2", "64M"],
                   check=True)
    for words in (["vhd", "create", mnt / "big.vhd", "--size", "20G", "--type", "fixed"],
                  ["vhd", "resize", mnt / "small.vhd", "--size", "20G"], ["vhd", "share", mnt / "thin.raw"],
                  ["vhd", "resize", mnt / "a.qcow2", "--size", "20G"],
                  ["vm", "create", "big", "--size", "20G", "--volume", mnt, "--accel", "tcg"]):
        done = subprocess.run(["strace", "-fo", tmp_path / "trace", "-e", "fallocate", BIN / "csvadm", *words],
                              capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 1 and "space" in done.stderr and "ENOSPC" not in (tmp_path / "trace").read_text()
    # df is late to show what another node has freed, so the command waits for that.
    with open(mnt / "filler", "wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, 2 << 30)
    with subprocess.Popen([BIN / "csvadm", "vhd", "create", mnt / "fit.vhd", "--size", "3G", "--type", "fixed"]) as job:
        with pytest.raises(subprocess.TimeoutExpired):
            job.wait(1)
        assert os.statvfs(mnt).f_bavail * os.statvfs(mnt).f_frsize > 1 << 30
        (mnt / "filler").unlink()
    assert job.returncode == 0


# ---- killed ----

def kills(folder, rng, *words, every=None):
    """Runs the command from the same start again and again, and ends it before a system call that changes something.

    It takes the first and the last call of each kind, and a few others. Of the kind `every` it takes all.
    """
    start = {path: path.read_bytes() for path in folder.iterdir()}

    def reset():
        for path in folder.iterdir():
            path.unlink()
        for path, content in start.items():
            path.write_bytes(content)

    reset()  # fills the files' holes, as before each later run
    trace = run("vhd", *words, under=["strace", "-e", f"trace={CHANGES}"]).stderr
    counts = collections.Counter(re.findall(r"^(\w+)\(", trace, re.M))
    points = {(call, number) for call, count in counts.items() for number in (1, count)}
    points |= {(call, rng.randint(1, counts[call])) for call in rng.choices(sorted(counts.elements()), k=3)}
    points |= {(every, number + 1) for number in range(counts[every])}
    for call, number in sorted(points):
        print(f"killed at {call} number {number}")
        reset()
        run("vhd", *words, code=-9,
            under=["strace", "-o", "/dev/null", "-e", f"inject={call}:signal=KILL:when={number}"])
        yield


def killable_chain(folder, suffix, rng, depth):
    contents = [scribble(rng, bytes(2 * MIB), 2)]
    paths = [store(folder / f"0.{suffix}", contents[0], "--type", "dynamic", "--block-size", "1M")]
    for level in range(1, depth):
        contents.append(scribble(rng, contents[-1], 3))
        paths.append(store(folder / f"{level}.{suffix}", contents[-1], "--parent", paths[-1], "--block-size", "1M"))
    return paths, contents


def test_a_killed_convert_leaves_all_or_nothing(place):
    rng = generator(1)
    (source,), (data,) = killable_chain(place, "vhd", rng, 1)
    outcomes = set()
    for _ in kills(place, rng, "convert", source, place / "out.vhd", "--type", "dynamic"):
        outcomes.add(tuple(sorted(path.name for path in place.iterdir())))
        if (place / "out.vhd").exists():
            same(by_csvadm(place / "out.vhd"), data)
    assert outcomes == {("0.vhd",), ("0.vhd", "out.vhd")}


@BOTH
def test_a_killed_compact(folder, suffix):
    rng = generator(suffix)
    paths, contents = killable_chain(folder, suffix, rng, 2)
    for _ in kills(folder, rng, "compact", paths[0]):
        same(by_csvadm(paths[1]), contents[1])


@BOTH
def test_a_killed_merge_can_be_finished(folder, suffix):
    rng = generator(suffix)
    paths, contents = killable_chain(folder, suffix, rng, 3)
    for _ in kills(folder, rng, "merge", paths[1]):
        same(by_csvadm(paths[2]), contents[2])
        if len(vhd("info", paths[2])["chain"]) == 3:
            vhd("merge", paths[1])
            same(by_csvadm(paths[2]), contents[2])
        same(by_csvadm(paths[0]), contents[1])


@pytest.mark.parametrize("name, kind", [("d.vhd", "fixed"), ("d.vhd", "dynamic"), ("d.vhdx", "dynamic")])
def test_a_killed_resize_has_one_size_or_the_other(folder, name, kind):
    rng = generator(name + kind)
    data = scribble(rng, bytes(MIB), 3)
    path = store(folder / name, data, "--type", kind, *(["--block-size", "1M"] if kind == "dynamic" else []))
    for _ in kills(folder, rng, "resize", path, "--size", "3M"):
        found = by_csvadm(path)
        same(found, data if len(found) == MIB else data + bytes(2 * MIB))
        vhd("resize", path, "--size", "3M")
        same(by_csvadm(path), data + bytes(2 * MIB))


def test_ctrl_c_stops_the_work(folder):
    (_, child), contents = make_chain(folder, "vhd", generator(2), depth=2)
    interrupt = ["strace", "-o", "/dev/null", "-e", "inject=pwrite64:signal=INT:when=1"]
    for text, words in (("nothing was created", ["convert", child, folder / "out.vhd"]),
                        ("unchanged", ["compact", child]), ("run the merge again", ["merge", child])):
        assert text in run("vhd", *words, code=1, under=interrupt).stderr
    assert len(list(folder.iterdir())) == 2
    same(by_csvadm(child), contents[1])
