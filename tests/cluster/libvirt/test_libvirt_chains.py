# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt domain does not start on a chain of overlays that would give it older or mixed data."""
import signal

import pytest

from daemons import kill_program
from harness.instance import BIN
from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from test_libvirt_containers import write
from test_libvirt_revert import web1  # noqa: F401
from test_libvirt_saved import late_watcher
from test_libvirt_whole import define  # noqa: F401

pytestmark = pytest.mark.qemu


def commit(host, overlay):
    host.virsh("blockcommit", "web1", "hda", "--active", "--pivot")
    return wait_for_mark(host, overlay)


def wait_for_mark(host, file, mark="ruined"):
    """Returns a dump of the attribute. The default is the one that a committed overlay gets."""
    return wait_until("the watcher's mark",
                      lambda: host.node.run(["getfattr", "--absolute-names", "-d", "-m", mark, file]).stdout)


def add_overlay(host, name):
    host.virsh("snapshot-create-as", "web1", name, "--disk-only", "--no-metadata")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
@pytest.mark.parametrize("start", ["create", "snapshot-revert"])
def test_a_domain_starts_below_an_empty_overlay(web1, start):  # noqa: F811
    host = web1.host
    before = host.virsh("dumpxml", "web1").stdout
    web1.snapshot("internal", external=False)
    host.virsh("snapshot-create-as", "web1", "empty", "--disk-only")
    host.virsh("destroy", "web1")
    host.virsh(start, *["/dev/stdin"] if start == "create" else ["web1", "internal", "--force"], input=before)
    assert web1.disk() == web1.base
    web1.expect("read -P 97 0 4k")


@pytest.mark.parametrize("web1, top", [("view", "empty"), ("qcow2", "removed")], indirect=["web1"])
def test_an_unused_overlay_does_not_hide_a_written_one_below_it(web1, top):  # noqa: F811
    host = web1.host
    before = host.virsh("dumpxml", "web1").stdout
    add_overlay(host, "written")
    write(host, "write -P 98 0 4k")
    written = web1.disk()
    add_overlay(host, "empty")
    host.virsh("destroy", "web1")
    if top == "removed":
        host.node.run(["rm", web1.disk()])
    host.virsh("define", "/dev/stdin", input=before)
    assert "is out of date" in host.virsh("start", "web1", check=False).stderr
    host.node.run(["qemu-img", "commit", written])
    host.virsh("start", "web1")
    web1.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["view"], indirect=True)
def test_accepting_a_base_outdates_the_top_of_its_chain(web1):  # noqa: F811
    host = web1.host
    before = host.virsh("dumpxml", "web1").stdout
    for name in ("lower", "upper"):
        add_overlay(host, name)
        write(host, "write -P 98 0 4k")
    host.virsh("destroy", "web1")
    host.node.run([BIN / "csv-vm-launch", "--accept-disk", web1.base])
    refusal = web1.refusal()
    assert "is out of date" in refusal
    web1.accept(refusal)
    assert web1.disk() in host.virsh("create", "/dev/stdin", input=before, check=False).stderr
    host.virsh("start", "web1")
    web1.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["view"], indirect=True)
