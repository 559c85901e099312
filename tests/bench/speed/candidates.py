# SPDX-License-Identifier: GPL-2.0-or-later
"""Starts and stops what is compared: two builds of csvfs, the bare FUSE server, XFS and QEMU's iSCSI driver."""
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import Cluster, HarnessError, Instance, shell, signals
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.tgt import TgtTarget

MIB = 1 << 20
RELEASE, THIS, FILE, BARE, XFS, ISCSI = "0.3.0", "csvfs", "plain file", "bare FUSE", "XFS", "QEMU iSCSI"
BUILDS = {RELEASE: ROOT / "build" / "compat" / RELEASE / "build" / "bin", THIS: BIN}


@dataclass
class Candidate:
    name: str
    path: Path | str                           # the folder for images, or else the only image
    servers: Sequence[int] = ()                # the processes whose CPU time counts
    csvfs: int | None = None                   # the process whose memory counts
    extents: Callable[[Path], int] | None = None
    messages: Callable[[], int] | None = None  # the cluster messages that its nodes have sent so far
    elsewhere: Path | None = None              # the same folder on another node
    enter: Sequence[str] = ()                  # the command that enters its network
    cluster: Cluster | None = None             # the test bed that it runs on


Bed = dict[str, Candidate]


def run(*words: object) -> str:
    return str(shell.run(words, timeout=3600).stdout)


