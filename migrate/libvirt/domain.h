/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the lock manager does with the disks of a domain, in the order in which libvirt asks for it.
 *
 *	source                      destination                 what happens
 *	                            csv_domain_start            the process that will be QEMU gets the VM's name
 *	csv_domain_stopped                                      csvlockd commits, once QEMU has let the disks go
 *	                            csv_domain_runs             the disks are here, or the guest does not run
 *	csv_domain_runs                                         only if that failed: they are taken back
 *
 * Each call has a connection to csvlockd of its own and leaves nothing behind: some are made in a forked child, and a
 * csvlockd may have been restarted since the last one.
 */
#ifndef CSV_LIBVIRT_DOMAIN_H
#define CSV_LIBVIRT_DOMAIN_H

#include <limits.h>
#include <sys/types.h>

#include "csv/err.h"
#include "csv/limits.h"

struct csv_domain_conf {
	char run_dir[128]; /* csvlockd's; empty: CSV_RUN_DIR or /run/csvfs */
	int decide_ms;     /* how long a guest is kept waiting for a decision about its disks */
};

struct csv_domain {
	const struct csv_domain_conf *conf;
	char vm[CSV_VMNAME_MAX + 1]; /* as csvfs knows it: csv_domain_name() */
	char name[NAME_MAX + 1];     /* as libvirt knows it */
	char uuid[37];
	pid_t pid;                   /* of QEMU */
	char **disk;                 /* paths of those that it writes */
	char **socket;               /* of each; NULL unless it is a direct disk */
	unsigned ndisks;
};

/* Its name, or its UUID (36 characters) where that cannot be the name of a file. */
void csv_domain_name(const char *name, const char *uuid, char vm[CSV_VMNAME_MAX + 1]);
/* NULL for the default. */
const char *csv_domain_run_dir(const struct csv_domain *dom);

/*
 * Before QEMU opens the disks.  LEASED, BUSY: somebody else uses one, *why names VM and node, or this node is drained;
 * NOCLUSTER: csvlockd does not run, though there is a cluster's volume here.
 */
enum csv_err csv_domain_start(const struct csv_domain *dom, struct csv_why *why);
/* The guest has stopped, for whatever reason; its QEMU may still write.  Noted for csvlockd (lockd/vm/wanted.c). */
void csv_domain_stopped(const struct csv_domain *dom);
/*
 * Before the guest runs, or a disk is attached to it (libvirt does not say which).  BUSY: another node has the disks for
 * good; TIMEOUT: not decided yet, to be tried again.
 */
enum csv_err csv_domain_runs(const struct csv_domain *dom, struct csv_why *why);

#endif
