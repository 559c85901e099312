# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm ha with real Pacemaker: the commands that cooperate with it, and restarts after a failure."""
import select
import shutil
import signal
import subprocess

import pytest

import commands
import havms
import pacemaker
import redirect
from commands import volume
from daemons import crash, kill_pids, kill_program, stop_pids
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT
from havms import WAIT_S, actions, boots, csvfs_pids, findings, protected, qemus, wait_boots, wait_restart, was_fenced
from virthost import domain_xml, has_shared_filesystems, running
from vm import bootsector
from vmcommands import BUSY, INVALID, KEPT, MISSING, VMS, create, csvadm, echo_guest, refused

pytestmark = pytest.mark.qemu

CAPABILITIES = "virt/cache/libvirt/qemu/capabilities"
DOMAIN_RESOURCE = """\
<primitive id="dom1" class="ocf" provider="heartbeat" type="VirtualDomain">
  <instance_attributes id="dom1-parameters">{parameters}</instance_attributes>
  <meta_attributes id="dom1-meta">
    <nvpair id="dom1-migrate" name="allow-migrate" value="true"/>
    <nvpair id="dom1-stickiness" name="resource-stickiness" value="100000"/>
  </meta_attributes>
  <operations>
    <op id="dom1-monitor" name="monitor" interval="10s" timeout="150s"/>
    <op id="dom1-start" name="start" interval="0s" timeout="180s"/>
    <op id="dom1-stop" name="stop" interval="0s" timeout="180s"/>
    <op id="dom1-to" name="migrate_to" interval="0s" timeout="1800s"/>
  </operations>
</primitive>"""


@pytest.fixture(scope="module")
def pacemaker_cluster(request, instance_name):
    with havms.ha_cluster(f"{instance_name}-ha", lambda: request.session.testsfailed) as cluster:
        assert csvadm(cluster.nodes[0], "vm", "ha", "setup")["fence_agents"] == ["fence_csvfs"]
        yield cluster


@pytest.fixture
def cluster(pacemaker_cluster):
    """Each test uses VMs of its own. They are stopped afterwards, on the nodes that live."""
    havms.revive(pacemaker_cluster)
    yield pacemaker_cluster
    havms.stop_vms(pacemaker_cluster)


def listed(node, name):
    return [(vm["state"], vm["node"]) for vm in csvadm(node, "vm", "ha", "list")["vms"] if vm["name"] == name]


def is_on(cluster, name, node):
    """Pacemaker and the processes agree."""
    assert listed(cluster.nodes[-1], name) == [("running", node.name)]
    cluster.wait_until(f"one QEMU of {name}", lambda: list(qemus(cluster, name)) == [node.name], WAIT_S)


def failures(node, resource):
    return [each for each in pacemaker.failures(node) if each["op_key"].startswith(f"{resource}_")]


def may_remove_package(node):
    return node.run(["sh", ROOT / "debian" / "csvfs-ha.prerm", "remove"], check=False).returncode == 0


