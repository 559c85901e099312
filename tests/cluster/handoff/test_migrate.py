# SPDX-License-Identifier: GPL-2.0-or-later
"""Live migration of a running one-sector guest by csvadm migrate: real QEMU on both nodes."""
import json
import re
import select
import signal
import subprocess
import time
from pathlib import Path

import pytest

import redirect
from commands import refused
from daemons import stop_pids
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.wait import wait_until
from metrics import Metrics
from vm import bootsector, disk, qmp
from vmcommands import create_busy, run
from vmcommands import nodes  # noqa: F401

FAILED, UNREACHABLE, KEPT = 1, 6, 10
MONITOR = Path(__file__).parents[1] / "monitor.py"
VM_LAUNCH = ROOT / "migrate" / "hook" / "vm-launch"
SLOW = 300000  # bytes a second: less than the guest changes
STEPS = ["connect_create", "memory_copy", "final_copy", "storage_handoff", "online", "cleanup_announce"]
pytestmark = pytest.mark.qemu


def run_json(node, *words, check=0):
    done = node.run(words, check=False, timeout=150)
    assert done.returncode == check, f"{words}: exit {done.returncode}: {done.stdout} {done.stderr}"
    return json.loads(done.stdout)


def csvadm(node, *words, check=0):
    return run_json(node, BIN / "csvadm", "--json", *words, check=check)


@pytest.fixture
def hooks(cluster):
    """Every node with the hook; all processes of the VM end with the test."""
    for node in cluster.nodes:
        node.run(["install", "-D", "-m", "755", VM_LAUNCH, "/etc/csvfs/hooks/vm-launch"])
    yield
    for node in cluster.nodes:
        node.run(["fuser", "-k", "-KILL", "/run/csvfs/vm/web1.lock"], check=False)
        wait_until(f"web1 to end on {node.name}", lambda: not qemus(node), 30)


@pytest.fixture
def web1(cluster, place, tmp_path, hooks):
    """A VM running on n1."""
    image, definition = tmp_path / "web1.raw", tmp_path / "web1.ini"
    disk.create_raw(image, bootsector.DISK_SIZE)
    bootsector.install(image)
    definition.write_text(bootsector.definition("web1", "web1.raw"))
    n1 = cluster.node("n1")
    for name in ("web1.raw", "web1.ini"):
        n1.run(["cp", tmp_path / name, f"{place}/{name}"])
    started = [launch(n1, f"{place}/web1.ini")]
    return place, started


def launch(node, definition):
    return run_json(node, "/etc/csvfs/hooks/vm-launch", definition)


def records(node):
    """What the guest has said on its serial line, on this node."""
    log = node.dir / "vm" / "web1.log"
    return log.read_text(errors="replace") if log.exists() else ""


def traced_ms(source, destination):
    """From the last write at the source to the first at the destination, as their csvfs have logged it."""
    def newest(node, which):
        text = (node.dir / "csvfs.log").read_text(encoding="utf-8", errors="replace")
        return int(re.findall(which + r" the handoff at (\d+) ns", text)[-1])
    return (newest(destination, "first I/O after") - newest(source, "last I/O before")) / 1e6


