# SPDX-License-Identifier: GPL-2.0-or-later
"""mount(8), umount(8), mkfs(8) and fsck(8) with the files of `make install`.

The tests run in a node's mount namespace, where /etc is an overlay in memory. /sbin and the prefix are covered there
too, so the host's stay as they are.
"""
import json
import os
import signal
import subprocess

import pytest

from commands import volume
from daemons import kill_program
from harness.instance import MOUNT_POINT, ROOT
from harness.wait import wait_until
from test_remount import wait_back

PREFIX = "/opt/csvfs"  # not in anybody's PATH
SBIN = os.path.realpath("/sbin")
IMAGE, POINT = "/run/test/lun", "/run/test/a b"


class Admin:
    """Root on a node, with as little environment as systemd gives to mount(8)."""

    def __init__(self, node):
        self.node = node

    def run(self, *words, code=0):
        done = self.node.run(["env", "PATH=/usr/sbin:/usr/bin", *words], check=False, timeout=120)
        assert code is None or done.returncode == code, (words, done.returncode, done.stdout, done.stderr)
        return done

    def write(self, path, text):
        self.node.path(path).write_text(text)

    def fstab(self, lun, point, options, fsck_pass=0):
        point = point.replace(" ", "\\040")
        self.write("/etc/fstab", f"{lun} {point} csvfs {options} 0 {fsck_pass}\n")

    def mounts(self, point=POINT):
        """The options of each mount on a directory."""
        text = self.run("findmnt", "--json", "--list", "-t", "fuse.csvfs", code=None).stdout
        found = json.loads(text)["filesystems"] if text else []
        return [set(each["options"].split(",")) for each in found if each["target"] == point]


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    tree = tmp_path_factory.mktemp("installed")
    subprocess.run(["make", "-s", "-o", "all", "install", f"DESTDIR={tree}", f"PREFIX={PREFIX}"], cwd=ROOT, check=True)
    return tree


@pytest.fixture
def admin(cluster, installed):
    root = Admin(cluster.node("n1"))
    root.run("mkdir", "-p", POINT)
    root.run("mount", "-t", "overlay", "-o", f"lowerdir={installed}{SBIN}:{SBIN}", "overlay", SBIN)
    root.run("mount", "--bind", installed / "opt", "/opt")
    root.run("mount", "-t", "tmpfs", "tmpfs", "/var/log")
    root.write("/etc/fstab", "")
    yield root
    while root.mounts():
        root.run("umount", POINT)
    root.run("umount", "-l", "/var/log", "/opt", SBIN)
    root.run("rm", "-r", "/run/test", "/etc/fstab")


@pytest.fixture
def local(admin):
    """The same with a volume of no cluster in IMAGE."""
    admin.run("truncate", "-s", "256M", IMAGE)
    admin.run("mkfs", "-t", "csvfs", "--name", "local", "--slots", "2", "--journal", "1M", IMAGE)
    return admin


def test_mount_write_umount_and_fsck(local):
    done = local.run("mount", "-t", "csvfs", IMAGE, POINT)
    assert (done.stdout, done.stderr) == ("", "")
    local.write(f"{POINT}/file", "kept")
    local.run("mount", "-t", "csvfs", IMAGE, POINT, code=32)
    local.run("fsck", "-t", "csvfs", "-a", IMAGE, code=8)
    assert "incarnation" in local.run("umount", "-v", POINT).stdout  # csvfs's last words: umount has waited for them
    for option in ("-n", "-a", "-p"):
        assert "local" in local.run("fsck", "-t", "csvfs", option, IMAGE).stdout
    assert "local" in local.run("mount", "-v", "-n", "-r", "-t", "fuse.csvfs", IMAGE, POINT).stdout
    assert local.run("cat", f"{POINT}/file").stdout == "kept"
    assert "Read-only" in local.run("touch", f"{POINT}/other", code=1).stderr
    local.run("umount", IMAGE)
    assert local.mounts() == []


