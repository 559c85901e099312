# SPDX-License-Identifier: GPL-2.0-or-later
"""Migrations that Pacemaker begins itself. It reboots the guest if one fails, or if it changes the destination."""
import contextlib
import re
import subprocess
from pathlib import Path

import pytest

import havms
import pacemaker
import redirect
from commands import volume
from daemons import kill_program
from harness import csvfs
from harness.instance import MOUNT_POINT
from havms import WAIT_S, actions, boots, protected, qemus, wait_restart
from vm import bootsector, qmp
from vmcommands import create_busy, csvadm

pytestmark = pytest.mark.qemu


@pytest.fixture(scope="module")
def moves_cluster(request, instance_name):
    with havms.ha_cluster(f"{instance_name}-hm", lambda: request.session.testsfailed) as cluster:
        csvadm(cluster.nodes[0], "vm", "ha", "setup")
        yield cluster


@pytest.fixture
def cluster(moves_cluster):
    havms.revive(moves_cluster)
    moves_cluster.at_once(moves_cluster.nodes, publish)
    yield moves_cluster
    havms.stop_vms(moves_cluster)
    for node in moves_cluster.nodes:
        moves_cluster.nodes[-1].run(["crm_standby", "--node", node.name, "--delete"])


def prefer(node, resource, score):
    node.run(["cibadmin", "--create", "--scope", "constraints", "--xml-text",
              f'<rsc_location id="{resource}-{node.name}" rsc="{resource}" node="{node.name}" score="{score}"/>'])


def publish(node):
    """Runs the node's monitor now. Pacemaker does that every 5 s."""
    node.run([f"{pacemaker.AGENTS}/node", "monitor"])


def begin_standby(site, node, resource):
    node.run(["crm_standby", "--update", "on"])
    site.wait_until("Pacemaker to act",
                    lambda: actions(site, resource, "migrate_to") or actions(site, resource, "stop"), WAIT_S)


def wait_for_retry(site, node):
    """Waits until the agent has run csvadm migrate for the second time."""
    seen = set()

    def attempts():
        for pid in node.named("csvadm"):
            with contextlib.suppress(OSError):
                if Path(f"/proc/{pid}/cmdline").read_text().startswith("csvadm\0migrate\0"):
                    seen.add(Path(f"/proc/{pid}/stat").read_text().split()[21])  # the start time
        return len(seen) > 1

    site.wait_until("the agent to retry", attempts, WAIT_S, every=0.02)


def check_moved(site, name, source, destination):
    """The guest has booted once, and the migration has left nothing in the configuration."""
    resource = f"csvfs-vm-{name}"
    assert wait_restart(site, destination, resource, source) is destination
    destination.run(["crm_resource", "--wait"], timeout=WAIT_S)
    assert destination.name not in actions(site, resource, "start")
    assert list(qemus(site, name)) == [destination.name] and boots(site, name) == 1
    assert not [each for each in pacemaker.failures(destination) if each["op_key"].startswith(resource)]
    assert "csvfs.destination" not in destination.run(["cibadmin", "--query", "--scope", "constraints"]).stdout


def test_standby_waits_for_a_paused_destination(cluster, tmp_path):
    """n2 is the only destination. It reaches neither the LUN nor a relay until the migration has been refused."""
    n1, n2, n3 = cluster.nodes
    resource = protected(cluster, n1, tmp_path, "web1")
    n3.run(["crm_standby", "--update", "on"])
    cluster.set_link("n2", "mig", False)
    try:
        cluster.lun_cut("n2")
        cluster.wait_until("n1 to know of the lost path", lambda: csvadm(n1, "status")["waiting_for"], WAIT_S)
        publish(n2)
        begin_standby(cluster, n1, resource)
        wait_for_retry(cluster, n1)
    finally:
        cluster.set_link("n2", "mig", True)
    check_moved(cluster, "web1", n1, n2)


