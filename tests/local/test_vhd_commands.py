# SPDX-License-Identifier: GPL-2.0-or-later
"""What each `csvadm vhd` command does to disks that are not in use."""
import json
import os
import shutil

import pytest

from test_terminal import on_terminal
from vhds import (BUSY, DAMAGED, MIB, MISSING, SIZE, USAGE, _folder, _place, _shared_volume, by_csvadm,  # noqa: F401
                  by_libvhdi, by_qemu, generator, make_chain, patch, qemu, refused, run, same, scribble, store, vhd)

BOTH = pytest.mark.parametrize("suffix", ["vhd", "vhdx"])


@BOTH
@pytest.mark.parametrize("kind", ["fixed", "dynamic"])
def test_create(place, suffix, kind):
    path = place / f"d.{suffix}"
    made = vhd("create", path, "--size", "40M", *(["--type", kind] if kind != "fixed" else []))
    assert (made["format"], made["type"], made["virtual_size"], made["image"]) == (suffix, kind, 40 * MIB, True)
    assert (made["allocated"] >= 40 * MIB) == (kind == "fixed")
    judged = json.loads(qemu("qemu-img", "info", "--output=json", "-f", {"vhd": "vpc"}.get(suffix, suffix), path))
    assert judged["virtual-size"] == 40 * MIB
    child = vhd("create", place / f"c.a{suffix}", "--parent", path)
    assert (child["format"], child["type"], child["virtual_size"]) == (suffix, "differencing", 40 * MIB)
    assert child["parent"]["id"] == made["id"] == vhd("info", path)["id"]


def test_create_the_largest_vhdx(place):
    made = vhd("create", place / "d.VHDX", "--size", "64T", "--type", "dynamic", "--block-size", "256M",
               "--logical-sector-size", "4096")
    assert (made["virtual_size"], made["block_size"], made["logical_sector_size"]) == (64 << 40, 256 * MIB, 4096)
    assert vhd("check", place / "d.VHDX")["clean"]


def test_create_warns(place):
    for name, text in (("a.raw", "suffix .vhd"), ("a.qcow2", "suffix .vhd"), ("a.avhdx", "differencing")):
        assert text in run("vhd", "create", place / name, "--size", "1M").stderr
        assert vhd("info", place / name)["type"] == "fixed"
    small = run("vhd", "create", place / "b.vhd", "--size", "1M", "--type", "dynamic", "--block-size", "2K")
    assert "qemu-img misreads" in small.stderr


@pytest.mark.parametrize("volume", [{"size": "3T"}], indirect=True)
def test_create_warns_of_a_vhd_that_windows_refuses(mnt):
    assert "2040 GiB" in run("vhd", "create", mnt / "d.vhd", "--size", "2041G").stderr


def test_create_refuses(place, folder):
    base, outside = place / "base.vhdx", store(folder / "outside.vhdx", bytes(MIB), "--type", "dynamic")
    vhd("create", base, "--size", "1M", "--type", "dynamic")
    for code, text, name, options in (
            (USAGE, "2040", "d.vhd", ["--size", "2041G", "--type", "dynamic"]),
            (USAGE, "block", "d.vhdx", ["--size", "1M", "--block-size", "3M"]),
            (USAGE, "sector", "d.vhd", ["--size", "1M", "--logical-sector-size", "4096"]),
            (USAGE, "--parent", "d.vhdx", ["--type", "differencing"]),
            (USAGE, "only a differencing", "d.vhdx", ["--type", "fixed", "--parent", base]),
            (USAGE, "size of its parent", "d.vhdx", ["--size", "2M", "--parent", base]),
            (USAGE, "parent", "d.vhd", ["--parent", base]),
            (USAGE, "same volume", "d.vhdx", ["--parent", outside]),
            (MISSING, "none.vhdx", "d.vhdx", ["--parent", place / "none.vhdx"]),
            (1, "space", "d.vhdx", ["--size", "1T"])):
        refused(place, code, text, "create", place / name, *options)


