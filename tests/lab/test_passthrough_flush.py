# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM's flushes must reach its pass-through disk, even if the node's kernel has assumed write-through."""
import contextlib

import pytest

from agents import Agent
from bed import iscsi, multipath
from commands import adm
from disks import EVENT_S, Disk
from harness import csvfs
from harness.instance import MOUNT_POINT, VOLUME
from harness.target import PORT, SECOND_PORT
from harness.wait import wait_until
from test_disk_flush import COUNT_FLUSHES, FLUSHES, reboot
from test_disk_idle import SYSFS
from test_disk_volume import _MULTIPATH
from test_handoff import csvadm, hand_over, lease
from test_passthrough import CLAIM, NAME

SHOW_MODE = 'cat "/sys/dev/block/$(stat -Lc %Hr:%Lr "$0")/queue/write_cache"'
IGNORE_CACHE = f'echo "temporary write through" | tee {SYSFS}/device/scsi_disk/*/cache_type'


def flushes(node, device):
    return int(node.run(["sh", "-c", COUNT_FLUSHES, device, FLUSHES]).stdout)


def kernel_mode(node, device):
    return node.run(["sh", "-c", SHOW_MODE, device]).stdout.strip()


def run_once(node):
    """The LUN stays reserved after its VM has ended."""
    with Agent(node) as vm:
        vm.open("claim", CLAIM, "O_RDWR")
    await_free(node)


def await_free(node):
    wait_until("the claim to be free", lambda: lease(node, CLAIM)["mode"] == "none", EVENT_S)


@contextlib.contextmanager
def registered(lab, device):
    one, two, _ = lab.nodes
    Disk(two, lab.disk(2)).clear()
    adm(one, "disk", "register", device, "--volume", VOLUME, "--name", NAME)
    try:
        yield
    finally:
        await_free(one)
        adm(one, "disk", "unregister", NAME, "--volume", VOLUME)


def test_a_vm_starts_on_a_rebooted_node(lab):
    with registered(lab, lab.disk(2)):
        run_once(lab.node("n2"))
        node = reboot(lab)
        assert kernel_mode(node, lab.disk(2)) == "write through"
        with Agent(node) as vm:
            vm.open("claim", CLAIM, "O_RDWR")
            assert flushes(node, lab.disk(2)) >= FLUSHES


def test_a_vm_migrates_to_a_rebooted_node(lab):
    with registered(lab, lab.disk(2)), Agent(lab.node("n2")) as source:
        source.open("d0", CLAIM, "O_RDWR")
        node = reboot(lab)
        assert kernel_mode(node, lab.disk(2)) == "write through"
        with Agent(node) as destination:
            handoff = hand_over(lab, [CLAIM], destination, "n2", "n1")
            sent = flushes(node, lab.disk(2))
            csvadm(node, "handoff", "finish", handoff)
        assert sent >= FLUSHES


def test_the_kernel_stops_flushing_under_a_running_vm(lab):
    node = lab.nodes[0]
    with registered(lab, lab.disk(2)), Agent(node) as vm:
        vm.open("claim", CLAIM, "O_RDWR")
        node.run(["sh", "-c", IGNORE_CACHE, lab.disk(2)])
        wait_until("flushes again", lambda: flushes(node, lab.disk(2)) >= FLUSHES, EVENT_S)


def with_dmsetup(lab, node):
    node.cast_out()  # It starts again afterwards, without the multipath device.
    node.run(["sh", "-c", _MULTIPATH, lab.instance.iqn, f"{lab.target.portal[0]}:{SECOND_PORT}", 2])
    return "/dev/mapper/both"


def with_multipathd(lab, node):
    node.cast_out()
    csvadm(node, "umount", MOUNT_POINT)
    iscsi.logout(node, lab.instance.iqn)
    multipath.start(node, lab.instance.iqn, [f"{lab.target.portal[0]}:{port}" for port in (PORT, SECOND_PORT)], 2)
    csvfs.mount(node, multipath.disk(1))
    # multipathd reloads no new map while it waits for udev, which the lab does not have.
    wait_until("multipathd to stop waiting",
               lambda: node.run(["multipathd", "reload", "map", "lun2"], check=False).returncode == 0, EVENT_S, every=2)
    return multipath.disk(2)


@pytest.fixture(scope="module")
def second_portal(file_lab):
    file_lab.target.add_portal()


@pytest.mark.parametrize("add_path", [with_dmsetup, with_multipathd])
def test_a_multipath_device_on_a_rebooted_node(lab, second_portal, add_path):
    with registered(lab, with_dmsetup(lab, lab.nodes[0])):
        run_once(lab.node("n2"))
        node = reboot(lab)
        device = add_path(lab, node)
        assert kernel_mode(node, device) == "write through"
        with Agent(node) as vm:
            vm.open("claim", CLAIM, "O_RDWR")
            assert flushes(node, device) >= FLUSHES
