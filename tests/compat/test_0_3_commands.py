# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands of release 0.3.0 keep their options, output and exit codes."""
import pytest

import transcript
from versions import NEW, V0_3

pytestmark = pytest.mark.qemu


def test_new_commands_behave_as_in_0_3(start_cluster, tmp_path):
    cluster = start_cluster(V0_3, V0_3, luns=2, lun_size="2G")
    as_json, as_text = (transcript.Comparison(cluster, transcript.steps("0.3.0"), tmp_path, form)
                        for form in ("--json", ""))
    for node in cluster.nodes:
        node.install(NEW)
    as_text.repeat("new tools, old daemons")
    for node in cluster.nodes:
        node.reload()
    as_json.repeat("new tools, new daemons")
    for node in cluster.nodes:
        node.install(V0_3)
    as_json.repeat("old tools, new daemons")
    as_json.assert_compatible()
    as_text.assert_compatible()


def test_earlier_commands_behave_as_in_0_3(start_cluster, tmp_path):
    """Their scripts were written for a volume without clones."""
    cluster = start_cluster(V0_3, V0_3, clones=False, luns=2, lun_size="2G")
    commands = transcript.Comparison(cluster, transcript.steps("0.2.0", "0.1.0"), tmp_path)
    for node in cluster.nodes:
        node.install(NEW)
        node.reload()
    commands.repeat("new tools, new daemons")
    commands.assert_compatible()
