# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM on plain QEMU, as one starts and migrates it without csvfs's tools: what it does is the test's affair alone."""
import json
import subprocess

from containers import BLOCK, VIEW, make_disk
from harness.wait import wait_until
from vm import bootsector, qmp

PORT = 4444  # of incoming migrations; each node has addresses of its own
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"  # csvadm is not in it
OVER = ("completed", "failed", "cancelled")


def drive_words(number, path, kind, fixed):
    """A disk: as -drive, which is opened for writing while its device writes (auto-read-only); or fixed: all the time."""
    if not fixed:
        return ["-drive", f"file={path},format={kind},if=none,id=d{number},cache=none"]
    cache = {"direct": True, "no-flush": False}
    return ["-blockdev", json.dumps({"driver": "file", "node-name": f"f{number}", "filename": path, "cache": cache}),
            "-blockdev", json.dumps({"driver": kind, "node-name": f"d{number}", "file": f"f{number}", "cache": cache})]


class PlainVm:
    """The one-sector guest on some disks; `with` ends it. Two monitors: the test's, and /run/NAME.second."""

    def __init__(self, node, disks, log, name="plain", incoming=False, memory=32, wrapper=(), fixed=False, shared=()):
        self.node, self.disks, self.log, self.name = node, disks, log, name
        self.uri = f"tcp:{node.address('mig')}:{PORT}"
        words = [*wrapper, "qemu-system-x86_64", "-machine", "pc", "-accel", "tcg,tb-size=32", "-smp", "1,maxcpus=2",
                 "-m", memory, "-nodefaults", "-no-user-config", "-display", "none",
                 "-chardev", f"file,id=log,path={log},append=on", "-serial", "chardev:log"]
        for end in ("first", "second"):
            node.remove_file(f"/run/{name}.{end}")
            words += ["-qmp", f"unix:/run/{name}.{end},server=on,wait=off"]
        for number, (path, kind) in enumerate(disks):
            words += drive_words(number, path, kind, fixed) + [
                "-device", f"virtio-blk-pci,drive=d{number},bootindex={number + 1},werror=stop,rerror=stop"
                + ",share-rw=on" * (path in shared)]
        if incoming:
            words += ["-incoming", self.uri]
        self.child = node.popen(words, env=dict(node.environment(), PATH=PATH), stderr=subprocess.PIPE, text=True)
        self.monitor = None
        try:
            wait_until("QEMU's monitor", self._connect, 30, dead=self._ended)
        except BaseException:
            self.end()
            raise

    def _connect(self):
        try:
            self.monitor = qmp.Client(self.node.path(f"/run/{self.name}.first"))
        except (FileNotFoundError, ConnectionError):
            return False
        return True

    def _ended(self):
        return self.child.poll() is not None and (self.child.stderr.read() or "QEMU has ended")

    def migrate(self, uri):
        """Starts a migration and waits for its end: completed, failed, cancelled."""
        self.monitor.execute("migrate", uri=uri)
        return self.wait_migrated()

    def wait_migrated(self):
        wait_until("the end of the migration", lambda: self.monitor.execute("query-migrate").get("status") in OVER, 60)
        return self.monitor.execute("query-migrate")["status"]

    def runs(self):
        return self.monitor.execute("query-status")["running"]

    def end(self):
        """SIGKILL, at whatever point; True if it was there."""
        alive = self.child.poll() is None
        if self.monitor:
            self.monitor.close()
            self.monitor = None
        self.child.kill()
        self.child.wait()
        self.child.stderr.close()
        return alive

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end()


def make_disks(node, place, tmp_path, count, kinds=("raw",), size=0, block=BLOCK):
    """The guest on the first of `count` disks on the volume, of which it writes all.

    The disks take turns in having the `kinds` of containers.py. If the first is a view, each record has a block of its own.
    """
    stride = bootsector.STRIDE if kinds[0] == "raw" else BLOCK
    size = max(size, bootsector.SLOTS * stride + BLOCK)
    image = tmp_path / "boot.raw"
    image.write_bytes(b"")
    bootsector.install(image, disks=count, stride=stride)
    return [(make_disk(node, f"{place}/disk{n}", kinds[n % len(kinds)], size, None if n else image, block), "raw")
            for n in range(count)]


def lost_records(node, disks, numbers, tmp_path):
    """Acknowledged records that a node does not find, of all disks; `disks`: raw ones."""
    missing, stride = [], BLOCK if disks[0][0].endswith(VIEW) else bootsector.STRIDE
    for at, (path, _) in enumerate(disks):
        copy = tmp_path / f"copy{at}"
        node.run(["cp", path, copy], timeout=300)
        missing += bootsector.lost(copy, [n for n in numbers if n % len(disks) == at], len(disks), stride)
        copy.unlink()
    return missing
