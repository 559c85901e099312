# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm cluster and volume add behave as in release 0.2.0, also between a node of that release and a new one."""
import signal

import transcript
from harness.shell import run
from harness.wait import wait_until
from versions import NEW, PATH, V0_2

# What matters of the file that Debian's corosync package installs. The test bed may not move processes to a cgroup.
PACKAGED_COROSYNC_CONF = """\
totem {
    version: 2
    cluster_name: debian
}
quorum {
    provider: corosync_votequorum
}
nodelist {
    node {
        name: node1
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
}
system {
    move_to_root_cgroup: no
    allow_knet_handle_fallback: yes
}
"""


def start_sshd(node, key):
    """Root logs in from node to node with a key of this test."""
    node.path("/run/sshd").mkdir(exist_ok=True)
    node.write("/etc/ssh/ssh_config", f"IdentityFile {key}\nIdentitiesOnly yes\nIdentityAgent none\nBatchMode yes\n"
               f"UserKnownHostsFile {key}.hosts\nKexAlgorithms curve25519-sha256\nLogLevel QUIET\n")
    node.write("/etc/ssh/sshd_config", f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\n"
               f"PasswordAuthentication no\nSetEnv PATH={PATH}\n")
    node.spawn("sshd", ["/usr/sbin/sshd", "-D", "-e"])
    wait_until(f"sshd of {node.name}", node.path("/run/sshd.pid").exists, 60, dead=node.dead_reason("sshd"))


def leave_test_bed(node):
    node.signal(node.named("corosync"), signal.SIGTERM)
    wait_until(f"corosync of {node.name} to end", lambda: not node.named("corosync"), 60)
    node.run(["sh", "-c", "rm -rf /etc/corosync/* /etc/csvfs/csvfs.conf"])
    node.write("/etc/corosync/corosync.conf", PACKAGED_COROSYNC_CONF)
    node.write("/etc/fstab", "")


def test_setup_behaves_as_in_0_2(start_cluster, tmp_path):
    """The new version plays the first node in one pass, and the joining node in another."""
    cluster = start_cluster(V0_2, V0_2, use_csvfs=False, lun_size="2G")
    key = cluster.state / "ssh-key"
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key])
    key.with_suffix(".hosts").write_text("* " + key.with_suffix(".pub").read_text())
    for node in cluster.nodes:
        start_sshd(node, key)
        leave_test_bed(node)
    commands = transcript.Comparison(cluster, transcript.steps("0.2.0-setup"), tmp_path)
    n1, n2 = cluster.nodes
    n1.install(NEW)
    commands.repeat("an old node joins a new one")
    n1.install(V0_2)
    n2.install(NEW)
    commands.repeat("a new node joins an old one")
    commands.assert_compatible()
