# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm vm ha with real Pacemaker on a cluster of two nodes."""
import pytest

import havms
import pacemaker
from harness import csvfs
from havms import WAIT_S, boots, findings, protected, qemus, wait_boots, was_fenced
from vmcommands import INVALID, refused

pytestmark = pytest.mark.qemu

NO_CLUSTER = 5


def test_two_nodes(instance_name, tmp_path):
    """Pacemaker is introduced node by node, and shut down. Then the link fails, and both nodes have quorum."""
    with havms.ha_cluster(f"{instance_name}-pair", nodes=2, lun_size="2G", start=False) as pair:
        n1, n2 = pair.nodes
        assert "Pacemaker does not run" in refused(n1, NO_CLUSTER, "vm", "ha", "list")
        pacemaker.start(pair, [n1])
        assert "does not run on n2" in refused(n1, NO_CLUSTER, "vm", "ha", "setup")
        pacemaker.start(pair)
        resource = protected(pair, n1, tmp_path, "web1")
        havms.wait_ready(pair)
        pacemaker.stop(pair, n1)
        assert list(qemus(pair, "web1")) == ["n2"] and boots(pair, "web1") == 1
        assert "does not run on n1" in refused(n2, INVALID, "migrate", "web1", "--to", "n1")
        assert "n1" in findings(n2)["nodes"]["message"] and csvfs.volume_state(n1) == "online"
        assert findings(n1)["pacemaker"]["status"] == "error"
        pacemaker.stop(pair, n2)
        assert not qemus(pair, "web1")
        pacemaker.start(pair)
        wait_boots(pair, "web1", 2)
        havms.wait_ready(pair)

        pair.net_cut("n1")
        loser, = pair.wait_until("the LUN to decide", lambda: [
            node for node in pair.nodes if csvfs.volume_state(node) == "fenced"], WAIT_S)
        winner = n2 if loser is n1 else n1
        pair.wait_until("the winner to run the VM", lambda: pacemaker.runs_on(winner, resource) == [winner.name]
                        and list(qemus(pair, "web1")) == [winner.name], WAIT_S, every=0.3)
        pair.wait_until("Pacemaker's fence", lambda: was_fenced(winner, loser), WAIT_S, every=0.3)
        csvfs.wait_online(winner)
        assert not was_fenced(loser, winner)
