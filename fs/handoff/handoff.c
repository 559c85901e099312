/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/handoff/handoff_int.h"
#include "lib/base/log.h"
#include "lib/base/thread.h"

struct ho_mark {
	struct csv_list link;
	uint64_t ino;
};

struct ho_first {
	struct csv_list link;
	uint8_t id[CSV_HO_ID];
	double ms; /* since the order */
};

/* ---- records in: the link's thread ---- */

static struct ho_order *parts(struct csv_handoffs *hs)
{
	if (!hs->parts)
		hs->parts = calloc(1, sizeof(*hs->parts));
	CSV_ASSERT(hs->parts);
	return hs->parts;
}

bool csv_handoffs_record(struct csv_handoffs *hs, const struct csv_msg *msg)
{
	struct ho_order *o;

	if (msg->type == CSV_MSG_HO_FILE) {
		o = parts(hs);
		if (o->nfiles < CSV_HO_FILES_MAX)
			o->file[o->nfiles++] = msg->ho_file;
	} else if (msg->type == CSV_MSG_HO_ORDER || msg->type == CSV_MSG_HO_LOOK) {
		o = parts(hs);
		hs->parts = NULL;
		o->msg = *msg;
		o->at_ns = csv_ho_now_ns(hs);
		pthread_mutex_lock(&hs->mutex);
		o->line = hs->line;
		csv_list_push_back(&hs->orders, &o->link);
		pthread_cond_signal(&hs->wake);
		pthread_mutex_unlock(&hs->mutex);
	} else {
		return false;
	}
	return true;
}

void csv_handoffs_lost(struct csv_handoffs *hs)
{
	struct csv_list *pos;

	free(hs->parts); /* half an order: the next csvlockd begins anew */
	hs->parts = NULL;
	pthread_mutex_lock(&hs->mutex);
	hs->line++;
	csv_list_for_each(pos, &hs->bundles)
		csv_list_entry(pos, struct ho_bundle, link)->named = false;
	pthread_mutex_unlock(&hs->mutex);
}

static void on_mark(void *arg, uint64_t ino)
{
	struct csv_handoffs *hs = arg;
	struct ho_mark *k = calloc(1, sizeof(*k));

	CSV_ASSERT(k);
	k->ino = ino;
	pthread_mutex_lock(&hs->mutex);
	csv_list_push_back(&hs->marks, &k->link);
	pthread_cond_signal(&hs->wake);
	pthread_mutex_unlock(&hs->mutex);
}

void csv_handoffs_first_io(struct csv_handoffs *hs, const uint8_t id[16], uint64_t ordered_ns)
{
	struct ho_first *f = calloc(1, sizeof(*f));

	if (!f)
		return; /* a figure is lost */
	memcpy(f->id, id, sizeof(f->id));
	f->ms = csv_ho_ms_since(hs, ordered_ns);
	pthread_mutex_lock(&hs->mutex);
	csv_list_push_back(&hs->firsts, &f->link);
	pthread_cond_signal(&hs->wake);
	pthread_mutex_unlock(&hs->mutex);
}

/* ---- what opens ask: any thread ---- */

bool csv_handoffs_may_take(struct csv_handoffs *hs, uint64_t ino)
{
	struct csv_list *pos;
	bool may = true;

	pthread_mutex_lock(&hs->mutex);
	csv_list_for_each(pos, &hs->bundles) {
		const struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if (b->undecided && csv_ho_has(b, ino) && !csv_ho_agent_may_take(&b->agent))
			may = false;
	}
	pthread_mutex_unlock(&hs->mutex);
	return may;
}

struct csv_gates *csv_handoffs_gates(struct csv_handoffs *hs)
{
	return hs->gates;
}

/* ---- the thread ---- */

static void work(struct csv_handoffs *hs)
{
	struct ho_order *o;

	while (!csv_list_empty(&hs->firsts)) {
		struct ho_first *f = csv_list_entry(hs->firsts.next, struct ho_first, link);

		csv_list_del(&f->link);
		pthread_mutex_unlock(&hs->mutex);
		/* From this thread: an answer's records come in a row. */
		csv_ho_tell_event(hs, f->id, CSV_HO_EV_FIRST_IO, f->ms);
		free(f);
		pthread_mutex_lock(&hs->mutex);
	}
	while (!csv_list_empty(&hs->marks)) {
		struct ho_mark *k = csv_list_entry(hs->marks.next, struct ho_mark, link);

		csv_list_del(&k->link);
		pthread_mutex_unlock(&hs->mutex);
		csv_ho_make_mark(hs, k->ino);
		free(k);
		pthread_mutex_lock(&hs->mutex);
	}
	if (csv_list_empty(&hs->orders))
		return;
	o = csv_list_entry(hs->orders.next, struct ho_order, link);
	csv_list_del(&o->link);
	pthread_mutex_unlock(&hs->mutex);
	if (o->msg.type == CSV_MSG_HO_LOOK)
		csv_ho_on_look(hs, &o->msg.look);
	else
		csv_ho_obey(hs, o);
	free(o);
	pthread_mutex_lock(&hs->mutex);
}

