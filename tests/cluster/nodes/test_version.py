# SPDX-License-Identifier: GPL-2.0-or-later
"""status, node list and the metrics show the versions that run. tests/compat shows them changing with a reload."""
import signal
import struct
import subprocess
from pathlib import Path

from commands import adm
from daemons import stop_pids
from harness.instance import BIN, MOUNT_POINT
from metrics import Metrics

WAIT_S = 60
# Stands in for a node's csvlockd: it multicasts each line of its input, given in hexadecimal.
ANNOUNCER = f"""
import sys
sys.path.insert(0, "{Path(__file__).parents[1]}")
from cpgtool import Member
member = Member("csvfs-facts")
for line in sys.stdin:
    while not member.send(bytes.fromhex(line)):
        member.dispatch(0.01)
"""
ANNOUNCEMENT = struct.pack("<4sBB18x", b"CSVF", 1, 4)


def built(node):
    return node.run([BIN / "csvadm", "--version"]).stdout.split()[-1]


def wait_listed(cluster, node, *expected):
    def listed():
        return tuple(each["version"] for each in adm(node, "node", "list")["nodes"])

    cluster.wait_until(f"{node.name} to list the versions {expected}", lambda: listed() == expected, WAIT_S)


def test_every_form_shows_the_version(cluster):
    n1 = cluster.nodes[0]
    version = built(n1)
    for node in cluster.nodes:
        wait_listed(cluster, node, version, version, version)
    status = adm(n1, "status")
    for each in (status["node"], *status["volumes"], *adm(n1, "volume", "list")["volumes"]):
        assert list(each.items())[-1] == ("version", version)
    table = n1.run([BIN / "csvadm", "node", "list"]).stdout
    assert [line.split()[-3] for line in table.splitlines()] == ["version", version, version, version]
    terminal = n1.run(["script", "-qec", f"stty cols 80; {BIN}/csvadm status", "/dev/null"]).stdout.splitlines()
    assert f"node.version: {version}" in terminal
    assert [line.split()[-1] for line in terminal if line.startswith("vol1")] == [version]
    metrics = Metrics(n1.run([BIN / "csvadm", "metrics"]).stdout)
    assert metrics.select("csvfs_lockd_info") == [({"version": version}, 1)]
    assert metrics.select("csvfs_volume_info") == [
        ({"volume": "vol1", "mountpoint": MOUNT_POINT, "version": version}, 1)]


def test_a_silent_csvfs_has_no_version(cluster):
    n1 = cluster.nodes[0]
    version, csvfs = built(n1), n1.named("csvfs")
    stop_pids(n1, csvfs, WAIT_S)
    try:
        wait_listed(cluster, n1, version, version, version)
        metrics = Metrics(n1.run([BIN / "csvadm", "metrics"]).stdout)
    finally:
        n1.signal(csvfs, signal.SIGCONT)
    assert [labels["version"] for labels, _ in metrics.select("csvfs_volume_info")] == ["unknown"]


def test_a_node_that_is_out_has_no_version(cluster):
    n1, n2, n3 = cluster.nodes
    version = built(n1)
    cluster.freeze("n1")
    wait_listed(cluster, n3, None, version, version)
    cluster.kill("n2")
    wait_listed(cluster, n3, None, None, version)
    cluster.wait_until("n3 to lose quorum", lambda: not adm(n3, "status")["node"]["quorate"], WAIT_S)
    assert adm(n3, "status")["node"]["version"] == version
    cluster.kill("n1")
    cluster.heal()
    for node in cluster.nodes:
        wait_listed(cluster, node, version, version, version)


def test_only_a_well_formed_version_of_another_node_is_shown(cluster):
    n1, n2, _ = cluster.nodes
    version = built(n1)
    adm(n1, "umount", MOUNT_POINT)
    n1.signal([n1.pid_of("csvlockd")], signal.SIGTERM)
    wait_listed(cluster, n2, None, version, version)
    later = b"1.10.0~rc1+b2".ljust(32, b"\0") + b"what a later version appends"
    malformed = [text.ljust(32, b"\0") for text in (b"\x1b[2J1.0", b'1.0"} 1\n', b"1 0", b"\xff", b"", b"1" * 32)]
    with n1.popen(["/usr/bin/python3", "-c", ANNOUNCER], stdin=subprocess.PIPE, text=True) as announcer:
        for bad in (*malformed, b"1.0\0"):
            for body, shown in ((later, "1.10.0~rc1+b2"), (bad, None)):
                print((ANNOUNCEMENT + body).hex(), file=announcer.stdin, flush=True)
                wait_listed(cluster, n2, shown, version, version)
