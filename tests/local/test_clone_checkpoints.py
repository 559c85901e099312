# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm checkpoint on a volume with clones, with a thread as the guest."""
import itertools
import os
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from clonefiles import adm, comes_back, fill, free, put
from test_checkpoints import KINDS, SIZE, Guest, Vm, count_of, is_one_instant, wait_for, with_chains
from test_checkpoints import _stop  # noqa: F401
from vhds import BUSY, MISSING, USAGE, _place, _shared_volume, qemu, run, vhd, view  # noqa: F401

DAMAGED = 8
OWNER = "trusted.csvfs.owner"
both_kinds = pytest.mark.parametrize("volume", [{}, {"options": ["--no-clones"]}], indirect=True,
                                     ids=["clones", "chains"])
PLATFORM = "[uefi]\ncode = code\nnvram = web1.nvram\n[tpm]\nstate = web1.tpm\n"


class AnyVm(Vm):
    """It has a disk of each format, NVRAM and a TPM."""

    def __init__(self, folder):
        (folder / "r.raw").write_bytes(bytes(SIZE))
        (folder / "code").touch()
        (folder / "web1.tpm").mkdir()
        qemu("qemu-img", "create", "-f", "qcow2", folder / "q.qcow2", SIZE)
        super().__init__(folder, "r.raw", "a.vhdx", "b.vhd",
                         extra=PLATFORM + "[disk 9]\npath = q.qcow2\nformat = qcow2\n")
        self.tpm = folder / "web1.tpm" / "tpm2-00.permall"
        self.set(1)

    def set(self, number):
        """Gives all files this state."""
        for file in (self.disks[0], *map(view, self.disks[1:])):
            put(file, 512, bytes([number]) * 512)
        qemu("qemu-io", "-f", "qcow2", self.folder / "q.qcow2", "-c", f"write -P {number} 512 512")
        for file in (self.folder / "web1.nvram", self.tpm):
            file.write_bytes(bytes([number]) * 1024)
        self.wait_until_stopped()

    def get(self):
        found = {file.read_bytes()[512] for file in (self.disks[0], *map(view, self.disks[1:]), self.tpm,
                                                     self.folder / "web1.nvram")}
        assert len(found) == 1
        qemu("qemu-io", "-r", "-f", "qcow2", self.folder / "q.qcow2", "-c", f"read -P {min(found)} 512 512")
        return min(found)

    def names(self):
        return sorted(str(path.relative_to(self.folder)) for path in self.folder.rglob("*"))


def test_a_revert_keeps_later_checkpoints_and_a_delete_merges_nothing(place):
    vm = AnyVm(place)
    names, before = vm.names(), free(place)
    for number in (1, 2, 3):
        vm.set(number)
        assert len(vm.do("create", f"c{number}")["files"]) == 6
    vm.set(4)
    for number in (1, 3, 2):
        assert len(vm.do("revert", f"c{number}")["checkpoints"]) == 3
        assert vm.get() == number
        vm.set(9)
    assert vhd("info", vm.disks[1])["type"] == "dynamic"
    assert [row["name"] for row in adm("volume", "usage", place)["checkpoints"]] == ["c1", "c2", "c3"]
    vm.refused(BUSY, "exists", "create", "C1")
    vm.refused(MISSING, "no checkpoint", "delete", "c4")
    assert list(vm.states()) == ["c1", "c2", "c3"]
    vm.do("revert", "c2", "--drop-later")
    vm.do("delete", "c1")
    assert list(vm.states()) == ["c2"]
    vm.do("delete", "c2")
    assert (vm.get(), vm.names()) == (2, names)
    comes_back(place, before)


def give_disk(old, name, folder, *others):
    """The VM db, with a checkpoint `one` of its other disks. It then gets a disk as docs/VMS.md says."""
    folder.mkdir()
    new = Vm(folder, *others)
    rename(new, "db")
    if others:
        new.do("create", "one")
    for file in old.folder.glob(f"{name[0]}.*"):
        file.rename(folder / file.name)
    os.removexattr(folder / name, OWNER)
    new.definition.write_text(f"{new.definition.read_text()}[disk 9]\npath = {name}\n")
    return new


def rename(vm, name):
    vm.definition.write_text(vm.definition.read_text().replace("name = web1", f"name = {name}"))


