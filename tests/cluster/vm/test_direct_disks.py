# SPDX-License-Identifier: GPL-2.0-or-later
"""VMs of vm-launch with io = direct: they migrate, survive faults, and have checkpoints, backups and growth."""
import concurrent.futures
import os
import re
import signal
import socket
import subprocess

import pytest

import redirect
from agents import Agent
from commands import adm
from containers import container, make_disk
from daemons import kill_program
from harness import csvfs
from harness.instance import BIN, ROOT
from harness.wait import wait_until
from plainvm import lost_records
from test_handoff_volumes import disks  # noqa: F401
from test_keeper import restart
from test_migrate import Held, goes_on, hooks, last_handoff, last_words, launch, qemus, records  # noqa: F401
from test_same_disks import Web1
from test_vm_copies import numbers, same
from vm import bootsector, linux, paths, qmp
from vmcommands import BUSY, FENCED, INVALID, KEPT, TIMED_OUT, assemble, csvadm, health, refused, run
from vmcommands import nodes  # noqa: F401

pytestmark = pytest.mark.qemu
DIRECT = "\nio = direct"
# A guest that runs before the commit. The answer to its third request shows that csvfs has taken the first two.
EARLY_GUEST = f"""import sys
sys.path.insert(0, "{ROOT}/tests/cluster")
from frontend import *
with Frontend(sys.argv[1]) as guest:
    guest.offer(1, READ, 0, [(DATA, SECTOR)])
    guest.offer(2, FLUSH)
    guest.offer(3, GET_ID, 0, [(DATA + PAGE, 20)])
    print(guest.answer(), flush=True)
    print(sorted([guest.answer(), guest.answer()]), guest.memory[DATA:DATA + 4])"""


@pytest.fixture
def web1(cluster, nodes, place, tmp_path, hooks):  # noqa: F811
    return Web1(cluster, place, tmp_path)


def helpers(node):
    return node.run(["pgrep", "--ns", node.pid_of("csvlockd"), "--nslist", "mnt", "-x", "csv-vm-direct"],
                    check=False).stdout.split()


