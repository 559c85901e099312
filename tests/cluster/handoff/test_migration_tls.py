# SPDX-License-Identifier: GPL-2.0-or-later
"""[migration] tls: the stream is encrypted and authenticated, and a mismatch keeps the VM where it is."""
import hashlib
import hmac
import sys
from pathlib import Path

import pytest

from daemons import kill_program
from harness import csvfs
from harness.wait import wait_until
from vmcommands import INVALID, KEPT, NOBODY, VMS, create, csvadm, refused, run
from vmcommands import nodes  # noqa: F401

CONF, KEY_FILE, HOOK = "/etc/csvfs/csvfs.conf", "/etc/csvfs/tls/keys.psk", "/etc/csvfs/hooks/vm-launch"
KEY, OTHER_KEY = "5a" * 32, "a5" * 32
CLEAR, TLS = b"QEVM", b"\x16\x03"  # QEMU's magic number, and the header of a TLS handshake record
pytestmark = pytest.mark.qemu


def configure(node, tls, key=KEY):
    node.run(["sh", "-c", 'printf "[migration]\\ntls = %s\\n" "$1" >"$0"', CONF, tls])
    node.run(["sh", "-c", 'install -D -m 600 /dev/null "$0" && echo "csvfs:$1" >"$0"', KEY_FILE, key])


@pytest.fixture
def web1(nodes, tmp_path):  # noqa: F811
    """The nodes. The VM belongs to an ordinary user and was started on n1 before TLS was turned on."""
    create(nodes[0], tmp_path, "web1")
    nodes[0].run(["chown", "-R", f"{NOBODY}:{NOBODY}", f"{VMS}/web1"])
    csvadm(nodes[0], "vm", "start", "web1")
    wait_until("the guest", lambda: b"+" in (nodes[0].dir / "vm" / "web1.log").read_bytes(), 60)
    for node in nodes:
        configure(node, "yes")
    yield nodes
    for node in nodes:
        node.run(["rm", "-rf", CONF, Path(KEY_FILE).parent])


def words_for(to):
    return ["migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}"]


def runs_on(node):
    shown = csvadm(node, "vm", "show", "web1")
    return (shown["node"], shown["guest"]) == (node.name, "running")


def first_bytes_of_migration(source, to, directory):
    """Migrates, and returns the start of the first TCP payload that the destination has received."""
    result = directory / "payload"
    result.unlink(missing_ok=True)
    sniffer = to.popen([sys.executable, Path(__file__).parents[1] / "first_payload.py", "mig0", result])
    try:
        wait_until("the capture to begin", result.exists, 30)
        assert csvadm(source, *words_for(to))["outcome"] == "moved" and runs_on(to)
        assert sniffer.wait(30) == 0
    finally:
        sniffer.kill()
        sniffer.wait()
    return result.read_bytes()


def test_there_and_back_and_without_tls_again(web1, tmp_path):
    n1, n2, _ = web1
    assert first_bytes_of_migration(n1, n2, tmp_path).startswith(TLS)
    assert first_bytes_of_migration(n2, n1, tmp_path).startswith(TLS)

    pid, copy = csvadm(n1, "vm", "show", "web1")["pid"], "/run/csvfs/vm/web1.tls/qemu/keys.psk"
    own_key = hmac.new(bytes.fromhex(KEY), b"vm web1", hashlib.sha256).hexdigest()
    assert n1.run(["cat", copy]).stdout == f"csvfs:{own_key}\n"
    n1.run(["chmod", "755", "/run/csvfs/vm"])  # as libvirt's plugin creates it
    through_qemu = [f"/proc/{pid}/fd/{link.name}/keys.psk" for link in Path(f"/proc/{pid}/fd").iterdir()]
    as_the_user = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
    assert n1.run([*as_the_user, "cat", copy, KEY_FILE, *through_qemu], check=False).stdout == ""
    assert own_key in n1.run(["cat", *through_qemu], check=False).stdout

    configure(n1, "no")
    configure(n2, "no")
    assert first_bytes_of_migration(n1, n2, tmp_path).startswith(CLEAR)


def stays(source, to, status, *options):
    """The error of a migration that has begun and failed. The guest goes on, and the incoming QEMU ends."""
    done = run(source, status, *words_for(to), *options)
    assert "outcome: kept" in done.stdout and runs_on(source)
    wait_until("the incoming QEMU to end", lambda: csvadm(source, "vm", "show", "web1")["state"] == "running", 30)
    return done.stderr.splitlines()[-1]


def test_a_mismatch_keeps_the_vm(web1):
    n1, n2, _ = web1
    for here, there, key, checked, status, failed in (
            ("yes", "yes", OTHER_KEY, "different TLS keys", KEPT, "TLS handshake failed"),
            ("yes", "no", KEY, "this node requires TLS", KEPT, "this node requires TLS"),
            ("no", "yes", KEY, "n2 requires TLS", KEPT, "n2 requires TLS"),
            ("yes", "yes", "5a", "n2 cannot use its", 1, "has no line")):
        configure(n1, here)
        configure(n2, there, key)
        assert checked in refused(n1, INVALID, *words_for(n2))
        assert failed in stays(n1, n2, status, "--override", "network")
    configure(n2, "yes")
    hook = '#!/bin/sh\nCSV_CONFIG=/dev/null exec csv-vm-launch "$@"\n'  # a site's own, which knows nothing of TLS
    n2.run(["sh", "-c", 'mv "$0" "$0.good" && install -m 755 /dev/stdin "$0"', HOOK], input=hook)
    assert "did not set up TLS" in stays(n1, n2, INVALID)
    n2.run(["mv", f"{HOOK}.good", HOOK])
    assert csvadm(n1, *words_for(n2))["outcome"] == "moved" and runs_on(n2)


def test_the_destination_takes_no_clear_stream(web1):
    n1, n2, _ = web1
    csvadm(n1, "vm", "stop", "web1", "--force")
    address = f"{n2.address('mig')}:4444"
    assert f"tls:{address}" in n2.run([HOOK, f"{VMS}/web1/web1.ini", f"tcp:{address}"]).stdout
    n1.run(["bash", "-c", r'printf "QEVM\0\0\0\3" >"/dev/tcp/${0/://}"', address])
    wait_until("the handshake to fail", lambda: "TLS" in n2.run(["cat", "/run/csvfs/vm/web1.err"]).stdout, 30)


def restart_lockd(cluster, node):
    kill_program(node, "csvlockd")
    cluster.start_lockd([node])
    csvfs.wait_online(node)


def test_the_configured_address_may_be_ipv6(cluster, web1):
    n1, n2, _ = web1
    try:
        for node in (n1, n2):
            node.run(["ip", "address", "add", f"fd00:c5::{node.number}/64", "dev", "mig0", "nodad"])
        n2.run(["tee", "-a", CONF], input="address = fd00:c5::2\n")
        restart_lockd(cluster, n2)
        assert csvadm(n1, "migrate", "web1", "--to", "n2")["outcome"] == "moved" and runs_on(n2)
    finally:
        configure(n2, "yes")
        restart_lockd(cluster, n2)
        for node in (n1, n2):
            node.run(["ip", "-6", "address", "flush", "dev", "mig0", "scope", "global"])