def owner_with_checkpoint(place, *names):
    (place / "web1").mkdir()
    vm = Vm(place / "web1", *names)
    vm.do("create", "one")
    return vm


@both_kinds
def test_a_revert_uses_only_files_that_were_taken_together_for_the_vm(volume):
    volume.mount()
    old = owner_with_checkpoint(volume.mnt, "a.vhdx", "b.vhd")
    db = give_disk(old, "a.vhdx", volume.mnt / "db", "b.vhd")
    for words in [], ["--partial"], ["--disk", db.folder / "a.vhdx", "--disk", db.folder / "b.vhd"]:
        db.refused(BUSY, "different checkpoints", "revert", "one", *words)
    assert [each["name"] for each in db.do("list")["checkpoints"]] == ["one", "one"]
    db.do("delete", "one", "--disk", db.folder / "a.vhdx")
    run(*db.words("revert", "one", "--partial"))

    alone = give_disk(old, "b.vhd", volume.mnt / "alone")
    alone.refused(BUSY, "taken for the VM web1", "revert", "one")
    os.removexattr(alone.folder / "b.one.vhd", OWNER)
    alone.do("revert", "one")


@both_kinds
def test_a_copied_definition_deletes_only_the_checkpoints_that_it_has_made(volume):
    volume.mount()
    vm = owner_with_checkpoint(volume.mnt, "a.vhdx")
    (volume.mnt / "copy").mkdir()
    copy = Vm(volume.mnt / "copy", vm.disks[0])
    rename(copy, "copy")
    copy.do("create", "two")
    copy.refused(BUSY, "belongs to the VM web1", "revert", "two")
    copy.do("delete", "two")
    copy.refused(BUSY, "belongs to the VM web1", "delete", "one")

    mixed = Vm(copy.folder, "b.vhd")
    rename(mixed, "copy")
    for name in ("one", "two"):
        mixed.do("create", name)
    vm.do("create", "later")
    mixed.definition.write_text(f"{mixed.definition.read_text()}[disk 9]\npath = {vm.disks[0]}\n")
    mixed.refused(BUSY, "belongs to the VM web1", "delete", "one")
    mixed.refused(BUSY, "belongs to the VM web1", "revert", "two", "--partial", "--drop-later")
    assert list(vm.states()) == ["one", "later"]


def child_of_template(place):
    (place / "web1").mkdir()
    vhd("create", place / "gold.vhdx", "--size", SIZE, "--type", "dynamic")
    put(view(place / "gold.vhdx"), 0, b"g" * 512)
    vhd("create", place / "web1" / "a.vhdx", "--parent", place / "gold.vhdx")
    return Vm(place / "web1", "a.vhdx")


@pytest.mark.parametrize("moved_before", ["create", "revert"])
def test_a_checkpoint_finds_a_template_that_has_moved(place, moved_before):
    vm = child_of_template(place)
    (place / "elsewhere").mkdir()
    for verb in "create", "revert":
        if verb == moved_before:
            (place / "gold.vhdx").rename(place / "elsewhere" / "other.vhdx")
        vm.do(verb, "one")
        for disk in vm.disks[0], vm.folder / "a.one.vhdx":
            assert view(disk).read_bytes()[:512] == b"g" * 512
    vm.do("delete", "one")
    vhd("check", vm.disks[0])


def test_a_revert_refuses_a_checkpoint_whose_parent_is_missing(place):
    """Its file has come back from an archive, after its template has moved."""
    vm, file = child_of_template(place), place / "web1" / "a.one.vhdx"
    vm.do("create", "one")
    (place / "elsewhere").mkdir()
    (place / "gold.vhdx").rename(place / "elsewhere" / "other.vhdx")
    shutil.copy2(file, vm.folder / "copy")
    file.unlink()
    (vm.folder / "copy").rename(file)
    vm.refused(MISSING, "a parent of", "revert", "one")
    assert view(vm.disks[0]).read_bytes()[:512] == b"g" * 512


def test_a_list_records_no_owner(place):
    vm = owner_with_checkpoint(place, "a.vhdx")
    os.removexattr(vm.disks[0], OWNER)
    vm.do("list", "one")
    assert OWNER not in os.listxattr(vm.disks[0])


