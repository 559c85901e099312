# SPDX-License-Identifier: GPL-2.0-or-later
"""Starts what `make lab-bench` compares: two builds of csvfs, GFS2, OCFS2 and the bare FUSE server."""
import signal

from harness import csvfs
from harness.instance import BIN, MOUNT_POINT
from speed.candidates import BUILDS

LIMIT_S = 900


def mount_gfs2(lab, disk, point):
    """A GFS2 on a LUN, on the first two machines."""
    one, two = lab.nodes[:2]
    one.run(["mkfs.gfs2", "-O", "-p", "lock_dlm", "-t", f"{lab.instance.name}:bench", "-j", "2", "-J", "32", disk],
            timeout=LIMIT_S)
    for node in (one, two):
        node.run(["sh", "-c", 'modprobe gfs2 && mkdir -p "$1" && mount -t gfs2 -o noatime "$0" "$1"', disk, point],
                 timeout=LIMIT_S)


def mount_ocfs2(lab, disk, point):
    """The same with OCFS2.

    The stack "pcmk" needs no Pacemaker. It makes OCFS2 use dlm_controld like the others. With OCFS2's own stack, POSIX
    locks would not reach other nodes.
    """
    one, two = lab.nodes[:2]
    for node in (one, two):
        node.run(["sh", "-c", "modprobe -a ocfs2 ocfs2_stack_user && echo pcmk >/sys/fs/ocfs2/cluster_stack"])
    two.run(["mkfs.ocfs2", "--quiet", "--force", "--cluster-stack=pcmk", f"--cluster-name={lab.instance.name}",
             "-N", "2", "-J", "size=32M", disk], timeout=LIMIT_S)
    for node in (two, one):
        node.run(["sh", "-c", 'mkdir -p "$1" && mount -i -t ocfs2 -o noatime,cluster_stack=pcmk "$0" "$1"',
                  disk, point], timeout=LIMIT_S)


def serve_bare(lab, disk, threads):
    """Shows a LUN through the bare FUSE server on the first machine, and returns the file. 0 threads: io_uring."""
    node, role = lab.nodes[0], f"bare-fuse-{threads}"
    point = f"/run/{role}"
    node.run(["touch", point])
    node.spawn(role, [BIN / "bare-fuse", disk, point, threads])
    lab.wait_until(f"{role} to mount", lambda: node.mounted(point), 10, dead=node.dead_reason(role))
    return point


class Builds:
    """Runs one build of csvfs at a time on all machines, because a machine has only one csvlockd.

    `disks` gives the LUN of each build. A build formats its LUN when it runs for the first time.
    """

    def __init__(self, lab, disks):
        self.lab, self.disks = lab, disks
        self.running = None
        self.formatted = set()

    def use(self, name):
        if name == self.running:
            return
        lab, disk = self.lab, self.disks[name]
        if self.running:
            lab.at_once(lab.nodes, lambda node: csvfs.csvadm(node, ["umount", MOUNT_POINT]))
            lab.at_once(lab.nodes, self.stop_lockd)
        lab.at_once(lab.nodes, lambda node: self.start_lockd(node, BUILDS[name]))
        if name not in self.formatted:
            csvfs.format_volume(lab.nodes[0], disk, lab.instance.name, lab.format_options)
            self.formatted.add(name)
        csvfs.mount(lab.nodes[-1], disk)  # Cluster.mount() explains the order
        lab.at_once(lab.nodes[:-1], lambda node: csvfs.mount(node, disk))
        self.running = name

    def stop_lockd(self, node):
        node.signal([node.pid_of("csvlockd")], signal.SIGTERM)
        self.lab.wait_until(f"csvfs and csvlockd of {node.name} to end",
                            lambda: not node.named("csvfs|csvlockd"), 10, every=0.2)

    @staticmethod
    def start_lockd(node, folder):
        node.bin = folder
        node.variables = {"PATH": f"{folder}:/usr/sbin:/usr/bin"}
        csvfs.begin_lockd(node)
        csvfs.wait_lockd(node)
