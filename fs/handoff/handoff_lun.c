/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Pass-through disks in a handoff (H9).  Their claims are files of the bundle, so the journal transaction that moves
 * the leases of the images moves theirs.  The right at the LUN follows:
 *
 *	ARM       the destination looks whether it could take each; else it refuses, before anything has moved
 *	COMMIT    nothing: the hypervisor has paused the VM, whose I/O to the LUN does not come by here
 *	ACTIVATE  the destination takes each, the end of the source's right; then the run mark; then it answers
 *	back      the source takes each again, under the epoch that the way back gave
 *
 * The run mark is made at once, not at the first write, for csvfs sees no write to the LUN.  Whoever takes back must
 * find it, or a VM would go on at the source from where it was, on a disk on which the destination's has written.
 * That one is not started before the answer: a destination that dies or fails before the mark has not written.
 */
#include <stdio.h>
#include <string.h>

#include "fs/handoff/handoff_int.h"
#include "lib/base/bug.h"

#define AGAIN_TRIES 3

enum csv_err csv_ho_look_lun(struct csv_handoffs *hs, struct ho_file *f)
{
	enum csv_err err = hs->cfg.luns ? csv_claim_read(hs->cfg.fs, f->ref, &f->claim) : CSV_NODATA;

	if (err == CSV_NODATA)
		f->claim.lun[0] = 0;
	return err == CSV_NODATA ? CSV_OK : err;
}

static enum csv_err refuse(struct ho_bundle *b, const struct ho_file *f, enum csv_err err, const char *why)
{
	b->err = err;
	snprintf(b->why, sizeof(b->why), "LUN %.40s: %.150s", f->claim.lun, why);
	return err;
}

/* The first claim of the bundle; NULL: there is none. */
static const struct ho_file *first(const struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (*b->file[i].claim.lun)
			return &b->file[i];
	}
	return NULL;
}

/* Which epoch is taken at the target does not matter: strangers do. */
static enum csv_err may_take(struct csv_handoffs *hs, struct ho_bundle *b, const struct ho_file *f)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err =
	    hs->cfg.luns->may_take(f->claim.lun, csv_claim_key(hs->cfg.fs, f->ref, &f->claim, CSV_LUN_EPOCH_MAX), &why);
	return err == CSV_OK ? err : refuse(b, f, err, why.text);
}

enum csv_err csv_ho_may_take_luns(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = CSV_OK;

	/* The run mark is on the deciding volume only, and could come there too late. */
	if (first(b) && !csv_ho_bears_mark(b->vol))
		return refuse(b, first(b), CSV_NOTSUP, "register it on the volume that has the VM's definition");
	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++) {
		if (*b->file[i].claim.lun)
			err = may_take(hs, b, &b->file[i]);
	}
	return err;
}

/* What nobody here has open any more is not taken. */
static enum csv_err take(struct csv_handoffs *hs, struct ho_bundle *b, const struct ho_file *f)
{
	uint64_t key = csv_claim_key(hs->cfg.fs, f->ref, &f->claim, f->epoch);
	struct csv_why why;
	enum csv_err err;

	if (!csv_lease_held(hs->cfg.leases, f->ref, NULL))
		return CSV_OK;
	if (!key)
		return refuse(b, f, CSV_RANGE, "it was taken so often that no key is left; register it anew");
	csv_why_init(&why);
	csv_lun_unwatch(hs->cfg.leases, f->ref);
	err = hs->cfg.luns->take(f->claim.lun, key, &why);
	if (err != CSV_OK)
		return refuse(b, f, err, why.text);
	csv_lun_watch(hs->cfg.leases, f->ref, &f->claim);
	return CSV_OK;
}

static enum csv_err take_all(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++) {
		if (*b->file[i].claim.lun)
			err = take(hs, b, &b->file[i]);
	}
	return err;
}

enum csv_ho_job_end csv_ho_take_luns(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err;

	if (!first(b))
		return CSV_HO_JOB_OK;
	if (take_all(hs, b) != CSV_OK)
		return CSV_HO_JOB_NO;
	CSV_STOP("ACTIVATE", "luns");
	err = csv_ho_write_mark(hs, first(b));
	if (err == CSV_OK)
		return CSV_HO_JOB_OK;
	b->err = err;
	snprintf(b->why, sizeof(b->why), "the run mark: %s", csv_err_text(err));
	return CSV_HO_JOB_UNKNOWN; /* the volume is withdrawn: its recovery tells */
}

/*
 * The disks are the source's again, whatever the LUN says to it: without the right its VM's writes there fail, as when
 * the path is lost, and nobody else's come through.  So this ends the way back in any case.  What could not be taken is
 * looked after like what the target has forgotten (lun_watch.c).
 */
void csv_ho_luns_again(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = CSV_AGAIN;

	if (!first(b))
		return;
	for (int i = 0; err != CSV_OK && i < AGAIN_TRIES; i++)
		err = take_all(hs, b);
	if (err == CSV_OK)
		return;
	csv_error("VM %s has its disks back, but may not write to one of them yet: %s", b->vm, b->why);
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (*b->file[i].claim.lun && csv_lease_held(hs->cfg.leases, b->file[i].ref, NULL))
			csv_lun_watch(hs->cfg.leases, b->file[i].ref, &b->file[i].claim);
	}
}
