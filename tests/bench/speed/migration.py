# SPDX-License-Identifier: GPL-2.0-or-later
"""The rows about migrations. Each build has three nodes and a LUN in memory, as in `make bench-handoff`."""
import contextlib
import os
import statistics
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from agents import Agent
from harness import Cluster, signals
from harness.instance import MOUNT_POINT, ROOT
from moves import Disks, Guest, MemoryTarget, percentile
from plainvm import make_disks
from vm import paths
from vm.seriallog import SerialLog

from .candidates import BUILDS, FILE, RELEASE, THIS, Bed, Candidate, cluster_name, run
from .rows import Row, Stage
from .runner import Case, Sample

DISKS, GIB = 4, 1 << 30
TICK_MS = 4
MIGRATIONS_PER_SECOND, MOVES_PER_SECOND = 3, 100  # for each of --seconds, so that every case has the same count


@contextlib.contextmanager
def three_nodes(name: str) -> Iterator[Candidate]:
    cluster = Cluster(cluster_name("moves", name), nodes=3, lun_size="6G", token_ms=3000)
    cluster.target = MemoryTarget(cluster.instance)
    for node in cluster.nodes:
        node.bin = BUILDS[name]
        node.variables = {"PATH": f"{node.bin}:{os.environ['PATH']}:/usr/sbin:/sbin"}
    cluster.down()
    cluster.target.give_back()
    try:
        cluster.up()
        yield Candidate(name, MOUNT_POINT, cluster=cluster)
    finally:
        with signals.shielded():
            cluster.down()
            cluster.target.give_back()


@contextlib.contextmanager
def bed() -> Iterator[Bed]:
    """The plain files are in memory too, and the guest on them uses the nodes of this build."""
    run(paths.VM / "build")
    with contextlib.ExitStack() as stack:
        found = {name: stack.enter_context(three_nodes(name)) for name in BUILDS}
        ours = found[THIS].cluster
        assert ours
        yield {FILE: Candidate(FILE, ours.target.memory, cluster=ours), **found}


def stopped_guest(stage: Stage, candidate: Candidate, name: str, hook: bool, kind: str = "raw") -> Guest:
    """A guest runs only during its own samples, because it keeps a processor busy."""
    assert candidate.cluster
    nodes, place = candidate.cluster.nodes[:2], f"{candidate.path}/{name}"
    local = candidate.cluster.target.memory / f"{name}.host"
    local.mkdir()
    nodes[0].run(["mkdir", place])
    disks = make_disks(nodes[0], place, local, DISKS, [kind], 0 if kind == "raw" else 16 * GIB, block=None)
    with SerialLog(local / "log") as log:
        guest = stage.cleanup.enter_context(Guest(nodes, disks, log, name, hook))
        log.wait_records(50, 60)
        guest.vm.monitor.execute("stop")
    return guest


def migrations(guest: Guest, count: int) -> Sample:
    with SerialLog(guest.log.path) as guest.log:
        guest.vm.monitor.execute("cont")
        found = [guest.migrate() for _ in range(count)]
        guest.vm.monitor.execute("stop")
    sample = {"pause_ms": statistics.median(each["pause"] for each in found)}
    return sample | ({"step_ms": statistics.median(each["step"] for each in found)} if guest.hook else {})


def beside_messages(guest: Guest, count: int) -> Sample:
    """Shows what corosync alone adds where the nodes share their processors. A handoff sends far more than this."""
    with guest.nodes[0].popen([sys.executable, ROOT / "tests/cluster/cpgtool.py", "bench", "tick", TICK_MS]) as ticker:
        try:
            return migrations(guest, count)
        finally:
            ticker.kill()


def migrating(stage: Stage, candidate: Candidate, variant: str, guest: Guest, versus: Sequence[str],
              sample: Callable[[Guest, int], Sample] = migrations) -> Case:
    count = max(1, round(MIGRATIONS_PER_SECOND * stage.seconds))
    return Case(candidate.name, variant, partial(sample, guest, count), versus)


def pause(stage: Stage) -> Iterator[Case]:
    yield migrating(stage, stage.bed[FILE], "", stopped_guest(stage, stage.bed[FILE], "files", False), [])
    for variant, name, hook in (("no hook", "plain", False), ("attach", "hook", True)):
        for each in stage.having(*BUILDS):
            yield migrating(stage, each, variant, stopped_guest(stage, each, name, hook), [FILE])


def pause_on_views(stage: Stage) -> Iterator[Case]:
    plain = stopped_guest(stage, stage.bed[FILE], "views", False)
    yield migrating(stage, stage.bed[FILE], "", plain, [])
    yield migrating(stage, stage.bed[FILE], f"a message every {TICK_MS} ms", plain, [FILE], beside_messages)
    for variant, kind in (("raw", "raw"), ("VHDX", "vhdx")):
        for each in stage.having(*BUILDS):
            yield migrating(stage, each, variant, stopped_guest(stage, each, kind, False, kind), [FILE])


def step(stage: Stage) -> Iterator[Case]:
    def sample(disks: Disks) -> Sample:
        found = [disks.move() for _ in range(max(1, round(MOVES_PER_SECOND * stage.seconds)))]
        steps = [each["step"] for each in found]
        return {"step_p99_ms": percentile(steps, 0.99), "step_ms": statistics.median(steps),
                "journal_ms": statistics.median(each["journal"] for each in found)}

    for each in stage.having(*BUILDS):
        assert each.cluster
        agents = [stage.cleanup.enter_context(Agent(node, 300)) for node in each.cluster.nodes[:2]]
        disks = Disks(agents, f"{each.path}/step", DISKS, GIB, 0)
        disks.move()
        yield Case(each.name, "", partial(sample, disks), [RELEASE] if each.name == THIS else [])


ROWS = [
    Row("move-pause", "A guest's silence in a migration, 4 disks", pause, None, ("pause_ms",), ("pause_ms", "step_ms")),
    Row("move-step", "The storage step, 4 disks", step, None, ("step_p99_ms",),
        ("step_p99_ms", "step_ms", "journal_ms")),
    Row("move-views", "The silence on 4 raw images or views", pause_on_views, None, ("pause_ms",), ("pause_ms",)),
]
