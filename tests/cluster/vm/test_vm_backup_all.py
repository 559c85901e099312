# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm backup --all on several nodes, with its timer and its metrics, and doctor's check of checkpoints."""
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from harness.instance import BIN, ROOT
from harness.wait import wait_until
from metrics import Metrics
from test_handoff_volumes import SECOND, disks  # noqa: F401
from test_libvirt import hosts  # noqa: F401
from test_libvirt_whole import define  # noqa: F401
from test_migrate import hooks  # noqa: F401
from vmcommands import INVALID, MISSING, VMS, create, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
FAILED, TIME = 1, "csvfs_vm_backup_timestamp_seconds"


@pytest.fixture
def dest(tmp_path: Path) -> Path:
    (tmp_path / "backup/.csvfs").mkdir(parents=True)
    return tmp_path / "backup"


def night(node: Any, dest: Path, *options: str, status: int = 0) -> list[str]:
    return [f"{row['vm']} {row['state']}"
            for row in csvadm(node, "vm", "backup", "--all", "--to", dest, *options, status=status)["vms"]]


def kinds(node: Any, dest: Path, vm: str) -> list[str]:
    """Of each series with this name, the first letters of its backups' kinds."""
    return sorted("".join(row["kind"][0] for row in csvadm(node, "backup", "list", series)["backups"])
                  for series in dest.glob(f"{vm}-*"))


def follow_doctor(node: Any) -> list[str]:
    """Runs the fixes for the checkpoints of backups as they are printed. Returns the findings."""
    findings = json.loads(node.run([BIN / "csvadm", "--json", "doctor"], check=False).stdout)["findings"]
    findings = [each for each in findings if each["check"] == "backup-checkpoint"]
    for each in findings:
        node.run(["sh", "-ec", f"PATH={BIN}:$PATH; " + each["fix"].partition("run ")[2]])
    return [each["message"] for each in findings]


def migrate(source: Any, target: Any) -> None:
    csvadm(source, "migrate", "web1", "--to", target.name, "--uri", f"tcp:{target.address('mig')}")


