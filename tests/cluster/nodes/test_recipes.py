# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands of the administrator's pages, as they are written, on a cluster that INSTALL.md has set up.

Each test does what its page asks for in prose, and checks the result. The last two change the cluster for good.
"""
import json
import os
import re
import shlex

import pytest

import guide
import hypervisor
import json_keys
import pacemaker
import replica
import virthost
from agents import holder
from commands import adm, volume
from conftest import run_cluster
from harness import Cluster
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.shell import run
from harness.wait import wait_until
from recipes import Reader
from test_setup import PSK, reinstall, start_sshd
from vmcommands import VMS, create, echo_guest

pytestmark = pytest.mark.qemu
MARK = "trusted.csvfs.replaced"

# What the package and INSTALL.md's "What you need" provide. /etc, /usr/sbin, /var/lib and /run are the node's own.
PREPARE = f"""
ln -sf {BIN}/csvadm {BIN}/csv-ha-domain {BIN}/csv-vm-launch /usr/sbin
for name in mount mount.fuse umount.fuse; do ln -sf {BIN}/csvadm /usr/sbin/$name.csvfs; done
install -d -m 700 /etc/csvfs/chap
install -D -m 755 -t /etc/csvfs/hooks {ROOT}/migrate/hook/vm-launch {ROOT}/migrate/hook/vm-migrate
mkdir -p /run/backup /run/srv /run/mnt
ip link add br0 up type bridge
printf '127.0.0.1 localhost\\n10.77.3.1 n1\\n10.77.3.2 n2\\n10.77.3.3 n3\\n' >/etc/hosts.new
mv /etc/hosts.new /etc/hosts
"""
# Pacemaker's agent finds the name only on a line of its own.
DOMAIN = """<domain type='qemu'>
<name>web1</name>
<memory unit='MiB'>32</memory>
<os><type arch='x86_64' machine='pc'>hvm</type></os><devices>{}</devices></domain>"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """The administrator's working directory, with a bootable image."""
    path = tmp_path_factory.mktemp("home")
    run(["qemu-img", "convert", "-O", "qcow2", echo_guest(path), path / "debian.qcow2"])
    return path


@pytest.fixture(scope="module")
def installed(request, instance_name, folder):
    for cluster in run_cluster(request, Cluster(f"{instance_name}-manual", use_csvfs=False, luns=2, lun_size="8G")):
        key = cluster.state / "ssh-key"
        run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key])
        key.with_suffix(".hosts").write_text("* " + key.with_suffix(".pub").read_text())
        for node in cluster.nodes:
            start_sshd(cluster, node)
        cluster.at_once(cluster.nodes, reinstall)
        for node in cluster.nodes:
            pacemaker.install(node)
            node.run(["sh", "-ec", PREPARE])
        with Reader(cluster, "INSTALL.md", folder):
            pass
        assert running(cluster) == {"web1": "n2"}
        for node in cluster.nodes:  # This saves processor time, as in Cluster.totem_options.
            node.run(["corosync-cmapctl", "-s", "totem.seqno_unchanged_const", "u32", "3"])
        clear(cluster)
        yield cluster


@pytest.fixture
def site(installed):
    yield installed
    clear(installed)


def members(cluster):
    return [node for node in cluster.nodes if node.mounted(MOUNT_POINT)]


def clear(cluster):
    for node in members(cluster):
        adm(node, "vm", "stop", "--all", "--force")
        node.remove_file("/etc/libvirt/qemu.conf")
    cluster.nodes[0].run(["find", MOUNT_POINT, "/run/backup", "-mindepth", "1", "-delete"])


def running(cluster):
    return {vm["name"]: vm["node"] for vm in adm(cluster.nodes[0], "vm", "list")["vms"] if vm["state"] == "running"}


def everywhere(cluster, *words):
    for node in cluster.nodes:
        adm(node, *words)


def answer(node, command, arguments=""):
    """Runs csvadm, and checks the keys of its output against the man page's."""
    output = adm(node, *command.split(), *shlex.split(arguments), timeout=120)
    json_keys.check(command, output)
    return output


def same_disks(node, first, second):
    node.run(["qemu-img", "compare", "-U", first, second])


def test_every_page_with_commands_has_a_test():
    """This also fails for a block of commands without a marker."""
    pages = {page.name for page in (ROOT / "docs").glob("*.md") if guide.blocks(page, ["n1"], {"testbed"})}
    with open(__file__, encoding="utf-8") as source:
        assert pages == set(re.findall(r'Reader\(\w+, "(\w+\.md)"', source.read()))


