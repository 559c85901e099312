# SPDX-License-Identifier: GPL-2.0-or-later
"""The block jobs that move the files of a running QEMU. Each waits after its copy until it is told to switch."""
import contextlib
import re
import time
from collections.abc import Callable

from launch.errors import LaunchError
from launch.files import Entry
from launch.process import open_inodes
from launch.qemu import DIRECT, aio_mode
from launch.qmp import Qmp
from launch.watch import MOVE_JOB

from .brake import Brake
from .context import Context, Failure, Json
from .serving import Image

ANSWER_S = 150.0  # as for a start: QEMU waits while a volume is paused
POLL_S = 0.02
REST_BYTES = 16 << 20  # So much may be left to copy when the guest is paused, because a busy one never leaves nothing.
FLASH = {"flash0": "firmware", "flash1": "nvram"}


class Mirrors:
    def __init__(self, context: Context, vm: str) -> None:
        self.context = context
        self.aio: dict[str, str] = {}  # of each new node
        try:
            self.monitor = Qmp(context.node.run_file(vm, "qmp"))
        except TimeoutError:
            raise Failure("busy", f"another program uses the monitor of {vm}", "wait for it") from None
        self.monitor.sock.settimeout(ANSWER_S)
        self.pid: int = context.node.resolver.ask("running", "vm-launch", vm)["pid"]

    def devices(self) -> dict[str, Json]:
        """The block node of each device, by the name of its part, or else by QEMU's."""
        found = {}
        for device in self.monitor.execute("query-block"):
            name = device.get("qdev", device["device"])
            if known := re.search(r"(?:^|/)(?:(?:virtio|sata)-(disk\d+)|ide-cd(\d+)|system\.(flash[01]))(?:/|$)", name):
                name = known[1] or (f"cdrom{known[2]}" if known[2] else FLASH[known[3]])
            if "inserted" in device:
                found[name] = device["inserted"]
        return found

    def nodes(self) -> list[str]:
        return [node["node-name"] for node in self.monitor.execute("query-named-block-nodes", flat=True)]

    def jobs(self) -> list[Json]:
        return [job for job in self.monitor.execute("query-jobs") if job["id"].startswith(MOVE_JOB)]

    def options(self, node: str, image: Image, discards: bool) -> Json:
        common: Json = {"cache": DIRECT, "discard": "unmap" if discards else "ignore"}
        file = {"driver": "file", "node-name": f"{node}-file", "filename": str(image.path), "locking": "on",
                "aio": self.aio.get(node, "threads"), **common}
        return {"driver": image.format, "node-name": node, "file": file, **common}

    def start(self, source: str, node: str, image: Image, discards: bool) -> None:
        if any(device.get("inserted", {}).get("node-name") == source and "virtio" in device.get("qdev", "")
               for device in self.monitor.execute("query-block")) and self.monitor.execute("query-iothreads"):
            self.aio[node] = aio_mode()
        self.monitor.execute("blockdev-add", **self.options(node, image, discards))
        assert isinstance(image.file, Entry)
        if image.file.inode not in open_inodes(self.pid):
            raise Failure("busy", f"{image.path} has been replaced meanwhile", "run the command again")
        self.monitor.execute("blockdev-mirror", job_id=MOVE_JOB + node, device=source, target=node, sync="full",
                             auto_finalize=False, auto_dismiss=False)

    def allow_discards(self, node: str, image: Image) -> None:
        """A copy with discards would have freed reserved space."""
        self.monitor.execute("blockdev-reopen", options=[self.options(node, image, True)])

    def wait(self, status: str | None, is_enough: Callable[[list[Json]], bool] = lambda _: False) -> None:
        while True:
            jobs = self.jobs()
            self.monitor.events.clear()
            for job in jobs:
                if job["status"] == "concluded" != status:
                    full = "No space left" in job.get("error", "")
                    raise Failure("nospc" if full else "io",
                                  f"the copy of a disk has failed: {job.get('error', 'it was cancelled')}",
                                  "free some space on the destination" if full else "")
            if is_enough(jobs) or all(job["status"] == status for job in jobs):
                return
            time.sleep(POLL_S)

    def copy(self, brake: Brake) -> None:
        def is_nearly_done(jobs: list[Json]) -> bool:
            done, total = (sum(job[f"{key}-progress"] for job in jobs) for key in ("current", "total"))
            self.context.progress("copying", done, total or 1)
            if not all(job["current-progress"] or job["status"] == "ready" for job in jobs):
                return False
            if total - done <= REST_BYTES:
                return True
            brake.watch(done, total - done)
            return False

        self.wait(None, is_nearly_done)  # A job stays ready even if the guest gets ahead of it again.

    def complete(self) -> None:
        """The guest is paused. Afterwards both files are equal and flushed, and QEMU holds all requests."""
        self.wait("ready")
        for job in self.jobs():
            self.monitor.execute("job-complete", id=job["id"])
        self.wait("pending")

    def end(self, verb: str) -> None:
        """verb: finalize, to switch to the new files, or cancel."""
        for job in self.jobs():
            with contextlib.suppress(LaunchError):  # It may have ended.
                self.monitor.execute(f"job-{verb}", id=job["id"])
        self.wait("concluded")
        for job in self.jobs():
            self.monitor.execute("job-dismiss", id=job["id"])

    def close_nodes(self, names: list[str]) -> None:
        """QEMU refuses to close one that is in use, and an overlay uses its backing file."""
        while names:
            for name in names:
                with contextlib.suppress(LaunchError):
                    self.monitor.execute("blockdev-del", node_name=name)
            left = [name for name in self.nodes() if name in names]
            names = left if len(left) < len(names) else []
