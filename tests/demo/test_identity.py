# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest writes its disk under each kind of identity that vm-launch gives QEMU. Plain files, no cluster."""
import os
import re
import subprocess
from pathlib import Path

import pytest

from vm import bootsector, disk
from vm.machine import Machine
from vm.seriallog import SerialLog

ALICE, TEAM = 61001, 61003  # no accounts
DAC_OVERRIDE = 1 << 1


@pytest.fixture
def volume(tmp_path, guests):
    """pytest's directories above it are closed to other users, so these get the disk as a descriptor."""
    folder = tmp_path / "volume"
    folder.mkdir(mode=0o755)
    disk.create_raw(folder / "disk.raw", bootsector.DISK_SIZE)
    bootsector.install(folder / "disk.raw")
    (folder / "vm.ini").write_text(bootsector.definition("vm", "disk.raw"))
    return folder


def run_guest(volume):
    """QEMU's uid and capabilities, once the guest's records are on the disk."""
    top = volume.parent
    with SerialLog(top / "log" / "vm.log") as log, Machine(volume / "vm.ini", top / "run", top / "log") as vm:
        vm.start()
        log.wait_records(20, 60)
        status = dict(re.findall(r"(\w+):\t(\w+)", Path(f"/proc/{vm.pid}/status").read_text()))
    assert bootsector.lost(volume / "disk.raw", [record.number for record in log.records]) == []
    return int(status["Uid"]), int(status["CapPrm"], 16)


@pytest.mark.parametrize("command, expected", [
    (f"chgrp -R {TEAM} .; chmod -R g+rw,o= .", ((1 << 31) + TEAM, 0)),
    (f"chown {ALICE} disk.raw; chmod 600 disk.raw", (0, DAC_OVERRIDE)),
], ids=["group", "root with another's disk"])
def test_image(volume, command, expected):
    subprocess.run(["sh", "-ec", command], cwd=volume, check=True)
    assert run_guest(volume) == expected


def test_user_with_a_lun(volume):
    """The device node is root's. The attribute that csvfs computes for a claim is set by hand."""
    device = subprocess.run(["losetup", "--find", "--show", volume / "disk.raw"], check=True, capture_output=True,
                            text=True).stdout.strip()
    try:
        (volume / "data.lun").touch()
        os.setxattr(volume / "data.lun", "trusted.csvfs.device", device.encode())
        (volume / "vm.ini").write_text(bootsector.definition("vm", "data.lun", image_format="lun"))
        for name in ("vm.ini", "data.lun"):
            os.chown(volume / name, ALICE, -1)
        assert run_guest(volume) == (ALICE, 0)
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)