def test_each_vm_gets_one_backup_wherever_it_runs(cluster: Any, nodes: Any, hooks: None, dest: Path,  # noqa: F811
                                                  tmp_path: Path) -> None:
    n1, n2, _ = nodes
    for name in "db", "web1":
        create(n1, tmp_path, name)
    csvadm(n2, "vm", "start", "web1")
    assert "nothing is mounted" in refused(n1, MISSING, "vm", "backup", "--all", "--to", tmp_path)
    assert not list(tmp_path.glob("db-*")) and Metrics(run(n1, 0, "metrics").stdout)(TIME, vm="web1") == 0
    assert night(n1, dest) == ["db done", "web1 elsewhere"]
    assert night(n2, dest) == ["db elsewhere", "web1 done"]
    assert all(Metrics(run(n2, 0, "metrics").stdout, lint=False)(TIME, vm=vm) for vm in ("db", "web1"))

    assert night(n1, dest) == ["db done", "web1 elsewhere"]
    migrate(n2, n1)
    assert night(n2, dest, status=FAILED) == ["db elsewhere", "web1 failed"]

    n1.run(["sh", "-ec", f"cd {VMS}; mv db sql; mv sql/db.ini sql/sql.ini;"
                         "sed -i 's/^name = .*/name = sql/' sql/sql.ini; cp -a sql db; mv db/sql.ini db/db.ini;"
                         "sed -i 's/^name = .*/name = db/' db/db.ini"])
    both = cluster.at_once([n1, n2], lambda node: night(node, dest, "--keep-last", "5"))
    assert sorted(row for rows in both for row in rows if "done" in row) == ["db done", "sql done", "web1 done"]
    assert [kinds(n1, dest, vm) for vm in ("db", "sql", "web1")] == [["f"], ["fii"], ["fi"]]
    assert follow_doctor(n1) == []

    # web1 leaves while n1 waits for its lock. n2 has not run yet, so that is no failure.
    series, = dest.glob("web1-*")
    with ThreadPoolExecutor() as pool, open(dest / f".csvfs/{series.name.removeprefix('web1-')}.lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        rows = pool.submit(night, n1, dest, "--exclude", "sql")
        wait_until("the backup of db", lambda: list(dest.glob("db-*/0002")))
        migrate(n1, n2)
    assert rows.result() == ["db done", "sql excluded", "web1 elsewhere"]
    assert night(n2, dest, "--exclude", "sql")[2] == "web1 done" and kinds(n1, dest, "web1") == ["fii"]


def test_namesakes_and_a_failure(nodes: Any, hosts: Any, define: Any, place: str, dest: Path,  # noqa: F811
                                 tmp_path: Path) -> None:
    """Both nodes define the domain web1, and there is a csvadm VM of that name too."""
    n1, n2 = (host.node for host in hosts)
    hosts[0].virsh("define", define())
    (tmp_path / "same.xml").write_text(hosts[0].virsh("dumpxml", "web1").stdout)
    hosts[1].virsh("define", tmp_path / "same.xml")
    for name in "bad", "web1":
        create(n1, tmp_path, name)
    n1.run(["sh", "-c", f"rm {VMS}/bad/bad-disk0.*"])
    assert night(n1, dest, status=FAILED) == ["bad failed", "web1 done", "web1 done"]
    assert night(n2, dest, "--exclude", "bad") == ["bad excluded", "web1 elsewhere", "web1 elsewhere"]
    hosts[1].virsh("start", "web1")
    assert night(n1, dest, "--exclude", "bad") == ["bad excluded", "web1 elsewhere", "web1 done"]
    assert night(n2, dest, "--exclude", "bad") == ["bad excluded", "web1 done", "web1 elsewhere"]
    assert kinds(n1, dest, "web1") == ["fi", "fi"]
    assert len(list(dest.glob("*/0002/domain.xml"))) == len(list(dest.glob("*/0002/definition.ini"))) == 1
    hosts[1].virsh("destroy", "web1")
    series = next(dest.glob("*/0002/domain.xml")).parents[1]
    shutil.move(series, tmp_path / "away")
    assert [f"are not in {series}" in text for text in follow_doctor(n2) + follow_doctor(n2)] == [True]
    other, = dest.glob("web1-*")
    assert len(csvadm(n1, "backup", "remove", other, "--yes")["checkpoints"]) == 1


def test_doctor_names_the_checkpoints_that_serve_nothing(nodes: Any, tmp_path: Path) -> None:  # noqa: F811
    """The VM loses two disks, of which one is deleted. It has a folder for each night, and a copy."""
    n1, home = nodes[0], f"{VMS}/web1"
    create(n1, tmp_path, "web1", "--size", "1M", "--size", "1M")
    csvadm(n1, "vm", "backup", "web1", tmp_path / "night0", "--thin")
    n1.run(["sh", "-ec", rf"cd {home}; sed -i '/^\[disk [12]/,/^$/d' web1.ini; rm web1-disk2.raw"])
    assert ["has left" in text for text in follow_doctor(n1)] == [True, True]
    assert len(list(n1.path(home).glob("*.backup-*"))) == 1
    n1.run(["sh", "-ec", f"cd {VMS}; cp -a web1 web2; cd web2; mv web1.ini web2.ini;"
                         "sed -i 's/^name = .*/name = web2/' web2.ini"])
    for folder in "night0", "night1", "night2", "night3":
        csvadm(n1, "vm", "backup", "web1", tmp_path / folder, "--thin")
    assert len(follow_doctor(n1)) == 2 and follow_doctor(n1) == []
    assert [len(csvadm(n1, "vm", "checkpoint", "list", vm)["checkpoints"]) for vm in ("web1", "web2")] == [3, 0]


def test_the_installed_service(nodes: Any, dest: Path, tmp_path: Path) -> None:  # noqa: F811
    n1, top = nodes[0], tmp_path / "root"
    subprocess.run(["env", "-u", "MAKEFLAGS", "make", "-s", "-o", "all", "-C", ROOT, "install", f"DESTDIR={top}"],
                   check=True, stdout=subprocess.DEVNULL)
    service, timer = (top / f"usr/local/lib/systemd/system/csvfs-backup.{kind}" for kind in ("service", "timer"))
    service.write_text(re.sub("(?m)^(ExecStart|EnvironmentFile)=", rf"\g<0>{top}", service.read_text()))
    verified = n1.run(["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", service, timer])
    assert "csvfs-backup" not in verified.stderr
    keys = dict(re.findall(r"(?m)^(\w+)=(.*)", service.read_text()))

    def start(settings: str) -> Any:
        return n1.run(["env", *re.findall(r"(?m)^\w+=.*", settings), "sh", "-c",
                       re.sub(r"\$\{\w+\}", r'"\g<0>"', keys["ExecStart"])], check=False, timeout=200)

    create(n1, tmp_path, "web1")
    shipped = Path(keys["EnvironmentFile"]).read_text()
    done = start(shipped)
    assert done.returncode == INVALID and "set DESTINATION" in done.stderr
    done = start(re.sub(r"(?m)^#(?=\w+=)", "", shipped).replace("=/backup", f"={dest}"))
    assert done.returncode == 0, done.stderr
    manifest, = dest.glob("web1-*/0001/manifest.json")
    assert json.loads(manifest.read_text())["vm"] == "web1"
    with n1.popen([BIN / "csvadm", "vm", "backup", "--all", "--to", dest, "--progress"], stdout=subprocess.DEVNULL,
                  stderr=subprocess.PIPE, text=True, start_new_session=True) as command:
        assert any("backing up" in line for line in command.stderr)
        os.killpg(command.pid, signal.SIGTERM)
        assert "Traceback" not in command.stderr.read()
    assert not list(dest.glob("*/*.part")) and len(csvadm(n1, "vm", "checkpoint", "list", "web1")["checkpoints"]) == 1


def test_a_moved_vm_and_its_namesake(nodes: Any, disks: Any, dest: Path, tmp_path: Path) -> None:  # noqa: F811
    """The namesake is a copy with the same UUID. It lies outside vms, and runs at first."""
    n1, n2, _ = nodes
    create(n1, tmp_path, "web1", "--volume", "vol1")
    assert night(n1, dest) == ["web1 done"]
    n1.run(["cp", "-a", f"{VMS}/web1", f"{VMS}/../web1"])
    csvadm(n1, "vm", "move", "web1", "--volume", "vol2")
    csvadm(n2, "vm", "start", f"{VMS}/../web1/web1.ini")
    try:
        assert sorted(night(n1, dest) + night(n2, dest)) == ["web1 done"] * 2 + ["web1 elsewhere"] * 2
        csvadm(n2, "vm", "stop", "--all", "--force")
        assert night(n1, dest) == ["web1 done"] * 2
        assert kinds(n1, dest, "web1") == ["ffi", "fi"]
    finally:
        n1.run(["rm", "-rf", f"{SECOND}/vms", f"{VMS}/../web1"])
