/* SPDX-License-Identifier: GPL-2.0-or-later */
/* VMs of another manager than vm-launch, libvirt's say: the hook vm-migrate has that one move them. */
#ifndef CSV_MIGRATE_FOREIGN_H
#define CSV_MIGRATE_FOREIGN_H

#include <signal.h>

#include "migrate/source/request.h"

struct csv_foreign_move {
	const char *vm, *from, *to; /* from: this node */
	const volatile sig_atomic_t *stop; /* once it is set the hook gets SIGINT, and 10 s later SIGKILL */
	bool reads_only; /* the VM writes no image, so it may leave without a handoff */
	/* Results, also with an error: what csvlockd says of the disks afterwards, whatever the hook says. */
	enum csv_ho_outcome outcome; /* NONE: not known yet */
	char arrived[CSV_NODENAME_MAX + 1]; /* MOVED: on this node, which need not be `to` */
};

/*
 * Runs the hook, and waits for as long as it takes.  OK: moved, and the hook is content.
 * NOENT: no hook; IO: it has failed, or has moved nothing; UNREACH: csvlockd does not answer.
 */
enum csv_err csv_migrate_foreign(struct csv_client *cl, struct csv_foreign_move *m, struct csv_why *why);

#endif
