/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The course of a repair; see repair_int.h. */
#include "tools/repair/repair_int.h"

#include <stdio.h>

#include "fs/disk/super.h"
#include "lib/base/bug.h"
#include "tools/check/overlay.h"
#include "tools/repair/gate.h"

/* The superblock that the check goes by. */
static void keep_super(void *arg, struct chk *c)
{
	((struct rep *)arg)->sb = c->sb;
}

/* A repair was cut while its log was being written home: what it would have looked like is certain, so go on with it.
 */
static enum csv_err finish_former(struct rep *r)
{
	enum csv_err err = csv_super_read_unrepaired(r->dev, &r->sb, NULL);

	if (err != CSV_OK || !(r->sb.features_incompat & CSV_INCOMPAT_REPAIRING))
		return err == CSV_NOMEM ? err : CSV_OK;
	r->marked = r->decided = true;
	err = rep_log_finish(r);
	if (err == CSV_OK && r->result->blocks)
		rep_lost(r, 0,
			 "a repair that was cut has been completed: what it could not keep was not told, look into "
			 "lost+found");
	return err;
}

static enum csv_err check(struct rep *r, void (*fn)(void *arg, const struct csv_finding *f),
			  struct csv_check_summary *sum)
{
	const struct csv_check_opts opts = { .progress = r->opts->progress,
					     .progress_arg = r->opts->progress_arg,
					     .max_per_code = r->opts->max_per_code,
					     .end = keep_super,
					     .end_arg = r };

	return csv_check_run(r->dev, r->env, &opts, fn, r->opts->arg, sum, r->why);
}

static enum csv_err mend(struct rep *r)
{
	enum csv_err err = rep_super_begin(r);

	if (err == CSV_OK)
		err = rep_slots(r);
	CSV_STOP("REPAIR", "emptied");
	if (err == CSV_OK)
		err = csv_overlay_open(r->dev, &r->over);
	if (err == CSV_OK)
		err = rep_super_hide(r);
	if (err == CSV_OK)
		err = rep_rounds(r);
	if (err == CSV_OK)
		err = rep_log_commit(r);
	CSV_STOP("REPAIR", "done");
	if (err == CSV_OK)
		err = rep_super_end(r);
	csv_bdev_close(r->over);
	return err;
}

static enum csv_err run(struct rep *r)
{
	enum csv_err err = finish_former(r);

	if (err == CSV_OK)
		err = check(r, r->opts->before, &r->result->before);
	if (err != CSV_OK)
		return err;
	csv_gate_report(r->dev, r->opts->before, r->opts->arg, &r->result->before);
	r->result->after = r->result->before;
	if (r->result->before.findings == 0)
		return CSV_OK;
	err = mend(r);
	if (err != CSV_OK)
		return err;
	/* What is lost and still in use is found anew. */
	csv_gate_forget(r->dev, 0, UINT64_MAX);
	err = check(r, r->opts->after, &r->result->after);
	csv_gate_report(r->dev, r->opts->after, r->opts->arg, &r->result->after);
	return err;
}

/* What the end of the repair means for the volume. */
static const char *what_now(const struct rep *r)
{
	if (r->marked)
		return "run it again, nobody can mount the volume before";
	return r->decided ? "the volume was repaired, but not checked again" : "nothing was repaired";
}

static const char *what_else(enum csv_err err)
{
	return err == CSV_MEDIUM ? "; copy the LUN to a sound one and repair that"
	       : err == CSV_IO	 ? "; if it stays so, copy the LUN to a sound one and repair that"
				 : "";
}

/* An error has stopped it: *why tells which, and what to do. */
static enum csv_err stopped(struct rep *r, enum csv_err err)
{
	bool marked = r->marked;
	struct csv_why why;

	csv_why_init(&why);
	if (csv_gate_shut(r->dev, &why) != CSV_OK) {
		err = why.err;
		if (r->why)
			*r->why = why;
	}
	/* A LUN that has answered can be written; one that is lost may be somebody else's by now. */
	if (why.err == CSV_OK || why.err == CSV_IO || why.err == CSV_MEDIUM || why.err == CSV_NOMEM)
		rep_super_give_back(r);
	if (r->why && (marked || why.err != CSV_OK))
		snprintf(r->why->hint, sizeof(r->why->hint), "%s%s", what_now(r), what_else(why.err));
	return err;
}

enum csv_err csv_repair_run(struct csv_bdev *dev, struct csv_env *env, const struct csv_repair_opts *opts,
			    struct csv_repair_result *result, struct csv_why *why)
{
	struct rep r = { .lun = dev, .env = env, .opts = opts, .result = result, .why = why };
	uint32_t nsec;
	int64_t sec;
	enum csv_err err;

	*result = (struct csv_repair_result){ 0 };
	env->wall(env, &sec, &nsec);
	r.floor = sec > 0 ? (uint64_t)sec << 8 : 1u << 20;
	err = csv_gate_open(dev, true, &r.dev);
	if (err != CSV_OK)
		return csv_fail(why, err, "", "%s", csv_err_text(err));
	err = run(&r);
	/* Also if it thinks that all is well: then it has passed over something that did not come. */
	if (err != CSV_OK || csv_gate_shut(r.dev, NULL) != CSV_OK)
		err = stopped(&r, err);
	csv_bdev_close(r.dev);
	return err;
}
