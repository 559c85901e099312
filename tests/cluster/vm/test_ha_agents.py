# SPDX-License-Identifier: GPL-2.0-or-later
"""The agents for Pacemaker, called as Pacemaker calls them. test_ha.py has the tests with Pacemaker itself."""
import signal

import pytest

from agents import Agent, errno_of, holder
from commands import adm, findings, volume
from daemons import crash, keepers_of, kill_pids, kill_program, lockd_pids, pid_of, server_at, stop_pids, traced
from daemons import wait_gone
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.wait import Strict
from havms import WAIT_S, csvfs_pids, qemus
from pacemaker import AGENTS, copy_agents
from vmcommands import VMS, create, csvadm
from vmcommands import nodes  # noqa: F401

BEFORE_GIVE_UP_S = Strict(45)  # after 60 s, a csvfs without csvlockd withdraws anyway
SECOND = "/run/csv/vol2"
SUCCESS, FAILED, NOT_INSTALLED, NOT_CONFIGURED, NOT_RUNNING = 0, 1, 5, 6, 7


@pytest.fixture(autouse=True)
def agents(cluster):
    cluster.at_once(cluster.nodes, copy_agents)


@pytest.fixture
def mount_second(cluster):
    """A function that mounts a second volume on a node."""
    lun = cluster.instance.lun_url(2)
    cluster.target.erase(2)
    adm(cluster.node("n3"), "format", lun, "--name", "vol2", "--cluster", cluster.instance.name, "--journal", "16M")

    def mount(node):
        node.run(["mkdir", "-p", SECOND])
        csvfs.csvadm(node, ["mount", lun, SECOND, "-o", f"log={node.dir}/csvfs-vol2.log"])

    yield mount
    for node in cluster.nodes:
        if node.mounted(SECOND):
            node.run(["csvadm", "umount", SECOND], check=False)


def fence(node, **options):
    return node.run([f"{AGENTS}/fence_csvfs"], input="".join(f"{key}={value}\n" for key, value in options.items()),
                    check=False, timeout=WAIT_S)


def act(node, action, name="web1", **more):
    parameters = {"name": name, "definition": f"{VMS}/{name}/{name}.ini", **more}
    env = node.environment() | {f"OCF_RESKEY_{key}": value for key, value in parameters.items()}
    return node.run([f"{AGENTS}/vm", action], env=env, check=False, timeout=WAIT_S).returncode


# Safety rules: A1
def test_fence_covers_every_volume(cluster, place, mount_second):
    n1, n2, n3 = cluster.nodes
    mount_second(n1)
    with Agent(n1) as victim:
        for name, path in (("first", f"{place}/disk.img"), ("second", f"{SECOND}/disk.img")):
            victim.open(name, path, "O_RDWR|O_CREAT")
            victim.pwrite(name, "old", 0)
            victim.fsync(name)
        assert fence(n2, action="status", plug="n1").returncode == 0
        # The victim learns nothing, and only it has the second volume.
        stopped = csvfs_pids(n1)
        stop_pids(n1, stopped)
        refusal = fence(n2, action="off", plug="n1", timeout=5)
        assert refusal.returncode == 1 and "mount it on another" in refusal.stderr
        warning = findings(n2)["unrecovered"]
        assert warning["status"] == "warning" and "volume vol2" in warning["message"] and "n1" in warning["message"]
        mount_second(n3)
        assert fence(n2, action="off", nodename="n1", agent="fence_csvfs").returncode == 0
        assert fence(n2, action="status", plug="n1").returncode == 2 and "unrecovered" not in findings(n2)
        n1.signal(stopped, signal.SIGCONT)
        for name in ("first", "second"):
            assert errno_of(victim.pwrite, name, "new", 0) or errno_of(victim.fsync, name)
    assert n3.run(["cat", f"{place}/disk.img", f"{SECOND}/disk.img"]).stdout == "oldold"


# Safety rules: A1
def test_fence_needs_a_volume_and_quorum(cluster):
    n1, n2, n3 = cluster.nodes
    assert fence(n1, action="list").stdout.split() == ["n1", "n2", "n3"]
    adm(n1, "umount", MOUNT_POINT)
    assert fence(n1, action="list").stdout == ""
    assert "no working csvfs volume" in fence(n1, action="off", plug="n2").stderr
    assert csvfs.volume_state(n2) == "online"
    # A node without mounts is fenced at once, and mounts again without being unfenced.
    n3.run([f"{AGENTS}/fence_csvfs", "-o", "off", "-n", "n1"])
    csvfs.mount(n1, cluster.lun)
    assert fence(n3, action="on", plug="n1").returncode == 0 and fence(n3, action="monitor").returncode == 0

    for options in ({"plug": "n9"}, {"plug": "--help"}, {}, {"plug": "n2", "action": "reboot"},
                    {"plug": "n2", "timeout": "soon"}):
        refusal = fence(n3, **options)
        assert refusal.returncode == 1 and len(refusal.stderr.splitlines()) == 1, options

    incarnation = volume(n2)["incarnation"]
    cluster.net_cut("n1")
    cluster.wait_members(["n1"], ["n1"], quorate=False)
    assert fence(n1, action="off", plug="n2", timeout=1).returncode == 1
    cluster.wait_until("n2 to be online", lambda: csvfs.volume_state(n2) == "online", WAIT_S)

    # The failed fence must not take effect when the node returns.
    cluster.wait_until("n1 to be recovered", lambda: fence(n3, action="status", plug="n1").returncode == 2, WAIT_S)
    with holder(n1):
        cluster.net_heal("n1")
        cluster.wait_until("n1 to hear of its fence", lambda: csvfs.volume_state(n1) == "fenced", WAIT_S)
    adm(n1, "node", "rejoin")
    assert volume(n2)["state"] != "fenced" and volume(n2)["incarnation"] == incarnation


