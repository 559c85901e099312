# SPDX-License-Identifier: GPL-2.0-or-later
"""A LUN above 255 is that LUN, and never the one that its lower byte names. tests/lab/test_lio.py has LIO's way."""
import os

import pytest

from commands import adm, refused
from harness import csvfs

POINT = "/run/csv/high"
NOT_FOUND, NO_VOLUME = 4, 9


@pytest.mark.parametrize("number", [256, 258, 16383])
def test_format_and_mount(cluster, number):
    node, lun, file = cluster.node("n1"), cluster.instance.lun_url(number), cluster.target.backing_file(number)
    formatting = ["format", lun, "--name", f"lun{number}", "--cluster", cluster.instance.name, "--journal", "8M"]
    refused(node, NOT_FOUND, *formatting, parts=[f"there is no LUN {number} "])
    file.touch()
    os.truncate(file, 1 << 30)
    cluster.target.add_lun(number)
    adm(node, *formatting)
    node.run(["mkdir", "-p", POINT])
    csvfs.csvadm(node, ["mount", lun, POINT, "-o", f"log={node.dir}/csvfs-high.log"])
    node.run(["dd", f"of={POINT}/file", "conv=fsync"], input="text")
    csvfs.csvadm(node, ["umount", POINT])
    assert adm(node, "volume", "info", file)["name"] == f"lun{number}" and adm(node, "check", lun)["clean"]
    refused(node, NO_VOLUME, "volume", "info", cluster.instance.lun_url(2))
