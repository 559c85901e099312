# SPDX-License-Identifier: GPL-2.0-or-later
"""A fenced node says when, why and by whom, mounts again by itself, and can end the VMs that have lost their disks."""
import contextlib
import errno
import subprocess

import pytest

from agents import Agent, errno_of, holder
from commands import adm, findings, volume
from daemons import kill_program, pid_of, wait_gone
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, VOLUME
from harness.wait import wait_until
from takeover import rejoined
from test_deaths import CONF
from test_migrate import hooks, qemus  # noqa: F401
from test_same_disks import Web1
from test_withdraw import clock
from vmcommands import nodes  # noqa: F401

REQUESTED = "csvadm node fence, Pacemaker or the DLM requested it"


def waits(node, part):
    """Returns the node's entry in `remounts` once it has this text."""
    return wait_until(f"the remount on {node.name} to say: {part}", lambda: next(
        (each for each in adm(node, "status")["remounts"] if part in each["remount"]), None), every=0.2)


def last_fence(node):
    fence, = adm(node, "status")["last_fences"]
    return fence


def fence(cluster):
    adm(cluster.node("n2"), "node", "fence", "n1", "--yes")


def test_fenced_node_says_why_and_mounts_again(cluster, place):
    node = cluster.node("n1")
    before, began = volume(node), clock(node)
    assert adm(node, "status")["last_fences"] == adm(node, "status")["remounts"] == []
    with Agent(node) as writer, Agent(node) as shell:
        writer.open("f", f"{place}/f", "O_RDWR|O_CREAT")
        writer.pwrite("f", "acknowledged", 0)
        writer.fsync("f")
        shell.call("chdir", place)
        pids = [each.call("getpid") for each in (writer, shell)]
        fence(cluster)
        record = wait_until("the record", lambda: [f for f in adm(node, "status")["last_fences"] if f["fenced_at"]])[0]
        recoverer, = (each.name for each in cluster.nodes[1:] if volume(each)["recovery"])
        assert began <= record["fenced_at"] <= clock(node)
        assert record == {"volume": VOLUME, "fenced_at": record["fenced_at"], "fenced_by": recoverer,
                          "slot": before["slot"], "incarnation": before["incarnation"], "reason": REQUESTED}
        sentence = f"by node {recoverer} at {record['fenced_at']}: {REQUESTED}"
        assert volume(node)["state"] == "fenced" and volume(node)["reason"] == sentence
        assert sentence in (node.dir / "csvfs.log").read_text(encoding="utf-8")
        assert sorted(waits(node, "processes that use the mount")["pids"]) == sorted(pids)
        text, doctor = node.run([BIN / "csvadm", "status"]).stdout, findings(node)
        assert sentence in text and f"({pids[0]})" in text
        assert record["fenced_at"] in doctor["last-fence"]["message"] and f"({pids[1]})" in doctor["remount"]["message"]
        assert errno_of(writer.pwrite, "f", "never", 0) == errno.EIO
        kill_program(node, "csvlockd")
        csvfs.begin_lockd(node)
        csvfs.wait_lockd(node)
        writer.kill()
        wait_until("one holder", lambda: [r["pids"] for r in adm(node, "status")["remounts"]] == [pids[1:]], every=0.2)
        cluster.lun_cut("n1")
        cluster.net_cut("n1")
        cluster.wait_members(["n1"], ["n1"], quorate=False)
    waits(node, "waits for quorum")
    cluster.net_heal("n1")
    waits(node, "waits for the LUN")
    assert volume(node)["state"] == "fenced"
    cluster.lun_heal("n1")
    rejoined(cluster, "n1", before)
    assert node.run(["cat", f"{place}/f"]).stdout == "acknowledged"
    assert last_fence(node) == record and adm(node, "status")["remounts"] == []
    adm(node, "node", "reload")
    assert last_fence(node) == record

    # The second fence in a row doubles the pause.
    before = volume(node)
    fence(cluster)
    wait_until("the longer pause", lambda: "pause of 10 s" in (node.dir / "csvfs.log").read_text(encoding="utf-8"))
    adm(node, "node", "rejoin")
    record = last_fence(node)
    assert record["incarnation"] == before["incarnation"] and record["fenced_by"] in ("n2", "n3")

    # The LUN has the record, so it outlives the node's memory.
    adm(node, "umount", MOUNT_POINT)
    csvfs.mount(node, cluster.lun)
    assert last_fence(node) == record


