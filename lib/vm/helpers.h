/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The processes that serve the direct disks of a VM on this node, as vm/launch/helpers.py has recorded them. */
#ifndef CSV_VM_HELPERS_H
#define CSV_VM_HELPERS_H

#include <sys/types.h>

struct csv_disk_helper {
	const char *disk;    /* its name for messages */
	const char *problem; /* a sentence on why the disk has stopped or cannot be flushed; empty: all is well */
	bool passes;	     /* the disk can go on when the problem's cause is removed */
	bool pauses;	     /* the guest is or will be paused for the problem */
	bool frees_zeros;    /* it gives back the memory that a migration reads; not in release 0.3.0 */
	pid_t pid;
	int process; /* a pidfd; -1: the process has ended */
	int image;   /* the number of its descriptor of the image */
};

/* Calls fn for each.  *helper is valid during the call.  run_dir NULL: CSV_RUN_DIR or /run/csvfs. */
void csv_disk_helpers_each(const char *run_dir, const char *vm,
			   void (*fn)(void *arg, const struct csv_disk_helper *helper), void *arg);

#endif