def migration_settings(node, name, **parameters):
    with qmp.Client(node.path(f"/run/csvfs/vm/{name}.qmp")) as monitor:
        monitor.execute("migrate-set-parameters", **parameters)
        return (monitor.execute("query-migrate-parameters")["max-bandwidth"],
                monitor.execute("query-migrate-capabilities"))


def wait_blocked(site, node, name, reason):
    """Pacemaker's migration has failed, and Pacemaker plans nothing, also after the failure timeout."""
    resource = f"csvfs-vm-{name}"
    site.wait_until("the migration to fail", lambda: reason in (node.dir / "pacemaker.main.log").read_text(
        errors="replace") and any(each["op_key"].startswith(resource) for each in pacemaker.failures(node)),
        WAIT_S, every=0.5, dead=lambda: node.name not in qemus(site, name) and "the guest has left")
    for when in ([], ["--set-datetime", "2099-01-01"]):
        plan = node.run(["crm_simulate", "--live-check", "--run", *when]).stdout
        assert resource not in plan.partition("Transition Summary")[2], plan
    assert not actions(site, resource, "stop") and boots(site, name) == 1


def test_guest_stays_when_its_migration_cannot_finish(cluster, tmp_path):
    """First the guest is too busy for the limit of csvfs.conf. Then the agent's time runs out."""
    n1, n2, _ = cluster.nodes
    resource = "csvfs-vm-busy1"
    create_busy(n1, tmp_path, "busy1", 4)
    csvadm(n1, "vm", "start", "busy1")
    csvadm(n1, "vm", "ha", "enable", "busy1")
    havms.wait_boots(cluster, "busy1", 1)
    pid = qemus(cluster, "busy1")["n1"]
    before = migration_settings(n1, "busy1", cpu_throttle_initial=50, max_cpu_throttle=50, downtime_limit=10)
    n1.run(["sed", "-i", r"/^\[migration]/a bandwidth = 8M", redirect.CONF])
    try:
        begin_standby(cluster, n1, resource)
        wait_blocked(cluster, n1, "busy1", "changes its memory too fast")
        assert migration_settings(n1, "busy1", cpu_throttle_increment=1, max_cpu_throttle=99) == before
        assert "could not migrate busy1" in str(havms.findings(n1))
        n1.run(["cibadmin", "--modify", "--xml-text", f'<op id="csvfs.migrate_to.{resource}" timeout="14s"/>'])
        n1.run(["crm_resource", "--cleanup", "--resource", resource])
        cluster.wait_until("the second attempt", lambda: len(actions(cluster, resource, "migrate_to")) == 2, WAIT_S)
        wait_blocked(cluster, n1, "busy1", "has not finished after 7 s")
        assert qemus(cluster, "busy1")["n1"] == pid
        migration_settings(n1, "busy1", downtime_limit=300)
        csvadm(n1, "migrate", "busy1", "--to", "n2", "--bandwidth", "0")
    finally:
        n1.run(["sed", "-i", "/^bandwidth/d", redirect.CONF])
    assert pacemaker.runs_on(n2, resource) == ["n2"] and list(qemus(cluster, "busy1")) == ["n2"]
    assert not actions(cluster, resource, "stop") and boots(cluster, "busy1") == 1


def test_volume_stays_ready_while_csvlockd_restarts(cluster):
    n1 = cluster.nodes[0]
    uuid = volume(n1)["uuid"]

    def attributes():
        publish(n1)
        answers = [n1.run(["attrd_updater", "--query", "--all", "--name", f"csvfs-{kind}-{uuid}"], check=False).stdout
                   for kind in ("volume", "path")]
        return re.findall(r'host="n1" value="([^"]+)"', "".join(answers))

    assert attributes() == ["ready", "400"]
    kill_program(n1, "csvlockd")
    cluster.wait_until("only the score to go", lambda: attributes() == ["ready"], WAIT_S)
    csvfs.begin_lockd(n1)
    csvfs.wait_lockd(n1)
    csvfs.wait_online(n1)
    csvadm(n1, "umount", MOUNT_POINT)
    cluster.wait_until("both attributes to go", lambda: attributes() == [], WAIT_S)
    csvfs.mount(n1, cluster.lun)  # The next test would reboot n1, and Pacemaker would then fence its new mount.


