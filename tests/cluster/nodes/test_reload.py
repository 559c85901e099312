# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm node reload in a cluster: the other nodes notice nothing, and nothing that this node has is lost."""
import contextlib
import errno
import json
import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import containers
from agents import Agent, errno_of
from commands import adm, refused, volume
from daemons import crash, keepers_of, kill_pids, kill_program, lockd_pids, pid_of, stop_pids
from harness import procs
from harness.instance import BIN, MOUNT_POINT, ROOT, VOLUME
from harness.wait import wait_until
from metrics import Metrics
from plainvm import PlainVm
from records import RECORDS
from redirect import CONF
from test_coherence import acl
from test_handoff import csvadm, hand_over, lease, open_all, opens, prepare
from test_local import POINT, lun  # noqa: F401
from test_view_migration import MORE, disks, has_all_of, log  # noqa: F401

CREATE = "O_RDWR|O_CREAT"
BUSY = 3
STOPPING = ROOT / "build" / "bugs" / "bin"  # its programs can be stopped at named places


def reload(node, *volumes):
    done = adm(node, "node", "reload", *volumes)
    assert done["csvlockd"] == (None if volumes else "reloaded")
    assert [v["result"] for v in done["volumes"] if v["mount"] in (volumes or [MOUNT_POINT])] == ["reloaded"]


def reload_into_pause(cluster, node, point):
    """Returns the command, and the file that holds the new csvfs at its start until it is removed."""
    held = node.dir / "stop.held"
    held.unlink(missing_ok=True)  # an earlier test may have killed a process that was held
    (node.dir / "stop").write_text("RELOAD.executed hold")
    command = node.popen([STOPPING / "csvadm", "node", "reload", point])
    cluster.wait_until("the pause", held.exists, 30)
    return command, held


def identity(node):
    return volume(node)["slot"], volume(node)["incarnation"], pid_of(node, "csvfs"), lockd_pids(node)[0]


def keys(cluster):
    """tgtd lists a key once for each session that has registered it."""
    return sorted(json.loads(cluster.node("n3").run([BIN / "lun-witness", cluster.lun, "keys"]).stdout)["keys"])


def sessions(node):
    return node.run(["ss", "-Htn", "state", "established", "dport", "=", ":3260"]).stdout.count("\n")


def test_reload_just_after_a_crash(cluster):
    """The successor does not listen yet. It needs no drain."""
    node = cluster.node("n1")
    script = 'kill -KILL "$0"; exec "$1" --json node reload'
    done = node.run(["sh", "-c", script, pid_of(node, "csvfs"), BIN / "csvadm"])
    assert [v["result"] for v in json.loads(done.stdout)["volumes"]] == ["reloaded"], done.stderr


def test_reload_that_a_dying_csvfs_never_reads(cluster):
    node = cluster.node("n1")
    pid = pid_of(node, "csvfs")

    def has_connected():
        listeners = node.run(["ss", "-Hxl"]).stdout.splitlines()
        return any(line.split()[2] != "0" for line in listeners if "/reload/" in line and "csvlockd" not in line)

    node.run(["kill", "-STOP", pid])
    with node.popen([BIN / "csvadm", "--json", "node", "reload"], stdout=subprocess.PIPE) as command:
        try:
            wait_until("the request", has_connected)
        finally:
            node.run(["kill", "-KILL", pid])
        assert [v["result"] for v in json.load(command.stdout).get("volumes", [])] == ["reloaded"]


def test_writers_ride_through(cluster, place, load, trio):
    n1 = cluster.node("n1")
    disk = containers.make_disk(n1, f"{place}/vm", "chain", 1 << 30)
    trio[0].open("view", disk, "O_RDWR")
    before = identity(n1), set(keys(cluster))
    for turn in range(3):
        assert trio[0].write_apart("view", 4 * turn, 4, containers.BLOCK) == [4 * turn + 4, 0]
        cluster.node("n2").run(["touch", f"{place}/n2-{turn}"])
        reload(n1)
        for recorder in load:
            recorder.wait_more(RECORDS)
    assert (identity(n1), set(keys(cluster))) == before
    assert trio[1].lost("image", f"{place}/disk.img", load[0].acked()) == []
    assert trio[1].lost("files", f"{place}/files", load[1].acked()) == []
    trio[0].close("view")
    containers.check(n1, disk)
    trio[1].open("view", disk, "O_RDONLY")
    assert trio[1].read_apart("view", 0, 14, containers.BLOCK) == "r" * 12 + "00"


