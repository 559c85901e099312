# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm cluster, volume add and doctor, on nodes that have nothing but the programs, sshd and Debian's corosync."""
import json
import re
import signal
import subprocess

import pytest

from commands import adm, refused
from conftest import run_cluster
from daemons import kill_pids
from harness import Cluster
from harness.instance import BIN
from harness.shell import run
from harness.wait import wait_until

CONF = "/etc/corosync/corosync.conf"
AUTHKEY = "/etc/corosync/authkey"
PSK = "/etc/csvfs/tls/keys.psk"
SETTINGS = "/etc/csvfs/csvfs.conf"
POINT = "/run/csv/new vol"
FSTAB = "# the administrator's\n/dev/vda1 / ext4 defaults 0 1\n"
# What matters of the file that Debian's package installs and starts. The test bed may not move processes to a cgroup.
SAMPLE = """\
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
STORAGES = """\
csvfs: fine
\tpath /csv/vol1/pve

csvfs: astray
\tpath /csv/vol10
\tnodes n2,n1

csvfs: elsewhere
\tpath /csv/vol2
\tnodes n10

csvfs: off
\tdisable
\tpath /csv/vol2

dir: local
\tpath /var/lib/vz

csvfs: last
\tdisable 0
\tpath /csv/vol2
"""
WRITER = """
import os, select, sys
count = 0
while not select.select([sys.stdin], [], [], 0.05)[0]:
    with open(f"{sys.argv[1]}/file{count}", "w") as file:
        file.write(str(count))
        file.flush()
        os.fsync(file.fileno())
    count += 1
print(count)
"""
# Runs a command on a terminal, and types the password whenever it is asked for.
TYPIST = """
import os, pty, sys
pid, terminal = pty.fork()
if not pid:
    os.execv(sys.argv[2], sys.argv[2:])
try:
    while said := os.read(terminal, 4096):
        os.write(1, said)
        if b"password:" in said:
            os.write(terminal, sys.argv[1].encode() + b"\\n")
