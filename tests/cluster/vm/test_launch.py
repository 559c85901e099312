# SPDX-License-Identifier: GPL-2.0-or-later
"""vm-launch with default settings and a real QEMU: rights, reboots, block jobs, and starts after them."""
import json
import os
import re
import signal
from pathlib import Path

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from test_migrate import csvadm, hooks  # noqa: F401
from vm import bootsector, disk, qmp

HOOK = "/etc/csvfs/hooks/vm-launch"
ALICE = 61001  # no account
PATIENCE_S = 60
pytestmark = pytest.mark.qemu


class Vm:
    """The VM web1 with the one-sector guest, which checks its own records."""

    def __init__(self, cluster, place):
        self.cluster, self.place, self.node = cluster, place, cluster.node("n1")
        self.definition = f"{place}/web1.ini"

    def sh(self, script):
        return self.node.run(["sh", "-ec", f"cd {self.place}; {script}"]).stdout

    def define(self, path, image_format="qcow2", more=""):
        text = bootsector.definition("web1", path, image_format=image_format) + more
        self.node.run(["tee", self.definition], input=text)

    def start(self, node=None):
        self.node = node or self.node
        self.node.run([HOOK, self.definition])
        self.writes()

    def refusal(self, node=None, prefix=(), status=2):
        done = (node or self.node).run([*prefix, HOOK, self.definition], check=False)
        assert done.returncode == status, done.stderr
        return done.stderr

    def log(self):
        path = self.node.dir / "vm" / "web1.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def writes(self):
        before = len(self.log())
        wait_until("the guest to write", lambda: self.log()[before:].count("\nR") > 20, PATIENCE_S)
        assert "\nE" not in self.log()[before:]

    def monitor(self):
        return qmp.Client(self.node.path("/run/csvfs/vm/web1.qmp"), PATIENCE_S)

    def execute(self, command, **arguments):
        with self.monitor() as monitor:
            return monitor.execute(command, **arguments)

    def snapshot(self, name, below="disk0", node_name="top"):
        self.execute("blockdev-snapshot-sync", node_name=below, snapshot_node_name=node_name,
                     snapshot_file=f"{self.place}/{name}")
        self.writes()

    def job(self, command, pivot=True, **arguments):
        with self.monitor() as monitor:
            monitor.execute(command, job_id="job", **arguments)
            monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_READY")
            if pivot:
                monitor.execute("job-complete", id="job")
                assert "error" not in monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_COMPLETED")["data"]
        self.writes()

    def marked(self, name):
        """Waits for the watcher, which a guest on an overloaded machine can outrun."""
        path = self.node.path(f"{self.place}/{name}")
        wait_until(f"the mark on {name}", lambda: "trusted.csvfs.replaced" in os.listxattr(path), PATIENCE_S)

    def leased(self):
        """A handle that has just been closed may still be listed, without a path."""
        handles = csvadm(self.node, "handle", "list", "--vm", "web1")["handles"]
        return {Path(handle["path"] or "?").name for handle in handles if handle["state"] == "leased"}

    def status(self, program="qemu-system-x86"):
        pid, = self.node.named(program)
        return {key: value.split() for key, value in re.findall(r"(\w+):(.*)", Path(f"/proc/{pid}/status").read_text())}

    def migrate(self, name):
        to = self.cluster.node(name)
        done = csvadm(self.node, "migrate", "web1", "--to", name, "--uri", f"tcp:{to.address('mig')}")
        assert done["outcome"] == "moved"
        self.node = to
        self.writes()

    def kill(self):
        self.node.signal(self.node.named("qemu-system-x86"), signal.SIGKILL)
        wait_until("the VM and its watcher to end", lambda: not (
            self.node.named("qemu-system-x86") or self.node.named("csv-vm-launch") or self.leased()), PATIENCE_S)


@pytest.fixture
def vm(cluster, place, tmp_path, hooks):  # noqa: F811
    """Defined on base.qcow2, not started. guest.raw has the same content."""
    disk.create_raw(tmp_path / "guest.raw", bootsector.DISK_SIZE)
    bootsector.install(tmp_path / "guest.raw")
    made = Vm(cluster, place)
    made.sh(f"chmod 755 .; cp {tmp_path}/guest.raw .; qemu-img convert -O qcow2 guest.raw base.qcow2")
    made.define("base.qcow2")
    return made