def test_volumes(site, folder):
    n1 = site.nodes[0]
    everywhere(site, "volume", "remove", "vol1")
    site.target.erase(1)
    with Reader(site, "VOLUMES.md", folder) as page:
        page.until("volume grow")
        site.target.grow_lun(1, 9 << 30)
        page.until("--repair")
        assert volume(n1)["size"] > 8 << 30 and len(adm(n1, "volume", "info", "vol1")["slots"]) == 17
        everywhere(site, "umount", "vol1")
        page.only("--repair")
        everywhere(site, "mount", site.lun, MOUNT_POINT)
    assert adm(n1, "check", "/run/srv/vol1.img")["images"] == 1


def test_disks(site, folder):
    n1 = site.nodes[0]
    account = ["--mode", "account", "--user", "hypervisors"]
    everywhere(site, "umount", "vol1")
    with Reader(site, "DISKS.md", folder) as page:
        page.until("chap=san")
        site.target.tgtadm(["--op", "new", *account, "--password", "a-long-secret"])
        site.target.tgtadm(["--op", "bind", *account, "--tid", "1"])
        assert "fit: yes" in page.only("chap=san")
        site.target.tgtadm(["--op", "delete", *account])
        everywhere(site, "mount", site.lun, MOUNT_POINT)
        n1.run(["truncate", "-s", "1M", f"{MOUNT_POINT}/quorum.raw"])
    for name in ("quorum.raw", "data.vhd"):
        assert adm(n1, "vhd", "info", f"{MOUNT_POINT}/{name}")["lease"]["mode"] == "shared"
    claim, = re.findall(r"path = (.*)", page.listing("format = lun"))
    assert n1.run(["realpath", "-m", f"{VMS}/web1/{claim}"]).stdout == f"{MOUNT_POINT}/data.lun\n"


def test_vms(site, folder):
    n1, n2, _ = site.nodes
    definition = f"{VMS}/web1/web1.ini"
    with Reader(site, "VMS.md", folder) as page:
        page.type(n1, f"truncate -s 1M {MOUNT_POINT}/debian.iso; mkdir {MOUNT_POINT}/web1")
        page.until("vm stop")
        assert running(site) == {"web1": "n2"}
        page.only("vm stop")
        page.type(n1, f"sed -i -e '/^machine/d' -e '/^\\[vm\\]/a machine = pc' {definition}; csvadm vm start web1")
        page.through("--check")
        adm(n2, "migrate", "web1", "--to", "n1")
        page.until("block-commit")
        for job in ("block-commit", "drive-mirror"):
            page.only(job)
            page.wait_job("BLOCK_JOB_READY")
            page.monitor.execute("job-complete", id="job")
            page.wait_job("BLOCK_JOB_COMPLETED")
        n1.run(["truncate", "-s", "1M", f"{VMS}/web1/data.raw"])
        page.only("device_add")
        page.leave_monitor()
        # If QEMU ends before its watcher has seen the switch, the start says "may be out of date".
        old = n1.path(f"{VMS}/web1/web1-disk0.qcow2")
        wait_until("the mark", lambda: MARK in os.listxattr(old) and b"copy.qcow2" in os.getxattr(old, MARK), 60)
        adm(n1, "vm", "stop", "web1", "--force")
        assert "is out of date" in n1.run(["csvadm", "vm", "start", "web1"], check=False).stderr
        page.type(n1, "echo alice:x:61000:61000::/:/bin/false >>/etc/passwd; echo alice:x:61000: >>/etc/group")
    pid = adm(n1, "vm", "start", "web1")["pid"]
    assert n1.run(["ps", "-o", "user=", "-p", pid]).stdout == "alice\n"
    assert n1.path(PSK).read_text() != n2.path(PSK).read_text()
    for node in site.nodes[1:]:
        node.path(PSK).write_text(n1.path(PSK).read_text())
    assert adm(n1, "migrate", "web1", "--to", "n2")["outcome"] == "moved"

    adm(n2, "vm", "stop", "web1", "--force")
    n1.run(["cp", folder / "debian.qcow2", f"{MOUNT_POINT}/web1/web1.qcow2"])
    n1.run(["tee", f"{MOUNT_POINT}/web1/web1.ini"],
           input=page.listing("[disk 0]").replace("accel = kvm", "accel = tcg"))
    assert adm(n1, "vm", "start", f"{MOUNT_POINT}/web1/web1.ini")["state"] == "running"


