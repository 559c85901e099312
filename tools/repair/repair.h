/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Repair of a volume that nobody has mounted (REPAIR.md).  What is wrong is found by the check (tools/check); what is
 * done about it is worked out on an overlay in memory, checked there, and written in one go from a redo log, so that a
 * repair that is cut anywhere leaves either the old state or the log.
 */
#ifndef CSV_TOOLS_REPAIR_H
#define CSV_TOOLS_REPAIR_H

#include "tools/check/check.h"

struct csv_repair_opts {
	/* Of the check before and of the one after, whose passes are 1 to 5; NULL: nobody asks. */
	void (*progress)(void *arg, unsigned pass, uint64_t cur, uint64_t max);
	void *progress_arg;
	unsigned changed_max;  /* changed blocks that are held in memory; 0: 4096, which are 16 MiB */
	unsigned findings_max; /* findings that are mended in one round; 0: 262144, which are 6 MiB */
	unsigned max_per_code; /* as of csv_check_opts, for both checks */
	bool clones_assumed;   /* the volume keeps the feature `clones` only if a file needs it */
	/* What was found before, and what is left after; `after` is not called on a volume that was clean. */
	void (*before)(void *arg, const struct csv_finding *f);
	void (*after)(void *arg, const struct csv_finding *f);
	/* Something that could not be kept whole, in words; NULL: nobody wants to know. */
	void (*lost)(void *arg, uint64_t inode, const char *text);
	/* Also gets the losses in slots and journals, to show them at once, because a second run cannot see them. */
	void (*warn)(void *arg, const char *text);
	void *arg;
};

struct csv_repair_result {
	struct csv_check_summary before, after; /* a clean volume: after is as before */
	bool wrote;				/* the volume was changed */
	uint64_t blocks;			/* blocks that were written home from the log */
	unsigned rounds;
};

/*
 * Checks the volume and mends what is found.  A clean volume is not written.  The caller has the LUN to himself and keeps
 * others from mounting it.  CSV_OK: result->after says what is left.  Errors: as csv_check_run(); what the LUN answered to a
 * request that failed; FEATURE: not writable; NOMEM.  After an error why->hint says whether the volume is as it was, or has to
 * be repaired before anybody can mount it; so it has when the repair was killed.
 */
enum csv_err csv_repair_run(struct csv_bdev *dev, struct csv_env *env, const struct csv_repair_opts *opts,
			    struct csv_repair_result *result, struct csv_why *why);

#endif