def test_guest_reboots(vm):
    """The boot sector resets the machine through the keyboard controller. The disk has not been marked as an image."""
    vm.sh(r"cp guest.raw plain; printf '\260\376\346\144\353\376' | dd of=plain conv=notrunc")
    vm.define("plain", "raw")
    vm.node.run([HOOK, vm.definition])
    with vm.monitor() as monitor:
        assert monitor.wait_event(lambda event: event["event"] == "RESET")["data"]["guest"]
        assert monitor.status() == "running"
    assert vm.leased() == {"plain"}


def test_vm_of_a_user(vm):
    """QEMU and swtpm run as the user, also after a migration, and the user's snapshot can be started."""
    vm.define("base.qcow2", more="[tpm]\nstate = tpm\n[cdrom 0]\npath = cd.iso\n"
                                 "[nic 0]\nbridge = vmbr0\nmac = 52:54:00:00:00:01\n")
    vm.sh(f"mkdir tpm; truncate -s 1M cd.iso; chown -R {ALICE} .; chmod -R go= .")
    vm.start()
    vm.migrate("n2")
    for program in ("qemu-system-x86", "swtpm"):
        status = vm.status(program)
        assert (set(status["Uid"]), int(status["CapPrm"][0], 16), status["NoNewPrivs"]) == ({str(ALICE)}, 0, ["1"])
        assert "0" not in status["Gid"] + status["Groups"]
    vm.snapshot("top.qcow2")
    vm.kill()
    vm.define("top.qcow2")
    vm.start()


def test_definition_grants_nothing(vm, tmp_path):
    vm.sh(f"chown {ALICE} web1.ini; chown {ALICE + 1} base.qcow2; chmod 600 base.qcow2")
    assert "permission denied" in vm.refusal()
    (tmp_path / "host").write_text("host secret\n")
    vm.sh(f"ln -sf {tmp_path}/host web1.ini")
    assert "outside the volume" in vm.refusal()
    vm.sh("mkdir '\033[2J\n'; ln -sf '\033[2J\n/vm.ini' web1.ini; touch '\033[2J\n/vm.ini'")
    assert vm.refusal() == f"vm-launch: {vm.place}/\\x1b[2J\\n/vm.ini: no [vm] section\n"


def test_swap_after_the_check(vm, tmp_path):
    """The wrapper runs between the launcher's checks and QEMU's opens."""
    host, wrapper = tmp_path / "host.raw", tmp_path / "wrapper"
    host.write_bytes((tmp_path / "guest.raw").read_bytes())
    wrapper.write_text(f'#!/bin/sh\ncd {vm.place}; mv guest.raw old.raw; ln -s {host} guest.raw; cd /\n'
                       'exec csv-vm-exec "$@"\n')
    wrapper.chmod(0o755)
    vm.define("guest.raw", "raw")
    assert "was replaced" in vm.refusal(prefix=["env", f"CSV_VM_EXEC={wrapper}"], status=1)
    assert host.read_bytes() == (tmp_path / "guest.raw").read_bytes() and not vm.node.named("qemu-system-x86")


def test_interrupted_start(vm, tmp_path):
    """The launcher's terminal hangs up while QEMU starts. No paused QEMU may stay behind with the disks."""
    wrapper = tmp_path / "wrapper"
    wrapper.write_text('#!/bin/sh\nuntil [ -e "$CSV_INCOMING_FILE" ]; do sleep 0.01; done\n'
                       'kill -HUP $PPID\nexec csv-vm-exec "$@"\n')
    wrapper.chmod(0o755)
    note = tmp_path / "note"
    assert "interrupted" in vm.refusal(prefix=["env", f"CSV_VM_EXEC={wrapper}", f"CSV_INCOMING_FILE={note}"], status=1)
    assert not Path("/proc", note.read_text().split()[0]).exists()


def test_kernel_that_is_an_image(vm):
    """QEMU opens a kernel only while it starts, so the two ends of a migration need not have the same file."""
    halts = r"head -c 256K /dev/zero | tr '\0' '\364' >new.img; mv new.img kernel.img"
    vm.sh(f"{halts}; sed -i '/^name/a kernel = kernel.img' web1.ini")
    vm.node.run([HOOK, vm.definition])
    vm.sh(halts)
    address = vm.cluster.node("n2").address("mig")
    assert csvadm(vm.node, "migrate", "web1", "--to", "n2", "--uri", f"tcp:{address}")["outcome"] == "moved"


