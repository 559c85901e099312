; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csvadm - manage csvfs volumes, nodes and virtual machines

# SYNOPSIS

*csvadm* _COMMAND_ [_ARGUMENT_]... [_OPTION_]...

# DESCRIPTION

csvfs lets all hypervisors of a cluster mount one shared LUN, and moves running virtual machines between them.
csvadm is its administration tool.

- Options may stand anywhere on the line, and may be abbreviated. An abbreviation that a release accepted keeps its
  meaning. After *\--*, every word is an argument.
- If an option is repeated, the last value counts. Lists, such as *\-o* and *\--override*, add up.
- A command's own *\--timeout*, as in *volume freeze*, stands after the command's name. Before the name, it is the
  global option.
- A word without a slash is a volume's name. If no mounted volume has that name, it is a path inside a volume. Write
  *./vol1.img* for a LUN in the current directory.
- A file on a volume stands for that volume, unless the file holds a volume itself and the command takes a LUN.
- *\--volume DIR* keeps the claims of the *disk* commands in that directory. With a name, they are in the volume's root.

# ARGUMENTS

@arguments

# OPTIONS

Every command takes these options.

@options

@commands

# MIGRATION

@include docs/COMMANDS.md migrate

# OUTPUT

@include docs/COMMANDS.md Text output

# JSON OUTPUT

@include docs/COMMANDS.md JSON output

These keys need an explanation:

*status*, *volume list*
	*recovery* is the last recovery that this node did for another. *redirected\_nodes* is null if no other node is
	redirected

*node list*
	*pr\_registered* says whether a node's key is registered on all volumes that this node has mounted. It is null if
	no volume is online here, or if the caller is not root. *drained* is null for a node that is offline or too old to
	say

*node reload*
	*result* is *reloaded*, *not reloaded* or *needs drain*. *csvlockd* is *reloaded*, *not reloaded*, *needs restart*,
	or null if it does not run or volumes were named

*node drain*
	*to* is null if the VM is still here

*doctor*, *vhd check*
	A finding's *status* is *ok*, *warning* or *error*, and its *severity* is *error* or *note*

*volume info*
	*features* names unknown features by kind and bit, such as *incompat-5*

*volume new-uuid*, *volume adopt*
	*replayed* counts journal blocks

*umount*
	*incarnation* is null if csvfs had died

*vhd info*
	*type* is *fixed*, *dynamic* or *differencing*, *unknown* for a damaged VHD or VHDX, and otherwise *raw*. *format*
	is *vhd*, *vhdx* or null. *parent* is what the disk records, and *chain* what was found. *problem* says why the
	chain cannot be opened. *children* is null outside a volume. A directory has only *path*, *type*, *image* and
	*lease*

*disk*
	*device* and *size* are null if this node does not see the LUN

*vm show*
	The hardware is missing if the definition is not known

*vm checkpoint*
	*state* is *ready*, *deleting* or *damaged*. *size* is the space of the checkpoint's files, with shared blocks.
	*view* is null except for a VHD or VHDX. *frozen\_filesystems* is null unless the command had the guest frozen at
	the instant. *frozen\_ms* is the length of its freeze, or null. *held\_ms* is at least as long

*vm backup*
	*kind* is *full* or *incremental*

*migrate*
	*guest\_gap\_ms* and *mac\_relearned* are always null

*lock dump*
	*state* is *holds*, *waits*, or *frozen* for a byte range that waits for a recovery or for quorum. *kind* is
	*flock* or *fcntl*. A null *end* means the end of the file. *waits\_for* is the *node:pid* in the way, and pid 0
	stands for that node's csvfs

## The fields of lun check

*fit*
	Whether a volume can use this LUN. *against* lists the reasons if not, and *notes* lists lesser drawbacks

*unproved*
	What the check could not test

*pr\_types*
	The reservation types that work. csvfs needs 7

*enforced*
	The target refuses the writes of a host without a key

*second\_host*
	A second host can reserve and write beside the first

*reconnect*
	That host can log in again and write

*redirect*
	The new login ends the old session, as redirected I/O requires

*fence*
	A fenced host cannot write, even after a new login

*preempt\_abort*, *compare\_write*
	PREEMPT AND ABORT, and COMPARE AND WRITE, work. csvfs needs neither

*aptpl*
	Reservations survive a power loss of the target

*tas*
	The target answers the commands that another host's LUN reset ends. DISKS.md describes LUN resets

*unmap*
	csvfs can return freed space to a thin LUN

# EXIT STATUS

@include docs/COMMANDS.md Exit codes

The exit codes of *vm start* and *vm stop* mean:

0
	*vm start*\: The VM has started. *vm stop*\: The VM is stopped, also if it was before.

2
	*vm start*\: A bad definition, a damaged or outdated disk, or missing rights. *vm stop*\: Another program manages
	the VM.

3
	*vm start*\: The VM already runs, a disk is in use or has children, a running VM has the same MAC address, or this
	node is drained. *vm stop*\: The VM runs on another node. Or it is paused, also by a disk error, or has an
	unfinished migration, and needs *\--force*.

4
	*vm start*\: A disk, CD, backing file or parent is missing. *vm stop*\: There is no such VM.

6
	*vm start*\: A volume is not available. *vm stop*\: The same, or the guest did not shut down in time.

An error in JSON has one of these codes, which are listed by their usual exit code:

@errors

# PERMISSIONS

@include docs/COMMANDS.md Permissions

# ENVIRONMENT

@include docs/CONFIGURATION.md Environment variables

# FILES

@include docs/CONFIGURATION.md Files

# SEE ALSO

*csvfs*(8), *csvlockd*(8), *mount.csvfs*(8), *csvfs.conf*(5), *csvfs-vm*(5), and the manual in /usr/share/doc/csvfs
