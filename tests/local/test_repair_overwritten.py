# SPDX-License-Identifier: GPL-2.0-or-later
"""Whatever part of a LUN is overwritten, a repair gives a volume with every file whose own blocks survive.

RANGES=n tries that many random ranges on each volume.
"""
import json
import os
import random
import signal
import struct
import subprocess

import pytest

from conftest import BIN, ROOT
from test_repair import BLOCK, get, number, put, run

MIB = 1 << 20
SIZE = 192 * MIB
SEED = int(os.environ.get("SEED", "1"))
RANGES = int(os.environ.get("RANGES", "5"))
MARK = b"block of a file:"

pytestmark = pytest.mark.parametrize("volume", [{"size": "192M"}], indirect=True)


def fill(volume, folders, first=0):
    """Each folder's reserve fills a group, so that the next folder lies elsewhere."""
    for n in range(first, first + folders):
        folder = volume.mnt / f"vm{n}" / "disks"
        folder.mkdir(parents=True)
        for k in range(12):
            path = folder / f"disk{k}"
            with open(path, "wb") as file:
                for piece in range(150 if k == 0 else k):  # The first file's extents need tree nodes.
                    file.seek(piece * BLOCK * (2 if k == 0 else 1))
                    file.write((MARK + struct.pack("<QQ", path.stat().st_ino, piece)).ljust(BLOCK, b"."))
            os.setxattr(path, "user.owner", f"{n} {k}".encode() * (400 if k == 1 else 1))
        subprocess.run(["fallocate", "-l", "5M", folder.parent / "reserve"], check=True)
    volume.csvadm("clone", folder / "disk5", folder / "clone")


def files_of(volume):
    """inode: (path, content, attributes)"""
    paths = (path for path in volume.mnt.rglob("*") if path.is_file())
    return {path.stat().st_ino: (str(path.relative_to(volume.mnt)), b"" if path.name == "reserve" or
                                 path.stat().st_size == 5 * MIB else path.read_bytes(),
                                 {name: os.getxattr(path, name) for name in os.listxattr(path) if "csvfs" not in name})
            for path in paths}


class Scene:
    """An unmounted volume, its files, and the blocks that each of them needs."""

    def __init__(self, volume):
        self.volume, self.files = volume, files_of(volume)
        volume.umount()
        self.saved = f"{volume.image}.saved"
        subprocess.run(["cp", "--sparse=always", volume.image, self.saved], check=True)
        self.blocks = os.path.getsize(self.saved) // BLOCK
        self.own = {inode: {inode} for inode in self.files}
        data = {}
        with open(self.saved, "rb") as file:
            for block, page in enumerate(iter(lambda: file.read(BLOCK), b"")):
                if page.startswith(MARK):
                    data[page] = block
                elif page.startswith(b"CSVT") and number(page, 24) == block:
                    self.own.get(number(page, 32), set()).add(block)
        for inode, (_, content, _) in self.files.items():
            pages = (content[at:at + BLOCK] for at in range(0, len(content), BLOCK))
            self.own[inode] |= {data[page] for page in pages if any(page)}

    def overwrite(self, *ranges, byte=b"\0"):
        subprocess.run(["cp", "--sparse=always", self.saved, self.volume.image], check=True)
        with open(self.volume.image, "r+b") as file:
            for blocks in ranges:
                file.seek(blocks.start * BLOCK)
                file.write(byte * BLOCK * len(blocks))

    def repair(self, *ranges, options=()):
        """Returns the volume's name and the files."""
        code, told, stderr = run(self.volume, "--repair", *options)
        left = [finding for finding in told.get("findings", []) if not finding["repaired"]]
        assert code in (0, 1) and told["clean"], (ranges, stderr, left[:5])
        self.volume.mount()
        found = files_of(self.volume)
        (self.volume.mnt / "new").write_bytes(b"it takes writes")
        self.volume.umount()
        for inode, own in self.own.items():
            if not any(block in blocks for blocks in ranges for block in own):
                assert inode in found and found[inode][1:] == self.files[inode][1:], (ranges, self.files[inode][0])
        return told["volume"], found


@pytest.fixture(name="scene")
def _scene(volume):
    volume.mount()
    fill(volume, 8)
    return Scene(volume)


def format_anew(volume, size, name, *options):
    for length in (0, size):
        os.truncate(volume.image, length)
    volume.csvadm("format", volume.image, "--name", name, "--slots", "2", "--journal", "1M", *options)


def grown(volume):
    """It has a short group in its middle, an old copy of its superblock behind that, and added slots."""
    format_anew(volume, SIZE, "grown")
    volume.mount()
    fill(volume, 4)
    volume.csvadm("volume", "slots", volume.mnt, "--add", "2")
    os.truncate(volume.image, SIZE + 30 * MIB)
    volume.csvadm("volume", "grow", volume.mnt)
    fill(volume, 4, first=4)
    return Scene(volume)


