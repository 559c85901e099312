# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm checkpoint on a volume without clones, with a thread as the guest."""
import concurrent.futures
import contextlib
import errno
import fcntl
import json
import os
import signal
import struct
import subprocess
import threading

import pytest

from conftest import BIN, ROOT
from harness.wait import wait_until
from vhds import (BUSY, KIB, MIB, MISSING, USAGE, _place, _shared_volume, by_libvhdi, by_qemu, digests,  # noqa: F401
                  generator, opened, patch, refuses, run, same, vhd, view)

SIZE, RECORD, SLOTS = 6 * MIB, 4 * KIB, 97
STRIDE = SIZE // SLOTS // RECORD * RECORD
KINDS = {"a.vhdx": "--type dynamic --block-size 1M", "b.vhd": "--type dynamic", "c.vhd": "",
         "d.vhdx": "--block-size 1M --logical-sector-size 4096"}
USER = 4711
FORMAT_OPTIONS = ["--no-clones"]
with_chains = pytest.mark.parametrize("volume", [{"options": FORMAT_OPTIONS}], indirect=True, ids=["chains"])


def wait_for(condition):
    wait_until("the condition", condition)


def record(number):
    return struct.pack("<Q", number) * (RECORD // 8)


def content(count):
    """A disk after the guest's first `count` records."""
    data = bytearray(SIZE)
    for number in range(max(1, count - SLOTS + 1), count + 1):
        at = number % SLOTS * STRIDE
        data[at:at + RECORD] = record(number)
    return data


def count_of(data):
    """The number of records on a disk, none of which may be missing."""
    count = max(struct.unpack_from("<Q", data, slot * STRIDE)[0] for slot in range(SLOTS))
    same(data, content(count))
    return count


class Guest(threading.Thread):
    """Writes each record to one disk after the other, and reads an older one back."""

    def __init__(self, disks, count=0):
        super().__init__()
        self.fds = [os.open(disk if disk.suffix == ".raw" else view(disk), os.O_RDWR) for disk in disks]
        self.count = self.flushed = count
        self.error, self.ending = None, False
        self.start()

    def run(self):
        try:
            while not self.ending:
                number, older = self.count + 1, self.count - SLOTS // 2
                for fd in self.fds:
                    assert os.pwrite(fd, record(number), number % SLOTS * STRIDE) == RECORD
                    assert older < 1 or os.pread(fd, RECORD, older % SLOTS * STRIDE) == record(older)
                self.count = number
                if number % 16 == 0:
                    for fd in self.fds:
                        os.fdatasync(fd)
                    self.flushed = number
        except (OSError, AssertionError) as error:
            self.error = error

    def advance(self, records=20):
        goal = self.count + records
        wait_for(lambda: self.error or self.count >= goal)
        assert not self.error

    def __enter__(self):
        return self

    def end(self):
        self.ending = True
        self.join()
        while self.fds:
            with contextlib.suppress(OSError):
                os.close(self.fds.pop())

    def __exit__(self, *_):
        self.end()


class Vm:
    def __init__(self, folder, *names, extra=""):
        self.folder, self.disks = folder, [folder / name for name in names]
        self.definition = folder / "web1.ini"
        for disk in self.disks:
            if not disk.exists():
                vhd("create", disk, "--size", SIZE, *KINDS[disk.name].split())
        self.definition.write_text("[vm]\nname = web1\n" + extra + "".join(
            f"[disk {index}]\npath = {name}\n" for index, name in enumerate(names)))

    def words(self, verb, *rest):
        return "--json", "vm", "checkpoint", verb, self.definition, *rest

    def do(self, *words):
        done = run(*self.words(*words))
        assert done.stderr == ""
        return json.loads(done.stdout)

    def refused(self, code, text, *words):
        before = digests(self.folder)
        error = run(*self.words(*words), code=code).stderr
        assert text in error and error.count("\n") == 1, error
        assert digests(self.folder) == before

    def states(self):
        return {each["name"]: each["state"] for each in self.do("list")["checkpoints"]}

    def files(self, name):
        return [disk.with_suffix(f".{name}{disk.suffix}") for disk in self.disks]

    def counts(self, name=None):
        return [count_of(view(file).read_bytes()) for file in (self.files(name) if name else self.disks)]

    def wait_until_stopped(self):
        for disk in self.disks:
            wait_for(lambda: not json.loads(run("--json", "vhd", "info", disk, code=None).stdout)["lease"]["alive"])

    def has_only(self, *names):
        expected = [self.definition, *self.disks, *(file for name in names for file in self.files(name))]
        assert sorted(self.folder.iterdir()) == sorted(expected)


def is_one_instant(counts):
    return counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1


# Safety rules: V8
def test_checkpoints_of_a_running_guest(place):
    vm = Vm(place, *KINDS)
    frozen = {}
    with Guest(vm.disks) as guest:
        for name in ("one", "two", "three", "four"):
            guest.advance()
            before = guest.count
            result = vm.do("create", name)
            print(f"{name}: I/O was held for {result['held_ms']} ms")
            frozen[name] = vm.counts(name)
            assert is_one_instant(frozen[name]) and before <= frozen[name][-1] <= guest.count + 1
            assert [row["view"] for row in result["files"]] == [str(view(file)) for file in vm.files(name)]
        assert list(vm.states().items()) == [(name, "ready") for name in frozen]
        assert count_of(by_qemu(vm.files("one")[0])) == frozen["one"][0]
        for index, chain in enumerate(zip(*map(vm.files, frozen))):
            assert count_of(by_libvhdi(*chain)) == frozen["four"][index]
        for file in vm.files("four"):
            assert not file.stat().st_mode & 0o222
        refuses(errno.EBUSY, os.open, vm.files("four")[0], os.O_RDWR)
        for name in ("two", "four", "one", "three"):
            guest.advance()
            del frozen[name]
            print(f"{name}: I/O was held for {vm.do('delete', name)['held_ms']} ms")
            assert list(vm.states()) == list(frozen)
            assert {name: vm.counts(name) for name in frozen} == frozen
            vm.has_only(*frozen)
        guest.advance()
    assert [count_of(by_libvhdi(disk)) for disk in vm.disks] == [guest.count] * 4
    assert [vhd("info", disk)["type"] for disk in vm.disks] == ["dynamic", "dynamic", "fixed", "fixed"]
    for disk in vm.disks:
        assert vhd("check", disk)["clean"]
        assert os.listxattr(disk) == ["user.csvfs.history"] * (disk.suffix == ".vhd")


def test_an_open_view_keeps_its_locks_and_attributes(place):
    vm = Vm(place, "a.vhdx")
    disk = vm.disks[0]
    os.chown(disk, USER, USER + 1)
    disk.chmod(0o640)
    os.setxattr(disk, "user.note", b"old")
    lock = struct.pack("hhqqi", fcntl.F_WRLCK, os.SEEK_SET, 7, 1, 0)

    def is_locked(path):
        with opened(path, os.O_RDONLY) as other:
            return struct.unpack("hhqqi", fcntl.fcntl(other, fcntl.F_OFD_GETLK, lock))[0] != fcntl.F_UNLCK

    def rights():
        status = disk.stat()
        return status.st_uid, status.st_gid, status.st_mode & 0o777, os.getxattr(disk, "user.note")

    with opened(view(disk)) as fd, opened(view(disk), os.O_RDONLY) as reader:
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, lock)
        vm.do("create", "one")
        assert is_locked(disk) and not is_locked(vm.files("one")[0])
        assert os.fstat(fd).st_ino == disk.stat().st_ino
        assert rights() == (USER, USER + 1, 0o640, b"old")
        os.ftruncate(fd, 2 * SIZE)
        os.pwrite(fd, b"grown", SIZE)
        os.chown(disk, USER + 2, USER)
        os.setxattr(disk, "user.note", b"new")
        # A merge would give the new owner a parent that they may not read, so root has to name the disk.
        assert "may not read it" in run(*vm.words("delete", "one"), code=2).stderr
        vm.do("delete", "one", "--disk", disk)
        assert is_locked(disk) and os.pread(reader, 5, SIZE) == b"grown"
        assert rights() == (USER + 2, USER, 0o640, b"new")
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi", fcntl.F_UNLCK, os.SEEK_SET, 7, 1, 0))
        assert not is_locked(disk)
    same(by_qemu(disk), (bytes(SIZE) + b"grown").ljust(2 * SIZE, b"\0"))


