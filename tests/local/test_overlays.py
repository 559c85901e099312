# SPDX-License-Identifier: GPL-2.0-or-later
"""No ordinary command ruins a qcow2 image through its backing file (V9)."""
import itertools
import shutil

import pytest

from test_parents import KEPT, children, kept, shell
from vhds import BUSY, MIB, _folder, _place, _shared_volume, run, store, vhd  # noqa: F401

# Safety rules of the whole file: V9
NAMES = ("base.img", "mid.qcow2", "top.qcow2")


def overlay(where, name, backing, pattern=None):
    """Each overlay writes its own 64 KiB, with a pattern that is also their number."""
    kind = "qcow2" if backing.endswith("qcow2") else "raw"
    shell(f"qemu-img create -q -f qcow2 -F {kind} -b {backing} {name}", where)
    if pattern:
        shell(f"qemu-io -f qcow2 -c 'write -P {pattern} {pattern * 64}k 64k' {name}", where)


def make_chain(where):
    (where / "base.img").write_bytes(b"\x09" * MIB)
    overlay(where, "mid.qcow2", "base.img", 1)
    overlay(where, "top.qcow2", "mid.qcow2", 2)


def reads(where, name="top.qcow2"):
    shell(f"qemu-io -r -c 'read -P 9 0 64k' -c 'read -P 1 64k 64k' -c 'read -P 2 128k 64k' {name}", where)


def test_a_backing_file_cannot_be_written_or_replaced(place):
    make_chain(place)
    (place / "other").write_bytes(bytes(MIB))
    for parent, child in itertools.pairwise(NAMES):
        assert children(place / parent) == [str(place / child)]
        for script in (f"cp other {parent}", f"mv other {parent}", f"true >{parent}", f"rsync -I other {parent}",
                       f"dd if=other of={parent} conv=notrunc", f"qemu-io -c 'write 0 64k' {parent}",
                       f"qemu-img create {parent} 1M", f"qemu-img convert other {parent}",
                       f"qemu-img convert -n other {parent}", f"qemu-img snapshot -a old {parent}",
                       f"qemu-img resize --shrink {parent} 64k"):
            assert "busy" in shell(script, place, code=1), script
    reads(place)


def test_a_removed_backing_file_is_kept_and_can_be_moved_back(place, shared_volume):
    make_chain(place)
    shell("rm base.img mid.qcow2 && cp /dev/null base.img", place)
    shell("qemu-io -c quit top.qcow2; true >>top.qcow2", place)
    shared_volume.remount()
    assert kept(shared_volume) == ["base.img", "mid.qcow2"]
    shell(f"mv {KEPT}/*.base.img {place}/base.img && mv {KEPT}/*.mid.qcow2 {place}/mid.qcow2", shared_volume.mnt)
    reads(place)
    assert not (shared_volume.mnt / KEPT).exists()


@pytest.mark.parametrize("copy", ["cp {0} {1}", "rsync {0} {1}"])
def test_files_can_arrive_and_go_in_any_order(place, folder, shared_volume, copy):
    make_chain(folder)
    for order in itertools.permutations(NAMES):
        for name in order:
            shell(copy.format(folder / name, name), place)
        for name in NAMES[:2]:
            assert "busy" in shell(f"true >{name}", place, code=1), order
        reads(place)
        shell(f"rm {' '.join(order)}", place)
        assert list(shared_volume.mnt.rglob("*")) == [place]


def test_a_missing_backing_file_can_be_restored_with_qemu_img(place, folder):
    make_chain(folder)
    shell(f"cp {folder}/*.qcow2 . && qemu-img convert {folder}/base.img base.img", place)
    reads(place)


def test_qemu_img_still_changes_a_chain(place, shared_volume):
    make_chain(place)
    shell("qemu-img check -r leaks mid.qcow2 && qemu-img commit mid.qcow2", place)
    assert "busy" in shell("true >base.img", place, code=1), "an empty overlay has an overlay"
    shell("qemu-img rebase -u -F raw -b base.img top.qcow2 && rm mid.qcow2", place)
    assert kept(shared_volume) == [] and children(place / "base.img") == [str(place / "top.qcow2")]
    reads(place)
    shell("qemu-img commit top.qcow2 && qemu-io -f raw -c 'write -P 9 0 4k' base.img", place)
    reads(place, "base.img")


def test_a_template_is_made_immutable_as_soon_as_it_is_written(place):
    shell("truncate -s 1M base.img && chattr +i base.img", place)
    assert "not permitted" in shell("true >>base.img", place, code=1)
    with open(place / "other.img", "wb"):
        assert "busy" in shell("chattr +i other.img", place, code=1)
    shell("chattr -i base.img && rm base.img", place)


def test_a_commit_does_not_ruin_a_sibling(place):
    make_chain(place)
    overlay(place, "sibling.qcow2", "mid.qcow2", 3)
    shell("qemu-img commit sibling.qcow2", place, code=1)
    shell("qemu-io -r -c 'read -P 9 192k 64k' top.qcow2", place)


@pytest.mark.parametrize("rename", ["mv first.qcow2 mid.qcow2", "rm mid.qcow2 && mv first.qcow2 mid.qcow2"])
def test_a_backing_file_takes_the_name_of_its_committed_overlay(place, shared_volume, rename):
    shell("qemu-img create -q -f qcow2 first.qcow2 1M && qemu-io -c 'write -P 9 0 64k' first.qcow2", place)
    overlay(place, "mid.qcow2", "first.qcow2", 1)
    overlay(place, "top.qcow2", "mid.qcow2", 2)
    shell(f"qemu-img commit -d mid.qcow2 && {rename}", place)
    assert kept(shared_volume) == [] and children(place / "mid.qcow2") == [str(place / "top.qcow2")]
    reads(place)


def test_an_overlay_that_a_running_qemu_makes_is_recorded(place):
    (place / "base.img").write_bytes(bytes(MIB))
    shell("""printf '%s\\n' 'snapshot_blkdev disk top.qcow2 qcow2' 'qemu-io disk "write 0 64k"' quit |
             qemu-system-x86_64 -M none -display none -monitor stdio -drive id=disk,if=none,format=raw,file=base.img""",
          place)
    assert "busy" in shell("true >base.img", place, code=1)


def test_a_merge_does_not_change_the_disk_below_an_overlay(place):
    base = store(place / "base.vhdx", b"\x09" * (4 * MIB))
    child = store(place / "child.vhdx", b"\x07" * (4 * MIB), "--parent", base)
    overlay(place, "top.qcow2", f"{base}@raw", 2)
    assert "qcow2" in run("vhd", "merge", child, code=BUSY).stderr
    shell("qemu-io -r -c 'read -P 9 0 64k' top.qcow2", place)
    shutil.move(place / "top.qcow2", place / "top.gone")
    shell("rm top.gone", place)
    vhd("merge", child)