def test_a_tpm_that_changes_while_the_checkpoint_waits_for_its_turn(volume, stop):
    vm, held = AnyVm(volume.mnt), stop.with_suffix(".held")
    stop.write_text("CLONE.locking hold")
    with ThreadPoolExecutor() as pool:
        command = pool.submit(vm.do, "create", "one")
        wait_for(held.exists)
        (volume.mnt / "new").write_bytes(b"as swtpm stores it")
        (volume.mnt / "new").rename(vm.tpm)
        held.unlink()
    command.result()
    assert (volume.mnt / "web1.one.tpm").read_bytes() == b"as swtpm stores it"


def test_a_tpm_that_had_never_run(place):
    vm = AnyVm(place)
    vm.tpm.unlink()
    vm.do("create", "new")
    vm.set(2)
    vm.do("revert", "new")
    assert os.listdir(vm.tpm.parent) == []


# Safety rules: S4
def test_checkpoints_of_a_running_guest(place):
    (place / "r.raw").write_bytes(bytes(SIZE))
    vm = Vm(place, "r.raw", *KINDS)
    kept = {}

    def counts(name):
        return [count_of((file if file.suffix == ".raw" else view(file)).read_bytes()) for file in vm.files(name)]

    with Guest(vm.disks) as guest:
        for name in ("one", "two", "three"):
            guest.advance()
            before = guest.count
            warned = run(*vm.words("create", name)).stderr
            assert ("c.vhd has a checkpoint" in warned) == (name == "one")
            kept[name] = counts(name)
            assert is_one_instant(kept[name]) and kept[name][-1] >= before
        assert "cannot replace" in run(*vm.words("revert", "one"), code=BUSY).stderr
        vm.do("delete", "two")
        guest.advance(200)
    assert (counts("one"), counts("three")) == (kept["one"], kept["three"])
    vm.has_only("one", "three")


@pytest.mark.parametrize("verb, calls", [("create", ["setxattr", "linkat"]), ("delete", ["setxattr", "unlinkat"]),
                                         ("revert", ["linkat", "unlinkat"])])
def test_a_killed_command_changes_all_files_or_none(place, verb, calls):
    vm = AnyVm(place)
    vm.do("create", "old")
    names = vm.names()
    for call in calls:
        for when in itertools.count(1, 3):
            vm.set(2)
            if verb == "delete":
                vm.do("create", "new")
            done = run(*vm.words(verb, "old" if verb == "revert" else "new"), code=None,
                       under=["strace", "-o", "/dev/null", "-e", f"inject={call}:signal=KILL:when={when}"])
            vm.wait_until_stopped()
            assert vm.get() in ((1, 2) if verb == "revert" else (2,))
            if vm.states().get("new") == "ready":
                vm.set(3)
                vm.do("revert", "new")
                assert vm.get() == 2
            run(*vm.words("delete", "new"), code=0 if "new" in vm.states() else MISSING)
            assert vm.names() == names
            if not done.returncode:
                assert when > 1
                break


def test_reserved_raw_disks_need_thin(place):
    subprocess.run(["fallocate", "-l", str(SIZE), place / "r.raw"], check=True)
    vm = Vm(place, "r.raw", "a.vhdx")
    vm.refused(USAGE, "add --thin", "create", "one")
    assert "r.raw is left out" in run(*vm.words("create", "half", "--partial")).stderr
    assert len(vm.do("create", "whole", "--thin")["files"]) == 2
    vm.refused(USAGE, "not part of the checkpoint", "revert", "half")


def test_a_partial_revert_leaves_alone_what_release_0_2_left_alone(place):
    vm = AnyVm(place)
    vm.do("create", "one", "--partial")
    vm.set(2)
    others = [place / "r.raw", place / "q.qcow2", place / "web1.nvram", vm.tpm]
    before = [file.read_bytes() for file in others]
    said = run(*vm.words("revert", "one", "--partial")).stderr
    assert [file.read_bytes() for file in others] == before
    assert [view(disk).read_bytes()[512] for disk in vm.disks[1:]] == [1, 1]
    assert re.findall(r"([\w.]+) is left out.* 0.2.0", said) == ["r.raw", "q.qcow2", "web1.nvram", "web1.tpm"]
    vm.wait_until_stopped()
    vm.do("revert", "one")
    assert vm.get() == 1