# Safety rules: H5
def test_migrates(cluster, web1):
    place, _ = web1
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    wait_until("the guest to write", lambda: len(records(n1)) > 100, 30)
    handles = csvadm(n1, "handle", "list", "--vm", "web1")["handles"]
    assert [h["state"] for h in handles if h["mode"] == "rw"] == ["leased"]
    earlier = Metrics(n1.run([BIN / "csvadm", "metrics"]).stdout, lint=False)
    done = csvadm(n1, "migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}")
    assert done["outcome"] == "moved"
    assert [s["name"] for s in done["steps"]] == STEPS
    later = Metrics(n1.run([BIN / "csvadm", "metrics"]).stdout)
    gained = [later(f"csvfs_migration_blackout_seconds_{x}") - earlier(f"csvfs_migration_blackout_seconds_{x}")
              for x in ("count", "sum")]
    assert gained == pytest.approx([1, done["blackout_ms"] / 1000], abs=0.001)
    assert any(size > 0 for _, size in earlier.select("csvfs_disk_io_bytes_total", vm="web1", op="write"))
    assert done["storage_step_ms"] > 0 and done["bytes"] > 0
    # Durations of two nodes added up, against wall clocks, which here are one and the same.
    traced = traced_ms(n1, n2)
    # One message's way is estimated from the way back. On a busy machine they can differ by the whole storage step.
    assert abs(done["blackout_ms"] - traced) < max(10, traced / 4, done["storage_step_ms"]), (done, traced)
    before = len(records(n2))
    wait_until("the guest to go on", lambda: len(records(n2)) > before + 100, 30)
    owner = csvadm(n2, "handle", "list", "--vm", "web1")["handles"]
    assert [h["state"] for h in owner if h["mode"] == "rw"] == ["leased"]
    wait_until("the old QEMU's files to close", lambda: not csvadm(n1, "handle", "list", "--vm", "web1")["handles"], 10)
    again = n1.run([BIN / "csvadm", "--json", "migrate", "web1", "--to", "n3", "--definition", f"{place}/web1.ini",
                    "--uri", f"tcp:{cluster.node('n3').address('mig')}", "--check"], check=False)
    assert again.returncode == 2 and "the VM runs on n2" in again.stderr, again.stderr
    assert [check["check"] for check in json.loads(again.stdout)["checks"] if check["ok"] is False] == ["disks"]
    back = csvadm(n2, "migrate", "web1", "--to", "n1", "--uri", f"tcp:{n1.address('mig')}")
    assert back["outcome"] == "moved"
    before = len(records(n1))
    wait_until("the guest to go on", lambda: len(records(n1)) > before + 100, 30)


def test_looks_before_it_begins(cluster, web1):
    """--check, a bad answer that stops the migration, one that is overridden, and the record of what was done."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    words = ["migrate", "web1", "--to", "n2", "--uri"]
    before = csvadm(n1, "handoff", "status")["handoffs"]
    good = csvadm(n1, *words, f"tcp:{n2.address('mig')}", "--check")
    assert good["ready"] and [c for c in good["checks"] if c["ok"] is not True] == []
    bad = csvadm(n1, *words, "tcp:10.99.0.1", "--check", check=2)
    assert not bad["ready"] and [c["check"] for c in bad["checks"] if c["ok"] is False] == ["network"]
    done = n1.run([BIN / "csvadm", *words, "tcp:10.99.0.1"], check=False)
    assert done.returncode == 2 and "network: n2 has no active interface with the address 10.99.0.1" in done.stderr
    assert csvadm(n1, "handoff", "status")["handoffs"] == before
    # Nothing can listen there: it gets as far as the destination, and no further.
    tried = n1.run([BIN / "csvadm", *words, "tcp:10.99.0.1", "--override", "network"], check=False, timeout=150)
    assert tried.returncode not in (0, 2) and "warning: network" in tried.stderr
    csvadm(n1, *words, f"tcp:{n2.address('mig')}")
    last = csvadm(n1, "migrate", "history", "--vm", "web1")["migrations"][-1]
    assert (last["from"], last["to"], last["outcome"], last["error"]) == ("n1", "n2", "moved", None)
    assert last["since"] and last["bytes"] > 0
    assert {m["from"] for m in csvadm(n2, "migrate", "history")["migrations"]} <= {"n2"}


def objections(source, to, uri, check):
    """What --check has against a migration."""
    told = csvadm(source, "migrate", "web1", "--to", to.name, "--uri", uri, "--check", check=check)
    return {c["check"]: c["text"] for c in told["checks"] if c["ok"] is not True}


def test_destination_is_not_reached(cluster, web1):
    """Both have their addresses, and nothing gets through."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    route = ["blackhole", n1.address("mig")]
    n2.run(["ip", "route", "add", *route])
    try:
        assert "does not answer a ping" in objections(n1, n2, f"tcp:{n2.address('mig')}", check=2)["network"]
    finally:
        n2.run(["ip", "route", "del", *route])


def test_backup_is_in_the_way(cluster, web1):
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    with qmp.Client(n1.path("/run/csvfs/vm/web1.qmp")) as monitor:
        monitor.execute("blockdev-add", driver="null-co", node_name="tape", size=bootsector.DISK_SIZE)
        monitor.execute("blockdev-backup", job_id="nightly", device="disk0", target="tape", sync="none")
    assert "backup job nightly is running" in objections(n1, n2, f"tcp:{n2.address('mig')}", check=2)["backup"]
    with qmp.Client(n1.path("/run/csvfs/vm/web1.qmp")) as monitor:
        monitor.execute("job-cancel", id="nightly")
        wait_until("the job to end", lambda: not monitor.execute("query-jobs"), 10)
    assert objections(n1, n2, f"tcp:{n2.address('mig')}", check=0) == {}


