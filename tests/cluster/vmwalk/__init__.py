# SPDX-License-Identifier: GPL-2.0-or-later
"""The random VM test: an administrator's work on a running guest, in an order that a seed decides.

The steps are snapshot, block commit, block copy, resize, hot-plug, suspend, save and restore, backup, a restart of
csvlockd, a careless `rm` or `cp`, migrate and drain. The guest also has the view of a dynamic VHD, a dynamic VHDX or
a chain, which allocates at every step. Every second VM, beginning with the first if the seed is odd, writes half of its
records to a direct disk. After each step the test checks that:

- exactly one QEMU has the VM, on the node and in the state that the exit code promised;
- the guest has booted once and has reported no error;
- another node finds every acknowledged record, and the VM's node holds the leases.
"""