def work(vm, count):
    """Runs the guest for a moment, and returns its number of records."""
    with Guest(vm.disks, count) as guest:
        guest.advance()
    vm.wait_until_stopped()
    return guest.count


def test_a_stopped_vm_is_reverted(place):
    vm = Vm(place, "a.vhdx", "b.vhd")
    one = work(vm, 0)
    vm.do("create", "one")
    refuses(errno.EACCES, os.open, view(vm.files("one")[0]), os.O_RDWR)
    vm.refused(BUSY, "exists", "create", "one")
    vm.refused(MISSING, "no checkpoint named other", "revert", "other")
    two = work(vm, one)
    vm.do("create", "two")
    work(vm, two)
    patch(vm.disks[0], 0, b"damaged!")
    vm.refused(BUSY, "--drop-later", "revert", "one")
    vm.do("revert", "two")
    assert vm.counts() == [two, two] and list(vm.states()) == ["one", "two"]
    with Guest(vm.disks, two):
        assert "in use" in run(*vm.words("revert", "two"), code=BUSY).stderr
    vm.do("revert", "one", "--drop-later")
    vm.has_only("one")
    assert vm.counts() == [one, one]
    last = work(vm, one)
    assert [count_of(by_libvhdi(*chain)) for chain in zip(vm.files("one"), vm.disks)] == [last, last]
    vm.do("delete", "one")
    vm.has_only()
    assert [count_of(by_qemu(disk)) for disk in vm.disks] == [last, last]


