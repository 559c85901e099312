# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM is one thing: csvfs knows its processes and all its files, and csvadm acts on the whole of it."""
import contextlib
import subprocess

import pytest

from commands import findings
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.wait import wait_until
from metrics import Metrics
from plainvm import PlainVm, make_disks
from test_migrate import goes_on, hooks  # noqa: F401
from test_same_disks import Web1
from vm import paths, qmp
from vm.seriallog import SerialLog
from vmcommands import BUSY, INVALID, MISSING, VMS, create, csvadm, health, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
FOLDER = f"{VMS}/web1"
DEFINITION = f"{FOLDER}/web1.ini"


def migration(to):
    return "migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}"


def is_busy(node, script):
    done = node.run(["sh", "-c", script], check=False)
    return done.returncode != 0 and "busy" in done.stderr


def test_a_vm_that_has_just_arrived_may_read_another_vms_disk(cluster, place, tmp_path):
    n1, n2, _ = cluster.nodes
    paths.build_all()
    n1.run(["mkdir", f"{place}/other"])
    own, others = make_disks(n1, place, tmp_path, 1), make_disks(n1, f"{place}/other", tmp_path, 1)
    with (SerialLog(tmp_path / "proxy.log") as log, SerialLog(tmp_path / "other.log") as other_log,
          PlainVm(n1, own, log.path) as source, PlainVm(n1, others, other_log.path, name="other"),
          PlainVm(n2, own, log.path, incoming=True) as proxy):
        assert source.migrate(proxy.uri) == "completed"
        source.end()
        log.wait_records(10, 30)
        before = csvadm(n1, "handoff", "status")["handoffs"]
        proxy.monitor.execute("blockdev-add", **{"driver": "file", "node-name": "x", "filename": others[0][0],
                                                 "read-only": True, "force-share": True})
        for each in (log, other_log):
            each.wait_records(50, 30)
        assert {each["id"] for each in csvadm(n1, "handoff", "status")["handoffs"]} <= {each["id"] for each in before}


def test_a_qemu_that_daemonizes_keeps_its_name(cluster, place):
    n1, n2, _ = cluster.nodes
    n1.run(["truncate", "-s", "1M", f"{place}/a.raw", f"{place}/late.raw"])
    n1.run([BIN / "csv-vm-exec", "web1", "qemu-system-x86_64", "-machine", "none", "-nodefaults", "-display", "none",
            "-daemonize", "-pidfile", "/run/daemon.pid", "-qmp", "unix:/run/daemon.qmp,server=on,wait=off",
            "-blockdev", f"driver=file,node-name=a,filename={place}/a.raw"])
    try:
        monitor = qmp.Client(n1.path("/run/daemon.qmp"))
        monitor.execute("blockdev-add", **{"driver": "file", "node-name": "b", "filename": f"{place}/late.raw"})
        monitor.close()
        for name in ("a.raw", "late.raw"):
            assert csvadm(n2, "vhd", "info", f"{place}/{name}")["lease"]["vm"] == "web1"
            assert is_busy(n2, f"rm {place}/{name}")
    finally:
        n1.run(["sh", "-c", "kill -KILL $(cat /run/daemon.pid)"])
    wait_until("the disk to be free", lambda: not is_busy(n2, f"rm {place}/a.raw"))


def test_another_user_cannot_forge_a_vms_name(cluster, place):
    n1 = cluster.nodes[0]
    n1.run(["install", "-o", "nobody", "/dev/null", f"{place}/a.img"])
    csvadm(n1, "vhd", "mark", f"{place}/a.img")
    n1.run(["setpriv", "--reuid=nobody", "/usr/bin/python3", "-c",
            f"import os; os.dup2(os.memfd_create('csvfs-vm:web1'), 1000); os.open('{place}/a.img', os.O_RDWR)"])
    assert csvadm(n1, "vhd", "info", f"{place}/a.img")["lease"]["vm"] != "web1"


