# SPDX-License-Identifier: GPL-2.0-or-later
"""The largest bundle, one that is too large, and one that a third node reads all the time."""
import errno

from agents import Follower
from commands import refused
from test_handoff import csvadm, disks, fails_with, hand_over, open_all  # noqa: F401

FILES_MAX = 64  # CSV_HO_FILES_MAX
FAILED = 1
# Looks at both disks and reads them, again and again, and says so after each time; ends when that fails.
READ = 'while stat "$0" "$1" >/dev/null && cat "$0" "$1" >/dev/null; do echo read; done'


def test_largest(cluster, trio, place):
    source, destination, _ = trio
    paths = [f"{place}/{n}.raw" for n in range(FILES_MAX)]
    open_all(source, paths)
    for n in range(FILES_MAX):
        source.pwrite(f"d{n}", f"disk {n:2}", 0)
    ident = hand_over(cluster, paths, destination)
    for n in range(FILES_MAX):
        assert destination.pread(f"d{n}", 7, 0) == f"disk {n:2}"
        assert destination.pwrite(f"d{n}", "here", 8) == 4
        fails_with(errno.ESTALE, source.pwrite, f"d{n}", "late", 8)
    csvadm(cluster.node("n2"), "handoff", "finish", ident)


def test_too_large(cluster, trio, place):
    """None is left behind without a word, whether they are named or found."""
    n1, paths = cluster.node("n1"), [f"{place}/{n}.raw" for n in range(FILES_MAX + 1)]
    open_all(trio[0], paths)
    pid = next(h["pid"] for h in csvadm(n1, "handle", "list")["handles"] if paths[0].endswith(h["path"] or "?"))
    for which in (["--pid", str(pid)], paths):
        refused(n1, FAILED, "handoff", "prepare", *which, "--to", "n2", parts=["more than 64 disks"])


# Safety rules: H1
def test_noisy_reader(cluster, trio, disks):  # noqa: F811
    """H1: the reader is never refused, holds no handoff up, and finds what the last owner has written."""
    open_all(trio[0], disks)
    with Follower(cluster.node("n3"), ["sh", "-c", READ, *disks]) as reader:
        for move in range(6):
            source, destination = trio[move % 2], trio[1 - move % 2]
            reader.wait_more(2)
            ident = hand_over(cluster, disks, destination, source.node.name, destination.node.name)
            for name, path in zip(("d0", "d1"), disks):
                destination.pwrite(name, str(move), move)
                source.close(name)
                assert cluster.node("n3").run(["cat", path]).stdout == "012345"[:move + 1]
            csvadm(destination.node, "handoff", "finish", ident)
        reader.wait_more(2)
