# SPDX-License-Identifier: GPL-2.0-or-later
"""No ordinary command ruins a differencing disk through its parent (V9)."""
import errno
import fcntl
import itertools
import json
import os
import shutil
import struct
import subprocess

import pytest

from conftest import BIN, as_user
from vhds import (BUSY, DAMAGED, MIB, _folder, _place, _shared_volume, by_csvadm, crc32c, generator,  # noqa: F401
                  make_chain, opened, refuses, run, same, scribble, store, vhd, view)

# Safety rules of the whole file: V9
SUFFIXES = pytest.mark.parametrize("suffix", ["vhd", "vhdx"])
KEPT = ".csvfs-parents"
USER = 4711
IOC_IMAGE, IMAGE_UNMARK, IMAGE_SHARE = 0xC1B04351, 2, 3  # include/csv/ioctl.h


def shell(script, where, code=0):
    done = subprocess.run(["sh", "-c", script], cwd=where, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode == 0) == (code == 0), f"{script}: {done.stderr}"
    return done.stderr


def children(path):
    return sorted(vhd("info", path)["children"])


def kept(volume):
    """The names that the kept parents had."""
    folder = volume.mnt / KEPT
    return sorted(path.name.partition(".")[2] for path in folder.iterdir()) if folder.exists() else []


def reads(path, content):
    """Through the view and through csvadm, which finds parents by itself."""
    same(view(path).read_bytes(), content)
    same(by_csvadm(path), content)


@SUFFIXES
def test_a_parent_cannot_be_written_or_replaced(place, shared_volume, suffix):
    paths, contents = make_chain(place, suffix, generator(suffix))
    store(place / f"other.{suffix}", contents[1])
    for parent, child in itertools.pairwise(paths):
        assert children(parent) == [str(child)]
        for script in (f"cp other.{suffix} {parent}", f"mv other.{suffix} {parent}", f"true >{parent}",
                       f"rsync -I other.{suffix} {parent}", f"rsync -I --inplace other.{suffix} {parent}",
                       f"echo x >>{parent}", f"dd if=/dev/zero of={parent}@raw count=1 conv=notrunc",
                       f"qemu-io -f raw -c 'write 0 64k' {parent}@raw", f"fallocate -p -l 1M {parent}",
                       f"ln {parent} link && (true >link; code=$?; rm link; exit $code)"):
            assert "busy" in shell(script, place, code=1), script
        refuses(errno.EBUSY, os.truncate, parent, 0)
        assert f"{child} depends on" in run("vhd", "unmark", parent, code=BUSY).stderr
        with opened(place, os.O_RDONLY) as folder:
            for op in (IMAGE_UNMARK, IMAGE_SHARE):
                refuses(errno.EBUSY, fcntl.ioctl, folder, IOC_IMAGE, struct.pack("256sI172x", parent.name.encode(), op))
    assert f"because /test/{paths[1].name} depends on it" in shared_volume.log.read_text()
    assert children(paths[2]) == []
    reads(paths[2], contents[2])

    paths[2].unlink()
    shell(f"qemu-io -f raw -c 'write 0 64k' {paths[1]}@raw", place)


def test_qemu_cannot_write_a_child_without_its_parent(place):
    paths, contents = make_chain(place, "vhd", generator(1), depth=2)
    assert "busy" in shell(f"qemu-io -f vpc -c 'write 0 512' {paths[1]}", place, code=1)
    reads(paths[1], contents[1])


