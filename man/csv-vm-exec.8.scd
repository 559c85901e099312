; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-vm-exec, csv-vm-parse, csv-vm-direct - helpers that start a VM on a csvfs volume

# SYNOPSIS

*csv-vm-exec* _NAME_ _COMMAND_ [_ARGUMENT_]...

*csv-vm-parse* resolve _DEFINITION_

# DESCRIPTION

csv-vm-exec tells *csvlockd*(8) that this process and its children are the VM _NAME_, and then executes _COMMAND_. The
leases of the VM's disks then carry that name. If csvlockd is not running, _COMMAND_ runs anyway.

csv-vm-parse resolve checks the files of a definition as a start does, and prints one line of JSON. File names keep
their bytes, even if they are not UTF-8. If the VM may not use its files, *error* has a *message* and the *exit* status.
Otherwise *error* is null, and each item of *disks* has its *section*, whether it is *shared*, the *device* of a
pass-through disk, and a *chain*. The chain lists the disk's file and then its backing files. Each has these keys:

*file*, *format*
	The file that holds the data, and raw, qcow2, vhd or vhdx.

*view*
	The raw view that a VM must open instead of a VHD or VHDX, or null.

*size*
	The bytes that the guest sees. It is 0 for a pass-through disk.

*container*
	For a VHD or VHDX, an object whose *parents* are paths, the nearest one first. Otherwise null.

The other keys and commands serve *csv-vm-launch*(8) and *csv-ha*(8), and may change.

csv-vm-direct runs beside QEMU for each direct disk, and connects it to csvfs. *csv-vm-launch*(8) starts it, and its
arguments may change.

# SEE ALSO

*csv-handoff*(8), *csv-vm-launch*(8), *csvfs-vm*(5)
