# SPDX-License-Identifier: GPL-2.0-or-later
"""A volume on an array that is unlike tgtd: CHAP, ALUA, no SYNCHRONIZE CACHE (16). All through csvadm and the mount."""
import json
import re
import signal
import subprocess
from pathlib import Path

import pytest

from agents import Agent
from commands import adm, refused
from daemons import crash, server_at
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT

POINT = "/run/csv/array"
CHAP = "/etc/csvfs/chap/san"
FIRST, SECOND = 4001, 4002
STANDBY = "status=2 sense=7202040b00000000"
INVALID_OPCODE = "status=2 sense=7205200000000000"


@pytest.fixture
def node(cluster):
    """The node that mounts LUN 2, which is empty before and after the test."""
    cluster.target.erase(2)
    yield cluster.node("n1")
    cluster.target.erase(2)


@pytest.fixture
def proxy(cluster, node):
    """Sends a command to fault_proxy.py on the node, and returns its answer."""
    argv = ["/usr/bin/python3", Path(__file__).parents[1] / "fault_proxy.py", cluster.target.portal[0], FIRST, SECOND]
    with node.popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        def command(line):
            print(line, file=child.stdin, flush=True)
            return int(child.stdout.readline())

        command(f"clear {FIRST}")
        yield command
        unmount(node)


def unmount(node):
    if node.mounted(POINT):
        csvfs.csvadm(node, ["umount", POINT])


def through_proxy(cluster):
    return f"iscsi://127.0.0.1:{FIRST},127.0.0.1:{SECOND}/{cluster.instance.iqn}/2"


def format_words(cluster, lun):
    return ["format", lun, "--name", "array", "--cluster", cluster.instance.name, "--journal", "8M"]


def mount(node, lun):
    node.run(["mkdir", "-p", POINT])
    csvfs.csvadm(node, ["mount", lun, POINT, "-o", f"lock=cpg,node={node.name},log={node.dir}/csvfs-array.log"])


def write_secret(node, secret):
    node.run(["install", "-D", "-m", "600", "/dev/stdin", CHAP], input=f"user = hypervisors\nsecret = {secret}\n")


@pytest.fixture
def set_secret(cluster, node):
    """Makes the target ask for this secret. The second account keeps it asking while the first is replaced."""
    def account(verb, user, *words, check=True):
        cluster.target.tgtadm(["--op", verb, "--mode", "account", "--user", user, *words], check=check)

    def change(secret, user="hypervisors"):
        account("delete", user, check=False)
        account("new", user, "--password", secret)
        cluster.target.admin("bind", "account", "--user", user)

    csvfs.csvadm(node, ["umount", MOUNT_POINT])
    change("nobody-has-this", "second")
    yield change
    for user in ("hypervisors", "second"):
        account("delete", user, check=False)
    node.remove_file(CHAP)
    unmount(node)


def test_chap_as_documented(cluster, node, set_secret):
    lun = cluster.instance.lun_url(2)
    set_secret("a-long-secret")
    refused(node, 1, *format_words(cluster, lun), parts=("requires CHAP", "/etc/csvfs/chap/NAME"))
    write_secret(node, "a-long-secret")
    adm(node, *format_words(cluster, f"{lun}?chap=san"))
    mount(node, f"{lun}?chap=san")
    node.run(["sh", "-c", 'echo text >"$0" && sync "$0"', f"{POINT}/file"])
    unmount(node)
    mount(node, f"{lun}?chap=san")
    assert node.run(["cat", f"{POINT}/file"]).stdout == "text\n"
    # The secret changes under the mount, and the connection breaks after each step.
    for step in (lambda: node.remove_file(CHAP), lambda: write_secret(node, "a-newer-secret"),
                 lambda: set_secret("a-newer-secret")):
        step()
        cluster.target.end_connections(node)
        node.run(["sh", "-c", 'echo more >>"$0" && sync "$0"', f"{POINT}/file"])
    assert node.run(["cat", f"{POINT}/file"]).stdout == "text\nmore\nmore\nmore\n"
    unmount(node)
    adm(node, *format_words(cluster, f"{lun}?chap=san"), "--force", "--takeover")  # tgt keeps a lost session's key.


def test_a_mount_waits_for_a_forgotten_secret(cluster, node, set_secret):
    """So does the successor of a crashed csvfs, also while the file is empty or can be read by others."""
    lun, log = f"{cluster.instance.lun_url(2)}?chap=san", node.dir / "csvfs-array.log"
    set_secret("first-long-secret")
    write_secret(node, "first-long-secret")
    adm(node, *format_words(cluster, lun), "--force", "--takeover")
    mount(node, lun)
    with Agent(node) as guest:
        guest.open("disk", f"{POINT}/disk.raw", "O_RDWR|O_CREAT")
        set_secret("second-long-secret")
        cluster.target.end_connections(node)
        cluster.wait_until("the status to name the secret",
                           lambda: CHAP in (adm(node, "status")["volumes"][0]["reason"] or ""), 30)
        assert f"refuses the CHAP account in {CHAP}" in log.read_text()
        write_secret(node, "second-long-secret")
        guest.pwrite("disk", "0", 0)

        mistakes = [lambda: node.run(["chmod", "644", CHAP]), lambda: node.run(["truncate", "-s0", CHAP]),
                    lambda: write_secret(node, "first-long-secret")]
        for number, mistake in enumerate(mistakes, 1):
            mistake()
            before = len(log.read_text())
            crash(node, server_at(node, POINT))
            said = cluster.wait_until("the successor's decision", lambda: re.search(
                "the restart waits for the LUN|cannot continue", log.read_text()[before:]), 30)
            assert said[0] != "cannot continue"
            write_secret(node, "second-long-secret")
            guest.pwrite("disk", str(number), number)
        guest.fsync("disk")
    assert node.run(["cat", f"{POINT}/disk.raw"]).stdout == "0123"
    unmount(node)
    adm(node, *format_words(cluster, lun), "--force", "--takeover")