def test_snapshot_crash_and_commit(cluster, vm):
    n1, n2, _ = cluster.nodes
    vm.start()
    assert [int(vm.status()[key][0], 16) for key in ("CapPrm", "CapBnd")] == [0, 0]
    vm.sh("mkdir other")
    vm.snapshot("other/top.qcow2")
    wait_until("the base to lose its lease", lambda: vm.leased() == {"top.qcow2"}, PATIENCE_S)
    info = json.loads(vm.sh("qemu-img info -U --output json other/top.qcow2"))
    assert info["backing-filename"] == f"{vm.place}/base.qcow2"
    vm.marked("base.qcow2")
    cluster.poweroff(n1.name)
    vm.node = n2
    refusal = vm.refusal()
    assert "out of date" in refusal and f"{vm.place}/other/top.qcow2" in refusal and "--accept" in refusal
    cluster.start(n1.name)
    vm.define("other/top.qcow2")
    vm.start()
    vm.job("block-commit", device="disk0")
    vm.kill()
    assert f"{vm.place}/base.qcow2" in vm.refusal()
    vm.define("base.qcow2")
    vm.start()


def test_commit_makes_the_definition_current_again(vm):
    vm.start()
    vm.snapshot("top.qcow2")
    vm.job("block-commit", device="top")
    vm.execute("block_resize", node_name="disk0", size=32 << 20)
    vm.sh("rm top.qcow2")
    vm.migrate("n2")


def test_a_new_overlay_does_not_hide_one_whose_base_has_been_accepted(vm):
    vm.sh("qemu-img create -f qcow2 -b base.qcow2 -F qcow2 old.qcow2; qemu-io -c 'write 8M 4k' old.qcow2")
    vm.node.run([HOOK, "--accept", vm.definition])
    vm.sh("qemu-img create -f qcow2 -b old.qcow2 -F qcow2 top.qcow2")
    vm.define("top.qcow2")
    assert "no longer fits its backing file" in vm.refusal()
    vm.node.run([HOOK, "--accept", vm.definition])
    vm.start()


def test_a_new_overlay_does_not_hide_one_that_has_been_committed(vm):
    vm.start()
    vm.snapshot("old.qcow2")
    vm.marked("base.qcow2")
    vm.job("block-commit", device="top")
    vm.marked("old.qcow2")
    vm.kill()
    vm.sh("qemu-img create -f qcow2 -b old.qcow2 -F qcow2 top.qcow2")
    vm.define("top.qcow2")
    assert "no longer fits its backing file" in vm.refusal()
    vm.sh("rm top.qcow2")
    vm.define("base.qcow2")
    vm.start()
    vm.snapshot("old.qcow2")  # QEMU uses the same file again.
    vm.marked("base.qcow2")
    vm.kill()
    vm.define("old.qcow2")
    vm.start()


def test_a_refusal_says_that_the_newer_file_is_gone_and_its_command_works(vm):
    vm.start()
    vm.snapshot("top.qcow2")
    vm.marked("base.qcow2")
    vm.kill()
    vm.sh("qemu-img commit top.qcow2; rm top.qcow2")
    refusal = vm.refusal()
    assert "no longer on the volume" in refusal
    vm.sh(f"{BIN}/{refusal.rpartition(', run ')[2]}")
    vm.start()


def test_an_overlay_that_was_empty_goes_on_fitting_its_accepted_base(vm):
    vm.sh("qemu-img create -f qcow2 -b base.qcow2 -F qcow2 top.qcow2")
    vm.node.run([HOOK, "--accept", vm.definition])
    vm.define("top.qcow2")
    vm.start()
    vm.kill()
    vm.sh("qemu-io -c 'write 8M 4k' top.qcow2")
    vm.start()
    vm.writes()


