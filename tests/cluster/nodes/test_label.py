# SPDX-License-Identifier: GPL-2.0-or-later
"""A mounted volume gets another name: each node knows it by that, and by that alone."""
from commands import adm, refused
from harness import csvfs
from harness.instance import MOUNT_POINT, VOLUME


def known_as(node):
    """The names of this node's volumes."""
    return [v["name"] for v in adm(node, "volume", "list")["volumes"]]


def test_label(cluster):
    first, second = cluster.node("n1"), cluster.node("n2")
    assert adm(first, "volume", "label", VOLUME, "renamed")["volume"] == "renamed"
    for node in cluster.nodes:
        cluster.wait_until(f"{node.name} to know", lambda n=node: known_as(n) == ["renamed"], 20)
        assert adm(node, "lock", "list", "renamed")["locks"]
        refused(node, 4, "lock", "list", VOLUME)
        assert adm(node, "volume", "info", "renamed")["name"] == "renamed"
        assert "volume=renamed" in node.run(["sh", "-c", "cat /run/csvfs/mounts/*"]).stdout.replace(" ", "=")
    cluster.node("n3").run(["csvadm", "umount", "renamed"])
    assert adm(second, "volume", "label", MOUNT_POINT, VOLUME)["volume"] == VOLUME
    csvfs.mount(cluster.node("n3"), cluster.lun)
    for node in cluster.nodes:
        csvfs.wait_online(node)
        assert known_as(node) == [VOLUME]


def test_a_mistyped_cluster_and_a_second_volume_of_a_name_are_reported(cluster):
    node, spare, where = cluster.node("n1"), cluster.instance.lun_url(2), "/run/csv/two"
    name = adm(node, "status")["node"]["cluster"]

    def warnings(*words):
        return node.run(["csvadm", *words]).stderr

    form = "format", spare, "--slots", "2", "--journal", "8M", "--force", "--cluster"
    assert "cannot mount a volume of other" in warnings(*form, "other", "--name", "vol2")
    assert not warnings(*form, name, "--name", "vol2")
    assert f"is also named {VOLUME}" in warnings(*form, name, "--name", VOLUME)
    node.run(["mkdir", "-p", where])
    assert f"is also named {VOLUME}" in warnings("mount", spare, where)
    try:
        refused(node, 2, "volume", "freeze", VOLUME)
        adm(node, "volume", "label", where, "vol2")
        assert adm(node, "volume", "info", "vol2")["uuid"] != adm(node, "volume", "info", VOLUME)["uuid"]
    finally:
        adm(node, "umount", where)
