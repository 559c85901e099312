# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads and writes of mapped, leased ranges send no message, whatever other nodes look at meanwhile; nor does listing
directories that a node has looked at before."""
import pytest

from agents import Agent, Follower
from commands import adm, volume
from harness.instance import VOLUME

SIZE = 16 << 20  # bytes of the image
OPERATIONS = 10000

# Lists the folder again and again, and says so after each time.
_LIST = 'while ls -l "$0" >/dev/null; do echo listed; done'


def raw_image(node, path):
    node.run(["fallocate", "-l", str(SIZE), path])


def fixed_vhd(node, path):
    adm(node, "vhd", "create", path, "--size", str(SIZE))


def messages(node):
    """What a node has sent on behalf of the volume."""
    counters = volume(node)["counters"]
    return counters["cluster_msgs_sent"], counters["lock_requests"]


def locks(node):
    """(resource, holder) of all that is held on the volume."""
    return {(lock["resource"], holder) for lock in adm(node, "lock", "list", VOLUME)["locks"] for holder in lock["holders"]}


# Safety rules: H1
@pytest.mark.parametrize("name, make", [("disk.img", raw_image), ("disk.vhd", fixed_vhd)])
def test_io_on_a_leased_image_sends_nothing(cluster, place, name, make):
    one, two = cluster.node("n1"), cluster.node("n2")
    make(one, f"{place}/{name}")

    def more_io():
        assert holder.random_io("disk", SIZE, 100, seed) == "good"

    with Agent(one, seconds=120) as holder:
        holder.open("disk", f"{place}/{name}", "O_RDWR")
        holder.fill("disk", SIZE)
        with Follower(two, ["sh", "-c", _LIST, place]) as lister:
            # The first looks take the holder's inode lock down to shared; from then on nothing moves.
            lister.wait_more(2)
            assert holder.random_io("disk", SIZE, 16, 1) == "good"
            lister.wait_more(2)
            requests = messages(one)[1]
            for seed in (2, 3):  # once more if a lock was given up meanwhile: the node has those of earlier tests, too
                held, before, listed = locks(one), messages(one), lister.lines
                assert holder.random_io("disk", SIZE, OPERATIONS, seed) == "good"
                cluster.wait_until("ten listings during the I/O", lambda: lister.lines > listed + 10 or more_io(), 30,
                                   every=0, dead=lister.dead)
                if messages(one) == before:
                    break
            assert before[1] == requests
            assert messages(one) == before, f"locks that have changed: {sorted(held ^ locks(one))}"
        # They do count: a new image takes its lease. A plain file may find its lock taken ahead.
        one.run(["touch", f"{place}/new.img"])
        assert messages(one) != before


def test_listing_known_directories_sends_nothing(cluster, place):
    """Each is opened, which says that it is in use (U4), without a lock of its own."""
    one = cluster.node("n1")
    one.run(["sh", "-c", 'for i in $(seq 50); do mkdir "$0/$i" && touch "$0/$i/f"; done', place])
    one.run(["ls", "-lR", place])
    before = messages(one)
    one.run(["ls", "-lR", place])
    assert messages(one) == before
