# SPDX-License-Identifier: GPL-2.0-or-later
"""Lets Pacemaker restart the VMs of a dead node. docs/HA.md is the manual, and docs/internals/HA.md the design.

Pacemaker runs these:

vm_agent    ocf:csvfs:vm, one VM of csvadm vm
node_agent  ocf:csvfs:node, which publishes the volumes that a node can start VMs from
fence       fence_csvfs
domain      csv-ha-domain, a monitor script for the stock agent VirtualDomain

csvadm runs these:

cli         arguments and output
commands    csvadm vm ha, and what start, stop and migrate tell Pacemaker
doctor      the checks of csvadm doctor

They share these:

guest       a QEMU on this node, whether it still has its disks, and its mark
resources   the XML that csvfs puts into Pacemaker's configuration
pacemaker   reads and changes that configuration, and asks the scheduler
ocf         exit codes, meta-data and dispatch of a resource agent
programs    runs csvadm and Pacemaker's tools
"""
