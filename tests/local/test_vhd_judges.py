# SPDX-License-Identifier: GPL-2.0-or-later
"""qemu-img and libvhdi read what csvadm writes, and csvadm reads what QEMU and Windows have written.

VHD_SAMPLES names a folder with files `NAME.gz`. The folder's `README.md` has one table row for each: `| NAME | maker
| type, size | result |`. The result is the disk's SHA-256, or a text with the word "checksum", or for a differencing
disk a text that ends in a comma and the name of its missing parent.
"""
import gzip
import hashlib
import json
import os
import pathlib
import re
import struct
import subprocess
import tempfile
import uuid

import pytest

from vhds import (DAMAGED, KIB, MIB, MISSING, QEMU_FORMAT, SIZE, _folder, by_csvadm, by_libvhdi, by_qemu,  # noqa: F401
                  generator, libvhdi, make_chain, patch, qemu, ranges, read_pieces, refused, run, same, scribble,
                  set_vhd_id, set_vhdx_id, store, vhd, view)


def write_with_qemu(rng, path, disk):
    data, commands = bytearray(disk), []
    for at, length in ranges(rng, len(data), 12):
        byte = rng.randrange(256)
        data[at:at + length] = bytes([byte]) * length
        commands += ["-c", f"write -P {byte} {at} {length}"]
    qemu("qemu-io", "-t", "unsafe", "-f", QEMU_FORMAT[path.suffix], *commands, path)
    return bytes(data)


@pytest.mark.parametrize("name, options", [
    ("d.vhd", ""), ("d.vhd", "--type dynamic"), ("d.vhd", "--type dynamic --block-size 512K"),
    ("d.vhdx", "--block-size 1M"), ("d.vhdx", "--type dynamic"), ("d.vhdx", "--type dynamic --block-size 1M"),
    ("d.vhdx", "--type dynamic --block-size 2M --physical-sector-size 512")])
def test_both_judges_read_our_disk_and_qemu_writes_on(folder, name, options):
    rng = generator(name + options)
    data = scribble(rng, bytes(SIZE))
    path = store(folder / name, data, *options.split())
    same(by_qemu(path), data)
    same(by_libvhdi(path), data)
    data = write_with_qemu(rng, path, data)
    same(by_csvadm(path), data)


@pytest.mark.parametrize("name, smallest", [("d.vhd", 12), ("d.vhdx", 20)])
def test_qemu_reads_every_block_size(folder, name, smallest):
    """The data straddles the end of the first block. QEMU misreads a VHD with blocks of less than 4 KiB."""
    raw, path, piece = folder / "d.raw", folder / name, generator(name).randbytes(6 * KIB)
    for block in (1 << shift for shift in range(smallest, 29)):
        with open(raw, "wb") as file:
            file.truncate(block + 64 * KIB)
            file.seek(block - 3 * KIB)
            file.write(piece)
        assert vhd("convert", raw, path, "--type", "dynamic", "--block-size", block)["block_size"] == block
        with tempfile.NamedTemporaryFile() as out:
            window = {"driver": "raw", "offset": block - 4 * KIB, "size": 8 * KIB, "file": {
                "driver": QEMU_FORMAT[path.suffix], "file": {"driver": "file", "filename": str(path)}}}
            qemu("qemu-img", "convert", "json:" + json.dumps(window), out.name)
            same(out.read(), bytes(KIB) + piece + bytes(KIB))
        path.unlink()


def test_libvhdi_reads_our_disk_with_large_sectors(folder):
    data = scribble(generator(1), bytes(SIZE))
    path = store(folder / "d.vhdx", data, "--type", "dynamic", "--block-size", "1M", "--logical-sector-size", "4096")
    with libvhdi(path) as disk:
        assert disk.get_bytes_per_sector() == 4096
    same(by_libvhdi(path), data)
    assert vhd("convert", path, folder / "copy.vhdx", "--type", "dynamic")["logical_sector_size"] == 4096
    assert "sectors of 4096 bytes" in run("vhd", "convert", path, folder / "d.raw").stderr
    same((folder / "d.raw").read_bytes(), data)


@pytest.mark.parametrize("name, kind, options", [
    ("d.vhd", "fixed", "force_size=on"), ("d.vhd", "dynamic", "force_size=on"), ("d.vhd", "dynamic", "force_size=off"),
    ("d.vhdx", "fixed", "block_size=1M"), ("d.vhdx", "dynamic", "block_size=1M"),
    ("d.vhdx", "dynamic", "block_size=2M,block_state_zero=off")])
def test_we_read_and_change_what_qemu_wrote(folder, name, kind, options):
    path = folder / name
    qemu("qemu-img", "create", "-f", QEMU_FORMAT[path.suffix], "-o", f"subformat={kind},{options}", path, SIZE)
    rng = generator(name + kind + options)
    data = write_with_qemu(rng, path, by_qemu(path))
    info = vhd("info", path)
    assert (info["format"], info["virtual_size"]) == (path.suffix[1:], len(data))
    assert vhd("check", path)["clean"]
    same(by_csvadm(path), data)
    data = scribble(rng, data)
    vhd("merge", store(folder / f"child{path.suffix}", data, "--parent", path))
    same(by_qemu(path), data)
    vhd("resize", path, "--size", "9M")
    same(by_qemu(path), data.ljust(9 * MIB, b"\0"))