def test_crash_while_another_node_moves_the_reservation(cluster, load):
    """In that moment of a reload, tgt refuses even the reads of a session without a key, such as the successor's."""
    one, two, _ = cluster.nodes
    before = identity(one)[:2]
    # 0x5f04 is PREEMPT. The command follows 32 bytes of TCP and 32 of iSCSI.
    two.run(["nft", "-f", "-"], input="table ip late { chain out { type filter hook output priority 0;"
                                      " tcp dport 3260 @th,512,16 0x5f04 counter drop; }; }")
    with two.popen([BIN / "csvadm", "node", "reload", VOLUME], stdout=subprocess.DEVNULL) as reloading:
        try:
            cluster.wait_until("the PREEMPT to be dropped",
                               lambda: "packets 0" not in two.run(["nft", "list", "table", "ip", "late"]).stdout, 30)
            crash(one)
            cluster.wait_until("the successor to log in", lambda: sessions(one), 30)
            with pytest.raises(subprocess.TimeoutExpired):
                reloading.wait(0.5)
        finally:
            two.run(["nft", "delete", "table", "ip", "late"])
    load[0].wait_more(RECORDS)
    assert identity(one)[:2] == before


def test_sessions_and_registrations_do_not_pile_up(cluster, load):
    for node in (*cluster.nodes, *cluster.nodes):
        reload(node, MOUNT_POINT)
    assert [sessions(node) for node in cluster.nodes] == [1, 1, 1]
    assert len(keys(cluster)) == 3
    load[0].wait_more(RECORDS)


# Safety rules: R1
def test_leases_locks_and_names_stay(cluster, place, trio):
    n1, other = cluster.node("n1"), trio[1]
    image, base, file = f"{place}/disk.img", f"{place}/base.img", f"{place}/file"
    n1.run(["truncate", "-s", "1M", base])
    with Agent(n1, vm="web1") as vm, Agent(n1) as plain:
        vm.open("image", image, CREATE)
        vm.pwrite("image", "leased", 0)
        vm.ofd_lock("image", "w", 100, 2)
        vm.open("base", base, "O_RDONLY")
        plain.open("file", file, CREATE)
        plain.pwrite("file", "open", 0)
        plain.flock("file", "LOCK_EX")
        other.open("file", file, "O_RDWR")
        other.posix_lock("file", "w", 0, 1)
        trio[0].open("file", file, "O_RDWR")
        trio[0].begin("posix_wait", "file", "w", 0, 1)
        cluster.wait_until("the wait", lambda: len(adm(n1, "lock", "dump", VOLUME)["ranges"]) >= 4, 10)
        before = lease(n1, image), adm(n1, "handle", "list", "--vm", "web1")
        counted = Metrics(n1.run([BIN / "csvadm", "metrics"]).stdout, lint=False)
        reload(n1, MOUNT_POINT)
        Metrics(n1.run([BIN / "csvadm", "metrics"]).stdout, lint=False).assert_not_behind(counted)
        reload(n1)
        assert lease(n1, image) == before[0]
        handles = adm(n1, "handle", "list", "--vm", "web1")["handles"]
        assert len(handles) == 2 and all(handle in before[1]["handles"] for handle in handles)
        assert errno_of(other.open, "image", image, "O_RDWR") == errno.EBUSY
        assert errno_of(other.call, "unlink", base) == errno.EBUSY
        assert errno_of(other.flock, "file", "LOCK_EX") == errno.EAGAIN
        other.open("image", image, "O_RDONLY")
        assert errno_of(other.ofd_lock, "image", "r", 100, 1) == errno.EAGAIN
        vm.open("again", image, "O_RDWR")  # only the same VM may
        other.posix_lock("file", "u", 0, 1)
        trio[0].finish()
        other.close("file")
        other.call("unlink", file)
        assert plain.pread("file", 4, 0) == "open"
    cluster.wait_until("the lease to be given back", lambda: opens(other, image), 10)


