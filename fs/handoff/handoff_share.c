/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Files of a handoff that nobody may have open: its own shares keep their leases here, and who opens them is told. */
#include <string.h>

#include "fs/handoff/handoff_int.h"
#include "fs/journal/journal.h"
#include "fs/lease/lease_move.h"
#include "fs/lock/run.h"

#define BACK_NS 5000000000ull /* more than QEMU needs from the return of its disks to opening them */

struct closing {
	struct csv_leases *leases;
	struct csv_lease_ref *share; /* NULL: it is gone */
};

static enum csv_err close_body(struct csv_op *op, void *arg)
{
	struct closing *c = arg;
	enum csv_err err = csv_lease_close(c->leases, op, c->share);

	if (err != CSV_WAIT)
		c->share = NULL;
	return err;
}

static void close_share(struct csv_handoffs *hs, struct csv_lease_ref *share)
{
	struct closing c = { hs->cfg.leases, share };
	struct csv_run run;

	csv_run_start(&run, hs->cfg.locks, close_body, &c);
	(void)csv_run_wait(&run, UINT64_MAX);
	if (c.share) /* the volume went out while the close waited */
		csv_lease_forget(c.leases, &run.op, c.share);
}

void csv_ho_take_shares(struct csv_handoffs *hs, struct ho_bundle *b)
{
	const struct csv_fs *fs = hs->cfg.fs;

	if (b->src.slot != fs->slot || b->src.incarnation != fs->incarnation)
		return;
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (!b->file[i].share)
			(void)csv_lease_share(hs->cfg.leases, b->file[i].ref, NULL, &b->file[i].share);
	}
}

void csv_ho_drop_shares(struct csv_handoffs *hs, struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (b->file[i].share)
			close_share(hs, b->file[i].share);
		b->file[i].share = NULL;
	}
}

uint64_t csv_handoffs_brought(struct csv_handoffs *hs, uint64_t ino, uint8_t id[16])
{
	struct csv_list *pos;
	uint64_t ns = 0;

	pthread_mutex_lock(&hs->mutex);
	csv_list_for_each(pos, &hs->bundles) {
		const struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if (!b->here || !csv_ho_has(b, ino))
			continue;
		ns = b->ordered_ns;
		memcpy(id, b->id, sizeof(b->id));
	}
	pthread_mutex_unlock(&hs->mutex);
	return ns;
}

uint64_t csv_handoffs_current(struct csv_handoffs *hs, uint64_t ino)
{
	struct csv_list *pos;
	uint64_t number = 0;

	pthread_mutex_lock(&hs->mutex);
	csv_list_for_each(pos, &hs->bundles) {
		const struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if ((b->undecided || b->here) && csv_ho_has(b, ino))
			number = b->number;
	}
	pthread_mutex_unlock(&hs->mutex);
	return number;
}

void csv_handoffs_closed(struct csv_handoffs *hs, uint64_t ino, uint64_t last_io_ns)
{
	struct csv_list *pos;

	pthread_mutex_lock(&hs->mutex);
	csv_list_for_each(pos, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if (csv_ho_has(b, ino) && last_io_ns > b->closed_io_ns)
			b->closed_io_ns = last_io_ns;
	}
	pthread_mutex_unlock(&hs->mutex);
}

/* The caller has the mutex. */
static const struct ho_bundle *leaving_with(struct csv_handoffs *hs, uint64_t ino)
{
	const struct ho_bundle *last = NULL;

	csv_list_each(const struct ho_bundle, b, &hs->bundles, link)
		if (b->undecided && b->src.slot == hs->cfg.fs->slot && csv_ho_has(b, ino))
			last = b;
	return last;
}

bool csv_handoffs_is_leaving(struct csv_handoffs *hs, uint64_t ino)
{
	bool is_leaving;

	pthread_mutex_lock(&hs->mutex);
	is_leaving = leaving_with(hs, ino);
	pthread_mutex_unlock(&hs->mutex);
	return is_leaving;
}

enum csv_err csv_handoffs_bring_home(struct csv_handoffs *hs, uint64_t ino)
{
	struct csv_res inodes[CSV_HO_FILES_MAX];
	const struct ho_bundle *b;
	unsigned n;

	pthread_mutex_lock(&hs->mutex);
	b = leaving_with(hs, ino);
	for (n = 0; b && n < b->nfiles; n++)
		inodes[n] = csv_res(CSV_RES_INODE, b->file[n].ref.ino);
	pthread_mutex_unlock(&hs->mutex);
	return csv_journal_sync_many(hs->cfg.fs, inodes, n);
}

bool csv_handoffs_may_return(struct csv_handoffs *hs, uint64_t ino, const char *vm)
{
	struct csv_list *pos;
	bool may = false;

	pthread_mutex_lock(&hs->mutex);
	csv_list_for_each(pos, &hs->bundles) {
		const struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		may |= b->left && csv_ho_has(b, ino) && !strcmp(b->vm, vm);
	}
	pthread_mutex_unlock(&hs->mutex);
	return may;
}

bool csv_ho_has(const struct ho_bundle *b, uint64_t ino)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (b->file[i].ref.ino == ino)
			return true;
	}
	return false;
}

bool csv_ho_waits_for_vm(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	struct csv_env *env = hs->cfg.fs->env;

	if (!b->back_ns || env->mono_ns(env) > b->back_ns + BACK_NS || csv_fs_state(hs->cfg.fs))
		return false;
	for (unsigned i = 0; i < b->nfiles; i++) {
		if (b->file[i].share && !hs->cfg.opened(hs->cfg.arg, b->file[i].ref, NULL))
			return true;
	}
	return false;
}
