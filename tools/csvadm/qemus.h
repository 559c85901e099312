/* SPDX-License-Identifier: GPL-2.0-or-later */
/* QEMU processes that use this node's volumes, as the kernel reports them. */
#ifndef CSV_TOOLS_QEMUS_H
#define CSV_TOOLS_QEMUS_H

#include <sys/types.h>

/*
 * Calls fn for each QEMU that has a file open on a cluster volume of this node, in whatever mount namespace it runs.
 * name is the guest's name from the option -name, or empty.  Only /proc is read, so a volume that hangs does not block
 * the caller.  run_dir NULL: CSV_RUN_DIR or /run/csvfs.
 */
void csv_qemus_each(const char *run_dir, void (*fn)(void *arg, pid_t pid, const char *name), void *arg);

#endif