def test_a_checkpoint_that_is_in_use_stays(place):
    vm = Vm(place, "a.vhdx", "b.vhd")
    count = work(vm, 0)
    vm.do("create", "one")
    with opened(view(vm.files("one")[1]), os.O_RDONLY):
        vm.refused(BUSY, "b.one.vhd is in use", "delete", "one")
    clone = place / "clone.vhdx"
    vhd("create", clone, "--parent", vm.files("one")[0])
    vm.refused(BUSY, "clone.vhdx depends on a.one.vhdx", "delete", "one")
    assert vm.states() == {"one": "ready"} and vm.counts("one") == [count, count]
    assert not vm.files("one")[0].stat().st_mode & 0o222
    clone.unlink()
    vm.do("delete", "one")
    vm.has_only()


def test_other_disks_and_commands_do_not_collide_with_checkpoints(place):
    vhd("create", place / "base.vhdx", "--size", SIZE, "--type", "dynamic")
    vhd("create", place / "a.vhdx", "--parent", place / "base.vhdx")
    vhd("create", place / "clone.vhdx", "--parent", place / "a.vhdx")
    vm = Vm(place, "a.vhdx")
    vm.refused(BUSY, "clone.vhdx depends on a.vhdx", "create", "one")
    (place / "clone.vhdx").unlink()
    vm.do("create", "one")
    vm.refused(BUSY, "the checkpoint one exists", "create", "ONE")
    for file in (*vm.disks, *vm.files("one")):
        assert "csvadm vm checkpoint delete" in run("vhd", "merge", file, code=BUSY).stderr
    assert vm.states() == {"one": "ready"}
    vm.do("delete", "one")
    vhd("merge", vm.disks[0])