@pytest.mark.parametrize("options, present, absent", [
    ("defaults", {"rw"}, {"nosuid", "nodev", "noexec"}),
    ("_netdev,nofail,noatime,nodiratime,nodev,nosuid,noexec,x-systemd.requires=csvlockd.service,comment=x",
     {"rw", "noatime", "nodev", "nosuid", "noexec"}, set()),
    ("users,exec,async,lazytime,nodiscard", {"nosuid", "nodev"}, {"noexec"}),
])
def test_fstab_line(local, options, present, absent):
    local.fstab(IMAGE, POINT, options, fsck_pass=2)
    local.run("fsck", "-A", "-a")
    local.run("mount", "-a")
    local.run("mount", "-a")
    [mounted] = local.mounts()
    assert present <= mounted and not absent & mounted
    assert "incarnation" in local.run("umount", "-v", POINT).stdout
    local.run("mount", POINT)
    assert local.mounts() == [mounted]


def test_mount_all_knows_a_volume_that_csvadm_mounted_by_a_link(local):
    local.run("ln", "-s", IMAGE, "/run/test/by-id")
    local.run(f"{PREFIX}/sbin/csvadm", "mount", "/run/test/by-id", POINT)
    local.fstab("/run/test/by-id", POINT, "defaults")
    local.run("mount", "-a")
    assert len(local.mounts()) == 1


def test_what_does_not_mount(local):
    local.run("truncate", "-s", "64M", "/run/test/blank")
    for words, code, said in [(["-f", IMAGE], 0, ""),
                              (["-o", "nofail", "/run/test/missing"], 0, "does not exist"),
                              (["/run/test/missing"], 32, "missing"),
                              (["-o", "nofail", "/run/test/blank"], 32, "blank"),
                              (["-o", "nonsense", IMAGE], 1, "nonsense"),
                              (["-o", "noacl", IMAGE], 1, "does not support"),
                              (["-s", "-o", "mand", IMAGE], 1, "does not support")]:
        assert said in local.run("mount", "-t", "csvfs", *words, POINT, code=code).stderr
        assert local.mounts() == []
    assert "usage" in local.run("mount.csvfs", IMAGE, code=1).stderr
    local.run("mount.csvfs", IMAGE, POINT, "-N", "/run/test/missing", code=2)


def test_sloppy_mount_and_remount(local):
    assert "nonsense" in local.run("mount", "-s", "-t", "csvfs", "-o", "nonsense=1,noexec", IMAGE, POINT).stderr
    local.run("mount", "-o", "remount,ro", POINT)
    [mounted] = local.mounts()
    assert {"ro", "noexec"} <= mounted


@pytest.mark.parametrize("in_fstab", [False, True])
def test_remount(local, in_fstab):
    if in_fstab:
        local.fstab(IMAGE, POINT, "_netdev,nofail,lock=local,nodiscard")
    local.run("mount", "-t", "csvfs", "-o", "nodiscard", IMAGE, POINT)
    [first] = local.mounts()
    with open(local.node.path(f"{POINT}/file"), "w"):
        assert "open for writing" in local.run("mount", "-o", "remount,ro", POINT, code=32).stderr
    for options, code, said in [("nosuid,nonsense", 1, "nonsense"), ("nosuid,discard", 32, "mount it again"),
                                ("nosuid,lock=dlm", 32, "mount it again")]:
        assert said in local.run("mount", "-o", f"remount,{options}", POINT, code=code).stderr
    assert local.mounts() == [first]
    changed = "ro,nosuid,nodev,noexec,noatime,nodiratime,nosymfollow,sync,lazytime"
    local.run("mount", "-o", f"remount,{changed}", POINT)
    assert set(changed.split(",")) <= local.mounts()[0]
    assert "Read-only" in local.run("touch", f"{POINT}/other", code=1).stderr
    for words in (["vhd", "mark", f"{POINT}/file"], ["volume", "label", POINT, "other"]):
        assert "read-only" in local.run(f"{PREFIX}/sbin/csvadm", *words, code=None).stderr.lower()
    local.run("mount", "-o", "remount,rw,suid,dev,exec,atime,diratime,symfollow,async,nolazytime", POINT)
    assert local.mounts() == [first]
    local.run("touch", f"{POINT}/other")
    assert "incarnation" in local.run("umount", "-v", POINT).stdout


def test_read_only_mount_without_a_slot_stays_read_only(local):
    local.run("mount", "-r", "-t", "csvfs", IMAGE, POINT)
    assert "without ro" in local.run("mount", "-o", "remount,rw", POINT, code=32).stderr
    local.run("mount", "-o", "remount,ro,noexec", POINT)
    assert {"ro", "noexec"} <= local.mounts()[0]


