# SPDX-License-Identifier: GPL-2.0-or-later
"""The walk's VM under vm-launch: block work goes through QEMU's monitor, and the administrator edits the definition."""
import signal
import subprocess

from harness.instance import ROOT
from harness.wait import wait_until
from vm import qmp

from .guest import NAME, PATIENCE_S, Guest

HOOK = "/etc/csvfs/hooks/vm-launch"
# Both run on a node, at the other end of QEMU's migration stream.
RECEIVE = """import shutil, socket, sys
with socket.create_server(("127.0.0.1", 0)) as server, open(sys.argv[1], "wb") as file:
    print(server.getsockname()[1], flush=True)
    shutil.copyfileobj(server.accept()[0].makefile("rb"), file)"""
SEND = """import socket, sys
with socket.create_connection(("127.0.0.1", int(sys.argv[2]))) as stream, open(sys.argv[1], "rb") as file:
    stream.sendall(file.read())"""


class LauncherGuest(Guest):

    can_unplug = False  # a PCI device leaves only when the guest agrees, and this guest knows no ACPI
    activates_late = False

    def __init__(self, *words):
        super().__init__(*words)
        self.definition = f"{self.place}/{NAME}.ini"
        self.described = None

    def monitor(self):
        return qmp.Client(self.node.path(f"/run/csvfs/vm/{NAME}.qmp"), PATIENCE_S)

    def execute(self, command, **arguments):
        with self.monitor() as monitor:
            return monitor.execute(command, **arguments)

    def top(self):
        """QEMU's name for the top node of the first disk."""
        return next(device["inserted"]["node-name"] for device in self.execute("query-block")
                    if "virtio-disk0" in device["qdev"])

    def log(self, node):
        return node.dir / "vm" / f"{NAME}.log"

    def describe(self):
        """Makes the definition describe the VM as it is now. Returns whether that has changed the file."""
        text = f"[vm]\nname = {NAME}\nmemory = 32\naccel = tcg\nmachine = pc-i440fx-7.2\n[serial]\nlog = {NAME}.log\n"
        text += f"[disk 0]\npath = {self.chain[-1]}\nformat = qcow2\n"
        for path in self.direct:
            text += f"[disk 1]\npath = {path}\nformat = raw\nio = direct\n"
        for number, path in enumerate(self.extras, 1 + len(self.direct)):
            text += f"[disk {number}]\npath = {path}\nformat = raw\n"
        changed, self.described = text != self.described, text
        if changed:
            self.node.run(["tee", self.definition], input=text)
        return changed

    def start(self):
        self.create_disk()
        self.describe()
        for node in self.cluster.nodes:
            node.run(["install", "-D", "-m", "755", ROOT / "migrate" / "hook" / "vm-launch", HOOK])
        self.node.run([HOOK, self.definition])

    def stop(self):
        for node in self.cluster.nodes:
            node.signal(self.qemus(node), signal.SIGKILL)
            wait_until("QEMU to end", lambda node=node: not self.qemus(node), PATIENCE_S)

    def state(self):
        return self.execute("query-status")["status"]

    def suspend(self):
        self.execute("stop")

    def resume(self):
        self.execute("cont")

    def snapshot(self, overlay):
        self.node.run(["qemu-img", "create", "-f", "qcow2", "-u", "-b", self.chain[-1], "-F", "qcow2", overlay,
                       str(self.size)])
        self.execute("blockdev-snapshot-sync", node_name=self.top(), snapshot_file=overlay, mode="existing",
                     snapshot_node_name=f"top{self.files}", format="qcow2")

    def job(self, command, pivots, **arguments):
        """Runs a block job on the first disk to its end."""
        device = self.top()
        with self.monitor() as monitor:
            monitor.execute(command, job_id="walk", device=device, **arguments)
            if pivots:
                monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_READY", PATIENCE_S)
                monitor.execute("job-complete", id="walk")
            ended = monitor.wait_event(lambda event: event["event"] == "BLOCK_JOB_COMPLETED", PATIENCE_S)
            assert "error" not in ended["data"], ended
            wait_until("the job to go", lambda: not monitor.execute("query-jobs"), PATIENCE_S)

    def wait_closed(self, paths):
        """The launcher's watcher closes the files that a job has replaced."""
        wait_until("the replaced files to be closed", lambda: not any(
            node["file"] in paths for node in self.execute("query-named-block-nodes", flat=True)), PATIENCE_S)

    def commit(self):
        self.job("block-commit", True)
        self.wait_closed(self.chain[1:])

    def copy(self, path):
        self.job("drive-mirror", True, target=path, format="qcow2", sync="full", node_name=f"top{self.files}")
        self.wait_closed(self.chain)

    def resize(self, size):
        self.execute("block_resize", node_name=self.top(), size=size)

    def plug(self, path):
        number = len(self.extras) + len(self.direct) + 1
        self.execute("blockdev-add", driver="raw", node_name=f"disk{number}", cache={"direct": True},
                     file={"driver": "file", "filename": path})
        self.execute("device_add", driver="virtio-blk-pci", id=f"virtio-disk{number}", drive=f"disk{number}")

    def qemu_io(self, path, command):
        device = f"virtio-disk{list(self.extras).index(path) + len(self.direct) + 1}/virtio-backend"
        self.execute("human-monitor-command", command_line=f'qemu-io -d {device} "{command}"')

    def save_and_restore(self, state, node):
        with self.node.popen(["/usr/bin/python3", "-c", RECEIVE, state], stdout=subprocess.PIPE) as receiver:
            try:
                with self.monitor() as monitor:
                    monitor.execute("migrate-set-capabilities", capabilities=[
                        {"capability": "events", "state": True},
                        {"capability": "pause-before-switchover", "state": False}])
                    monitor.execute("migrate", uri=f"tcp:127.0.0.1:{int(receiver.stdout.readline())}")
                    monitor.wait_migration("completed", deadline_s=PATIENCE_S)
                self.stop()
                receiver.wait(PATIENCE_S)
            finally:
                receiver.kill()
        assert receiver.returncode == 0
        self.describe()
        self.acknowledged()
        self.node = node
        node.run([HOOK, self.definition, "defer"])
        with self.monitor() as monitor:
            monitor.execute("migrate-incoming", uri="tcp:127.0.0.1:0")
            port = monitor.execute("query-migrate")["socket-address"][0]["port"]
            node.run(["/usr/bin/python3", "-c", SEND, state, port])
            wait_until("the guest to be restored", lambda: monitor.status() != "inmigrate", PATIENCE_S)

    def backup(self, path):
        self.job("drive-backup", False, target=path, format="qcow2", sync="full")

    def migrate(self, node):
        return self.node.run(["csvadm", "migrate", NAME, "--to", node.name], check=False, timeout=2 * PATIENCE_S)