/* With the mutex.  It is over before the first order is obeyed. */
static void inherit(struct csv_handoffs *hs)
{
	struct csv_list *pos;
	enum csv_err err;

	pthread_mutex_unlock(&hs->mutex);
	err = csv_ho_restore(hs);
	csv_list_for_each(pos, &hs->bundles)
		csv_ho_set_gates_again(hs, csv_list_entry(pos, struct ho_bundle, link));
	pthread_mutex_lock(&hs->mutex);
	hs->inherit_err = err;
	hs->inheriting = false;
	pthread_cond_broadcast(&hs->wake);
	pthread_mutex_unlock(&hs->mutex);
	for (pos = hs->bundles.next; err == CSV_OK && pos != &hs->bundles; pos = pos->next)
		csv_ho_repeat_step(hs, csv_list_entry(pos, struct ho_bundle, link));
	pthread_mutex_lock(&hs->mutex);
}

enum csv_err csv_handoffs_inherit(struct csv_handoffs *hs)
{
	pthread_mutex_lock(&hs->mutex);
	hs->inheriting = true;
	pthread_cond_broadcast(&hs->wake);
	while (hs->inheriting)
		pthread_cond_wait(&hs->wake, &hs->mutex);
	pthread_mutex_unlock(&hs->mutex);
	return hs->inherit_err;
}

static bool is_idle(const struct csv_handoffs *hs)
{
	return !hs->stop && !hs->inheriting && csv_list_empty(&hs->orders) && csv_list_empty(&hs->marks) &&
	       csv_list_empty(&hs->firsts);
}

static void *thread(void *arg)
{
	struct csv_handoffs *hs = arg;
	struct timespec ts;
	bool told;

	pthread_mutex_lock(&hs->mutex);
	while (!hs->stop) {
		if (is_idle(hs)) {
			pthread_mutex_unlock(&hs->mutex);
			told = csv_ho_tell_registry(hs);
			pthread_mutex_lock(&hs->mutex);
			if (told)
				continue;
		}
		if (is_idle(hs)) {
			ts = csv_mono_after(CSV_NS_PER_S);
			pthread_cond_timedwait(&hs->wake, &hs->mutex, &ts);
		}
		hs->working = true;
		if (hs->inheriting)
			inherit(hs);
		work(hs);
		hs->working = false;
		pthread_mutex_unlock(&hs->mutex);
		csv_ho_run_again(hs);
		csv_pulls_look(hs, false);
		csv_gates_tick(hs->gates);
		pthread_mutex_lock(&hs->mutex);
	}
	pthread_mutex_unlock(&hs->mutex);
	return NULL;
}

/* ---- life ---- */

bool csv_handoffs_are_idle(struct csv_handoffs *hs)
{
	bool idle;

	pthread_mutex_lock(&hs->mutex);
	idle = is_idle(hs) && !hs->working && !hs->parts && csv_list_empty(&hs->bundles) && csv_list_empty(&hs->pulls);
	pthread_mutex_unlock(&hs->mutex);
	return idle;
}

enum csv_err csv_handoffs_new(const struct csv_handoffs_cfg *cfg, struct csv_handoffs **out)
{
	struct csv_handoffs *hs = calloc(1, sizeof(*hs));
	enum csv_err err;

	if (!hs)
		return CSV_NOMEM;
	hs->cfg = *cfg;
	csv_list_init(&hs->bundles);
	csv_list_init(&hs->orders);
	csv_list_init(&hs->marks);
	csv_list_init(&hs->firsts);
	csv_list_init(&hs->pulls);
	pthread_mutex_init(&hs->mutex, NULL);
	csv_cond_init_mono(&hs->wake);
	err = csv_ho_kept_open(hs);
	if (err == CSV_OK)
		err = csv_gates_new(cfg->fs, on_mark, hs, &hs->gates);
	if (err == CSV_OK && csv_thread_start(&hs->thread, thread, hs)) {
		csv_gates_free(hs->gates);
		err = CSV_NOMEM;
	}
	if (err != CSV_OK) {
		csv_ho_kept_close(hs);
		free(hs);
		return err;
	}
	*out = hs;
	return CSV_OK;
}

static void free_list(struct csv_list *list, size_t off)
{
	while (!csv_list_empty(list)) {
		struct csv_list *pos = list->next;

		csv_list_del(pos);
		free((char *)pos - off);
	}
}

void csv_handoffs_free(struct csv_handoffs *hs)
{
	pthread_mutex_lock(&hs->mutex);
	hs->stop = true;
	pthread_cond_signal(&hs->wake);
	pthread_mutex_unlock(&hs->mutex);
	pthread_join(hs->thread, NULL);
	pthread_mutex_lock(&hs->mutex);
	while (hs->syncs)
		pthread_cond_wait(&hs->wake, &hs->mutex);
	pthread_mutex_unlock(&hs->mutex);
	while (!csv_list_empty(&hs->bundles))
		csv_ho_forget(hs, csv_list_entry(hs->bundles.next, struct ho_bundle, link));
	free_list(&hs->orders, offsetof(struct ho_order, link));
	free_list(&hs->marks, offsetof(struct ho_mark, link));
	free_list(&hs->firsts, offsetof(struct ho_first, link));
	free(hs->parts);
	csv_ho_kept_close(hs);
	csv_gates_free(hs->gates);
	pthread_cond_destroy(&hs->wake);
	pthread_mutex_destroy(&hs->mutex);
	free(hs);
}
