; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csvfs-vm - the definition of a virtual machine on a csvfs volume

# DESCRIPTION

@include docs/VMS.md The definition

# SYNTAX

@include docs/CONFIGURATION.md File syntax

# SEE ALSO

*csvadm*(8), *csv-vm-launch*(8)