@pytest.mark.parametrize("suffix, base, options", [
    ("vhd", "dynamic", ()), ("vhd", "fixed", ("--block-size", "512K")), ("vhdx", "dynamic", ("--block-size", "1M")),
    ("vhdx", "fixed", ())])
def test_libvhdi_reads_our_chain(folder, suffix, base, options):
    paths, contents = make_chain(folder, suffix, generator(suffix + base), base=base, options=options)
    same(by_libvhdi(*paths[:2]), contents[1])
    same(by_libvhdi(*paths), contents[2])
    vhd("compact", paths[1])
    same(by_libvhdi(*paths), contents[2])
    vhd("convert", paths[2], folder / "flat.vhd", "--type", "dynamic")
    same(by_qemu(folder / "flat.vhd"), contents[2])
    vhd("merge", paths[1])
    same(by_qemu(paths[0]), contents[1])
    same(by_libvhdi(paths[0], paths[2]), contents[2])


def has_dirty_log(path):
    done = subprocess.run(["qemu-img", "info", "-f", "vhdx", path], capture_output=True, text=True, check=False)
    return "contains a log that needs to be replayed" in done.stderr


def test_qemu_replays_our_log(folder):
    """A merge is killed at each sync. Both replays must give the same disk."""
    data = bytes(SIZE)
    parent = store(folder / "empty.vhdx", data, "--type", "dynamic", "--block-size", "1M")
    child = store(folder / "child.avhdx", scribble(generator(2), data, 4), "--parent", parent)
    start, dirty = {path: path.read_bytes() for path in (parent, child)}, 0
    for sync in range(1, 100):
        killer = ["strace", "-o", "/dev/null", "-e", f"inject=fdatasync:signal=KILL:when={sync}"]
        if run("vhd", "merge", child, code=None, under=killer).returncode == 0:
            break
        if has_dirty_log(parent):
            ours = by_csvadm(parent)
            qemu("qemu-img", "check", "-r", "all", "-f", "vhdx", parent)
            same(by_qemu(parent), ours)
            dirty += ours != data
        for path, content in start.items():
            path.write_bytes(content)
    assert dirty and not child.exists()


def test_we_replay_qemus_log(folder):
    """qemu-io is stopped at each of its first writes to the file."""
    path, copy, dirty = folder / "d.vhdx", folder / "copy.vhdx", 0
    qemu("qemu-img", "create", "-f", "vhdx", "-o", "block_size=1M,block_state_zero=off", path, "4M")
    start = path.read_bytes()
    for writes in range(1, 12):
        # Each write moves blkdebug to its next state, and the last state fails all I/O.
        rules = "".join(f'[set-state]\nevent = "pwritev"\nstate = "{n}"\nnew_state = "{n + 1}"\n'
                        for n in range(1, writes + 1))
        (folder / "rules").write_text(f'{rules}[inject-error]\nevent = "pwritev"\nstate = "{writes + 1}"\n')
        path.write_bytes(start)
        subprocess.run(["qemu-io", "-t", "unsafe", "-f", "vhdx", "-c", "write -P 7 1M 64k",
                        f"blkdebug:{folder}/rules:{path}"], capture_output=True, timeout=60, check=False)
        if not has_dirty_log(path):
            continue
        copy.write_bytes(path.read_bytes())
        qemu("qemu-img", "check", "-r", "all", "-f", "vhdx", copy)
        expected = by_qemu(copy)
        same(by_csvadm(path), expected)
        vhd("resize", path, "--size", "5M")
        same(by_qemu(path), expected + bytes(MIB))
        dirty += expected[MIB] == 7
    assert dirty


# ---- public files, which are not part of this project ----

SAMPLES = os.environ.get("VHD_SAMPLES")


def sample_rows():
    """(file, kind, size, expected result) from the table in the folder's README.md."""
    text = (pathlib.Path(SAMPLES) / "README.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| (\S+) \| [^|]+ \| (\w+), (\d+) \| (.+?) \|$", text, re.M)
    assert len(rows) == len(list(pathlib.Path(SAMPLES).glob("*.gz"))) > 0
    return rows


def data_ranges(path):
    with open(path, "rb", buffering=0) as file:
        end, size = 0, path.stat().st_size
        while end < size:
            try:
                start = file.seek(end, os.SEEK_DATA)
            except OSError:  # ENXIO: only a hole follows
                return
            end = file.seek(start, os.SEEK_HOLE)
            yield start, end


@pytest.mark.parametrize("suffix", ["vhd", "vhdx"])
def test_libvhdi_reads_an_empty_child(folder, suffix):
    data = generator(suffix).randbytes(SIZE)
    base = store(folder / f"base.{suffix}", data, "--type", "dynamic")
    same(by_libvhdi(base, store(folder / f"child.a{suffix}", data, "--parent", base)), data)


