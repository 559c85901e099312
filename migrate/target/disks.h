/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Who has the disks of a VM that is to be started on this node, as their csvfs says. */
#ifndef CSV_MIGRATE_TARGET_DISKS_H
#define CSV_MIGRATE_TARGET_DISKS_H

#include "csv/err.h"
#include "csv/limits.h"

struct csv_disks {
	unsigned images;                 /* how many are on csvfs */
	unsigned shared;                 /* how many of those are shared, and so belong to no VM */
	unsigned here;                   /* how many this VM has on this node: a handoff has brought them */
	char node[CSV_NODENAME_MAX + 1]; /* another node, on which this VM has some of them; empty: none */
	const char *path;                /* one of those; the caller's string */
};

/*
 * Looks at the disks that VM `vm` will write on node `self`.  What is not on csvfs does not count, nor what is not there,
 * which QEMU tells better.  LEASED: another VM has one, *why names it and its node; BUSY: the VM's disks are on two other
 * nodes.  May be called in a forked child of a process with threads.
 */
enum csv_err csv_disks_look(char *const *paths, unsigned n, const char *self, const char *vm, struct csv_disks *d,
			    struct csv_why *why);
/* For a disk that VM `vm` wants to share.  LEASED: it is not shared, and another VM has it. */
enum csv_err csv_disks_check_shareable(const char *path, const char *vm, struct csv_why *why);

#endif
