# SPDX-License-Identifier: GPL-2.0-or-later
"""csvfs crashes under a writer on LIO, through libiscsi and through the kernel's disk (C4)."""
import pytest

from agents import Recorder
from daemons import crash, server_at
from harness.instance import BIN
from records import RECORDS, SIZE, SLOTS
from test_lio import disks, file_lio  # noqa: F401

LAB = {"nodes": 2}
POINT = "/run/lio"


# Safety rules: C4
@pytest.mark.parametrize("initiator", ["libiscsi", "kernel"])
def test_successor_keeps_one_key(lab, file_lio, disks, trio, initiator):  # noqa: F811
    node, image = lab.nodes[0], f"{POINT}/disk.img"
    lun = disks[0].path if initiator == "kernel" else f"iscsi://{file_lio.address('stor')}/{file_lio.iqn}/1"
    csvadm = ["env", f"CSV_INITIATOR={lab.initiator(node)}", BIN / "csvadm"]
    if initiator == "libiscsi":
        file_lio.logout(node)  # LIO allows an initiator only one session
    node.run(["mkdir", "-p", POINT])
    node.run([*csvadm, "format", lun, "--name", "lio", "--slots", "1", "--force"])
    node.run([*csvadm, "mount", lun, POINT, "-o", "lock=local"])
    node.run(["truncate", "-s", str(SIZE * SLOTS), image])
    pid, key = server_at(node, POINT), disks[1].keys()
    with Recorder(node, "image", image) as recorder:
        for _ in range(3):
            recorder.wait_more(RECORDS)
            pid = crash(node, pid)
        recorder.wait_more(RECORDS)
        last = recorder.acked()
    assert trio[0].lost("image", image, last) == []
    assert disks[1].persist("--in", "--read-keys").stdout.count(f"{min(key):#x}") == 1
    node.run([*csvadm, "umount", POINT])
    assert disks[1].keys() == set()
    node.run([*csvadm, "check", lun])