def test_commands_cooperate(cluster, tmp_path):
    n1, n2, n3 = cluster.nodes
    create(n1, tmp_path, "web1")
    pid = csvadm(n2, "vm", "start", "web1")["pid"]
    for _ in range(2):
        enabled = csvadm(n1, "vm", "ha", "enable", "web1")
        assert (enabled["ha"], enabled["state"], enabled["node"]) == (True, "running", "n2")
    assert qemus(cluster, "web1") == {"n2": pid}
    wait_boots(cluster, "web1", 1)

    assert csvadm(n2, "migrate", "web1", "--to", "n3")["outcome"] == "moved"
    is_on(cluster, "web1", n3)
    assert csvadm(n3, "migrate", "web1", "--to", "n1", "--max-blackout", "1", status=KEPT)["outcome"] == "kept"
    is_on(cluster, "web1", n3)
    drained = csvadm(n3, "node", "drain")
    target = cluster.node(drained["migrations"][0]["to"])
    is_on(cluster, "web1", target)

    # Pacemaker's own migration avoids the drained node.
    other = n1 if target is n2 else n2
    target.run(["crm_standby", "--update", "on"])
    assert wait_restart(cluster, n3, "csvfs-vm-web1", target) is other
    assert "Pacemaker would not run web1" in refused(other, INVALID, "migrate", "web1", "--to", target.name)
    # A change of the node's attributes would have made Pacemaker plan anew in the middle of the migration.
    cluster.wait_until("the node's agent to stop", lambda: may_remove_package(target), WAIT_S, every=0.3)
    assert not may_remove_package(other)
    values = target.run(["attrd_updater", "--query", "--all", "--name", f"csvfs-volume-{volume(target)['uuid']}"])
    assert f'host="{target.name}" value="ready"' in values.stdout
    target.run(["crm_standby", "--delete"])
    csvadm(n3, "node", "undrain")
    assert boots(cluster, "web1") == 1

    assert csvadm(other, "vm", "stop", "web1")["forced"] is False
    assert listed(n3, "web1") == [("stopped", None)] and not qemus(cluster, "web1")
    pid = csvadm(n3, "vm", "start", "web1")["pid"]
    is_on(cluster, "web1", n3)
    wait_boots(cluster, "web1", 2)
    assert "runs on n3" in refused(n1, BUSY, "vm", "start", "web1")
    assert not failures(n1, "csvfs-vm-web1")
    assert "csvfs.prefer" not in n1.run(["cibadmin", "--query", "--scope", "constraints"]).stdout

    for changed in (True, False):
        assert csvadm(n1, "vm", "ha", "disable", "web1")["changed"] is changed
    assert listed(n1, "web1") == [] and qemus(cluster, "web1") == {"n3": pid}
    assert not n3.path("/run/csvfs/ha/web1.vm").exists()
    csvadm(n3, "migrate", "web1", "--to", "n1")
    csvadm(n2, "vm", "autostart", "enable", "web1")
    assert csvadm(n2, "vm", "ha", "enable", "web1")["node"] == "n1"
    assert csvadm(n3, "vm", "show", "web1")["autostart"] is None
    assert "is highly available" in refused(n3, BUSY, "vm", "autostart", "enable", "web1")
    assert boots(cluster, "web1") == 2 and not failures(n1, "csvfs-vm-web1")


def test_removal_and_doctor(cluster, tmp_path):
    n1, n2, _ = cluster.nodes
    create(n1, tmp_path, "old1")
    assert csvadm(n1, "vm", "ha", "enable", "old1")["state"] == "stopped" and not qemus(cluster, "old1")
    assert findings(n2).keys() - {"watchdog"} == {"pacemaker"} and findings(n2)["pacemaker"]["status"] == "ok"
    n1.run(["mv", f"{VMS}/old1", f"{MOUNT_POINT}/elsewhere"])
    n1.run(["crm_attribute", "--name", "no-quorum-policy", "--update", "freeze"])
    found = findings(n2)
    n1.run(["crm_attribute", "--name", "no-quorum-policy", "--delete"])
    assert found["vms"]["fix"] == "run csvadm vm ha disable old1" and "freeze" in found["quorum-policy"]["message"]
    assert "another VM named old1" in refused(n1, BUSY, "vm", "start", f"{MOUNT_POINT}/elsewhere/old1.ini")
    assert csvadm(n2, "vm", "ha", "disable", "old1")["changed"]
    assert "vms" not in findings(n2)

    for verb in ("enable", "disable"):
        assert "no VM named old1" in refused(n1, MISSING, "vm", "ha", verb, "old1")
        assert "VM is missing" in refused(n1, INVALID, "vm", "ha", verb)
        refused(n1, INVALID, "vm", "ha", verb, "a'b")
    assert "not enable" in refused(n1, INVALID, "vm", "ha", "on", "old1")
    n1.run(["sh", "-c", 'printf "[vm]\\nname = bare\\nmemory = 32\\n" >"$0"', f"{MOUNT_POINT}/bare.ini"])
    assert "has no disk" in refused(n1, INVALID, "vm", "ha", "enable", f"{MOUNT_POINT}/bare.ini")
    n1.run(["sh", "-c", 'printf "[disk 0]\\npath = %s\\n" "$1" >>"$0"', f"{MOUNT_POINT}/bare.ini",
            echo_guest(tmp_path)])
    assert "no disk on a cluster volume" in refused(n1, INVALID, "vm", "ha", "enable", f"{MOUNT_POINT}/bare.ini")
    for odd in ("a\tb.ini", 'caf\u00e9"s.ini'):
        n1.run(["cp", f"{MOUNT_POINT}/bare.ini", f"{MOUNT_POINT}/{odd}"])
        assert "Pacemaker cannot store" in refused(n1, INVALID, "vm", "ha", "enable", f"{MOUNT_POINT}/{odd}")


