# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm check --online: finds damage of a volume in use, and nothing where there is none."""
import json
import os
import subprocess
import threading

import pytest

import wounds
from conftest import ROOT, fsync


def online(volume, what=None):
    """Exit code and JSON of a check."""
    done = volume.csvadm("--json", "check", "--online", what or volume.image, check=False)
    assert (done.stderr == "") == (done.returncode != 4)  # what to do about it
    return done.returncode, json.loads(done.stdout)


def codes(said):
    return sorted(finding["code"] for finding in said["findings"])


def churn(folder, stop):
    """Makes, renames, fills, links, marks and removes files, as fast as it can."""
    number = 0
    while not stop.is_set():
        number += 1
        path = folder / f"{number}.new"
        path.write_bytes(b"x" * (number * 977 % 60000))
        os.link(path, folder / f"{number}")
        os.setxattr(path, "user.a", b"a" * (number % 5000))
        os.rename(path, folder / f"{number}.old")
        (folder / f"{number}.d").mkdir()
        if number > 300:
            os.unlink(folder / f"{number - 300}")
            os.unlink(folder / f"{number - 300}.old")
            os.rmdir(folder / f"{number - 300}.d")


@pytest.fixture(name="busy")
def _busy(mnt):
    """Two directories in which much goes on."""
    stop, workers = threading.Event(), []
    for name in ("one", "two"):
        (mnt / name).mkdir()
        workers.append(threading.Thread(target=churn, args=(mnt / name, stop)))
        workers[-1].start()
    yield mnt
    stop.set()
    for worker in workers:
        worker.join()


def test_in_use_and_whole(volume, mnt):
    (mnt / "d").mkdir()
    (mnt / "f").write_bytes(b"f" * 100000)
    before = volume.image.stat().st_mtime_ns
    done = volume.csvadm("check", volume.image, check=False)
    assert done.returncode == 8 and "in use" in done.stderr
    for what in (volume.image, mnt):
        code, said = online(volume, what)
        assert (code, said["clean"], said["findings"], said["notes"]) == (0, True, [], [])
        assert said["volume"] == "test"
    assert volume.image.stat().st_mtime_ns >= before
    (mnt / "f").write_bytes(b"it goes on")


def test_unmounted_too(volume):
    volume.mount()
    (volume.mnt / "f").touch()
    volume.umount()
    assert online(volume)[0] == 0


def test_busy_and_whole(volume, busy):
    """A look in the middle of things finds what never was: none of that is told."""
    for _ in range(60):
        code, said = online(volume)
        assert (code, said["findings"]) == (0, [])
    assert len(list(busy.glob("*/*.old"))) > 200


def test_wound_is_found(volume, mnt):
    (mnt / "untouched").touch()
    number = (mnt / "untouched").stat().st_ino
    fsync(volume.mnt)
    wounds.wait_home(volume.image, number)
    old = wounds.change(volume.image, number, wounds.NLINK, 5)
    try:
        code, said = online(volume)
        assert code == 4 and not said["clean"] and codes(said) == ["inode-nlink"]
        assert said["findings"][0]["inode"] == number
    finally:
        wounds.restore(volume.image, number, old)
    assert online(volume)[0] == 0


def test_log_gives_the_reason_for_eio(volume, mnt):
    (mnt / "file").touch()
    number = (mnt / "file").stat().st_ino
    volume.umount()
    old = wounds.read(volume.image, number)
    wounds.restore(volume.image, number, old[:-1] + bytes([old[-1] ^ 1]))
    volume.mount()
    try:
        with pytest.raises(OSError, match="Input/output error"):
            (mnt / "file").stat()
        assert "a request fails with EIO: bad checksum" in volume.log.read_text()
    finally:
        wounds.restore(volume.image, number, old)


def test_wound_is_found_while_much_goes_on(volume, busy):
    (busy / "d").mkdir()
    (busy / "d" / "untouched").write_bytes(b"x" * 10000)
    number = (busy / "d" / "untouched").stat().st_ino
    fsync(volume.mnt)
    wounds.wait_home(volume.image, number)
    old = wounds.change(volume.image, number, 96, 77)  # its count of blocks
    try:
        code, said = online(volume)
        assert code == 4 and codes(said) == ["inode-blocks"]
    finally:
        wounds.restore(volume.image, number, old)


def test_it_has_no_repair_and_wants_one_name(volume):
    done = volume.csvadm("check", "--online", check=False)
    assert done.returncode == 16 and done.stderr.count("\n") == 1
    done = volume.csvadm("check", "--online", "/nonexistent/lun", check=False)
    assert done.returncode == 8


def test_memory_image_is_not_locked(volume, mnt):
    """It takes nothing that keeps another check, or csvfs, from the device."""
    (mnt / "f").touch()
    first = subprocess.Popen([ROOT / "build" / "bin" / "csvadm", "check", "--online", volume.image])
    assert online(volume)[0] == 0
    assert first.wait(60) == 0
