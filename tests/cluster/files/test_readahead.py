# SPDX-License-Identifier: GPL-2.0-or-later
"""A listing that looks at its files in order gets their locks ahead. Other listings leave them alone."""
import os
import signal

import pytest

from commands import adm, volume
from daemons import pid_of, stop_pids
from harness import procs
from harness.instance import MOUNT_POINT, VOLUME
from harness.wait import wait_until

FILES = 100


def make_files(cluster, place, suffix=""):
    """n1 makes files, and so has their locks in EX. Returns them as n2 lists them, in this thread."""
    for n in range(FILES):
        cluster.node("n1").path(f"{place}/{n}{suffix}").write_bytes(b"x" * n)
    with os.scandir(cluster.node("n2").path(place)) as entries:
        return list(entries)


def held_by_n2(cluster, entries):
    """The positions of the entries whose lock n2 has."""
    locks = adm(cluster.node("n2"), "lock", "list", VOLUME)["locks"]
    held = {lock["resource"] for lock in locks if any("n2" in str(holder) for holder in lock["holders"])}
    return [n for n, entry in enumerate(entries) if f"inode.{entry.inode()}" in held]


def test_locks_are_fetched_ahead_within_bounds(cluster, place):
    entries = make_files(cluster, place)
    for entry in entries[:20]:
        entry.stat()
    wait_until("n2 to have the next locks", lambda: held_by_n2(cluster, entries)[:40] == list(range(40)), 20)
    assert len(held_by_n2(cluster, entries)) <= 20 + 64
    os.truncate(cluster.node("n1").path(f"{place}/{entries[21].name}"), 4711)  # after it was read ahead
    assert [entry.stat().st_size for entry in entries] == [
        4711 if entry is entries[21] else int(entry.name) for entry in entries]


@pytest.mark.parametrize("looks", [[], [0], [0, 2, 4, 6, 8], [9, 8, 7, 6]], ids=str)
def test_other_listings_take_no_more_locks(cluster, place, looks):
    entries = make_files(cluster, place)
    before = volume(cluster.node("n2"))["counters"]["lock_requests"]
    for n in looks:
        entries[n].stat()
    assert held_by_n2(cluster, entries) == sorted(looks)
    assert volume(cluster.node("n2"))["counters"]["lock_requests"] - before == len(looks)


def test_writers_of_images_keep_their_locks(cluster, place):
    entries = make_files(cluster, place, ".img")
    for entry in entries[:20]:
        entry.stat()
    assert held_by_n2(cluster, entries) == list(range(20))


def test_unmount_does_not_wait_for_fetches(cluster, place):
    one, two = cluster.node("n1"), cluster.node("n2")
    for entry in reversed(make_files(cluster, place)[:2]):
        entry.stat()
    holder = [pid_of(one, "csvfs")]
    stop_pids(one, holder)
    try:
        with os.scandir(two.path(place)) as entries:
            for entry in list(entries)[:2]:
                entry.stat()
        two.run(["csvadm", "umount", MOUNT_POINT], timeout=30)
        wait_until("n2's csvfs to end", lambda: not two.named("csvfs"), 20)
        assert one.state_of(holder[0]) in procs.STOPPED  # csvlockd has not replaced it yet
    finally:
        one.signal(holder, signal.SIGCONT)
