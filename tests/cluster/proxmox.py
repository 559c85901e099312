# SPDX-License-Identifier: GPL-2.0-or-later
"""Does to QEMU, swtpm and the volume what Proxmox VE 9 does, and calls the plugin. The guest writes records.

As on a real node, a VM is known only by its scope. The scopes are in a cgroup hierarchy of the test's own.
"""
import contextlib
import json
import os
import shutil
import signal
import subprocess
import uuid

from harness.instance import BIN, ROOT
from harness.wait import wait_until
from plainvm import PORT
from vm import bootsector, qmp
from vmcommands import csvadm

QEMU = os.environ.get("PVE_QEMU", "qemu-system-x86_64")  # the path of another version
VMID = 100
NAME, DRIVE = f"pve-{VMID}", "drive-scsi0"
RUN = "/run/qemu-server"
MONITOR, HELPER, TPM, EXPORT = (f"{RUN}/{VMID}.{kind}" for kind in ("qmp", "qsd", "swtpm", "fuse"))
CGROUPS = "/run/pve-cgroups"
SCOPE = f"{CGROUPS}/qemu.slice/{VMID}.scope"
DISK_SIZE = bootsector.SLOTS * bootsector.STRIDE + (2 << 20)


@contextlib.contextmanager
def scopes(nodes):
    name = f"csvfs-{uuid.uuid4().hex[:8]}"
    for node in nodes:
        node.run(["sh", "-ec", f"mkdir -p {CGROUPS} {RUN}; mount -n -t cgroup -o none,name={name} pve {CGROUPS};"
                               f"mkdir -p {SCOPE}"])
    try:
        yield
    finally:
        nodes[0].run(["rmdir", SCOPE, os.path.dirname(SCOPE)], check=False)
        for node in nodes:
            node.run(["umount", "-n", CGROUPS], check=False)


def block_node(path, name, kind="qcow2", **more):
    file = {"driver": "file", "filename": path, "node-name": f"e{name}", "aio": "io_uring", "locking": "off"}
    return {"driver": kind, "node-name": f"f{name}", "read-only": False, "cache": {"direct": True},
            "file": {**file, "read-only": False, "cache": {"direct": True}}, **more}


def throttled(below):
    return {"driver": "throttle", "node-name": DRIVE, "throttle-group": "limits", "file": below}


class Storage:
    """The VM's files: a linked clone of a template, and a TPM."""

    def __init__(self, node, place, tmp_path, tpm="raw"):
        self.place, self.folder, self.tmp_path = place, f"{place}/images/{VMID}", tmp_path
        self.more = []  # further disks and CDs, as QEMU's arguments
        self.uri = None  # of migrations, in place of TCP
        self.disk, self.tpm = f"{self.folder}/vm-{VMID}-disk-0.qcow2", f"{self.folder}/vm-{VMID}-disk-1.{tpm}"
        self.template = f"{place}/images/9000/base-9000-disk-0.qcow2"
        self.snapshots = []  # the oldest first
        image = tmp_path / "boot.raw"
        image.write_bytes(b"")
        bootsector.install(image)
        os.truncate(image, DISK_SIZE)
        node.run(["sh", "-ec", f"""mkdir -p {self.folder} {os.path.dirname(self.template)}
            qemu-img convert -O qcow2 {image} {self.template}; chmod 444 {self.template}; chattr +i {self.template}
            qemu-img create -q -f qcow2 -F qcow2 -b ../9000/{os.path.basename(self.template)} {self.disk}
            qemu-img create -q -f {tpm} {self.tpm} 4M
            printf san1:{VMID}/{os.path.basename(self.tpm)},size=4M >{place}/tpmstate0"""])

    def on_volume(self, *paths):
        return [path for path in paths if str(path).startswith(self.folder)]

    def plugin(self, node, call, *paths):
        """Each task of Proxmox is a new process. Without paths, the call is for the VM's files on the volume."""
        volumes = [f"{VMID}/{os.path.basename(path)}" for path in paths or self.on_volume(self.disk, self.tpm)]
        done = node.run(["sh", "-c", 'echo "$0" | "$@"', " ".join([call, "task", *volumes]), "env",
                         f"PATH={BIN}:/usr/bin", "perl", "-t", ROOT / "tests/cluster/pve-storage.pl",
                         ROOT / "pve/CsvfsPlugin.pm", self.place])
        assert (json.loads(done.stdout), done.stderr) == ({"result": []}, "")

    def snapshot_path(self, name):
        return f"{self.folder}/snap-{name}-{os.path.basename(self.disk)}"

    def chain(self):
        below = block_node(self.template, "base")
        below["read-only"] = below["file"]["read-only"] = True
        for name in self.snapshots:
            below = block_node(self.snapshot_path(name), name, backing=below)
        return block_node(self.disk, "top", backing=below)

    def add_overlay(self, node):
        """Puts a new file on top of the chain, and returns its path."""
        overlay, below = f"{self.folder}/overlay.qcow2", self.chain()
        node.run(["qemu-img", "create", "-qu", "-f", "qcow2", "-F", "qcow2", "-b", self.disk, overlay, str(DISK_SIZE)])
        self.chain = lambda: block_node(overlay, "overlay", backing=below)
        return overlay

    def lost(self, node, log):
        copy = self.tmp_path / "copy.raw"
        node.run(["qemu-img", "convert", "-U", "-O", "raw", self.disk, copy])
        return bootsector.lost(copy, [record.number for record in log.records])

    def remove(self, node):
        node.run(["sh", "-ec", f"chattr -i {self.template}; rm -r {os.path.dirname(self.folder)}"])