def both_ends(scene):
    return range(256), range(scene.blocks - 256, scene.blocks)


def info(volume):
    told = json.loads(volume.csvadm("--json", "volume", "info", volume.image).stdout)
    return told | {"free": None, "slots": len(told["slots"]), "seed": number(get(volume.image, 0), 280)}


def groups_of(image):
    superblock = get(image, 0)
    return [number(superblock, 104) + n * number(superblock, 112) for n in range(number(superblock, 120, 4))]


def remove_copies(image, groups):
    """Makes the headers as release 0.3.0 writes them. Their checksums stay right."""
    for block in groups:
        header = get(image, block)
        if header.startswith(b"CSVA"):
            header[1144:1376], header[3984:] = bytes(232), bytes(112)
            put(image, block, header, seal=False)


def wipe_and_repair(volume):
    with open(volume.image, "r+b") as file:
        for offset in (0, os.path.getsize(volume.image) - MIB):
            os.pwrite(file.fileno(), bytes(MIB), offset)
    code, told, stderr = run(volume, "--repair")
    assert code == 1 and told["clean"], stderr


def test_both_ends(scene):
    before = info(scene.volume)
    scene.overwrite(*both_ends(scene))
    code, _, stderr = run(scene.volume)
    assert code == 8 and "--repair can search" in stderr
    assert scene.repair(*both_ends(scene)) == ("test", scene.files)
    assert info(scene.volume) == before


def test_both_ends_without_copies(scene):
    remove_copies(scene.saved, groups_of(scene.saved))
    scene.overwrite(*both_ends(scene))
    assert scene.repair(*both_ends(scene)) == ("recovered", scene.files)


@pytest.mark.parametrize("mounted", [False, True])
def test_copies_follow_each_change(volume, mounted):
    format_anew(volume, SIZE + MIB, "first", "--no-clones", *([] if mounted else ["--cluster", "far"]))
    changes = [["label", "second"], ["grow"], ["slots", "--add", "1"], ["upgrade"]] + [["new-uuid"]] * (not mounted)
    for verb, *words in changes:
        if verb == "grow":
            os.truncate(volume.image, SIZE + 30 * MIB)
        if mounted:
            volume.mount()
        volume.csvadm("volume", verb, volume.mnt if mounted else volume.image, *words)
        if mounted:
            volume.umount()
        volume.check()
        before = info(volume)
        wipe_and_repair(volume)
        assert info(volume) == before, verb


def test_only_a_writing_mount_adds_copies(volume):
    before, groups = info(volume), groups_of(volume.image)
    remove_copies(volume.image, groups)
    headers = [get(volume.image, block) for block in groups]
    volume.mount("ro")
    volume.umount()
    assert [get(volume.image, block) for block in groups] == headers
    volume.mount()
    volume.umount()
    wipe_and_repair(volume)
    assert info(volume) == before


def test_volume_in_a_guest_disk_is_no_copy(volume, tmp_path):
    """One guest has a volume of its own, and one has a renamed copy of this volume, which is newer."""
    format_anew(volume, 64 * MIB, "host")
    own, copy = tmp_path / "own.raw", tmp_path / "copy.raw"
    own.write_bytes(bytes(16 * MIB))
    volume.csvadm("format", own, "--name", "guest", "--slots", "1", "--journal", "1M")
    subprocess.run(["cp", "--sparse=always", volume.image, copy], check=True)
    volume.csvadm("volume", "label", copy, "guest")
    volume.mount()
    subprocess.run(["cp", "--sparse=always", own, copy, volume.mnt], check=True)
    volume.umount()
    before = info(volume)
    wipe_and_repair(volume)
    assert info(volume) == before


@pytest.mark.parametrize("place, copies", [("restored", True), ("restored", False), ("dropped", True)])
def test_killed_and_run_again(volume, place, copies):
    """The first added slot has lost its block and its group's header, so the repair drops both added slots."""
    scene = grown(volume)
    journal = number(get(scene.saved, 3), 88)
    header = max(block for block in groups_of(scene.saved) if block < journal)
    lost = (*both_ends(scene), range(header, header + 1))
    if not copies:
        remove_copies(scene.saved, groups_of(scene.saved))
    scene.overwrite(*lost)
    stop = volume.dir / "stop"
    stop.write_text(f"REPAIR.{place} die\n")
    done = subprocess.run([ROOT / "build" / "bugs" / "bin" / "csvadm", "check", "--repair", volume.image], check=False,
                          env=os.environ | {"CSV_STOP_FILE": str(stop)}, capture_output=True, text=True, timeout=120)
    assert done.returncode == -signal.SIGKILL
    assert ("has 2 slots now" in done.stderr) == (place == "dropped"), "the next run cannot know of the loss"
    proc, line = volume.start()
    proc.communicate(timeout=120)
    assert proc.returncode and "csvadm check --repair" in line
    assert scene.repair(*lost) == ("grown", scene.files)
    assert info(volume)["slots"] == 2
    volume.csvadm("volume", "slots", volume.image, "--add", "2")
    volume.check()


