/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes a mount's byte ranges equal to those that the successor of a crashed csvfs has declared (restart.c).
 *
 * The two differ where a request was in flight, and where the dead process had decided under a delegation and not yet
 * reported.  Answers may be outstanding for as long as grants are suspended, so nothing waits for them.  The
 * corrections are ordinary requests, which are ordered behind the dead process's:
 *
 *	1. Whatever the mount has or may get is lowered to what was declared.
 *	2. Each declared range that it does not certainly have is set.  Only a range that a program was giving up can be
 *	   refused, and the successor serves that request again.
 *	3. The delegations are returned.  Until then no other mount gets a lock in those files.
 */
#include <fcntl.h>
#include <stdlib.h>

#include "lib/base/bug.h"
#include "lockd/core/core.h"

/* No request of a csvfs has such a number, so the successor ignores the answers. */
#define OWN_SEQ (1ull << 63)

struct settling {
	struct csv_machine *m;
	struct csv_local *c;
	struct csv_brl_table *certain, *delegations;
};

static void request(const struct settling *s, const struct csv_brl *l, uint32_t type)
{
	struct csv_msg msg = { .type = CSV_MSG_BRL_SET, .seq = OWN_SEQ | ++s->m->next_seq };

	msg.brl = (struct csv_msg_brl){ .ino = l->ino,
					.gen = l->gen,
					.type = type,
					.handle = l->handle,
					.owner = l->owner,
					.start = l->start,
					.end = l->end,
					.pid = l->pid,
					.space = l->space };
	csv_local_range(s->m, s->c, &msg);
}

/* Step 1 for one range. */
static void lower(void *arg, const struct csv_brl *l)
{
	const struct settling *s = arg;
	struct csv_brl rest = *l, kept;

	if (l->space == CSV_BRL_DELEGATION) {
		csv_brl_set(s->delegations, l, NULL);
		return;
	}
	for (; csv_brl_has(s->c->declared_brl, &rest, &kept); rest.start = kept.end + 1) {
		struct csv_brl gap = rest;

		gap.end = kept.start - 1;
		if (kept.start > rest.start)
			request(s, &gap, F_UNLCK);
		if (kept.type == F_RDLCK && l->type == F_WRLCK)
			request(s, &kept, F_RDLCK);
		if (kept.end >= rest.end)
			return;
	}
	request(s, &rest, F_UNLCK);
}

static void copy_one(void *table, const struct csv_brl *l)
{
	csv_brl_set(table, l, NULL);
}

/* The dead process's requests are forgotten, so that none is sent again to another state, without its correction. */
static void lower_all(struct settling *s)
{
	struct csv_list dead, *pos, *tmp;

	csv_list_init(&dead);
	csv_list_for_each_safe(pos, tmp, &s->c->brl_asks) {
		csv_list_del(pos);
		csv_list_push_back(&dead, pos);
	}
	csv_brl_walk(s->c->brl, copy_one, s->certain);
	csv_brl_walk(s->certain, lower, s);
	csv_list_each_safe(struct csv_brl_ask, a, &dead, link) {
		struct csv_brl l = csv_brl_of(&a->msg.brl);

		if (a->msg.type == CSV_MSG_BRL_SET && l.type != F_UNLCK && !CSV_BUG(L12_LATE_RANGE_STAYS))
			lower(s, &l);
		l.type = F_UNLCK;
		csv_brl_set(s->certain, &l, NULL);
		free(a);
	}
}

static void set_unless_certain(void *arg, const struct csv_brl *l)
{
	const struct settling *s = arg;
	struct csv_brl has;

	if (!csv_brl_has(s->certain, l, &has) || has.start > l->start || has.end < l->end || has.type != l->type ||
	    has.handle != l->handle)
		request(s, l, l->type);
}

static void give_back(void *arg, const struct csv_brl *l)
{
	request(arg, l, F_UNLCK);
}

void csv_restart_settle_ranges(struct csv_machine *m, struct csv_local *c)
{
	struct settling s = { m, c, csv_brl_new(), csv_brl_new() };

	lower_all(&s);
	if (!CSV_BUG(L12_DELEGATED_RANGE_LOST))
		csv_brl_walk(c->declared_brl, set_unless_certain, &s);
	csv_brl_walk(s.delegations, give_back, &s);
	csv_brl_free(s.certain);
	csv_brl_free(s.delegations);
}

/* A request that does not wait may report what a program already has under a delegation, so it runs its course. */
void csv_restart_cancel_ranges(struct csv_machine *m, struct csv_local *c)
{
	csv_list_each(struct csv_brl_ask, a, &c->brl_asks, link) {
		if (a->msg.brl.wait != CSV_BRL_NOWAIT || a->msg.type == CSV_MSG_BRL_TEST)
			csv_local_cancel_range(m, c, a);
	}
}