except OSError:
    pass
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"""
OWN_SBIN = """
mkdir -p /run/sbin/up /run/sbin/work
mount -n -t overlay -o lowerdir=/usr/sbin,upperdir=/run/sbin/up,workdir=/run/sbin/work overlay /usr/sbin
rm -f /usr/sbin/csvadm /usr/sbin/mount.csvfs
"""
NET6 = "fd00:c5::"


def start_sshd(cluster, node, programs=BIN):
    """Root logs in from node to node with a key of this test, and over IPv6 only with a password."""
    key = cluster.state / "ssh-key"
    node.path("/run/sshd").mkdir(exist_ok=True)
    node.path("/etc/ssh/ssh_config").write_text(
        f"Host {NET6}*\nBatchMode no\nHost *\n"
        f"IdentityFile {key}\nIdentitiesOnly yes\nIdentityAgent none\nUserKnownHostsFile {key}.hosts\nBatchMode yes\n"
        "KexAlgorithms curve25519-sha256\nLogLevel QUIET\n")
    node.path("/etc/ssh/sshd_config").write_text(
        f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\nPasswordAuthentication no\n"
        "Subsystem sftp internal-sftp\n"
        f"SetEnv PATH={programs}:/usr/sbin:/usr/bin:/sbin:/bin\n"
        f"Match Address {NET6}/64\nPubkeyAuthentication no\nPasswordAuthentication yes\nPermitRootLogin yes\n")
    node.spawn("sshd", ["/usr/sbin/sshd", "-D", "-e"])
    wait_until(f"sshd of {node.name}", node.path("/run/sshd.pid").exists, 20, dead=node.dead_reason("sshd"))


@pytest.fixture(scope="module")
def machines(request, instance_name):
    for cluster in run_cluster(request, Cluster(f"{instance_name}-setup", use_csvfs=False, token_ms=3000)):
        key = cluster.state / "ssh-key"
        run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key])
        key.with_suffix(".hosts").write_text("* " + key.with_suffix(".pub").read_text())
        cluster.at_once(cluster.nodes, lambda node: start_sshd(cluster, node))
        yield cluster


def stop(node, *programs, number=signal.SIGTERM):
    for program in programs:
        node.signal(node.named(program), number)
        wait_until(f"{program} to end", lambda name=program: not node.named(name), 30)


def reinstall(node):
    """The node as the package leaves it: corosync runs the sample."""
    stop(node, "csvlockd-watch", "csvlockd", "corosync")
    node.run(["sh", "-c", "rm -rf /etc/corosync/* /etc/csvfs/*"])
    node.path(CONF).write_text(SAMPLE)
    node.path("/etc/fstab").write_text(FSTAB)
    node.run(["corosync"])


def text(node, path):
    return node.path(path).read_text()


def doctor(node, *luns):
    """The exit code, and the findings that are not `ok` by their check."""
    done = node.run([BIN / "csvadm", "doctor", "--json", *luns], check=False, timeout=120)
    report = json.loads(done.stdout)
    found = [finding for finding in report["findings"] if finding["status"] != "ok"]
    assert all(finding["fix"] for finding in found)
    errors = any(finding["status"] == "error" for finding in found)
    assert (done.returncode, report["healthy"]) == (int(errors), not errors)
    return done.returncode, {finding["check"]: finding for finding in found}


def assert_cluster(nodes):
    """These nodes have the same files, and their corosync runs with them."""
    for path in (CONF, AUTHKEY, PSK):
        assert len({node.path(path).read_bytes() for node in nodes}) == 1, path
    for node in nodes:
        state = node.run(["corosync-quorumtool", "-s"]).stdout
        assert f"Expected votes:   {len(nodes)}\n" in state and f"Total votes:      {len(nodes)}\n" in state, state
        assert ("2Node" in state) == ("two_node: 1" in text(node, CONF)) == (len(nodes) == 2), state


def corosync_of(*nodes):
    return [(node.named("corosync"), node.run(["ls", "-l", "--full-time", "/etc/corosync"]).stdout) for node in nodes]


def test_existing_cluster_is_adopted_unchanged(machines):
    """Runs first, while the test bed's own corosync is up."""
    n1, n2, _ = machines.nodes
    before = corosync_of(n1, n2)
    mine = "# mine\n[Node]\nrealtime = no\n"
    n1.path(SETTINGS).write_text(mine)
    refused(n1, 9, "cluster", "init", "other", parts=(machines.instance.name,))
    assert not n1.path(PSK).exists()

    assert adm(n1, "cluster", "init", "--migration-address", n1.address("mig"))["adopted"]
    joined = adm(n2, "cluster", "join", n1.address("clus"))
    assert joined["adopted"] and joined["migration_address"] == n2.address("mig")
    assert text(n1, SETTINGS) == f"{mine}\n[migration]\naddress = {n1.address('mig')}\ntls = yes\n"
    assert text(n1, PSK) == text(n2, PSK)
    assert adm(n2, "status")["node"]["cluster"] == machines.instance.name
    refused(n1, 9, "cluster", "remove", "n3", parts=("does not manage",))

    adm(n2, "cluster", "leave")
    assert not n2.named("csvlockd") and not n2.path(PSK).exists()
    assert corosync_of(n1, n2) == before


def test_doctor_advises_the_tool_that_made_the_cluster(machines):
    """Another tool has made a cluster of n1 and n2, and n2 is offline."""
    n1 = machines.nodes[0]
    for node in machines.nodes:
        stop(node, "csvlockd-watch", "csvlockd", "corosync")
    nodes = "".join(f"node {{\nname: {node.name}\nnodeid: {number}\nring0_addr: {node.address('clus')}\n}}\n"
                    for number, node in enumerate(machines.nodes[:2], 1))
    conf = re.sub(r"(?s)nodelist \{.*?\n\}", f"nodelist {{\n{nodes}}}", SAMPLE).replace("debian", "theirs")
    n1.path(CONF).write_text(conf)
    n1.run(["corosync"])
    found = wait_until("corosync to answer", lambda: "corosync" not in (now := doctor(n1)[1]) and now, 30)
    assert all("the tools that made the cluster" in found[check]["fix"] for check in ("two-node", "members"))
    assert not {"cluster-id", "lost-vms"} & found.keys()

    shared = n1.path("/etc/pve/corosync.conf")
    shared.parent.mkdir()
    try:
        shared.write_text(conf)
        n1.path(SETTINGS).write_text("[timeouts]\nisolation_ms = 30000\n")
        found = doctor(n1)[1]
        assert "pvecm qdevice setup" in found["two-node"]["fix"] and "pvecm delnode" in found["members"]["fix"]
        assert {"cluster-id", "lost-vms", "isolation"} <= found.keys()
        n1.path(SETTINGS).write_text("[node]\nkill_lost_vms = yes\n")
        for length, warned in ((33, {"cluster-id"}), (32, set())):
            shared.write_text(conf.replace("version: 2", f"version: 2\ncsvfs_id: {'a' * length}"))
            assert {"cluster-id", "lost-vms", "isolation"} & doctor(n1)[1].keys() == warned
        shared.with_name("storage.cfg").write_text(STORAGES)
        n1.path("/etc/fstab").write_text(FSTAB + "/run/no-lun /csv/vol1 csvfs noauto 0 0\n")
        findings = json.loads(n1.run([BIN / "csvadm", "doctor", "--json"], check=False).stdout)["findings"]
        assert [each["message"].split()[2] for each in findings if each["check"] == "storage"] == ["astray", "last"]
        assert [each["fix"] for each in findings if each["check"] == "plugin"] == ["install csvfs-pve"]
    finally:
        n1.path("/etc/fstab").write_text(FSTAB)
        n1.run(["rm", "-r", "/etc/pve"])