def test_no_disk_is_left_out_silently(place, volume):
    (place / "data.raw").write_bytes(bytes(MIB))
    vm = Vm(place, "a.vhdx", extra="[disk 7]\npath = data.raw\n")
    vm.refused(USAGE, "data.raw", "create", "one")
    assert "data.raw is left out" in run(*vm.words("create", "one", "--partial")).stderr
    vm = Vm(place, "a.vhdx", "b.vhd")
    vm.refused(USAGE, "b.vhd is not part of the checkpoint", "revert", "one")
    assert "b.vhd is left out" in run(*vm.words("revert", "one", "--partial")).stderr
    for words in (("create",), ("create", "../x"), ("erase", "one")):
        vm.refused(USAGE, "see csvadm" if words[-1] != "../x" else "not a valid checkpoint name", *words)
    volume.mount()
    vhd("create", volume.mnt / "far.vhd", "--size", SIZE)
    vm.refused(USAGE, "different volumes", "create", "two", "--disk", vm.disks[0], "--disk", volume.mnt / "far.vhd")
    assert [row["disk"] for row in vm.do("create", "two", "--disk", view(vm.disks[1]))["files"]] == [str(vm.disks[1])]


def test_the_owner_needs_no_root(mnt):
    vm = Vm(mnt, "a.vhdx")
    program = mnt.parent / "csvadm"
    program.write_bytes((BIN / "csvadm").read_bytes())
    program.chmod(0o755)

    def as_owner(*words):
        return subprocess.run([program, *vm.words(*words)], user=USER, group=USER, extra_groups=[], text=True,
                              capture_output=True, check=False, timeout=60)

    vm.disks[0].chmod(0o666)
    assert "another user owns" in as_owner("create", "one").stderr
    os.chown(vm.disks[0], USER, USER)
    assert "Permission denied" in as_owner("create", "one").stderr
    os.chown(mnt, USER, USER)
    for words in (("create", "one"), ("create", "two"), ("revert", "two"), ("delete", "one"), ("delete", "two")):
        done = as_owner(*words)
        assert (done.returncode, done.stderr) == (0, "")
    vm.has_only()


@pytest.mark.parametrize("volume", [{"size": "512M"}], indirect=True)
def test_a_merge_on_a_full_volume(mnt):
    vm = Vm(mnt, "a.vhdx")
    vm.do("create", "one")
    data = generator("full").randbytes(SIZE)
    with opened(view(vm.disks[0])) as fd:
        os.pwrite(fd, data, 0)
        os.fsync(fd)
        with opened(mnt / "filler", os.O_RDWR | os.O_CREAT) as filler:
            for piece in (16 * MIB, MIB):
                with contextlib.suppress(OSError):
                    while os.statvfs(mnt).f_bavail * 4 * KIB > piece + 2 * MIB:
                        os.posix_fallocate(filler, os.fstat(filler).st_size, piece)
        assert "free some space" in run(*vm.words("delete", "one"), code=1).stderr
        assert vm.states() == {"one": "deleting"}
        os.pwrite(fd, data[:KIB], KIB)
        data = data[:KIB] * 2 + data[2 * KIB:]
        same(os.pread(fd, SIZE, 0), data)
        (mnt / "filler").unlink()
        vm.do("delete", "one")
    same(by_qemu(vm.disks[0]), data)


@pytest.fixture(name="stop")
def _stop(volume, monkeypatch):
    """The file that makes the test build of csvfs stop at a named place."""
    monkeypatch.setenv("CSV_STOP_FILE", str(volume.dir / "stop"))
    volume.bin = ROOT / "build" / "bugs" / "bin"
    volume.mount()
    yield volume.dir / "stop"
    (volume.dir / "stop.held").unlink(missing_ok=True)
    wait_for(lambda: not subprocess.run(["umount", volume.mnt], capture_output=True, check=False).returncode)
    assert volume.wait_end() == 0
    volume.check()


