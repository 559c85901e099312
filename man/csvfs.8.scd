; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csvfs - the process that serves a mounted csvfs volume

# SYNOPSIS

*csvfs* [*-f*] _LUN_ _DIR_ [*-o* _OPTION_,...]

# DESCRIPTION

csvfs is a FUSE filesystem for a LUN that several nodes share. Each mounted volume has one csvfs process on each node.
It reads and writes the LUN directly, and takes its cluster locks through *csvlockd*(8).

*mount*(8) and *csvadm mount* start csvfs and wait until the volume is online. Run it by hand only for debugging.

csvfs has one child, *csv-keeper*. If csvfs is killed or crashes, the keeper starts a successor that continues the mount.
SIGTERM unmounts the volume. If files are open, it detaches the mount like *umount -l*, and csvfs ends when the last one
is closed.

# OPTIONS

*-f*
	Stay in the foreground, and start no keeper.

*-o* _OPTION_,...
	The mount options, which *mount.csvfs*(8) lists.

*--version*
	Show the version and exit.

# SEE ALSO

*csvadm*(8), *csvlockd*(8), *mount.csvfs*(8), *mkfs.csvfs*(8), *fsck.csvfs*(8), and NODES.md in /usr/share/doc/csvfs
