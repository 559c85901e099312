# SPDX-License-Identifier: GPL-2.0-or-later
"""A VM is backed up each night of a simulated calendar, while its administrator works and accidents happen.

The first nights have each event once. `make backup-year NIGHTS=365 SEED=n` gives a whole year.
"""
import collections
import datetime
import json
import os
import random
import signal
import subprocess
import time

import pytest

from harness.instance import BIN, ROOT
from test_migrate import hooks  # noqa: F401
from vm import qmp
from vmcommands import VMS, csvadm, echo_guest, nodes  # noqa: F401

pytestmark = pytest.mark.qemu
NIGHTS, SEED = int(os.environ.get("NIGHTS", "12")), int(os.environ.get("SEED", "1"))
MIB, SECTOR = 1 << 20, 512
HOME, FIRST_DAY = f"{VMS}/web1", datetime.date(2031, 12, 25)
FILES = {"a.raw": "raw", "b.qcow2": "qcow2", "c.vhdx": "raw"}
KEPT = {"daily": (7, "%F"), "weekly": (4, "%G %V"), "monthly": (12, "%Y %m")}
KEEP = [f"--keep-{rule}={count}" for rule, (count, _) in KEPT.items()]
EVENTS = {"migrate": 8, "checkpoint": 3, "grow": 2, "revert": 3, "kill": 10, "fill": 4, "stop_or_start": 3, "rest": 67}
CHECK_NIGHTS, RESTORE_NIGHTS = 30, 122


def guest_file(path):
    return f"{path}@raw" if path.endswith(".vhdx") else path