def crash(volume, stop, where, vm, *words):
    """Kills csvfs during a command.  The guest's flushed records must survive, and all disks then get the same."""
    with Guest(vm.disks, vm.counts()[0]) as guest:
        guest.advance()
        stop.write_text(f"CHECKPOINT.{where} die\n")
        run(*vm.words(*words), code=None)
        assert not stop.exists()
    volume.kill()
    volume.mount()
    for disk in vm.disks:
        with opened(view(disk)) as fd:
            for number in range(guest.flushed + 1, guest.count + 2):
                os.pwrite(fd, record(number), number % SLOTS * STRIDE)
    assert vm.counts() == [guest.count + 1] * len(vm.disks)
    vm.wait_until_stopped()


# Safety rules: V8
@pytest.mark.parametrize("where, exists", [("prepared", False), ("flushed", False), ("transaction", None),
                                           ("durable", True), ("resumed", True)])
def test_csvfs_dies_in_a_create(volume, stop, where, exists):
    vm = Vm(volume.mnt, "a.vhdx", "b.vhd")
    crash(volume, stop, where, vm, "create", "one")
    files = vm.do("list")["files"]
    assert len(files) in ((0, 2) if exists is None else (2 * exists,))
    if not files:
        vm.do("create", "one")
    assert is_one_instant(vm.counts("one"))
    vm.do("delete", "one")
    vm.has_only()


# Safety rules: V8
@pytest.mark.parametrize("name", ["one", "three"])
@pytest.mark.parametrize("where", ["marked", "merging", "flushed", "durable"])
def test_csvfs_dies_in_a_delete(volume, stop, where, name):
    vm = Vm(volume.mnt, "b.vhd", "a.vhdx")
    frozen = {}
    for each in ("one", "two", "three"):
        frozen[each] = [work(vm, vm.counts()[0])] * 2
        vm.do("create", each)
    crash(volume, stop, where, vm, "delete", name)
    counts = vm.counts()
    assert vm.states() == {each: "deleting" if each == name else "ready" for each in frozen}
    refuses(errno.EBUSY, os.open, view(vm.files(name)[1]), os.O_RDONLY)
    assert "being deleted" in run("vhd", "convert", vm.files(name)[1], volume.dir / "copy.raw", code=BUSY).stderr
    assert "being deleted" in run(*vm.words("revert", name, "--drop-later"), code=USAGE).stderr
    vm.do("delete", name)
    del frozen[name]
    assert {each: vm.counts(each) for each in frozen} == frozen and vm.counts() == counts
    vm.has_only(*frozen)


@pytest.mark.parametrize("where, reverted", [("flushed", False), ("durable", True)])
def test_csvfs_dies_in_a_revert(volume, stop, where, reverted):
    vm = Vm(volume.mnt, "a.vhdx", "b.vhd")
    one = work(vm, 0)
    vm.do("create", "one")
    two = work(vm, one)
    vm.do("create", "two")
    stop.write_text(f"CHECKPOINT.{where} die\n")
    run(*vm.words("revert", "one", "--drop-later"), code=None)
    volume.kill()
    volume.mount()
    assert vm.counts() == [one if reverted else two] * 2
    vm.do("delete", "one")
    vm.has_only(*(() if reverted else ("two",)))


@contextlib.contextmanager
def held_at(stop, where, words, stderr=subprocess.DEVNULL):
    """A command for which csvfs stands still at a named place."""
    held = stop.with_suffix(".held")
    stop.write_text(f"CHECKPOINT.{where} hold\n")
    with subprocess.Popen([BIN / "csvadm", *words], stdout=subprocess.DEVNULL, stderr=stderr) as command:
        wait_for(held.exists)
        try:
            yield command
        finally:
            held.unlink()


