# SPDX-License-Identifier: GPL-2.0-or-later
"""A volume on a disk of open-iscsi, with its default timeouts, loses its session: late writes and redirected I/O."""
import time

import pytest

import redirect
from agents import Agent, Recorder
from commands import adm, findings
from commands import volume as status
from daemons import crash
from disks import Disk
from harness import csvfs, faults
from harness.instance import MOUNT_POINT
from records import RECORDS, SIZE, SLOTS
from test_disk_volume import FileWriter, key, number_in, volume  # noqa: F401
from test_slow_target import end_connections, late_write_is_not_overtaken

DELAY_S = 8  # open-iscsi needs some seconds to log in again
TIMEOUT = "cat /sys/class/iscsi_session/session*/recovery_tmo"


def registrations(lab, of):
    """How many sessions have the node's key."""
    listing = Disk(lab.node("n3"), lab.disk()).persist("--in", "--read-keys").stdout
    return listing.split().count(hex(of))


# Safety rules: F2
def test_late_write_is_not_overtaken(lab, place, trio):
    late_write_is_not_overtaken(lab, place, trio[0], end_connections, DELAY_S)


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


@pytest.mark.parametrize("received", [False, True], ids=["writes", "reads"])
def test_path_drops_large_frames(volume, received):  # noqa: F811
    """open-iscsi logs in again each time, so its session looks healthy."""
    one, two, _ = volume.nodes
    life = status(one)["incarnation"]
    with redirect.addresses(volume):
        writer = FileWriter(one, "frames")
        writer.read_on(10)
        faults.drop_large_frames(volume, "n1", received)
        redirect.wait_redirected(volume, one)
        assert "drops large frames" in status(one)["reason"]
        since = status(one)["since"]
        writer.last = number_in(two, writer.path)
        writer.read_on(20)
        time.sleep(3 * DELAY_S)  # for a return that must not happen
        assert (status(one)["state"], status(one)["since"]) == ("redirected", since)
        faults.end(volume)
        csvfs.wait_online(one)
        writer.last = number_in(two, writer.path)
        writer.read_on(20)
        writer.kill()
        assert number_in(two, writer.path) >= writer.last
    assert status(one)["incarnation"] == life


def test_crash_without_the_direct_path(volume):  # noqa: F811
    """At the first crash the kernel still holds the writer's requests. At the second it has taken the disk offline."""
    one, two, _ = volume.nodes
    life, image = status(one)["incarnation"], f"{MOUNT_POINT}/crashed.img"
    with redirect.addresses(volume):
        one.run(["fallocate", "-l", SIZE * SLOTS, image])
        with Recorder(one, "image", image) as recorder:
            recorder.wait_more(RECORDS)
            time.sleep(2)  # csvfs notes the relays for its successor once a second
            volume.lun_cut("n1")
            for _ in range(2):
                crash(one)
                redirect.wait_redirected(volume, one)
                recorder.wait_more(RECORDS)
            volume.lun_heal("n1")
            csvfs.wait_online(one)
            recorder.wait_more(RECORDS)
            adm(one, "node", "reload")
            recorder.wait_more(RECORDS)
            last = recorder.acked()
    with Agent(two) as reader:
        assert reader.lost("image", image, last) == []
    assert status(one)["incarnation"] == life
    assert registrations(volume, key(one)) == 1