def create(machines):
    """One node with a volume."""
    n1, n2, _ = machines.nodes
    assert doctor(n1)[1]["corosync"]["status"] == "error"
    refused(n1, 2, "cluster", "init", "hv", parts=("--address", n1.address("clus")))
    refused(n1, 2, "cluster", "init", "hv", "--address", n2.address("clus"), parts=("not an address of this node",))
    refused(n2, 5, "cluster", "join", n1.address("clus"), parts=("cluster init",))
    refused(n1, 2, "cluster", "init", "hv", "--lock", "gfs", parts=("cpg or dlm",))
    refused(n1, 2, "volume", "add", "/dev/sdz", POINT, "--open-iscsi", parts=("URL",))
    n1.run(["install", "-D", "/dev/stdin", "/etc/dlm/dlm.conf"], input="enable_fencing = 0\n")
    refused(n1, 3, "cluster", "init", "hv", "--lock", "dlm", parts=("enable_fencing = 0",))
    n1.run(["rm", "-r", "/etc/dlm"])
    assert text(n1, CONF) == SAMPLE

    made = adm(n1, "cluster", "init", "hv", "--address", n1.address("clus"), "--migration-address", n1.address("mig"))
    assert made["quorate"] and not made["adopted"]
    assert text(n1, CONF + ".before-csvfs") == SAMPLE
    assert [n1.path(path).stat().st_mode & 0o777 for path in (AUTHKEY, PSK)] == [0o400, 0o600]
    keys = [n1.path(path).read_bytes() for path in (AUTHKEY, PSK)]
    assert adm(n1, "cluster", "init", "hv") == made
    assert [n1.path(path).read_bytes() for path in (AUTHKEY, PSK)] == keys
    refused(n1, 9, "cluster", "init", "other", parts=("already belongs",))

    refused(n1, 9, "volume", "add", machines.lun, POINT, parts=("csvadm format",))
    adm(n1, "format", machines.lun, "--name", "vol1", "--cluster", "hv", "--journal", "8M", "--slots", "4")
    refused(n1, 2, "volume", "add", machines.lun, POINT, "-o", "nonsense", parts=("nonsense",))
    refused(n1, 2, "volume", "add", machines.lun, POINT, "-o", "foreground", parts=("would block",))
    refused(n1, 3, "volume", "add", machines.lun, "/run", parts=("not empty",))
    assert text(n1, "/etc/fstab") == FSTAB
    for _ in range(2):
        adm(n1, "volume", "add", machines.lun, POINT + "/")
        assert text(n1, "/etc/fstab") == f"{FSTAB}{machines.lun} /run/csv/new\\040vol csvfs _netdev,nofail 0 0\n"
    entry, = json.loads(n1.run(["findmnt", "--fstab", "--json", "-t", "csvfs"]).stdout)["filesystems"]
    assert (entry["source"], entry["target"]) == (machines.lun, POINT)


