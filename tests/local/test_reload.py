# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm node reload with lock=local: what stays, and what happens if the new csvfs fails (R1, R2)."""
import errno
import fcntl
import json
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from conftest import BIN, ROOT
from harness.wait import wait_until
from test_checkpoints import Guest, Vm, _stop, with_chains  # noqa: F401
from vhds import generator, make_chain, opened, refuses, same, vhd, view

STOPPING = ROOT / "build" / "bugs" / "bin"  # its csvfs can be stopped at named places
BLOCK, MIB = 4096, 1 << 20


def reload(mnt, programs=BIN, code=0):
    done = subprocess.run([programs / "csvadm", "--json", "node", "reload", mnt], capture_output=True, text=True,
                          timeout=60, check=False)
    assert done.returncode == code, done.stderr
    if code == 0:
        assert [v["result"] for v in json.loads(done.stdout)["volumes"]] == ["reloaded"]
    return done.stderr


def program_of(pid):
    return pathlib.Path(os.readlink(f"/proc/{pid}/exe"))


def server_of(volume):
    """The one csvfs that has the volume's image."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        try:
            words = path.read_bytes().split(b"\0")
        except OSError:
            continue
        if words[0].endswith(b"/csvfs") and bytes(volume.image) in words:
            found.append(int(path.parent.name))
    assert len(found) == 1, found
    return found[0]


class Writer(threading.Thread):
    """Writes records all over a disk without flushing, and reads an older one back after each."""

    def __init__(self, path, seed):
        super().__init__(daemon=True)
        self.fd = os.open(path, os.O_RDWR)
        self.rng, self.written, self.count, self.error, self.stop = generator(seed), {}, 0, None, False
        self.start()

    def run(self):
        places, size = [], os.fstat(self.fd).st_size
        try:
            while not self.stop:
                at = self.rng.randrange(size // BLOCK) * BLOCK
                self.written[at] = struct.pack("<QQ", at, self.count) * (BLOCK // 16)
                assert os.pwrite(self.fd, self.written[at], at) == BLOCK
                places.append(at)
                at = self.rng.choice(places)
                assert os.pread(self.fd, BLOCK, at) == self.written[at]
                self.count += 1
        except (OSError, AssertionError) as error:
            self.error = error

    def advance(self):
        goal = self.count + 20
        wait_until("more writes", lambda: self.count >= goal or self.error)
        assert not self.error

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop = True
        self.join(30)
        os.close(self.fd)

    def verify(self, path):
        assert not self.error
        with opened(path, os.O_RDONLY) as fd:
            assert [at for at, record in self.written.items() if os.pread(fd, BLOCK, at) != record] == []


def make_disks(mnt):
    with open(mnt / "thin.raw", "wb") as file:
        file.truncate(64 * MIB)
    vhd("create", mnt / "base.vhdx", "--type", "dynamic", "--size", "64M", "--block-size", "1M")
    vhd("create", mnt / "child.avhdx", "--parent", mnt / "base.vhdx", "--block-size", "1M")
    return mnt / "thin.raw", view(mnt / "child.avhdx")


# Safety rules: R1
def test_no_write_is_lost(volume, mnt):
    raw, vhdx = make_disks(mnt)
    descriptors = []
    with Writer(raw, 1) as one, Writer(vhdx, 2) as two:
        for _ in range(10):
            one.advance()
            two.advance()
            reload(mnt)
            descriptors.append(len(os.listdir(f"/proc/{volume.proc.pid}/fd")))
    assert min(descriptors[-3:]) <= max(descriptors[:3])
    assert server_of(volume) == volume.proc.pid
    volume.remount()
    one.verify(raw)
    two.verify(vhdx)
    vhd("check", mnt / "child.avhdx")


def another_may_write(path):
    done = subprocess.run(["dd", f"of={path}", "count=0", "conv=notrunc"], capture_output=True, check=False)
    return done.returncode == 0


# Safety rules: R1
def test_open_files_and_directories_stay(mnt):
    (mnt / "gone").mkdir()
    (mnt / "unlinked").write_bytes(b"u" * (8 * MIB))
    with opened(mnt / "unlinked") as unlinked, opened(mnt / "gone", os.O_RDONLY) as folder, \
            opened(mnt, os.O_TMPFILE | os.O_RDWR) as unnamed, opened(mnt / "disk.img", os.O_RDWR | os.O_CREAT) as image:
        os.unlink(mnt / "unlinked")
        os.rmdir(mnt / "gone")
        os.write(unnamed, b"named later")
        lease = vhd("info", mnt / "disk.img")["lease"]
        reload(mnt)
        free = os.statvfs(mnt).f_bfree
        assert os.pread(unlinked, 4, 8 * MIB - 2) == b"uu"
        assert os.fstat(folder).st_nlink == 0
        os.link(f"/proc/self/fd/{unnamed}", "named", dst_dir_fd=(root := os.open(mnt, os.O_PATH)), follow_symlinks=True)
        os.close(root)
        assert (mnt / "named").read_bytes() == b"named later"
        assert vhd("info", mnt / "disk.img")["lease"] == lease
        assert not another_may_write(mnt / "disk.img")
        os.pwrite(image, b"still leased", 0)
    wait_until("the unlinked file to be freed", lambda: os.statvfs(mnt).f_bfree > free + 2000)
    wait_until("the lease to end", lambda: another_may_write(mnt / "disk.img"))


def test_views_keep_their_nodes_and_parents(mnt):
    (mnt / "vm").mkdir()
    paths, contents = make_chain(mnt / "vm", "vhdx", generator(3))
    with opened(view(paths[2]), os.O_RDONLY) as fd:
        before = os.fstat(fd)
        os.rename(mnt / "vm", mnt / "moved")
        reload(mnt)
        assert os.fstat(fd) == before
        same(os.pread(fd, len(contents[2]), 0), contents[2])
        refuses(errno.EBUSY, os.open, mnt / "moved" / paths[0].name, os.O_WRONLY)
    os.unlink(mnt / "moved" / paths[0].name)


def test_container_that_was_overwritten_under_its_reader(mnt):
    """Only that view fails, as it does without a reload. It works again when the container does."""
    paths, contents = make_chain(mnt, "vhdx", generator(6))
    with opened(view(paths[2]), os.O_RDONLY) as fd, opened(paths[2]) as container:
        headers = os.pread(container, MIB, 0)
        os.pwrite(container, bytes(MIB), 0)
        reload(mnt)
        with pytest.raises(OSError):
            os.pread(fd, BLOCK, 0)
        os.pwrite(container, headers, 0)
        same(os.pread(fd, len(contents[2]), 0), contents[2])


def test_cached_acl_is_still_invalidated(mnt):
    """The kernel keeps an ACL until csvfs invalidates it, and chmod changes its mask."""
    entries = (1, 6, ~0), (2, 4, 4711), (4, 0, ~0), (16, 6, ~0), (32, 0, ~0)
    with opened(mnt / "file", os.O_RDWR | os.O_CREAT) as fd:
        acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
        os.setxattr(fd, "system.posix_acl_access", acl)
        before = os.getxattr(fd, "system.posix_acl_access")
        reload(mnt)
        os.fchmod(fd, 0o600)
        assert os.getxattr(fd, "system.posix_acl_access") != before


def waiter(path, call):
    """A process that waits for a lock, once its request is with csvfs."""
    # Background jobs ignore SIGINT.
    script = ("import fcntl, signal; signal.signal(signal.SIGINT, signal.default_int_handler); "
              f"f = open({str(path)!r}, 'r+'); print(flush=True); fcntl.{call}(f, fcntl.LOCK_EX)")
    child = subprocess.Popen(["/usr/bin/python3", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    with child.stdout:
        child.stdout.readline()
    wait_until("the request", lambda: pathlib.Path(f"/proc/{child.pid}/stat").read_text().split()[2] == "S")
    return child


@pytest.mark.parametrize("call", ["lockf", "flock"])
def test_locks_and_their_waiters_stay(mnt, call):
    with open(mnt / "file", "w") as file:
        getattr(fcntl, call)(file, fcntl.LOCK_EX)
        patient, interrupted = waiter(mnt / "file", call), waiter(mnt / "file", call)
        reload(mnt)
        reload(mnt)
        interrupted.send_signal(signal.SIGINT)
        assert interrupted.wait(30) == -signal.SIGINT
        assert patient.poll() is None
    assert patient.wait(30) == 0


def test_idle_handle_stays_idle(mnt):
    """QEMU's lock on byte 201 alone makes the disk a backing file. The next write takes the lease again."""
    def lease():
        return vhd("info", mnt / "base.img")["lease"]

    with opened(mnt / "base.img", os.O_RDWR | os.O_CREAT) as fd:
        held = lease()
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi", fcntl.F_RDLCK, 0, 201, 1, 0))
        wait_until("the lease to go", lambda: lease()["mode"] != held["mode"])
        reload(mnt)
        assert lease()["mode"] != held["mode"]
        os.pwrite(fd, b"x", 0)
        assert (lease()["mode"], lease()["epoch"]) == (held["mode"], held["epoch"] + 1)