def test_a_running_vms_definition_and_tpm_state_stay(nodes, tmp_path):  # noqa: F811
    n1, n2, n3 = nodes
    create(n1, tmp_path, "web1")
    n1.run(["sh", "-ec", f"mkdir {FOLDER}/tpm; printf '[tpm]\\nstate = tpm\\n' >>{DEFINITION}"])
    csvadm(n1, "vm", "start", "web1")
    wait_until("the TPM's state", lambda: n1.path(f"{FOLDER}/tpm/tpm2-00.permall").exists())
    n3.run(["sed", "-i", "$a# edited", DEFINITION])
    csvadm(n1, *migration(n2))
    for node, script in ((n3, f"rm -r {FOLDER}"), (n2, f"rm {DEFINITION}"), (n1, f"mv {DEFINITION} {VMS}"),
                         (n1, f"mv {FOLDER} {VMS}/old"), (n3, f"mv {FOLDER}/tpm {VMS}")):
        assert is_busy(node, script), script
    assert n1.path(f"{FOLDER}/tpm/tpm2-00.permall").exists()
    n3.run(["sh", "-ec", f"cp -a {FOLDER} {VMS}/copy; rm -r {VMS}/copy"])
    csvadm(n2, "node", "reload")
    assert is_busy(n3, f"rm {DEFINITION}")
    csvadm(n2, *migration(n1))
    csvadm(n1, "vm", "stop", "web1", "--force")
    n3.run(["rm", "-r", FOLDER])


def test_edited_hardware_is_named_before_a_migration(nodes, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n1, tmp_path, "web1")
    csvadm(n1, "vm", "start", "web1")
    n1.run(["cp", DEFINITION, f"{FOLDER}/original"])
    for edit, said in (("s/^memory.*/memory = 48M/", "memory has changed from 32 to 48"),
                       ("/^name/a machine = pc", "machine has changed from pc-q35-7.2 to pc"),
                       ("$a[nic 0]\\nbridge = vmbr0\\nmac = 52:54:00:00:00:01",
                        "sections [nic] has changed from 0 to 1")):
        n1.run(["sh", "-c", f"sed '{edit}' {FOLDER}/original >{DEFINITION}"])
        assert said in refused(n1, INVALID, *migration(n2))
    n1.run(["sh", "-c", f"sed 's/^log.*/log = a b/' {FOLDER}/original >{DEFINITION}"])
    assert "would refuse the definition: [serial] log" in refused(n1, INVALID, *migration(n2), "--check")
    n1.run(["sh", "-c", f"sed 's/^memory.*/memory = 32/; /^name/a machine = pc-q35-7.2' {FOLDER}/original"
                        f" >{DEFINITION}"])
    csvadm(n1, *migration(n2))


def test_a_copy_does_not_start_with_the_originals_address(nodes, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n1, tmp_path, "web1", "--bridge", "vmbr0")
    n1.run(["sh", "-ec", f"cd {VMS}; cp -a web1 web2; mv web2/web1.ini web2/web2.ini;"
                         " sed -i 's/^name.*/name = web2/' web2/web2.ini"])
    csvadm(n1, "vm", "start", "web1")
    assert "with which web1 runs" in refused(n2, BUSY, "vm", "start", "web2")
    n1.run(["sed", "-i", "s/^mac.*/mac = 52:54:00:00:00:02/", f"{VMS}/web2/web2.ini"])
    csvadm(n2, "vm", "start", "web2")


def test_a_vm_has_thirty_pci_slots(nodes):  # noqa: F811
    n1 = nodes[0]
    n1.run(["mkdir", "-p", FOLDER])
    n1.run(["truncate", "-s", "1M", *(f"{FOLDER}/{number}.raw" for number in range(31))])

    def define(count):
        n1.run(["tee", DEFINITION], input="[vm]\nname = web1\nmemory = 64\n" + "".join(
            f"[disk {number}]\npath = {number}.raw\n" for number in range(count)))

    define(31)
    assert "needs 31 PCI slots, but has 30" in refused(n1, INVALID, "vm", "start", "web1")
    define(30)
    csvadm(n1, "vm", "start", "web1")


