# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs crashes in a cluster, and its successor continues the mount. The other nodes notice only a pause."""
import errno
import os
import random
import time

import pytest

import containers
import test_reload
from agents import Agent, errno_of
from commands import adm, volume
from daemons import crash, keepers_of, kill_program, pid_of
from harness.instance import MOUNT_POINT
from harness.wait import wait_until
from plainvm import PlainVm
from records import RECORDS
from takeover import nothing_lost, rejoined
from test_handoff import lease, opens
from test_local import POINT, lun  # noqa: F401
from test_reload import CREATE, keys, sessions
from test_view_migration import MORE, disks, has_all_of, log  # noqa: F401

SEED = int(os.environ.get("SEED", 1))


def life(node):
    return volume(node)["slot"], volume(node)["incarnation"]


def restart(node, *_):
    """Crashes the node's csvfs, and waits until the successor answers for the volume."""
    before = volume(node)["restarts"]
    crash(node)
    node.run(["stat", "-f", MOUNT_POINT])
    wait_until("the successor", lambda: volume(node).get("restarts") == before + 1 and
               volume(node)["state"] == "online", 30 * node.slowness)


def test_kills_at_random_moments(cluster, place, load, trio):
    """Another node takes the writers' directory lock again and again."""
    print("seed", SEED)
    rng, (n1, n2, _) = random.Random(SEED), cluster.nodes
    disk = containers.make_disk(n1, f"{place}/vm", "chain", 1 << 30)
    trio[0].open("view", disk, "O_RDWR")
    before, restarts, turns = (life(n1), len(set(keys(cluster)))), volume(n1)["restarts"], 3
    rival = n2.popen(["sh", "-ec", f"cd {place}/files; until [ -e ../enough ]; do mkdir n2; rmdir n2; done"])
    for turn in range(turns):
        assert trio[0].write_apart("view", 2 * turn, 2, containers.BLOCK) == [2 * turn + 2, 0]
        for _ in range(2):
            time.sleep(rng.random() * 0.1)
            crash(n1)
        for recorder in load:
            recorder.wait_more(RECORDS)
    n1.run(["touch", f"{place}/enough"])
    assert rival.wait(30) == 0
    assert (life(n1), len(set(keys(cluster)))) == before
    assert (volume(n1)["restarts"], sessions(n1)) == (restarts + 2 * turns, 1)
    assert trio[1].lost("image", f"{place}/disk.img", load[0].acked()) == []
    assert trio[1].lost("files", f"{place}/files", load[1].acked()) == []
    trio[0].close("view")
    containers.check(n1, disk)
    trio[1].open("view", disk, "O_RDONLY")
    assert trio[1].read_apart("view", 0, 8, containers.BLOCK) == "r" * 6 + "00"


# Safety rules: K3
def test_leases_names_and_open_files_stay(cluster, place, trio):
    n1, other = cluster.node("n1"), trio[1]
    image, base, file = f"{place}/disk.img", f"{place}/base.img", f"{place}/file"
    n1.run(["truncate", "-s", "1M", base])
    with Agent(n1, vm="web1") as vm, Agent(n1) as plain:
        vm.open("image", image, CREATE)
        vm.pwrite("image", "leased", 0)
        vm.open("base", base, "O_RDONLY")
        plain.open("file", file, CREATE)
        plain.pwrite("file", "open", 0)
        before = lease(n1, image), adm(n1, "handle", "list", "--vm", "web1")["handles"]
        restart(n1)
        assert lease(n1, image) == before[0]
        handles = adm(n1, "handle", "list", "--vm", "web1")["handles"]
        assert len(handles) == 2 and all(handle in before[1] for handle in handles)
        assert errno_of(other.open, "image", image, "O_RDWR") == errno.EBUSY
        assert errno_of(other.call, "unlink", base) == errno.EBUSY
        vm.open("again", image, "O_RDWR")  # only the same VM may
        other.call("unlink", file)
        restart(n1)
        assert plain.pread("file", 4, 0) == "open"
    cluster.wait_until("the lease to be given back", lambda: opens(other, image), 10)


def test_cached_acl_goes_with_the_lock(cluster, place, monkeypatch):
    monkeypatch.setattr(test_reload, "reload", restart)
    test_reload.test_cached_acl_goes_with_the_lock(cluster, place)


def test_shared_image_stays_shared(cluster, place, trio, monkeypatch):
    monkeypatch.setattr(test_reload, "reload", restart)
    test_reload.test_shared_image_stays_shared(cluster, place, trio)


# Safety rules: K1
def test_fenced_mount_has_no_keeper(cluster, place, trio):
    """K1. A successor would also find the slot fenced, but not a volume that has failed by itself."""
    n1, n2, _ = cluster.nodes
    restart(n1)
    trio[0].open("d", f"{place}/disk.img", CREATE)
    adm(n2, "node", "fence", "n1", "--yes")
    assert errno_of(trio[0].pwrite, "d", "late", 0) == errno.EIO
    cluster.wait_until("the keeper to end", lambda: keepers_of(n1, pid_of(n1, "csvfs")) == [], 10)


def test_mount_comes_back_if_the_keeper_of_a_successor_dies_too(cluster, place, load):
    n1, before = cluster.node("n1"), volume(cluster.node("n1"))
    restart(n1)
    kill_program(n1, "csvfs")
    nothing_lost(cluster.node("n2"), place, load)
    rejoined(cluster, "n1", before)


@pytest.mark.parametrize("options", [(), ("ro",)])
def test_local_mount_on_a_lun(cluster, lun, options):  # noqa: F811
    n1 = cluster.node("n1")
    lun.mount("n1", *options)
    before = set(lun.keys())
    crash(n1, lun.pid("n1"))
    n1.run(["ls", POINT] if options else ["touch", f"{POINT}/file"])
    assert set(lun.keys()) == before
    lun.refused("n2")
    lun.umount("n1")
    assert lun.keys() == []


@pytest.mark.qemu
def test_guest_on_vhd_and_vhdx_rides_through(cluster, disks, log, tmp_path):  # noqa: F811
    """Each record of the guest allocates a block. It migrates after the crashes."""
    n1, n2, n3 = cluster.nodes
    with PlainVm(n1, disks, log.path) as vm:
        for _ in range(5):
            log.wait_records(MORE, 60)
            restart(n1)
        with PlainVm(n2, disks, log.path, incoming=True) as incoming:
            assert vm.migrate(incoming.uri) == "completed"
            log.wait_records(MORE, 60)
            restart(n2)
            log.wait_records(MORE, 60)
    has_all_of(n3, disks, log, tmp_path)