def grow(machines):
    """n2 makes a cluster of its own by mistake. Then two nodes join at once, and n3 fails halfway and tries again."""
    n1, n2, n3 = machines.nodes
    adm(n2, "cluster", "init", "hv", "--address", n2.address("clus"), "--name", "n1")  # as on a cloned system
    for command in (["volume", "add"], ["mount"]):
        refused(n2, 9, *command, machines.lun, POINT, parts=("mounted by n1", "cluster join"))
    adm(n2, "cluster", "leave")

    n3.path(AUTHKEY + ".csvfs-new").mkdir()
    codes = machines.at_once([n2, n3], lambda node: node.run(
        [BIN / "csvadm", "cluster", "join", n1.address("clus")], check=False, timeout=120).returncode)
    assert codes[1] != 0 and "name: n3" in text(n1, CONF) and text(n3, CONF) == SAMPLE
    n3.path(AUTHKEY + ".csvfs-new").rmdir()
    assert adm(n3, "cluster", "join", n1.address("clus"), timeout=120)["migration_address"] == n3.address("mig")
    if codes[0]:  # n3 came first, and n2 was told to wait for it
        adm(n2, "cluster", "join", n1.address("clus"), timeout=120)
    assert_cluster([n1, n2, n3])
    for node in (n2, n3):
        adm(node, "volume", "add", machines.lun, POINT)


def examine(machines):
    """doctor is content, and then finds each fault."""
    n3 = machines.node("n3")
    code, found = doctor(n3)
    of_the_host = {"kvm", "hooks", "mount-helper", "dlm"}
    assert code == 0 and all(check in of_the_host or found[check]["area"] == "libvirt" for check in found), found
    n3.path(PSK).chmod(0o644)
    n3.path(SETTINGS).write_text(text(n3, SETTINGS) + "adress = 1\n")
    n3.path("/etc/libvirt/qemu").mkdir(parents=True, exist_ok=True)
    n3.path("/etc/libvirt/qemu.conf").write_text('#lock_manager = "csv"\n')
    n3.path("/etc/libvirt/qemu/web1.xml").write_text(f"<source file='{POINT}/web1.img'/>")
    code, found = doctor(n3, machines.lun.replace(machines.instance.iqn, "iqn.2026-01.org.example:none"))
    assert code == 1
    assert [found[check]["status"] for check in ("tls", "login", "lock-manager")] == ["error"] * 3
    assert found["configuration"]["status"] == "warning" and "address" in found["configuration"]["message"]
    assert f"  fix:   {found['tls']['fix']}\n" in n3.run([BIN / "csvadm", "doctor"], check=False).stdout
    assert n3.path(PSK).stat().st_mode & 0o777 == 0o644


def stop_sshd(node):
    node.signal([node.pid_of("sshd")], signal.SIGTERM)
    wait_until("sshd to end", lambda: not node.pid_of("sshd"), 30)


def hide_csvadm(machines):
    """n2's ssh fails, and then does not find csvadm, as after make install PREFIX=/opt. n2 is healthy all the time."""
    _, n2, n3 = machines.nodes
    leave = [BIN / "csvadm", "cluster", "leave"]
    n2.run(["sh", "-ec", OWN_SBIN])
    stop_sshd(n2)
    said = n3.run(leave, check=False).stderr
    assert "ssh root@" in said and "cluster remove" not in said, said
    start_sshd(machines, n2, programs="/nowhere")
    said = n3.run(leave, check=False).stderr
    assert "root's PATH" in said and "cluster remove" not in said, said
    n2.run(["ln", "-s", BIN / "csvadm", "/usr/sbin/mount.csvfs"])


