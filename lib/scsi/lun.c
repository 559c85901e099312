/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Taking a LUN.  Several nodes may be at it at the same time: one that was slow, or stood still for minutes, goes on
 * where it was.  So nobody relies on what he saw before he was registered:
 *
 *	1. look: strangers and later takers end it; nothing was changed
 *	2. register our key on every path, in the place of whatever this node had there
 *	3. make sure of the reservation, remove each earlier taker's key with all that it had queued, and register
 *	   once more: tgtd forgets our other paths on the way (pr_holder.c)
 *	4. look again: only our key must be there.  An earlier one has come meanwhile: 3 again.  A later one: ours goes
 *
 * Of two takers the later one stays whichever looks last, since only keys of earlier epochs are removed.  Between 2
 * and 4 the earlier one could write, too, but no VM is told that it may before 4.
 *
 * A target that has forgotten the key of a running VM's node has another one after that VM, but for the look: the VM
 * writes all the while.  Step 2 may come late, when the node was fenced and another one has the LUN.  With type 7 that
 * would let both write until 4.  With type 1 it changes nothing, since the right comes with the reservation, and the
 * target gives that to no second one: 3 takes it from earlier takers alone.
 */
#include "lib/scsi/lun.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PREFIX 0xC5FDull
#define PREFIX_ONE_PATH 0xC5FEull
#define TRIES 20
#define NAMED_MAX 3 /* keys in a message */

uint64_t csv_lun_key(uint32_t claim, uint32_t epoch, bool one_path)
{
	return (one_path ? PREFIX_ONE_PATH : PREFIX) << 48 | (uint64_t)(claim & 0xffffff) << 24 |
	       (epoch & CSV_LUN_EPOCH_MAX);
}

static bool one_path(uint64_t key)
{
	return key >> 48 == PREFIX_ONE_PATH;
}

bool csv_lun_is_key(uint64_t key)
{
	return key >> 48 == PREFIX || one_path(key);
}

static enum csv_pr_type type_of(uint64_t key)
{
	return one_path(key) ? CSV_PR_WRITE_EXCLUSIVE : CSV_PR_WRITE_EXCLUSIVE_ALL_REG;
}

static bool same_claim(uint64_t a, uint64_t b)
{
	return a >> 24 == b >> 24;
}

static enum csv_err strangers(const struct csv_pr_status *st, uint64_t key, struct csv_why *why)
{
	char names[NAMED_MAX * 24] = "";
	unsigned n = 0;

	for (unsigned i = 0; i < st->nkeys; i++) {
		if (same_claim(st->keys[i], key))
			continue;
		if (n++ < NAMED_MAX)
			snprintf(names + strlen(names), sizeof(names) - strlen(names), "%s0x%016llx",
				 *names ? ", " : "", (unsigned long long)st->keys[i]);
	}
	if (!n)
		return CSV_OK;
	return csv_fail(
	    why, CSV_BUSY,
	    "end its use there; a disk whose guests make reservations of their own cannot be passed through",
	    "others have reservation keys at the LUN: %s%s", names, n > NAMED_MAX ? ", ..." : "");
}

/* *others: earlier takers' keys are there. */
static enum csv_err judge(const struct csv_pr_status *st, uint64_t key, bool *others, struct csv_why *why)
{
	enum csv_err err = strangers(st, key, why);

	*others = false;
	for (unsigned i = 0; !err && i < st->nkeys; i++) {
		if (st->keys[i] > key)
			err = csv_fail(why, CSV_STALE, "", "another node has taken the LUN since (key 0x%016llx)",
				       (unsigned long long)st->keys[i]);
		*others |= st->keys[i] < key;
	}
	return err;
}

static enum csv_err look(struct csv_bdev *dev, uint64_t key, struct csv_pr_status *st, bool *others,
			 struct csv_why *why)
{
	enum csv_err err = dev->ops->pr_status ? dev->ops->pr_status(dev, st) : CSV_NOTSUP;

	if (err == CSV_NOTSUP)
		return csv_fail(why, err, "csvadm lun check tells what it honours", "the LUN has no reservations");
	if (err)
		return csv_fail(why, err, "", "the LUN's reservations cannot be read: %s", csv_err_text(err));
	return judge(st, key, others, why);
}

/* Step 3.  A reservation of type 1 is had by removing who has it: an earlier taker, or a lost session of ours. */
static enum csv_err remove_earlier(struct csv_bdev *dev, uint64_t key, const struct csv_pr_status *st)
{
	enum csv_err reserved = dev->ops->pr_reserve(dev, key, type_of(key)), err = reserved;
	bool held = reserved == CSV_CONFLICT && one_path(key), any = false;

	if (held)
		err = CSV_OK;
	for (unsigned i = 0; !err && i < st->nkeys; i++) {
		if (st->keys[i] > key || (st->keys[i] == key && !held))
			continue;
		err = dev->ops->pr_preempt(dev, key, st->keys[i], type_of(key), NULL);
		any = true;
	}
	if (!err && any)
		return dev->ops->pr_register(dev, key);
	return err ? err : reserved;
}

/* `st` is of a look behind a step 3 that went well: a reservation of type 1 with our key is this session's. */
static bool is_ours(const struct csv_pr_status *st, uint64_t key)
{
	return st->nkeys == 1 && st->keys[0] == key && st->type == type_of(key) &&
	       (!one_path(key) || st->holder == key);
}

/* Steps 3 and 4. A conflict: our key has been removed, or somebody reserves otherwise; the look says by whom. */
static enum csv_err settle(struct csv_bdev *dev, uint64_t key, struct csv_pr_status *st, struct csv_why *why)
{
	enum csv_err err = CSV_OK, seen;
	bool others;