def test_a_migration_is_interrupted_while_qemu_waits_for_the_lun(cluster, web1):
    """QEMU is stopping the guest for the switch-over. If csvadm gave up, nothing would let the guest run again.

    This test comes before the nodes get migration addresses, so n1 is not redirected.
    """
    def has_unread_message():
        return re.search(r'^u_str +ESTAB +[1-9].*"csv-vm-direct"', n1.run(["ss", "-Hxp"]).stdout, re.M)

    n1, n2 = web1.nodes
    web1.start("disk0.raw" + DIRECT)
    web1.execute("migrate-set-parameters", max_bandwidth=100 << 10)
    with n1.popen([BIN / "csvadm", "migrate", "web1", "--to", "n2", "--uri", f"tcp:{n2.address('mig')}"],
                  stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as migrate:
        try:
            wait_until("the copy", lambda: re.search(r"bytes_sent:\d{5}",
                                                     n1.run(["ss", "-Htni", "dst", n2.address("mig")]).stdout))
            cluster.lun_cut("n1")
            wait_until("QEMU to wait", has_unread_message)
            migrate.send_signal(signal.SIGINT)
            assert "waiting to cancel the migration" in migrate.stderr.readline()
        finally:
            cluster.lun_heal("n1")
        assert "interrupted" in migrate.stderr.read() and migrate.wait() == KEPT
    goes_on(n1)
    assert "\nE" not in records(n1)[web1.logged[0]:]


def test_a_guest_migrates_and_survives_faults(cluster, web1, place, tmp_path):
    n1, n2 = web1.nodes
    begins = list(web1.logged)
    redirect.give_addresses(cluster)
    web1.shell(f"{BIN}/csvadm vhd convert disk0.raw os.vhdx --type dynamic")
    web1.start("os.vhdx" + DIRECT, "a.raw", "b.raw" + DIRECT)
    assert [disk["io"] for disk in csvadm(n1, "vm", "show", "web1")["disks"]] == ["direct", "fuse", "direct"]
    assert "busy" in n2.run(["truncate", "-s", "0", f"{place}/b.raw"], check=False).stderr
    restart(n1)
    goes_on(n1)
    web1.moves()
    assert last_handoff(n2)["outcome"] == "moved" and len(helpers(n2)) == 2
    wait_until("the source's processes to end", lambda: not helpers(n1))
    left = len(records(n1))
    adm(n2, "node", "reload")
    goes_on(n2)
    cluster.lun_cut(n2.name)
    web1.execute("stop")  # It waits for the guest's request.
    web1.execute("cont")
    redirect.wait_redirected(cluster, n2)
    goes_on(n2)
    cluster.lun_heal(n2.name)
    csvfs.wait_online(n2)
    assert not run(n2, 0, "vm", "show", "web1").stderr
    # A migration also gives a disk whose process was killed a new one.
    n2.run(["sh", "-c", f"kill -KILL {' '.join(helpers(n2))}"])
    wait_until("the processes to end", lambda: not helpers(n2))
    wait_until("the report", lambda: "[disk 2] has lost its process" in run(n2, 0, "vm", "show", "web1").stderr)
    assert "has lost its process" in run(n2, BUSY, "vm", "resume", "web1").stderr
    assert health(n2) == ("running", "stopped", {"direct-disk": "error"})
    web1.moves()
    assert not run(n1, 0, "vm", "show", "web1").stderr
    web1.execute("stop")
    csvadm(n1, "vm", "stop", "web1", "--force")
    log = records(n1)[begins[0]:left] + records(n2)[begins[1]:] + records(n1)[left:]
    assert "\nE" not in log and numbers(log) == list(range(len(numbers(log))))
    n2.run(["cp", f"{place}/os.vhdx@raw", f"{place}/last.raw"])
    assert lost_records(n2, [(f"{place}/last.raw", "raw")], numbers(log), tmp_path) == []


# Safety rules: D5
@pytest.mark.parametrize("kind", ["raw", "vhdx"])
def test_reads_and_flushes_wait_for_the_commit(cluster, place, kind):
    n1, n2 = cluster.nodes[:2]
    path = make_disk(n1, f"{place}/disk", kind, 8 << 20)
    with Agent(n1) as source:
        source.open("disk", path, "O_RDWR")
        handoff = adm(n1, "handoff", "prepare", container(path), "--to", "n2")["id"]
        with n2.popen(["/usr/bin/python3", "-Bc", EARLY_GUEST, path], stdout=subprocess.PIPE, text=True) as guest:
            first = guest.stdout.readline()
            source.pwrite("disk", "last", 0)
            adm(n1, "handoff", "commit", handoff)
            rest = guest.stdout.read()
        adm(n2, "handoff", "finish", handoff)
    assert (first + rest).strip().splitlines() == ["(3, 0)", "[(1, 0), (2, 0)] b'last'"]


# Safety rules: D4
def test_checkpoints_backups_and_refusals(web1, place, tmp_path, disks):  # noqa: F811
    n1, vm = web1.node, f"{place}/web1.ini"
    for disk, text in (("os.qcow2" + DIRECT + "\nformat = qcow2", "qcow2 image cannot"),
                       ("a.raw\nbus = sata" + DIRECT, "SATA disk cannot"), ("a.raw\nio = fast", "fuse or direct")):
        web1.define(disk)
        assert text in refused(n1, INVALID, "vm", "start", vm)
    web1.start("disk0.raw" + DIRECT, "a.raw" + DIRECT)
    for kind in ("full", "incremental"):
        done = csvadm(n1, "vm", "backup", vm, tmp_path / "backup")
        assert done["disks"][0]["kind"] == kind and done["disks"][0]["read_bytes"]
        same(n1, f"{place}/disk0.{done['checkpoint']}.raw", done["disks"][0]["file"])
        goes_on(n1)
    assert "direct disk" in refused(n1, BUSY, "vm", "move", "web1", "--volume", "vol2")
    web1.define("disk0.raw" + DIRECT, "a.raw")
    web1.is_refused("io has changed from direct to fuse", override=False)
    web1.define("a.raw" + DIRECT, "disk0.raw" + DIRECT)
    web1.is_refused("disk 0 uses .*disk0.raw")
    goes_on(n1)
    # A clone shares the disk's blocks, so each write needs new space.
    web1.define("disk0.raw" + DIRECT, "a.raw" + DIRECT)
    web1.execute("stop")
    csvadm(n1, "vm", "checkpoint", "create", vm, "full")
    try:
        web1.shell("for size in 1G 64M 4M 256K 4K; do"
                   " while fallocate -o $(stat -c %s filler || echo 0) -l $size filler; do :; done; done")
        web1.execute("cont")
        for _ in range(2):
            wait_until("the pause", lambda: csvadm(n1, "vm", "show", "web1")["guest"] == "io-error")
            said = run(n1, 0, "vm", "show", "web1").stderr
            assert re.search(r"waits, because the volume of .*disk0.raw' is full", said) and "a.raw" not in said
            assert health(n1) == ("io-error", "waiting", {"guest": "error", "direct-disk": "error"})
            assert "cannot shut down" in refused(n1, BUSY, "vm", "stop", "web1", "--timeout", "0")
            assert "paused again" in refused(n1, BUSY, "vm", "resume", "web1")
        wait_until("the pause", lambda: csvadm(n1, "vm", "show", "web1")["guest"] == "io-error")
        moved = web1.try_to_migrate()
        assert not moved.returncode and "stays paused on n2" in moved.stderr, moved.stderr
    finally:
        web1.shell("rm filler")
    n2 = web1.nodes[1]
    wait_until("the space", lambda: not n2.run([BIN / "csvadm", "vm", "resume", "web1"], check=False).returncode)
    goes_on(n2)
    assert not run(n2, 0, "vm", "show", "web1").stderr
    assert "\nE" not in records(n1)[web1.logged[0]:] + records(n2)[web1.logged[1]:]


def test_create_makes_direct_disks(nodes, place, tmp_path):  # noqa: F811
    n1, image, words = nodes[0], tmp_path / "guest.raw", ("--direct", "--memory", "32M", "--accel", "tcg")
    paths.build_all()
    image.write_bytes(bytes(bootsector.DISK_SIZE))
    bootsector.install(image)
    n1.run(["qemu-img", "convert", "-O", "qcow2", image, f"{place}/a.qcow2"])
    assert "cannot be a direct" in refused(n1, INVALID, "vm", "create", "web1", "--disk", f"{place}/a.qcow2", *words)
    csvadm(n1, "vm", "create", "web1", "--import", f"{place}/a.qcow2", "--size", "8M", *words)
    assert "a boot loader on a direct disk can hang" in run(n1, 0, "vm", "start", "web1").stderr
    assert len(helpers(n1)) == 2
    goes_on(n1)


def test_pause_reset_and_stop(web1, place, tmp_path):
    n1, n2 = web1.nodes
    begins, logged = list(web1.logged), len((n1.dir / "csvfs.log").read_text())
    web1.shell(f"{BIN}/csvadm vhd convert disk0.raw os.vhdx --type dynamic")
    web1.start("os.vhdx" + DIRECT)
    web1.execute("stop")
    web1.execute("cont")
    goes_on(n1)
    web1.execute("stop")
    assert web1.try_to_migrate().returncode == 0
    web1.nodes.reverse()
    assert csvadm(n2, "vm", "show", "web1")["guest"] == "paused"
    web1.execute("cont")
    goes_on(n2)
    csvadm(n2, "vm", "stop", "web1", "--force")
    log = records(n1)[begins[0]:] + records(n2)[begins[1]:]
    assert "\nE" not in log and numbers(log) == list(range(len(numbers(log))))
    n1.run(["cp", f"{place}/os.vhdx@raw", f"{place}/last.raw"])
    csvadm(n1, "vm", "start", f"{place}/web1.ini")
    assert lost_records(n1, [(f"{place}/last.raw", "raw")], numbers(log), tmp_path) == []
    web1.nodes.reverse()
    goes_on(n1)
    boots = records(n1).count("BOOT")
    web1.execute("system_reset")
    wait_until("the guest to boot", lambda: records(n1).count("BOOT") > boots)
    goes_on(n1)
    assert "has stopped" not in (n1.dir / "csvfs.log").read_text()[logged:] + last_words(n1)


# Safety rules: D5
@pytest.mark.parametrize("paused", [False, True], ids=["running", "paused"])
def test_a_guest_whose_mount_has_died_says_so_and_stays(web1, paused):
    web1.start("disk0.raw" + DIRECT)
    if paused:
        web1.execute("stop")
        assert not run(web1.node, 0, "vm", "show", "web1").stderr
    kill_program(web1.node, "csvfs")
    csvfs.wait_online(web1.node)
    wait_until("the report", lambda: "its mount has ended" in run(web1.node, 0, "vm", "show", "web1").stderr)
    web1.is_refused("has lost disk 0", override=False)
    assert web1.try_to_migrate("--override", "disks").returncode and not qemus(web1.nodes[1])
    csvadm(web1.node, "vm", "stop", "web1", "--force")
    web1.start("disk0.raw" + DIRECT)
    assert not run(web1.node, 0, "vm", "show", "web1").stderr


@pytest.mark.parametrize("io", [DIRECT, ""], ids=["direct", "fuse"])
def test_after_a_fence_each_command_advises_what_works(web1, place, io):
    (n1, n2), vm = web1.nodes, f"{place}/web1.ini"
    web1.start("disk0.raw" + io)
    assert "csvadm migrate" in refused(n2, BUSY, "vm", "start", "web1")
    adm(n2, "node", "fence", "n1", "--yes")
    try:
        wait_until("the fence", lambda: csvfs.volume_state(n1) == "fenced")
        wait_until("the pause", lambda: "guest: io-error" in run(n1, 0, "vm", "show", "web1").stdout)
        assert not io or "stop the VM by force" in run(n1, 0, "vm", "show", "web1").stderr
        run(n1, BUSY, "vm", "resume", "web1")
        for node, word in ((n1, "web1"), (n2, "web1"), (n2, vm)):
            assert "vm stop --force" in refused(node, BUSY, "vm", "start", word)
        done = web1.try_to_migrate()
        assert done.returncode == FENCED and "vm stop --force" in done.stderr, done.stderr
        assert "give the VM's name" in refused(n1, TIMED_OUT, "vm", "stop", vm, "--force")
        csvadm(n1, "vm", "stop", "web1", "--force")
        csvadm(n2, "vm", "start", vm)
        goes_on(n2)
    finally:
        adm(n1, "node", "rejoin")


def test_no_mirror_replaces_the_disk(web1, place):
    """The copy would lack what the guest writes meanwhile."""
    web1.start("disk0.raw" + DIRECT)
    with web1.monitor() as monitor:
        for node in monitor.execute("query-named-block-nodes", flat=True):
            try:
                monitor.execute("drive-mirror", job_id="job", device=node["node-name"], sync="full", format="raw",
                                target=f"{place}/{node['node-name']}.copy")
            except qmp.QmpError:
                continue
            ended = monitor.wait_event(lambda event: event["event"] in ("BLOCK_JOB_READY", "BLOCK_JOB_COMPLETED"))
            assert "error" in ended["data"]
            wait_until("the job to go", lambda: not monitor.execute("query-jobs"))
        # A snapshot's overlay stays empty, so the defined file is still the one that migrates.
        monitor.execute("blockdev-snapshot-sync", node_name="direct-disk0", snapshot_node_name="top",
                        snapshot_file=f"{place}/top.qcow2")
    goes_on(web1.node)
    web1.define("top.qcow2")
    web1.is_refused("disk 0 uses .*disk0.raw", override=False)
    web1.define("disk0.raw" + DIRECT)
    web1.moves()
    assert "\nE" not in records(web1.node)[web1.logged[0]:]


def kill_during_start(web1, has_arrived, gate):
    """The destination's start waits at the FIFO `gate`. Its disk's process is killed there."""
    n2 = web1.nodes[1]
    wait_until("the last start's processes to end", lambda: not helpers(n2) and not qemus(n2))
    n2.run(["sh", "-c", 'mkdir -p /run/csvfs/vm && rm -f "$0" /run/csvfs/vm/web1.definition && mkfifo "$0"', gate])
    with concurrent.futures.ThreadPoolExecutor() as pool:
        job = pool.submit(web1.try_to_migrate)
        try:
            wait_until("the destination's start", lambda: helpers(n2) and has_arrived())
            pid, = helpers(n2)
            n2.run(["kill", "-KILL", pid])
            wait_until("the process to end", lambda: n2.run(["ps", "-o", "state=", pid], check=False).stdout in "Z\n")
        finally:
            with open(n2.path(gate), "r+b", buffering=0) as fifo:
                fifo.write(b"\n")
                n2.path(gate).unlink()
                done = job.result()
    assert done.returncode == KEPT, done.stderr
    line, = done.stderr.splitlines()
    assert re.search(r"node n2: .*the process of \[disk 0\] was killed.*stays at the source; migrate again", line)
    goes_on(web1.node)


def test_the_guest_stays_if_the_destination_loses_its_disk(cluster, web1, tmp_path):
    n1, n2 = web1.nodes
    web1.start("disk0.raw" + DIRECT)
    # Before QEMU has asked the process anything, and when QEMU is ready.
    hook, qemu = n2.path("/etc/csvfs/hooks/vm-launch"), tmp_path / "qemu"
    qemu.write_text('#!/bin/sh\n[ ! -p /run/gate ] || read -r _ </run/gate\nexec qemu-system-x86_64 "$@"\n')
    qemu.chmod(0o755)
    hook.write_text(f'#!/bin/sh\nCSV_QEMU={qemu} exec {BIN}/csv-vm-launch "$@"\n')
    kill_during_start(web1, lambda: True, "/run/gate")
    kill_during_start(web1, n2.path("/run/csvfs/vm/web1.definition").exists, "/run/csvfs/vm/web1.hardware")
    with Held(cluster) as held:
        n2.run(["sh", "-c", f"kill -KILL {' '.join(helpers(n2))}"])
        wait_until("the destination to end", lambda: not qemus(n2))
        code, done, _ = held.end()
    assert (code, done["outcome"]) == (KEPT, "kept")
    assert "[disk 0] has lost its process" in n2.path("/run/csvfs/vm/web1.err").read_text()
    goes_on(n1)


def test_an_emulated_guest_keeps_its_memory(web1, place, tmp_path):
    """QEMU before 9.0 can miss writes to pages in the TLB. The low bandwidth makes it copy in several passes."""
    n1, n2 = web1.nodes
    n1.run(["cp", assemble(tmp_path, "counting"), place])
    web1.start("counting.raw" + DIRECT)
    web1.execute("migrate-set-parameters", downtime_limit=10, max_bandwidth=4 << 20)
    web1.moves()
    assert set(records(n2)[web1.logged[0]:]) == {"+"}


def test_linux_verifies_its_reads_during_migrations(web1, place):
    """The guest checks each sector before it overwrites it, with many requests in flight. MIGRATIONS=n: more."""
    def rounds():
        assert not re.search("^E .*", log := records(web1.node)[web1.logged[0]:], re.M), log[-2000:]
        return log.count("\nR ")

    def goes_further():
        before = rounds()
        wait_until("more rounds", lambda: rounds() > before + 2, linux.BOOT_DEADLINE_S)

    n1 = web1.node
    web1.shell(f"cp {paths.KERNEL} kernel; cp {paths.INITRD} initrd; truncate -s 64M a.raw b.raw;"
               f"{BIN}/csvadm vhd create c.vhdx --size 64M --type dynamic")
    web1.define("a.raw" + DIRECT, "b.raw", "c.vhdx" + DIRECT)
    path = n1.path(f"{place}/web1.ini")
    path.write_text(path.read_text().replace("memory = 32\nmachine = pc", (
        f"memory = 256\ncpus = 2\nkernel = {place}/kernel\ninitrd = {place}/initrd\n"
        f"append = {linux.append_line()} csv.exercise=1")))
    launch(n1, f"{place}/web1.ini")
    wait_until("the guest", lambda: "HELLO" in records(n1)[web1.logged[0]:], linux.BOOT_DEADLINE_S)
    with socket.socket(socket.AF_UNIX) as serial:
        serial.connect(str(n1.path("/run/csvfs/vm/web1.serial")))
        serial.sendall(b"FROM 0\n")
        wait_until("the guest to begin", lambda: "READY" in records(n1)[web1.logged[0]:], linux.BOOT_DEADLINE_S)
    goes_further()
    adm(n1, "vhd", "resize", f"{place}/c.vhdx", "--size", "128M")
    web1.execute("stop")
    adm(n1, "vhd", "resize", f"{place}/a.raw", "--size", "96M")
    web1.execute("cont")
    wait_until("the new sizes", lambda: f"SIZE 2 {128 << 20}" in records(n1) and f"SIZE 0 {96 << 20}" in records(n1))
    # The destination tells a guest that has been paused since its disks grew.
    web1.execute("stop")
    adm(n1, "vhd", "resize", f"{place}/a.raw", "--size", "112M")
    adm(n1, "vhd", "resize", f"{place}/c.vhdx", "--size", "144M")
    assert web1.try_to_migrate().returncode == 0
    web1.nodes.reverse()
    web1.logged.reverse()
    web1.execute("cont")
    for size in (f"SIZE 0 {112 << 20}", f"SIZE 2 {144 << 20}"):
        wait_until(f"the guest to say {size}", lambda size=size: size in records(web1.node)[web1.logged[0]:])
    wait_until("the notes to go", lambda: not any("trusted.csvfs.guest-size" in os.listxattr(n1.path(f"{place}/{name}"))
                                                  for name in ("a.raw", "c.vhdx")))
    goes_further()
    for _ in range(int(os.environ.get("MIGRATIONS", 2))):
        web1.moves()
        goes_further()
