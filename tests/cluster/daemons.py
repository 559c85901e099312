# SPDX-License-Identifier: GPL-2.0-or-later
"""The daemons of a node: which processes they are, and what befalls them. Works on the lab's machines, too."""
import contextlib
import signal
import subprocess

from harness import procs
from harness.wait import wait_until


def pid_of(node, role):
    """The one process of a role. csvfs has put itself into the background: it is found by its name."""
    return node.named("csvfs")[0] if role == "csvfs" else node.pid_of(role)


def pids_at(node, point):
    """The processes named csvfs whose command names this mount point."""
    return [pid for pid in node.named("csvfs")
            if str(point) in node.run(["cat", f"/proc/{pid}/cmdline"], check=False).stdout.split("\0")]


def server_at(node, point):
    """The csvfs of one of several mounts. A new keeper has the same name for a moment."""
    return wait_until(f"one csvfs on {point}", lambda: len(pids := pids_at(node, point)) == 1 and pids[0],
                      30 * node.slowness)


def lockd_pids(node):
    """csvlockd's two: the supervisor, and its child that does the work."""
    parent = node.pid_of("csvlockd")
    children = wait_until("the supervisor to have a child",
                          lambda: node.run(["cat", f"/proc/{parent}/task/{parent}/children"]).stdout.split(),
                          10 * node.slowness)
    return parent, int(children[0])


def keepers_of(node, pid):
    """The children of a csvfs: its keeper, or none."""
    return [int(child) for child in node.run(["pgrep", "-P", str(pid)], check=False).stdout.split()]


def wait_gone(node, pids, seconds=10):
    for pid in pids:
        wait_until(f"the end of process {pid} of {node.name}", lambda p=pid: node.state_of(p) in procs.GONE,
                   seconds * node.slowness)


def kill_pids(node, pids, seconds=10):
    """SIGKILL; returns when all of them are gone. The keeper of a csvfs is killed first, so no successor comes."""
    servers = sorted(set(pids) & set(node.named("csvfs")))
    if servers:
        # A running csvfs would replace its keeper. csvlockd kills one that is stopped for 5 s during a handoff, and
        # each command takes a lab machine seconds. So this is one command.
        script = 'kill -STOP $0; keepers=$(pgrep -P "$1"); shift; kill -KILL $keepers "$@"; echo $keepers'
        numbers = list(map(str, servers))
        said = node.run(["sh", "-c", script, " ".join(numbers), ",".join(numbers), *map(str, pids)])
        pids = [*map(int, said.stdout.split()), *pids]
    else:
        node.signal(pids, signal.SIGKILL)
    wait_gone(node, pids, seconds)


def crash(node, pid=None, seconds=10):
    """SIGKILL to a csvfs alone. Returns when its successor runs, which need not serve the mount yet."""
    def without_keeper():
        """A new keeper is named csvfs for a moment. It becomes the successor, so it must not count as another one."""
        named = set(node.named("csvfs"))
        return (len(named) == 1 or named.isdisjoint(keepers_of(node, pid))) and named

    pid = pid or pid_of(node, "csvfs")
    others = wait_until("the keeper to have its own name", without_keeper, seconds * node.slowness)
    node.signal([pid], signal.SIGKILL)
    return wait_until("a successor", lambda: set(node.named("csvfs")) - others, seconds * node.slowness,
                      every=0.01).pop()


def kill_program(node, role, seconds=10):
    """SIGKILL to one daemon of a node; returns when it is gone."""
    kill_pids(node, [pid_of(node, role)], seconds)


def stop_pids(node, pids, seconds=10):
    """SIGSTOP; returns when all of them stand still."""
    node.signal(pids, signal.SIGSTOP)
    for pid in pids:
        wait_until(f"process {pid} of {node.name} to stand still", lambda p=pid: node.state_of(p) in procs.STOPPED,
                   seconds * node.slowness, every=0.01)


@contextlib.contextmanager
def traced(node, pid, *options):
    """strace injects a fault into a running process and its new children."""
    with node.popen(["strace", "-f", "-o", "/dev/null", "-p", str(pid), *options], stderr=subprocess.PIPE,
                    text=True) as strace:
        try:
            assert "attached" in strace.stderr.readline()
            yield
        finally:
            strace.terminate()
