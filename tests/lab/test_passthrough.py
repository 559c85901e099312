# SPDX-License-Identifier: GPL-2.0-or-later
"""A pass-through disk: LUN 2 as a VM's, written past csvfs. The target lets one machine write, the one that has the lease."""
import errno

import pytest

from agents import Recorder, errno_of
from commands import adm, refused, volume
from daemons import kill_program, pid_of
from disks import BLOCK, Disk
from harness.instance import BIN, MOUNT_POINT, VOLUME
from records import RECORDS, SIZE, SLOTS
from test_handoff import csvadm, fails_with, hand_over, lease

NAME = "data"
CLAIM = f"{MOUNT_POINT}/{NAME}.lun"
NONE = "there is NO reservation"
BUSY = 3  # exit code


@pytest.fixture
def disks(lab):
    """LUN 2 on each machine, registered."""
    found = [Disk(node, lab.disk(2)) for node in lab.nodes]
    found[0].clear()
    made = adm(lab.nodes[0], "disk", "register", found[0].path, "--volume", VOLUME, "--name", NAME)
    assert made["path"] == CLAIM and made["size"] == 2 << 30 and made["lease"]["mode"] == "none"
    yield found
    lab.heal()
    for node in lab.nodes[:1]:
        node.run([BIN / "csvadm", "disk", "unregister", NAME, "--volume", VOLUME], check=False)
    found[0].clear()


def writers(disks):
    """Names of the machines that may write."""
    return [disk.node.name for disk in disks if disk.write(bytes(BLOCK), check=False)]


# Safety rules: H9
def test_moves_with_the_vm(lab, trio, place, disks):
    one, two, _ = trio
    paths = [f"{place}/vm.raw", CLAIM]
    one.open("d0", paths[0], "O_RDWR|O_CREAT")
    # The target knows machines, not VMs: who writes already, past csvfs, is to be ended first.
    one.open("raw", disks[0].path, "O_RDWR")
    fails_with(errno.EBUSY, one.open, "d1", CLAIM, "O_RDWR")
    one.close("raw")
    one.open("d1", CLAIM, "O_RDWR")
    one.pwrite("d0", "image", 0)
    assert writers(disks) == ["n1"]
    refused(lab.node("n3"), 3, "disk", "unregister", NAME, "--volume", VOLUME, parts=["n1"])
    ident = hand_over(lab, paths, two)
    assert writers(disks) == ["n2"]
    # Nobody sees the first write to the LUN, so it counts as done from the beginning (H6).
    csvadm(lab.node("n2"), "handoff", "takeback", ident, check=3)
    assert writers(disks) == ["n2"]
    one.close("d0")
    one.close("d1")
    hand_over(lab, paths, one, "n2", "n1")
    assert writers(disks) == ["n1"]
    two.close("d0")
    two.close("d1")
    # csvfs dies, and the VM writes on, until another node has taken over what it had.
    kill_program(lab.node("n1"), "csvfs")
    assert writers(disks) == ["n1"]
    two.open("d1", CLAIM, "O_RDWR")
    assert writers(disks) == ["n2"] and len(disks[1].keys()) == 1
    # n1's VM may live for long, also when the next one has ended.
    two.close("d1")
    lab.wait_until("the lease to be given back", lambda: lease(lab.node("n2"), CLAIM)["mode"] == "none", 10)
    assert writers(disks) == ["n2"]
    csvadm(lab.node("n2"), "disk", "unregister", NAME, "--volume", VOLUME)
    assert disks[1].keys() == set() and NONE in disks[1].persist("--in", "--read-reservation").stdout


def test_target_forgets(lab, trio, disks):
    """tgtd has no memory of who may write behind a restart, nor behind a new session of the one who may. The VM goes on."""
    one, two, _ = trio
    one.open("d1", CLAIM, "O_RDWR")
    key = disks[0].keys()
    assert len(key) == 1 and writers(disks) == ["n1"]
    lab.target.stop()
    lab.target.start()
    lab.wait_until("the LUN to be n1's again", lambda: disks[1].keys() == key and writers(disks) == ["n1"], 30)
    # Nobody else's: what another machine has registered meanwhile stays, and is told.
    lab.target.stop()
    lab.target.start()
    disks[2].register()
    lab.wait_until("n1 to tell it", lambda: f"{disks[2].key:#018x}" in (lab.nodes[0].dir / "csvfs.log").read_text(), 30)
    assert disks[2].key in disks[1].keys()
    disks[2].persist("--out", "--register-ignore", "--param-sark=0")
    lab.wait_until("the LUN to be n1's again", lambda: disks[1].keys() == key and writers(disks) == ["n1"], 30)
    # It moves as ever.
    ident = hand_over(lab, [CLAIM], two)
    assert writers(disks) == ["n2"]
    one.close("d1")
    two.close("d0")
    csvadm(lab.node("n2"), "handoff", "finish", ident)  # until then the LUN is kept for a take-back


