# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs dies, its node does not: csvlockd mounts the volume again, without anybody's hand."""
import ctypes
import os
import signal
import subprocess

import pytest

from agents import Agent, Recorder, errno_of
from commands import adm, findings, volume
from daemons import kill_pids, kill_program, lockd_pids, pid_of, server_at, stop_pids, traced, wait_gone
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT
from records import RECORDS, SIZE, SLOTS
from takeover import rejoined

BACK_S = 60
PR_SET_CHILD_SUBREAPER = 36
NO_ATTRIBUTES = " -e inject=fsetxattr:error=EOPNOTSUPP"  # The host's filesystem has none.
# Creates a file again and again, and fails if that has succeeded in the bare directory.
CREATOR = ("import os, sys, time\nwhile not time.sleep(0.0001):\n"
           "    try: file = os.open(sys.argv[1], os.O_CREAT)\n    except OSError: continue\n"
           "    sys.exit(os.fstat(file).st_dev == os.stat('/run').st_dev)")


def is_back(node, before):
    """The volume is online under another life."""
    now = volume(node)
    return now.get("state") == "online" and (now["slot"], now["incarnation"]) != (before["slot"], before["incarnation"])


def wait_back(cluster, node, before):
    cluster.wait_until(f"the mount of {node.name} to come back", lambda: is_back(node, before), BACK_S)
    server_at(node, MOUNT_POINT)  # The process that has started it is named csvfs too, and ends a moment later.


def check_bare_directory(node):
    """It is empty and writable again."""
    node.run(["csvadm", "umount", MOUNT_POINT])
    node.run(["mkdir", f"{MOUNT_POINT}/bare"])
    assert node.run(["ls", MOUNT_POINT]).stdout == "bare\n"
    node.run(["rmdir", f"{MOUNT_POINT}/bare"])


def test_mount_comes_back(cluster, place):
    """At the same path; what was written and fsynced is there, and a new process works on."""
    node = cluster.node("n1")
    before = volume(node)
    node.run(["fallocate", "-l", str(SIZE * SLOTS), f"{place}/disk.img"])
    with Recorder(node, "image", f"{place}/disk.img") as image:
        image.wait_more(RECORDS)
        kill_program(node, "csvfs")
        last = image.acked()
    cluster.wait_until("the status to tell", lambda: volume(node).get("state") != "online" or is_back(node, before), 10)
    wait_back(cluster, node, before)
    assert volume(node)["mount"] == MOUNT_POINT
    with Agent(node) as agent:
        assert agent.lost("image", f"{place}/disk.img", last) == []
    with Recorder(node, "image", f"{place}/disk.img", last + 1) as image:
        image.wait_more(RECORDS)
    mounts = node.run(["grep", "-c", MOUNT_POINT, "/proc/mounts"]).stdout
    assert int(mounts) == 1  # the dead one has been taken away
    rejoined(cluster, "n1", before)


def test_again_and_again(cluster):
    """Each death is a death of its own."""
    node = cluster.node("n1")
    for _ in range(3):
        before = volume(node)
        kill_program(node, "csvfs")
        wait_back(cluster, node, before)


def test_status_while_it_is_down(cluster):
    """Without quorum it cannot be mounted: status says so, and when there is quorum it is."""
    node = cluster.node("n1")
    before = volume(node)
    cluster.net_cut("n1")
    cluster.wait_members(["n1"], ["n1"], quorate=False)
    kill_program(node, "csvfs")
    cluster.wait_until("the status to tell why", lambda: "quorum" in (volume(node).get("reason") or ""), 20)
    down = volume(node)
    assert down["state"] == "down" and down["mount"] == MOUNT_POINT and down["uuid"] == before["uuid"]
    cluster.net_heal("n1")
    wait_back(cluster, node, before)


def test_nothing_is_written_below_the_mount_point(cluster):
    """A program creates a file again and again: through attempts that fail, and while the new mount takes the place."""
    node, name = cluster.node("n1"), f"{MOUNT_POINT}/created"
    before = volume(node)
    cluster.lun_cut("n1")
    kill_program(node, "csvfs")
    with node.popen(["/usr/bin/python3", "-c", CREATOR, name]) as creator:
        try:
            cluster.wait_until("an attempt to fail", lambda: "iSCSI" in (volume(node).get("reason") or ""), BACK_S)
            cluster.lun_heal("n1")
            wait_back(cluster, node, before)
            assert creator.wait(BACK_S) == 0
        finally:
            creator.kill()
    node.run(["rm", name])
    check_bare_directory(node)
    csvfs.mount(node, cluster.lun)


