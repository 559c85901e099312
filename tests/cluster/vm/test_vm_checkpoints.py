# SPDX-License-Identifier: GPL-2.0-or-later
"""Checkpoints of a guest that checks its records: backups on another node, migrations, online merges and a revert."""
import os
import re

import pytest

import containers
from agents import Agent
from commands import adm
from containers import BLOCK, container
from harness.wait import wait_until
from plainvm import lost_records, make_disks
from test_libvirt import hosts  # noqa: F401
from test_migrate import goes_on, hooks, records  # noqa: F401
from test_same_disks import Web1
from test_view_migration import MORE, disks, has_all_of, log  # noqa: F401
from virthost import domain_xml
from vm import bootsector
from vmcommands import BUSY, refused

pytestmark = pytest.mark.qemu
FORMAT_OPTIONS = ["--no-clones"]  # test_vm_copies.py has the checkpoints that are clones
COPY_S = 300  # The guest allocates a block for each record, so a slow run also has more to copy.


def checkpoint(node, *words):
    result = adm(node, "vm", "checkpoint", *words, timeout=COPY_S)
    if "held_ms" in result:
        print(f"{words[0]} {words[2]}: I/O was held for {result['held_ms']} ms")
    return result


def views_of(node, vm, name):
    return [row["view"] for row in checkpoint(node, "list", vm, name)["files"]]


def back_up(node, views, folder):
    """The newest record of a checkpoint, which must hold exactly the records up to that one on all its disks."""
    found = set()
    for view in views:
        copy = folder / "backup.raw"
        node.run(["qemu-img", "convert", "-f", "raw", "-O", "raw", view, copy], timeout=COPY_S)
        with copy.open("rb", buffering=0) as disk:
            for slot in range(bootsector.SLOTS):
                sector = os.pread(disk.fileno(), bootsector.SECTOR, bootsector.offset(slot, BLOCK))
                if sector != bytes(bootsector.SECTOR):
                    number = int.from_bytes(sector[:4], "little")
                    assert sector == bootsector.record(number)
                    found.add(number)
    assert found == set(range(max(found) + 1)[-bootsector.SLOTS:])
    return max(found)


def test_back_up_migrate_delete_and_revert(cluster, place, tmp_path, hooks):  # noqa: F811
    web1 = Web1(cluster, place, tmp_path)
    web1.shell("mkdir views")
    (n1, n2), n3, vm = web1.nodes, cluster.node("n3"), f"{place}/web1.ini"
    four = make_disks(n1, f"{place}/views", tmp_path, 4, containers.KINDS)
    begins = list(web1.logged)
    web1.start(*(container(path) for path, _ in four))
    assert "run this command on that node" in refused(n3, BUSY, "vm", "checkpoint", "create", vm, "one")
    for name in ("one", "two", "three"):
        checkpoint(n1, "create", "web1", name)
        goes_on(n1)
    newest = back_up(n3, views_of(n3, vm, "two"), tmp_path)
    assert {handle["path"] for handle in adm(n1, "handle", "list", "--vm", "web1")["handles"]} == {
        container(path).split("/", 4)[4] for path, _ in four}

    with Agent(n3) as backup:
        backup.open("backup", views_of(n3, vm, "three")[2], "O_RDONLY")
        web1.moves()
        left = len(records(n1))
        assert "disk2.three.vhd is in use on n3" in refused(n2, BUSY, "vm", "checkpoint", "delete", "web1", "three")
    checkpoint(n2, "delete", "web1", "three")
    checkpoint(n2, "delete", "web1", "one")
    goes_on(n2)
    web1.moves()
    assert "stop it first" in refused(n1, BUSY, "vm", "checkpoint", "revert", "web1", "two")
    web1.execute("stop")
    console = records(n1)[begins[0]:left] + records(n2)[begins[1]:] + records(n1)[left:]
    adm(n1, "vm", "stop", "web1", "--force")
    numbers = [int(number) for number in re.findall(r"^R (\d+) 0\n", console, re.M)]
    assert numbers == list(range(len(numbers))) and newest < numbers[-1]
    assert lost_records(n3, four, numbers, tmp_path) == []

    checkpoint(n3, "revert", vm, "two")
    checkpoint(n2, "delete", vm, "two")
    assert back_up(n1, [path for path, _ in four], tmp_path) == newest
    for path, _ in four:
        containers.check(n3, path)
    by_qemu = tmp_path / "by-qemu.raw"
    n3.run(["qemu-img", "convert", "-f", "vhdx", "-O", "raw", container(four[1][0]), by_qemu], timeout=COPY_S)
    assert bootsector.lost(by_qemu, range(1, newest + 1, 4), 4, BLOCK) == []
    adm(n1, "vm", "start", vm)
    goes_on(n1)


def test_libvirt_domain(cluster, hosts, place, disks, log, tmp_path):  # noqa: F811
    n1, n2 = hosts
    xml = tmp_path / "views.xml"
    xml.write_text(domain_xml("views", [path for path, _ in disks], log.path))
    n1.node.run(["chmod", "a+r", *containers.files_of(f"{place}/disk0", "chain")[:-1]])  # for QEMU's user
    n1.virsh("create", xml)
    try:
        log.wait_records(MORE, 60)
        assert len(checkpoint(n1.node, "create", "views", "one")["files"]) == len(disks)
        log.wait_records(MORE, 60)
        n1.migrate("views", n2)
        log.wait_records(MORE, 60)
        wait_until("the handoff to be finished", lambda: all(
            handoff["state"] == "done" for handoff in adm(n2.node, "handoff", "status")["handoffs"]), 30)
        assert checkpoint(n2.node, "delete", "views", "one")["checkpoints"] == []
        log.wait_records(MORE, 60)
    finally:
        for host in hosts:
            host.virsh("destroy", "views", check=False)
    has_all_of(cluster.node("n3"), disks, log, tmp_path)