def test_dry_run(cluster, web1):
    """The destination has really tried, nothing has moved or stays behind, and a migration can follow at once."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    words = ["migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}"]
    history = csvadm(n1, "migrate", "history")
    tried = csvadm(n1, *words, "--dry-run")
    assert tried["ready"] and [s["step"] for s in tried["steps"]] == STEPS
    assert "vol1:" in tried["steps"][3]["text"] and "web1.raw" in tried["steps"][3]["text"]
    last = last_handoff(n1)
    assert (last["state"], last["outcome"], last["owner"]) == ("done", "kept", "n1")
    assert csvadm(n1, "migrate", "history") == history
    goes_on(n1)
    assert csvadm(n1, *words)["outcome"] == "moved"
    goes_on(n2)


def test_dry_run_finds_what_is_wrong(cluster, web1):
    """What only the destination can know: its hook refuses the definition."""
    place, _ = web1
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    n1.run(["sh", "-c", 'echo "color = blue" >>"$0"', f"{place}/web1.ini"])
    words = ["migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}", "--dry-run"]
    done = n1.run([BIN / "csvadm", *words], check=False, timeout=150)
    assert done.returncode == FAILED and "unknown key" in done.stderr, done.stderr
    assert last_handoff(n1)["outcome"] == "kept"
    goes_on(n1)


@pytest.fixture
def addressed(cluster):
    """Every node knows where incoming VMs are to listen."""
    with redirect.addresses(cluster):
        yield
    for node in cluster.nodes:
        node.run([BIN / "csvadm", "node", "undrain"])


def volumes_check(node, to):
    checks = csvadm(node, "migrate", "web1", "--to", to, "--check")["checks"]
    return next(check["text"] for check in checks if check["check"] == "volumes")


def test_redirected_node_is_drained(cluster, web1, addressed):
    """The guest keeps writing when its node's storage cable is pulled. It can migrate from and to that node."""
    n1 = cluster.node("n1")
    goes_on(n1)
    cluster.lun_cut("n1")
    redirect.wait_redirected(cluster, n1)
    goes_on(n1)
    assert [vm["name"] for vm in csvadm(n1, "vm", "list")["vms"] if vm["state"] == "running"] == ["web1"]
    assert "is redirected here" in volumes_check(n1, "n2")
    moved, = csvadm(n1, "node", "drain")["migrations"]
    destination = cluster.node(moved["to"])
    goes_on(destination)
    csvadm(n1, "node", "undrain")
    assert "is redirected on n1" in volumes_check(destination, "n1")
    assert csvadm(destination, "migrate", "web1", "--to", "n1")["outcome"] == "moved"
    goes_on(n1)
    assert csvfs.volume_state(n1) == "redirected"


def test_drain_prefers_a_node_with_its_own_path(cluster, web1, addressed):
    """The nodes share their memory, so chance could pick the right one once, but hardly each time."""
    cluster.lun_cut("n2")
    redirect.wait_redirected(cluster, cluster.node("n2"))
    for source, destination in [("n1", "n3"), ("n3", "n1")] * 2:
        moved, = csvadm(cluster.node(source), "node", "drain")["migrations"]
        csvadm(cluster.node(source), "node", "undrain")
        assert moved["to"] == destination
    goes_on(cluster.node("n1"))