def test_resume(nodes, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n1, tmp_path, "web1")
    assert "is stopped" in refused(n1, INVALID, "vm", "resume", "web1")
    monitor = qmp.Client(n1.path(csvadm(n1, "vm", "start", "web1")["qmp"]))
    monitor.execute("stop")
    monitor.close()
    assert "runs on n1" in refused(n2, BUSY, "vm", "resume", "web1")
    assert health(n1) == ("paused", None, {"guest": "warning"})
    assert [(vm["state"], vm["guest"]) for vm in csvadm(n2, "vm", "list")["vms"]] == [("running", "paused")]
    assert csvadm(n2, "vm", "show", "web1")["guest"] == "paused"
    with contextlib.closing(qmp.Client(n1.path("/run/csvfs/vm/web1.qmp"))):
        assert health(n1) == (None, None, {"guest": "warning"})
    for _ in range(2):
        assert csvadm(n1, "vm", "resume", "web1")["guest"] == "running"
    assert health(n1) == ("running", None, {})


def test_a_guest_on_a_full_volume(cluster, nodes, place, tmp_path, hooks):  # noqa: F811
    web1 = Web1(cluster, place, tmp_path)
    n1 = web1.node
    web1.start("disk0.raw")
    web1.execute("stop")
    csvadm(n1, "vm", "checkpoint", "create", "web1", "full")  # Each write needs new space now.
    try:
        web1.shell("for size in 1G 64M 4M 256K 4K; do"
                   " while fallocate -o $(stat -c %s filler || echo 0) -l $size filler; do :; done; done")
        web1.execute("cont")
        wait_until("the pause", lambda: csvadm(n1, "vm", "show", "web1")["guest"] == "io-error", 60)
        assert health(n1) == ("io-error", None, {"guest": "error"})
        assert "vm resume web1" in run(n1, 0, "vm", "list").stderr
        assert "on n1, remove the cause" in run(nodes[1], 0, "vm", "list").stderr
        assert "disk error" in refused(n1, BUSY, "vm", "stop", "web1")
        assert "paused again" in refused(n1, BUSY, "vm", "resume", "web1")
    finally:
        web1.shell("rm filler")
    wait_until("the space", lambda: not n1.run([BIN / "csvadm", "vm", "resume", "web1"], check=False).returncode, 60)
    goes_on(n1)


def test_delete_removes_only_what_is_the_vms_own(nodes):  # noqa: F811
    n1, n2, _ = nodes
    base, lent = f"{VMS}/base.vhdx", f"{FOLDER}/lent.raw"
    n1.run(["mkdir", "-p", VMS])
    csvadm(n1, "vhd", "create", base, "--size", "8M", "--type", "dynamic")
    csvadm(n1, "vm", "create", "web1", "--template", base, "--memory", "32M", "--accel", "tcg")
    csvadm(n1, "vm", "checkpoint", "create", "web1", "one")
    n1.run(["sh", "-ec", f"truncate -s 1M {lent}; printf '[disk 5]\\npath = lent.raw\\n' >>{DEFINITION}"])
    csvadm(n1, "vm", "create", "web2", "--disk", lent, "--memory", "32M", "--accel", "tcg")
    csvadm(n1, "vm", "start", "web1")
    assert "runs on n1" in refused(n2, BUSY, "vm", "delete", "web1", "--yes")
    csvadm(n1, "vm", "stop", "web1", "--force")
    assert "--yes" in refused(n2, INVALID, "vm", "delete", "web1")
    assert csvadm(n2, "vm", "delete", "web1", "--yes")["kept"] == [base, lent]
    refused(n1, MISSING, "vm", "delete", "web1", "--yes")
    csvadm(n2, "vm", "delete", "web2", "--yes")
    left = n1.run(["find", VMS, f"{MOUNT_POINT}/.csvfs-parents", "-type", "f"], check=False).stdout
    assert sorted(left.split()) == [base, lent]
    assert not n1.path(f"{VMS}/web2").exists() and csvadm(n1, "vhd", "info", base)["children"] == []


