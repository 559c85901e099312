# SPDX-License-Identifier: GPL-2.0-or-later
"""volume freeze and thaw on one node: nothing is written meanwhile, nothing is lost, time is up when it is up."""
import errno
import json
import os
import shutil
import subprocess
import threading

import pytest

BLOCK = 4096


def adm(volume, *words, code=0):
    """What csvadm answers as JSON; its exit code must be `code`."""
    done = volume.csvadm("--json", *words, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return json.loads(done.stdout)


def copy_is_clean(volume, name):
    """A copy of the LUN as it is now: in order, nothing in a journal, mountable as a volume of its own."""
    copy = volume.dir / name
    shutil.copy(volume.image, copy)
    out = adm(volume, "volume", "new-uuid", copy)
    assert out["replayed"] == 0, out
    assert volume.csvadm("check", copy, check=False).returncode == 0
    return copy


class Writer:
    """A thread that does one call, which may wait."""

    def __init__(self, call):
        self.done = threading.Event()
        self.error = None
        self.thread = threading.Thread(target=self.run, args=(call,), daemon=True)
        self.thread.start()

    def run(self, call):
        try:
            call()
        except OSError as e:
            self.error = e
        self.done.set()

    def waits(self):
        return not self.done.wait(0.5)

    def ends(self):
        assert self.done.wait(45), "it still waits"  # less than the default freeze
        self.thread.join()
        assert self.error is None, self.error


@pytest.fixture(name="image")
def _image(mnt):
    """An image that is open for writing: its overwrites take the straight way."""
    fd = os.open(mnt / "disk.img", os.O_RDWR | os.O_CREAT)
    os.pwrite(fd, b"a" * BLOCK * 16, 0)
    os.fsync(fd)
    yield fd
    try:
        os.close(fd)
    except OSError as e:
        assert e.errno == errno.ENOTCONN  # csvfs was killed


def test_nothing_is_written(volume, mnt, image):
    (mnt / "sub").mkdir()
    (mnt / "old").write_text("old")
    quiet = os.open(mnt / "quiet", os.O_RDWR | os.O_CREAT)
    os.pwrite(quiet, b"q" * BLOCK, 0)
    os.pwrite(image, b"b" * BLOCK, 0)  # not synced: a freeze brings it to the LUN
    out = adm(volume, "volume", "freeze", mnt, "--timeout", "600")
    assert out["volume"] == "test" and out["timeout_s"] == 600 and out["frozen_since"]
    before = subprocess.run(["cksum", volume.image], check=True, capture_output=True).stdout
    writers = [
        Writer(lambda: os.pwrite(image, b"c" * BLOCK, 0)),
        Writer(lambda: (mnt / "sub" / "new").write_text("new")),
        Writer(lambda: os.truncate(mnt / "old", 1)),
        Writer(lambda: os.mkdir(mnt / "sub" / "dir")),
        Writer(lambda: os.utime(mnt / "disk.img")),
    ]
    assert all(w.waits() for w in writers)
    assert os.pread(image, BLOCK, 0) == b"b" * BLOCK  # reading goes on
    assert sorted(os.listdir(mnt)) == ["disk.img", "old", "quiet", "sub"]
    os.fsync(quiet)
    assert subprocess.run(["cksum", volume.image], check=True, capture_output=True).stdout == before
    copy = copy_is_clean(volume, "copy")
    assert adm(volume, "volume", "thaw", mnt)["frozen_ms"] >= 500
    for w in writers:
        w.ends()
    os.close(quiet)
    assert os.pread(image, BLOCK, 0) == b"c" * BLOCK
    assert (mnt / "sub" / "new").read_text() == "new" and (mnt / "old").read_text() == "o"
    with_block(copy, volume)


def with_block(copy, volume):
    """The copy, mounted, has what was written before the freeze and nothing of what came later."""
    where = volume.dir / "copy-mnt"
    where.mkdir()
    original, volume.image = volume.image, copy
    try:
        proc, line = volume.start(where=where)
        assert line.startswith("ok "), line
        assert sorted(os.listdir(where)) == ["disk.img", "old", "quiet", "sub"] and not os.listdir(where / "sub")
        assert (where / "old").read_text() == "old"
        assert (where / "disk.img").read_bytes()[:BLOCK] == b"b" * BLOCK
        subprocess.run(["umount", where], check=True, timeout=60)
        assert proc.wait(30) == 0
        proc.stderr.close()
    finally:
        volume.image = original


def test_time_is_up(volume, mnt, image):
    adm(volume, "volume", "freeze", mnt, "--timeout", "1")
    Writer(lambda: os.pwrite(image, b"d" * BLOCK, 0)).ends()
    why = adm(volume, "volume", "thaw", mnt, code=6)["error"]
    assert "ended by itself: its time was over" in why["message"] and "not to be trusted" in why["hint"]
    assert "the freeze has ended by itself" in volume.log.read_text()
    adm(volume, "volume", "thaw", mnt, code=4)  # told once


def test_refusals(volume, mnt):
    adm(volume, "volume", "thaw", mnt, code=4)
    adm(volume, "volume", "freeze", mnt, "--timeout", "0", code=2)
    adm(volume, "volume", "freeze", mnt, "--timeout", "3601", code=2)
    adm(volume, "volume", "freeze", volume.dir, code=2)
    assert adm(volume, "volume", "freeze", mnt)["timeout_s"] == 60
    adm(volume, "volume", "freeze", mnt, code=3)
    adm(volume, "volume", "thaw", mnt)
    adm(volume, "volume", "freeze", mnt)
    adm(volume, "volume", "thaw", mnt)


def test_ended_while_frozen(volume, mnt):
    """A csvfs that is told to end thaws: what waits is done, not lost."""
    adm(volume, "volume", "freeze", mnt)
    writer = Writer(lambda: os.mkdir(mnt / "late"))
    assert writer.waits()
    volume.proc.terminate()
    writer.ends()
    assert volume.wait_end() == 0
    assert "the freeze has ended by itself: it is unmounted" in volume.log.read_text()
    volume.check()
    volume.mount()
    assert os.listdir(mnt) == ["late"]


def test_killed_while_frozen(volume, mnt, image):
    """A crash while frozen: the volume is as it was frozen, without a replay of anything."""
    (mnt / "old").write_text("old")
    adm(volume, "volume", "freeze", mnt)
    volume.kill()
    copy_is_clean(volume, "copy")
    volume.mount()
    assert (mnt / "old").read_text() == "old"


def test_a_frozen_snapshot_is_mounted_read_only(volume, mnt, image):
    """The same volume before the freeze has a journal that must be replayed."""
    shutil.copy(volume.image, volume.dir / "crashed")
    adm(volume, "volume", "freeze", mnt)
    frozen = shutil.copy(volume.image, volume.dir / "frozen")
    volume.kill()
    options = [mnt, "-o", "ro,lock=local"]
    assert "must be replayed" in adm(volume, "mount", volume.dir / "crashed", *options, code=3)["error"]["message"]
    written = os.stat(frozen).st_mtime_ns
    adm(volume, "mount", frozen, *options)
    try:
        assert (mnt / "disk.img").read_bytes() == b"a" * BLOCK * 16
    finally:
        adm(volume, "umount", mnt)
    assert os.stat(frozen).st_mtime_ns == written
    volume.mount()


def test_read_only(volume):
    volume.mount()
    volume.umount()
    volume.mount("ro")
    adm(volume, "volume", "freeze", volume.mnt, code=1)
    volume.umount()
