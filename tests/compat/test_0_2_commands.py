# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands of release 0.2.0 keep their options, output and exit codes."""
import pytest

import transcript
from versions import NEW, V0_2

pytestmark = pytest.mark.qemu


def test_commands_behave_as_in_0_2(start_cluster, tmp_path):
    """test_commands.py runs the commands of 0.1.0 in every mix. Here they run once, for the keys that 0.2.0 added."""
    cluster = start_cluster(V0_2, V0_2, luns=2, lun_size="2G")
    added = transcript.steps("0.2.0")
    as_text = transcript.Comparison(cluster, added, tmp_path, form="")
    as_json = transcript.Comparison(cluster, added + transcript.steps("0.1.0"), tmp_path)
    for node in cluster.nodes:
        node.install(NEW)
    as_json.repeat("new tools, old daemons", first=len(added))
    for node in cluster.nodes:
        node.reload()
    as_json.repeat("new tools, new daemons")
    as_text.repeat("new tools, new daemons")
    for node in cluster.nodes:
        node.install(V0_2)
    as_json.repeat("old tools, new daemons", first=len(added))
    as_json.assert_compatible()
    as_text.assert_compatible()
