/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests a fence between two real hosts, on any transport.  The hosts talk only through their reservation keys.
 *
 *	1. The leader holds the reservation, and takes the key INVITE.
 *	2. The follower writes without a key, which must fail.  It registers, reserves, writes and unregisters.  Then
 *	   it registers the key READY.
 *	3. The leader writes, fences that key, and takes the key FENCED.
 *	4. The follower writes, which must fail, and takes the key DONE.
 *	5. The leader takes the key BYE, and the follower unregisters.
 *
 * A key has KEY_PREFIX, a byte for the step, a byte for the follower's results, and the leader's random number.  Every
 * write has the content that is there already.
 */
#include <poll.h>
#include <signal.h>
#include <stdlib.h>

#include "lib/base/clock.h"
#include "lib/base/try.h"
#include "tools/csvadm/lun/probing.h"

#define POLL_MS 100
#define STEP_BITS 0xffffff0000000000ull
#define RESULT_BITS 0xff00000000ull
#define NUMBER_BITS 0xffffffffull

enum step { INVITE = 0xa1, READY, FENCED, DONE, BYE };
enum result { REFUSED_WITHOUT_KEY = 1, WROTE_WITH_KEY = 2, REFUSED_AFTER_FENCE = 4 };

static uint64_t key_of(enum step step, unsigned results, uint64_t number)
{
	return KEY_PREFIX << 48 | (uint64_t)step << 40 | (uint64_t)results << 32 | (number & NUMBER_BITS);
}

static enum csv_err take_key(struct way *w, uint64_t key)
{
	TRY(csv_pr_register(&w->port, key));
	w->key = key;
	return CSV_OK;
}

/* The caller has blocked the signals that end the program, so that no key stays. */
static bool is_interrupted(void)
{
	sigset_t pending;

	return !sigpending(&pending) && !sigisemptyset(&pending);
}

/* Waits until a key has the `mask` bits of `like`, and stores it in *found.  Without `found`: until no key has them. */
static enum csv_err await_key(struct probe *p, uint64_t like, uint64_t mask, uint64_t *found)
{
	for (uint64_t end = csv_mono_ms() + p->how->wait_ms; csv_mono_ms() < end; poll(NULL, 0, POLL_MS)) {
		uint64_t *keys, match = 0;
		uint32_t generation;
		unsigned n;

		if (is_interrupted())
			return CSV_INTR;
		TRY(csv_pr_read_keys(&p->own.port, &keys, &n, &generation));
		for (unsigned i = 0; i < n; i++)
			match = (keys[i] ^ like) & mask ? match : keys[i];
		free(keys);
		if (found)
			*found = match;
		if (!found == !match)
			return CSV_OK;
	}
	return CSV_TIMEOUT;
}

static void note(enum csv_proof *proof, bool yes)
{
	*proof = yes && *proof != CSV_DISPROVED ? CSV_PROVED : CSV_DISPROVED;
}

static void note_results(struct csv_lun_report *r, uint64_t key, bool leader_wrote)
{
	unsigned results = (unsigned)((key & RESULT_BITS) >> 32);

	note(&r->enforced, results & REFUSED_WITHOUT_KEY);
	note(&r->second_host, (results & WROTE_WITH_KEY) && leader_wrote);
	note(&r->fence, results & REFUSED_AFTER_FENCE);
	r->second_name = true;
}

enum csv_err csv_probe_lead(struct probe *p)
{
	uint64_t number = p->own.key, key;
	struct csv_bdev *dev = p->own.dev;
	bool wrote;

	TRY(take_key(&p->own, key_of(INVITE, 0, number)));
	TRY(await_key(p, key_of(READY, 0, number), ~RESULT_BITS, &key));
	/*
	 * LIO shows a key before it has saved it and answered.  The fence would abort that REGISTER, and the follower
	 * would send it again.  This host's own REGISTER is saved after it.
	 */
	TRY(take_key(&p->own, p->own.key));
	wrote = csv_probe_write(p, &p->own) == CSV_SCSI_GOOD;
	TRY(dev->ops->pr_preempt(dev, p->own.key, key, TYPE, NULL));
	TRY(take_key(&p->own, key_of(FENCED, 0, number)));
	TRY(await_key(p, key_of(DONE, 0, number), ~RESULT_BITS, &key));
	TRY(take_key(&p->own, key_of(BYE, 0, number)));
	TRY(await_key(p, key, UINT64_MAX, NULL));
	note_results(p->r, key, wrote && csv_probe_write(p, &p->own) == CSV_SCSI_GOOD);
	return CSV_OK;
}

static enum csv_err follow(struct probe *p, uint64_t number)
{
	struct way *w = &p->own;
	unsigned results = csv_probe_write(p, w) == CSV_SCSI_CONFLICT ? REFUSED_WITHOUT_KEY : 0;
	uint64_t key;

	TRY(take_key(w, w->key));
	if (csv_pr_reserve(&w->port, w->key, TYPE) == CSV_OK && csv_probe_write(p, w) == CSV_SCSI_GOOD)
		results |= WROTE_WITH_KEY;
	/* LIO can hang if a changed key is preempted while it is being saved.  A new registration is safe. */
	TRY(take_key(w, 0));
	TRY(take_key(w, key_of(READY, results, number)));
	TRY(await_key(p, key_of(FENCED, 0, number), UINT64_MAX, &key));
	if (csv_probe_write(p, w) == CSV_SCSI_CONFLICT)
		results |= REFUSED_AFTER_FENCE;
	TRY(take_key(w, key_of(DONE, results, number)));
	TRY(await_key(p, key_of(BYE, 0, number), UINT64_MAX, &key));
	note_results(p->r, w->key, true);
	return CSV_OK;
}

enum csv_err csv_probe_follow(struct probe *p)
{
	uint64_t invitation;
	enum csv_err err, left;

	TRY(await_key(p, key_of(INVITE, 0, 0), STEP_BITS | RESULT_BITS, &invitation));
	TRY(csv_probe_read(p));
	err = follow(p, invitation);
	left = csv_pr_register(&p->own.port, 0);
	return err != CSV_OK ? err : left;
}
