; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-vm-exec, csv-vm-parse - helpers that start a VM on a csvfs volume

# SYNOPSIS

*csv-vm-exec* _NAME_ _COMMAND_ [_ARGUMENT_]...

*csv-vm-parse* _PATH_ _BOOT\_DIR_ < _DEFINITION_

# DESCRIPTION

csv-vm-exec tells *csvlockd*(8) that this process and its children are the VM _NAME_, and then executes _COMMAND_. The
leases of the VM's disks then carry that name. If csvlockd is not running, _COMMAND_ runs anyway.

csv-vm-parse reads a VM definition for *csv-vm-launch*(8) and prints it in normal form. It is internal, and its output may
change.

# SEE ALSO

*csv-handoff*(8), *csv-vm-launch*(8), *csvfs-vm*(5)