def test_read_only_in_a_cluster(cluster, admin, place):
    """The mount that csvlockd makes after a crash has the options of the last remount."""
    before = volume(admin.node)
    admin.run("mount", "-o", "remount,ro,nodev", MOUNT_POINT)
    try:
        kill_program(admin.node, "csvfs")
        wait_back(cluster, admin.node, before)
        assert {"ro", "nodev"} <= admin.mounts(MOUNT_POINT)[0]
        cluster.node("n2").run(["sh", "-c", f"echo new >{place}/file"])
        assert admin.run("cat", f"{place}/file").stdout == "new\n"
        assert "Read-only" in admin.run("rm", f"{place}/file", code=1).stderr
    finally:
        admin.run("mount", "-o", "remount,rw,dev", MOUNT_POINT)
    admin.run("rm", f"{place}/file")


def test_umount_of_a_volume_that_is_still_in_use(local):
    local.run("mount", "-t", "csvfs", IMAGE, POINT)
    local.run("mkdir", "/run/test/bound")
    local.run("mount", "--bind", POINT, "/run/test/bound")
    assert local.run("umount", POINT).stderr == ""
    local.run("umount", "/run/test/bound")
    wait_until("csvfs to end", lambda: local.run("fsck.csvfs", IMAGE, code=None).returncode == 0, 60)
    local.run("mount", "-t", "csvfs", IMAGE, POINT)
    with open(local.node.path(f"{POINT}/file"), "w"):
        assert "in use" in local.run("umount", POINT, code=32).stderr
        local.run("umount", "-l", POINT)
        assert local.mounts() == []


def test_umount_waits_although_another_mount_gets_the_device_number(local):
    """The kernel gives the number to the next mount as soon as umount(2) has returned."""
    local.run("cp", "--sparse=always", IMAGE, "/run/test/other-lun")
    local.run("mkdir", "/run/test/other")
    local.run("mount", "-t", "csvfs", IMAGE, POINT)
    stopped = ["strace", "-D", "-o", "/dev/null", "-e", "inject=umount2:signal=STOP"]
    with local.node.popen([*stopped, f"{SBIN}/umount.fuse.csvfs", POINT, "-v"], stdout=subprocess.PIPE,
                          text=True) as helper:
        try:
            wait_until("the mount to go", lambda: not local.mounts(), 60)
            local.run("mount", "-t", "csvfs", "/run/test/other-lun", "/run/test/other")
        finally:
            helper.send_signal(signal.SIGCONT)
        said = helper.communicate(timeout=120)[0]
    local.run("umount", "/run/test/other")
    assert helper.returncode == 0 and "incarnation" in said


def test_mount_in_another_namespace(local):
    script = "echo $$; exec cat"
    with local.node.popen(["unshare", "--mount", "sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as other:
        pid = other.stdout.readline().strip()
        local.run("mount", "-N", pid, "-t", "csvfs", IMAGE, POINT)
        assert local.mounts() == []
        local.run("findmnt", "-N", pid, "-S", IMAGE)
        local.run("umount", "-N", pid, POINT)
        local.run("fsck", "-t", "csvfs", "-n", IMAGE)


def test_iscsi_line_of_a_node_that_boots(cluster, admin):
    cluster.node("n2").run(["sh", "-c", f"echo from n2 >{MOUNT_POINT}/greeting"])
    admin.run("umount", MOUNT_POINT)
    admin.fstab(cluster.lun, MOUNT_POINT, "_netdev", fsck_pass=2)
    assert "in use by cluster" in admin.run("fsck", "-A", "-a").stdout
    admin.run("fsck", "-y", MOUNT_POINT, code=8)
    admin.run("mount", "-a")
    admin.run("mount", "-a")
    admin.run("mount", MOUNT_POINT, code=32)
    assert len(admin.mounts(MOUNT_POINT)) == 1 and volume(admin.node)["state"] == "online"
    assert admin.run("cat", f"{MOUNT_POINT}/greeting").stdout == "from n2\n"
    admin.run("rm", f"{MOUNT_POINT}/greeting")
    admin.run("umount", MOUNT_POINT)
    admin.run("mount", MOUNT_POINT)
    assert volume(admin.node)["state"] == "online"
    admin.run("umount", MOUNT_POINT)  # the test bed mounts it again, with its log where it belongs
