# SPDX-License-Identifier: GPL-2.0-or-later
"""A target with the habits of FreeBSD's CTL, as in TrueNAS CORE."""
from every_target import *  # noqa: F401, F403

CLUSTER_TARGET = "ctl"