@BOTH
def test_info_shows_the_chain_after_it_has_moved(place, suffix):
    (place / "vm").mkdir()
    paths, contents = make_chain(place / "vm", suffix, generator(suffix))
    (place / "vm").rename(place / "moved")
    paths = [place / "moved" / path.name for path in paths]
    paths[0] = paths[0].rename(paths[0].with_name(paths[0].name.upper()))
    chain = vhd("info", paths[2])["chain"]
    assert [(layer["path"], layer["type"]) for layer in chain] == [
        (str(paths[2]), "differencing"), (str(paths[1]), "differencing"), (str(paths[0]), "dynamic")]
    assert str(paths[0]) in run("vhd", "info", paths[2]).stdout
    assert vhd("check", paths[2])["layers"] == 3
    vhd("convert", paths[2], place / "flat.raw")
    same((place / "flat.raw").read_bytes(), contents[2])


def test_info_of_other_files(place, folder):
    (place / "empty.vhdx").write_bytes(b"")
    (place / "plain.vhd").write_bytes(bytes(MIB))
    assert [vhd("info", place / name)["type"] for name in ("empty.vhdx", "plain.vhd")] == ["raw", "raw"]
    path = store(folder / "d.vhdx", bytes(MIB), "--type", "dynamic")
    assert (vhd("info", path)["format"], vhd("info", path)["lease"]) == ("vhdx", None)
    assert vhd("info", shutil.copy(path, place / "no-suffix"))["format"] == "vhdx"
    refused(folder, USAGE, "not on a csvfs volume", "info", store(folder / "d.raw", bytes(MIB)))


def test_a_damaged_disk_still_has_a_lease(place):
    path = store(place / "d.vhd", bytes(MIB))
    patch(path, -500, b"x")
    info = json.loads(run("--json", "vhd", "info", path, code=DAMAGED).stdout)
    assert info["type"] == "unknown" and "checksum" in info["problem"] and info["lease"]


def test_a_vhd_that_the_first_release_named_vhdx(place):
    data = scribble(generator(1), bytes(4 * MIB))
    path = store(place / "d.vhd", data).rename(place / "d.vhdx")
    assert (vhd("info", path)["format"], vhd("info", path)["type"]) == ("vhd", "fixed")
    same(by_csvadm(path), data)


def test_convert_through_every_kind(place):
    data = scribble(generator(2), bytes(SIZE - 512)) + b"odd"
    source = place / "start.raw"
    source.write_bytes(data)
    for number, (suffix, kind) in enumerate((("vhd", "dynamic"), ("vhdx", "fixed"), ("vhd", "fixed"),
                                             ("vhdx", "dynamic"), ("raw", "fixed"), ("img", "dynamic"))):
        made = vhd("convert", source, place / f"{number}.{suffix}", "--type", kind)
        assert made["image"] and made["virtual_size"] == SIZE and (kind == "dynamic" or made["allocated"] >= SIZE)
        source = place / f"{number}.{suffix}"
    same(source.read_bytes(), data.ljust(SIZE, b"\0"))
    assert made["allocated"] < SIZE


def test_convert_skips_holes(place):
    with open(place / "d.raw", "wb") as raw:
        raw.seek((1 << 40) - 4)
        raw.write(b"last")
    vhd("convert", place / "d.raw", place / "d.vhdx", "--type", "dynamic")
    vhd("convert", place / "d.raw", place / "same.avhdx", "--parent", place / "d.vhdx")
    assert vhd("convert", place / "same.avhdx", place / "back.raw")["allocated"] <= MIB
    with open(place / "back.raw", "rb") as raw:
        raw.seek((1 << 40) - 6)
        assert raw.read() == b"\0\0last"


def test_convert_refuses(folder):
    source = store(folder / "d.vhd", bytes(MIB), "--type", "dynamic")
    qemu("qemu-img", "create", "-f", "qcow2", folder / "q.qcow2", "1M")
    misnamed = shutil.copy(source, folder / "d.bak")
    os.mkfifo(folder / "fifo.raw")
    for code, text, words in ((BUSY, "exists", [source, source]), (USAGE, "qemu-img", [source, folder / "n.qcow2"]),
                              (USAGE, "qcow2", [folder / "q.qcow2", folder / "n.vhd"]),
                              (USAGE, "--source-format vhd", [misnamed, folder / "n.raw"]),
                              (USAGE, "regular file", [folder / "fifo.raw", folder / "n.vhd"]),
                              (MISSING, "none.vhd", [folder / "none.vhd", folder / "n.raw"]),
                              (MISSING, "folder", [source, folder / "none" / "n.raw"])):
        refused(folder, code, text, "convert", *words)
    same(by_csvadm(misnamed, "--source-format", "vhd"), bytes(MIB))


