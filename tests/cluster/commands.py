# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm on a node: its answers, and its refusals."""
import json

from harness.instance import BIN, VOLUME
from harness.wait import wait_until

VM_MIGRATE = "/etc/csvfs/hooks/vm-migrate"


def adm(node, *words, timeout=60):
    """The JSON object of a command that works."""
    return json.loads(node.run([BIN / "csvadm", "--json", *words], timeout=timeout * node.slowness).stdout)


def volume(node):
    """The volume as `csvadm status` of the node tells it; {} if it is not mounted there."""
    return next((v for v in adm(node, "status")["volumes"] if v["name"] == VOLUME), {})


def slot(node, number):
    """A slot of the volume as its block on the LUN tells it."""
    return adm(node, "volume", "info", VOLUME)["slots"][number]


def refused(node, code, *words, parts=(), timeout=60):
    """The command fails with this exit code and one line on standard error that has these parts."""
    done = node.run([BIN / "csvadm", *words], check=False, timeout=timeout)
    assert done.returncode == code, f"exit {done.returncode}: {done.stderr}"
    assert done.stderr.count("\n") == 1 and done.stderr.startswith("csvadm: "), done.stderr
    assert done.stdout == ""
    for part in parts:
        assert part in done.stderr, done.stderr
    return done.stderr


def findings(node, area=None):
    """The findings of csvadm doctor by their check, of all areas or of one."""
    report = json.loads(node.run([BIN / "csvadm", "--json", "doctor"], check=False).stdout)
    return {each["check"]: each for each in report["findings"] if area in (None, each["area"])}


def noted(node, ident):
    """The one entry of a handoff in the node's history of migrations, as soon as it is there."""
    entry, = wait_until("the migration to be noted",
                        lambda: [m for m in adm(node, "migrate", "history")["migrations"] if m.get("id") == ident], 20)
    return entry


def drain(node, hook, mode="755"):
    """With this text as vm-migrate: (exit code, where the one VM went, its error). The node is as before afterwards."""
    node.run(["install", "-D", "-m", mode, "/dev/stdin", VM_MIGRATE], input=hook)
    done = node.run([BIN / "csvadm", "--json", "node", "drain"], check=False, timeout=120)
    node.remove_file(VM_MIGRATE)
    adm(node, "node", "undrain")
    migration, = json.loads(done.stdout)["migrations"]
    return done.returncode, migration["to"], migration["error"]
