# SPDX-License-Identifier: GPL-2.0-or-later
"""Marked VMs start once after a power cut of the whole cluster. The test runs the commands of the systemd units."""
import contextlib
import json
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from harness import csvfs, wait_until
from harness.instance import BIN, MOUNT_POINT, ROOT
from test_handoff_volumes import disks  # noqa: F401
from vmcommands import BUSY, INVALID, VMS, create, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu


def command_of(unit, key):
    """With the unit's environment, and for the test's volume."""
    text = (ROOT / "dist" / "systemd" / unit).read_text()
    variables = dict(re.findall(r"^Environment=(\w+)=(.*)", text, re.M)) | {"GUEST_TIMEOUT": "0"}
    line = re.sub(r"\$\{(\w+)}", lambda name: variables[name[1]], re.search(f"^{key}=(.*)", text, re.M)[1])
    words = shlex.split(line.replace("@PREFIX@/sbin", str(BIN)).replace("%f", MOUNT_POINT))
    return ["env", *(f"{name}={value}" for name, value in variables.items()), *words, "--json"]


def after_mount(*at_once):
    """The outcomes on these nodes for each VM."""
    command = command_of("csvfs-autostart@.service", "ExecStart")
    outcomes = {}
    for child in [node.popen(command, stdout=subprocess.PIPE, text=True) for node in at_once]:
        said = child.communicate(timeout=200)[0]
        assert not child.returncode, said
        for vm in json.loads(said)["vms"]:
            outcomes[vm["name"]] = sorted([*outcomes.get(vm["name"], []), vm["outcome"]])
    return outcomes


def opens(pid, name):
    with contextlib.suppress(OSError):
        return any(fd.readlink().name == name for fd in Path(f"/proc/{pid}/fd").iterdir())
    return False


def marks(node):
    return {vm["name"]: vm["autostart"] for vm in csvadm(node, "vm", "list")["vms"]}


def test_the_mark_stays_with_its_vm(nodes, disks, place, tmp_path):  # noqa: F811
    n1, n2, _ = nodes
    create(n1, tmp_path, "web1", "--volume", "vol1")
    assert csvadm(n1, "vm", "autostart", "enable", "web1")["autostart"] == "on"
    n1.run(["cp", "-a", f"{VMS}/web1", f"{VMS}/web2"])
    n1.run(["mv", f"{VMS}/web2/web1.ini", f"{VMS}/web2/web2.ini"])
    n1.run(["cp", f"{VMS}/web1/web1.ini", place])
    assert "vms/web1/web1.ini" in refused(n1, INVALID, "vm", "autostart", "enable", f"{place}/web1.ini")
    assert after_mount(n2) == {"web1": ["no power cut"]}
    with n2.popen(["flock", f"{VMS}/web1/web1.ini", "sh", "-c", "echo; read _; csvadm vm start web1"],
                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as autostart:  # as volume autostart does
        autostart.stdout.readline()
        stop = n1.popen(["csvadm", "vm", "stop", "web1", "--force"])
        wait_until("vm stop to want the lock", lambda: opens(stop.pid, "web1.ini") or stop.poll() is not None, 60)
        autostart.stdin.write("\n")
        autostart.stdin.flush()
        assert stop.wait(120) == BUSY and marks(n1)["web1"] == "suspended"
    csvadm(n2, "vm", "stop", "web1", "--force")
    csvadm(n2, "vm", "autostart", "enable", "web1")
    csvadm(n1, "vm", "move", "web1", "--volume", "vol2")
    assert marks(n2) == {"web1": "on", "web2": None}
    assert csvadm(n2, "vm", "show", "web1")["autostart"] == "on"
    csvadm(n2, "vm", "autostart", "disable", "web1")
    assert marks(n1) == {"web1": None, "web2": None}
    csvadm(n1, "vm", "delete", "web1", "--yes")


def test_a_power_cut(cluster, nodes, tmp_path):  # noqa: F811
    """n2 shuts down in time. web1 loses its power on n1, which comes back last. An administrator has stopped db."""
    n1, n2, n3 = nodes
    for name, node in (("db", n3), ("mail", n2), ("web1", n1)):
        create(n3, tmp_path, name)
        csvadm(n3, "vm", "autostart", "enable", name)
        csvadm(node, "vm", "start", name)
    create(n3, tmp_path, "plain")
    csvadm(n3, "vm", "stop", "--all", "--force")
    n2.run(command_of("csvfs-vms.service", "ExecStop"))
    assert marks(n3) == {"db": "suspended", "mail": "on", "plain": None, "web1": "on"}

    for node in nodes:
        node.freeze()
    for node in nodes:
        cluster.poweroff(node.name)
    for node in (n2, n3):
        cluster.create_links(node)
    cluster.power_on([n2, n3])
    csvfs.mount(n3, cluster.lun, timeout=300)  # The first mount fences every node, and reads every journal.
    csvfs.mount(n2, cluster.lun)
    once = ["running", "started"]
    assert after_mount(n2, n3) == {"db": ["suspended"] * 2, "mail": once, "web1": once}
    assert "the state of n1 is" in run(n3, 0, "vm", "delete", "plain", "--yes").stderr

    # mail ends as if its guest had powered off, and nothing starts it before the next power cut.
    where = {vm["name"]: cluster.node(vm["node"]) for vm in csvadm(n3, "vm", "list")["vms"] if vm["node"]}
    where["mail"].run(["kill", str(csvadm(where["mail"], "vm", "show", "mail")["pid"])])
    cluster.wait_until("mail to end", lambda: csvadm(n3, "vm", "show", "mail")["state"] == "stopped", 60)
    cluster.start("n1")
    assert after_mount(n1) == {"db": ["suspended"], "mail": ["no power cut"], "web1": ["running"]}
    csvadm(n1, "vm", "start", "db")
    csvadm(where["web1"], "vm", "stop", "web1", "--force")
    assert marks(n1) == {"db": "on", "mail": "on", "web1": "suspended"}