@SUFFIXES
def test_a_removed_parent_is_kept_until_its_last_child_has_gone(place, shared_volume, suffix):
    paths, contents = make_chain(place, suffix, generator(suffix))
    sibling = store(place / f"sibling.{suffix}", contents[0], "--parent", paths[0])
    shell(f"rm {paths[0]} {paths[1]}", place)
    assert sorted(place.iterdir()) == [paths[2], sibling]
    assert kept(shared_volume) == [paths[0].name, paths[1].name]
    shared_volume.remount()
    reads(paths[2], contents[2])
    assert "busy" in shell(f"rm {KEPT}/*", shared_volume.mnt, code=1)
    assert "has been removed, and is kept as" in run("vhd", "merge", paths[2], code=BUSY).stderr

    # Another file with the parent's name and identity is not its parent.
    shell(f"cp {KEPT}/*.base.{suffix} {paths[0]} && qemu-io -f raw -c 'write 0 4M' {paths[0]}@raw", shared_volume.mnt)
    reads(sibling, contents[0])
    paths[2].unlink()
    assert kept(shared_volume) == [paths[0].name]
    shell(f"mv {KEPT}/* {place}/back.{suffix}", shared_volume.mnt)
    assert children(place / f"back.{suffix}") == [str(sibling)]
    reads(sibling, contents[0])
    assert not (shared_volume.mnt / KEPT).exists()


@pytest.mark.parametrize("order", itertools.permutations(range(3)), ids=str)
def test_files_can_be_removed_in_any_order(place, shared_volume, order):
    paths, _ = make_chain(place, "vhdx", generator(2))
    for index in order:
        paths[index].unlink()
    assert list(shared_volume.mnt.rglob("*")) == [place]


@pytest.mark.parametrize("copy", ["cp {0} {1}", "rsync {0} {1}", "cat {0} >{1}", "touch {1}; cp {0} {1}",
                                  "cp {0} {1}.part; ln {1}.part {1}; rm {1}.part"])
@SUFFIXES
def test_files_can_arrive_in_any_order(place, folder, suffix, copy):
    paths, contents = make_chain(folder, suffix, generator(suffix))
    for number, order in enumerate(itertools.permutations(paths)):
        here = place / str(number)
        here.mkdir()
        for path in order:
            shell(copy.format(path, path.name), here)
        shell(f"rm {paths[0].name} {paths[1].name}", here)
        same(view(here / paths[2].name).read_bytes(), contents[2])
        shutil.rmtree(here)


def test_an_interrupted_copy_of_a_parent_can_be_resumed(place, folder):
    paths, contents = make_chain(folder, "vhdx", generator(3), depth=2)
    shell(f"cp {paths[1]} . && head -c {paths[0].stat().st_size - 2 * MIB} {paths[0]} >base.vhdx", place)
    shell(f"rsync --append {paths[0]} .", place)
    assert "busy" in shell("true >base.vhdx", place, code=1)
    reads(place / paths[1].name, contents[1])


@SUFFIXES
def test_chains_survive_moves(place, suffix):
    rng = generator(suffix)
    shell("mkdir -p templates vms/a", place)
    old = scribble(rng, bytes(4 * MIB))
    new = scribble(rng, old)
    store(place / f"vms/a/a.{suffix}", new, "--parent", store(place / f"templates/t.{suffix}", old))
    shell(f"mv templates gold && mv vms/a b && mv gold/t.{suffix} gold/t.old && mv b/a.{suffix} b/b.{suffix}", place)
    child = place / f"b/b.{suffix}"
    reads(child, new)
    assert children(place / "gold/t.old") == [str(child)]
    assert "busy" in shell("true >gold/t.old", place, code=1)

    # A new copy of the child has only the old paths.
    vhd("compact", child)
    shell(f"cp {child} new && mv new {child}", place)
    reads(child, new)
    shell(f"mv gold/t.old gold/u.{suffix}", place)
    run("vhd", "convert", place / f"gold/u.{suffix}", place / "u.raw")
    shell("rm -r gold", place)
    reads(child, new)


def test_a_waiting_child_finds_a_parent_whose_folder_is_renamed(place, folder):
    shell("mkdir t v", folder)
    content = scribble(generator(4), bytes(4 * MIB))
    store(folder / "v/c.avhdx", content, "--parent", store(folder / "t/p.vhdx", content))
    shell(f"cp -r {folder}/v . && cp -r {folder}/t incoming && mv incoming t && rm -r t", place)
    reads(place / "v/c.avhdx", content)