def test_vhd(site, folder):
    n1 = site.nodes[0]
    with Reader(site, "VHD.md", folder) as page:
        page.type(n1, f"mkdir {MOUNT_POINT}/web1 {MOUNT_POINT}/templates\n"
                      f"csvadm vhd convert echo.raw {MOUNT_POINT}/templates/debian.vhdx --type dynamic\n"
                      f"csvadm vhd convert echo.raw {MOUNT_POINT}/web1/web1.vhdx --type dynamic\n"
                      f"csvadm vhd create {MOUNT_POINT}/web1/web1_5A1C.avhdx --parent {MOUNT_POINT}/web1/web1.vhdx\n"
                      f"csvadm vhd create {MOUNT_POINT}/data.vhdx --size 1M --type dynamic")
        page.through("vm start")
        assert adm(n1, "migrate", "web1", "--to", "n2")["outcome"] == "moved"
        adm(site.nodes[1], "vm", "stop", "web1", "--force")
    assert n1.path("/run/backup/data.raw").read_bytes() == bytes(1 << 20)
    same_disks(n1, folder / "debian.qcow2", f"{MOUNT_POINT}/data.vhdx@raw")


def test_hyperv(site, folder):
    n1 = site.nodes[0]
    with Reader(site, "HYPERV.md", folder) as page:
        page.type(n1, f"mkdir -p '{MOUNT_POINT}/web1/Virtual Hard Disks'\n"
                      f"csvadm vhd convert echo.raw '{MOUNT_POINT}/web1/Virtual Hard Disks/web1.vhdx' --type dynamic")
        hypervisor.export(n1.path(f"{MOUNT_POINT}/web1"), hypervisor.machine("web1", switches=["External"]))
        page.through("vm start")
        assert adm(n1, "migrate", "web1", "--to", "n2")["outcome"] == "moved"


def test_checkpoints(site, folder):
    n1 = site.nodes[0]
    with Reader(site, "CHECKPOINTS.md", folder) as page:
        page.type(n1, f"""cd {MOUNT_POINT}
            for name in debian win1 win1-data; do csvadm vhd convert {folder}/echo.raw $name.vhdx --type dynamic; done
            csvadm vm checkpoint create win1 nightly --disk win1.vhdx --disk win1-data.vhdx
            echo later | dd of=win1.vhdx@raw conv=notrunc
            cp {folder}/echo.raw template.raw
            csvadm vm create web1 --template debian.vhdx --memory 32M --accel tcg
            csvadm vm start web1""")
    for copy in ("/run/backup/web1.qcow2", f"{MOUNT_POINT}/win1.vhdx@raw", f"{MOUNT_POINT}/db.raw"):
        same_disks(n1, folder / "debian.qcow2", copy)


def start_domain(page, host):
    """The domain web1 of LIBVIRT.md, defined in web1.xml."""
    disk = page.translate(guide.listing(ROOT / "docs" / "LIBVIRT.md", "web1.qcow2'/>"))
    (page.folder / "web1.xml").write_text(DOMAIN.format(disk))
    page.type(host.node,
              f"mkdir {MOUNT_POINT}/web1; cp debian.qcow2 {MOUNT_POINT}/web1/web1.qcow2; virsh create web1.xml")


def test_libvirt(site, folder):
    n1, n2, _ = site.nodes
    with virthost.running([n1, n2]) as hosts, Reader(site, "LIBVIRT.md", folder) as page:
        for node in site.nodes:
            node.run(["mkdir", "-p", "/etc/libvirt", "/etc/apparmor.d/local"])
        (folder / "web1.xml").write_text(DOMAIN.format(page.listing("web1.qcow2'/>")))
        page.through("virsh start")
        n1.run(["touch", f"{MOUNT_POINT}/web1/base.vhdx"])
        page.through("snapshot-create-as")
        assert running(site) == {"web1": "n2"} and "web1.snap1" in hosts[1].virsh("domblklist", "web1").stdout
        hosts[0].virsh("undefine", "web1")


def test_qemus_own_backup(site, folder):
    n1 = site.nodes[0]
    with Reader(site, "BACKUP.md", folder) as page, virthost.running([n1]) as (host,):
        page.blocks.clear()
        (folder / "backup.xml").write_text("<domainbackup><disks><disk name='vda' type='file'><driver type='qcow2'/>"
                                           "<target file='/run/backup/web1.qcow2'/></disk></disks></domainbackup>")
        start_domain(page, host)
        host.virsh("backup-begin", "web1", folder / "backup.xml")
        wait_until("the backup to end", lambda: "None" in host.virsh("domjobinfo", "web1").stdout)
        assert "Completed" in host.virsh("domjobinfo", "web1", "--completed").stdout
    same_disks(n1, folder / "debian.qcow2", "/run/backup/web1.qcow2")