	for (int i = 0; i < TRIES; i++) {
		err = remove_earlier(dev, key, st);
		if (err && err != CSV_CONFLICT)
			break;
		seen = look(dev, key, st, &others, why);
		if (seen)
			return seen;
		if (!err && is_ours(st, key))
			return CSV_OK;
		if (err && !others)
			break;
	}
	if (!err)
		err = CSV_CONFLICT;
	return csv_fail(why, err, err == CSV_NOTSUP ? "csvadm lun check tells what it honours" : "",
			"the LUN cannot be reserved (type %d; it has type %d): %s", type_of(key), st->type,
			csv_err_text(err));
}

enum csv_err csv_lun_take(struct csv_bdev *dev, uint64_t key, struct csv_why *why)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	bool others;
	enum csv_err err = st ? look(dev, key, st, &others, why) : csv_fail(why, CSV_NOMEM, "", "out of memory");

	if (!err) {
		err = dev->ops->pr_register(dev, key);
		if (err)
			csv_fail(why, err, "", "no key can be registered at the LUN: %s", csv_err_text(err));
		else
			err = look(dev, key, st, &others, why); /* without what this node had there */
		if (!err)
			err = settle(dev, key, st, why);
		if (err)
			dev->ops->pr_register(dev, 0);
	}
	free(st);
	return err;
}

enum csv_err csv_lun_may_take(struct csv_bdev *dev, uint64_t key, struct csv_why *why)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	bool others;
	enum csv_err err = st ? look(dev, key, st, &others, why) : csv_fail(why, CSV_NOMEM, "", "out of memory");

	free(st);
	return err;
}

/* Of type 1 only its holder is told that he has it. */
static bool still_has(struct csv_bdev *dev, uint64_t key, const struct csv_pr_status *st)
{
	bool there = false;

	for (unsigned i = 0; i < st->nkeys; i++)
		there |= st->keys[i] == key;
	return there && st->type == type_of(key) &&
	       (!one_path(key) || dev->ops->pr_reserve(dev, key, CSV_PR_WRITE_EXCLUSIVE) == CSV_OK);
}

enum csv_err csv_lun_renew(struct csv_bdev *dev, uint64_t key, bool *renewed, struct csv_why *why)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	bool others, has;
	enum csv_err err = st ? look(dev, key, st, &others, why) : csv_fail(why, CSV_NOMEM, "", "out of memory");

	has = !err && !others && still_has(dev, key, st);
	free(st);
	*renewed = false;
	if (err || has)
		return err;
	if (!one_path(key))
		return csv_fail(why, CSV_NOTSUP, "end the VM and start it again",
				"the target has forgotten that this node has the LUN, which has several paths");
	err = csv_lun_take(dev, key, why);
	*renewed = !err;
	return err;
}

/* A later key may be this node's as well: it is not touched. */
enum csv_err csv_lun_release(struct csv_bdev *dev, uint64_t key, struct csv_why *why)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	enum csv_err err = st ? dev->ops->pr_status(dev, st) : CSV_NOMEM;
	bool there = false;

	for (unsigned i = 0; !err && i < st->nkeys; i++)
		there |= st->keys[i] == key;
	free(st);
	if (!err && there)
		err = dev->ops->pr_register(dev, 0);
	return err ? csv_fail(why, err, "", "the key stays at the LUN: %s", csv_err_text(err)) : CSV_OK;
}

/* ---- by name ------------------------------------------------------------------------------------- */

static enum csv_err on_device(const char *id, uint64_t key, struct csv_why *why,
			      enum csv_err (*fn)(struct csv_bdev *dev, uint64_t key, struct csv_why *why))
{
	struct csv_bdev *dev;
	enum csv_err err = csv_lun_open(id, one_path(key), &dev, why);

	if (err)
		return err;
	err = fn(dev, key, why);
	csv_bdev_close(dev);
	return err;
}

static enum csv_err real_may_take(const char *id, uint64_t key, struct csv_why *why)
{
	return on_device(id, key, why, csv_lun_may_take);
}

/* `renewed`: NULL for the first taking. */
static enum csv_err take_or_renew(const char *id, uint64_t key, bool *renewed, struct csv_why *why)
{
	char path[PATH_MAX];
	struct csv_bdev *dev;
	enum csv_err err = csv_lun_open(id, one_path(key), &dev, why);

	if (renewed)
		*renewed = false;
	if (err)
		return err;
	err = renewed ? csv_lun_renew(dev, key, renewed, why) : csv_lun_take(dev, key, why);
	if (!err)
		err = csv_lun_find("/sys", id, path, why);
	if (!err)
		err = csv_lun_enable_flushes("/sys", path + strlen("/dev/"), dev, why);
	csv_bdev_close(dev);
	return err;
}

static enum csv_err real_take(const char *id, uint64_t key, struct csv_why *why)
{
	return take_or_renew(id, key, NULL, why);
}

static enum csv_err real_release(const char *id, uint64_t key, struct csv_why *why)
{
	return on_device(id, key, why, csv_lun_release);
}

static enum csv_err real_unused(const char *id, struct csv_why *why)
{
	char path[PATH_MAX];
	enum csv_err err = csv_lun_find("/sys", id, path, why);

	return err ? err : csv_lun_unused(path, why);
}

const struct csv_lun_ops csv_lun_real = {
	.unused = real_unused,
	.may_take = real_may_take,
	.take = real_take,
	.renew = take_or_renew,
	.release = real_release,
};
