# SPDX-License-Identifier: GPL-2.0-or-later
"""A node of the cluster: a box with csvfs's directories."""
from .box import Box
from .instance import MOUNT_POINT, address


class Node(Box):
    """Node `number` (its corosync node id), named nNUMBER."""

    def __init__(self, instance, number):
        super().__init__(instance, f"n{number}", MOUNT_POINT)
        self.number = number
        self.lock = None  # the engine that mounts ask for; None: csvfs chooses
        self.options = []  # more that mounts say with -o
        self.isolation_ms = None  # added to csvfs.conf when csvlockd starts; None: the default
        self.bin = None  # folder of the csvfs that is started here, if it is not the usual one
        self.variables = {}  # more of the environment

    def address(self, net):
        """The node's address on 'stor', 'clus', 'mig' or 'guest'."""
        return address(net, self.number)

    def environment(self):
        """The box's environment, and what a test has added."""
        return super().environment() | self.variables