def test_inherited_handle_keeps_its_vm(cluster, place):
    """The process that opened the image has ended. Its child has the handle until its input is closed."""
    n1 = cluster.node("n1")
    script = f"exec 3<>{place}/disk.img 4<&0; cat <&4 &"

    def listed():
        return "heir" in [handle["vm"] for handle in adm(n1, "handle", "list")["handles"]]

    with n1.popen([BIN / "csv-vm-exec", "heir", "/bin/sh", "-c", script], stdin=subprocess.PIPE) as opener:
        assert opener.wait(30) == 0
        cluster.wait_until("the handle", listed, 10)
        reload(n1)
        cluster.wait_until("the handle after the reload", listed, 10)
    cluster.wait_until("the close", lambda: not listed(), 10)


def test_cached_acl_goes_with_the_lock(cluster, place):
    one, two = (cluster.node(name).path(f"{place}/file") for name in ("n1", "n2"))
    with open(one, "wb") as file:
        for mask in (1, 2):
            os.setxattr(two, "system.posix_acl_access", bytes.fromhex(acl(4711, mask)))
            assert os.getxattr(file.fileno(), "system.posix_acl_access").hex() == acl(4711, mask)
            reload(cluster.node("n1"), MOUNT_POINT)


def test_shared_image_stays_shared(cluster, place, trio):
    n1, path = cluster.node("n1"), f"{place}/shared.raw"
    n1.run(["dd", "if=/dev/zero", f"of={path}", "bs=1M", "count=1", "status=none"])
    adm(n1, "vhd", "share", path)
    trio[0].open("d", path, "O_RDWR")
    trio[0].pwrite("d", "1" * 4096, 0)
    reload(n1, MOUNT_POINT)
    trio[1].open("d", path, "O_RDWR")
    trio[1].pwrite("d", "2" * 4096, 0)
    assert trio[0].pread("d", 1, 0) == "2"
    assert errno_of(trio[0].pwrite, "d", "x", 1 << 20) == errno.EFBIG


def test_handoffs_before_and_after(cluster, place, trio):
    """A reload is refused during a handoff. Afterwards the source's handles stay revoked, and the VM can move on."""
    (n1, n2, _), images = cluster.nodes, [f"{place}/web1.raw"]
    open_all(trio[0], images)
    trio[0].ofd_lock("d0", "w", 100, 2)
    ident = prepare(cluster, images)
    child = lockd_pids(n1)[1]
    for words in ([], [MOUNT_POINT]):
        refused(n1, BUSY, "node", "reload", *words, parts=["a VM is being migrated"])
    assert lockd_pids(n1)[1] == child
    open_all(trio[1], images, "O_RDWR")
    csvadm(n1, "handoff", "commit", ident)
    trio[1].pwrite("d0", "n2", 0)
    cluster.wait_until("the handoff to be active", lambda: adm(n1, "handoff", "status", ident)["state"] == "active", 20)
    for node in (n1, n2):
        refused(node, BUSY, "node", "reload", parts=["unfinished", f"csvadm handoff finish {ident}"])
        refused(node, BUSY, "node", "reload", MOUNT_POINT, parts=["csvadm handoff finish"])
    csvadm(n2, "handoff", "finish", ident)
    for node in (n1, n2):
        cluster.wait_until("the end of the handoff",
                           lambda: node.run([BIN / "csvadm", "node", "reload"], check=False).returncode == 0, 20)
    assert errno_of(trio[0].pwrite, "d0", "late", 0) == errno.ESTALE
    trio[1].ofd_lock("d0", "w", 100, 2)
    trio[0].ofd_lock("d0", "w", 100, 2)  # its locks are still set apart
    trio[0].close("d0")
    csvadm(cluster.node("n3"), "handoff", "finish", hand_over(cluster, images, trio[2], "n2", "n3"))
    assert trio[2].pread("d0", 2, 0) == "n2"


