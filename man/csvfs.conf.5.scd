; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csvfs.conf - the configuration of a csvfs node

# DESCRIPTION

@include docs/CONFIGURATION.md csvfs.conf

# SYNTAX

@include docs/CONFIGURATION.md File syntax

# SEE ALSO

*csvadm*(8), *csvlockd*(8), *corosync.conf*(5)
