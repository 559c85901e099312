# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm check --repair on a volume in a file, end to end; what it does about each kind of damage is in
tests/unit/test_repair.c."""
import hashlib
import json
import os
import signal
import subprocess

import pytest

from conftest import BIN, ROOT

pytestmark = pytest.mark.parametrize("volume", [{"size": "256M"}], indirect=True)

BLOCK = 4096
SUPER_COPY = 129


def _crc32c(data):
    """CRC32C, bit by bit: slow and independent of the project's."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def get(image, block):
    with open(image, "rb") as file:
        file.seek(block * BLOCK)
        return bytearray(file.read(BLOCK))


def put(image, block, data, seal=True):
    if seal:
        data[4:8] = bytes(4)
        data[4:8] = _crc32c(bytes(data)).to_bytes(4, "little")
    with open(image, "r+b") as file:
        file.seek(block * BLOCK)
        file.write(data)


def number(data, at, size=8):
    return int.from_bytes(data[at:at + size], "little")


def digest(path):
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def tree(mnt):
    """Every path with its attributes and content."""
    seen = {}
    for folder, _, files in os.walk(mnt):
        for path in [folder] + [os.path.join(folder, name) for name in files]:
            st = os.lstat(path)
            what = os.readlink(path) if os.path.islink(path) else digest(path) if os.path.isfile(path) else ""
            times = 0 if os.path.isdir(path) else st.st_mtime_ns
            seen[os.path.relpath(path, mnt)] = (st.st_mode, st.st_uid, st.st_gid, times, what)
    return seen


def fill(mnt):
    for n in range(120):
        (mnt / f"file number {n}").write_bytes(os.urandom(n * 100))
    (mnt / "deep" / "er").mkdir(parents=True)
    (mnt / "deep" / "er" / "large.vhd").write_bytes(os.urandom(8 << 20))
    os.symlink("../large.vhd", mnt / "deep" / "link")
    os.link(mnt / "file number 7", mnt / "deep" / "other name of 7")
    os.setxattr(mnt / "file number 9", "user.comment", b"x" * 3000)


@pytest.fixture(name="filled")
def _filled(volume):
    """A volume that is not mounted, and what is on it."""
    volume.mount()
    fill(volume.mnt)
    before = tree(volume.mnt)
    volume.umount()
    return volume, before


def run(volume, *words):
    done = volume.csvadm("--json", "check", volume.image, *words, check=False)
    return done.returncode, json.loads(done.stdout) if done.stdout else {}, done.stderr


def expect_as_before(volume, before):
    volume.mount()
    after = tree(volume.mnt)
    volume.umount()
    after.pop("lost+found", None)
    assert after == before


def test_clean_volume_is_not_written(filled):
    volume, before = filled
    old = digest(volume.image)
    code, told, _ = run(volume, "--repair")
    assert (code, told["clean"], told["findings"], told["lost"]) == (0, True, [], [])
    assert digest(volume.image) == old
    expect_as_before(volume, before)


def test_headers_and_bitmaps_come_back(filled):
    """Group header, first bitmap, a slot and the primary superblock are overwritten: nothing that users see is lost."""
    volume, before = filled
    start = number(get(volume.image, 0), 104)
    for block in (start, start + 1, 2, 0):
        put(volume.image, block, bytearray(os.urandom(BLOCK)), seal=False)
    code, told, _ = run(volume)
    assert code == 4 and not told["clean"] and not any(f["repaired"] for f in told["findings"])
    code, told, _ = run(volume, "--repair")
    assert code == 1 and told["clean"] and told["findings"] and all(f["repaired"] for f in told["findings"])
    old = digest(volume.image)
    assert run(volume, "--repair")[0] == 0
    assert digest(volume.image) == old
    assert run(volume)[0] == 0
    expect_as_before(volume, before)


def test_new_files_avoid_a_damaged_group(filled):
    volume, _ = filled
    put(volume.image, number(get(volume.image, 0), 104), bytearray(BLOCK), seal=False)  # the header of group 0
    volume.mount()
    (volume.mnt / "new").mkdir()
    fill(volume.mnt / "new")
    before = tree(volume.mnt)
    volume.umount()
    lines = [line for line in volume.log.read_text().splitlines() if "is damaged" in line]
    assert len(lines) == 1 and "allocation group 0" in lines[0] and "check --repair" in lines[0]
    assert run(volume, "--repair")[0] == 1
    expect_as_before(volume, before)


def test_root_comes_back_from_its_leaves(filled):
    volume, before = filled
    root = number(get(volume.image, 0), 136)
    put(volume.image, root, bytearray(BLOCK), seal=False)
    assert run(volume)[0] == 4
    code, told, err = run(volume, "--repair")
    assert code == 1 and told["clean"], err
    expect_as_before(volume, before)