def test_nothing_is_written_there_if_the_host_has_no_attributes(cluster):
    node, name = cluster.node("n1"), f"{MOUNT_POINT}/created"
    before = volume(node)
    with traced(node, lockd_pids(node)[1], *f"-e inject=umount2:delay_exit=100ms{NO_ATTRIBUTES}".split()):
        kill_program(node, "csvfs")
        node.run(["/usr/bin/python3", "-c", CREATOR, name], timeout=BACK_S)
    wait_back(cluster, node, before)
    node.run(["rm", name])
    check_bare_directory(node)
    csvfs.mount(node, cluster.lun)


@pytest.mark.parametrize("fault, reason, given_up", [
    ("mount:error=ENOMEM", "cannot mount on", False),
    ("mount:signal=KILL", "died while it was mounting", True),
    ("mount:error=ENOMEM" + NO_ATTRIBUTES, "cannot mount on", True),
    ("mount:signal=KILL" + NO_ATTRIBUTES, "died while it was mounting", False)],
    ids=["refused", "killed", "refused-no-attributes", "killed-no-attributes"])
def test_nothing_is_written_there_after_the_new_mount_has_failed(cluster, fault, reason, given_up):
    node = cluster.node("n1")
    before = volume(node)
    with traced(node, lockd_pids(node)[1], *f"-e inject={fault}".split()):
        kill_program(node, "csvfs")
        cluster.wait_until("an attempt to fail", lambda: reason in (volume(node).get("reason") or ""), BACK_S)
        assert node.run(["touch", f"{MOUNT_POINT}/created"], check=False).returncode == 1
        if given_up:
            check_bare_directory(node)
    if not given_up:
        wait_back(cluster, node, before)
        check_bare_directory(node)
    csvfs.mount(node, cluster.lun)


@pytest.mark.parametrize("how", ["csvadm", "umount(2)", "SIGTERM", "dead"])
def test_dead_mount_below_goes_with_the_unmount(cluster, how):
    """The host has no attributes. Dead mounts do not pile up, and commands see one volume."""
    node = cluster.node("n1")
    with traced(node, lockd_pids(node)[1], *NO_ATTRIBUTES.split()):
        for _ in range(2):
            before = volume(node)
            kill_program(node, "csvfs")
            wait_back(cluster, node, before)
    assert node.run(["grep", "-c", MOUNT_POINT, "/proc/mounts"]).stdout == "2\n"
    assert len(adm(node, "node", "reload")["volumes"]) == 1
    pid, lockd = server_at(node, MOUNT_POINT), lockd_pids(node)
    if how == "dead":
        stop_pids(node, lockd)
        kill_program(node, "csvfs")
        node.run(["csvadm", "umount", MOUNT_POINT])
        node.signal(lockd, signal.SIGCONT)
    elif how == "SIGTERM":
        node.signal([pid], signal.SIGTERM)
    else:
        node.run(["csvadm", "umount", MOUNT_POINT] if how == "csvadm" else ["umount", "--internal-only", MOUNT_POINT])
    wait_gone(node, [pid])
    assert not node.mounted(MOUNT_POINT)
    cluster.wait_until("csvlockd to forget it", lambda: volume(node) == {}, 20)
    csvfs.mount(node, cluster.lun)


def test_csvfs_that_cannot_serve_any_more_is_replaced(cluster):
    """It must not unmount the volume, because programs would then write into the bare directory."""
    node = cluster.node("n1")
    before, pid = volume(node), pid_of(node, "csvfs")
    with traced(node, pid, "-P", "/dev/fuse", "-e", "inject=read:error=EIO"):
        node.run(["touch", f"{MOUNT_POINT}/created"], check=False)
        wait_gone(node, [pid])
    assert node.mounted(MOUNT_POINT)
    wait_back(cluster, node, before)


def test_a_volume_is_online_only_when_its_directory_is_mounted(cluster):
    node = cluster.node("n1")
    node.run(["csvadm", "umount", MOUNT_POINT])
    late = ["strace", "-qe", "trace=mount", "-e", "inject=mount:delay_enter=2s:when=1"]
    with node.popen([*late, BIN / "csvfs", cluster.lun, MOUNT_POINT, "-f", "-o", csvfs.mount_options(node)],
                    stdin=subprocess.DEVNULL) as child:
        csvfs.wait_online(node)
        was_mounted = node.mounted(MOUNT_POINT)
        cluster.wait_until("the mount", lambda: node.mounted(MOUNT_POINT), 20)
        node.run(["csvadm", "umount", MOUNT_POINT])
    assert was_mounted and child.returncode == 0