class Year:
    """contents: of each disk now; saved: the day and the contents of each backup that exists."""

    def __init__(self, all_nodes, folder, storage):
        self.dest = storage / "web1"
        self.rng, self.nodes, self.node, self.folder = random.Random(SEED), all_nodes, all_nodes[0], folder
        self.contents = [echo_guest(folder).read_bytes() + self.rng.randbytes(MIB), bytes(3 * MIB), bytes(3 * MIB)]
        self.saved, self.at_checkpoint, self.day, self.runs = {}, None, FIRST_DAY, False
        self.counts, self.clock = collections.Counter(), folder / "clock_ahead.so"
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", self.clock, ROOT / "tests/local/clock_ahead.c"], check=True)
        self.node.run(["sh", "-ec", f"mkdir -p {HOME}; cd {HOME}; qemu-img create -f qcow2 b.qcow2 3M;"
                                    f"{BIN}/csvadm vhd create c.vhdx --size 3M --type dynamic"])
        self.node.path(f"{HOME}/a.raw").write_bytes(self.contents[0])
        self.adm("vm", "create", "web1", *(f"--disk={HOME}/{name}" for name in FILES), "--memory=32M", "--accel=tcg")
        # The monitor's qemu-io ends QEMU 7.2 if the disk has an I/O thread, and SATA disks have none.
        self.node.run(["sed", "-i", "-e", "/^bus /d", "-e", r"/^\[disk /a bus = sata", f"{HOME}/web1.ini"])
        self.stop_or_start()

    def adm(self, *words):
        return csvadm(self.node, *words)

    def write(self):
        """Through the guest's devices. The first MiB of the first disk has the guest's code.

        QEMU keeps a qcow2 image's new tables in memory until the guest flushes.
        """
        with qmp.Client(self.node.path("/run/csvfs/vm/web1.qmp")) as monitor:
            for _ in range(self.rng.randrange(6)):
                disk, value = self.rng.randrange(len(FILES)), self.rng.choice([0, *self.rng.randbytes(3)])
                old, length = self.contents[disk], self.rng.choice([1, 9, 128, 700]) * SECTOR
                at = self.rng.randrange(MIB * (disk == 0), len(old) - length + 1, SECTOR)
                self.contents[disk] = old[:at] + bytes([value]) * length + old[at + length:]
                for command in f"write {f'-P {value}' if value else '-z -u'} {at} {length}", "flush":
                    monitor.execute("human-monitor-command", command_line=f'qemu-io -d sata-disk{disk} "{command}"')

    def stop_or_start(self):
        if self.runs:
            self.adm("vm", "stop", "web1", "--force")
        else:
            self.node = self.rng.choice(self.nodes)
            self.adm("vm", "start", "web1")
        self.runs = not self.runs

    def migrate(self):
        to = self.rng.choice([node for node in self.nodes if node is not self.node])
        if self.runs:
            self.adm("migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}")
        self.node = to

    def checkpoint(self):
        if self.at_checkpoint:
            self.adm("vm", "checkpoint", "delete", "web1", "then")
        self.adm("vm", "checkpoint", "create", "web1", "then")
        self.at_checkpoint = list(self.contents)

    def revert(self):
        if self.runs:
            self.stop_or_start()
        self.adm("vm", "checkpoint", "revert", "web1", "then")
        self.contents = list(self.at_checkpoint)
        self.stop_or_start()

    def grow(self):
        disk = self.rng.randrange(len(FILES))
        self.contents[disk] += bytes(MIB)
        self.adm("vhd", "resize", f"{HOME}/{list(FILES)[disk]}", "--size", str(len(self.contents[disk])))

    def command(self):
        """At noon of the simulated day."""
        noon = datetime.datetime.combine(self.day, datetime.time(12), datetime.timezone.utc).timestamp()
        return ["env", "TZ=UTC", f"LD_PRELOAD={self.clock}", f"CLOCK_AHEAD_S={int(noon - time.time())}",
                BIN / "csvadm", "--json", "vm", "backup", "web1", self.dest, *KEEP]

    def kill(self):
        """After a random number of steps. Nobody runs the backup again that night."""
        steps = self.rng.randrange(1, 30)
        with self.node.popen([*self.command(), "--progress"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                             text=True, start_new_session=True) as command:
            for number, line in enumerate(command.stderr, 1):
                if number == steps:
                    os.killpg(command.pid, signal.SIGKILL)
                    self.counts[f"killed while {line.split()[0]}"] += 1
        self.node.run(["flock", self.dest / ".lock", "true"])

    def fill(self):
        """The destination has room for a part of the backup at most."""
        filler = self.dest.with_name("filler")
        with open(filler, "wb") as file:
            free = os.statvfs(filler)
            os.posix_fallocate(file.fileno(), 0, free.f_bavail * free.f_frsize - self.rng.randrange(1, 24) * 65536)
        done = self.node.run(self.command(), check=False)
        assert not done.returncode or json.loads(done.stdout)["error"]["code"] == "nospc", done.stdout
        self.counts["failed for space"] += bool(done.returncode)
        filler.unlink()

    def note_backups(self):
        """An interrupted run may have made its backup, and may have removed only some of those that are due."""
        listed = self.adm("backup", "list", self.dest)["backups"]
        rows = {row["backup"]: row for row in listed if row["state"] != "merging"}
        assert all(row["state"] == "ready" for row in rows.values()), rows
        for name in rows.keys() - self.saved.keys():
            assert rows[name]["time"].startswith(self.day.isoformat())
            self.saved[name] = self.day, list(self.contents)
        wanted = set()
        for count, pattern in KEPT.values():
            newest = {day.strftime(pattern): name for name, (day, _) in sorted(self.saved.items())}
            wanted |= set(list(newest.values())[-count:])
        assert wanted <= rows.keys()
        self.saved = {name: self.saved[name] for name in rows}
        return wanted

    def read(self, path, kind):
        self.node.run(["qemu-img", "convert", "-f", kind, "-O", "raw", path, self.folder / "copy.raw"])
        return (self.folder / "copy.raw").read_bytes()

    def check(self, names, restores=False):
        for name in names:
            contents = self.saved[name][1]
            for disk, content in enumerate(contents):
                assert self.read(self.dest / name / f"disk{disk}.qcow2", "qcow2") == content, (name, disk)
            self.counts["read by qemu-img"] += 1
            if restores:
                self.adm("vm", "restore", self.dest / name, "--name", "copy")
                for disk, (file, kind) in enumerate(FILES.items()):
                    path = f"{VMS}/copy/copy-disk{disk}.{file.partition('.')[2]}"
                    assert self.read(guest_file(path), kind) == contents[disk], (name, disk)
                self.node.run(["rm", "-r", f"{VMS}/copy"])
                self.counts["restored"] += 1

    def night(self, event):
        self.day += datetime.timedelta(1)
        self.counts[event] += 1
        if self.runs:
            self.write()
        if event != "rest":
            getattr(self, event)()
        if event in ("kill", "fill"):
            self.note_backups()
            return
        done = self.node.run(self.command(), check=False, timeout=200)
        assert not done.returncode and "not removed yet" not in done.stderr, done.stdout + done.stderr
        result = json.loads(done.stdout)
        self.counts.update(f"{row['kind']} disk" for row in result["disks"])
        self.counts["removed"] += len(result["removed"])
        assert self.note_backups() == self.saved.keys() == {path.name for path in self.dest.glob("0*")}
        self.check([max(self.saved)])


@pytest.fixture(scope="module", autouse=True)
def storage(tmp_path_factory):
    """It is mounted before the nodes exist, so that they all have it."""
    folder = tmp_path_factory.mktemp("storage")
    subprocess.run(["mount", "-n", "-t", "tmpfs", "-o", "size=512M,mode=755", "backups", folder], check=True)
    yield folder
    subprocess.run(["umount", "-n", folder], check=True)


def test_a_year_of_nightly_backups(storage, nodes, hooks, tmp_path):  # noqa: F811
    print(f"seed {SEED}, {NIGHTS} nights")
    year = Year(nodes, tmp_path, storage)
    events = ["rest", *EVENTS, *year.rng.choices(list(EVENTS), list(EVENTS.values()), k=NIGHTS)][:NIGHTS - 1]
    for number, event in enumerate([*events, "rest"], 1):
        print(f"night {number}: {event}", flush=True)
        year.night(event)
        if number == NIGHTS or number % RESTORE_NIGHTS == 0 or number % CHECK_NIGHTS == 0:
            year.check(list(year.saved), restores=number == NIGHTS or number % RESTORE_NIGHTS == 0)
    print(f"kept {len(year.saved)}:", dict(year.counts))
    assert year.counts["removed"] and year.counts["incremental disk"] > 2 * year.counts["full disk"]
    assert len(year.adm("vm", "checkpoint", "list", "web1")["checkpoints"]) == 2