def shrink(machines):
    """n3 leaves. n2 dies and is removed."""
    n1, n2, n3 = machines.nodes
    refused(n3, 3, "cluster", "leave", parts=("csvadm volume remove",))
    refused(n1, 3, "cluster", "remove", "n3", parts=("cluster leave",))
    adm(n3, "vhd", "create", f"{POINT}/disk.vhd", "--size", "4M")
    with open(n3.path(f"{POINT}/disk.vhd"), "r+b"):
        refused(n3, 3, "cluster", "leave", parts=("node drain",))
        refused(n3, 3, "volume", "remove", "vol1")
    assert "csvfs" in text(n3, "/etc/fstab")
    adm(n3, "volume", "remove", "vol1")
    assert text(n3, "/etc/fstab") == FSTAB
    for node in (n3, n1):
        good = node.path(CONF).read_bytes()
        node.path(CONF).write_bytes(good + "# Zürich\n".encode("latin-1"))
        refused(n3, 2, "cluster", "leave", parts=("not UTF-8",))
        assert n3.named("corosync")
        node.path(CONF).write_bytes(good)
    hide_csvadm(machines)
    assert adm(n3, "cluster", "leave", timeout=120)["left"] == "hv"
    assert text(n3, CONF) == SAMPLE and not n3.path(AUTHKEY).exists() and not n3.path(PSK).exists()
    assert not n3.named("corosync") and not n3.named("csvlockd")
    assert_cluster([n1, n2])

    adm(n2, "umount", POINT)
    refused(n2, 3, "cluster", "leave", parts=("/etc/fstab",))
    stop(n2, "csvlockd-watch", "corosync")
    wait_until("n2 to be offline", lambda: "offline" in doctor(n1)[1].get("members", {}).get("message", ""), 60)
    refused(n3, 5, "cluster", "join", n1.address("clus"), parts=("corosync does not run",))
    stop_sshd(n2)
    refused(n3, 6, "cluster", "join", n1.address("clus"), parts=("ssh root@", "cluster remove n2"))
    assert [node["name"] for node in adm(n1, "cluster", "remove", "n2")["nodes"]] == ["n1"]
    assert_cluster([n1])
    adm(n2, "volume", "remove", POINT)
    adm(n2, "cluster", "leave")
    assert text(n2, CONF) == SAMPLE
    assert_cluster([n1])
    start_sshd(machines, n2)


def cut_power(machines, node):
    """The volume is left as after a power cut. corosync goes on, because its start takes seconds."""
    stop(node, "csvlockd-watch", "csvlockd", number=signal.SIGKILL)
    kill_pids(node, node.named("csvfs"))
    node.run(["umount", "-i", "-l", POINT])
    node.run(["rm", "-r", "/run/csvfs/mounts"])
    machines.target.stop()
    machines.target.start()


def recover(machines):
    """A cluster recovers its own slots, also without an id, as in the last release. Another one must take them over."""
    n1, n2, _ = machines.nodes
    for keep_id in (True, False):
        cut_power(machines, n1)
        if not keep_id:
            n1.run(["corosync-cmapctl", "-d", "totem.csvfs_id"])
            assert "csvfs_id" not in n1.run(["corosync-cmapctl"]).stdout
        adm(n1, "cluster", "init")
        adm(n1, "mount", machines.lun, POINT)
    cut_power(machines, n1)
    adm(n2, "cluster", "init", "hv", "--address", n2.address("clus"))
    refused(n2, 9, "mount", machines.lun, POINT, parts=("mounted by n1", "-o takeover"))
    adm(n2, "volume", "add", machines.lun, POINT, "-o", "takeover")
    assert "csvfs" in text(n2, "/etc/fstab") and "takeover" not in text(n2, "/etc/fstab")
    assert text(n2, f"{POINT}/file0") == "0"
    adm(n2, "volume", "remove", POINT)


