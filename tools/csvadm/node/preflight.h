/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Can this VM move to that node?  Looked at before anything is started or locked, so that a migration does not find out
 * with the guest's memory half copied.  Judging is apart from asking: the same facts give the same answer.
 */
#ifndef CSV_TOOLS_PREFLIGHT_H
#define CSV_TOOLS_PREFLIGHT_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "csv/err.h"

/* What a VM's definition asks of a node. */
struct csv_vm_needs {
	uint64_t memory; /* bytes */
	bool shares_memory; /* it has a direct disk */
	uint64_t untouched; /* bytes that the migration makes resident on this node, because they are shared memory */
	bool kvm;
	bool host_cpu;   /* the guest sees the processor of the node on which it was started */
	json_t *bridges; /* names of those that its cards are on */
	char change[200]; /* how the definition differs from the running VM; empty: no change is known */
	char mistake[200]; /* why vm-launch would refuse the definition now; empty: no mistake is known */
};

/* From the definition at path; needs->bridges is the caller's to drop. NOENT, INVAL: it cannot be read, or not used. */
enum csv_err csv_vm_needs(const char *path, struct csv_vm_needs *needs, struct csv_why *why);

/* Sets needs->untouched. */
void csv_vm_find_untouched(const char *run_dir, const char *vm, struct csv_vm_needs *needs);

/*
 * Sets needs->change from what vm-launch has recorded at the start of the VM.  `thorough` also sets needs->mistake,
 * which a real migration learns from the destination.
 */
void csv_vm_find_change(const char *run_dir, const char *vm, const char *path, bool thorough,
			struct csv_vm_needs *needs);

struct csv_preflight {
	const char *vm, *to;
	const char *uri;           /* "tcp:IP" that was asked for, or NULL */
	struct csv_vm_needs needs;
	/* What was found out; borrowed. NULL: could not be. */
	const json_t *node;        /* this one, as `status` has it */
	const json_t *volumes;     /* here, likewise */
	const json_t *nodes;       /* as `node list` has them */
	const json_t *handles;     /* the VM's, as `handle list` has them */
	const json_t *luns;        /* of its pass-through disks, as `disk list` names them */
	const json_t *here, *there; /* facts: an array of values for each key */
	const json_t *jobs;        /* of its QEMU, as query-jobs has them */
	const char *elsewhere;     /* the other node that runs the VM; NULL: none is known */
	const struct csv_why *mismatch; /* how its QEMU's disks differ from the definition; NULL: no difference is known */
	enum csv_err (*ping)(const char *ip); /* as csv_ping(); which address is meant follows from the facts */
};

/*
 * An array of {check, ok, text}, always the same checks; ok is null for what is not known.  The names of the checks are
 * what --override takes.
 */
json_t *csv_preflight_judge(const struct csv_preflight *p);
/* Whether the check "volumes" says no.  It needs only vm, to, volumes, handles and there. */
bool csv_preflight_refuses_volumes(const struct csv_preflight *p);
bool csv_preflight_is_check(const char *name, size_t len);
/* The check that a mistyped name is closest to, or NULL. */
const char *csv_preflight_nearest_check(const char *name);

/* Adds "key value" to facts. */
void csv_facts_add(json_t *facts, const char *line);

#endif
