; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-ha, fence\_csvfs, csv-ha-domain - let Pacemaker restart VMs on csvfs volumes

# SYNOPSIS

*fence\_csvfs* [*-o* _ACTION_] [*-n* _NODE_] [*--timeout* _SECONDS_]

*csv-ha-domain* (in monitor\_scripts of a VirtualDomain resource)

# DESCRIPTION

csv-ha is the helper behind *csvadm vm ha*. Under other names it is the resource agents ocf:csvfs:vm and ocf:csvfs:node,
the fence agent fence\_csvfs, and a monitor script for libvirt's domains.

@include docs/HA.md The agents

# SEE ALSO

*csvadm*(8), *pacemakerd*(8), *crm\_mon*(8), *stonith\_admin*(8)