def test_backup(site, folder):
    n1 = site.nodes[0]
    image = folder / "debian.qcow2"
    create(n1, folder, "web1")
    with Reader(site, "BACKUP.md", folder) as page:
        adm(n1, "vm", "start", "web1")
        page.through("vm restore")
        adm(n1, "vm", "stop", "web1", "--force")
        same_disks(n1, image, "/run/backup/web1/0001/disk0.qcow2")
        page.variables += f"take-the-snapshot() {{ cp --sparse=always {site.target.backing_file(1)} snapshot; }}\n"
        page.only("volume freeze")
        replica.offer(site, folder / "snapshot", protected=True)
        assert page.only("-o ro").split() == ["web1", "web1-old"]
        replica.offer(site, folder / "snapshot")
        page.only("new-uuid")
        same_disks(n1, image, f"{MOUNT_POINT}-copy/vms/web1-old/web1-old-disk0.qcow2")
        page.only("vm clone")
        same_disks(n1, image, f"{VMS}/web1-then/web1-then-disk0.qcow2")

        adm(n1, "vm", "start", "web1")
        replica.copy_lun(site)
        replica.from_other_site(site)
        adm(n1, "vm", "stop", "web1", "--force")
        everywhere(site, "volume", "remove", "vol1")
        page.through("vm start")
        assert running(site) == {"web1": "n2"} and volume(n1)["lun"] == site.instance.lun_url(2)
    everywhere(site, "volume", "add", site.lun, MOUNT_POINT)


def test_monitoring(site, folder):
    n1 = site.nodes[0]
    with Reader(site, "MONITORING.md", folder) as page:
        for node in site.nodes:
            node.run(["mkdir", "-p", "/etc/cron.d", "/var/lib/prometheus/node-exporter"])
    page.type(n1, n1.path("/etc/cron.d/csvfs-metrics").read_text().partition(" root ")[2])
    assert "csvfs_lockd_up 1\n" in n1.path("/var/lib/prometheus/node-exporter/csvfs.prom").read_text()


def test_json_keys(site, folder):
    """test_nodes and test_ha check the commands that change the cluster."""
    n1, n2, _ = site.nodes
    spare, top = site.instance.lun_url(2), MOUNT_POINT
    (folder / "all/.csvfs").mkdir(parents=True)
    site.target.erase(2)
    for node, script in ((n1, f"""
            lun check: {spare}
            format: {spare} --name vol2 --cluster hv --slots 2 --journal 8M
            check: {spare}
            check --repair: {spare}
            volume new-uuid: {spare}
            volume adopt: {spare}
            volume add: {spare} /run/csv/vol2
            umount: vol2
            mount: {spare} /run/csv/vol2
            volume info: vol2
            volume slots: vol2 --add 1
            volume freeze: vol2
            volume thaw: vol2
            volume sync: vol2
            volume upgrade: vol2
            vm create: small --import {folder}/echo.raw --memory 32M --accel tcg --volume vol2
            vm clone: small twin
            vm backup: twin {folder}/twin
            vm backup --all: --to {folder}/all --exclude small
            vm delete: twin --yes
            vm restore --check: {folder}/twin
            vm restore --salvage --disk: disk0 --output {top}/one.qcow2 {folder}/twin
            vm restore: {folder}/twin --volume vol2
            backup list: {folder}/twin
            backup remove: {folder}/twin --yes
            vm move: twin --volume vol1
            vm delete: twin --yes
            volume label: vol2 other
            volume remove: /run/csv/vol2
            vhd convert: {folder}/echo.raw {top}/a.vhdx --type dynamic
            vhd resize: {top}/a.vhdx --size 2M
            vhd compact: {top}/a.vhdx
            vhd create: {top}/b.vhdx --parent {top}/a.vhdx
            vhd set-parent: {top}/b.vhdx --parent {top}/a.vhdx
            vhd info: {top}/b.vhdx
            vhd info --children: {top}/a.vhdx
            vhd check: {top}/b.vhdx
            vhd merge: {top}/b.vhdx
            vhd convert: {folder}/echo.raw {top}/c.iso
            vhd unmark: {top}/c.iso
            vhd mark: {top}/c.iso
            vhd share: {top}/c.iso
            vhd unshare: {top}/c.iso
            vm create: web1 --disk {top}/a.vhdx --iso {top}/c.iso --bridge br0 --memory 32M --accel tcg
            vm start: web1
            vm autostart enable: web1
            volume autostart: vol1
            vm autostart disable: web1
            vm show: web1
            vm resume: web1
            vm list:
            vm checkpoint create: web1 one
            vm checkpoint create: web1 two
            vm checkpoint list: web1
            clone: {top}/c.iso {top}/d.iso --thin
            clone diff: {top}/a.one.vhdx {top}/d.iso
            volume usage: vol1
            vm checkpoint delete: web1 two
            status:
            top: --interval 0.1 --count 1
            volume list:
            node list:
            node reload:
            doctor:
            lock list: vol1
            lock dump: vol1
            handle list:
            migrate --check: web1 --to n2
            migrate --dry-run: web1 --to n2
            migrate: web1 --to n2
            migrate history: --vm web1
            handoff status:"""), (n2, """
            vm stop --all: --force
            vm stop: web1
            vm checkpoint revert: web1 one
            vm delete: web1 --yes
            node drain:
            node undrain:""")):
        for line in script.strip().splitlines():
            answer(node, *line.strip().split(":", 1))

    answer(n1, "handoff finish", adm(n1, "migrate", "history")["migrations"][-1]["id"])
    site.target.grow_lun(2, 10 << 30)
    answer(n1, "volume grow", spare)

    with open(n1.path(f"{top}/c.iso"), "r+b"):
        for steps in (["abort"], ["commit", "takeback"]):
            ident = answer(n1, "handoff prepare", f"{top}/c.iso --to n2")["id"]
            for step in steps:
                done = n1.run(["csvadm", "--json", "handoff", step, ident], check=False)
                json_keys.check(f"handoff {step}", json.loads(done.stdout))