def test_lun_check_agrees_with_format(cluster, node, proxy):
    lun = through_proxy(cluster)
    proxy(f"answer {FIRST} ops=0x91,0x35 {INVALID_OPCODE}")
    done = node.run([BIN / "csvadm", "lun", "check", lun], check=False)
    assert done.returncode == 1 and "SYNCHRONIZE CACHE" in done.stdout
    assert node.run([BIN / "csvadm", *format_words(cluster, lun)], check=False).returncode == 1
    proxy(f"clear {FIRST}")
    proxy(f"answer {FIRST} ops=0x91 {INVALID_OPCODE}")
    assert adm(node, "lun", "check", lun, "--destructive")["fit"] is True
    adm(node, *format_words(cluster, lun), "--force")
    mount(node, lun)
    node.run(["sh", "-c", 'echo text >"$0" && sync "$0"', f"{POINT}/file"])


def test_failover_gives_no_error(cluster, node, proxy):
    """The first portal is in standby at the mount. Each later event comes between a write and its fsync."""
    lun = through_proxy(cluster)
    proxy(f"answer {FIRST} but=0x12 {STANDBY}")
    adm(node, *format_words(cluster, lun))
    mount(node, lun)
    events = [
        [f"answer {SECOND} ops=0x91 count=1 status=2 sense=73030c0000000000"],  # a deferred write error
        [f"answer {SECOND} ops=0x91 count=1 status=2 sense=7206290000000000"],  # a reset
        [f"event {SECOND} code=1"],  # a logout request
        [f"clear {FIRST}", f"answer {SECOND} but=0x12 {STANDBY}"],
    ]
    with Agent(node) as guest:
        guest.open("disk", f"{POINT}/disk.raw", "O_RDWR|O_CREAT")
        for number, commands in enumerate(events):
            guest.pwrite("disk", f"record {number}", number * 4096)
            for command in commands:
                proxy(command)
            guest.fsync("disk")
    assert proxy(f"writes {FIRST}") > 0
    unmount(node)
    mount(node, lun)
    data = node.run(["cat", f"{POINT}/disk.raw"]).stdout
    assert [data[number * 4096:][:8] for number in range(len(events))] == [f"record {n}" for n in range(len(events))]


def test_one_failed_login_does_not_turn_redirected_io_off(cluster, node, proxy):
    """The mount's second login tests whether the target ends an earlier session."""
    lun = f"iscsi://127.0.0.1:{FIRST}/{cluster.instance.iqn}/2"
    adm(node, *format_words(cluster, lun))
    log = node.dir / "csvfs-array.log"
    log.unlink(missing_ok=True)
    proxy(f"hangup {FIRST} after=1")
    mount(node, lun)
    assert proxy(f"hits {FIRST}") == 1
    assert "redirected I/O is off" not in log.read_text(encoding="utf-8")


def test_keys_of_a_killed_check_can_be_removed(cluster, node, proxy):
    lun = through_proxy(cluster)
    for again in (["lun", "check", lun, "--takeover"], format_words(cluster, lun)):
        proxy(f"hold {FIRST} ops=0x8a")
        with node.popen([BIN / "csvadm", "lun", "check", lun]) as check:
            cluster.wait_until("the check's first write", lambda: proxy(f"hits {FIRST}"), 30)
            node.signal(node.named("csvadm"), signal.SIGKILL)
            check.wait()
        proxy(f"clear {FIRST}")
        refused(node, 3, "lun", "check", lun, parts=("another csvadm lun check", "--takeover"))
        assert "not tested" not in node.run([BIN / "csvadm", *again]).stderr
        assert adm(node, "lun", "check", lun)["fit"] is True


def test_target_that_only_one_host_can_use_is_refused(cluster, node, proxy):
    lun = through_proxy(cluster)
    proxy(f"profile {FIRST} name=istgt")
    done = node.run([BIN / "csvadm", "--json", "lun", "check", lun], check=False)
    said = json.loads(done.stdout)
    assert (done.returncode, said["fit"], said["second_host"], said["enforced"]) == (1, False, False, True)
    refused(node, 1, *format_words(cluster, lun), parts=("only one node could mount",))
    assert cluster.target.backing_file(2).open("rb").read(1 << 20) == bytes(1 << 20)
    adm(node, *format_words(cluster, lun), "--no-check")


# Safety rules: F8
def test_redirection_stays_off_if_the_target_keeps_old_sessions(cluster, node, proxy):
    lun = through_proxy(cluster)
    proxy(f"profile {FIRST} name=keeps-sessions")
    said = adm(node, "lun", "check", lun)
    assert (said["fit"], said["reconnect"], said["redirect"]) == (True, True, False)
    assert "redirected I/O will be off" in node.run([BIN / "csvadm", *format_words(cluster, lun)]).stderr
    mount(node, lun)
    assert "redirected I/O is off" in (node.dir / "csvfs-array.log").read_text()
    node.run(["sh", "-c", 'echo text >"$0" && sync "$0"', f"{POINT}/file"])