@BOTH
@pytest.mark.parametrize("name", ["guest.raw", "guest.img", "guest.vhd"])
def test_a_guest_cannot_plant_a_header(folder, suffix, name):
    """The guest fills its disk with a true child of another guest's disk."""
    secret = store(folder / f"secret.{suffix}", b"secret.." * (MIB // 8), "--type", "dynamic", "--block-size", "1M")
    planted = store(folder / f"planted.{suffix}", by_csvadm(secret), "--parent", secret)
    data = planted.read_bytes()
    planted.unlink()
    guest = folder / name
    if guest.suffix == ".vhd":
        store(guest, bytes(len(data)))
    else:
        guest.touch()
    patch(guest, 0, data)
    trace = folder / "trace"
    run("vhd", "convert", guest, folder / "out.raw", under=["strace", "-o", trace, "-e", "trace=%file"])
    same((folder / "out.raw").read_bytes(), data)
    assert "secret." not in trace.read_text()
    if guest.suffix != ".img":
        run("vhd", "resize", guest, "--size", "16M")
        same(by_csvadm(guest), data.ljust(16 * MIB, b"\0"))
    else:
        refused(folder, USAGE, "--format raw", "resize", guest, "--size", "16M")


@pytest.mark.parametrize("name, kind", [("d.raw", "fixed"), ("d.vhd", "fixed"), ("d.vhd", "dynamic"),
                                        ("d.vhdx", "fixed"), ("d.vhdx", "dynamic")])
def test_resize(place, name, kind):
    data = scribble(generator(name + kind), bytes(MIB + 4096), 4)
    path = store(place / name, data, "--type", kind, *(["--block-size", "1M"] if name == "d.vhdx" else []))
    for _ in range(2):
        assert vhd("resize", path, "--size", "4M")["virtual_size"] == 4 * MIB
    same(by_qemu(path), data.ljust(4 * MIB, b"\0"))
    refused(place, USAGE, "shrinking", "resize", path, "--size", "3M")


def qcow2_facts(path):
    return json.loads(qemu("qemu-img", "info", "--output=json", "-f", "qcow2", path))


def test_resize_qcow2(place):
    base, path, data = place / "base.qcow2", place / "a,b=c.qcow2", scribble(generator("qcow2"), bytes(MIB + 4096), 4)
    qemu("qemu-img", "convert", "-f", "raw", "-O", "qcow2", store(place / "d.raw", data), base)
    qemu("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", base, path)
    os.chown(path, 65534, 65534)  # who may not read the backing file
    base.chmod(0o600)
    for _ in range(2):
        grown = vhd("resize", path, "--size", "4M")
        assert (grown["format"], grown["type"], grown["virtual_size"]) == ("qcow2", "qcow2", 4 * MIB)
    assert (qcow2_facts(path)["virtual-size"], qcow2_facts(path)["backing-filename"]) == (4 * MIB, str(base))
    qemu("qemu-img", "compare", "-f", "qcow2", "-F", "raw", path, place / "d.raw")
    refused(place, USAGE, "shrinking", "resize", path, "--size", "3M")
    with open(path, "r+b"):
        refused(place, BUSY, "in use", "resize", path, "--size", "8M")
    refused(place, USAGE, "not a qcow2 image", "resize", place / "d.raw", "--size", "8M", "--format", "qcow2")

    qemu("qemu-img", "create", "-f", "qcow2", "-o", "preallocation=falloc", place / "full.img", "2M")
    refused(place, USAGE, "--format qcow2", "resize", place / "full.img", "--size", "8M")
    assert vhd("resize", place / "full.img", "--size", "8M", "--format", "qcow2")["allocated"] >= 8 * MIB
    qemu("qemu-img", "create", "-f", "qcow2", "-o", f"data_file={place}/other", place / "split.qcow2", "1M")
    refused(place, USAGE, "external data file", "resize", place / "split.qcow2", "--size", "8M")


@BOTH
def test_compact_keeps_content_children_and_attributes(place, suffix):
    path = store(place / f"d.{suffix}", b"x" * 6 * MIB, "--type", "dynamic", "--block-size", "1M")
    data = bytes(5 * MIB) + b"x" * MIB
    vhd("merge", store(place / f"zeros.{suffix}", data, "--parent", path))
    vhd("create", place / f"child.{suffix}", "--parent", path)
    os.chown(path, 1234, 5678)
    os.chmod(path, 0o640)
    os.setxattr(path, "user.note", b"kept")
    (place / f"link.{suffix}").symlink_to(path.name)
    before = path.stat().st_size
    assert vhd("compact", place / f"link.{suffix}")["image"]
    after = path.stat()
    assert after.st_size <= before - 5 * MIB and (after.st_uid, after.st_gid, after.st_mode) == (1234, 5678, 0o100640)
    assert os.getxattr(path, "user.note") == b"kept" and len(list(place.iterdir())) == 3
    same(by_qemu(path), data)
    same(by_csvadm(place / f"child.{suffix}"), data)
    os.link(path, place / "second")
    refused(place, USAGE, "hard links", "compact", path)


@BOTH
def test_merge_a_chain_from_the_middle(place, suffix):
    paths, contents = make_chain(place, suffix, generator(suffix), depth=4)
    merged = vhd("merge", paths[2])
    assert (merged["path"], merged["removed"]) == (str(paths[1]), str(paths[2]))
    same(by_libvhdi(paths[0], paths[1], paths[3]), contents[3])
    vhd("merge", paths[3])
    vhd("merge", paths[1])
    assert list(place.iterdir()) == [paths[0]]
    same(by_qemu(paths[0]), contents[3])
    refused(place, USAGE, "has no parent", "merge", paths[0])


@BOTH
def test_a_parent_with_another_child_is_not_changed(place, suffix):
    for name in ("base", "a", "far/away", "copy"):
        (place / name).mkdir(parents=True)
    base = store(place / "base" / f"t.{suffix}", b"x" * MIB, "--type", "dynamic", "--block-size", "1M")
    child = store(place / "a" / f"a.{suffix}", b"y" * MIB, "--parent", base)
    other = place / "far/away" / f"b.{suffix}"
    vhd("create", other, "--parent", base)
    refused(place, BUSY, str(other), "merge", child)
    refused(place, BUSY, "and 1 more", "resize", base, "--size", "2M")
    vhd("set-parent", other, "--parent", shutil.copy(base, place / "copy"))
    vhd("merge", child)
    same(by_csvadm(other), b"x" * MIB)
    same(by_csvadm(base), b"y" * MIB)


@BOTH
def test_set_parent(folder, suffix):
    (base, child), contents = make_chain(folder, suffix, generator(suffix), depth=2)
    (folder / "é dir").mkdir()
    moved = base.rename(folder / "é dir" / f"𝄞.{suffix}")
    assert base.name in run("vhd", "info", child).stderr
    twin = store(folder / f"twin.{suffix}", contents[0], "--type", "dynamic")
    refused(folder, DAMAGED, "--force", "set-parent", child, "--parent", twin)
    assert vhd("set-parent", child, "--parent", moved)["chain"][1]["path"] == str(moved)
    same(by_csvadm(child), contents[1])
    vhd("set-parent", child, "--parent", twin, "--force")
    same(by_libvhdi(twin, child), contents[1])
    refused(folder, USAGE, "loop", "set-parent", child, "--parent", child, "--force")
    refused(folder, USAGE, "has no parent", "set-parent", twin, "--parent", moved)


def test_progress_on_a_terminal(folder):
    (_, child), _ = make_chain(folder, "vhd", generator(3), depth=2)
    for activity, words in (("converting", ["convert", child, folder / "d.raw"]), ("compacting", ["compact", child]),
                            ("merging", ["merge", child])):
        shown = on_terminal("vhd", *words)
        assert f"\r{activity}: " in shown and "% of 5" in shown and "\r\x1b[Kpath: " in shown
