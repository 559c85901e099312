# SPDX-License-Identifier: GPL-2.0-or-later
"""What must be true of a node: the claims of docs/NODES.md."""
import json
import re

from harness import wait_until

from .site import MOUNT, PATIENCE_S, Host

# prctl(PR_SET_IO_FLUSHER) sets PF_MEMALLOC_NOIO and PF_LOCAL_THROTTLE in the flags of /proc/PID/stat.
IO_FLUSHER = 0x00080000 | 0x00100000


def mount_state(node: Host) -> str:
    return node.ask(f"systemctl show --value --property=ActiveState {MOUNT}")


def mounts_by_itself(node: Host) -> None:
    wait_until(f"{node.name} to mount {MOUNT}", lambda: mount_state(node) == "active", PATIENCE_S, every=3,
               dead=lambda: mount_state(node) == "failed" and node.ask("journalctl -b -n 30"))
    node.transcript.write(f"ok: {node.name} has mounted {MOUNT} by itself")


def states(node: Host) -> list[str]:
    said = node.run(["csvadm", "--json", "status"], check=False).stdout
    return [volume["state"] for volume in json.loads(said or "{}").get("volumes", [])]


def wait_online(node: Host) -> None:
    wait_until(f"the volume to be online on {node.name}", lambda: states(node) == ["online"], PATIENCE_S, every=3,
               dead=lambda: {"fenced", "failed"} & set(states(node)) and node.ask("csvadm status || true"))


def healthy(node: Host, lock: str) -> None:
    volumes = [(volume["state"], volume["engine"]) for volume in node.csvadm("status")["volumes"]]
    node.transcript.check(f"the volume is online on {node.name} with lock={lock}", volumes == [("online", lock)],
                          volumes)
    trouble = node.ask("systemctl --failed --no-legend; journalctl -b -q -o cat _PID=1 | sed -n '/ordering cycle/p'")
    node.transcript.check(f"{node.name} has no failed unit and no ordering cycle", not trouble, trouble)


def protection(node: Host, program: str) -> set[tuple[int, int]]:
    """The OOM score and the flusher's flags of each process of a program."""
    lines = node.ask(f"for pid in $(pgrep -x {program}); do cat /proc/$pid/oom_score_adj /proc/$pid/stat; done")
    scores, stats = lines.splitlines()[::2], lines.splitlines()[1::2]
    return {(int(score), int(stat.rpartition(")")[2].split()[6]) & IO_FLUSHER) for score, stat in zip(scores, stats)}


def only_daemons_are_protected(node: Host) -> None:
    for program in ("csvfs", "csvlockd", "csvlockd-watch"):
        found = protection(node, program)
        node.transcript.check(f"{program} on {node.name} is exempt from the OOM killer and is an I/O flusher",
                              found == {(-1000, IO_FLUSHER)}, found)
    found = protection(node, "qemu-system-x86")
    node.transcript.check(f"QEMU on {node.name} is neither", found == {(0, 0)}, found)


def stopped_in_order(node: Host, vms: str, lock: str) -> None:
    """In the last shutdown, each unit had stopped before the next began to. `vms` is the unit that stops the VMs."""
    log = node.ask("journalctl -b -1 -q -o short-monotonic _PID=1 + SYSLOG_IDENTIFIER=csvfs")
    log = log[log.index(f"Stopping {vms}"):]
    units = ["csvlockd.service", *(["dlm.service"] if lock == "dlm" else []), "corosync.service", "networking.service"]
    events = [f"Stopped {vms}", "Unmounting csv-vol1.mount", "volume vol1 unmounted$"]
    events += [f"{verb} {unit}" for unit in units for verb in ("Stopping", "Stopped")]
    lines = [line for line in log.splitlines() if re.search("|".join(events), line)]
    node.transcript.write("\n".join(lines))
    node.transcript.check(f"{node.name} stopped the VMs, the volume, {', '.join(units)} in this order",
                          len(lines) == len(events) and all(map(re.search, events, lines)), log)
    # libvirt leaves a guest that ignores the power button to systemd, which kills it.
    trouble = [line for line in log.splitlines()
               if re.search("Failed|timed out|SIGKILL", line) and ": machine-qemu" not in line]
    node.transcript.check("no service or mount failed or had to be killed", not trouble, trouble)


def recoveries(node: Host) -> int:
    """How many dead mounts this node has seen recovered."""
    metrics = node.ask("csvadm metrics")
    counts = re.findall(r"^csvfs_\w*recoveries_total\S* (\d+)", metrics, re.M)
    assert counts, metrics
    return sum(map(int, counts))
