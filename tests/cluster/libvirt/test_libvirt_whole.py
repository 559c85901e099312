# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt domain runs once, keeps its TPM's state, and gets no disk that it would ruin."""
import pytest

from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from virthost import domain_xml
from vmcommands import csvadm

pytestmark = pytest.mark.qemu
TPM = "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"
STATES = "/var/lib/libvirt/swtpm"


@pytest.fixture
def define(hosts, place, tmp_path):  # noqa: F811
    """Returns the XML file of a domain with the disk a.vhd."""
    def make(name="web1", kind="dynamic", devices="", driver="raw", disk="a.vhd@raw", shared=False):
        path, xml = f"{place}/{disk}", tmp_path / "domain.xml"
        if not hosts[0].node.path(f"{place}/a.vhd").exists():
            csvadm(hosts[0].node, "vhd", "create", f"{place}/a.vhd", "--type", kind, "--size", "8M")
        xml.write_text(domain_xml(name, [path], tmp_path / "serial.log", shared=[path] * shared)
                       .replace("</devices>", f"{devices}</devices>").replace("type='raw'", f"type='{driver}'"))
        return xml
    yield make
    for host in hosts:
        for name in filter(None, host.virsh("list", "--all", "--name").stdout.splitlines()):
            host.virsh("destroy", name, check=False)
            host.virsh("undefine", "--managed-save", name, check=False)


def test_a_domain_with_only_a_shared_disk_runs_once_and_migrates(hosts, define):  # noqa: F811
    n1, n2 = hosts
    xml = define(kind="fixed", shared=True)
    n1.virsh("create", xml)
    assert "runs on another node" in n2.virsh("create", xml, check=False).stderr
    n1.migrate("web1", n2)
    assert "runs on another node" in n1.virsh("create", xml, check=False).stderr
    n1.virsh("create", define("web2", shared=True))
    n2.virsh("destroy", "web1")
    wait_until("the lock to go", lambda: not n1.virsh("create", define(shared=True), check=False).returncode)


def test_tpm_state_on_the_volume_survives_migrations(hosts, define, place):  # noqa: F811
    n1, n2 = hosts
    for host in hosts:
        host.node.run(["sh", "-ec", f"mkdir -p {place}/tpm {STATES}; mount -n --bind {place}/tpm {STATES}"])

    def states():
        return n1.node.run(["find", f"{place}/tpm", "-name", "*.permall"]).stdout.split()

    try:
        n1.virsh("create", define(devices=TPM))
        before = states()
        assert before
        for source, target in ((n1, n2), (n2, n1)):
            source.migrate("web1", target)
            assert (target.state("web1"), states()) == ("running", before)
        assert n1.migrate("web1", n2, "--migrateuri", "tcp://127.0.0.1:1", check=False).returncode
        assert (n1.state("web1"), states()) == ("running", before)
    finally:
        for host in hosts:
            host.virsh("destroy", "web1", check=False)
            host.node.run(["umount", "-nl", STATES])


def test_a_domain_with_a_space_in_its_name_has_checkpoints(hosts, define):  # noqa: F811
    hosts[0].virsh("create", define("My VM"))
    assert csvadm(hosts[0].node, "vm", "checkpoint", "create", "My VM", "one")["files"]
    assert not csvadm(hosts[0].node, "vm", "checkpoint", "delete", "My VM", "one")["files"]


def test_no_driver_of_qemu_gets_a_parent_or_a_child(hosts, define, place):  # noqa: F811
    define(kind="fixed")
    csvadm(hosts[0].node, "vhd", "create", f"{place}/child.vhd", "--parent", f"{place}/a.vhd")
    for disk, driver, said in (("a.vhd", "raw", "would ruin"), ("a.vhd", "vpc", "would ruin"),
                               ("child.vhd", "vpc", "reads zeros")):
        assert said in hosts[0].virsh("create", define(disk=disk, driver=driver), check=False).stderr