def misread_by_libvhdi(child):
    """Offsets of a VHD's sectors whose bit is clear but follows a set bit in its byte. libvhdi takes them for set."""
    data = child.read_bytes()
    table, entries, block_size = struct.unpack_from(">Q4xII", data, 512 + 16)
    for block, place in enumerate(struct.unpack_from(f">{entries}I", data, table)):
        for number, byte in enumerate(data[place * 512:place * 512 + block_size // 4096]):
            yield from (block * block_size + (number * 8 + bit) * 512 for bit in range(8)
                        if byte >> (8 - bit) and not byte & 0x80 >> bit)


def read_on_patterned_parent(child, info):
    """The parent gets the name and identity that the child records, and a pattern around all the child's data."""
    size, pattern, out = info["virtual_size"], child.with_name("pattern.raw"), child.with_name("out.raw")
    parent = child.with_name(info["parent"]["path"].rpartition("\\")[2].upper())
    with open(pattern, "wb") as file:
        file.truncate(size)
    for _ in range(2):
        parent.unlink(missing_ok=True)
        out.unlink(missing_ok=True)
        run("vhd", "convert", pattern, parent, "--type", "dynamic", "--block-size", "2M")
        (set_vhd_id if info["format"] == "vhd" else set_vhdx_id)(parent, uuid.UUID(info["parent"]["id"]))
        vhd("convert", child, out)
        with open(pattern, "r+b") as file:
            for start, end in data_ranges(out):
                file.seek(max(start - 16 * KIB, 0))
                file.write(b"parent.." * ((min(end + 16 * KIB, size) - file.tell()) // 8))
    seen, misread = b"", list(misread_by_libvhdi(child)) if info["format"] == "vhd" else []
    with libvhdi(parent, child) as judge, open(out, "rb") as ours:
        for start, end in data_ranges(pattern):
            ours.seek(start)
            found = ours.read(end - start)
            expected = bytearray(read_pieces(judge, start, end, 512))
            for at in (at - start for at in misread if start <= at < end):
                expected[at:at + 512] = b"parent.." * 64
            same(found, expected)
            seen += found
    assert b"parent.." in seen and seen.replace(b"parent..", b"").strip(b"\0")
    return parent, out


def write_by_merge(path, raw, *parents):
    """Changes a sample beside its data and at its end. `raw` has the sample's content, and gets the same changes."""
    size, rng, places = raw.stat().st_size, generator(path.name), list(data_ranges(raw))
    starts = [min(end, size - 64 * KIB) // (8 * KIB) * 8 * KIB for _, end in places[:4]] + [size - 64 * KIB]
    for at in starts:
        patch(raw, at, rng.randbytes(64 * KIB))
    vhd("convert", raw, path.with_name("top" + path.suffix), "--parent", path)
    vhd("merge", path.with_name("top" + path.suffix))
    assert vhd("check", path)["clean"]
    vhd("convert", path, path.with_name("merged.raw"))
    qemu("qemu-img", "compare", "-f", "raw", "-F", "raw", raw, path.with_name("merged.raw"))
    with libvhdi(*parents, path) as judge, open(raw, "rb") as expected:
        for at in starts:
            expected.seek(at)
            same(read_pieces(judge, at, at + 64 * KIB, 512), expected.read(64 * KIB))


if SAMPLES:
    @pytest.mark.parametrize("name, kind, size, expected", sample_rows(), ids=[row[0] for row in sample_rows()])
    def test_sample(folder, name, kind, size, expected):
        path = folder / name
        path.write_bytes(gzip.decompress((pathlib.Path(SAMPLES) / f"{name}.gz").read_bytes()))
        if "checksum" in expected:
            refused(folder, DAMAGED, "checksum", "convert", path, folder / "out.raw")
            assert "type: raw" not in run("vhd", "info", path, code=DAMAGED).stdout
            return
        info = json.loads(run("--json", "vhd", "info", path).stdout)
        assert (info["type"], info["virtual_size"]) == (kind, int(size))
        if kind == "differencing":
            refused(folder, MISSING, expected.rpartition(", ")[2], "convert", path, folder / "out.raw")
            parent, raw = read_on_patterned_parent(path, info)
            write_by_merge(path, raw, parent)
        else:
            assert vhd("check", path)["clean"]
            assert hashlib.sha256(by_csvadm(path)).hexdigest() == expected
            vhd("convert", path, folder / "out.raw")
            write_by_merge(path, folder / "out.raw")
            same(by_qemu(path), (folder / "out.raw").read_bytes())

    @pytest.mark.parametrize("name, expected", [(row[0], row[3]) for row in sample_rows() if " " not in row[3]])
    def test_view_of_a_sample(mnt, name, expected):
        path = mnt / name
        path.write_bytes(gzip.decompress((pathlib.Path(SAMPLES) / f"{name}.gz").read_bytes()))
        data = view(path).read_bytes()
        assert hashlib.sha256(data).hexdigest() == expected
        data = scribble(generator(name), data)
        with view(path).open("r+b") as disk:
            disk.write(data)
        same(by_qemu(path), data)
