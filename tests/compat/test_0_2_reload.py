# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm node reload takes a live mount of release 0.2.0 to this version and back, under a writing guest."""
import errno
import json
import re

import pytest

import transcript
from agents import Agent, errno_of
from daemons import crash
from guest import DEFINITION, NAME, QEMU, DirectGuest, VhdxGuest
from harness import csvfs
from harness.instance import MOUNT_POINT, VOLUME
from harness.wait import wait_until
from metrics import Metrics
from sharing import CREATE, FILE, assert_excluded, take_lease_and_locks
from versions import NEW, V0_2, VM_LAUNCH
from vm import qmp

pytestmark = pytest.mark.qemu

HOOK_LOG = "/run/hook.log"
# A site's addition to vm-launch. It notes what the manual promises to the hook.
SITE_EDIT = f'''\
    with open("{HOOK_LOG}", "a") as log:
        print(sys.argv[1], sys.argv[2:3] and sys.argv[2].rpartition(":")[0],
              [name in os.environ for name in ("CSV_DEFINITION_SHA256", "CSV_INCOMING_FILE")], file=log)
    here = '''


def scrape(node, csvadm="csvadm"):
    return Metrics(node.run([csvadm, "metrics"]).stdout, lint=False)


def families(metrics):
    """The type of each metric."""
    return dict(re.findall(r"^# TYPE (\S+) (\S+)$", metrics.text, re.M))


def assert_metrics_kept(released, found):
    """Every series is still there with the same labels and type, and no further series has a released name."""
    assert families(released).items() <= families(found).items()
    names = {name for name, _ in released.series}
    old, new = ({(name, frozenset((key, key != "version" and value) for key, value in labels))
                 for name, labels in each.series if name in names} for each in (released, found))
    assert new == old


def assert_shown(node, lockd, csvfs):
    """The versions that this tree's csvadm shows, whichever version is installed. 0.2.0 reports none."""
    csvadm = NEW.bin / "csvadm"
    expected = [None if version == V0_2 else version.name for version in (lockd, csvfs)]
    status = json.loads(node.run([csvadm, "--json", "status"]).stdout)
    assert [status["node"]["version"], status["volumes"][0]["version"]] == expected
    metrics = scrape(node, csvadm)
    for name, version in zip(("csvfs_lockd_info", "csvfs_volume_info"), expected):
        assert [(labels["version"], value) for labels, value in metrics.select(name)] == [(version or "unknown", 1)]


def survive_crash(node):
    """The successor is the program that crashed, and it keeps the slot."""
    version, slot, restarts = node.runs("csvfs"), node.mount_identity()[1:], node.volume()["restarts"]
    crash(node)
    wait_until("the successor to serve the mount", lambda: node.volume().get("restarts") == restarts + 1, 60)
    node.wait_online()
    assert (node.runs("csvfs"), node.mount_identity()[1:]) == (version, slot)


def test_reload_up_and_back_with_crashes(start_cluster, tmp_path):
    cluster = start_cluster(V0_2, V0_2)
    n1, n2 = cluster.nodes
    guest = VhdxGuest(cluster, tmp_path)
    guest.launch(n1)
    n1.adm("vm", "checkpoint", "create", NAME, "before")
    qemu = n1.named(QEMU)
    released = transcript.Step("n1", 0, "adm node reload"), (0, json.dumps(n1.adm("node", "reload")), "")
    with Agent(n1) as holder, Agent(n2) as other:
        take_lease_and_locks(holder)
        for running, version in ((V0_2, NEW), (NEW, V0_2)):
            n1.install(version)
            assert_shown(n1, running, running)
            answer = n1.reload()
            assert_shown(n1, version, version)
            survive_crash(n1)
            assert not list(transcript.differences(*released, (0, json.dumps(answer), "")))
            guest.assert_runs_on(n1)
            assert_excluded(other)
            holder.pwrite("image", "still leased", 0)
    assert n1.named(QEMU) == qemu
    assert [node.volume()["recovery"] for node in cluster.nodes] == [None, None]

    n1.install(NEW)
    n1.reload()
    guest.kill_host_and_check(n1, n2)


def test_a_direct_disk_keeps_its_mount_from_going_back(start_cluster, tmp_path):
    """Release 0.2.0 could not serve it. A paused guest has no running queue, but will need one."""
    cluster = start_cluster(NEW)
    node = cluster.nodes[0]
    guest = DirectGuest(cluster, tmp_path)
    guest.launch(node)
    node.install(V0_2)
    for state in ("cont", "stop"):
        survive_crash(node)
        with qmp.Client(node.path(f"/run/csvfs/vm/{NAME}.qmp")) as monitor:
            monitor.execute(state)
            done = node.run(["csvadm", "node", "reload", MOUNT_POINT], check=False)
            assert done.returncode == 1 and "does not know the saved" in done.stderr, (state, done.stderr)
            assert node.runs("csvfs") == NEW
            monitor.execute("cont")
        guest.assert_runs_on(node)
    guest.stop_and_check()
    node.reload()
    cluster.check_volume()


def hand_over(path, source, destination):
    """Moves an image to the node of an agent, which opens it as "moved"."""
    handoff = source.adm("handoff", "prepare", path, "--to", destination.node.name)["id"]
    destination.open("moved", path, "O_RDWR")
    source.adm("handoff", "commit", handoff)
    destination.node.adm("handoff", "finish", handoff)
    for node in (source, destination.node):
        node.wait_handoffs_done()
    # The csvfs of 0.2.0 can report the lease after the handoff has ended. Until then, the next prepare is refused.
    wait_until("the moved handle to have its lease", lambda: any(
        each["state"] == "leased" and each["pid"] == destination.child.pid
        for each in destination.node.adm("handle", "list")["handles"]), 60)