def test_destination_without_a_path_is_refused(cluster, web1, tmp_path):
    """Without migration addresses, n2 is not redirected. A migration that sees the pause end goes on."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    words = ["migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}"]
    cluster.lun_cut("n2")
    wait_until("n1 to know of the lost path", lambda: csvadm(n1, "status")["waiting_for"], redirect.WAIT_S)
    done = n1.run([BIN / "csvadm", *words, "--check"], check=False)
    assert done.returncode == 2 and "vol1 is paused on n2, which has lost its path" in done.stderr, done.stderr
    assert "vol1 is paused on n2" in n1.run([BIN / "csvadm", *words], check=False).stderr
    # The command stops in its first sleep, so the pause is short to it on any machine.
    trace = tmp_path / "trace"
    trace.touch()
    with n1.popen(["strace", "-o", trace, "-e", "trace=clock_nanosleep,socket", "-e",
                   "inject=clock_nanosleep:signal=STOP:when=1", "sh", "-c", 'echo $$; exec "$@"', "sh", BIN / "csvadm",
                   "--json", *words], stdout=subprocess.PIPE, text=True) as migrate:
        pid = migrate.stdout.readline().strip()
        try:
            wait_until("the command to wait", lambda: "stopped by SIGSTOP" in trace.read_text())
            cluster.lun_heal("n2")
            wait_until("the path", lambda: not n1.run([BIN / "csvadm", *words, "--check"], check=False).returncode)
        finally:
            n1.run(["kill", "-CONT", pid])
        assert json.load(migrate.stdout)["outcome"] == "moved"
    assert trace.read_text().count("IPPROTO_ICMP") == 1  # The other checks run once.
    goes_on(n2)


def test_drain(cluster, web1, addressed):
    """The VM leaves for a node that is not drained, and none can be started until undrain."""
    place, _ = web1
    n1, n2, n3 = cluster.nodes
    assert csvadm(n2, "node", "drain")["drained"]
    refused = n1.run([BIN / "csvadm", "migrate", "web1", "--to", "n2"], check=False)
    assert refused.returncode == 2 and "n2 is drained" in refused.stderr
    done = csvadm(n1, "node", "drain", "n1")
    assert done["drained"] and [(m["vm"], m["to"]) for m in done["migrations"]] == [("web1", "n3")]
    goes_on(n3)
    tried = n1.run(["/usr/bin/python3", VM_LAUNCH, f"{place}/web1.ini"], check=False)
    assert tried.returncode == 3 and "drained" in tried.stderr
    assert "run the command on that node" in n3.run([BIN / "csvadm", "node", "undrain", "n1"], check=False).stderr
    csvadm(n1, "node", "undrain", "n1")
    assert csvadm(n3, "migrate", "web1", "--to", "n1")["outcome"] == "moved"


def on_terminal(node, *words):
    """What csvadm shows on a pseudo-terminal."""
    spawn = "import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)"
    return node.run(["/usr/bin/python3", "-c", spawn, BIN / "csvadm", *words], input="", timeout=120).stdout


def test_the_command_line_on_a_cluster(cluster, web1, addressed):
    """Typos get suggestions, a path names its volume, tables fit, and a drain shows its progress."""
    place, _ = web1
    n1 = cluster.node("n1")
    for code, meant, words in [(4, "web1", "migrate wbe1 --to n2"), (2, "n2", "migrate web1 --to N2"),
                               (2, "memory", "migrate web1 --to n2 --override subnet --override memroy"),
                               (4, "web1", "handoff prepare --vm wbe1 --to n2"), (4, "n3", "node fence N3 --yes"),
                               (4, "vol1", "volume info vl1"), (4, "vol1", "lock list vl1"), (4, "vol1", "umount vl1")]:
        assert csvadm(n1, *words.split(), check=code)["error"]["hint"] == f"did you mean {meant}?", words
    assert csvadm(n1, "lock", "list", f"{place}/web1.raw")["locks"]
    assert csvadm(n1, "volume", "info", f"{place}/web1.raw")["state"] == "online"
    for words, offered in [("migrate w", "web1"), ("migrate web1 --to n3", "n3"), ("volume grow v", "vol1")]:
        assert n1.run([BIN / "csvadm", "__complete", *words.split()]).stdout.split() == [offered]
    for words in ("status", "node list", "handle list", "lock list vol1", "migrate web1 --to n2 --check"):
        shown = on_terminal(n1, *words.split()).rpartition("\x1b[K")[2]
        assert max(map(len, shown.splitlines())) <= 100 and not re.search(r'[{"]', shown), shown
    assert re.search(r"^vol1 +online .*/csv/vol1 .* GiB", on_terminal(n1, "status"), re.M)
    shown = on_terminal(n1, "node", "drain")
    to = re.search(r"\[1/1\] web1: moved to (n[23])", shown)[1]
    assert f"web1: starting the incoming VM on {to}" in shown
    goes_on(cluster.node(to))


def test_drain_knows_a_vm_by_its_monitor(cluster, web1, addressed):
    """As `csvadm migrate` does: a site's own vm-launch need not have the lock file of ours."""
    n1, lock = cluster.node("n1"), "/run/csvfs/vm/web1.lock"
    n1.run(["mv", lock, f"{lock}.away"])
    try:
        migration, = csvadm(n1, "node", "drain")["migrations"]
    finally:
        n1.run(["mv", f"{lock}.away", lock])
    goes_on(cluster.node(migration["to"]))