def test_the_newest_file_does_not_start_with_the_chain_of_an_old_definition(web1):  # noqa: F811
    """libvirt prefers the XML's format and backing files to those in the image."""
    host, old = web1.host, []
    for offset in ("1M", "2M"):
        old.append(host.virsh("dumpxml", "web1").stdout)
        add_overlay(host, offset)
        write(host, f"write -P 98 {offset} 4k")
    newest = web1.disk()
    host.virsh("destroy", "web1")
    for xml, overlooked in ((old[1], "backingStore"), (old[0], "backingStore"), (old[0], "driver")):
        web1.set_disk(newest, xml, overlooked)
        assert "is an overlay of" in web1.refusal()
    web1.set_disk(newest, old[1], "backingStore")
    add_overlay(host, "above")
    assert "is an overlay of" in web1.refusal()
    web1.set_disk(newest)
    host.virsh("start", "web1")
    write(host, "write -P 99 1028k 4k")  # QEMU copies the rest of this cluster from its chain.
    web1.expect("read -P 97 0 4k", "read -P 98 1M 4k", "read -P 98 2M 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_copied_chain_starts_with_the_backing_files_of_its_definition(web1):  # noqa: F811
    host, place = web1.host, web1.place
    for name in ("lower", "upper"):
        add_overlay(host, name)
        write(host, "write -P 98 0 4k")
    host.virsh("destroy", "web1")
    host.node.run(["sh", "-c", f"mkdir {place}/copy && cp -a {place}/b.* {place}/copy"])
    xml = host.virsh("dumpxml", "web1").stdout
    host.virsh("define", "/dev/stdin", input=xml.replace(f"{place}/b.", f"{place}/copy/b."))
    host.virsh("start", "web1")
    web1.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_listed_snapshot_is_reverted_by_removing_its_overlay(web1):  # noqa: F811
    web1.host.virsh("snapshot-create-as", "web1", "one", "--disk-only")
    write(web1.host, "write -P 98 0 4k")
    web1.host.virsh("destroy", "web1")
    web1.host.node.run(["rm", web1.disk()])
    web1.set_disk(web1.base)
    web1.host.virsh("start", "web1")
    web1.expect("read -P 97 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_snapshot_does_not_lift_a_refusal(web1):  # noqa: F811
    """The first snapshot is made offline, so the base has no mark."""
    host = web1.host
    host.virsh("destroy", "web1")
    add_overlay(host, "offline")
    host.virsh("start", "web1")
    write(host, "write -P 98 0 4k")
    add_overlay(host, "live")
    newest = web1.disk()
    host.virsh("destroy", "web1")
    web1.set_disk(web1.base)
    assert newest in web1.refusal()
    add_overlay(host, "backup")
    refusal = web1.refusal()
    assert newest in refusal
    web1.accept(refusal)
    host.virsh("start", "web1")
    web1.expect("read -P 97 0 4k")


@pytest.mark.parametrize("web1, way", [("view", "commit"), ("qcow2", "accept")], indirect=["web1"])
def test_a_new_overlay_does_not_start_on_one_whose_base_has_been_written(web1, way):  # noqa: F811
    """A revert to a disk-only snapshot builds the same chain."""
    host = web1.host
    add_overlay(host, "lower")
    write(host, "write -P 98 0 4k")
    lower = web1.disk()
    add_overlay(host, "upper")
    if way == "commit":
        commit(host, lower)
    else:
        host.virsh("destroy", "web1")
        web1.set_disk(web1.base)
        web1.accept(web1.refusal())
        host.virsh("start", "web1")
    write(host, "write -P 99 1M 4k")
    add_overlay(host, "later")
    host.virsh("destroy", "web1")
    web1.set_disk(lower)
    add_overlay(host, "branch")
    refusal = web1.refusal()
    assert "no longer fits its backing file" in refusal
    web1.accept(refusal)
    host.virsh("start", "web1")
    web1.expect("read -P 98 0 4k", "read -P 99 1M 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_backup_script_uses_its_overlay_again(web1):  # noqa: F811
    host, overlay, ruined = web1.host, f"{web1.place}/top.qcow2", None
    for pattern, offline in ((98, False), (99, False), (100, True)):
        if offline:
            host.virsh("destroy", "web1")
        host.node.run(["qemu-img", "create", "-f", "qcow2", "-u", "-F", "qcow2", "-b", web1.base, overlay, "8M"])
        host.virsh("snapshot-create-as", "web1", "--disk-only", "--no-metadata", "--reuse-external",
                   "--diskspec", f"hda,file={overlay}")
        if offline:  # No watcher has seen this snapshot, so the definition looks like an old one.
            web1.accept(web1.refusal())
            host.virsh("start", "web1")
        write(host, f"write -P {pattern} 0 4k")
        host.virsh("destroy", "web1")
        if pattern == 99:  # The watcher of 0.2.0 would have left this attribute.
            host.node.run(["setfattr", "--restore=-"], input=ruined)
        host.virsh("start", "web1")
        web1.expect(f"read -P {pattern} 0 4k")
        ruined = commit(host, overlay)


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_an_empty_overlay_does_not_hide_a_written_one_above_it(web1):  # noqa: F811
    host = web1.host
    host.virsh("destroy", "web1")
    for name in ("empty", "written"):
        add_overlay(host, name)
    host.virsh("start", "web1")
    write(host, "write -P 98 0 4k")
    host.virsh("destroy", "web1")
    web1.set_disk(web1.base)
    assert "b.written" in web1.refusal()


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_refused_template_still_gets_new_clones(web1, define):  # noqa: F811
    host = web1.host
    host.virsh("destroy", "web1")
    for name in ("old.qcow2", "new.qcow2"):
        host.node.run(["qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", web1.base, f"{web1.place}/{name}"])
    host.node.run(["qemu-io", "-c", "write 0 4k", f"{web1.place}/old.qcow2"])
    assert "is out of date" in web1.refusal()
    host.virsh("undefine", "web1")
    host.virsh("define", define(disk="new.qcow2", driver="qcow2"))  # This domain has another UUID.
    host.virsh("start", "web1")
    web1.expect("read -P 97 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_base_is_not_accepted_below_a_running_guest(web1, hosts):  # noqa: F811
    for name in ("lower", "upper"):
        add_overlay(web1.host, name)
        write(web1.host, "write -P 98 0 4k")
    refused = hosts[1].node.run([BIN / "csv-vm-launch", "--accept-disk", web1.base], check=False)
    assert refused.returncode and web1.disk() in refused.stderr
    web1.host.virsh("destroy web1; start web1")
    web1.expect("read -P 98 0 4k")


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
@pytest.mark.parametrize("watcher", ["late", "dead", "replaced"])
def test_a_commit_that_the_watcher_misses_outdates_the_overlays(web1, watcher):  # noqa: F811
    host = web1.host
    if watcher == "late":
        add_overlay(host, "lower")
        write(host, "write -P 98 0 4k")
        add_overlay(host, "upper")
        host.virsh("destroy web1; start web1")
    with late_watcher(host.node) as pids:
        if watcher != "late":
            host.node.signal([pids.pop()], signal.SIGKILL)
            add_overlay(host, "lower")
            write(host, "write -P 98 0 4k")
            add_overlay(host, "upper")
        host.virsh("blockcommit", "web1", "hda", "--active", "--pivot")
        host.node.run(["rm", f"{web1.place}/b.upper"])
        write(host, "write -P 99 0 4k")
        add_overlay(host, "later")
    if watcher == "replaced":
        kill_program(host.node, "libvirtd")
        host.spawn()
        host.wait()
        wait_for_mark(host, f"{web1.place}/b.lower")
    host.virsh("destroy web1; start web1")
    web1.expect("read -P 99 0 4k")
    host.virsh("destroy", "web1")
    web1.set_disk(f"{web1.place}/b.lower")
    add_overlay(host, "branch")
    refusal = web1.refusal()
    assert "no longer fits its backing file" in refusal and "b.later" in refusal


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_an_overlay_still_fits_after_a_shallow_copy(web1):  # noqa: F811
    """A commit into the base comes first, below the overlay."""
    host, copy = web1.host, f"{web1.place}/copy.qcow2"
    for name in ("lower", "upper"):
        add_overlay(host, name)
        write(host, "write -P 98 0 4k")
    host.virsh("blockcommit", "web1", "hda", "--top", f"{web1.place}/b.lower", "--wait")
    host.virsh("blockcopy", "web1", "hda", copy, "--shallow", "--pivot", "--transient-job")
    host.virsh("destroy", "web1")
    host.node.run(["rm", copy])
    web1.set_disk(f"{web1.place}/b.upper")
    host.virsh("start", "web1")
    web1.expect("read -P 98 0 4k")


def refuse_base(web1):  # noqa: F811
    """Returns the written overlay. It is made offline, so the base has no mark."""
    web1.host.virsh("destroy", "web1")
    before = web1.host.virsh("dumpxml", "web1").stdout
    add_overlay(web1.host, "offline")
    newest = web1.disk()
    web1.host.node.run(["qemu-io", "-c", "write -P 98 0 4k", newest])
    web1.host.virsh("define", "/dev/stdin", input=before)
    assert newest in web1.refusal()
    return newest


@pytest.mark.parametrize("web1", ["qcow2"], indirect=True)
def test_a_clone_does_not_lift_the_refusal_of_another_domain(web1, hosts, define):  # noqa: F811
    newest, other, clone = refuse_base(web1), hosts[1], f"{web1.place}/clone.qcow2"
    add_overlay(web1.host, "backup")
    assert newest in other.virsh("create", define(disk="b.qcow2", driver="qcow2"), check=False).stderr
    other.node.run(["qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", web1.base, clone])
    other.node.run([BIN / "csv-vm-launch", "--accept-disk", clone])
    other.virsh("create", define(disk="clone.qcow2", driver="qcow2"))
    other.virsh("destroy", "web1")
    assert newest in web1.refusal()


@pytest.mark.parametrize("web1", ["view"], indirect=True)
def test_the_file_that_a_refusal_names_does_not_start_as_raw(web1):  # noqa: F811
    newest = refuse_base(web1)
    web1.set_disk(newest, keep="driver")
    assert "is an overlay of" in web1.refusal()
    web1.set_disk(newest)
    web1.host.virsh("start", "web1")
    web1.expect("read -P 98 0 4k")