@SUFFIXES
def test_a_copied_chain_uses_its_own_parent(place, suffix):
    shell("mkdir a b", place)
    paths, contents = make_chain(place / "a", suffix, generator(suffix), depth=2)
    copies = [place / "b" / path.name for path in paths]
    shell(f"cp -a {paths[1]} b", place)
    assert children(paths[0]) == [str(paths[1]), str(copies[1])]
    reads(copies[1], contents[1])
    shell(f"cp -a {paths[0]} b", place)
    assert (children(paths[0]), children(copies[0])) == ([str(paths[1])], [str(copies[1])])
    assert not [name for name in os.listxattr(copies[1]) if "chain" in name]
    reads(copies[1], contents[1])


@SUFFIXES
def test_csvadm_still_changes_a_chain(place, shared_volume, suffix):
    paths, contents = make_chain(place, suffix, generator(suffix), depth=4)
    shell(f"mkdir far && mv {paths[3]} far", place)
    top = place / "far" / paths[3].name
    for path in paths[:3]:
        vhd("compact", path)
    assert children(paths[2]) == [str(top)]
    vhd("merge", paths[2])
    assert children(paths[1]) == [str(top)]
    reads(top, contents[3])

    shell(f"cp {paths[1]} saved && rm {paths[1]} && mv saved {paths[1]}", place)
    assert kept(shared_volume) == [paths[1].name]
    vhd("set-parent", top, "--parent", paths[1])
    assert (kept(shared_volume), children(paths[1])) == ([], [str(top)])
    reads(top, contents[3])


@pytest.mark.parametrize("change", ["qemu-io -f raw -c 'write 0 64k' {0}@raw", "merge",
                                    "dd if=/dev/zero of={0} seek=8 count=1 conv=notrunc"])
@pytest.mark.parametrize("way", ["cp", "rsync"])
def test_a_vhd_that_returns_to_a_changed_parent_is_refused(place, folder, change, way):
    (parent, child), contents = make_chain(place, "vhd", generator(9), depth=2, base="fixed", options=())
    shell(f"cp {parent} {child} {folder} && rm {child} && {way} {folder / child.name} .", place)
    reads(child, contents[1])

    if change == "merge":
        shell(f"qemu-io -f raw -c 'write 0 64k' {child}@raw", place)
        vhd("merge", child)
    else:
        shell(f"rm {child} && {change.format(parent)}", place)
    shell(f"{way} {folder / child.name} .", place)
    with pytest.raises(OSError):
        view(child).read_bytes()
    assert "has changed" in run("vhd", "convert", child, folder / "out.raw", code=DAMAGED).stderr
    assert "--force" in run("vhd", "set-parent", child, "--parent", parent, code=DAMAGED).stderr

    # Both files from one backup fit each other, and the administrator has the last word.
    shell(f"{way} {'-I' if way == 'rsync' else ''} {folder / parent.name} .", place)
    reads(child, contents[1])
    shell(f"rm {child} && true >>{parent} && cp {folder / child.name} .", place)
    vhd("set-parent", "--force", child, "--parent", parent)
    reads(child, contents[1])


@SUFFIXES
def test_mv_does_not_take_a_child_away_from_a_removed_parent(place, folder, shared_volume, suffix):
    paths, contents = make_chain(place, suffix, generator(suffix), depth=2)
    assert "busy" in shell(f"rm {paths[0]} && mv {paths[1]} {folder}", place, code=1)
    reads(paths[1], contents[1])
    shell(f"mv {KEPT}/* {paths[0]} && mv {paths[0]} {folder} && mv {paths[1]} {folder}", shared_volume.mnt)
    assert list(shared_volume.mnt.rglob("*")) == [place]
    same(by_csvadm(folder / paths[1].name), contents[1])


def test_a_killed_merge_leaves_a_vhd_readable(place):
    content = b"\2" * (64 * MIB)
    parent = store(place / "parent.vhd", bytes(len(content)), "--type", "dynamic")
    child, size = store(place / "child.vhd", content, "--parent", parent), parent.stat().st_size
    with subprocess.Popen([BIN / "csvadm", "vhd", "merge", child]) as merge:
        while merge.poll() is None and parent.stat().st_size == size:
            pass
        merge.kill()
    if child.exists():
        reads(child, content)
        vhd("merge", child)
    reads(parent, content)