@pytest.mark.parametrize("disks, later, named", [
    (["r.raw"], "", False), (["r.raw", "a.vhdx"], "", True), (["r.raw", "a.vhdx"], "[disk 5]\npath = new.raw\n", False),
    (["r.raw", "a.vhdx"], "[disk 5]\npath = shared.vhd\nshared = yes\n", False),
    (["r.raw", "a.vhdx"], "[dsk 5]\npath = new.raw\n", False)], ids=["only-raw", "named", "added", "shared", "hidden"])
def test_any_other_partial_revert_covers_raw_disks(place, disks, later, named):
    """Release 0.2.0 refused the first two, and the others need --partial in every release."""
    for name in ("r.raw", "new.raw"):
        (place / name).write_bytes(bytes(SIZE))
    vhd("create", place / "shared.vhd", "--size", SIZE, "--shared")
    Vm(place, *disks).do("create", "one")
    vm = Vm(place, *disks, extra=later)
    put(place / "r.raw", 0, b"later")
    vm.wait_until_stopped()
    options = [f"--disk={disk}" for disk in vm.disks if named]
    assert "0.2.0" not in run(*vm.words("revert", "one", "--partial", *options)).stderr
    assert (place / "r.raw").read_bytes() == bytes(SIZE)


def test_another_file_with_a_checkpoints_name_is_never_used(place):
    vm = AnyVm(place)
    vm.do("create", "one")
    (place / "r.one.raw").rename(place / "away")
    (place / "r.one.raw").write_text("somebody else's")
    vm.refused(USAGE, "r.raw is not part", "revert", "one")
    vm.do("delete", "one")
    assert (place / "r.one.raw").read_text() == "somebody else's"


@pytest.mark.parametrize("name, size, of_0_3", [("a.one.vhdx", 0, False), ("r.one.raw", 4096, False),
                                                ("web1.one.tpm", 0, False), ("q.one.qcow2", 0, True)])
def test_a_half_copied_checkpoint_replaces_no_disk(place, name, size, of_0_3):
    """tar sets a file's attributes before it writes the data."""
    vm = AnyVm(place)
    vm.do("create", "one")
    vm.set(2)
    (place / name).rename(place / "whole")
    (place / name).write_bytes((place / "whole").read_bytes()[:size])
    for key in ["user.csvfs.snapshot"] + ["user.csvfs.snapshot-size"] * (not of_0_3):
        os.setxattr(place / name, key, os.getxattr(place / "whole", key))
    assert vm.states() == {"one": "damaged"}
    vm.refused(DAMAGED, name, "revert", "one")
    assert vm.get() == 2
    vm.wait_until_stopped()
    (place / "whole").rename(place / name)
    vm.do("revert", "one")
    assert vm.get() == 1


@pytest.mark.parametrize("script", ["copy() { rsync -I --inplace r.raw r.one.raw; }; "
                                    "copy || { chmod u+w r.one.raw; copy; chmod u-w r.one.raw; }",
                                    "chmod u+w r.one.raw; /usr/bin/python3 -c 'import os; "
                                    "[os.truncate(\"r.one.raw\", n) for n in (0, os.stat(\"r.raw\").st_size)]'"],
                         ids=["rsync", "truncate"])
def test_an_overwritten_checkpoint_replaces_no_disk(place, script):
    """rsync 3.5 gives a file that it cannot open a write bit, but 3.2 does not. The bit alone does no harm."""
    vm = AnyVm(place)
    vm.do("create", "one")
    vm.set(2)
    (place / "a.one.vhdx").chmod(0o600)
    assert vm.states() == {"one": "ready"}
    subprocess.run(["sh", "-ec", script], cwd=place, check=True)
    assert vm.states() == {"one": "damaged"}
    vm.refused(DAMAGED, "r.one.raw", "revert", "one")
    assert vm.get() == 2
    vm.do("delete", "one")


COPIES = ["tar --xattrs -Sc old | tar --xattrs -x -C vm --strip-components 1",
          "tar --xattrs --xattrs-include='*' -c old | tar --xattrs --xattrs-include='*' -x -C vm --strip-components 1",
          "cp -a old/. vm", "rsync -aX old/ vm"]


