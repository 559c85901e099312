/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds the journal's buffers by the locks that have covered them, so that giving up a lock costs the same however full
 * the journal is.  A buffer with more than CSV_BUF_TAGS locks is in a list of its own, and belongs to every lock.
 */
#include "fs/journal/journal_priv.h"

static struct csv_list *chain_of(struct csv_jtags *t, struct csv_res res)
{
	return &t->chain[(res.id * 8 + (uint64_t)res.type) * 0x9e3779b97f4a7c15ull >> (64 - CSV_JTAG_BITS)];
}

void csv_jtags_init(struct csv_jtags *t)
{
	csv_list_init(&t->of_all);
	for (unsigned i = 0; i < 1u << CSV_JTAG_BITS; i++)
		csv_list_init(&t->chain[i]);
}

void csv_jtags_clear(struct csv_cbuf *b)
{
	for (unsigned i = 0; i < b->ntags && i < CSV_BUF_TAGS; i++)
		csv_list_del(&b->tags[i].link);
	b->ntags = 0;
}

void csv_jtags_add(struct csv_jtags *t, struct csv_cbuf *b, struct csv_res res)
{
	if (b->ntags > CSV_BUF_TAGS)
		return;
	for (unsigned i = 0; i < b->ntags; i++)
		if (csv_res_eq(b->tags[i].res, res))
			return;
	if (b->ntags == CSV_BUF_TAGS) {
		csv_jtags_clear(b);
		csv_list_push_back(&t->of_all, &b->tags[0].link);
		b->ntags = CSV_BUF_TAGS + 1;
		return;
	}
	b->tags[b->ntags] = (struct csv_buf_tag){ .buf = b, .res = res };
	csv_list_push_back(chain_of(t, res), &b->tags[b->ntags++].link);
}

void csv_jtags_each(struct csv_jtags *t, const struct csv_res *res, unsigned n,
		    void (*fn)(void *arg, struct csv_cbuf *b), void *arg)
{
	csv_list_each(struct csv_buf_tag, each, &t->of_all, link)
		fn(arg, each->buf);
	for (unsigned i = 0; i < n; i++) {
		struct csv_list *chain = chain_of(t, res[i]);

		csv_list_each(struct csv_buf_tag, tag, chain, link) {
			if (csv_res_eq(tag->res, res[i]))
				fn(arg, tag->buf);
		}
	}
}
