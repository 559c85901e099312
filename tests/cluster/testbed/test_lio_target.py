# SPDX-License-Identifier: GPL-2.0-or-later
"""The test bed's LIO: its ACLs, its reservations, its LUNs and its faults."""
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import Cluster
from harness.instance import BIN
from harness.target import SECOND_PORT

CLUSTER_TARGET = "lio"


def can_log_in(cluster, *options, url=None):
    return cluster.node("n1").run(["iscsi-inq", *options, url or cluster.lun], check=False).returncode == 0


def test_every_node_is_registered_under_its_own_name(cluster):
    found = cluster.target.registrations()
    assert {each.initiator for each in found} == set(map(cluster.initiator, cluster.nodes))
    assert cluster.target.holder() in [(each.initiator, each.isid) for each in found]
    assert cluster.target.registrations(2) == [] and cluster.target.holder(2) is None
    assert Cluster.load(cluster.instance.name).target.kind == "lio"


def test_only_allowed_names_log_in(cluster):
    name = "iqn.2026-01.org.csvfs.test:stranger"
    assert not can_log_in(cluster, "-i", name)
    cluster.target.allow(name)
    assert can_log_in(cluster, "-i", name)


def test_shell_returns_output_and_status(cluster):
    done = cluster.target.shell("echo out; echo err >&2; exit 3", check=False)
    assert (done.returncode, done.stdout, done.stderr) == (3, "out\n", "err\n")
    assert [cluster.target.shell(f"echo {n}").stdout for n in range(20)] == [f"{n}\n" for n in range(20)]


def test_lun_is_thin_and_has_a_write_cache(cluster):
    assert "lbpu:1" in cluster.node("n1").run(["iscsi-inq", "-e", "1", "-c", "178", cluster.lun]).stdout
    assert cluster.target.shell("cat /sys/block/vda/queue/write_cache").stdout == "write back\n"


def test_second_portal_can_be_cut(cluster):
    host, _ = cluster.target.portal
    second = cluster.lun.replace(host, f"{host}:{SECOND_PORT}")
    cluster.target.add_portal()
    assert can_log_in(cluster, url=second)
    cluster.target.cut_second()
    with cluster.node("n1").popen(["iscsi-inq", second], stdout=subprocess.DEVNULL) as waiting:
        assert can_log_in(cluster)
        with pytest.raises(subprocess.TimeoutExpired):
            waiting.wait(0.5)
        cluster.target.heal_second()
    assert waiting.returncode == 0


def test_later_write_passes_a_held_one(cluster):
    def write(word):
        cluster.target.shell(f"echo {word} | dd of=/dev/vdb bs=4096 conv=sync oflag=direct")

    def first_word():
        with open(cluster.target.backing_file(2), "rb") as file:
            return file.read(4)

    with ThreadPoolExecutor() as pool, cluster.target.hold_write() as slow:
        held = pool.submit(write, "SLOW")
        slow.wait()
        write("FAST")
        assert first_word() == b"FAST" and not held.done()
        slow.release()
        assert first_word() == b"SLOW"
        held.result()
    cluster.target.erase(2)


def test_registration_with_aptpl_survives_a_power_loss(cluster):
    target = cluster.target
    assert not target.aptpl_active(2)
    cluster.node("n1").run([BIN / "lun-witness", cluster.instance.lun_url(2), "persist", "0x1234"])
    before = target.registrations(2)
    assert [each.key for each in before] == [0x1234] and target.aptpl_active(2)
    target.stop()
    target.start()
    assert target.registrations(2) == before