def copies_of(vm):
    """Makes the VM's folder anew with each program, and checks that all files are whole."""
    def files(folder):
        return {path.relative_to(folder): (path.stat().st_mode, path.is_file() and path.read_bytes())
                for path in folder.rglob("*")}

    old = vm.folder.with_name("old")
    vm.folder.rename(old)
    original = files(old)
    for script in COPIES:
        subprocess.run(["bash", "-eo", "pipefail", "-c", f"rm -rf vm; mkdir vm; {script}"], cwd=old.parent, check=True)
        assert files(vm.folder) == original
        vm.wait_until_stopped()
        yield


def test_checkpoints_come_with_a_copy_of_the_folder(place):
    """tar makes a read-only file with its attributes, and only then opens it for writing."""
    (place / "vm").mkdir()
    vm = AnyVm(place / "vm")
    vm.do("create", "one")
    vm.tpm.unlink()
    vm.do("create", "empty-tpm")
    vm.set(2)
    for _ in copies_of(vm):
        assert vm.states() == {"one": "ready", "empty-tpm": "ready"}
        with pytest.raises(PermissionError):
            put(vm.folder / "r.one.raw", 0, b"x")
        vm.do("revert", "one")
        assert vm.get() == 1


@with_chains
def test_a_chain_comes_with_a_copy_of_the_folder(mnt):
    (mnt / "vm").mkdir()
    vm = Vm(mnt / "vm", "a.vhdx", "b.vhd")
    for name in ("one", "two"):
        for disk in vm.disks:
            put(view(disk), 0, name.encode())
        vm.do("create", name)
    for _ in copies_of(vm):
        assert vm.states() == {"one": "ready", "two": "ready"}
        vm.do("revert", "one", "--drop-later")
        assert [view(disk).read_bytes()[:3] for disk in vm.disks] == [b"one", b"one"]


def test_deleted_and_replaced_files_come_back(place):
    vm = AnyVm(place)
    vm.do("create", "one")
    vm.set(2)
    subprocess.run(["rm", "-r", "r.raw", "web1.nvram", "web1.tpm"], cwd=place, check=True)
    vm.refused(MISSING, "create it empty", "revert", "one")
    subprocess.run(["sh", "-ec", "touch r.raw web1.nvram; mkdir web1.tpm; rm a.vhdx; touch a.vhdx"], cwd=place,
                   check=True)
    vm.do("revert", "one")
    assert vm.get() == 1
    vm.do("delete", "one")
    assert not [name for name in vm.names() if ".one" in name]


def test_nothing_changes_what_a_checkpoint_shows(place):
    (place / "base.raw").write_bytes(bytes(SIZE))
    qemu("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", "base.raw", place / "o.qcow2")
    vm = Vm(place, "o.qcow2")
    vm.do("create", "one")
    for change in (lambda: put(place / "o.one.qcow2", 0, b"x"), lambda: os.truncate(place / "o.one.qcow2", 0)):
        with pytest.raises(PermissionError):
            change()
    with pytest.raises(OSError, match="busy"):
        put(place / "base.raw", 0, b"x")
    qemu("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", "o.one.qcow2", place / "trial.qcow2")
    qemu("qemu-io", place / "trial.qcow2", "-c", "write 0 4k")
    vm.refused(BUSY, "trial.qcow2 depends", "delete", "one")
    (place / "trial.qcow2").unlink()
    vm.do("delete", "one")
    put(place / "base.raw", 0, b"x")


def test_a_delete_works_on_a_full_volume(place):
    vm = AnyVm(place)
    for number in range(30):
        vm.do("create", f"checkpoint-{number}")
    vm.set(2)
    fill(place / "filler")
    for number in range(30):
        vm.do("delete", f"checkpoint-{number}")
    (place / "filler").unlink()
    assert vm.get() == 2 and not vm.states()


@pytest.mark.parametrize("volume", [{"options": ["--no-clones"]}], indirect=True)
def test_a_chain_goes_on_after_an_upgrade_until_it_is_gone(mnt):
    vm = Vm(mnt, "a.vhdx")
    vm.do("create", "before")
    adm("volume", "upgrade", mnt)
    vm.do("create", "after")
    assert len(vhd("info", vm.disks[0])["chain"]) == 3
    vm.do("delete", "before")
    vm.do("delete", "after")
    vm.do("create", "clone")
    assert vhd("info", vm.disks[0])["type"] == "dynamic"
    vm.has_only("clone")
