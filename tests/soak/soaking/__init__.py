# SPDX-License-Identifier: GPL-2.0-or-later
"""The soak: Linux guests verify their disks under random faults.

site      the cluster
guest     one VM and its disks
guestlog  what that VM reports
faults    what is done to the cluster, and which nodes are spared
outages   the faults that every node lives through
pairs     two faults at once
growth    memory and descriptors of the daemons
soak      the course of a run
report    the table and the JSON file

crowd, slowguest, census and crowdreport are a second soak, of many small guests. crowd.py describes it.

Two Linux guests run on four nodes of the test bed, with the default settings of csvfs and corosync. tgt is set up
as the manual says, and LIO keeps its defaults. One guest has a thin raw disk, a qcow2 disk and a dynamic VHDX. The
other has two raw disks and a VHDX, all of them direct. With an odd seed, that one is the first guest, which meets
each fault once at the start. An hour needs 12 GiB in `build`.

A guest works in rounds of about 20 ms (`tests/demo/guest/exerciser.c`). Each round writes to all three disks at once.
The guest keeps moving into new space and zeroes the old, and often leaves its writes unflushed for seconds. It checks
every sector before it destroys it. After a node's death, the new guest checks everything that the old one had
flushed. The guest flushes its qcow2 disk after zeroing, because QEMU reuses a freed cluster before it writes the
table that freed it.

- `kill`: csvfs gets SIGKILL. A run of an hour continues until it has had 200 of these. Nodes n1 to n3.
- `reload`: `csvadm node reload`. Nodes n1, n2.
- `cut`: The storage cable is pulled, and plugged in again once I/O is redirected.
- `target`: The target is killed and started again.
- `death`: The node loses power. Its VMs are started elsewhere, and the node boots again. Node n1.
- `migration`: `csvadm migrate`. A run of an hour continues until its first half has had 64 migrations.
- `corosync`, `rolling`: corosync is restarted on one node, or on one after another.
- `switch`: All cluster links go down for 12 s, and return 1 to 7 s apart.
- `flap`, `lossy`, `oneway`, `partition`: For 12 to 42 s, a cluster link goes down and up, loses 20 % of its frames,
  works in one direction only, or does not reach one other node.
- `stall`: corosync stands still on one node for 6 to 15 s.
- `lockd`: csvlockd is restarted. Nodes n1, n2.
- `slow`: Each command of the LUN takes 0.5 to 2 s.
- `large`: A storage link drops large frames until I/O is redirected.
- `fence`: A node without guests stands still until it is fenced, and must then mount again by itself. Node n1.
- `cut+migration`: A VM leaves a redirected node.
- `kill+kill`: The successor is killed too, within 0.2 s. Nodes n1 to n3.
- `cut+kill`: The csvfs of a redirected node is killed. Nodes n1 to n3.
- `migration+kill`: The csvfs of either side is killed during the guest's pause. The VM may stay on its source. Nodes
  n1 to n3.
- `checkpoint+kill`: csvfs is killed while a checkpoint is made. Nodes n1 to n3.
- `lockd+death`, `lockd+stall`: While csvlockd is away, another node dies or its corosync stalls.
- `slow+kill`, `slow+reload`: csvfs is killed or reloaded on a slow LUN. The reload may be refused.

Pacemaker fences a node as soon as it leaves corosync. So it restarts the VMs only if `FAULTS` has no fault that takes a
living node out of corosync, as in `FAULTS=kill,reload,cut,target,death,migration`. Otherwise the soak starts them.

Some nodes are spared, because a leak shows only in a process that lives long. Most faults strike the node of a guest,
which is first migrated if that node is spared. The soak fails if:

- a guest finds a lost or wrong record, or gets an I/O error;
- a VM runs twice or boots again on a living node, or a node has to mount again, except after `fence`;
- csvfs restarts more often than it is killed, or csvlockd restarts by itself;
- a dead node's key is still registered when its VMs run elsewhere;
- at the end, another node finds a wrong sector through `qemu-img`, or `qemu-img check`, `csvadm vhd check` or `csvadm
  check` finds damage;
- the descriptors, private memory or shared memory of a daemon grow. The soak takes the lowest value in each quarter
  of the run. That must not rise in both the third and the fourth quarter, by one descriptor or by a tenth plus 256
  KiB. Runs with fewer than 200 faults are not judged.

A pause is the longest time between two rounds during a fault, as the host sees it. For a death it includes the
guest's boot. For each kind of fault, the soak prints the median and the maximum on the struck nodes, and the maximum
on the others. `build/soak/report.json` also has each kind of pair, each fault and each sample of memory. `build/soak`
has the logs. After a failure, the last line is the command that repeats the run. The seed decides the faults and the
writes, but not their timing.
"""
import sys
from pathlib import Path

_TESTS = Path(__file__).resolve().parents[2]
sys.path += [str(_TESTS / "cluster"), str(_TESTS / "demo")]


class SoakFailed(Exception):
    """csvfs has broken a promise."""


def require(condition: object, text: str) -> None:
    if not condition:
        raise SoakFailed(text)
