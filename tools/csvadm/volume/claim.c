/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/ending.h"

#include <stdlib.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "fs/disk/keys.h"
#include "fs/disk/spread.h"
#include "lib/bdev/bdev_keep.h"

enum csv_err csv_claim(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb, bool takeover,
		       uint64_t *key)
{
	struct csv_pr_status *st;
	enum csv_err err = takeover ? CSV_OK : csv_keys_refuse(dev, sb, 0, &c->why);

	*key = 0;
	if (err || !dev->ops->pr_register)
		return err;
	st = calloc(1, sizeof(*st));
	err = st ? dev->ops->pr_status(dev, st) : CSV_NOMEM;
	if (!err) {
		*key = csv_key_make_local(csv_env_system(), st);
		err = dev->ops->pr_register(dev, *key);
	}
	if (!err)
		err = dev->ops->pr_reserve(dev, *key, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	if (!err)
		err = takeover ? csv_keys_preempt(dev, *key, st, csv_key_known, CSV_FENCE_WAIT_MS)
			       : csv_keys_refuse(dev, sb, *key, &c->why);
	free(st);
	if (err == CSV_NOTSUP)
		return CSV_OK;
	return err ? csv_fail(&c->why, err, "", "the reservation on the LUN failed: %s", csv_err_text(err)) : CSV_OK;
}

void csv_unclaim(struct csv_bdev *dev, uint64_t key)
{
	if (key)
		dev->ops->pr_register(dev, 0);
}

/* Somebody else's key keeps us out. */
static enum csv_err refuse_strangers(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb,
				     const struct csv_pr_status *st)
{
	for (unsigned i = 0; i < st->nkeys; i++)
		if (csv_key_known(st->keys[i]) && !csv_key_of_host(st->keys[i]) && !csv_key_over(dev, sb, st->keys[i]))
			return csv_key_busy(dev, sb, st->keys[i], "unmount it there", &c->why);
	return CSV_OK;
}

static enum csv_err take_keys(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb,
			      struct csv_pr_status *st, uint64_t *key)
{
	enum csv_err err = dev->ops->pr_status(dev, st);

	if (!err)
		err = refuse_strangers(c, dev, sb, st);
	if (err)
		return err;
	*key = csv_key_make_local(csv_env_system(), st);
	err = dev->ops->pr_register(dev, *key);
	if (!err)
		err = dev->ops->pr_reserve(dev, *key, CSV_PR_WRITE_EXCLUSIVE_ALL_REG);
	if (!err)
		err = csv_keys_preempt(dev, *key, st, csv_key_of_host, CSV_FENCE_WAIT_MS);
	return err ? err : csv_keys_refuse(dev, sb, *key, &c->why);
}

enum csv_err csv_claim_repair(struct csv_call *c, struct csv_bdev *dev, const struct csv_super *sb, uint64_t *key,
			      int *lock)
{
	struct csv_pr_status *st;
	enum csv_err err;

	*key = 0;
	*lock = -1;
	/* A file or device without keys is ours by its own lock. */
	if (!dev->ops->pr_register)
		return CSV_OK;
	err = csv_keys_host_lock(sb, false, lock, &c->why);
	if (err)
		return err;
	st = calloc(1, sizeof(*st));
	err = st ? take_keys(c, dev, sb, st, key) : CSV_NOMEM;
	free(st);
	if (err == CSV_NOTSUP)
		return CSV_OK;
	return err ? csv_fail(&c->why, err, "", "the reservation on the LUN failed: %s", csv_err_text(err)) : CSV_OK;
}

void csv_unclaim_repair(struct csv_bdev *dev, uint64_t key, int lock)
{
	csv_unclaim(dev, key);
	if (lock >= 0)
		close(lock);
}

/* The change has succeeded, whatever happens here. */
static void spread(struct csv_call *c, struct csv_bdev *dev)
{
	struct csv_super sb;
	enum csv_err err = csv_super_read_writable(dev, &sb, NULL);

	if (!err)
		err = csv_spread_write(dev, &sb);
	if (err)
		csv_warning(c, "the next mount will update the spread copies of the superblock (error: %s)",
			    csv_err_text(err));
}

static enum csv_err claimed(struct csv_call *c, struct csv_bdev *dev, csv_claimed_fn change)
{
	struct csv_super sb;
	uint64_t key;
	enum csv_err err = csv_super_read(dev, &sb, &c->why);

	if (err)
		return err;
	err = csv_claim(c, dev, &sb, false, &key);
	/* Read again: somebody may have had it until a moment ago. */
	if (!err)
		err = csv_super_read(dev, &sb, &c->why);
	if (!err)
		err = change(c, dev, &sb);
	if (!err)
		spread(c, dev);
	csv_unclaim(dev, key);
	return err;
}

enum csv_err csv_on_claimed(struct csv_call *c, const char *lun, csv_claimed_fn change)
{
	struct csv_bdev *dev;
	enum csv_err err;

	c->what = lun;
	csv_wait_for_ending_csvfs(lun, c->timeout_ms);
	err = csv_bdev_open_kept(lun, CSV_BDEV_EXCLUSIVE, CSV_KEEP_TOOL_BYTES, &dev, &c->why);
	if (err)
		return err;
	err = claimed(c, dev, change);
	csv_bdev_close(dev);
	return err;
}