def test_backing_files(cluster, place, tmp_path, hooks):
    """A qcow2 disk on two backing files: what the guest has written is in the upper one, and the base is as it was."""
    n1, n2, n3 = cluster.nodes
    base = tmp_path / "base.raw"
    disk.create_raw(base, bootsector.DISK_SIZE)
    bootsector.install(base)
    n1.run(["cp", base, f"{place}/base.raw"])
    for name, below, kind in (("middle", "base.raw", "raw"), ("web1", "middle.qcow2", "qcow2")):
        n1.run(["qemu-img", "create", "-q", "-f", "qcow2", "-b", below, "-F", kind, f"{place}/{name}.qcow2"])
    n1.run(["sh", "-c", 'cat >"$0"', f"{place}/web1.ini"],
           input=bootsector.definition("web1", "web1.qcow2", image_format="qcow2"))
    logged = [len(records(node)) for node in (n1, n2)]  # by the guests of other tests
    launch(n1, f"{place}/web1.ini")
    goes_on(n1)
    for source, to in ((n1, n2), (n2, n1)):
        done = csvadm(source, "migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}")
        assert done["outcome"] == "moved" and [f["path"].rpartition("/")[2] for f in done["handoff"]["files"]] == ["web1.qcow2"]
        goes_on(to)
        writer = n3.run(["qemu-io", "-f", "raw", "-c", "write 0 512", f"{place}/base.raw"], check=False)
        assert "Device or resource busy" in writer.stderr  # H2: csvfs itself refuses the open
    with qmp.Client(n1.path("/run/csvfs/vm/web1.qmp")) as monitor:
        monitor.execute("quit")  # what the guest does not flush is QEMU's to write, as on any qcow2 disk
    wait_until("QEMU to be gone", lambda: not qemus(n1), 10)
    said = records(n1)[logged[0]:] + records(n2)[logged[1]:]
    numbers = [int(number) for number in re.findall(r"^R (\d+) 0$", said, re.M)]
    assert numbers
    assert "\nE " not in said
    n3.run(["qemu-img", "convert", "-f", "qcow2", "-O", "raw", f"{place}/web1.qcow2", tmp_path / "after.raw"])
    assert bootsector.lost(tmp_path / "after.raw", numbers) == []
    n3.run(["cmp", base, f"{place}/base.raw"])


def downtime_limit(node):
    """QEMU's own, in ms."""
    with qmp.Client(node.path("/run/csvfs/vm/web1.qmp")) as monitor:
        return monitor.execute("query-migrate-parameters")["downtime-limit"]


def test_guest_would_stand_still_for_too_long(cluster, web1):
    """--max-blackout: the time is over before the disks could move, so they stay; with more of it they move."""
    n1 = cluster.node("n1")
    before = downtime_limit(n1)
    with Held(cluster, *["query-migrate"] * 200, first="query-migrate", options=["--max-blackout", "60"]) as held:
        over = False
        while not over:
            time.sleep(0.08)  # of a guest that stands still, if this is the last question before the commit
            held.go_on()
            over = held.over()
        code, done, err = held.result()
    assert (code, done["outcome"]) == (KEPT, "kept"), (code, done, err)
    assert "the guest paused for" in err and "the limit is 60 ms" in err
    n1.run(["mv", "/run/csvfs/vm/web1.qmp.real", "/run/csvfs/vm/web1.qmp"])  # its monitor's place, which Held had taken
    goes_on(n1)
    assert downtime_limit(n1) == before
    n2 = cluster.node("n2")
    done = csvadm(n1, "migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}", "--max-blackout", "25000")
    assert done["outcome"] == "moved"
    refused = n2.run([BIN / "csvadm", "migrate", "web1", "--to", "n1", "--max-blackout", "0"], check=False)
    assert refused.returncode == 2