def test_the_command_or_the_guest_ends_during_a_merge(volume, stop):
    vm = Vm(volume.mnt, "a.vhdx")
    vm.do("create", "one")
    screen, terminal = os.openpty()
    with Guest(vm.disks) as guest:
        guest.advance(SLOTS)
        with held_at(stop, "merging", vm.words("delete", "one"), terminal) as command:
            assert "another command" in run(*vm.words("create", "two"), code=BUSY).stderr
            assert b"merging: " in os.read(screen, 100)
            command.send_signal(signal.SIGKILL)
            guest.advance(SLOTS)
        assert vm.states() == {"one": "deleting"}
        with held_at(stop, "merging", vm.words("delete", "one")) as command:
            guest.advance(SLOTS)
            guest.end()
    os.close(screen)
    os.close(terminal)
    vm.wait_until_stopped()
    assert vm.counts() == [guest.count]
    if command.returncode:  # unless the merge was over before the kernel reported the close
        vm.do("delete", "one")
    assert count_of(by_qemu(vm.disks[0])) == guest.count


def test_a_first_write_comes_between_the_preparation_and_the_pause(volume, stop):
    """It gives a VHDX a new identity, which the child must record."""
    vm = Vm(volume.mnt, "a.vhdx")
    with opened(view(vm.disks[0])) as fd:
        with held_at(stop, "prepared", vm.words("create", "one")) as command:
            os.pwrite(fd, record(1), STRIDE)
        os.pwrite(fd, record(2), 2 * STRIDE)
    assert command.returncode == 0 and (vm.counts("one"), vm.counts()) == ([1], [2])


def test_an_open_misses_the_deletion_of_a_checkpoint(volume, stop):
    """The file that the open has found is merged, and its parent has lost its name. The open must find the new file."""
    vm, held = Vm(volume.mnt, "a.vhdx"), stop.with_suffix(".held")
    vm.do("create", "one")
    with opened(view(vm.disks[0])) as fd, concurrent.futures.ThreadPoolExecutor(1) as pool:
        stop.write_text("VIEW.attaching hold\n")
        late = pool.submit(os.open, view(vm.disks[0]), os.O_RDONLY)
        wait_for(held.exists)
        try:
            vm.do("delete", "one")
            os.pwrite(fd, b"after the merge", 0)
        finally:
            held.unlink()
        with open(late.result(), "rb", buffering=0) as reader:
            assert reader.read(15) == b"after the merge"


def test_opens_and_closes_race_with_checkpoints(place):
    """Whoever opens the disk's name must get the present disk, and never a checkpoint's file."""
    vm = Vm(place, "a.vhdx")
    ending = threading.Event()

    def reopen(at, flags):
        count = 0
        while not ending.is_set():
            try:
                fd = os.open(view(vm.disks[0]), flags)
            except OSError as error:
                assert error.errno in (errno.EBUSY, errno.ESTALE, errno.EACCES)
                continue
            fcntl.lockf(fd, fcntl.LOCK_SH, 1, at)
            assert os.pread(fd, 8, at) == struct.pack("<Q", count)
            if flags == os.O_RDWR:
                count += 1
                os.pwrite(fd, struct.pack("<Q", count), at)
            os.close(fd)
            ending.wait(0.02)
        return count

    def insist(*words):
        wait_for(lambda: run(*vm.words(*words), code=None).returncode != BUSY)

    with opened(view(vm.disks[0])), concurrent.futures.ThreadPoolExecutor(2) as pool:
        writer, reader = pool.submit(reopen, 0, os.O_RDWR), pool.submit(reopen, MIB, os.O_RDONLY)
        try:
            for _ in range(int(os.environ.get("ROUNDS", 3))):
                insist("create", "one")
                frozen = vm.files("one")[0].read_bytes()
                insist("create", "two")
                same(vm.files("one")[0].read_bytes(), frozen)
                insist("delete", "one")
                insist("delete", "two")
                vm.has_only()
        finally:
            ending.set()
    assert reader.result() == 0 and by_qemu(vm.disks[0])[:8] == struct.pack("<Q", writer.result()) != bytes(8)