def test_package_can_be_removed_after_pacemaker_has_exited(cluster):
    """After a fence, Pacemaker exits without stopping the node's agent."""
    n1 = cluster.nodes[0]
    n1.run([f"{AGENTS}/node", "start"])
    removal = n1.run(["sh", ROOT / "debian" / "csvfs-ha.prerm", "remove"], check=False)
    n1.run([f"{AGENTS}/node", "stop"])
    assert removal.returncode == 0, removal


@pytest.mark.qemu
def test_ocf_tester(nodes, tmp_path):  # noqa: F811
    n1 = nodes[0]
    definition = create(n1, tmp_path, "web1")["definition"]
    for words in (["-o", "name=web1", "-o", f"definition={definition}", "-o", "shutdown_timeout=0", f"{AGENTS}/vm"],
                  [f"{AGENTS}/node"]):
        done = n1.run(["ocf-tester", "-n", "tested", *words], check=False, timeout=120)
        assert done.returncode == 0 and "passed all tests" in done.stdout, done
    # A mark that cannot be written does not fail a healthy VM.
    n1.run(["mount", "-n", "-t", "tmpfs", "-o", "ro", "tmpfs", "/run/csvfs/ha"])
    results = act(n1, "start"), act(n1, "monitor")
    n1.run(["umount", "-n", "/run/csvfs/ha"])
    assert results == (SUCCESS, SUCCESS)
    assert act(n1, "start", "web2") == NOT_INSTALLED and act(n1, "stop", "web2") == SUCCESS
    for wrong in ({"name": "../web1"}, {"definition": "web1.ini"}, {"shutdown_timeout": "-1"}):
        assert act(n1, "validate-all", **wrong) == NOT_CONFIGURED


@pytest.mark.qemu
def test_stop_does_not_fail_for_its_parameters(cluster, nodes, tmp_path):  # noqa: F811
    """A failed stop fences the node. Pacemaker may stop a deleted resource without any parameter."""
    n1 = nodes[0]
    create(n1, tmp_path, "web1")
    assert act(n1, "start") == SUCCESS
    for resource in ("another", "csvfs-vm-web2"):
        n1.run(["env", f"OCF_RESOURCE_INSTANCE={resource}", f"{AGENTS}/vm", "stop"])
    assert act(n1, "stop", "../web1") == SUCCESS
    assert list(qemus(cluster, "web1")) == ["n1"]
    n1.run(["env", "OCF_RESOURCE_INSTANCE=csvfs-vm-web1", "OCF_RESKEY_shutdown_timeout=soon",
            "OCF_RESKEY_CRM_meta_timeout=1000", f"{AGENTS}/vm", "stop"])
    assert not qemus(cluster, "web1")


@pytest.mark.qemu
def test_vm_on_a_dead_mount_below_the_new_one_has_failed(cluster, nodes, tmp_path):  # noqa: F811
    """The dead mount stays, because the host's filesystem has no attributes. The VM has no mark, so nobody ends it."""
    n1 = nodes[0]
    create(n1, tmp_path, "web1")
    csvadm(n1, "vm", "start", "web1")
    before = volume(n1)
    with traced(n1, lockd_pids(n1)[1], "-e", "inject=fsetxattr:error=EOPNOTSUPP"):
        kill_program(n1, "csvfs")
        cluster.wait_until("the mount to come back", lambda: (now := volume(n1)).get("state") == "online" and
                           (now["slot"], now["incarnation"]) != (before["slot"], before["incarnation"]), WAIT_S)
    assert qemus(cluster, "web1") and act(n1, "monitor") == FAILED
    assert act(n1, "stop", shutdown_timeout="0") == SUCCESS
    assert act(n1, "start") == SUCCESS and act(n1, "monitor") == SUCCESS
    assert act(n1, "stop", shutdown_timeout="0") == SUCCESS
    n1.run(["csvadm", "umount", MOUNT_POINT])
    csvfs.mount(n1, cluster.lun)