@with_chains
def test_checkpoints_between_reloads(volume, stop):
    vm = Vm(volume.mnt, "a.vhdx", "b.vhd")
    with Guest(vm.disks) as guest, ThreadPoolExecutor(1) as pool:
        stop.write_text("CHECKPOINT.prepared hold")
        creating = pool.submit(vm.do, "create", "one")
        wait_until("the checkpoint", (volume.dir / "stop.held").exists)
        assert "a checkpoint is being created" in reload(volume.mnt, code=3)
        (volume.dir / "stop.held").unlink()
        creating.result()
        for words in (("create", "two"), ("delete", "one"), ("delete", "two")):
            reload(volume.mnt)
            guest.advance()
            vm.do(*words)
        reload(volume.mnt)
        guest.advance()
    assert vm.counts() == [guest.count] * 2


def test_commands_at_the_same_time_take_turns(mnt):
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(reload, [mnt] * 16))


def test_read_only_mount(volume):
    volume.mount()
    (volume.mnt / "file").write_bytes(b"text")
    volume.umount()
    volume.mount("ro")
    with opened(volume.mnt / "file", os.O_RDONLY) as fd:
        reload(volume.mnt)
        assert os.read(fd, 9) == b"text"
    volume.umount()


# Safety rules: R3
def test_volume_stays_exclusive(volume, mnt):
    reload(mnt)
    assert volume.csvadm("check", "--repair", volume.image, check=False).returncode != 0
    second, line = volume.start()
    second.communicate()
    assert line.startswith("error busy")