def test_a_kept_parent_can_be_merged(place, shared_volume):
    paths, contents = make_chain(place, "vhdx", generator("kept"))
    paths[1].unlink()
    middle, = (shared_volume.mnt / KEPT).iterdir()
    vhd("merge", middle)
    assert (kept(shared_volume), children(paths[0])) == ([], [str(paths[2])])
    reads(paths[2], contents[2])


def test_qemu_img_commit_into_a_view_still_works(place):
    base = store(place / "base.vhdx", bytes(MIB))
    shell("qemu-img create -q -f qcow2 -b base.vhdx@raw -F raw top.qcow2 && qemu-io -c 'write -P 7 0 1M' top.qcow2 && "
          "qemu-img commit -q top.qcow2", place)
    same(view(base).read_bytes(), b"\7" * MIB)


def test_a_user_reads_a_kept_parent_only_with_its_permissions(place, shared_volume):
    paths, _ = make_chain(place, "vhdx", generator(5), depth=2)
    os.chown(paths[1], USER, USER)
    paths[0].unlink()
    parent, = (shared_volume.mnt / KEPT).iterdir()

    def read():
        return as_user(USER, lambda: view(paths[1].relative_to(place)).read_bytes())

    folder_before = os.getcwd()
    os.chdir(place)
    try:
        assert read() == errno.EACCES
        parent.chmod(0o644)
        assert read() == 0
    finally:
        os.chdir(folder_before)


def test_a_user_cannot_tie_down_a_disk_that_they_may_not_read(place, folder):
    paths, _ = make_chain(folder, "vhd", generator(6), depth=2)
    shell(f"install -m 600 {paths[0]} . && install -o {USER} {paths[1]} new && mv new {paths[1].name}", place)
    shell("qemu-io -f raw -c 'write 0 512' base.vhd@raw", place)


def test_nothing_is_renamed_onto_a_view(place):
    disk = store(place / "a.vhdx", bytes(MIB))
    shell("head -c 1M /dev/urandom >restored", place)
    for script in ("mv restored a.vhdx@raw", "rsync -I restored a.vhdx@raw"):
        assert "not permitted" in shell(script, place, code=1)
    assert sorted(place.iterdir()) == [disk, place / "restored"]
    shell("mv restored b.vhdx@raw", place)


def test_advice_about_a_tree_ignores_modification_times(place):
    paths, contents = make_chain(place, "vhdx", generator(7))
    branch = store(place / "branch.avhdx", contents[0], "--parent", paths[0])
    for newer in (branch, paths[2]):
        newer.touch()
        assert vhd("info", "--children", paths[0])["last_children"] == [str(paths[2]), str(branch)]
        assert "which end in 2 branches" in run("vm", "create", "a", "--disk", paths[0], code=BUSY).stderr


def test_check_finds_an_unprotected_parent_and_repair_protects_it(volume):
    volume.mount()
    paths, contents = make_chain(volume.mnt, "vhdx", generator(8), depth=2)
    inode = paths[0].stat().st_ino
    volume.umount()
    damage_entry(volume.image, inode)
    found = json.loads(volume.csvadm("--json", "check", volume.image, check=False).stdout)["findings"]
    assert "chain-record" in [finding["code"] for finding in found]
    volume.csvadm("check", "--repair", volume.image, check=False)
    volume.check()
    volume.mount("ro")
    assert children(paths[0]) == [str(paths[1])]
    reads(paths[1], contents[1])
    volume.umount()


def damage_entry(image, inode):
    with open(image, "r+b") as lun:
        lun.seek(inode * 4096)
        block = bytearray(lun.read(4096).replace(b"chain.child.", b"chain.other."))
        block[4:8] = bytes(4)
        block[4:8] = crc32c(block).to_bytes(4, "little")
        lun.seek(inode * 4096)
        lun.write(block)
