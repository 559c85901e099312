# SPDX-License-Identifier: GPL-2.0-or-later
"""libvirt domains on the views of VHD and VHDX files, with libvirt's default ownership of images."""
import pytest

from test_libvirt import hosts  # noqa: F401
from virthost import domain_xml
from vmcommands import BUSY, csvadm, refused

pytestmark = pytest.mark.qemu


@pytest.fixture
def create(hosts, cluster, tmp_path):  # noqa: F811
    def start(path, check=False):
        (tmp_path / "web1.xml").write_text(domain_xml("web1", [path], tmp_path / "web1.log"))
        return hosts[0].virsh("create", tmp_path / "web1.xml", check=check)
    yield start
    for host in hosts:
        host.virsh("destroy", "web1", check=False)


def write(host, command):
    for each in (command, "flush"):
        host.virsh("qemu-monitor-command", "--hmp", "web1", f'qemu-io -d ide0-0-0 "{each}"')


def test_a_differencing_disk_starts_grows_and_migrates(hosts, create, place):  # noqa: F811
    n1, n2 = hosts
    base, child = f"{place}/base.vhdx", f"{place}/web1.avhdx"
    csvadm(n1.node, "vhd", "create", base, "--type", "dynamic", "--size", "8M")
    csvadm(n1.node, "vhd", "create", child, "--parent", base)

    def owners(host):
        return host.node.run(["stat", "-c", "%U", child, base]).stdout.split()

    assert "Append @raw" in create(child).stderr
    assert f"Use the newest of them instead, '{child}@raw'" in create(f"{base}@raw").stderr
    n1.node.run(["sh", "-ec", f"mv {child} {base} /run; mv /run/web1.avhdx {child}"])
    assert "cannot find the parent" in create(f"{child}@raw").stderr
    n1.node.run(["mv", "/run/base.vhdx", base])
    assert f"may not read '{base}'" in create(f"{child}@raw").stderr
    n1.node.run(["setfacl", "-m", "u:libvirt-qemu:r", base])
    create(f"{child}@raw", check=True)
    assert owners(n1) == ["libvirt-qemu", "root"]
    write(n1, "write -P 97 0 1M")
    assert "virsh blockresize" in refused(n1.node, BUSY, "vhd", "resize", child, "--size", "9M")
    n1.virsh("blockresize", "web1", "hda", f"{9 << 20}B")
    n1.migrate("web1", n2)
    assert owners(n2) == ["libvirt-qemu", "root"]
    info = csvadm(n1.node, "vhd", "info", child)
    assert (info["virtual_size"], info["lease"]["node"], info["lease"]["vm"]) == (9 << 20, "n2", "web1")
    assert "runs on node n2" in create(f"{child}@raw").stderr
    write(n2, "write -P 98 8M 1M")
    n2.virsh("destroy", "web1")
    assert n1.node.run(["cat", f"{child}@raw"]).stdout == "a" * (1 << 20) + "\0" * (7 << 20) + "b" * (1 << 20)


def test_a_definition_does_not_mean_the_domain_of_the_same_name(hosts, create, place):  # noqa: F811
    node, definition = hosts[0].node, f"{place}/web1.ini"
    for name in ("domain", "other"):
        csvadm(node, "vhd", "create", f"{place}/{name}.vhdx", "--type", "dynamic", "--size", "8M")
    node.run(["tee", definition], input="[vm]\nname = web1\nmemory = 32M\n[disk 0]\npath = other.vhdx\n")
    create(f"{place}/domain.vhdx@raw", check=True)
    csvadm(node, "vm", "checkpoint", "create", "web1", "good")
    for host in hosts:
        said = refused(host.node, BUSY, "vm", "checkpoint", "delete", definition, "good")
        assert "but not from this definition" in said
    assert [each["name"] for each in csvadm(node, "vm", "checkpoint", "list", "web1")["checkpoints"]] == ["good"]


def test_raw_disks_with_the_name_of_a_container_still_start(hosts, create, place):  # noqa: F811
    n1 = hosts[0]
    csvadm(n1.node, "vhd", "create", f"{place}/fixed.vhd", "--size", "1M")
    csvadm(n1.node, "vhd", "create", f"{place}/model.vhd", "--type", "dynamic", "--size", "1M")
    n1.node.run(["sh", "-ec", f"cd {place}; chmod 644 model.vhd; truncate -r model.vhd raw.vhd"])
    length = n1.node.run(["stat", "-c", "%s", f"{place}/raw.vhd"]).stdout.strip()
    create(f"{place}/raw.vhd", check=True)
    write(n1, f"write -s {place}/model.vhd 0 {length}")
    n1.virsh("destroy", "web1")
    assert csvadm(n1.node, "vhd", "info", f"{place}/raw.vhd")["type"] == "dynamic"
    for name in ("raw.vhd", "fixed.vhd"):
        create(f"{place}/{name}", check=True)
        n1.virsh("destroy", "web1")