def test_files_that_a_job_replaces_can_be_deleted(vm):
    """They are files of the definition, which QEMU has on its command line."""
    def remove(name):
        wait_until(f"{name} to be closed", lambda: not any((each["path"] or name).endswith(name) for each in csvadm(
            vm.node, "handle", "list", "--vm", "web1")["handles"]), PATIENCE_S)
        vm.sh(f"rm {name}")
        vm.writes()

    vm.sh("qemu-img create -f qcow2 -b base.qcow2 -F qcow2 middle.qcow2;"
          "qemu-img create -f qcow2 -b middle.qcow2 -F qcow2 top.qcow2")
    vm.define("top.qcow2")
    vm.start()
    vm.job("block-commit", device="disk0", base_node="disk0-0")
    remove("top.qcow2")
    vm.execute("block-stream", job_id="stream", device="disk0-0")
    remove("base.qcow2")
    vm.job("drive-mirror", device="disk0-0", target=f"{vm.place}/copy.qcow2", sync="full")
    remove("middle.qcow2")
    vm.define("copy.qcow2")
    vm.migrate("n2")


def test_mirror_and_going_back(cluster, vm):
    vm.start()
    vm.job("drive-mirror", device="disk0", target=f"{vm.place}/copy.qcow2", sync="full")
    vm.kill()
    assert "copy.qcow2" in vm.refusal(cluster.node("n2"))
    vm.sh("mkdir other; mv copy.qcow2 other/renamed.qcow2")
    assert f"{vm.place}/other/renamed.qcow2" in vm.refusal()
    vm.node.run([HOOK, "--accept", vm.definition])
    vm.start(cluster.node("n3"))
    vm.job("drive-mirror", pivot=False, device="disk0", target=f"{vm.place}/second.qcow2", sync="full")
    vm.kill()
    assert "ready to switch" in vm.refusal()


def test_mirror_that_the_watcher_sees_only_after_the_end(vm):
    vm.start()
    watcher = vm.node.named("csv-vm-launch")
    vm.node.signal(watcher, signal.SIGSTOP)
    vm.job("drive-mirror", device="disk0", target=f"{vm.place}/copy.qcow2", sync="full")
    vm.node.signal(vm.node.named("qemu-system-x86"), signal.SIGKILL)
    wait_until("the VM to end", lambda: not vm.node.named("qemu-system-x86"), PATIENCE_S)
    vm.node.signal(watcher, signal.SIGCONT)
    vm.kill()
    assert "ready to switch" in vm.refusal()
    vm.define("copy.qcow2")
    vm.start()


def test_mirror_of_a_disk_that_qemu_has_closed_before_the_watcher_asks(vm):
    """A QEMU that is ending answers its last commands like this too."""
    text = bootsector.definition("web1", "base.qcow2", image_format="qcow2").replace("[vm]", "[vm]\nmachine = pc")
    vm.node.run(["tee", vm.definition], input=text)
    vm.start()
    vm.execute("human-monitor-command", command_line=f"drive_add 0 if=none,id=d,format=raw,file={vm.place}/guest.raw")
    vm.execute("device_add", driver="virtio-blk-pci", id="new", drive="d")
    vm.job("drive-mirror", device="d", target=f"{vm.place}/seen.raw", sync="full")
    vm.snapshot("top.qcow2")
    vm.marked("base.qcow2")  # So the watcher knows the second disk too.
    watcher = vm.node.named("csv-vm-launch")
    vm.node.signal(watcher, signal.SIGSTOP)
    vm.job("drive-mirror", device="d", target=f"{vm.place}/missed.raw", sync="full")
    vm.execute("human-monitor-command", command_line="drive_del d")
    vm.node.signal(watcher, signal.SIGCONT)
    vm.marked("seen.raw")
    vm.kill()
    vm.define("seen.raw", "raw")
    assert "ready to switch" in vm.refusal()


def test_mirror_that_is_finalized_just_before_the_end(vm):
    """QEMU does not call a job ready that waits for job-finalize."""
    vm.start()
    watcher = vm.node.named("csv-vm-launch")
    with vm.monitor() as monitor:
        vm.node.signal(watcher, signal.SIGSTOP)
        monitor.execute("drive-mirror", job_id="job", device="disk0", target=f"{vm.place}/copy.qcow2", sync="full",
                        auto_finalize=False)
        monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_READY")
        monitor.execute("job-complete", id="job")
        monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_PENDING")
        vm.node.signal(watcher, signal.SIGCONT)
        vm.marked("base.qcow2")
        vm.node.signal(watcher, signal.SIGKILL)
        monitor.execute("job-finalize", id="job")
    vm.writes()
    vm.kill()
    assert "ready to switch" in vm.refusal()


