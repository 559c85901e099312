# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM with a pass-through disk migrates. Its QEMU runs inside an emulated machine, so this is slow."""
import re
import subprocess

import pytest

from disks import BLOCK
from harness.instance import MOUNT_POINT
from test_handoff import csvadm, lease
from test_migrate import VM_LAUNCH, launch, records
from test_passthrough import CLAIM, NAME, disks  # noqa: F401
from vm import bootsector, paths

REHEARSAL = """csv-vm-launch --help && echo quit |
    qemu-system-x86_64 -machine q35 -accel tcg,tb-size=16 -m 32 -nodefaults -display none -S -monitor stdio"""


@pytest.fixture
def web1(lab, disks):  # noqa: F811
    """A VM on n1 whose only disk is the LUN, on which it writes numbered records; it ends with the test."""
    paths.build_all()
    one = lab.nodes[0]
    one.run(["dd", f"of={disks[0].path}", "oflag=direct", "bs=512", "count=1", "iflag=fullblock", "status=none"],
            input=bootsector.code(), text=False)
    definition = f"{MOUNT_POINT}/web1.ini"
    text = bootsector.definition("web1", f"{NAME}.lun", image_format="lun")
    one.run(["sh", "-c", 'cat >"$0"', definition], input=text)
    for node in lab.nodes:
        node.run(["install", "-D", "-m", "755", VM_LAUNCH, "/etc/csvfs/hooks/vm-launch"])
    # A first start must be read from the host and translated, which can take longer than csvlockd waits for its hook.
    with lab.nodes[1].popen(["sh", "-c", REHEARSAL], stdout=subprocess.DEVNULL) as rehearsal:
        launch(one, definition)
    assert rehearsal.returncode == 0
    yield "web1"
    for node in lab.nodes:
        node.run(["fuser", "-k", "-KILL", "/run/csvfs/vm/web1.lock"], check=False)
    lab.wait_until("the lease to be given back", lambda: lease(one, CLAIM)["mode"] == "none", 10)


def acknowledged(node):
    """Numbers of the records that the guest has written on this node."""
    return [int(number) for number in re.findall(r"R (\d+) \d+", records(node))]


def test_live_migration(lab, disks, web1, tmp_path):  # noqa: F811
    one, two = lab.nodes[:2]
    lab.wait_until("the guest to write", lambda: len(acknowledged(one)) > 20, 30)
    to = ["migrate", web1, "--to", "n2", "--uri", f"tcp:{two.address('mig')}"]
    checks = {check["check"]: check for check in csvadm(one, *to, "--check")["checks"]}
    assert checks["luns"]["ok"] is True and "all 1" in checks["luns"]["text"]
    assert csvadm(one, *to)["outcome"] == "moved"
    lab.wait_until("the guest to go on", lambda: len(acknowledged(two)) > 20, 30)
    assert not disks[0].write(bytes(BLOCK), 8192, check=False)
    done = acknowledged(one) + acknowledged(two)
    (tmp_path / "disk").write_bytes(
        two.run(["dd", f"if={disks[1].path}", "iflag=direct", "bs=1M", "count=17", "status=none"], text=False).stdout)
    assert bootsector.lost(tmp_path / "disk", done) == []
