; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-ha, fence\_csvfs, csv-ha-domain - let Pacemaker restart VMs on csvfs volumes

# SYNOPSIS

*fence\_csvfs* [*-o* _ACTION_] [*-n* _NODE_] [*--timeout* _SECONDS_]

*csv-ha-domain* (in monitor\_scripts of a VirtualDomain resource)

# DESCRIPTION

csv-ha is the helper behind *csvadm vm ha*. Under other names it is the resource agents ocf:csvfs:vm and ocf:csvfs:node,
the fence agent fence\_csvfs, and a monitor script for libvirt's domains.

# RESOURCES

*csvadm vm ha* creates these resources. The first two stay when the last VM is disabled.

*csvfs-fence*
	*fence\_csvfs* locks a node out of all volumes

*csvfs-node-clone*
	*ocf:csvfs:node* sets the node attribute *csvfs-volume-UUID* to *ready*, *drained* or *unavailable*. It sets
	*csvfs-path-UUID* to 400 for a node's own path, 200 for a redirected one and 0 in a pause, and that is added to the
	node's score. Stopping it leaves the attributes

*csvfs-vm-NAME*
	*ocf:csvfs:vm* runs one VM, on a node where its volume is *ready*. Deleting the resource does not stop the VM

*ocf:csvfs:vm* has these parameters:

*name*
	The VM's name

*definition*
	The absolute path of its definition

*shutdown\_timeout*
	The seconds that the guest gets when Pacemaker stops it, 120 by default. At most the stop's timeout minus 30

Pacemaker restarts a running VM when you change one of these.

# THE FENCE AGENT

*fence\_csvfs* takes its options from the command line, or as lines such as *action=off* and *plug=n3* on standard
input. It exits with 1 after an error. Its actions are:

*off*
	Succeeds when the node is fenced on every volume and its journals are replayed. Fails after *timeout* seconds
	(default 50), or at once if this node has no working volume

*on*
	Nothing. The node returns by mounting again

*status*
	Exits with 0 while the node has a slot on some volume, and with 2 otherwise

*list*
	Prints the nodes that this node can fence

*monitor*
	Checks that csvlockd answers

# EXIT STATUS

*csvadm vm ha* exits with 2 unless the VM is one of *csvadm vm*, with its definition and a disk on a cluster volume. 3
means that the VM is migrating or that Pacemaker has another of its name, 5 that Pacemaker is missing on some node or
has no quorum, and 6 that it has not acted within 60 s.

# SEE ALSO

*csvadm*(8), *pacemakerd*(8), *crm\_mon*(8), *stonith\_admin*(8)