def test_destination_stays_when_the_scores_change(cluster, tmp_path):
    """The hold of csvadm keeps the migration waiting while n3 becomes the better node."""
    n1, n2, n3 = cluster.nodes
    resource = protected(cluster, n1, tmp_path, "web2")
    prefer(n2, resource, 10)
    with n1.popen(["flock", "--shared", "/run/csvfs/ha/web2.hold", "sh", "-c", "echo held; cat"], text=True,
                  stdin=subprocess.PIPE, stdout=subprocess.PIPE) as hold:
        assert hold.stdout.readline() == "held\n"
        begin_standby(cluster, n1, resource)
        prefer(n3, resource, 20)
    check_moved(cluster, "web2", n1, n2)


def test_redirected_node_is_the_last_choice(cluster, tmp_path):
    n1, n2, n3 = cluster.nodes
    resource = protected(cluster, n1, tmp_path, "web3")
    prefer(n2, resource, 10)
    cluster.lun_cut("n2")
    redirect.wait_redirected(cluster, n2)
    publish(n2)
    begin_standby(cluster, n1, resource)
    check_moved(cluster, "web3", n1, n3)


def test_dead_destination_ends_the_retries(cluster, tmp_path):
    """Pacemaker fences n2 only after migrate_to has ended. The agent would otherwise retry for 30 s."""
    n1, n2, n3 = cluster.nodes
    resource = protected(cluster, n1, tmp_path, "web4")
    prefer(n2, resource, 10)
    cluster.set_link("n2", "mig", False)
    begin_standby(cluster, n1, resource)
    wait_for_retry(cluster, n1)
    cluster.poweroff("n2")
    cluster.wait_until("the guest to run on n3", lambda: pacemaker.runs_on(n3, resource) == ["n3"], WAIT_S, every=0.3)
    assert "n2 has left the cluster" in (n1.dir / "pacemaker.main.log").read_text(errors="replace")
    assert list(qemus(cluster, "web4")) == ["n3"]


def test_last_relay_reboots(cluster, tmp_path):
    """The relay's VM can only go to the redirected node. It pauses there, and continues when the relay is back."""
    n1, n2, n3 = cluster.nodes
    path = havms.create_writer(n1, tmp_path, "db1")
    csvadm(n1, "vm", "start", "db1")
    csvadm(n1, "vm", "ha", "enable", "db1")
    csvadm(n3, "umount", MOUNT_POINT)
    publish(n3)
    cluster.lun_cut("n2")
    assert redirect.wait_redirected(cluster, n2) is n1
    pacemaker.stop(cluster, n1)
    pid = qemus(cluster, "db1")["n2"]
    csvadm(n1, "umount", MOUNT_POINT)
    cluster.wait_until("n2 to pause", lambda: volume(n2)["state"] == "paused", WAIT_S)
    written = len(havms.records(n2, "db1"))
    csvfs.mount(n1, cluster.lun)
    pacemaker.start(cluster)
    cluster.wait_until("the guest to write again", lambda: len(havms.records(n2, "db1")) > written + 20, WAIT_S)
    assert qemus(cluster, "db1") == {"n2": pid} and "n2" not in actions(cluster, "csvfs-vm-db1", "start")
    csvadm(n2, "vm", "stop", "db1", "--force")
    n1.run(["cp", path, tmp_path / "after.raw"])
    assert bootsector.lost(tmp_path / "after.raw", havms.records(n1, "db1") + havms.records(n2, "db1")) == []
    csvfs.mount(n3, cluster.lun)
