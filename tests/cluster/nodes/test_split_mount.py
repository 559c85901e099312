# SPDX-License-Identifier: GPL-2.0-or-later
"""Both halves of a two-node cluster have quorum, and both mount a volume at the same moment."""
import concurrent.futures

import pytest

from commands import adm
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT
from harness.wait import wait_until
from test_quorum import last_view, start  # noqa: F401

BUGS = ROOT / "build" / "bugs" / "bin"


def advance(node, place):
    """Lets the node's csvfs run to the next place; None: to the end."""
    stop, held = node.dir / "stop", node.dir / "stop.held"
    if place:
        stop.write_text(f"MOUNT.{place} hold")
    held.unlink(missing_ok=True)
    if place:
        wait_until(f"{node.name} to reach {place}", held.exists, 60)


@pytest.mark.parametrize("places", [["clean"], ["clean", "written"]])
def test_both_take_the_same_slot(start, places):  # noqa: F811
    cluster = start(2)
    nodes = cluster.nodes
    for node in nodes:
        adm(node, "umount", MOUNT_POINT)
    adm(nodes[0], "format", cluster.lun, "--name", "vol1", "--cluster", cluster.instance.name, "--force")
    cluster.net_cut("n1")
    for node in nodes:
        wait_until(f"{node.name} to be alone", lambda n=node: " 1 members" in last_view(n), 30)

    def mount(node):
        return node.run(["env", f"CSV_STOP_FILE={node.dir}/stop", BUGS / "csvadm", "mount", cluster.lun, MOUNT_POINT,
                         "-o", csvfs.mount_options(node)], check=False, timeout=120).returncode

    with concurrent.futures.ThreadPoolExecutor() as pool:
        mounts = []
        for node in nodes:
            (node.dir / "stop").write_text("MOUNT.chosen hold")
            mounts.append(pool.submit(mount, node))
            wait_until(f"{node.name} to choose its key", (node.dir / "stop.held").exists, 60)
        for place in places:
            for node in nodes:
                advance(node, place)
        results = []
        for node, mounted in zip(nodes, mounts):
            advance(node, None)
            results.append(mounted.result() == 0)
    assert results == [True, False]
    nodes[0].run(["dd", f"of={MOUNT_POINT}/file", "conv=fsync", "status=none"], input="data")
    nodes[0].run([BIN / "csvadm", "umount", MOUNT_POINT])
    assert adm(nodes[0], "check", cluster.lun)["clean"]
