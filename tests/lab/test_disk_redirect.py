# SPDX-License-Identifier: GPL-2.0-or-later
"""Redirected I/O (F7) for a volume on a disk of open-iscsi, with open-iscsi's default timeouts."""
import time

import redirect
from commands import findings
from commands import volume as status
from disks import Disk
from harness import csvfs
from test_disk_volume import FileWriter, key, number_in, volume  # noqa: F401

TIMEOUT = "cat /sys/class/iscsi_session/session*/recovery_tmo"


def registrations(lab, of):
    """How many sessions have the node's key."""
    listing = Disk(lab.node("n3"), lab.disk()).persist("--in", "--read-keys").stdout
    return listing.split().count(hex(of))


# Safety rules: F7
def test_redirect_and_return(volume):  # noqa: F811
    one, two, _ = volume.nodes
    own_key, life = key(one), status(one)["incarnation"]
    assert "for 120 s" in findings(one)["replacement-timeout"]["message"]
    with redirect.addresses(volume):
        writer = FileWriter(one, "redirected")
        writer.read_on(10)
        cut = time.monotonic()
        volume.lun_cut("n1")
        relay = redirect.wait_redirected(volume, one)
        print(f"redirected after {time.monotonic() - cut:.1f} s")
        assert time.monotonic() - cut < 100, "csvfs has waited for open-iscsi's replacement_timeout"
        writer.last = number_in(two, writer.path)
        writer.read_on(20)
        assert registrations(volume, own_key) == 1

        volume.set_link(relay.name, "mig", False)
        redirect.wait_redirected(volume, one, but=relay)
        volume.set_link(relay.name, "mig", True)
        volume.lun_heal("n1")
        csvfs.wait_online(one)
        writer.last = number_in(two, writer.path)
        writer.read_on(20)
        assert registrations(volume, own_key) == 1
        writer.kill()
        volume.wait_until("open-iscsi's timeout to be restored",
                          lambda: one.run(["sh", "-c", TIMEOUT]).stdout.split() == ["120"], 10)
        assert number_in(two, writer.path) >= writer.last

        # An idle node must notice a cut before the kernel does.
        volume.lun_cut("n1")
        redirect.wait_redirected(volume, one)
        one.run(["sh", "-c", 'echo idle >"$0" && sync "$0"', writer.path])
        assert two.run(["cat", writer.path]).stdout == "idle\n"
    assert status(one)["incarnation"] == life