# Safety rules: A2, A3, A4
@pytest.mark.qemu
def test_one_vm_through_a_pause_and_a_fence(cluster, nodes, tmp_path):  # noqa: F811
    heir, victim, _ = nodes
    for name in ("web1", "plain"):
        create(victim, tmp_path, name)
    assert act(victim, "start") == SUCCESS
    plain = csvadm(victim, "vm", "start", "plain")["pid"]
    assert act(heir, "start") == FAILED and act(heir, "monitor") == NOT_RUNNING and act(heir, "stop") == SUCCESS
    assert list(qemus(cluster, "web1")) == [victim.name]

    stopped = csvfs_pids(victim)
    stop_pids(victim, stopped)
    assert act(victim, "monitor") == SUCCESS
    victim.signal(stopped, signal.SIGCONT)

    assert fence(heir, action="off", plug=victim.name).returncode == 0
    cluster.wait_until("csvfs to end the VM", lambda: not qemus(cluster, "web1"), WAIT_S)
    assert act(victim, "monitor") == NOT_RUNNING and qemus(cluster, "plain") == {victim.name: plain}
    assert act(victim, "monitor", "plain") == FAILED
    assert act(heir, "start") == SUCCESS

    # The other VM keeps the fenced mount alive, and csvadm status lists it with the directory of the new one.
    victim.run(["umount", "-l", MOUNT_POINT])
    csvfs.mount(victim, cluster.lun)
    create(heir, tmp_path, "web2")
    assert act(victim, "start", "web2") == SUCCESS and act(victim, "monitor", "web2") == SUCCESS
    kill_pids(victim, [plain])


@pytest.mark.qemu
def test_idle_node_without_corosync_notices_its_fence(cluster, nodes, tmp_path):  # noqa: F811
    """Pacemaker dies with corosync, no message can arrive, and no write runs into the reservation."""
    victim = nodes[1]
    create(victim, tmp_path, "web1")
    assert act(victim, "start") == SUCCESS
    for verb in ("freeze", "thaw"):  # leaves nothing to be written
        csvadm(victim, "volume", verb, "vol1")
    kill_program(victim, "corosync")
    cluster.wait_until("csvfs to end the VM", lambda: not qemus(cluster, "web1"), BEFORE_GIVE_UP_S)


# Safety rules: A4
@pytest.mark.qemu
def test_vm_ends_when_the_successor_gives_up(cluster, nodes, tmp_path):  # noqa: F811
    """The node is fenced while no csvfs runs, so none withdraws the volume. Its Pacemaker would have exited."""
    heir, victim, _ = nodes
    create(victim, tmp_path, "web1")
    assert act(victim, "start") == SUCCESS
    server = pid_of(victim, "csvfs")
    keepers = keepers_of(victim, server)
    stop_pids(victim, keepers)
    victim.signal([server], signal.SIGKILL)
    assert fence(heir, action="off", plug=victim.name).returncode == 0
    victim.signal(keepers, signal.SIGCONT)
    cluster.wait_until("the node to end the VM", lambda: not qemus(cluster, "web1"), BEFORE_GIVE_UP_S)
    csvfs.wait_online(victim)


@pytest.mark.qemu
def test_domain_on_two_volumes_fails_with_either(cluster, mount_second, nodes, place, tmp_path):  # noqa: F811
    """Only libvirt lets a VM span volumes. A QEMU with libvirt's pid file stands for the domain."""
    n1, disks = nodes[0], [f"{place}/system.raw", f"{SECOND}/data.raw"]
    (tmp_path / "dom1.xml").write_text("<domain><name>dom1</name></domain>")

    def monitor():
        return n1.run(["env", f"OCF_RESKEY_config={tmp_path}/dom1.xml", BIN / "csv-ha-domain"], check=False).returncode

    def start():
        n1.run(["qemu-system-x86_64", "-name", "dom1", "-S", "-m", "32", "-nodefaults", "-display", "none",
                "-daemonize", "-pidfile", "/run/libvirt/qemu/dom1.pid",
                *(word for disk in disks for word in ("-drive", f"file={disk},format=raw,if=virtio"))])
        assert monitor() == SUCCESS
        return qemus(cluster, "dom1")

    def second_csvfs():
        cluster.wait_until("vol2 to work", lambda: not n1.run(["ls", disks[1]], check=False).returncode, WAIT_S)
        return server_at(n1, SECOND)

    create(n1, tmp_path, "web1")
    assert act(n1, "start") == SUCCESS
    bystander = qemus(cluster, "web1")
    mount_second(n1)
    n1.run(["mkdir", "-p", "/run/libvirt/qemu"])
    n1.run(["truncate", "-s", "1M", *disks])
    n1.run(["sync", *disks])
    try:
        domain = start()
        crash(n1, second_csvfs())
        successor = second_csvfs()
        assert monitor() == SUCCESS and qemus(cluster, "dom1") == domain

        kill_pids(n1, [successor])
        cluster.wait_until("the node to end the domain", lambda: not qemus(cluster, "dom1"), BEFORE_GIVE_UP_S)

        # A csvfs that is told to stop detaches its mount and lives on. Only the monitor notices that.
        remounted = second_csvfs()
        start()
        n1.signal([remounted], signal.SIGTERM)
        cluster.wait_until("vol2 to be detached", lambda: not n1.mounted(SECOND), WAIT_S)
        assert monitor() == FAILED
    finally:
        kill_pids(n1, list(qemus(cluster, "dom1").values()))
    wait_gone(n1, [remounted])
    assert act(n1, "monitor") == SUCCESS and qemus(cluster, "web1") == bystander
