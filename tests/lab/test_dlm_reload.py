# SPDX-License-Identifier: GPL-2.0-or-later
# Safety rules of the whole file: R1
"""csvadm node reload with lock=dlm, on the kernel's SCSI disk, while a VM has a pass-through disk."""
import errno

from agents import Recorder, errno_of
from commands import volume
from daemons import pid_of
from disks import Disk
from harness.instance import BIN
from records import RECORDS, SIZE, SLOTS
from test_handoff import csvadm, hand_over
from test_passthrough import CLAIM, disks, writers  # noqa: F401

BUSY = 3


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


def test_locks_keys_and_claims_stay(lab, disks, place, trio):  # noqa: F811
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