def test_journal_is_replayed_without_its_slot(scene):
    """The volume was in use when the power failed, and its newest file is only in the journal."""
    scene.volume.mount()
    with open(scene.volume.mnt / "newest", "wb", buffering=0) as file:
        file.write(b"acknowledged")
        os.fsync(file.fileno())
    subprocess.run(["cp", "--sparse=always", scene.volume.image, scene.saved], check=True)
    scene.volume.umount()
    scene.overwrite(*both_ends(scene))
    assert ("newest", b"acknowledged", {}) in scene.repair(*both_ends(scene))[1].values()


def test_start_of_an_enlarged_lun(scene):
    """The last superblock is no longer at the end, and nothing at all is lost."""
    before = json.loads(scene.volume.csvadm("--json", "volume", "info", scene.volume.image).stdout)
    scene.overwrite(range(256))
    os.truncate(scene.volume.image, SIZE + 64 * MIB)
    assert scene.repair(range(256)) == (before["name"], scene.files)
    assert number(get(scene.volume.image, 0), 96) == scene.blocks


def test_start_up_to_the_root_directory(scene):
    lost = range(number(get(scene.volume.image, 0), 136) + 256)
    scene.overwrite(lost)
    _, found = scene.repair(lost)
    assert any(path.startswith("lost+found/#") and path.endswith("/disks/disk7") for path, _, _ in found.values())


def test_other_filesystem_needs_force(scene):
    scene.overwrite(*both_ends(scene))
    subprocess.run(["mkswap", "-q", scene.volume.image], check=True, capture_output=True)
    code, _, stderr = run(scene.volume, "--repair")
    assert code == 8 and "swap" in stderr and "--force" in stderr
    assert get(scene.volume.image, 0).endswith(b"SWAPSPACE2")
    assert scene.repair(*both_ends(scene), options=["--force"])[1] == scene.files


def test_user_chooses_between_two_formats(volume):
    """The earlier format's groups lie elsewhere, so their headers are still there."""
    earlier = json.loads(volume.csvadm("--json", "volume", "info", volume.image).stdout)["uuid"]
    later = json.loads(volume.csvadm("--json", "format", volume.image, "--name", "later", "--slots", "3", "--journal",
                                     "1M", "--force").stdout)["uuid"]
    volume.mount()
    fill(volume, 1)
    scene = Scene(volume)
    scene.overwrite(*both_ends(scene))
    code, _, stderr = run(volume, "--repair")
    assert code == 8 and earlier in stderr and later in stderr and "--uuid" in stderr
    assert scene.repair(*both_ends(scene), options=["--uuid", later])[1] == scene.files
    code, _, stderr = run(volume, "--repair", "--uuid", earlier)
    assert code == 8 and "the superblock of another volume" in stderr


def test_lun_without_a_volume_is_not_written(volume, tmp_path):
    empty = tmp_path / "empty"
    empty.write_bytes(bytes(16 * MIB))
    done = subprocess.run([BIN / "csvadm", "check", empty, "--repair"], capture_output=True, text=True, check=False)
    assert done.returncode == 8 and "no other trace" in done.stderr and not any(empty.read_bytes())


def test_long_search_is_announced_and_can_be_stopped(volume, tmp_path):
    empty = tmp_path / "empty"
    empty.touch()
    os.truncate(empty, 8 << 40)
    with subprocess.Popen([BIN / "csvadm", "check", empty, "--repair"], stderr=subprocess.PIPE, text=True,
                          preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as proc:
        try:
            assert "Ctrl-C" in proc.stderr.readline()
            proc.send_signal(signal.SIGINT)
            assert proc.wait(120) == -signal.SIGINT
        finally:
            proc.kill()
    assert empty.stat().st_blocks == 0


@pytest.mark.parametrize("kind", ["plain", "grown"])
def test_random_ranges(request, volume, kind):
    """Half of the rounds lose both ends too, and a third have no copies. Most ranges begin or end near a file."""
    print(f"SEED={SEED}")
    choose = random.Random(f"{SEED} {kind}")
    scene = grown(volume) if kind == "grown" else request.getfixturevalue("scene")
    for _ in range(RANGES):
        ranges = list(both_ends(scene)) if choose.random() < 0.5 else []
        for _ in range(choose.choice((1, 1, 2))):
            edge = choose.choice((*choose.sample(sorted(scene.files), 3), choose.randrange(scene.blocks)))
            other = edge + choose.choice((-1, 1)) * int(2 ** choose.uniform(0, 15))
            ranges.append(range(max(min(edge, other), 0), min(max(edge, other), scene.blocks)))
        scene.overwrite(*ranges, byte=choose.choice((b"\0", b"\xa5")))
        if choose.randrange(3) == 0:
            remove_copies(volume.image, groups_of(scene.saved))
        scene.repair(*ranges)
