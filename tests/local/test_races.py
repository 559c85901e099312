# SPDX-License-Identifier: GPL-2.0-or-later
"""Names that another node makes between two requests of one system call: the test build lies once, of a moment ago."""
import errno
import os
import threading
import time

import pytest

from conftest import ROOT, as_user

USER = 4711
RACE = ROOT / "build" / "bugs" / "bin"


@pytest.fixture(name="lie")
def _lie(volume, monkeypatch):
    """Says, once, of a name that exists that it does not."""
    stop = volume.dir / "stop"
    monkeypatch.setenv("CSV_STOP_FILE", str(stop))
    volume.bin = RACE
    volume.mount()
    os.chmod(volume.mnt, 0o777)

    def arm(name="f", how="lie"):
        stop.unlink(missing_ok=True)
        volume.remount()  # a name that the kernel knows would be looked up once more before
        stop.write_text(f"LOOKUP.{name} {how}\n")

    yield arm
    assert not stop.exists(), "it was not looked up"
    volume.umount()
    volume.check()


def test_create_of_existing(volume, lie):
    path = volume.mnt / "f"
    path.write_bytes(b"secret")
    os.chmod(path, 0o600)
    lie()
    fd = os.open(path, os.O_CREAT | os.O_RDWR)
    assert os.read(fd, 10) == b"secret"
    os.close(fd)


def test_create_asks_for_permission(volume, lie):
    path = volume.mnt / "f"
    path.write_bytes(b"secret")
    os.chmod(path, 0o600)

    def steal():
        os.close(os.open(path, os.O_CREAT | os.O_RDWR))

    lie()
    assert as_user(USER, steal) == errno.EACCES
    os.chmod(path, 0o444)
    lie()
    assert as_user(USER, steal) == errno.EACCES
    lie()
    assert as_user(USER, lambda: os.close(os.open(path, os.O_CREAT))) == 0


def test_create_truncates(volume, lie):
    path = volume.mnt / "f"
    path.write_bytes(b"old")
    lie()
    os.close(os.open(path, os.O_CREAT | os.O_TRUNC | os.O_RDWR))
    assert path.read_bytes() == b""


def test_create_follows_symlink(volume, lie):
    os.symlink("target", volume.mnt / "l")
    lie("l")
    os.close(os.open(volume.mnt / "l", os.O_CREAT | os.O_RDWR))
    assert (volume.mnt / "target").exists()
    lie("l")
    with pytest.raises(OSError) as e:
        os.open(volume.mnt / "l", os.O_CREAT | os.O_RDWR | os.O_NOFOLLOW)
    assert e.value.errno == errno.ELOOP


def test_create_of_fifo_and_directory(volume, lie):
    os.mkfifo(volume.mnt / "p")
    lie("p")
    os.close(os.open(volume.mnt / "p", os.O_CREAT | os.O_RDWR))
    (volume.mnt / "d").mkdir()
    lie("d")
    with pytest.raises(IsADirectoryError):
        os.open(volume.mnt / "d", os.O_CREAT | os.O_RDWR)


def test_create_that_loses_again_and_again(volume, lie):
    """Then ESTALE is all that can be said, but to the owner, who has nothing to be asked."""
    path = volume.mnt / "f"
    path.write_bytes(b"secret")
    os.chmod(path, 0o600)
    os.symlink("f", volume.mnt / "l")
    lie("f", "lies")
    fd = os.open(path, os.O_CREAT | os.O_RDWR)
    assert os.read(fd, 10) == b"secret"
    os.close(fd)
    for name, flags in (("f", os.O_TRUNC), ("l", 0)):
        lie(name, "lies")
        with pytest.raises(OSError) as e:
            os.open(volume.mnt / name, os.O_CREAT | os.O_RDWR | flags)
        assert e.value.errno == errno.ESTALE
    lie("f", "lies")
    assert as_user(USER, lambda: os.open(path, os.O_CREAT)) == errno.ESTALE
    (volume.dir / "stop").unlink()
    os.chmod(path, 0o444)
    lie("f", "lies")
    with pytest.raises(OSError) as e:  # root's by capability, which is not for us to say
        os.open(path, os.O_CREAT | os.O_RDWR)
    assert e.value.errno == errno.ESTALE
    (volume.dir / "stop").unlink()
    assert path.read_bytes() == b"secret"


def test_exclusive_create(volume, lie):
    (volume.mnt / "f").touch()
    lie()
    with pytest.raises(FileExistsError):
        os.open(volume.mnt / "f", os.O_CREAT | os.O_EXCL | os.O_RDWR)
    lie()
    with pytest.raises(FileExistsError):
        os.mkdir(volume.mnt / "f")


def test_sticky_bit_of_what_the_name_means_now(volume, lie):
    """The name that a rename replaces has come since the kernel looked, and is somebody else's."""
    os.chmod(volume.mnt, 0o1777)
    (volume.mnt / "theirs").touch()
    assert as_user(USER, lambda: (volume.mnt / "mine").touch()) == 0

    def take():
        os.rename(volume.mnt / "mine", volume.mnt / "theirs")

    assert as_user(USER, take) == errno.EPERM
    lie("theirs")
    assert as_user(USER, take) == errno.EPERM
    assert (volume.mnt / "mine").exists()


def test_one_lookup_does_not_keep_others_waiting(volume, lie):
    """While the lookup of one name waits, other names of the directory can be looked up, and it can be listed."""
    for name in ("f", "g"):
        (volume.mnt / name).touch()
    lie("f", "hold")
    held = volume.dir / "stop.held"
    threads = [threading.Thread(target=os.stat, args=(volume.mnt / "f",), daemon=True)]
    threads[0].start()
    while not held.exists():
        time.sleep(0.01)
    try:
        for call, what in ((os.stat, volume.mnt / "g"), (os.listdir, volume.mnt)):
            threads.append(threading.Thread(target=call, args=(what,), daemon=True))
            threads[-1].start()
            threads[-1].join(100)
            assert not threads[-1].is_alive(), call
        assert threads[0].is_alive()
    finally:
        held.unlink()
    threads[0].join(100)
    assert not threads[0].is_alive()