def finish_handoffs(node):
    """Earlier tests leave handoffs unfinished, and a node refuses to reload during one."""
    for handoff in csvadm(node, "handoff", "status")["handoffs"]:
        if handoff["state"] == "active":
            csvadm(node, "handoff", "finish", handoff["id"])


def reload(lab, node):
    """An emulated machine may not come to rest at the first attempt."""
    def reloaded():
        done = node.run([BIN / "csvadm", "node", "reload"], check=False, timeout=300)
        assert done.returncode in (0, BUSY), done.stderr
        return done.returncode == 0 and done.stdout

    assert lab.wait_until("the reload", reloaded, 30).count("reloaded") == 2


def identity(lab, node):
    mount = volume(node)
    return mount["engine"], mount["slot"], mount["incarnation"], pid_of(node, "csvfs"), Disk(node, lab.disk(1)).keys()


# Safety rules: R1
def test_reload_keeps_locks_keys_and_claims(lab, disks, place, trio):
    """With lock=dlm, on the kernel's SCSI disk."""
    (n1, n2, _), (one, two, _) = lab.nodes, trio
    finish_handoffs(n1)
    one.open("d0", CLAIM, "O_RDWR")
    before, key, image = identity(lab, n1), disks[0].keys(), f"{place}/disk.img"
    n1.run(["fallocate", "-l", str(SIZE * SLOTS), image])
    with Recorder(n1, "image", image) as recorder:
        recorder.wait_more(RECORDS)
        reload(lab, n1)
        recorder.wait_more(RECORDS)
        assert errno_of(two.open, "image", image, "O_RDWR") == errno.EBUSY
        last = recorder.acked()
    assert identity(lab, n1) == before and before[0] == "dlm"
    assert errno_of(one.open, "lun", lab.disk(1), "O_RDONLY|O_EXCL") == errno.EBUSY
    assert two.lost("image", image, last) == []
    two.call("mkdir", f"{place}/of-n2")  # takes a lock that n1 had before the reload
    one.call("rmdir", f"{place}/of-n2")
    # The new csvfs watches the LUN, and takes it again if the target forgets it.
    assert disks[1].keys() == key
    disks[0].persist("--out", "--clear", f"--param-rk={min(key):#x}")
    lab.wait_until("the LUN to be n1's again", lambda: disks[1].keys() == key and writers(disks) == ["n1"], 30)
    handoff = hand_over(lab, [CLAIM], two)
    assert writers(disks) == ["n2"]
    one.close("d0")
    two.close("d0")
    csvadm(n2, "handoff", "finish", handoff)


def test_refusals(lab, disks):
    """What cannot be passed through, and why; nothing is left at the LUN."""
    node = lab.nodes[1]
    to = ["--volume", VOLUME]
    listed = adm(node, "disk", "list")["disks"]
    assert [(disk["name"], disk["path"], disk["size"]) for disk in listed] == [(NAME, CLAIM, 2 << 30)]
    assert node.run(["readlink", "-f", disks[1].path]).stdout.strip() == listed[0]["device"]
    refused(node, 3, "disk", "register", disks[1].path, *to, "--name", "again", parts=["already", NAME])
    refused(node, 3, "disk", "register", lab.disk(1), *to, parts=["in use"])
    refused(node, 2, "disk", "register", "iscsi://10.77.1.200/iqn.x:y/1", *to, parts=["session"])
    refused(node, 2, "disk", "register", "/etc/passwd", *to, parts=["block device"])
    refused(node, 4, "disk", "unregister", "nothing", *to)
    csvadm(node, "disk", "unregister", NAME, *to)
    disks[2].register()
    refused(node, 3, "disk", "register", disks[1].path, *to, parts=[f"{disks[2].key:#018x}", "guests"])
    disks[2].clear()
    assert adm(node, "disk", "list")["disks"] == [] and disks[1].keys() == set()