def test_revoked_handle_of_a_view_that_has_a_new_container(cluster, place, trio):
    """The VM has come back in another process, and a checkpoint moves only that one's handle."""
    (old, away, _), n1 = trio, cluster.node("n1")
    views = [containers.make_disk(n1, f"{place}/vm", "vhdx", 1 << 30)]
    open_all(old, views, "O_RDWR")
    csvadm(away.node, "handoff", "finish", hand_over(cluster, views, away))
    with Agent(n1) as new:
        csvadm(n1, "handoff", "finish", hand_over(cluster, views, new, "n2", "n1"))
        away.close("d0")
        assert new.write_apart("d0", 0, 2, containers.BLOCK) == [2, 0]
        adm(n1, "vm", "checkpoint", "create", "web1", "one", f"--disk={containers.container(views[0])}")
        for turn, go_on in enumerate((lambda: reload(n1, MOUNT_POINT), lambda: crash(n1)), 1):
            go_on()
            assert errno_of(old.pwrite, "d0", "late", 0) == errno.ESTALE
            assert errno_of(old.pread, "d0", 4, 0) == errno.ESTALE
            old.fsync("d0")
            assert new.write_apart("d0", 2 * turn, 2, containers.BLOCK) == [2 * turn + 2, 0]
        old.close("d0")
        new.close("d0")
    containers.check(n1, views[0])
    away.open("d0", views[0], "O_RDONLY")
    assert away.read_apart("d0", 0, 8, containers.BLOCK) == "r" * 6 + "00"


def test_refused_while_another_node_has_frozen_the_volume(cluster):
    n1, n2, _ = cluster.nodes
    child = lockd_pids(n1)[1]
    adm(n2, "volume", "freeze", VOLUME)
    try:
        refused(n1, BUSY, "node", "reload", parts=["the volume is frozen"])
    finally:
        adm(n2, "volume", "thaw", VOLUME)
    assert lockd_pids(n1)[1] == child


def test_refused_during_a_recovery(cluster):
    n1, _, n3 = cluster.nodes
    kill_program(n3, "csvlockd")
    cluster.wait_until("the recovery", lambda: volume(n1)["state"] == "recovering", 10)
    refused(n1, BUSY, "node", "reload", parts=["the volume is recovering"])
    cluster.start_lockd([n3])


def test_reloaded_node_can_be_fenced(cluster, place, trio):
    """R3: the key is the same, so a fence removes it. The node that fences has been reloaded too."""
    n1, n2, _ = cluster.nodes
    trio[0].open("d", f"{place}/disk.img", CREATE)
    trio[0].pwrite("d", "unflushed", 0)
    for node in (n1, n2, n2):
        reload(node, MOUNT_POINT)
    count = len(set(keys(cluster)))
    adm(n2, "node", "fence", "n1", "--yes")
    assert len(set(keys(cluster))) == count - 1
    assert errno_of(trio[0].pwrite, "d", "late", 0) == errno.EIO
    refused(n1, BUSY, "node", "reload", parts=["the volume is fenced"])
    trio[1].open("d", f"{place}/disk.img", "O_RDWR")
    assert trio[1].pread("d", 9, 0) == "unflushed"


@pytest.mark.parametrize("options", [(), ("ro",)])
def test_local_mount_on_a_lun(cluster, lun, options):  # noqa: F811
    n1 = cluster.node("n1")
    lun.mount("n1", *options)
    before = lun.keys()
    reload(n1, POINT)
    assert lun.keys() == before
    lun.refused("n2")
    n1.run(["ls", POINT] if options else ["touch", f"{POINT}/file"])
    lun.umount("n1")
    assert lun.keys() == []


# Safety rules: R3
@pytest.mark.parametrize("bug", ["", "R3_SLOT_NOT_CHECKED"])
def test_mount_that_is_taken_over_in_the_pause_writes_nothing(cluster, lun, trio, bug):  # noqa: F811
    """With lock=local nothing but the slot tells the successor that it is out."""
    n1, path = cluster.node("n1"), f"{POINT}/disk.img"
    n1.run(["env", f"CSV_STOP_FILE={n1.dir / 'stop'}", f"CSV_BUG={bug}", BIN / "csvadm", "mount", lun.url, POINT,
            *lun.options(n1)])
    pid = lun.pid("n1")
    trio[0].open("d", path, CREATE)
    trio[0].pwrite("d", "1" * 4096, 0)
    command, held = reload_into_pause(cluster, n1, POINT)
    os.kill(keeper := keepers_of(n1, pid)[0], signal.SIGSTOP)  # or it would end a slow test's pause
    trio[0].begin("pwrite", "d", "L" * 4096, 0)
    lun.mount("n2", "takeover")
    os.kill(keeper, signal.SIGKILL)
    held.unlink()
    command.wait(60)
    errno_of(trio[0].finish)
    trio[1].open("d", path, "O_RDONLY")
    assert trio[1].pread("d", 1, 0) == ("L" if bug else "1")


