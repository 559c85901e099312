/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/bdev/disk_survey.h"

#include <string.h>

#include "lib/base/crc32c.h"

static int find(const struct disk_path_facts *paths, unsigned n, dev_t rdev)
{
	for (unsigned i = 0; i < n; i++)
		if (paths[i].rdev == rdev)
			return (int)i;
	return -1;
}

static bool is_same_list(const struct disk_survey *s, const struct disk_path_facts *now, unsigned n)
{
	for (unsigned i = 0; n == s->n && i < n; i++) {
		const struct disk_path_facts *was = &s->path[i].facts;

		if (was->rdev != now[i].rdev || was->active != now[i].active || was->failures != now[i].failures)
			return false;
	}
	return n == s->n;
}

/* Returns whether the path has come back. */
static bool note(struct disk_path_history *h, const struct disk_path_facts *now, uint64_t reading)
{
	const struct disk_path_facts was = h->facts;

	if (was.iscsi ? was.connection && now->connection != was.connection : now->failures > was.failures)
		h->lost = reading;
	if (now->writes != was.writes || now->writes == DISK_WRITES_UNKNOWN)
		h->wrote = reading;
	h->facts = *now;
	h->facts.iscsi |= was.iscsi; /* a disk that is being deleted has no session any more */
	return (now->active && (!was.active || now->failures > was.failures)) ||
	       (now->connection && now->connection != was.connection);
}

/* The last reading before which a write may have been repeated from this path. */
static uint64_t doubted_until(const struct disk_path_history *h)
{
	return h->lost < h->wrote ? h->lost : h->wrote;
}

/* A reload of the map sets the failure counts to 0, so the removal of a path counts as one more. */
static void note_gone(struct disk_survey *s, struct disk_path_history *h, struct disk_path_facts *now, uint64_t reading)
{
	now->failures++;
	note(h, now, reading);
	if (doubted_until(h) > doubted_until(&s->gone))
		s->gone = *h;
	s->changed = true;
}

/* `now` has the n paths of the map, and room for as many again.  With the lock. */
static void read_facts(struct disk_survey *s, struct disk_path_facts *now, unsigned n)
{
	struct disk_path_history next[DISK_PATHS];
	unsigned all = n;
	uint64_t reading;

	for (unsigned i = 0; i < s->n; i++)
		if (find(now, n, s->path[i].facts.rdev) < 0)
			now[all++] = s->path[i].facts;
	for (unsigned i = 0; i < all; i++)
		s->from.describe(s->from.data, &now[i]);
	reading = ++s->reading; /* only now, so that it is above that of every request that was sent meanwhile */

	/* A new path may have carried writes, and failed, before its first reading. */
	for (unsigned i = 0; i < n; i++)
		next[i] = (struct disk_path_history){ now[i], now[i].failures ? reading : 0, reading };
	s->changed |= all != s->n;
	for (unsigned i = 0; i < s->n; i++) {
		unsigned at = (unsigned)find(now, all, s->path[i].facts.rdev);

		if (at >= n) {
			note_gone(s, &s->path[i], &now[at], reading);
			continue;
		}
		s->changed |= note(&s->path[i], &now[at], reading);
		next[at] = s->path[i];
	}
	memcpy(s->path, next, n * sizeof(*next));
	s->n = n;
}

bool csv_survey_update(struct disk_survey *s)
{
	struct disk_path_facts now[2 * DISK_PATHS];
	bool changed;

	if (!s->from.list)
		return false;
	pthread_mutex_lock(&s->lock);
	read_facts(s, now, s->from.list(s->from.data, now));
	changed = s->changed;
	s->changed = false;
	pthread_mutex_unlock(&s->lock);
	return changed;
}

static enum disk_doubt doubt_of(const struct disk_path_history *h, uint64_t sent)
{
	if (doubted_until(h) <= sent)
		return DISK_NO_DOUBT;
	return h->facts.iscsi ? DISK_CONNECTION_LOST : DISK_PATH_LOST;
}

enum disk_doubt csv_survey_judge(struct disk_survey *s, uint64_t sent, bool thorough)
{
	struct disk_path_facts now[2 * DISK_PATHS];
	enum disk_doubt doubt;
	unsigned n;

	if (!s->from.list)
		return DISK_NO_DOUBT;
	pthread_mutex_lock(&s->lock);
	n = s->from.list(s->from.data, now);
	/* A lost path counts this write only once the kernel has taken it back, which may be after the last reading. */
	for (unsigned i = 0; i < s->n; i++)
		thorough |= s->path[i].lost > sent;
	if (thorough || !is_same_list(s, now, n))
		read_facts(s, now, n);
	doubt = doubt_of(&s->gone, sent);
	for (unsigned i = 0; i < s->n; i++)
		if (doubt_of(&s->path[i], sent) > doubt)
			doubt = doubt_of(&s->path[i], sent);
	pthread_mutex_unlock(&s->lock);
	return doubt;
}

uint64_t csv_survey_errors(struct disk_survey *s)
{
	uint64_t sum = 0;

	pthread_mutex_lock(&s->lock);
	for (unsigned i = 0; i < s->n; i++)
		sum += s->from.errors(s->from.data, s->path[i].facts.rdev);
	pthread_mutex_unlock(&s->lock);
	return sum;
}

uint32_t csv_survey_signature(struct disk_survey *s)
{
	uint32_t crc = 0;

	pthread_mutex_lock(&s->lock);
	for (unsigned i = 0; i < s->n; i++) {
		const struct disk_path_facts *f = &s->path[i].facts;
		const uint64_t state[] = { f->rdev, f->iscsi ? f->connection : f->failures };

		crc = csv_crc32c(crc, state, sizeof(state));
	}
	pthread_mutex_unlock(&s->lock);
	return crc;
}

void csv_survey_init(struct disk_survey *s, const struct disk_surveyor *from)
{
	*s = (struct disk_survey){ .from = *from };
	pthread_mutex_init(&s->lock, NULL);
	csv_survey_update(s);
}

void csv_survey_destroy(struct disk_survey *s)
{
	pthread_mutex_destroy(&s->lock);
}