# Safety rules: R1
def test_refused_while_frozen(volume, mnt):
    volume.csvadm("volume", "freeze", mnt)
    assert "the volume is frozen" in reload(mnt, STOPPING, code=3)
    assert program_of(volume.proc.pid) == (BIN / "csvfs").resolve()
    volume.csvadm("volume", "thaw", mnt)
    reload(mnt, STOPPING)
    assert program_of(volume.proc.pid) == STOPPING / "csvfs"


def test_thaw_still_reports_a_freeze_that_ended(volume, mnt):
    volume.csvadm("volume", "freeze", mnt, "--timeout", "1")
    wait_until("the end of the freeze", lambda: "has ended by itself" in volume.log.read_text())
    (mnt / "file").touch()
    reload(mnt)
    assert "not to be trusted" in volume.csvadm("volume", "thaw", mnt, check=False).stderr


def test_block_device_stays_exclusive(volume):
    device = subprocess.run(["losetup", "--find", "--show", volume.image], capture_output=True, text=True, check=True)
    file, volume.image = volume.image, pathlib.Path(device.stdout.strip())
    try:
        volume.mount()
        with opened(volume.mnt / "disk.img", os.O_RDWR | os.O_CREAT) as fd:
            os.write(fd, b"before")
            reload(volume.mnt)
            refuses(errno.EBUSY, os.open, volume.image, os.O_RDONLY | os.O_EXCL)
            assert os.pread(fd, 9, 0) == b"before"
        volume.umount()
    finally:
        subprocess.run(["losetup", "--detach", volume.image], check=True)
        volume.image = file
    volume.check()


@pytest.mark.parametrize("program, text", [("/bin/true", "does not support"), ("/bin/ls", "unrecognized option"),
                                           ("/etc/passwd", "Exec format error")])
def test_program_that_cannot_start(volume, mnt, tmp_path, program, text):
    shutil.copy(BIN / "csvadm", tmp_path)
    shutil.copy(program, tmp_path / "csvfs")
    os.chmod(tmp_path / "csvfs", 0o755)
    assert text in reload(mnt, tmp_path, code=1)
    assert program_of(volume.proc.pid) == (BIN / "csvfs").resolve()


# Safety rules: R2
@pytest.mark.parametrize("place, how, text", [
    ("trial", "die", "cannot take over: Killed"), ("restore", "lie", "could not take over"),
    ("executed", "die", "crashed or hung"), ("opened", "die", "crashed or hung"),
    ("restored", "die", "crashed or hung"), ("restored", "hold", "crashed or hung")])
def test_old_program_continues(volume, monkeypatch, place, how, text):
    stop, mnt = volume.dir / "stop", volume.mnt
    monkeypatch.setenv("CSV_STOP_FILE", str(stop))
    volume.mount()
    raw, vhdx = make_disks(mnt)
    with Writer(raw, 4) as one, Writer(vhdx, 5) as two, open(mnt / "file", "w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        patient = waiter(mnt / "file", "lockf")
        stop.write_text(f"RELOAD.{place} {how}")
        assert text in reload(mnt, STOPPING, code=1)
        assert place != "trial" or "reload refused" in volume.log.read_text()
        pid = server_of(volume)
        assert program_of(pid) == (BIN / "csvfs").resolve()
        for _ in range(2):
            one.advance()
            two.advance()
            reload(mnt)
        assert patient.poll() is None
    assert patient.wait(30) == 0
    volume.csvadm("umount", mnt)
    volume.wait_end()
    volume.check()
    volume.mount()
    one.verify(raw)
    two.verify(vhdx)
    volume.umount()