def test_a_checkpoint_below_another_vms_qcow2_disk_stays(nodes):  # noqa: F811
    n1, n2, _ = nodes
    n1.run(["mkdir", "-p", FOLDER])
    csvadm(n1, "vhd", "create", f"{FOLDER}/a.vhdx", "--size", "8M", "--type", "dynamic")
    csvadm(n1, "vm", "create", "web1", "--disk", f"{FOLDER}/a.vhdx", "--memory", "32M", "--accel", "tcg")
    for name in ("one", "two", "three"):
        csvadm(n1, "vm", "checkpoint", "create", "web1", name)
    n2.run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", f"{FOLDER}/a.three.vhdx@raw", f"{VMS}/trial.qcow2"])
    csvadm(n2, "vm", "create", "trial", "--disk", f"{VMS}/trial.qcow2", "--memory", "32M", "--accel", "tcg")
    for words in (("delete", "web1", "three"), ("revert", "web1", "two", "--drop-later")):
        assert "the VM trial depends on a.three.vhdx" in refused(n1, BUSY, "vm", "checkpoint", *words)
    csvadm(n1, "vm", "checkpoint", "delete", "web1", "one")
    csvadm(n2, "vm", "delete", "trial", "--yes")
    csvadm(n1, "vm", "checkpoint", "delete", "web1", "three")


def test_every_node_shows_a_drain_and_the_votes(cluster):
    n1, n2, _ = cluster.nodes

    def drained(node):
        return [each["name"] for each in csvadm(node, "status")["nodes"] if each["drained"]]

    csvadm(n1, "node", "drain")
    try:
        wait_until("n2 to know", lambda: drained(n2) == ["n1"])
        assert [each["drained"] for each in csvadm(n2, "node", "list")["nodes"]] == [True, False, False]
        metrics = Metrics(run(n1, 0, "metrics").stdout)
        assert (metrics("csvfs_node_drained"), metrics("csvfs_cluster_votes", kind="needed")) == (1, 2)
    finally:
        csvadm(n1, "node", "undrain")
    wait_until("n2 to know", lambda: not drained(n2))
    status = csvadm(n2, "status")
    assert status["quorum"] == {"votes": 3, "expected_votes": 3, "needed_votes": 2, "witness": None,
                                "witness_state": None}
    assert [(each["votes"], each["redirected"]) for each in status["nodes"]] == [(1, False)] * 3
    assert "witness" not in findings(n2)


def test_a_report_has_the_state_and_no_secret(cluster):
    n1 = cluster.nodes[0]
    fstab = n1.path("/etc/fstab")
    before = fstab.read_text() if fstab.exists() else ""
    fstab.write_text(f"{before}#iscsi://me%top@secret@host/iqn/1?target_password=hush /mnt csvfs\n")
    try:
        report = run(n1, 0, "report").stdout
    finally:
        fstab.write_text(before)
    assert "node.name: n1" in report and "iscsi://*@host/iqn/1?target_password=*" in report
    assert "top@" not in report and "secret@" not in report and "hush" not in report


def test_serial_logs_are_rotated(nodes, tmp_path):  # noqa: F811
    n1 = nodes[0]
    create(n1, tmp_path, "web1")
    csvadm(n1, "vm", "start", "web1")
    log = n1.path("/var/log/csvfs/vm/web1.log")
    said = wait_until("the guest to speak", log.read_bytes)
    n1.run(["sh", "-ec", f"grep -v '^#' {ROOT}/dist/csvfs.logrotate"
                         " | sed 's| /var/log/csvfs.log.* | |' >/run/rotate.conf;"
                         " logrotate --force --state /run/rotate.state /run/rotate.conf"])
    assert n1.run(["zcat", "/var/log/csvfs/old/web1.log.1.gz"]).stdout.startswith(said.decode().strip())
    assert not log.read_bytes().startswith(b"\0") and said not in log.read_bytes()
    n1.run(["rm", "-r", "/var/log/csvfs/old"])


