# SPDX-License-Identifier: GPL-2.0-or-later
"""A migration gives the destination the files that the source's QEMU uses, or it is refused."""
import re

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from plainvm import PlainVm, make_disks
from test_attach import KEPT, Agent, set_pause, web2  # noqa: F401
from test_migrate import VM_LAUNCH, csvadm, goes_on, hooks, last_handoff, launch, qemus, records  # noqa: F401
from vm import bootsector, qmp, uefi
from vm.seriallog import SerialLog

REFUSED = 2
pytestmark = pytest.mark.qemu


class Web1:
    """A VM of vm-launch whose guest writes to its first disk, and reads back what it wrote."""

    def __init__(self, cluster, place, tmp_path):
        self.nodes, self.place = cluster.nodes[:2], place
        self.logged = [len(records(node)) for node in self.nodes]
        make_disks(self.node, place, tmp_path, 1)
        self.shell("qemu-img convert -O qcow2 disk0.raw os.qcow2 && truncate -s 1M a.raw b.raw tools.iso other.iso")

    @property
    def node(self):
        return self.nodes[0]

    def shell(self, script):
        self.node.run(["sh", "-c", f'cd "$0" && {script}', self.place])

    def define(self, *disks, more=""):
        """disks: file names, each optionally followed by further lines of its section."""
        text = "[vm]\nname = web1\nmemory = 32\nmachine = pc\n[serial]\nlog = web1.log\n" + more
        for number, lines in enumerate(disks):
            text += f"[disk {number}]\npath = {lines}\n" + ("format = qcow2\n" if lines.endswith(".qcow2") else "")
        self.node.run(["sh", "-c", 'cat >"$0"', f"{self.place}/web1.ini"], input=text)

    def start(self, *disks, more=""):
        self.define(*disks, more=more)
        launch(self.node, f"{self.place}/web1.ini")
        goes_on(self.node)

    def monitor(self):
        return qmp.Client(self.node.path("/run/csvfs/vm/web1.qmp"))

    def execute(self, command, **arguments):
        with self.monitor() as monitor:
            return monitor.execute(command, **arguments)

    def finish_job(self, command, **arguments):
        with self.monitor() as monitor:
            monitor.execute(command, job_id="job", **arguments)
            monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_READY")
            monitor.execute("job-complete", id="job")
            wait_until("the job to end", lambda: not monitor.execute("query-jobs"), 30)

    def try_to_migrate(self, *options):
        to = self.nodes[1]
        return self.node.run([BIN / "csvadm", "migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}",
                              *options], check=False, timeout=150)

    def is_refused(self, pattern, override=True):
        """With the same words by --check and by the migration, before a handoff exists."""
        before = csvadm(self.node, "handoff", "status")
        for options in (["--check"], [], *([["--override", "disks"]] if override else [])):
            done = self.try_to_migrate(*options)
            assert done.returncode == REFUSED and re.search(pattern, done.stderr), (options, done.stderr)
        assert csvadm(self.node, "handoff", "status") == before

    def moves(self):
        done = self.try_to_migrate()
        assert done.returncode == 0, done.stderr
        wait_until("the source's QEMU to end", lambda: not qemus(self.node), 20)
        self.nodes.reverse()
        self.logged.reverse()
        goes_on(self.node)
        assert "\nE " not in records(self.node)[self.logged[0]:]


@pytest.fixture
def web1(cluster, place, tmp_path, hooks):  # noqa: F811
    return Web1(cluster, place, tmp_path)


def test_renamed_in_the_definition(web1):
    web1.start("os.qcow2")
    web1.shell("sed -i 's/^name = web1/name = web2/' web1.ini")
    web1.is_refused("another name than web1")
    web1.define("os.qcow2")
    web1.moves()


def test_snapshot_commit_and_mirror(web1):
    web1.start("os.qcow2")
    web1.execute("blockdev-snapshot-sync", node_name="disk0", snapshot_node_name="top",
                 snapshot_file=f"{web1.place}/top.qcow2")
    web1.is_refused(r"disk 0 uses \S*top.qcow2, but the definition's os.qcow2 is another file.*correct the definition")
    web1.define("top.qcow2")
    assert web1.try_to_migrate("--check").returncode == 0
    web1.finish_job("block-commit", device="top")
    web1.is_refused(r"disk 0 uses \S*os.qcow2, but the definition's top.qcow2")
    web1.define("os.qcow2")
    web1.moves()
    web1.finish_job("drive-mirror", device="disk0", target=f"{web1.place}/copy.qcow2", sync="full", format="qcow2",
                    node_name="copy")
    web1.is_refused(r"disk 0 uses \S*copy.qcow2, but the definition's os.qcow2")
    web1.execute("blockdev-snapshot-sync", node_name="copy", snapshot_node_name="last",
                 snapshot_file=f"{web1.place}/last.qcow2")
    web1.define("last.qcow2")
    web1.moves()