def test_csvlockd_restarted_meanwhile(cluster):
    """Both die; the csvlockd that comes finds the mount that nobody serves."""
    node = cluster.node("n1")
    before = volume(node)
    os.kill(pid_of(node, "csvlockd"), signal.SIGSTOP)
    kill_program(node, "csvfs")
    kill_program(node, "csvlockd")
    csvfs.begin_lockd(node)
    csvfs.wait_lockd(node)
    wait_back(cluster, node, before)


def test_given_up_by_hand(cluster):
    """csvadm umount of a dead mount: it does not come back."""
    node = cluster.node("n1")
    before = volume(node)
    cluster.net_cut("n1")
    cluster.wait_members(["n1"], ["n1"], quorate=False)
    kill_program(node, "csvfs")
    cluster.wait_until("the status to tell", lambda: volume(node).get("state") == "down", 20)
    node.run(["csvadm", "umount", MOUNT_POINT])
    assert not node.mounted(MOUNT_POINT)
    cluster.net_heal("n1")
    cluster.wait_members(["n1"], ["n1", "n2", "n3"], quorate=True)
    cluster.wait_until("csvlockd to give it up", lambda: volume(node) == {}, 20)
    with Agent(node) as agent:
        assert errno_of(agent.call, "stat", f"{MOUNT_POINT}/.") == 0  # the bare directory
    csvfs.mount(node, cluster.lun)
    rejoined(cluster, "n1", before)


def test_given_up_before_its_process_is_reaped(cluster):
    """This process adopts csvfs, and leaves it a zombie until csvadm umount has run."""
    node, libc = cluster.node("n1"), ctypes.CDLL(None)
    node.run(["csvadm", "umount", MOUNT_POINT])
    assert libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    try:
        csvfs.mount(node, cluster.lun)
    finally:
        libc.prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
    before, pid = volume(node), pid_of(node, "csvfs")
    kill_pids(node, [pid])
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    node.run(["csvadm", "umount", MOUNT_POINT])
    remembered = node.run(["ls", "/run/csvfs/mounts"]).stdout
    os.waitpid(pid, 0)
    assert remembered == ""
    cluster.wait_until("csvlockd to give it up", lambda: volume(node) == {}, 20)
    csvfs.mount(node, cluster.lun)
    rejoined(cluster, "n1", before)


def test_unmount_is_no_death(cluster):
    """However it is unmounted, nobody mounts it again."""
    node = cluster.node("n1")
    pid = pid_of(node, "csvfs")
    os.kill(pid, signal.SIGTERM)
    cluster.wait_until("csvfs to end", lambda: volume(node) == {} and not node.mounted(MOUNT_POINT), 20)
    assert node.run(["ls", "/run/csvfs/mounts"]).stdout == ""
    csvfs.mount(node, cluster.lun)
    assert len(node.run(["ls", "/run/csvfs/mounts"]).stdout.split()) == 1
    node.run(["umount", MOUNT_POINT])
    cluster.wait_until("csvfs to end", lambda: volume(node) == {}, 20)
    assert node.run(["ls", "/run/csvfs/mounts"]).stdout == ""
    assert adm(node, "status")["volumes"] == []


def test_doctor_reports_a_detached_mount(cluster, place):
    node = cluster.node("n1")
    assert findings(node)["state"]["status"] == "ok"
    with Agent(node) as user:
        user.open("file", f"{place}/file", "O_RDWR|O_CREAT")
        node.run(["umount", "--lazy", MOUNT_POINT])
        fstab = node.path("/etc/fstab")
        before = fstab.read_text() if fstab.exists() else ""
        fstab.write_text(f"{cluster.lun} {MOUNT_POINT} csvfs _netdev,nofail 0 0\n")
        try:
            found, unmounted = map(findings(node).get, ("state", "mount"))
        finally:
            fstab.write_text(before)
    cluster.wait_until("csvfs to end", lambda: volume(node) == {}, 20)
    csvfs.mount(node, cluster.lun)
    assert found["status"] == "error" and "has been detached" in found["message"]
    assert unmounted["fix"] == found["fix"]