class Vm:
    """The VM's processes on one node. Proxmox connects to the monitor for each command."""

    def __init__(self, node, storage, log, scoped=True, declares=False):
        """Unless it `declares`, the plugin is that of release 0.3.0."""
        self.node, self.storage, self.log, self.declares = node, storage, log, declares
        self.prefix = ["sh", "-c", f'echo $$ >{SCOPE}/cgroup.procs && exec "$@"', "sh"]
        if not scoped:
            node.run(["mkdir", "-p", RUN])
            self.prefix = [BIN / "csv-vm-exec", NAME]
        self.children, self.top = [], "top"

    def launch(self, *words, ready):
        self.node.remove_file(ready)
        child = self.node.popen([*self.prefix, *words], stderr=subprocess.PIPE, text=True)
        self.children.append(child)
        wait_until(ready, lambda: self.node.listens_at(ready) or child.poll() is not None, 30)
        if child.returncode is not None:
            said = child.stderr.read()
            # csvlockd can end a QEMU before its socket is seen. Early in its start, QEMU has no handler that says so.
            if child.returncode == -signal.SIGTERM or "terminating on signal 15" in said:
                raise ConnectionError(f"{words[0]} has been terminated")
            raise AssertionError(f"{words[0]} has ended with {child.returncode}: {said}")

    def start_tpm(self):
        state = self.storage.tpm
        if state.endswith(".qcow2"):
            self.launch(shutil.which("qemu-storage-daemon", path=os.path.dirname(QEMU) or None), "--chardev",
                        f"socket,id=qmp,path={HELPER},server=on,wait=off", "--monitor", "chardev=qmp", ready=HELPER)
            self.node.run(["touch", EXPORT])
            with qmp.Client(self.node.path(HELPER)) as helper:
                helper.execute("blockdev-add", **block_node(state, "tpm"))
                helper.execute("block-export-add", type="fuse", id="tpm", mountpoint=EXPORT, writable=True,
                               **{"node-name": "ftpm", "allow-other": "off"})
            state = EXPORT
        self.launch("swtpm", "socket", "--tpm2", "--terminate", "--tpmstate", f"backend-uri=file://{state}",
                    "--ctrl", f"type=unixio,path={TPM}", ready=TPM)

    def activate(self, incoming):
        if self.declares:
            self.storage.plugin(self.node, "arrive" if incoming else "activate")
        elif incoming:
            self.node.run([BIN / "csv-handoff", "fetch", "--vm", NAME, self.storage.disk])

    def start(self, incoming=False):
        self.activate(incoming)
        self.start_tpm()
        self.launch(QEMU, "-name", "web", "-no-shutdown", "-machine", "pc", "-accel", "tcg,tb-size=32",
                    "-smp", "1,maxcpus=2", "-m", "32", "-nodefaults", "-display", "none",
                    "-chardev", f"socket,id=qmp,path={MONITOR},server=on,wait=off", "-mon", "chardev=qmp,mode=control",
                    "-chardev", f"file,id=log,path={self.log.path},append=on", "-serial", "chardev:log",
                    "-chardev", f"socket,id=tpm,path={TPM}", "-tpmdev", "emulator,id=tpm,chardev=tpm",
                    "-device", "tpm-tis,tpmdev=tpm", "-object", "throttle-group,id=limits",
                    "-blockdev", json.dumps(throttled(self.storage.chain())),
                    "-device", f"virtio-blk-pci,id=disk,drive={DRIVE},bootindex=1,werror=stop,rerror=stop",
                    *self.storage.more, *["-incoming", "defer", "-S"] * incoming, ready=MONITOR)
        self.status()
        return self

    def assert_turned_away(self):
        """Starts the incoming VM. csvfs must end it, and the guest must go on."""
        with contextlib.suppress(ConnectionError):
            self.start(incoming=True)
        wait_until("the destination's end", lambda: self.children[-1].poll() is not None, 30)
        assert last_handoff(self.node)["outcome"] == "kept"
        self.log.wait_records(10, 30)

    def ask(self, command, **arguments):
        with qmp.Client(self.node.path(MONITOR)) as monitor:
            return monitor.execute(command, **arguments)

    def status(self):
        return self.ask("query-status")["status"]

    def send_to(self, other):
        uri = self.storage.uri or f"tcp:{other.node.address('mig')}:{PORT}"
        other.ask("migrate-incoming", uri=uri)
        self.ask("migrate", uri=uri)

    def migration_end(self):
        def state():
            status = self.ask("query-migrate")["status"]
            return status in ("completed", "failed", "cancelled") and status
        return wait_until("the end of the migration", state, 120)

    def rename(self, old, new):
        """The plugin's rename_snapshot."""
        self.node.run([BIN / "csv-vm-exec", NAME, "mv", "--no-target-directory", "--", old, new])

    def replace_top(self, path, name):
        """Opens the disk again under its new name."""
        self.ask("blockdev-add", **block_node(path, name, backing=f"f{(self.storage.snapshots or ['base'])[-1]}"))
        self.ask("blockdev-reopen", options=[throttled(f"f{name}")])
        self.drop(self.top)
        self.top = name

    def drop(self, name):
        """QEMU has closed a node of its command line already."""
        if any(node["node-name"] == f"f{name}" for node in self.ask("query-named-block-nodes", flat=True)):
            self.ask("blockdev-del", **{"node-name": f"f{name}"})

    def snapshot(self, name):
        storage, path = self.storage, self.storage.snapshot_path(name)
        self.ask("stop")  # as savevm-start does
        self.rename(storage.disk, path)
        self.node.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", "qcow2", "-b", os.path.basename(path),
                       storage.disk])
        self.replace_top(path, name)
        self.top = f"over{name}"
        self.ask("blockdev-add", **block_node(storage.disk, self.top, backing=None))
        self.ask("blockdev-snapshot", node=f"f{name}", overlay=f"f{self.top}")
        storage.snapshots.append(name)
        self.ask("cont")

    def run_job(self, command, completes, **arguments):
        self.ask(command, **{"job-id": "job", "auto-dismiss": False}, **arguments)
        if completes:
            wait_until("the job to be ready", lambda: self.ask("query-jobs")[0]["status"] == "ready", 60)
            self.ask("job-complete", id="job")
        wait_until("the job's end", lambda: self.ask("query-jobs")[0]["status"] == "concluded", 60)
        assert "error" not in self.ask("query-jobs")[0]
        self.ask("job-dismiss", id="job")

    def free(self, path):
        self.node.run(["rm", path])

    def delete_last_snapshot(self):
        """The only snapshot takes the disk's data and name. Any other is streamed into the disk."""
        storage = self.storage
        name = storage.snapshots.pop()
        path = storage.snapshot_path(name)
        if storage.snapshots:
            below = storage.snapshots[-1]
            self.run_job("block-stream", False, device=f"f{self.top}", **{
                "base-node": f"f{below}", "backing-file": os.path.basename(storage.snapshot_path(below))})
            self.drop(name)
            self.free(path)
            return
        self.run_job("block-commit", True, device=DRIVE, **{"base-node": f"f{name}", "top-node": f"f{self.top}"})
        self.drop(self.top)
        self.free(storage.disk)
        self.rename(path, storage.disk)
        self.top = name
        self.ask("stop")  # Two nodes on one qcow2 image are unsafe under a guest that allocates, on any filesystem.
        self.replace_top(storage.disk, f"after{name}")
        self.ask("cont")

    def end(self):
        while self.children:
            self.children[-1].kill()
            print(self.children.pop().communicate()[1], end="")
        if self.storage.tpm.endswith(".qcow2"):
            self.node.run(["umount", "-nl", EXPORT], check=False)


def last_handoff(node):
    """Waits until no handoff is under way."""
    def last():
        handoffs = csvadm(node, "handoff", "status")["handoffs"]
        return all(each["state"] == "done" for each in handoffs) and handoffs[-1]
    return wait_until("the end of the handoff", last, 60)
