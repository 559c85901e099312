# SPDX-License-Identifier: GPL-2.0-or-later
"""The plugin for Proxmox VE answers while its volume waits. A call that touched the volume would never return."""
import contextlib
import json
import select
import signal
import subprocess

import pytest

import redirect
from commands import adm, volume
from daemons import server_at, stop_pids
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT

WAIT_S = 30


class Daemon:
    def __init__(self, process):
        self.process = process

    def begin(self, call):
        print(call, file=self.process.stdin, flush=True)

    def finish(self, seconds=WAIT_S):
        ready = select.select([self.process.stdout], [], [], seconds)[0]
        return json.loads(self.process.stdout.readline()) if ready else None

    def call(self, call):
        self.begin(call)
        answer = self.finish()
        assert answer, f"{call} has not returned"
        return answer


@contextlib.contextmanager
def daemon(node, path):
    # -t only warns about tainted data, but accepts a PATH with folders that others may write.
    words = ["env", f"PATH={BIN}:/usr/bin", "perl", "-t", ROOT / "tests/cluster/pve-storage.pl",
             ROOT / "pve/CsvfsPlugin.pm", path]
    process = node.popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    try:
        yield Daemon(process)
    finally:
        process.stdin.close()
        process.stdout.close()
        process.kill()


@pytest.fixture
def pve(cluster, place):
    cluster.node("n2").run(["truncate", "-s", "1M", f"{place}/disk.raw"])
    with daemon(cluster.node("n1"), place) as made:
        yield made


def wait_active(cluster, pve):
    cluster.wait_until("an active storage", lambda: pve.call("status").get("result"), WAIT_S, every=0.2)


def wait_offline(cluster, pve, reason):
    cluster.wait_until(f"the error {reason}", lambda: reason in pve.call("status").get("error", ""), WAIT_S, every=0.2)


def test_status_of_a_volume_that_works(cluster, pve, place):
    n2 = cluster.node("n2")
    n2.run(["fallocate", "-l", "1G", f"{place}/large.raw"])
    n2.run(["sync", f"{place}/large.raw"])
    size, free, used, active = (int(figure) for figure in pve.call("status task")["result"])
    assert (size, free + used, active) == (volume(n2)["size"], size, 1)
    n2.run(["test", "-d", f"{place}/images"])
    cluster.wait_until("the other node's blocks to count", lambda: int(pve.call("status task")["result"][2]) > 1 << 30,
                       WAIT_S)
    assert pve.call("size task") == {"result": [1 << 20]}


def test_a_path_outside_any_volume_is_left_alone(cluster, tmp_path):
    with daemon(cluster.node("n1"), tmp_path) as pve:
        assert "is not on a mounted csvfs volume" in pve.call("status task")["error"]
        assert pve.call("connect task") == {"result": [0]}
        assert "is not on a mounted csvfs volume" in pve.call("connect_incoming task")["error"]
    assert not (tmp_path / "images").exists()


def test_another_volume_at_the_path_is_left_alone(cluster, pve):
    n1 = cluster.node("n1")
    record = n1.path("/etc/pve/priv/storage/san1.volume")
    try:
        assert pve.call("add") == {"result": []} and record.read_text() == volume(n1)["uuid"] + "\n"
        wait_active(cluster, pve)
        record.write_text("00000000-0000-4000-8000-000000000001\n")
        wait_offline(cluster, pve, "is not the volume that the storage was added on")
        assert pve.call("remove") == {"result": []} and not record.exists()
        wait_active(cluster, pve)
    finally:
        n1.run(["rm", "-rf", "/etc/pve"])


def test_a_local_volume_needs_no_csvlockd(cluster, tmp_path):
    node, lun, mount = cluster.node("n1"), tmp_path / "lun", tmp_path / "mount"
    node.run(["sh", "-ec", f"truncate -s 2G {lun}; mkdir {mount}"])
    adm(node, "format", lun, "--name", "alone", "--no-clones")
    adm(node, "mount", lun, mount, "-o", f"lock=local,run_dir={tmp_path}")
    try:
        with daemon(node, mount) as pve:
            wait_active(cluster, pve)
            assert pve.call("can_snapshot") == {"result": [0]}
    finally:
        node.run(["umount", "--lazy", mount])


def test_without_quorum(cluster, pve):
    """The first calls come before n1 knows of the cut. A task waits for the end of it."""
    for name in ("n2", "n3"):
        cluster.net_cut(name)
    wait_offline(cluster, pve, "is 'no quorum'")
    assert "error" in pve.call("size")
    pve.begin("size task")
    assert pve.finish(0.5) is None
    cluster.heal()
    assert pve.finish(2 * WAIT_S)
    wait_active(cluster, pve)


def test_without_the_lun(cluster, pve):
    """The list begins while the volume is still online."""
    assert pve.call("list") == {"result": [[{"volid": "disk.raw"}]]}
    cluster.lun_cut("n1")
    assert "is 'paused'" in pve.call("list")["error"]
    wait_offline(cluster, pve, "is 'paused'")
    assert "error" in pve.call("size")
    cluster.lun_heal("n1")
    csvfs.wait_online(cluster.node("n1"))
    wait_active(cluster, pve)


def test_a_redirected_node_has_snapshots(cluster, pve):
    with redirect.addresses(cluster):
        cluster.lun_cut("n1")
        redirect.wait_redirected(cluster, cluster.node("n1"))
        assert pve.call("can_snapshot task") == {"result": [1]}


def test_while_csvfs_hangs(cluster, pve):
    node = cluster.node("n1")
    pids = [server_at(node, MOUNT_POINT)]
    stop_pids(node, pids)
    try:
        wait_offline(cluster, pve, "does not answer")
    finally:
        node.signal(pids, signal.SIGCONT)
    wait_active(cluster, pve)
