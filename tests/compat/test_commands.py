# SPDX-License-Identifier: GPL-2.0-or-later
"""The commands of release 0.1.0 keep their options, output and exit codes."""
import pytest

import transcript
from versions import NEW, V0_1

CONFIGURATION = """
[node]
name = {name}
group = root
realtime = no

[timeouts]
reattach_ms = 10000
watchdog_ms = 8000
evict_ms = 26000
csvfs_ms = 30000
"""


@pytest.mark.qemu
@pytest.mark.parametrize("form", ["--json", ""], ids=["json", "text"])
def test_commands_behave_as_in_the_release(start_cluster, tmp_path, form):
    """The same commands run at each stage of an upgrade, and at the first stage of a rollback."""
    cluster = start_cluster(V0_1, V0_1, luns=2, lun_size="2G")
    commands = transcript.Comparison(cluster, transcript.steps("0.1.0"), tmp_path, form)
    for node in cluster.nodes:
        node.install(NEW)
    commands.repeat("new tools, old daemons")
    for node in cluster.nodes:
        node.write("/etc/csvfs/csvfs.conf", node.read("/etc/csvfs/csvfs.conf") + CONFIGURATION.format(name=node.name))
        node.restart_lockd()
        node.remount()
    commands.repeat("new tools, new daemons")
    for node in cluster.nodes:
        node.install(V0_1)
    commands.repeat("old tools, new daemons")
    commands.assert_compatible()
