# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt domain whose only disk is a direct one."""
import pytest

from commands import adm
from harness.wait import wait_until
from plainvm import lost_records, make_disks
from test_direct_disks import helpers
from test_keeper import restart
from test_libvirt import Web1, handoffs, hosts  # noqa: F401
from test_vm_copies import same
from virthost import DIRECT_DISK, domain_xml
from vmcommands import VMS, csvadm

pytestmark = pytest.mark.qemu


@pytest.fixture
def web1(hosts, place, tmp_path):  # noqa: F811
    """Not defined yet."""
    vm = Web1(hosts, tmp_path)
    (vm.disk, _), = make_disks(hosts[0].node, place, tmp_path, 1)
    vm.text = domain_xml("web1", [], vm.log).replace("</devices>", DIRECT_DISK.format(name="web1", path=vm.disk))
    vm.xml.write_text(vm.text)
    yield vm
    for host in hosts:
        for name in host.virsh("list", "--all", "--name").stdout.split():
            host.virsh("destroy", name, check=False)
            host.virsh("undefine", "--managed-save", name, check=False)
        wait_until("the disks' processes to end", lambda host=host: not helpers(host.node))


def test_it_migrates_and_runs_once(hosts, web1, tmp_path):  # noqa: F811
    n1, n2 = hosts
    n1.virsh("create", web1.xml)
    web1.goes_on()
    assert "runs on node n1" in n2.virsh("create", web1.xml, check=False).stderr
    assert n1.migrate("web1", n2, "--listen-address", "192.0.2.1", check=False).returncode
    restart(n1.node)
    web1.goes_on()
    n1.migrate("web1", n2)
    web1.goes_on()
    n2.virsh("suspend", "web1")
    n2.migrate("web1", n1)
    n1.virsh("resume", "web1")
    web1.goes_on()
    assert [each["outcome"] for each in handoffs(n1)][-3:] == ["kept", "moved", "moved"]
    assert adm(n2.node, "vhd", "info", web1.disk)["lease"]["node"] == "n1"
    n1.virsh("destroy", "web1")
    assert "\nE" not in web1.log.read_text() and web1.numbers() == list(range(len(web1.numbers())))
    assert lost_records(n2.node, [(web1.disk, "raw")], web1.numbers(), tmp_path) == []


def test_mistakes_backups_and_saved_memory(hosts, web1, place, tmp_path):  # noqa: F811
    host, node = hosts[0], hosts[0].node
    csvadm(node, "vhd", "create", f"{place}/a.vhdx", "--size", "8M", "--type", "dynamic")
    for old, new, text in ((">csvfs</lockspace>", ">other</lockspace>", "no <lease> names"),
                           ("/run/csvfs/direct", "/run", "a short name in /run/csvfs/direct"),
                           ("disk0.raw", "none.raw", "cannot be a direct disk"),
                           ("disk0.raw", "a.vhdx", "Append @raw")):
        web1.xml.write_text(web1.text.replace(old, new))
        assert text in host.virsh("create", web1.xml, check=False).stderr
    web1.xml.write_text(web1.text)
    host.virsh("define", web1.xml)
    host.virsh("start", "web1")
    web1.goes_on()
    done = csvadm(node, "vm", "backup", "web1", tmp_path / "backup")
    same(node, f"{place}/disk0.{done['checkpoint']}.raw", done["disks"][0]["file"])
    copy = node.path(csvadm(node, "vm", "restore", tmp_path / "backup", "--name", "web2")["definition"])
    copy.write_text(copy.read_text().replace(str(web1.log), str(tmp_path / "web2.log")))
    host.virsh("create", f"{VMS}/web2/web2.xml")
    assert adm(node, "vhd", "info", f"{VMS}/web2/web2-disk0.raw")["lease"]["vm"] == "web2"
    host.virsh("managedsave", "web1")
    host.virsh("start", "web1")
    web1.goes_on()
    assert "\nE" not in web1.log.read_text()