def test_what_a_lost_directory_named_is_in_lost_found(filled):
    """A directory's block, small enough to hold all its names, is overwritten: its files are found again."""
    volume, before = filled
    volume.mount()
    block = (volume.mnt / "deep").stat().st_ino & 0xffffffffff
    volume.umount()
    assert get(volume.image, block)[:4] == b"CSVI"
    put(volume.image, block, bytearray(BLOCK), seal=False)
    code, _, err = run(volume)
    assert code == 4 and "csvadm check --repair" in err
    code, told, err = run(volume, "--repair")
    assert code == 1 and told["clean"] and told["lost"] and not err, err
    assert told["inodes"] > 120 and not told["notes"]  # as it is now
    volume.mount()
    after = tree(volume.mnt)
    volume.umount()
    assert {entry["path"] for entry in told["lost"] if entry["path"]} == \
        {"/"} | {f"/{path}" for path in after if os.path.dirname(path) == "lost+found"}
    assert any(entry["path"] == "/" and "entry deep is gone" in entry["text"] for entry in told["lost"])
    kept = {path: entry for path, entry in after.items() if not path.startswith("lost+found")}
    assert kept == {path: entry for path, entry in before.items() if not path.startswith("deep")}
    assert after["lost+found"][0] & 0o7777 == 0o700
    found = sorted(entry[-1] for path, entry in after.items() if path.startswith("lost+found") and entry[-1])
    assert found == sorted(before[path][-1] for path in ("deep/er/large.vhd", "deep/link"))
    assert run(volume)[0] == 0


def set_mark(image):
    """Incompatible feature bit 1 in every copy of the superblock: a repair was cut."""
    for block in (SUPER_COPY, os.path.getsize(image) // BLOCK - 1, 0):
        data = get(image, block)
        assert data[:4] == b"CSVS"
        data[88:96] = (number(data, 88) | 2).to_bytes(8, "little")
        put(image, block, data)


def test_mark_keeps_mounts_away_until_repaired(filled):
    volume, before = filled
    set_mark(volume.image)
    proc, line = volume.start()
    _, err = proc.communicate(timeout=30)
    assert proc.returncode != 0 and not line.startswith("ok")
    assert "csvadm check --repair" in line + err
    code, told, _ = run(volume)
    assert code == 4 and [f["code"] for f in told["findings"]] == ["repair-cut"]
    assert volume.csvadm("volume", "label", volume.image, "other", check=False).returncode == 9
    assert run(volume, "--repair")[0] == 1
    assert run(volume, "--repair")[0] == 0
    expect_as_before(volume, before)


# Where the test build dies (CSV_STOP): before the repair has decided, behind the first block that it wrote home, and with all of
# them there.  Each other cut is made in process, by tests/unit/test_repair_cut.c.
STOPS = ("emptied", "home", "done")


def wound(volume):
    """A group's header and bitmap, a slot, and a directory whose files are in lost+found then."""
    volume.mount()
    deep = (volume.mnt / "deep").stat().st_ino & 0xffffffffff
    volume.umount()
    start = number(get(volume.image, 0), 104)
    for block in (start, start + 1, 2, deep):
        put(volume.image, block, bytearray(BLOCK), seal=False)


def mounted_tree(volume):
    volume.mount()
    try:
        return tree(volume.mnt)
    finally:
        volume.umount()


def test_killed_and_run_again(filled):
    """It dies at each step; run again, all is as if it had not been killed, and until then nobody can mount the volume."""
    volume, _ = filled
    wound(volume)
    damaged = volume.dir / "damaged"
    subprocess.run(["cp", "--sparse=always", volume.image, damaged], check=True)
    assert run(volume, "--repair")[0] == 1
    whole = mounted_tree(volume)
    assert "lost+found" in whole
    stop = volume.dir / "stop"
    for place in STOPS:
        subprocess.run(["cp", "--sparse=always", damaged, volume.image], check=True)
        stop.write_text(f"REPAIR.{place} die\n")
        done = subprocess.run([ROOT / "build" / "bugs" / "bin" / "csvadm", "check", "--repair", volume.image], check=False,
                              env=os.environ | {"CSV_STOP_FILE": str(stop)}, capture_output=True, timeout=120)
        assert done.returncode == -signal.SIGKILL, place
        proc, line = volume.start()
        proc.communicate(timeout=30)
        assert proc.returncode and "csvadm check --repair" in line, (place, line)
        code, told, err = run(volume, "--repair")
        assert code == 1 and told["clean"], (place, told, err)
        assert mounted_tree(volume) == whole, place


def test_mounted_volume_is_refused(volume):
    volume.mount()
    assert run(volume, "--repair")[0] == 8
    done = volume.csvadm("check", "--repair", volume.image, check=False)
    assert done.returncode == 8 and done.stderr.count("\n") == 1 and done.stderr.startswith("csvadm: ")
    volume.umount()


def test_fsck_repairs(filled, tmp_path):
    volume, before = filled
    fsck = tmp_path / "fsck.csvfs"
    fsck.symlink_to(BIN / "csvadm")

    def code(*options):
        return subprocess.run([fsck, *options, volume.image], check=False, capture_output=True, timeout=120).returncode

    for option in ("-y", "-p", "-a"):
        put(volume.image, 2, bytearray(BLOCK), seal=False)  # slot 1
        assert code("-n") == 4
        assert code(option) == 1
        assert code() == 0
    assert code("-n", "-y") == 16
    expect_as_before(volume, before)
