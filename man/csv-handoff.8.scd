; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-handoff - move a VM's disks to another node from a hypervisor's hooks

# SYNOPSIS

*csv-handoff* *prepare*|*commit*|*abort*|*takeback*|*finish*|*record*|*fetch*|*attach* *--vm* _VM_ [_OPTION_]...

# DESCRIPTION

Only one node at a time may write a VM's disks on a csvfs volume. csv-handoff passes that right to the destination of a
live migration. *csvadm migrate* and the libvirt plugin do this by themselves.

# HOOKS

@include docs/INTEGRATION.md Other hypervisors

# ATTACHING TO A QEMU

@include docs/INTEGRATION.md QEMU with csv-handoff attach

# SEE ALSO

*csvadm*(8), *csv-vm-exec*(8), *csv-vm-launch*(8)