def test_edited_definition_and_renamed_files(web1):
    cdrom = "[cdrom 0]\npath = tools.iso\n"
    web1.shell("qemu-img create -q -f qcow2 -b os.qcow2 -F qcow2 top.qcow2")
    web1.start("top.qcow2", "a.raw", "b.raw", more=cdrom)
    for disks, more, pattern in (
            (("top.qcow2", "b.raw", "a.raw"), cdrom, r"disk 1 uses \S*a.raw, but the definition's b.raw"),
            (("top.qcow2\nformat = raw", "a.raw", "b.raw"), cdrom, "is used as qcow2, but the definition says raw"),
            (("top.qcow2", "a.raw\nsize = 512K", "b.raw"), cdrom, "1048576 bytes .* would have 524288"),
            (("top.qcow2", "a.raw", "b.raw", "disk0.raw"), cdrom, "the definition has the disk disk0.raw, but the VM"),
            (("top.qcow2", "a.raw", "b.raw"), cdrom.replace("tools", "other"), r"cdrom 0 uses \S*tools.iso")):
        web1.define(*disks, more=more)
        web1.is_refused(pattern)
    web1.define("top.qcow2", "a.raw", "b.raw", more=cdrom)
    # Only a process of the VM may rename its files.
    web1.shell("csv-vm-exec web1 mv os.qcow2 base.qcow2 && qemu-img create -q -f qcow2 os.qcow2 17M")
    web1.is_refused(r"disk 0 uses the backing file .*top.qcow2 names os.qcow2")
    web1.shell("csv-vm-exec web1 sh -c 'mv base.qcow2 os.qcow2 && mv a.raw c.raw' && truncate -s 1M a.raw")
    web1.is_refused("disk 1 uses .* the definition's a.raw is another file")
    web1.define("top.qcow2", "c.raw", "b.raw", more=cdrom)
    web1.moves()


def test_an_ejected_cd_stays_out_until_the_next_start(web1):
    def discs():
        return ["inserted" in drive for drive in web1.execute("query-block") if drive["removable"]]

    web1.start("os.qcow2", more="[cdrom 0]\npath = tools.iso\n[cdrom 1]\npath = other.iso\n")
    web1.execute("eject", id="ide-cd0", force=True)
    for _ in range(2):
        web1.moves()
        assert discs() == [False, True]
    web1.shell("rm tools.iso")
    web1.is_refused("tools.iso is missing: create an empty file")
    web1.shell("touch tools.iso")
    web1.moves()
    csvadm(web1.node, "vm", "stop", "web1", "--force")
    launch(web1.node, f"{web1.place}/web1.ini")
    web1.moves()
    assert discs() == [True, True]


def test_resize_and_hot_plug(web1):
    web1.start("os.qcow2", "a.raw")
    web1.execute("block_resize", node_name="disk1", size=2 << 20)
    web1.define("os.qcow2", "a.raw\nsize = 1M")
    web1.is_refused("has 2097152 bytes for the guest, but would have 1048576")
    web1.define("os.qcow2", "a.raw\nsize = 2M")
    web1.execute("blockdev-add", driver="raw", node_name="new",
                 file={"driver": "file", "filename": f"{web1.place}/b.raw"})
    web1.execute("device_add", driver="virtio-blk-pci", id="new", drive="new")
    web1.is_refused(r"the VM has the disk \S*b.raw, but the definition does not.*add it", override=False)
    assert web1.try_to_migrate("--override", "disks").returncode == KEPT  # the destination cannot load the guest
    goes_on(web1.node)
    web1.define("os.qcow2", "a.raw\nsize = 2M", "b.raw")
    web1.moves()


def test_hot_unplug(web1):
    web1.start("os.qcow2", "a.raw")
    with web1.monitor() as monitor:
        slot = monitor.execute("qom-get", path="virtio-disk1", property="addr") >> 3
        monitor.execute("device_del", id="virtio-disk1")
        # This guest has no ACPI driver, so the monitor writes the chipset's eject register for it.
        monitor.execute("human-monitor-command", command_line=f"o /w 0xae08 {1 << slot}")
        monitor.wait_event(lambda event: event["event"] == "DEVICE_DELETED")
    web1.is_refused("the definition has the disk a.raw, but the VM does not.*remove it")
    web1.define("os.qcow2")
    web1.moves()


def test_snapshot_with_a_json_backing_name(web1):
    """QEMU writes such a name for a raw disk with a size."""
    web1.start(f"disk0.raw\nsize = {bootsector.DISK_SIZE}")
    web1.execute("blockdev-snapshot-sync", node_name="disk0", snapshot_node_name="top",
                 snapshot_file=f"{web1.place}/top.qcow2")
    web1.shell("head -c 4096 top.qcow2 | grep -qa json:")
    web1.define("top.qcow2")
    web1.moves()
    web1.shell("csv-vm-exec web1 mv disk0.raw base.raw && truncate -r base.raw disk0.raw")
    web1.is_refused(r"disk 0 uses the backing file .*top.qcow2 names \S*disk0.raw")


