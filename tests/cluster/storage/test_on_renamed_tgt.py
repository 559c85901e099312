# SPDX-License-Identifier: GPL-2.0-or-later
"""tgt, when csvfs cannot tell that it is tgt."""
from every_target import *  # noqa: F401, F403
from every_target import cold_start

CLUSTER_TARGET = "tgt-renamed"


def test_cold_start(cluster, place, load):
    cold_start(cluster, place, load)
