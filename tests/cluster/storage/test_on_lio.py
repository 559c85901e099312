# SPDX-License-Identifier: GPL-2.0-or-later
"""LIO, the target of the Linux kernel."""
from concurrent.futures import ThreadPoolExecutor

import records
from agents import Agent, Recorder
from commands import adm, refused
from daemons import crash, traced
from every_target import *  # noqa: F401, F403
from every_target import cold_start, go_on, stop_and_verify
from harness import csvfs
from harness.instance import MOUNT_POINT
from test_clones import SEED, Walk, used
from test_redirect import life

CLUSTER_TARGET = "lio"


def test_reservation_survives_a_power_loss_of_the_target(cluster, place, load):
    """The last REGISTER decides that for all hosts, even if it only unregisters."""
    before = life(cluster.node("n1"))
    csvfs.csvadm(cluster.node("n2"), ["umount", MOUNT_POINT])
    assert cluster.target.aptpl_active()
    csvfs.mount(cluster.node("n2"), cluster.lun)
    cluster.target.stop()
    cluster.target.start()
    go_on(load)
    assert life(cluster.node("n1")) == before
    stop_and_verify(cluster, place, load)


def test_a_direct_disk_survives_a_crash_and_a_reload(cluster, place):
    one, path = cluster.node("n1"), f"{place}/direct.raw"
    one.run(["truncate", "-s", str(records.SLOTS * records.SIZE), path])
    guest = Recorder(one, "direct", path)
    try:
        go_on([guest])
        crash(one)
        csvfs.wait_online(one)
        go_on([guest])
        adm(one, "node", "reload", MOUNT_POINT)
        go_on([guest])
    finally:
        last = guest.acked()
    with Agent(cluster.node("n2")) as reader:
        assert reader.lost("image", path, last) == []


def test_clones_under_faults(cluster, place):
    print("seed", SEED)
    before = used(cluster.node("n1"))
    Walk(cluster, place).run(steps=70, between_crashes=20)
    assert used(cluster.node("n1")) > before


def test_lun_check_with_a_follower_while_reservations_are_saved_slowly(cluster):
    """LIO hangs if a host is preempted while the change of its key is being saved."""
    target, lun = cluster.target, cluster.instance.lun_url(2)
    saved = target.shared / "pr" / f"aptpl_{target.serial(2)}"
    with (traced(target, target.pid_of(target.role), "-P", saved, "-e", "inject=pwritev:delay_enter=400ms"),
          ThreadPoolExecutor() as pool):
        follower = pool.submit(adm, cluster.node("n3"), "lun", "check", lun, "--follow")
        assert adm(cluster.node("n2"), "lun", "check", lun, "--lead")["fence"] and follower.result()["fence"]


def test_lun_check_names_the_missing_folder(cluster):
    folder = cluster.target.shared / "pr"
    away = folder.rename(folder.with_name("away"))
    try:
        refused(cluster.node("n1"), 6, "lun", "check", cluster.instance.lun_url(2), parts=("/etc/target/pr",))
    finally:
        away.rename(folder)


# Safety rules: F8
def test_shared_initiator_name_is_refused(cluster):
    one, two, _ = cluster.nodes
    before = life(two)
    csvfs.csvadm(one, ["umount", MOUNT_POINT])
    name = one.dir / "etc" / "initiatorname"
    name.write_text(cluster.initiator(two))
    try:
        refused(one, 3, "mount", cluster.lun, MOUNT_POINT, "-o", csvfs.mount_options(one),
                parts=("node n2 uses the same iSCSI initiator name",))
    finally:
        name.unlink()
    two.run(["dd", "if=/dev/zero", f"of={MOUNT_POINT}/written", "count=1", "conv=fsync"])
    assert life(two) == before


# Safety rules: F8
def test_cold_start(cluster, place, load):
    cold_start(cluster, place, load)