def test_a_command_ends_on_a_signal_while_csvfs_does_not_answer(nodes, cluster, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n2, tmp_path, "web1")
    cluster.lun_cut("n1")
    try:
        child = n1.popen(["timeout", "--foreground", "-s", "INT", "2", BIN / "csvadm", "vm", "show", "web1"],
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        child.communicate(timeout=60)
        assert child.returncode == 124
    finally:
        cluster.lun_heal("n1")
    assert csvadm(n1, "vm", "show", "web1")["state"] == "stopped"


@pytest.mark.parametrize("change", [("vm", "checkpoint", "create", "web1", "one"),
                                    ("vhd", "compact", f"{FOLDER}/old.vhdx")], ids=["checkpoint", "compact"])
def test_a_disk_that_a_mirror_has_replaced_stays_out_of_date(nodes, change):  # noqa: F811
    n1 = nodes[0]
    n1.run(["mkdir", "-p", FOLDER])
    csvadm(n1, "vhd", "create", f"{FOLDER}/old.vhdx", "--size", "8M", "--type", "dynamic")
    csvadm(n1, "vm", "create", "web1", "--disk", f"{FOLDER}/old.vhdx", "--memory", "32M", "--accel", "tcg")
    monitor = qmp.Client(n1.path(csvadm(n1, "vm", "start", "web1")["qmp"]))
    monitor.execute("drive-mirror", **{"job-id": "job", "device": "disk0", "node-name": "new", "sync": "full",
                                       "format": "qcow2", "target": f"{FOLDER}/new.qcow2"})
    wait_until("the mirror", lambda: monitor.execute("query-jobs")[0]["status"] == "ready")
    monitor.execute("job-complete", id="job")
    wait_until("the switch", lambda: not monitor.execute("query-jobs"))
    monitor.close()
    csvadm(n1, "vm", "stop", "web1", "--force")
    csvadm(n1, *change)
    assert "out of date" in refused(n1, INVALID, "vm", "start", "web1")


@pytest.mark.parametrize("away", ["rm base.img", "mv base.img old.img"])
def test_a_vm_does_not_start_on_another_backing_file(nodes, away):  # noqa: F811
    n1, n2, _ = nodes
    n1.run(["sh", "-ec", f"mkdir -p {FOLDER}; cd {FOLDER}; truncate -s 1M base.img new.img\n"
                         "qemu-img create -q -f qcow2 -F raw -b base.img a.qcow2; qemu-io -c 'write 0 4k' a.qcow2"])
    csvadm(n1, "vm", "create", "web1", "--disk", f"{FOLDER}/a.qcow2", "--memory", "32M", "--accel", "tcg")
    n2.run(["sh", "-ec", f"cd {FOLDER}; {away}"])
    assert "move it back" in run(n1, MISSING, "vm", "start", "web1").stderr
    n2.run(["cp", f"{FOLDER}/new.img", f"{FOLDER}/base.img"])
    assert "is not the backing file" in refused(n1, INVALID, "vm", "start", "web1")
    n2.run(["qemu-img", "rebase", "-u", "-F", "raw", "-b", "base.img", f"{FOLDER}/a.qcow2"])
    csvadm(n1, "vm", "start", "web1")
    csvadm(n1, "vm", "stop", "web1", "--force")


def test_doctor_tells_the_installed_unit_from_one_that_hides_it(cluster):
    n1, prefix, unit = cluster.nodes[0], "/run/prefix", "/etc/systemd/system/csvlockd.service"

    def warns():
        return "hides the unit" in n1.run([f"{prefix}/sbin/csvadm", "doctor"], check=False).stdout

    n1.run(["sh", "-ec", f"install -D -t {prefix}/sbin {BIN}/csvadm {BIN}/csvlockd; mkdir -p /etc/systemd/system\n"
                         f"install -D /dev/null {prefix}/lib/systemd/system/csvlockd.service\n"
                         f"ln -s {prefix}/lib/systemd/system/csvlockd.service {unit}"])
    try:
        assert not warns()
        n1.run(["sh", "-ec", f"rm {unit}; touch {unit}"])
        assert warns()
    finally:
        n1.run(["rm", "-r", unit, prefix])