def test_dead_node(cluster, tmp_path):
    n1, _, n3 = cluster.nodes
    path = havms.create_writer(n1, tmp_path, "db1")
    csvadm(n1, "vm", "ha", "enable", "db1")
    csvadm(n1, "vm", "start", "db1")
    cluster.wait_until("the guest to write", lambda: len(havms.records(n1, "db1")) > 50, WAIT_S)
    cluster.poweroff("n1")
    heir = wait_restart(cluster, n3, "csvfs-vm-db1", n1)
    cluster.wait_until("the guest to write again", lambda: len(havms.records(heir, "db1")) > 50, WAIT_S)
    pid = qemus(cluster, "db1")[heir.name]
    assert was_fenced(n3, n1)

    # The node's return changes nothing.
    havms.revive(cluster)
    n1.run(["crm_resource", "--wait"], timeout=WAIT_S)
    assert qemus(cluster, "db1") == {heir.name: pid}
    assert actions(cluster, "csvfs-vm-db1", "start") == ["n1", heir.name]
    csvadm(heir, "vm", "stop", "db1", "--force")
    n3.run(["cp", path, tmp_path / "after.raw"])
    assert bootsector.lost(tmp_path / "after.raw", havms.records(n1, "db1") + havms.records(heir, "db1")) == []


def test_fenced_node_ends_its_vms(cluster, tmp_path):
    """The guests are idle, and the victim's Pacemaker exits when it hears of its fence."""
    n1, _, n3 = cluster.nodes
    resource = protected(cluster, n1, tmp_path, "web2")
    create(n1, tmp_path, "plain")
    plain = csvadm(n1, "vm", "start", "plain")["pid"]
    n3.run(["stonith_admin", "--fence", "n1"], timeout=WAIT_S)
    heir = wait_restart(cluster, n3, resource, n1)
    assert list(qemus(cluster, "web2")) == [heir.name] and qemus(cluster, "plain") == {"n1": plain}
    wait_boots(cluster, "web2", 2)

    # The way back without a reboot, as in docs/HA.md.
    cluster.wait_until("Pacemaker and corosync to exit",
                       lambda: not n1.pid_of(pacemaker.ROLE) and not n1.pid_of("corosync"), WAIT_S)
    csvadm(n1, "vm", "stop", "plain", "--force")
    cluster.start_corosync([n1])
    pacemaker.start(cluster)
    csvadm(n1, "node", "rejoin")
    csvadm(heir, "migrate", "web2", "--to", "n1")
    is_on(cluster, "web2", n1)

    # A partition, after which Pacemaker also stops the VM for lack of quorum.
    cluster.net_cut("n1")
    heir = wait_restart(cluster, n3, resource, n1)
    cluster.wait_until("the old QEMU to end", lambda: list(qemus(cluster, "web2")) == [heir.name], WAIT_S)
    wait_boots(cluster, "web2", 3)
    n1.kill()