def test_a_warning_about_the_configuration_does_not_stop_it(cluster):
    n1 = cluster.node("n1")
    n1.run(["sh", "-c", 'mkdir -p /etc/csvfs; printf "[migration]\\nadress = 3\\n" >"$0"', CONF])
    try:
        adm(n1, "node", "reload")
    finally:
        n1.run(["rm", CONF])
    refused(n1, 4, "node", "reload", "vl1", parts=["csvadm: vl1: "])


@contextlib.contextmanager
def full(node, folder):
    """A tmpfs of the node has no free space. Yields a function that takes what has been freed since."""
    def fill():
        assert "No space left" in node.run(["sh", "-c", 'cat /dev/zero >>"$0/hog"', folder], check=False).stderr

    size, used = node.run(["df", "-k", "--output=size,used", folder]).stdout.split()[-2:]
    node.run(["mount", "-o", f"remount,size={int(used) + 4096}k", folder])
    try:
        fill()
        yield fill
    finally:
        node.run(["rm", "-f", f"{folder}/hog"])
        node.run(["mount", "-o", f"remount,size={size}k", folder])


@pytest.mark.parametrize("folder, text", [("/dev/shm", "is /dev/shm full?"), ("/run", "No space left on device")])
def test_refused_if_the_new_csvlockd_has_no_space(cluster, folder, text):
    n1 = cluster.node("n1")
    before = lockd_pids(n1)
    with full(n1, folder):
        refused(n1, 1, "node", "reload", parts=["cannot take over", text])
    assert lockd_pids(n1) == before and volume(n1)["state"] == "online"
    reload(n1)


def test_csvlockd_without_corosync_reloads(cluster):
    n3 = cluster.node("n3")
    adm(n3, "umount", MOUNT_POINT)
    kill_program(n3, "corosync")
    cluster.wait_until("csvlockd to notice", lambda: not adm(n3, "status")["node"]["quorate"], 10)
    assert adm(n3, "node", "reload")["csvlockd"] == "reloaded"


def test_csvlockd_crashes_while_shm_is_full(cluster, load):
    """Another process takes the space that the crash has freed, before the supervisor can start a successor."""
    n1 = cluster.node("n1")
    before, (supervisor, child) = identity(n1), lockd_pids(n1)
    assert f"-{child}-" in n1.run(["ls", "/dev/shm"]).stdout
    with full(n1, "/dev/shm") as fill:
        stop_pids(n1, [supervisor])
        try:
            kill_pids(n1, [child])
            cluster.wait_until("corosync to free the rings",
                               lambda: f"-{child}-" not in n1.run(["ls", "/dev/shm"]).stdout, 10)
            fill()
        finally:
            n1.signal([supervisor], signal.SIGCONT)
        cluster.wait_until("n1 to be online", lambda: "online" in n1.run(["csvadm", "status"], check=False).stdout, 20)
        load[0].wait_more(RECORDS)
    assert identity(n1) == before


def test_overlapping_commands_all_reload_csvlockd(cluster):
    """Some begin while another has ended csvlockd."""
    n1 = cluster.node("n1")

    def reload_after(seconds):
        time.sleep(seconds)
        return adm(n1, "node", "reload")["csvlockd"]

    with ThreadPoolExecutor(12) as pool:
        assert list(pool.map(reload_after, [0.02 * n for n in range(12)])) == ["reloaded"] * 12


def test_timeout_holds_behind_another_reload(cluster, stoppable):
    command, held = reload_into_pause(cluster, stoppable, MOUNT_POINT)
    done = stoppable.run(["csvadm", "--timeout", "1", "node", "reload"], check=False)
    held.unlink()
    assert done.returncode and "another reload has been running" in done.stderr, done.stderr
    assert command.wait(60) == 0


def test_package_upgrade_reloads(cluster, load):
    n1 = cluster.node("n1")
    done = n1.run(["env", f"PATH={BIN}:/usr/bin:/bin", "sh", ROOT / "debian/postinst", "configure", "0.1"])
    assert done.stdout.count("reloaded") == 2, done.stdout + done.stderr
    load[0].wait_more(RECORDS)


