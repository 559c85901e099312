; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csvlockd - the cluster daemon of csvfs

# SYNOPSIS

*csvlockd* [*--foreground*] [*--config* _FILE_] [*--log* _FILE_] [*--debug*]

# DESCRIPTION

One csvlockd runs on each node, usually as csvlockd.service. It follows the cluster's membership through corosync, grants
the cluster locks, has failed nodes fenced and recovered, and coordinates the handoff of a migrating VM's disks. If the
*csvfs*(8) process of a volume dies, csvlockd mounts the volume again.

You can restart csvlockd while volumes are mounted. They reconnect and keep their locks.

# OPTIONS

*\--foreground*
	Do not go into the background

*\--config FILE*
	Read this file instead of */etc/csvfs/csvfs.conf*

*\--log FILE*
	Append the log to this file instead of standard error

*\--debug*
	Log every step

# SEE ALSO

*csvadm*(8), *csvfs*(8), *csvfs.conf*(5), *corosync*(8), and NODES.md in /usr/share/doc/csvfs
