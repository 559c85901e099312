/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Handoffs across a crash of csvfs (H12).
 *
 * A bundle is copied to shared memory before each step that changes a lease, a handle or a gate.  The copy says what
 * the step is, so the successor closes the gates before it serves a request, and then does that step again
 * (handoff_order.c).
 * Orders that were only queued are not kept, because csvlockd repeats them.
 */
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "fs/handoff/handoff_int.h"
#include "fs/lease/lease_move.h"
#include "lib/shm/shm.h"

#define KEPT_MAX 1024u

/* Each part has two copies.  The new one is written beside the old one, and one store switches. */
struct ho_kept {
	_Atomic unsigned bundle_at; /* 1 or 2; 0: the entry is free */
	_Atomic unsigned taker_at;
	char taker[2][CSV_VMNAME_MAX + 1];
	struct ho_bundle bundle[2]; /* its pointers only say whether they were set */
};

struct ho_all_kept {
	_Atomic unsigned used;
	struct ho_kept kept[KEPT_MAX];
};

enum csv_err csv_ho_kept_open(struct csv_handoffs *hs)
{
	if (csv_shm_fd() < 0)
		return CSV_OK;
	hs->kept = csv_shm_map("handoffs", sizeof(*hs->kept), NULL);
	return hs->kept ? CSV_OK : CSV_NOMEM;
}

void csv_ho_kept_close(struct csv_handoffs *hs)
{
	csv_shm_unmap(hs->kept, sizeof(*hs->kept));
}

void csv_ho_keep_taker(const struct ho_bundle *b)
{
	struct ho_kept *k = b->kept;

	if (!k)
		return;
	memcpy(k->taker[!k->taker_at], b->taker, sizeof(b->taker));
	k->taker_at = !k->taker_at;
}

static struct ho_kept *free_entry(struct ho_all_kept *all)
{
	unsigned i = 0;

	while (i < all->used && all->kept[i].bundle_at)
		i++;
	CSV_ASSERT(i < KEPT_MAX);
	all->used += i == all->used;
	return &all->kept[i];
}

/* The unused files are most of a bundle. */
static void copy_bundle(struct ho_bundle *to, const struct ho_bundle *b)
{
	size_t rest = offsetof(struct ho_bundle, file) + sizeof(b->file);

	memcpy(to, b, offsetof(struct ho_bundle, file) + b->nfiles * sizeof(b->file[0]));
	memcpy((char *)to + rest, (const char *)b + rest, sizeof(*b) - rest);
}

void csv_ho_keep(struct csv_handoffs *hs, struct ho_bundle *b)
{
	unsigned next;

	if (!hs->kept)
		return;
	pthread_mutex_lock(&hs->mutex);
	if (!b->kept) {
		b->kept = free_entry(hs->kept);
		csv_ho_keep_taker(b);
	}
	next = b->kept->bundle_at == 1 ? 2 : 1;
	copy_bundle(&b->kept->bundle[next - 1], b);
	b->kept->bundle_at = next;
	pthread_mutex_unlock(&hs->mutex);
}

void csv_ho_unkeep(const struct ho_bundle *b)
{
	if (b->kept)
		b->kept->bundle_at = 0;
}

/* ---- the successor ---- */

/* An interrupted job may have adopted a lease after the copy was made. */
static bool was_adopting(struct csv_handoffs *hs, const struct ho_bundle *b, const struct ho_file *f)
{
	struct csv_lease l;

	return (b->agent.running == CSV_HO_ACTIVATE || b->agent.running == CSV_HO_SEIZE) &&
	       csv_lease_held(hs->cfg.leases, f->ref, &l) && csv_ho_is_ours(b, &l);
}

static enum csv_err restore_file(struct csv_handoffs *hs, const struct ho_bundle *b, struct ho_file *f)
{
	bool shared = f->share || was_adopting(hs, b, f);
	enum csv_err err;

	f->share = NULL;
	f->fetch = NULL;
	f->uses = false;
	err = shared ? csv_lease_share_again(hs->cfg.leases, f->ref, b->id, &f->share) : CSV_OK;
	return err == CSV_STALE ? CSV_OK : err; /* the dead process had just closed it */
}

static void insert_by_age(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct csv_list *pos;

	pthread_mutex_lock(&hs->mutex);
	csv_list_for_each(pos, &hs->bundles) {
		if (csv_list_entry(pos, struct ho_bundle, link)->number > b->number)
			break;
	}
	csv_list_push_back(pos, &b->link);
	if (b->number > hs->last_number)
		hs->last_number = b->number;
	pthread_mutex_unlock(&hs->mutex);
}

static enum csv_err restore_bundle(struct csv_handoffs *hs, struct ho_kept *k)
{
	const struct ho_bundle *saved = &k->bundle[k->bundle_at - 1];
	enum csv_err err = CSV_OK;
	struct ho_bundle *b;

	if (k->bundle_at > 2 || k->taker_at > 1 || saved->nfiles > CSV_HO_FILES_MAX ||
	    saved->agent.running >= CSV_HO_VERB_COUNT || saved->agent.handles > CSV_HO_H_REVOKED ||
	    saved->applied > CSV_HO_H_REVOKED)
		return CSV_DAMAGED;
	b = calloc(1, sizeof(*b));
	if (!b)
		return CSV_NOMEM;
	copy_bundle(b, saved);
	memcpy(b->taker, k->taker[k->taker_at], sizeof(b->taker) - 1);
	b->kept = k;
	b->ahead = NULL;
	b->named = b->late = false;
	b->lost_ns = b->needed_ns = 0;
	b->untold = 0;
	for (unsigned i = 0; i < b->nfiles && err == CSV_OK; i++)
		err = restore_file(hs, b, &b->file[i]);
	if (err == CSV_OK)
		insert_by_age(hs, b);
	else
		free(b);
	return err;
}

enum csv_err csv_ho_restore(struct csv_handoffs *hs)
{
	enum csv_err err = hs->kept && hs->kept->used <= KEPT_MAX ? CSV_OK : CSV_DAMAGED;

	for (unsigned i = 0; err == CSV_OK && i < hs->kept->used; i++) {
		if (hs->kept->kept[i].bundle_at)
			err = restore_bundle(hs, &hs->kept->kept[i]);
	}
	return err;
}
