# SPDX-License-Identifier: GPL-2.0-or-later
"""A node falls silent while tgt has more answers for it than its connection can hold.

tgt answers a LUN reset only when it has sent those answers, or has closed the connection.
"""
import contextlib
import subprocess

import pytest

import redirect
from agents import Agent
from commands import volume
from harness import faults
from redirect import WAIT_S, queued

READERS = 16
HEADER, BLOCK, MIB = 48, 4096, 1 << 20  # bytes; HEADER is that of an iSCSI command
# One process that is running already, so that all reads start at once on a slow machine too.
READ = f"""
import concurrent.futures, os, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
with concurrent.futures.ThreadPoolExecutor({READERS}) as pool:
    print("open", flush=True)
    sys.stdin.read()
    print(sum(pool.map(lambda n: len(os.pread(fd, {MIB}, (n + 1) * {MIB})), range({READERS}))))
"""


@pytest.fixture(scope="module", autouse=True)
def addresses(file_cluster):
    with redirect.addresses(file_cluster):
        yield


@pytest.fixture
def guest(cluster, place):
    """A process on n1 with an open image, and a reader whose threads each read 1 MiB of it when its input ends."""
    node, path = cluster.node("n1"), f"{place}/disk.bin"
    redirect.forget_neighbours(cluster)
    node.run(["dd", "if=/dev/urandom", f"of={path}", "bs=1M", f"count={READERS + 1}", "conv=fsync"])
    with contextlib.ExitStack() as stack:
        agent = stack.enter_context(Agent(node, seconds=WAIT_S))
        agent.open("disk", path, "O_RDWR")
        agent.pwrite("disk", "old".ljust(BLOCK), 0)
        agent.fsync("disk")
        agent.reader = stack.enter_context(node.popen(["/usr/bin/python3", "-c", READ, path], stdin=subprocess.PIPE,
                                                      stdout=subprocess.PIPE, text=True))
        assert agent.reader.stdout.readline() == "open\n"
        yield agent
        cluster.heal()  # After a failure, the processes can end only then.


@contextlib.contextmanager
def requests_held(cluster, guest, sender):
    """A write and the reads wait in the stopped target. It serves them after the caller's fault."""
    def unread():
        return queued(cluster.target, "dst", sender.address("stor"))[0]

    def unsent():
        return queued(sender, "exclude", "syn-sent", "src", sender.address("stor"))[1]

    # A node confirms its LUN before it writes, so the target must run until the write is on its way.
    faults.drop_large_frames(cluster, sender.name)
    try:
        guest.write_behind("disk", ["new".ljust(BLOCK)])
        cluster.wait_until("the write to be sent", lambda: unsent() >= BLOCK, WAIT_S)
        cluster.target.freeze()
        faults.end(cluster)
        cluster.wait_until("the write to reach the target", lambda: unread() >= BLOCK, WAIT_S)
        before = unread()
        guest.reader.stdin.close()
        cluster.wait_until("the reads too", lambda: unread() >= before + HEADER * READERS // 2, WAIT_S)
        yield
    finally:
        cluster.target.thaw()


def check_goes_on(cluster, guest, place):
    assert guest.outcomes() == [0]
    assert int(guest.reader.stdout.read()) == MIB * READERS
    guest.fsync("disk")
    assert cluster.node("n3").run(["head", "-c", "3", f"{place}/disk.bin"]).stdout == "new"


def test_redirect(cluster, guest, place):
    with requests_held(cluster, guest, cluster.node("n1")):
        cluster.lun_cut("n1")
    redirect.wait_redirected(cluster, cluster.node("n1"))
    check_goes_on(cluster, guest, place)


def test_relay_loses_its_path(cluster, guest, place):
    """The silent connection is the relay's, and carries n1's session."""
    n1 = cluster.node("n1")
    cluster.lun_cut("n1")
    relay = redirect.wait_redirected(cluster, n1)
    guest.fsync("disk")
    with requests_held(cluster, guest, relay):
        cluster.lun_cut(relay.name)
    redirect.wait_redirected(cluster, n1, but=relay)
    check_goes_on(cluster, guest, place)


def test_relay_loses_its_path_as_the_direct_one_returns(cluster, guest, place):
    n1 = cluster.node("n1")
    cluster.lun_cut("n1")
    relay = redirect.wait_redirected(cluster, n1)
    guest.fsync("disk")
    with requests_held(cluster, guest, relay):
        cluster.lun_cut(relay.name)
        cluster.set_link("n1", "mig", False)
        cluster.lun_heal("n1")
    check_goes_on(cluster, guest, place)
    assert volume(n1)["state"] == "online"


@pytest.fixture
def impatient_target(cluster):
    """The target's host as docs/DISKS.md sets it up."""
    before = cluster.target.set_tcp_retries(5)
    yield
    cluster.target.set_tcp_retries(before)


def check_recovered(cluster, place):
    n2 = cluster.node("n2")
    assert n2.run(["head", "-c", "3", f"{place}/disk.bin"], timeout=WAIT_S).stdout in ("old", "new")
    cluster.wait_until("the recovery to end", lambda: volume(n2)["state"] == "online", WAIT_S)


def test_fence(cluster, impatient_target, guest, place):
    with requests_held(cluster, guest, cluster.node("n1")):
        cluster.poweroff("n1")
    check_recovered(cluster, place)


def test_blocked_fence_is_reported_and_can_be_released(cluster, guest, place):
    """The steps of docs/TROUBLESHOOTING.md, on a target with the default TCP settings."""
    n1, *others = cluster.nodes
    logs = {node.dir / "csvfs.log": (node.dir / "csvfs.log").stat().st_size for node in others}
    with requests_held(cluster, guest, n1):
        cluster.poweroff("n1")
    cluster.wait_until("the log line", lambda: any(b"tgt does not answer a LUN reset" in log.read_bytes()[start:]
                                                   for log, start in logs.items()), 2 * WAIT_S, every=0.5)
    cluster.target.run(["ss", "--kill", "--tcp", "dst", n1.address("stor")])
    check_recovered(cluster, place)