def test_each_version_can_close_what_the_other_has_saved(start_cluster):
    """Release 0.2.0 takes pins and shares from the saved state, and this version counts them again. A wrong count
    crashes a close, or leaves a file in use."""
    cluster = start_cluster(V0_2, V0_2)
    n1, n2 = cluster.nodes
    for version in (NEW, V0_2):
        disk, shared, folder = (f"{MOUNT_POINT}/{version}-{name}" for name in ("disk.img", "shared.img", "folder"))
        n1.run(["dd", "if=/dev/zero", f"of={shared}", "bs=1M", "count=1", "status=none"])
        n1.adm("vhd", "share", shared)
        n1.run(["mkdir", folder])
        with Agent(n1) as left, Agent(n1) as back, Agent(n2) as other:
            left.open("disk", disk, CREATE)
            left.ofd_lock("disk", "w", 0, 1)
            hand_over(disk, n1, other)
            hand_over(disk, n2, back)  # n1 now has two leases of the image, and one is handed off
            other.close("moved")
            back.open("shared", shared, "O_RDWR")
            back.pwrite("shared", "s" * 4096, 0)
            back.open("folder", folder, "O_RDONLY")
            back.open("file", FILE, CREATE)
            other.call("rmdir", folder)
            other.open("file", FILE, "O_RDWR")
            other.posix_lock("file", "w", 0, 1)
            back.begin("posix_wait", "file", "w", 0, 1)
            wait_until("the wait", lambda: len(n1.adm("lock", "dump", VOLUME)["ranges"]) >= 2, 60)
            n1.install(version)
            n1.reload()
            other.posix_lock("file", "u", 0, 1)
            back.finish()
            assert errno_of(left.pwrite, "disk", "late", 0) == errno.ESTALE
            back.ofd_lock("moved", "w", 0, 1)  # the revoked handle's lock is still set apart
            left.close("disk")
            assert errno_of(other.open, "disk", disk, "O_RDWR") == errno.EBUSY
            assert (back.nlink("folder"), back.pread("shared", 1, 0)) == (0, "s")
            for name in ("moved", "shared", "folder"):
                back.close(name)
            other.until_done(60, "open", "disk", disk, "O_RDWR")
            other.until_done(60, "call", "unlink", shared)
        assert n1.volume()["restarts"] == 0
    cluster.check_volume()


def test_rolling_upgrade_keeps_metrics_and_hooks(start_cluster, tmp_path):
    cluster = start_cluster(V0_2, V0_2)
    n1, n2 = cluster.nodes
    edited = n2.read(VM_LAUNCH).replace("    here = ", SITE_EDIT)
    n2.write(VM_LAUNCH, edited, "755")
    guest = VhdxGuest(cluster, tmp_path)
    guest.launch(n2)
    released = scrape(n2)
    documented = re.findall(r"^\| `(csvfs_\w+)` \| (\w+) \|", (V0_2.tree / "docs/MONITORING.md").read_text(), re.M)
    assert families(released) == dict(documented)

    n2.install(NEW)
    assert_metrics_kept(released, scrape(n2))
    n2.adm("node", "reload", MOUNT_POINT)
    assert_shown(n2, V0_2, NEW)
    n2.reload()
    for csvadm in ("csvadm", V0_2.bin / "csvadm"):
        found = scrape(n2, csvadm)
        assert_metrics_kept(released, found)
        found.assert_not_behind(released)
    cluster.wait_versions(n2, None, NEW.name)

    assert "has been edited" not in n1.install(NEW).stderr
    n1.reload()
    cluster.wait_versions(n2, NEW.name, NEW.name)
    guest.migrate(n2, n1)
    guest.migrate(n1, n2)
    assert n2.read(VM_LAUNCH) == edited
    assert n2.read(HOOK_LOG).splitlines() == [f"{DEFINITION} [] [False, False]",
                                              f"{DEFINITION} tcp:{n2.address('mig')} [True, True]"]

    n1.wait_handoffs_done()
    n1.install(V0_2)
    n1.reload()
    cluster.wait_versions(n2, None, NEW.name)
    guest.stop_and_check()
    cluster.check_volume()


def test_reload_up_and_back_on_lio(start_cluster):
    """LIO ties the reservation to its maker's ISID, and the two versions choose different ones. n2 is the maker."""
    cluster = start_cluster(V0_2, V0_2, target="lio")
    n1, n2 = cluster.nodes
    with Agent(n1) as first, Agent(n2) as second:
        for agent in (first, second):
            agent.open("disk", f"{MOUNT_POINT}/{agent.node.name}.img", "O_RDWR|O_CREAT")
        for node, version in ((n2, NEW), (n1, NEW), (n2, V0_2), (n1, V0_2)):
            node.install(version)
            node.reload()
            assert node.runs("csvfs") == version
            for agent in (first, second):
                agent.pwrite("disk", f"{node.name} {version}", 0)
                agent.fsync("disk")
    cluster.check_volume()


def test_reload_of_a_misnumbered_lun_is_refused(start_cluster):
    """On tgt, release 0.2.0 takes LUN 257 for LUN 1. The old program must go on, also after a crash."""
    cluster = start_cluster(V0_2)
    node = cluster.nodes[0]
    node.umount()
    csvfs.mount(node, cluster.instance.lun_url(257))
    with Agent(node) as agent:
        agent.open("disk", f"{MOUNT_POINT}/disk.img", "O_RDWR|O_CREAT")
        node.install(NEW)
        done = node.run(["csvadm", "node", "reload"], check=False)
        assert done.returncode == 1 and "there is no LUN 257" in done.stdout + done.stderr
        survive_crash(node)
        assert node.runs("csvfs") == V0_2
        agent.pwrite("disk", "text", 0)
        agent.fsync("disk")