def test_never_converges(cluster, web1):
    """--max-blackout with a guest that changes its memory faster than it is sent: that ends, and the guest has not noticed."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    before = downtime_limit(n1)
    with qmp.Client(n1.path("/run/csvfs/vm/web1.qmp")) as monitor:
        monitor.execute("migrate-set-parameters", max_bandwidth=SLOW, cpu_throttle_initial=1, max_cpu_throttle=1)
    done = n1.run([BIN / "csvadm", "--json", "migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}",
                   "--max-blackout", "10"], check=False, timeout=150)
    assert done.returncode == KEPT and json.loads(done.stdout)["outcome"] == "kept", done.stdout + done.stderr
    assert "changes its memory too fast" in done.stderr and "the limit is 10 ms" in done.stderr
    goes_on(n1)
    assert downtime_limit(n1) == before
    assert (last_handoff(n1)["outcome"], last_handoff(n1)["owner"]) == ("kept", "n1")
    wait_until("the incoming VM to be ended", lambda: not qemus(n2), 30)


def test_busy_guest(cluster, nodes, tmp_path):  # noqa: F811
    """The guest changes 48 MiB again and again, which is too much for QEMU's default of 128 MiB/s."""
    n1, n2 = nodes[:2]
    create_busy(n1, tmp_path, "web1", 48)
    csvadm(n1, "vm", "start", "web1")
    wait_until("the guest's first pass", lambda: "+" in records(n1), 60)
    words = ["migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}"]
    assert "at least 1M" in run(n1, 2, *words, "--bandwidth", "100").stderr
    assert csvadm(n1, *words)["outcome"] == "moved"


# ---- deaths around the switch-over -------------------------------------------------------------