def test_cluster_grows_and_shrinks_under_a_mounted_volume(machines):
    n1, _, n3 = machines.nodes
    machines.at_once(machines.nodes, reinstall)
    wait_until("corosync to answer", lambda: not n3.run(["corosync-cmapctl"], check=False).returncode, 30)
    n3.signal(n3.named("corosync"), signal.SIGSTOP)
    with n3.popen([BIN / "csvadm", "doctor"], stdout=subprocess.PIPE, text=True) as waiting:
        try:
            create(machines)
            assert "corosync does not answer" in waiting.communicate(timeout=60)[0]
        finally:
            n3.signal(n3.named("corosync"), signal.SIGCONT)
    incarnation = adm(n1, "status")["volumes"][0]["incarnation"]
    with n1.popen(["/usr/bin/python3", "-c", WRITER, POINT], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        grow(machines)
        assert machines.node("n2").run(["cat", f"{POINT}/file0"]).stdout == "0"
        examine(machines)
        shrink(machines)
        count = int(writer.communicate(timeout=60)[0])
    assert [text(n1, f"{POINT}/file{number}") for number in range(count)] == [str(number) for number in range(count)]
    volume, = adm(n1, "status")["volumes"]
    assert (volume["state"], volume["incarnation"]) == ("online", incarnation)
    recover(machines)
    adm(n1, "volume", "remove", POINT)
    adm(n1, "cluster", "leave")
    assert text(n1, CONF) == SAMPLE


def test_join_over_ipv6_with_a_password(machines):
    """The new node prefers a temporary address for its connections, and that must not get into the node list."""
    n1, _, n3 = machines.nodes
    machines.at_once([n1, n3], reinstall)
    for node in (n1, n3):
        for name, value in (("accept_dad", "0"), ("use_tempaddr", "2")):
            node.run(["tee", f"/proc/sys/net/ipv6/conf/clus0/{name}"], input=value)
        node.run(["ip", "address", "add", f"{NET6}{node.number}/64", "dev", "clus0", "nodad", "mngtmpaddr"])
    assert "temporary" in n3.run(["ip", "address", "show", "clus0"]).stdout
    password = (machines.state / "ssh-key.pub").read_text().split()[1][-20:]
    assert n1.run(["findmnt", "-n", "-o", "FSTYPE", "/etc"]).stdout.split()[-1] == "overlay"  # not the host's
    n1.run(["chpasswd", "--crypt-method", "SHA512"], input=f"root:{password}\n")

    adm(n1, "cluster", "init", "six", "--address", f"{NET6}1")
    said = n3.run(["/usr/bin/python3", "-c", TYPIST, password, BIN / "csvadm", "cluster", "join", f"[{NET6}1]"],
                  timeout=120).stdout
    assert said.count("password:") == 1
    assert_cluster([n1, n3])
    assert f"ring0_addr: {NET6}3\n" in text(n1, CONF) and f"address = {NET6}3\n" in text(n3, SETTINGS)


def test_witness(machines):
    n1, n2, n3 = machines.nodes
    host = n3.address("clus")

    def votes(node):
        quorum = adm(node, "status")["quorum"]
        return quorum["votes"], quorum["expected_votes"], quorum["witness_state"]

    for node in machines.nodes:
        node.run(["sh", "-c", "umount -a -t fuse.csvfs || true"])
        reinstall(node)
    adm(n1, "cluster", "init", "hv", "--address", n1.address("clus"))
    refused(n1, 2, "cluster", "witness", "add", host, parts=("a cluster of 1",))
    adm(n2, "cluster", "join", n1.address("clus"))
    before = text(n1, CONF)
    refused(n1, 2, "cluster", "witness", "add", n2.address("clus"), parts=("is a node",))
    refused(n1, 2, "cluster", "witness", "add", "a}b")
    refused(n1, 6, "cluster", "witness", "add", host, parts=("port 5403",))
    assert text(n1, CONF) == before

    n3.run(["mkdir", "-p", "/run/corosync-qnetd"])
    n3.spawn("qnetd", ["corosync-qnetd", "-f", "-4", "-s", "off", "-l", host])
    wait_until("the witness", lambda: ":5403" in n3.run(["ss", "-ltn"]).stdout)
    for node in (n1, n2):
        assert adm(node, "cluster", "witness", "add", host)["witness"] == host
        assert votes(node) == (3, 3, "voting") and "witness" not in doctor(node)[1]

    # One node boots alone, which two_node does not allow.
    for node in (n1, n2):
        stop(node, "csvlockd-watch", "csvlockd", "corosync-qdevic", "corosync")
    adm(n2, "cluster", "init")
    wait_until("quorum", lambda: adm(n2, "status")["node"]["quorate"], 60)
    adm(n1, "cluster", "init")
    wait_until("all votes", lambda: votes(n1) == (3, 3, "voting"), 60)

    stop(n3, "corosync-qnetd")
    wait_until("the vote to go", lambda: votes(n1) == (2, 3, "no vote"), 60)
    assert "no vote" in doctor(n1)[1]["witness"]["message"]
    assert "csvfs_cluster_witness_voting 0" in n1.run([BIN / "csvadm", "metrics"]).stdout
    n1.path(CONF).write_text(text(n1, CONF).replace("quorum {", "quorum {\n    two_node: 1"))
    assert "two_node is set beside" in doctor(n1)[1]["witness"]["message"]
    for _ in range(2):
        assert adm(n1, "cluster", "witness", "remove")["witness"] is None
    assert_cluster([n1, n2])
    assert not n1.named("corosync-qdevic") and not n2.named("corosync-qdevic")