def test_another_nvram(web1):
    platform = "[uefi]\ncode = code.fd\nnvram = {}\n[tpm]\nstate = tpm\n[cdrom 0]\npath = tools.iso\n"
    web1.shell(f"cp {uefi.CODE} code.fd && cp {uefi.VARS} own.nvram && cp own.nvram other.nvram && mkdir tpm")
    web1.define("a.raw", more=platform.format("own.nvram"))
    launch(web1.node, f"{web1.place}/web1.ini")
    web1.define("a.raw", more=platform.format("other.nvram"))
    web1.is_refused(r"NVRAM 0 uses \S*own.nvram, but the definition's other.nvram is another file")
    web1.define("a.raw", more=platform.format("own.nvram"))
    done = web1.try_to_migrate()
    assert done.returncode == 0, done.stderr
    assert len(last_handoff(web1.node)["files"]) == 3 and qemus(web1.nodes[1])


def test_hook_opens_another_file(web1):
    """The definition is right, but the destination's own vm-launch does not follow it."""
    web1.start("os.qcow2", "a.raw")
    web1.nodes[1].run(["sh", "-c", "cat >/etc/csvfs/hooks/vm-launch"],
                      input=f'#!/bin/sh\nunset CSV_DEFINITION_SHA256\nexec {VM_LAUNCH} {web1.place}/other.ini "$2"\n')
    for edit, verb in (("s/a.raw/b.raw/", "write"), (r"$a [cdrom 0]\npath = b.raw", "use")):
        web1.shell(f"sed '{edit}' web1.ini >other.ini")
        done = web1.try_to_migrate()
        assert done.returncode != 0 and re.search(f"destination has opened .* does not {verb} that", done.stderr), done
        assert last_handoff(web1.node)["outcome"] == "kept"
        goes_on(web1.node)
        wait_until("the incoming VM to be ended", lambda: not qemus(web1.nodes[1]), 30)


@pytest.mark.parametrize("change", ["snapshot", "resize"])
def test_change_during_the_copy(cluster, place, web2, change):  # noqa: F811
    vm, log, start = web2
    vm.monitor.execute("migrate-set-parameters", max_bandwidth=1000, downtime_limit=1)
    with Agent(cluster) as agent:
        agent.prepared()
        with start() as incoming:
            set_pause(vm)
            vm.monitor.execute("migrate", uri=incoming.uri)
            if change == "resize":
                vm.monitor.execute("block_resize", node_name="d1", size=bootsector.DISK_SIZE * 2)
            else:
                vm.monitor.execute("blockdev-snapshot-sync", node_name="d1", snapshot_node_name="top",
                                   snapshot_file=f"{place}/top.qcow2")
            vm.monitor.execute("migrate-set-parameters", max_bandwidth=1 << 30, downtime_limit=300)
            code, done, err = agent.result()
    assert (code, done["outcome"]) == (KEPT, "kept") and "has changed its file or size" in err, (code, done, err)
    log.wait_records(20, 30)
    if change == "snapshot":  # the fixture looks for the records in the raw files
        vm.monitor.execute("stop")
        vm.monitor.execute("block-commit", device="top", job_id="job")
        vm.monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_READY")


def test_attach_to_the_wrong_disk(cluster, place, web2):  # noqa: F811
    """The orchestrator starts the incoming VM with one disk too few."""
    vm, log, _ = web2
    with Agent(cluster) as agent:
        agent.prepared()
        with PlainVm(cluster.node("n2"), vm.disks[:1], log.path, "web2", incoming=True, fixed=True) as incoming:
            set_pause(vm)
            assert vm.migrate(incoming.uri) == "cancelled"
            code, done, err = agent.result()
    assert (code, done["outcome"]) == (KEPT, "kept") and "disk1.raw, but the destination has not opened" in err, err
    log.wait_records(20, 30)


def test_plain_qemu_opens_the_base_of_a_snapshot(cluster, place, tmp_path):
    """Without a hook csvlockd ends the incoming QEMU, since nobody else would stop it."""
    n1, n2 = cluster.nodes[:2]
    disks = make_disks(n1, place, tmp_path, 2)
    with SerialLog(tmp_path / "serial.log") as log, PlainVm(n1, disks, log.path) as vm:
        log.wait_records(10, 30)
        vm.monitor.execute("blockdev-snapshot-sync", device="d1", snapshot_file=f"{place}/top.qcow2")
        with PlainVm(n2, disks, log.path, incoming=True) as incoming:
            wait_until("the incoming QEMU to be ended", lambda: incoming.child.poll() is not None, 30)
        reasons = [handoff["reason"] or "" for handoff in csvadm(n1, "handoff", "status")["handoffs"]]
        assert any("top.qcow2, but the destination has not opened" in reason for reason in reasons), reasons
        with PlainVm(n2, [disks[0], (f"{place}/top.qcow2", "qcow2")], log.path, incoming=True) as incoming:
            assert vm.migrate(incoming.uri) == "completed"
            log.wait_records(20, 30)
            assert incoming.runs() and log.error is None