def uncached(path: Path) -> Path:
    """While one page of a file is cached, the kernel ends each direct write to it in a worker thread."""
    with open(path, "rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return path


def fill(path: Path, size: int) -> Path:
    """Writes a file in order. The data is not zero, because some disks skip zeros."""
    block = b"\xa5" * MIB
    with open(path, "wb") as file:
        for _ in range(size // MIB):
            file.write(block)
    return uncached(path)


def lun_size(image_size: int) -> int:
    return 4 * image_size + 1280 * MIB  # the default journals take 1 GiB


def make_lun(path: Path, image_size: int) -> Path:
    """A local LUN has no holes, or a first write would also measure how the host's filesystem allocates."""
    return fill(path, lun_size(image_size))


def memory_mib(pid: int, field: str) -> float:
    return int(re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


@contextlib.contextmanager
def unmounting(point: Path) -> Iterator[None]:
    try:
        yield
    finally:
        with signals.shielded():
            run("umount", "--lazy", point)  # an interrupted load may still have a file open


@contextlib.contextmanager
def fuse_server(argv: Sequence[object], point: Path) -> Iterator[int]:
    """Yields the pid of a server that writes "ok" to CSV_READY_FD when it has mounted `point`."""
    ready, tell = os.pipe()
    with subprocess.Popen([*map(str, argv)], env=dict(os.environ, CSV_READY_FD=str(tell)), pass_fds=[tell],
                          start_new_session=True) as child:
        os.close(tell)
        with os.fdopen(ready) as pipe:
            answer = pipe.readline()
        if not answer.startswith("ok"):
            raise HarnessError(f"{argv[0]} did not mount: {answer}")
        with unmounting(point):
            yield child.pid


def format_volume(folder: Path, build: Path = BIN) -> None:
    """Formats the file `lun` in the folder."""
    (folder / "mnt").mkdir()
    run(build / "csvadm", "format", folder / "lun", "--name", "bench")
    uncached(folder / "lun")


def mounted(folder: Path, build: Path = BIN, *options: str) -> contextlib.AbstractContextManager[int]:
    """Mounts that volume on `mnt` in the folder, and yields the pid of csvfs."""
    text = ",".join(["lock=local", f"log={folder}/log", *options])
    return fuse_server([build / "csvfs", "-f", folder / "lun", folder / "mnt", "-o", text], folder / "mnt")


def offers_fuse_over_io_uring() -> bool:
    switch = Path("/sys/module/fuse/parameters/enable_uring")
    return switch.exists() and switch.read_text().strip() == "Y"


@contextlib.contextmanager
def bare_fuse(image: Path, threads: int | str) -> Iterator[Candidate]:
    """With 0 threads it does its I/O through io_uring. With "queues" the requests come that way too."""
    point = image.with_name(f"bare-{threads}")
    point.touch()
    with fuse_server([BIN / "bare-fuse", image, point, threads], point) as pid:
        yield Candidate(BARE, point, [pid])


def bare_threads(depth: int) -> list[int]:
    """The numbers of threads that are worth a trial at this queue depth."""
    return sorted({0, 1, min(depth, os.cpu_count() or 1), depth})


@contextlib.contextmanager
def local_csvfs(name: str, folder: Path, size: int, *options: str) -> Iterator[Candidate]:
    def extents(image: Path) -> int:
        return int(json.loads(run(BUILDS[name] / "csvadm", "--json", "vhd", "info", image))["extents"])

    make_lun(folder / "lun", size)
    format_volume(folder, BUILDS[name])
    with mounted(folder, BUILDS[name], "nodiscard", *options) as pid:  # a discard would punch a hole into the LUN
        yield Candidate(name, folder / "mnt", [pid], pid, extents)


@contextlib.contextmanager
def local_xfs(name: str, folder: Path, size: int) -> Iterator[Candidate]:
    def extents(image: Path) -> int:
        return int(re.findall(r"(\d+) extents? found", run("filefrag", image))[0])

    (folder / "mnt").mkdir()
    run("mkfs.xfs", "-q", "-K", make_lun(folder / "lun", size))
    loop = run("losetup", "--find", "--show", "--direct-io=on", folder / "lun").strip()
    try:
        run("mount", "-t", "xfs", loop, folder / "mnt")
    finally:
        run("losetup", "--detach", loop)  # takes effect at the unmount
    with unmounting(folder / "mnt"):
        yield Candidate(name, folder / "mnt", extents=extents)


@contextlib.contextmanager
def local_bed(parent: Path, size: int) -> Iterator[Bed]:
    """Filesystems on files in one folder, with room for a few images of `size` bytes."""
    with contextlib.ExitStack() as stack:
        top = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        for name in (FILE, XFS, *BUILDS):
            (top / name).mkdir()
        bed = {FILE: Candidate(FILE, top / FILE)}
        for name in BUILDS:
            bed[name] = stack.enter_context(local_csvfs(name, top / name, size))
        try:
            bed[XFS] = stack.enter_context(local_xfs(XFS, top / XFS, size))
        except HarnessError as error:
            print(f"bench: XFS is left out, because it cannot be mounted here: {error}", file=sys.stderr)
        yield bed


class TwoLuns(TgtTarget):
    """LUN 1 is for the volume. LUN 2 is like an image that was written in order, for QEMU's own driver."""

    def __init__(self, instance: Instance, image_size: int) -> None:
        super().__init__(instance, luns=2)
        self.image_size = image_size

    def create_luns(self, size: int) -> None:
        super().create_luns(size)
        fill(self.backing_file(2), self.image_size)


def cluster_name(prefix: str, build: str) -> str:
    """The test bed allows no dot in a name."""
    return f"{os.environ.get('CSV_CLUSTER') or prefix}-{build.replace('.', '-')}"


@contextlib.contextmanager
def two_nodes(name: str, size: int) -> Iterator[Cluster]:
    cluster = Cluster(cluster_name("speed", name), nodes=2, lun_size=lun_size(size), token_ms=3000)
    cluster.target = TwoLuns(cluster.instance, size)
    for node in cluster.nodes:
        node.bin = BUILDS[name]
        node.variables = {"PATH": f"{node.bin}:{os.environ['PATH']}:/usr/sbin:/sbin"}
    cluster.down()
    cluster.up()
    try:
        yield cluster
    finally:
        with signals.shielded():
            cluster.down()


def clustered_csvfs(name: str, cluster: Cluster) -> Candidate:
    def messages() -> int:
        answers = (node.run([node.bin / "csvadm", "--json", "status"]).stdout for node in cluster.nodes)
        return sum(json.loads(answer)["volumes"][0]["counters"]["cluster_msgs_sent"] for answer in answers)

    first, second = cluster.nodes
    daemons = [pid for node in cluster.nodes for each in ("csvfs", "csvlockd", "corosync") for pid in node.named(each)]
    csvfs, = first.named("csvfs")
    assert os.path.samefile(f"/proc/{csvfs}/exe", BUILDS[name] / "csvfs")
    return Candidate(name, first.path(MOUNT_POINT), [*daemons, cluster.target.pid_of("tgtd")], csvfs,
                     messages=messages, elsewhere=second.path(MOUNT_POINT), cluster=cluster)


@contextlib.contextmanager
def cluster_bed(size: int) -> Iterator[Bed]:
    """A test bed of two nodes for each build."""
    with contextlib.ExitStack() as stack:
        clusters = {name: stack.enter_context(two_nodes(name, size)) for name in BUILDS}
        bed = {name: clustered_csvfs(name, cluster) for name, cluster in clusters.items()}
        ours = clusters[THIS]
        bed[ISCSI] = Candidate(ISCSI, ours.instance.lun_url(2), [ours.target.pid_of("tgtd")],
                               enter=ours.nodes[0].enter_words())
        yield bed