@pytest.fixture
def stoppable(cluster):
    """n1, whose daemons pass the name of a stop file on to their successors."""
    n1 = cluster.node("n1")
    n1.variables = {"CSV_STOP_FILE": str(n1.dir / "stop")}
    adm(n1, "umount", MOUNT_POINT)
    kill_program(n1, "csvlockd")
    cluster.start_lockd([n1])
    cluster.mount([n1])
    n1.variables = {}
    return n1


def test_node_that_is_fenced_in_the_pause_stays_out(cluster, stoppable, trio, place):
    n1, n2, _ = cluster.nodes
    path = f"{place}/disk.img"
    trio[0].open("d", path, CREATE)
    trio[0].pwrite("d", "n1", 0)
    command, held = reload_into_pause(cluster, n1, MOUNT_POINT)
    trio[0].begin("pwrite", "d", "late", 0)
    adm(n2, "node", "fence", "n1", "--yes")
    trio[1].open("d", path, "O_RDWR")
    held.unlink()
    assert command.wait(60) == 1
    assert errno_of(trio[0].finish) in (errno.ENOTCONN, errno.ECONNABORTED)
    assert trio[1].pread("d", 4, 0) == "n1"


def test_successors_that_fail(cluster, stoppable, load, trio, place):
    """Both pass their trial run, and die or hang when they have replaced the old program."""
    n1, before, listed = stoppable, identity(stoppable), set(keys(cluster))
    for stop, words, text in (("child die", [], "the new csvlockd did not start"),
                              ("child hold", [], "the new csvlockd did not start"),
                              ("restored die", [MOUNT_POINT], "crashed")):
        cluster.wait_until("n1 to be online", lambda: volume(n1).get("state") == "online", 30)
        (n1.dir / "stop").write_text(f"RELOAD.{stop}")
        done = n1.run([STOPPING / "csvadm", "node", "reload", *words], check=False)
        assert done.returncode == 1 and text in done.stderr, done.stderr
        (n1.dir / "stop.held").unlink(missing_ok=True)
        load[0].wait_more(RECORDS)
    after = identity(n1)
    assert after[:2] == before[:2] and set(keys(cluster)) == listed
    assert [os.readlink(f"/proc/{pid}/exe") for pid in after[2:]] == [str(BIN / "csvfs"), str(BIN / "csvlockd")]
    reload(n1)
    assert trio[1].lost("image", f"{place}/disk.img", load[0].acked()) == []
    kill_program(n1, "csvfs")  # csvlockd knows the new process, and mounts the volume again
    cluster.wait_until("a new mount", lambda: volume(n1).get("state") == "online" and
                       (volume(n1)["slot"], volume(n1)["incarnation"]) != before[:2], 60)


def test_path_is_lost_in_the_pause(cluster, stoppable, load, trio, place):
    """The successor cannot open the LUN, so the old program's keeper starts one that waits for the path."""
    n1, before = stoppable, identity(stoppable)
    command, held = reload_into_pause(cluster, n1, MOUNT_POINT)
    cluster.lun_cut("n1")
    held.unlink()
    cluster.wait_until("the successor to give up", lambda: n1.state_of(before[2]) in procs.GONE, 30)
    cluster.lun_heal("n1")
    assert command.wait(60) == 1
    load[0].wait_more(RECORDS)
    assert identity(n1)[:2] == before[:2]
    assert trio[1].lost("image", f"{place}/disk.img", load[0].acked()) == []


@pytest.mark.qemu
def test_guest_on_vhd_and_vhdx_rides_through(cluster, disks, log, tmp_path):  # noqa: F811
    """Each record of the guest allocates a block. It migrates after the reloads."""
    n1, n2, n3 = cluster.nodes
    with PlainVm(n1, disks, log.path) as vm:
        for _ in range(3):
            log.wait_records(MORE, 60)
            reload(n1)
        with PlainVm(n2, disks, log.path, incoming=True) as incoming:
            assert vm.migrate(incoming.uri) == "completed"
            log.wait_records(MORE, 60)
    has_all_of(n3, disks, log, tmp_path)