def test_snapshot_that_no_watcher_saw(vm):
    """Of a raw disk with a size, which QEMU names as JSON in the overlay."""
    vm.define("guest.raw", "raw")
    vm.start()
    vm.node.signal(vm.node.named("csv-vm-launch"), signal.SIGKILL)
    vm.snapshot("top.qcow2")
    vm.kill()
    assert "top.qcow2" in vm.refusal()
    vm.define("top.qcow2")
    vm.start()


def test_one_search_serves_all_disks(vm, tmp_path):
    """Each disk has newer files beside it. A search for each would read them all again."""
    vm.sh("for i in $(seq 8); do truncate -s 1M $i.raw; done; qemu-img create -q -f qcow2 -F raw -b 8.raw top.qcow2;"
          " qemu-io -c 'write 0 512' top.qcow2")
    vm.define("base.qcow2", more="".join(f"[disk {number}]\npath = {number}.raw\n" for number in range(1, 9)))
    refusal = vm.refusal(prefix=["strace", "-fo", tmp_path / "trace", "-s", "200", "-e", "execve"])
    assert "[disk 8]" in refusal and "top.qcow2" in refusal
    assert len(re.findall(r'"overlays", .*top\.qcow2"', (tmp_path / "trace").read_text())) == 1


def test_replaced_disk_as_a_template(vm):
    vm.start()
    vm.snapshot("top.qcow2")
    vm.marked("base.qcow2")
    vm.sh("qemu-img create -f qcow2 -b base.qcow2 -F qcow2 clone.qcow2")
    vm.define("clone.qcow2")
    vm.start(vm.cluster.node("n2"))


def test_a_hot_plugged_base_outdates_its_overlays(vm):
    vm.sh("qemu-img create -f qcow2 -b base.qcow2 -F qcow2 top.qcow2; qemu-io -c 'write 8M 4k' top.qcow2")
    text = bootsector.definition("web1", "guest.raw").replace("[vm]", "[vm]\nmachine = pc")
    vm.node.run(["tee", vm.definition], input=text)
    vm.start()
    vm.execute("blockdev-add", driver="qcow2", node_name="new",
               file={"driver": "file", "filename": f"{vm.place}/base.qcow2"})
    vm.execute("device_add", driver="virtio-blk-pci", id="new", drive="new")
    wait_until("the mark", lambda: vm.node.run(["getfattr", "-m", "ruined", f"{vm.place}/top.qcow2"]).stdout)
    vm.kill()
    vm.define("top.qcow2")
    assert "no longer fits its backing file" in vm.refusal()


def test_mirror_of_a_hot_plugged_disk(vm):
    text = bootsector.definition("web1", "base.qcow2", image_format="qcow2").replace("[vm]", "[vm]\nmachine = pc")
    vm.node.run(["tee", vm.definition], input=text)
    vm.start()
    vm.execute("blockdev-add", driver="raw", node_name="new",
               file={"driver": "file", "filename": f"{vm.place}/guest.raw"})
    vm.execute("device_add", driver="virtio-blk-pci", id="new", drive="new")
    vm.node.run(["tee", vm.definition], input=text + "[disk 1]\npath = guest.raw\n")
    vm.job("drive-mirror", pivot=False, device="new", target=f"{vm.place}/copy.raw", sync="full")
    vm.marked("guest.raw")
    vm.execute("job-complete", id="job")
    vm.writes()
    vm.kill()
    assert "[disk 1]: 'guest.raw'" in vm.refusal()


def test_start_outlasts_a_pause_of_the_volume(vm):
    """QEMU answers only when it has opened its disks, which the recovery of another node can delay for long."""
    vm.define("base.qcow2")
    vm.start()
    vm.kill()
    csvadm(vm.cluster.node("n2"), "volume", "freeze", vm.place, "--timeout", "13")
    vm.start()
    thaw = vm.cluster.node("n2").run([BIN / "csvadm", "volume", "thaw", vm.place], check=False)
    assert "ended by itself" in thaw.stderr
