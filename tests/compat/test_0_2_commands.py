# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands of release 0.2.0 keep their options, output and exit codes."""
import pytest

import transcript
from versions import NEW, V0_2

pytestmark = pytest.mark.qemu


def test_commands_behave_as_in_0_2(start_cluster, tmp_path):
    """csvadm makes its text from the JSON, so the text is compared only once."""
    cluster = start_cluster(V0_2, V0_2, luns=2, lun_size="2G")
    script = transcript.steps("0.2.0", "0.1.0")
    as_json, as_text = (transcript.Comparison(cluster, script, tmp_path, form) for form in ("--json", ""))
    for node in cluster.nodes:
        node.install(NEW)
    as_json.repeat("new tools, old daemons")
    for node in cluster.nodes:
        node.reload()
    as_json.repeat("new tools, new daemons")
    as_text.repeat("new tools, new daemons")
    for node in cluster.nodes:
        node.install(V0_2)
    as_json.repeat("old tools, new daemons")
    as_json.assert_compatible()
    as_text.assert_compatible()