def test_pacemaker_finds_a_vm_that_moved_unannounced(cluster, tmp_path):
    """As if csvadm had died just after the migration. The guest is not restarted."""
    n1, n2, n3 = cluster.nodes
    resource = protected(cluster, n1, tmp_path, "web4")
    n1.run(["cibadmin", "--create", "--scope", "constraints", "--xml-text",  # so that it tries the right node last
            f'<rsc_location id="web4-n3" rsc="{resource}" node="n3" score="10"/>'])
    n1.run(["env", "CSV_HA=off", BIN / "csvadm", "migrate", "web4", "--to", "n2"])
    # A new monitor runs at once. Pacemaker 2.1.5 keeps one that fails at its first run as pending for ever.
    monitor = '<op id="web4-now" name="monitor" interval="1h" timeout="60s"/>'
    n3.run(["cibadmin", "--modify", "--scope", "resources", "--xml-text",
            f'<primitive id="{resource}"><operations>{monitor}</operations></primitive>'])
    cluster.wait_until("the start on n3", lambda: "n3" in actions(cluster, resource, "start"), WAIT_S, every=0.3)
    assert listed(n3, "web4") != [("running", "n3")]
    assert wait_restart(cluster, n3, resource, n1) is n2 and failures(n3, resource)
    csvadm(n2, "migrate", "web4", "--to", "n1")  # where its start has just failed
    is_on(cluster, "web4", n1)
    assert boots(cluster, "web4") == 1


def test_stop_all_spares_a_vm_on_another_node(cluster, tmp_path):
    """The second QEMU stands for one that waits for a migration."""
    n1, n2, _ = cluster.nodes
    protected(cluster, n1, tmp_path, "web5")
    n2.run(["sh", "-c", 'printf "[vm]\\nname = web5\\nmemory = 32\\n" >"$0"', f"{MOUNT_POINT}/twin.ini"])
    n2.run(["/etc/csvfs/hooks/vm-launch", f"{MOUNT_POINT}/twin.ini"])
    assert "web5" in [vm["name"] for vm in csvadm(n2, "vm", "stop", "--all", "--force")["vms"]]
    is_on(cluster, "web5", n1)
    assert csvadm(n1, "vm", "stop", "--all", "--force")["vms"] and listed(n2, "web5") == [("stopped", None)]


def test_crashed_qemu_and_lost_mount(cluster, tmp_path):
    n1, _, n3 = cluster.nodes
    protected(cluster, n1, tmp_path, "web3")
    kill_pids(n1, [qemus(cluster, "web3")["n1"]])
    wait_boots(cluster, "web3", 2)
    # This also kills the keeper, so nothing takes the mount over.
    (name, pid), = qemus(cluster, "web3").items()
    node = cluster.node(name)
    kill_program(node, "csvfs")
    wait_boots(cluster, "web3", 3)
    assert pid not in qemus(cluster, "web3").values() and len(qemus(cluster, "web3")) == 1


def test_pauses_restart_nothing(cluster, tmp_path):
    n1, n2, _ = cluster.nodes
    havms.create_writer(n1, tmp_path, "db2")
    pid = csvadm(n1, "vm", "start", "db2")["pid"]
    csvadm(n1, "vm", "ha", "enable", "db2")

    def monitor():
        n1.run(["crm_resource", "--force-check", "--resource", "csvfs-vm-db2"])

    stop_pids(n1, csvfs_pids(n1))
    monitor()
    n1.signal(csvfs_pids(n1), signal.SIGCONT)
    kill_program(n1, "csvlockd")
    monitor()
    csvfs.begin_lockd(n1)
    csvfs.wait_lockd(n1)
    csvfs.wait_online(n1)
    csvadm(n1, "node", "reload")
    crash(n1)
    monitor()
    csvfs.wait_online(n1)
    cluster.wait_until("the relays", lambda: redirect.relay_port(n1), WAIT_S)
    cluster.lun_cut("n1")
    while volume(n1)["state"] in ("online", "paused"):
        monitor()
    redirect.wait_redirected(cluster, n1)
    cluster.lun_heal("n1")
    csvfs.wait_online(n1)
    written = len(havms.records(n1, "db2"))
    cluster.wait_until("the guest to write", lambda: len(havms.records(n1, "db2")) > written, WAIT_S)
    assert qemus(cluster, "db2") == {"n1": pid} and not failures(n2, "csvfs-vm-db2")
    assert not actions(cluster, "csvfs-vm-db2", "stop")