def test_node_without_the_lun_learns_the_details_later(cluster):
    node = cluster.node("n1")
    with holder(node):
        cluster.lun_cut("n1")
        fence(cluster)
        wait_until("the reason", lambda: [f for f in adm(node, "status")["last_fences"] if f["reason"] == REQUESTED])
        assert (last_fence(node)["fenced_at"], last_fence(node)["fenced_by"]) == (None, None)
        cluster.lun_heal("n1")
        wait_until("the record", lambda: last_fence(node)["fenced_by"], every=0.2)
        adm(node, "node", "rejoin")


def test_new_mount_waits_for_a_requested_fence(cluster):
    """The other nodes cannot carry the fence out yet, and a new mount would make the request fail."""
    node, before = cluster.node("n1"), volume(cluster.node("n1"))
    for name in ("n2", "n3"):
        cluster.lun_cut(name)
    argv = [BIN / "csvadm", "--timeout", "120", "node", "fence", "n1", "--yes"]
    with cluster.node("n2").popen(argv, stdout=subprocess.DEVNULL) as request:
        waits(node, "until the fence of this node is complete")
        for name in ("n2", "n3"):
            cluster.lun_heal(name)
    assert request.returncode == 0
    rejoined(cluster, "n1", before)


def test_unmounted_volume_stays_unmounted(cluster):
    node = cluster.node("n1")
    server = pid_of(node, "csvfs")
    with holder(node):
        fence(cluster)
        waits(node, "processes that use the mount")
        node.run(["umount", "--lazy", MOUNT_POINT])
        waits(node, "has been unmounted")
    wait_gone(node, [server])
    assert not list(node.path("/run/csvfs/mounts").iterdir())
    csvfs.mount(node, cluster.lun)


def test_mount_below_the_volume_holds_it(cluster, place):
    """No process shows this use, and a new mount would detach the other filesystem."""
    node = cluster.node("n1")
    node.run(["mount", "-t", "tmpfs", "none", place])
    fence(cluster)
    assert waits(node, "until the mount is not busy")["pids"] == []
    adm(node, "node", "rejoin")


def test_node_stays_out_after_a_takeover(cluster, place):
    one, two, three = cluster.nodes
    for node in (two, three):
        adm(node, "umount", MOUNT_POINT)
    adm(two, "mount", cluster.lun, MOUNT_POINT, "-o", f"lock=local,takeover,node=host,log={two.dir}/csvfs.log")
    assert one.run(["dd", "if=/dev/zero", f"of={place}/f", "count=1", "conv=fsync"], check=False).returncode
    waits(one, "not automatic: a host outside this cluster has taken the volume over")
    assert last_fence(one)["fenced_by"] == "host" and "takeover" in volume(one)["reason"]
    adm(two, "umount", MOUNT_POINT)
    adm(one, "node", "rejoin")


@contextlib.contextmanager
def qemu(node, drive):
    """A QEMU without a guest, which answers its monitor once it has opened the drive."""
    argv = ["qemu-system-x86_64", "-M", "none", "-display", "none", "-qmp", "stdio", "-drive",
            f"if=none,format=raw,auto-read-only=off,{drive}"]
    with node.popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as child:
        try:
            child.stdout.readline()
            assert answers(child)
            yield child
        finally:
            child.kill()


def answers(child):
    child.stdin.write('{"execute": "qmp_capabilities"}\n')
    return bool(child.stdout.readline())


# Safety rules: A4
@pytest.mark.qemu
@pytest.mark.parametrize("loss", ["fence", "death of csvfs"])
def test_setting_ends_the_vms_that_have_lost_a_disk(cluster, nodes, hooks, place, tmp_path, loss):  # noqa: F811
    node, web1 = cluster.node("n1"), Web1(cluster, place, tmp_path)
    before = volume(node)
    node.run(["truncate", "-s", "1M", tmp_path / "local.raw"])
    web1.start("disk0.raw\nio = direct")
    node.run(["sh", "-c", 'touch "$0" && cp "$0" "$0.old" && printf "[node]\\nkill_lost_vms = yes\\n" >>"$0"', CONF])
    try:
        with qemu(node, f"file={place}/a.raw") as plain, qemu(node, f"file={tmp_path}/local.raw") as local, \
                qemu(node, f"file={place}/tools.iso,readonly=on") as cd_only, Agent(node) as other:
            other.open("b", f"{place}/b.raw", "O_RDWR")
            if loss == "fence":
                fence(cluster)
            else:
                cluster.lun_cut("n1")  # The VMs must not have to wait for a new mount.
                kill_program(node, "csvfs")
            wait_until("the VMs to end", lambda: plain.poll() is not None and not qemus(node))
            cluster.lun_heal("n1")
            assert answers(local) and answers(cd_only) and other.call("getpid")
        rejoined(cluster, "n1", before)
        web1.start("disk0.raw\nio = direct")
    finally:
        node.run(["mv", f"{CONF}.old", CONF])