class Held:
    """A migration from n1 to n2 that waits before QMP commands: at first before migrate-continue, the guest paused."""

    def __init__(self, cluster, *more, first="migrate-continue", options=()):
        self.n1, self.n2 = cluster.node("n1"), cluster.node("n2")
        self.proxy = self.n1.popen(["/usr/bin/python3", MONITOR, "/run/csvfs/vm/web1.qmp", first,
                                    *more],
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.proxy.stdout.readline() == "ready\n"
        self.migrate = self.n1.popen([BIN / "csvadm", "--json", "migrate", "web1", "--to", "n2", "--uri",
                                      f"tcp:{self.n2.address('mig')}", *options],
                                     stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.wait()
        assert last_handoff(self.n1)["outcome"] is None  # QEMU has not inactivated its images yet

    def wait(self):
        """Until it is held."""
        wait_until("the command", lambda: select.select([self.proxy.stdout], [], [], 0)[0], 60,
                   dead=lambda: self.migrate.poll() is not None and self.migrate.stderr.read())
        assert self.proxy.stdout.readline() == "held\n"

    def go_on(self, word="go"):
        """Until it is held again."""
        self.proxy.stdin.write(word + "\n")
        self.proxy.stdin.flush()

    def over(self):
        """True when it has ended, False when it is held again."""
        wait_until("the next command, or the end",
                   lambda: self.migrate.poll() is not None or select.select([self.proxy.stdout], [], [], 0)[0], 60)
        return not select.select([self.proxy.stdout], [], [], 0)[0] or self.proxy.stdout.readline() != "held\n"

    def end(self, word="go"):
        """Lets it go on to its end: its exit code, what it printed as JSON, its error line."""
        self.go_on(word)
        return self.result()

    def result(self):
        """The same when nothing is held any more."""
        out, err = self.migrate.communicate(timeout=90)
        return self.migrate.returncode, json.loads(out), err

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for child in (self.migrate, self.proxy):
            child.kill()
            child.wait()
        for pipe in (self.proxy.stdin, self.proxy.stdout, self.migrate.stdout, self.migrate.stderr):
            pipe.close()


def last_handoff(node):
    return csvadm(node, "handoff", "status")["handoffs"][-1]


def qemus(node):
    """Processes that are web1 on this node: they have inherited its lock."""
    return node.run(["fuser", "/run/csvfs/vm/web1.lock"], check=False).stdout.split()


def last_words(node):
    """What web1's QEMU has said on its standard error."""
    return node.run(["tail", "-c", "2000", "/run/csvfs/vm/web1.err"], check=False).stdout


def kill_qemu(node):
    pids = qemus(node)
    assert pids
    node.run(["kill", "-KILL", *pids])
    wait_until("QEMU to be gone", lambda: not qemus(node), 10)


def goes_on(node):
    before = len(records(node))
    wait_until("the guest to go on", lambda: len(records(node)) > before + 100, 30)


def test_interrupted(cluster, web1):
    """Ctrl-C before the commit: the guest goes on here, and is not left paused for somebody who has gone."""
    with Held(cluster, first="migrate") as held:
        held.migrate.send_signal(signal.SIGINT)
        code, done, err = held.end()
    assert (code, done["outcome"]) == (KEPT, "kept"), (code, done, err)
    assert "interrupted" in err
    goes_on(held.n1)


def test_source_vm_dies_before_commit(cluster, web1):
    """The disks stay, and it is not said that the guest runs on."""
    with Held(cluster, first="migrate") as held:
        kill_qemu(held.n1)
        code, done, err = held.end()
    assert (code, done["outcome"]) == (FAILED, "kept"), (code, done, err)
    assert "the guest does not run" in err and "start it on this node" in err
    assert last_handoff(held.n1)["owner"] == "n1"
    wait_until("the incoming VM to be ended", lambda: not qemus(held.n2), 30)


def test_destination_loses_power_during_the_copy(cluster, web1):
    """QEMU notices nothing, because its connection only falls silent."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    with qmp.Client(n1.path("/run/csvfs/vm/web1.qmp")) as monitor:
        monitor.execute("migrate-set-parameters", max_bandwidth=SLOW)
    words = [BIN / "csvadm", "migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}"]
    with n1.popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as migrate:
        try:
            wait_until("the copy to begin", lambda: n1.run(["ss", "-Htn", "dst", n2.address("mig")]).stdout, 30)
            cluster.poweroff("n2")
            _, err = migrate.communicate(timeout=60)
        finally:
            migrate.kill()
            cluster.start("n2")
            redirect.forget_neighbours(cluster)
    assert migrate.returncode == KEPT and "the destination failed before the commit" in err, err
    goes_on(n1)


def test_destination_loses_power_during_the_final_copy(cluster, web1):
    """What remains does not fit the socket's buffer, so QEMU blocks with its guest stopped and its global lock held."""
    n1, buffers = cluster.node("n1"), "/proc/sys/net/ipv4/tcp_wmem"
    usual = n1.run(["cat", buffers]).stdout
    n1.run(["tee", buffers], input="4096 4096 4096")
    with Held(cluster) as held:
        n1.run(["tee", buffers], input=usual)
        try:
            n1.run(["ip", "route", "add", "blackhole", held.n2.address("mig")])
            held.go_on()
            wait_until("QEMU to block", lambda: n1.run(["ss", "-Htn", "dst", held.n2.address("mig")]).stdout.split()[2]
                       != "0", 30)
            cluster.poweroff("n2")
            code, done, err = held.result()
        finally:
            n1.run(["ip", "route", "del", "blackhole", held.n2.address("mig")])
            cluster.start("n2")
            redirect.forget_neighbours(cluster)
    assert (code, done["outcome"]) == (KEPT, "kept") and "the destination failed before the commit" in err, err
    goes_on(n1)


def test_source_vm_dies_at_the_switch_over(cluster, web1):
    """The guest has not left: the disks stay, and the VM can be started where they are."""
    place, _ = web1
    with Held(cluster) as held:
        kill_qemu(held.n1)
        code, done, err = held.end()
    assert (code, done["outcome"]) == (FAILED, "kept"), (code, done, err)
    assert "start it on this node" in err
    status = last_handoff(held.n1)
    assert (status["outcome"], status["owner"], status["state"]) == ("kept", "n1", "done")
    wait_until("the incoming VM to give up", lambda: not qemus(held.n2), 30)
    launch(held.n1, f"{place}/web1.ini")
    goes_on(held.n1)


def test_source_vm_dies_after_commit(cluster, web1):
    """The guest has arrived before its disks move, so it goes on there."""
    with Held(cluster, "query-migrate") as held:
        held.go_on()
        held.wait()
        assert last_handoff(held.n1)["outcome"] == "moved"
        kill_qemu(held.n1)
        code, done, err = held.end()
    assert (code, done["outcome"]) == (0, "moved"), (code, done, err)
    status = last_handoff(held.n1)
    assert (status["outcome"], status["owner"], status["state"]) == ("moved", "n2", "done")
    goes_on(held.n2)


def test_destination_vm_dies_at_the_switch_over(cluster, web1):
    """The disks stay, and kept is said of a guest that runs."""
    with Held(cluster) as held:
        kill_qemu(held.n2)
        code, done, err = held.end()
    assert (code, done["outcome"]) == (KEPT, "kept"), (code, done, err)
    status = last_handoff(held.n1)
    assert (status["outcome"], status["owner"]) == ("kept", "n1")
    goes_on(held.n1)


def test_abort_is_not_answered(cluster, web1):
    """The destination's VM is dead, and csvlockd here with it: what became of the disks is not known.

    QEMU may report `completed` although its peer is dead, and csvadm then asks csvlockd at once. Without the answer to
    migrate-continue, it always asks QEMU first.
    """
    with Held(cluster, "query-migrate") as held:
        kill_qemu(held.n2)
        held.go_on("drop")
        held.wait()
        held.n1.run(["kill", "-KILL", str(held.n1.pid_of("csvlockd"))])
        code, done, err = held.end()
    assert (code, done["outcome"]) == (UNREACHABLE, None), (code, done, err)
    assert "handoff status" in err


@pytest.mark.parametrize("command, reaches", [("migrate", True), ("migrate-continue", True), ("migrate-continue", False)])
def test_drain_is_killed(cluster, web1, addressed, command, reaches):
    """SIGKILL while QEMU gets a command. It goes on alone, or waits for ever: the next drain takes the VM up where it is."""
    with Held(cluster, first=command) as held:
        held.migrate.kill()
        held.migrate.wait()
        if reaches:
            held.go_on()
        else:
            held.proxy.kill()
            held.proxy.wait()
            held.n1.run(["mv", "/run/csvfs/vm/web1.qmp.real", "/run/csvfs/vm/web1.qmp"])
        done = csvadm(held.n1, "node", "drain")
    assert done["drained"] and [(m["vm"], m["to"]) for m in done["migrations"]] == [("web1", "n2")]
    goes_on(held.n2)
    wait_until("QEMU of n1 to be gone", lambda: not qemus(held.n1), 10)
    assert (last_handoff(held.n1)["outcome"], last_handoff(held.n1)["state"]) == ("moved", "done")


def test_source_vm_dies_before_it_reports_the_end(cluster, web1):
    """The guest has arrived, and csvadm has no monitor left."""
    with Held(cluster, "qmp_capabilities") as held:
        held.go_on("drop")
        held.wait()
        goes_on(held.n2)
        kill_qemu(held.n1)
        code, done, err = held.end()
    assert (code, done["outcome"]) == (0, "moved"), (code, done, err)
    assert last_handoff(held.n1)["state"] == "done"


def test_command_waits_for_the_old_qemu(cluster, web1):
    """Until that has exited, the VM cannot come back. Here it cannot close its disk for a second."""
    with Held(cluster, "quit") as held:
        held.go_on()
        held.wait()
        goes_on(held.n2)
        server = held.n1.named("csvfs")
        stop_pids(held.n1, server)
        try:
            held.go_on()
            with pytest.raises(subprocess.TimeoutExpired):
                held.migrate.wait(1)
        finally:
            held.n1.signal(server, signal.SIGCONT)
        assert held.result()[0] == 0 and not qemus(held.n1)


def test_monitor_is_lost_at_the_switch_over(cluster, web1):
    """The connection to QEMU breaks, QEMU lives: it is asked again how the migration went."""
    with Held(cluster) as held:
        code, done, err = held.end("drop")
    assert (code, done["outcome"]) == (0, "moved"), (err, done, last_words(held.n1), last_words(held.n2))
    goes_on(held.n2)
    assert not qemus(held.n1)


def test_migration_and_reload_exclude_each_other(cluster, web1):
    """Also before there is a handoff: a reload is refused, and a migration waits for a reload that has begun."""
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    qemu, locks = web1[1][0]["pid"], "/run/csvfs/reload"

    def migrate_to(node):
        return [BIN / "csvadm", "migrate", "web1", "--to", node.name, "--uri", f"tcp:{node.address('mig')}"]

    def wait_opened(node, name):
        wait_until(f"{name} to be open", lambda: node.run(["fuser", f"{locks}/{name}"], check=False).stdout, 10)

    stop_pids(n1, [qemu])  # the checks wait for its monitor
    with n1.popen(migrate_to(n2)) as migration:
        try:
            wait_opened(n1, "node.lock")
            refused(n1, 3, "node", "reload", parts=["a VM is being migrated"])
        finally:
            n1.signal([qemu], signal.SIGCONT)
        assert migration.wait(150) == 0
    wait_until("n2 to forget the handoff",
               lambda: n2.run([BIN / "csvadm", "node", "reload", MOUNT_POINT], check=False).returncode == 0, 20)
    with n2.popen(["flock", f"{locks}/csvlockd.lock", "sh", "-c", "echo; cat"], stdin=subprocess.PIPE,
                  stdout=subprocess.PIPE) as turn:
        turn.stdout.readline()
        reload = n2.popen([BIN / "csvadm", "node", "reload"])
        wait_opened(n2, "node.lock")
        refused(n2, 3, "--timeout", "1", *migrate_to(n1)[1:], parts=["this node is being reloaded"])
        migration = n2.popen(migrate_to(n1))
    assert (reload.wait(60), migration.wait(150)) == (0, 0)
