# SPDX-License-Identifier: GPL-2.0-or-later
"""Restarts during a handoff: of another VM on the disks of a dead destination, and of the source's csvlockd."""
import errno
import json
import signal
import subprocess

import pytest

from agents import Agent, errno_of
from commands import adm
from daemons import kill_pids, lockd_pids, stop_pids
from harness.wait import PATIENCE_S
from test_handoff import fails_with
from test_handoff_volumes import DESTINATION, SOURCE, disks, pair, prepare, status  # noqa: F401


# Safety rules: H6
@pytest.mark.parametrize("where", [SOURCE, "n3"])
@pytest.mark.parametrize("taken", [0, 1], ids=["deciding", "other"])
def test_stays_with_the_new_vm(cluster, disks, pair, where, taken):  # noqa: F811
    """The old VM does not write it again, also if the lease names its node; the handoff comes to an end."""
    source, destination = pair
    ident = prepare(cluster, disks, destination)
    adm(cluster.node(SOURCE), "handoff", "commit", ident)
    cluster.kill(DESTINATION)
    with Agent(cluster.node(where)) as new:
        cluster.wait_until("the disk to be free", lambda: not errno_of(new.open, "disk", disks[taken], "O_RDWR"), 30)
        cluster.wait_until("the leases to be read", lambda: status(cluster, ident)["state"] == "active", 30)
        cluster.node(SOURCE).run(["csvadm", "handoff", "takeback", ident], check=False, timeout=20)
        assert status(cluster, ident)["state"] == "done"
        fails_with(errno.ESTALE, source.pwrite, f"d{taken}", "old", 0)
        assert new.pwrite("disk", "new", 0) == 3


def test_requests_wait_for_the_state_of_a_restarted_csvlockd(cluster, disks, pair):  # noqa: F811
    """The new csvlockd has quorum before it has the cluster's state, which a stopped member delays here."""
    def ask(*words):
        command = source.popen(["strace", "-qe", "trace=sendmsg,sendto", "csvadm", "--json", "handoff", *words],
                               stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        assert all(command.stderr.readline().startswith("send") for _ in ("greeting", "request"))
        return command

    source, other = cluster.node(SOURCE), cluster.node("n3")
    ident = prepare(cluster, disks, pair[1])
    member = lockd_pids(other)[1]
    kill_pids(source, [lockd_pids(source)[1]])
    stop_pids(other, [member])
    try:
        cluster.wait_until("the new csvlockd", lambda: '"quorate": true' in source.run(
            ["csvadm", "--json", "status"], check=False).stdout, 10, every=0.01)
        asked = [ask("status"), ask("status", ident), ask("commit", ident)]
    finally:
        other.signal([member], signal.SIGCONT)
    listed, shown, committed = (json.loads(command.communicate(timeout=PATIENCE_S)[0]) for command in asked)
    assert ident in [handoff["id"] for handoff in listed["handoffs"]] and shown.get("id") == ident
    assert committed.get("outcome") == "moved"
    assert pair[1].pwrite("d0", "new", 0) == 3