def test_commands_answer_while_a_node_has_no_route(cluster, tmp_path):
    """n1 reaches neither the LUN nor a relay, and keeps the lock of the volume's root directory."""
    n1, n2, _ = cluster.nodes
    havms.create_writer(n1, tmp_path, "db9")
    csvadm(n1, "vm", "start", "db9")
    csvadm(n1, "vm", "ha", "enable", "db9")
    cluster.set_link("n1", "mig", False)
    try:
        n1.run(["touch", MOUNT_POINT])
        cluster.lun_cut("n1")
        cluster.wait_until("n2 to know of it", lambda: csvadm(n2, "status")["waiting_for"], WAIT_S)
        assert "is waiting for node n1" in commands.findings(n2)["waiting"]["message"]
        assert "is paused" in commands.findings(n1)["state"]["message"]
        done = n2.run([BIN / "csvadm", "vm", "list"])
        assert "db9 running n1" in " ".join(done.stdout.split()) and "waiting for node n1" in done.stderr
        check, show = (n1.popen([BIN / "csvadm", *words], stderr=subprocess.PIPE, text=True)
                       for words in (["migrate", "db9", "--to", "n2", "--check"], ["vm", "show", "db9"]))
        for each in (check, show):
            assert select.select([each.stderr], [], [], 30)[0] and "volume vol1 is paused" in each.stderr.readline()
    finally:
        cluster.lun_heal("n1")
        cluster.set_link("n1", "mig", True)
        csvfs.wait_online(n1)
    check.communicate(timeout=WAIT_S)
    assert show.wait(WAIT_S) == 0
    is_on(cluster, "db9", n1)


def test_libvirt_domain(cluster, tmp_path):
    """The stock agent, with the parameters of docs/HA.md. The test bed has TCP instead of ssh."""
    n1, n2, n3 = cluster.nodes
    image, log = f"{MOUNT_POINT}/dom1.raw", tmp_path / "dom1.log"
    n1.run(["cp", echo_guest(tmp_path), image])
    (tmp_path / "dom1.xml").write_text(domain_xml("dom1", [image], log))
    parameters = {"config": tmp_path / "dom1.xml", "hypervisor": "qemu:///system", "force_stop": "true",
                  "monitor_scripts": BIN / "csv-ha-domain", "remoteuri": "qemu+tcp://%n/system",
                  "migrate_options": "--p2p" if has_shared_filesystems() else "--p2p --unsafe"}
    pairs = "".join(f'<nvpair id="dom1-{key}" name="{key}" value="{value}"/>' for key, value in parameters.items())
    for node in cluster.nodes:
        node.run(["sh", "-c", 'printf %s "$0" >/etc/hosts.new && mv /etc/hosts.new /etc/hosts',
                  "127.0.0.1 localhost\n" + "".join(f"{each.address('mig')} {each.name}\n" for each in cluster.nodes)])
    with running(cluster.nodes) as hosts:
        hosts[1].virsh("create", tmp_path / "dom1.xml")
        for node in (n1, n3):  # They need not probe the same QEMU again, which takes seconds.
            shutil.copytree(n2.dir / CAPABILITIES, node.dir / CAPABILITIES, dirs_exist_ok=True)
        cluster.wait_until("the guest to boot", lambda: log.exists() and "+" in log.read_text(), WAIT_S)
        n3.run(["cibadmin", "--create", "--scope", "resources", "--xml-pipe"],
               input=DOMAIN_RESOURCE.format(parameters=pairs))
        cluster.wait_until("Pacemaker to find the domain", lambda: pacemaker.runs_on(n3, "dom1") == ["n2"], WAIT_S)
        n3.run(["crm_resource", "--move", "--resource", "dom1", "--node", "n1"])
        assert wait_restart(cluster, n3, "dom1", n2) is n1
        n3.run(["crm_resource", "--clear", "--resource", "dom1"])
        assert log.read_text().count("+") == 1 and actions(cluster, "dom1", "migrate_to") == ["n2"]

        n3.run(["stonith_admin", "--fence", "n1"], timeout=WAIT_S)
        heir = wait_restart(cluster, n3, "dom1", n1)
        cluster.wait_until("the guest to boot again", lambda: log.read_text().count("+") == 2, WAIT_S)
        assert list(qemus(cluster, "dom1")) == [heir.name]
        n3.run(["cibadmin", "--delete", "--xml-text", '<primitive id="dom1"/>'])
        cluster.wait_until("the domain to stop", lambda: not qemus(cluster, "dom1"), WAIT_S)
    n1.kill()
