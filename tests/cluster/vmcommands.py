# SPDX-License-Identifier: GPL-2.0-or-later
"""What the tests of csvadm vm share: a small guest, and nodes that are left without VMs."""
import json
import subprocess
from pathlib import Path

import pytest

from harness.instance import BIN, ROOT
from metrics import Metrics

INVALID, BUSY, MISSING, TIMED_OUT, FENCED, KEPT = 2, 3, 4, 6, 7, 10
NOBODY = 65534
VMS = "/run/csv/vol1/vms"


def run(node, status, *words):
    done = node.run([BIN / "csvadm", *words], check=False, timeout=200)
    assert done.returncode == status, f"{words}: exit {done.returncode}: {done.stdout} {done.stderr}"
    return done


def csvadm(node, *words, status=0):
    return json.loads(run(node, status, "--json", *words).stdout)


def refused(node, status, *words):
    """The one line of error."""
    line, = run(node, status, *words).stderr.splitlines()
    return line


def health(node, name="web1"):
    """The guest and the disks in vm list, with which the metrics must agree; and doctor's verdict for each check."""
    row, = (vm for vm in csvadm(node, "vm", "list")["vms"] if vm["name"] == name)
    metrics = Metrics(run(node, 0, "metrics").stdout, lint=False, vm=name)
    for metric, expected in (("guest_state", row["guest"] or "unknown"), ("stalled_disks", row["disk_state"])):
        assert [labels["state"] for labels, value in metrics.select(f"csvfs_vm_{metric}") if value] == (
            [expected] if expected else [])
    findings = json.loads(node.run([BIN / "csvadm", "--json", "doctor"], check=False).stdout)["findings"]
    return row["guest"], row["disk_state"], {each["check"]: each["status"] for each in findings
                                             if each["area"] == "vm" and name in each["message"] and each["fix"]}


def assemble(directory, name, *options):
    """A raw disk with the guest of NAME_guest.S."""
    image, code = directory / f"{name}.raw", directory / f"{name}.o"
    subprocess.run(["as", "--32", *options, "-o", code, Path(__file__).with_name(f"{name}_guest.S")], check=True)
    subprocess.run(["objcopy", "-O", "binary", "-j", ".text", code, image], check=True)
    image.write_bytes(image.read_bytes().ljust(1 << 20, b"\0"))
    return image


def echo_guest(directory):
    """A raw disk with the guest of echo_guest.S."""
    image = directory / "echo.raw"
    return image if image.exists() else assemble(directory, "echo")


def create_busy(node, directory, name, mib):
    """A VM with the guest of busy_guest.S, which keeps changing so much of its memory."""
    image = assemble(directory, "busy", "--defsym", f"MIB={mib}")
    csvadm(node, "vm", "create", name, "--import", image, "--memory", f"{32 + mib}M", "--accel", "tcg")


def create(node, directory, name, *options):
    return csvadm(node, "vm", "create", name, "--import", echo_guest(directory), "--memory", "32M", "--accel", "tcg",
                  *options)


@pytest.fixture
def nodes(cluster):
    for node in cluster.nodes:
        node.run(["install", "-D", "-m", "755", ROOT / "migrate" / "hook" / "vm-launch", "/etc/csvfs/hooks/vm-launch"])
        node.run(["rm", "-f", "/var/log/csvfs/vm/web1.log"])
    yield cluster.nodes
    for node in cluster.nodes:
        csvadm(node, "vm", "stop", "--all", "--force")
        node.run(["rm", "-f", "/var/log/csvfs/vm/web1.log"])
    cluster.nodes[0].run(["rm", "-rf", VMS])