def test_nodes(site, folder):
    n1, n2, n3 = site.nodes
    create(n2, folder, "web1")
    adm(n2, "vm", "start", "web1")
    with Reader(site, "NODES.md", folder) as page:
        page.through("node undrain")
        assert running(site)["web1"] != "n2" and volume(n2)["state"] == "online"
        clear(site)

        with holder(n3):
            page.only("node fence")
            wait_until("n3 to notice its fence", lambda: volume(n3).get("state") == "fenced")
            page.only("node rejoin")
        assert volume(n3)["state"] == "online"
        with holder(n3):
            answer(n1, "node fence", "n3 --yes")
            wait_until("n3 to name the holder", lambda: any(each["pids"] for each in adm(n3, "status")["remounts"]))
            answer(n3, "status")
            answer(n3, "node rejoin")

        adm(n3, "volume", "remove", "vol1")
        answer(n3, "cluster leave")
        page.only("cluster join")
        assert volume(n3)["state"] == "online"
        answer(n3, "cluster join", n1.address("clus"))
        answer(n1, "cluster init")
        page.only("cluster leave")

        n3.run(["mkdir", "-p", "/run/corosync-qnetd"])
        n3.spawn("qnetd", ["corosync-qnetd", "-f", "-4", "-s", "off", "-l", n3.address("clus")])
        wait_until("the witness", lambda: ":5403" in n3.run(["ss", "-ltn"]).stdout)
        page.only("cluster witness")
        for node in (n1, n2):
            assert re.search(r"Total votes: +3", node.run(["corosync-quorumtool", "-s"]).stdout)
        answer(n1, "cluster witness remove")
        answer(n1, "cluster witness add", n3.address("clus"))
    assert "WaitForAll" not in n1.run(["corosync-quorumtool", "-s"]).stdout


def test_ha(installed, folder):
    n1 = installed.nodes[0]
    create(n1, folder, "web1")
    adm(n1, "vm", "start", "web1")
    pacemaker.start(installed, members(installed))
    with Reader(installed, "HA.md", folder) as page:
        page.through("vm ha enable")
        assert [(vm["state"], vm["node"]) for vm in answer(n1, "vm ha list")["vms"]] == [("running", "n1")]
        for command, arguments in (("enable", "web1"), ("disable", "web1"), ("setup", "")):
            answer(n1, f"vm ha {command}", arguments)
        clear(installed)
        with virthost.running([n1]) as (host,):
            start_domain(page, host)
            n1.run(["install", "-D", folder / "web1.xml", "/etc/libvirt/ha/web1.xml"])
            page.through("cibadmin")
            wait_until("Pacemaker to find the domain", lambda: pacemaker.runs_on(n1, "web1") == ["n1"], every=0.5)
            n1.run(["crm_attribute", "--name", "maintenance-mode", "--update", "true"])
