/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Two mounts of one volume, joined by a cluster of engines, with one image and one plain file; opens and closes of leases. */
#ifndef CSV_TESTS_LEASE_RIG_H
#define CSV_TESTS_LEASE_RIG_H

#include <semaphore.h>
#include <unistd.h>

#include "eventually.h"
#include "fake_lockd.h"
#include "fs/lock/cache.h"
#include "fs/handoff/handoff.h"
#include "fs/lease/lease.h"
#include "migrate/core/handoff.h"
#include "vol.h"

struct lease_node {
	struct csv_fs own; /* node 1's; node 0 has the volume's */
	struct csv_fs *fs;
	struct csv_workq *workq;
	struct csv_locks *locks;
	struct csv_data *data;
	struct csv_leases *ls;
};

extern struct lease_rig {
	/* What a test sets before the rig comes up. */
	const char *lun;                 /* the image stands for this LUN; NULL: it is one like any other */
	const struct csv_lun_ops *luns;
	bool removed;                    /* the image has no name any more */
	/* What it has then. */
	struct vol v;
	struct fake_lockd *lockd;
	struct lease_node nodes[2];
	struct csv_attr image, plain;
	uint64_t alive;                  /* bits: slots */
	_Atomic unsigned taken, given_back;
	_Atomic uint64_t ahead_ns;       /* the clock of both mounts is so far ahead of the system's */
	_Atomic unsigned writers;        /* how many write handles the image is said to have, to handoffs */
	_Atomic unsigned answers[CSV_HO_EV_COUNT]; /* how often handoffs have answered csvlockd so */
	sem_t *_Atomic answering, *go_on; /* the next answer says that it is there, and waits */
} lr;

int lease_rig_up(void **state);
int lease_rig_down(void **state);

/* An operation that is waited for. */
struct lease_job {
	struct csv_op op;
	struct lease_node *node;
	const char *vm; /* open; NULL: close */
	struct csv_lease_ref *ref;
	struct csv_why why;
	enum csv_err err;
	sem_t done;
};
void job_start(struct lease_job *j, unsigned n, const char *vm, struct csv_lease_ref *ref);
enum csv_err job_wait(struct lease_job *j);
/* Both to the end, on node n; why may be NULL. */
enum csv_err open_lease(unsigned n, const char *vm, struct csv_lease_ref **ref, struct csv_why *why);
enum csv_err close_lease(unsigned n, struct csv_lease_ref *ref);
/* The lease as the LUN has it. */
struct csv_lease peek(void);

/* The handoffs of node n; to be freed before the rig goes down. */
struct csv_handoffs *handoffs_new(unsigned n);

#endif
