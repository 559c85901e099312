/* SPDX-License-Identifier: GPL-2.0-or-later */
/* One reading of everything that this node can say about itself, for csvadm top and csvadm metrics. */
#ifndef CSV_TOOLS_WATCH_SAMPLE_H
#define CSV_TOOLS_WATCH_SAMPLE_H

#include "lib/base/clock.h"
#include "lib/client/stats.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/setup/corosync.h"

struct csv_sample_volume {
	/* Without `detailed`, only now_ns and status are filled. A status whose size is 0 has no figures. */
	struct csv_stats_volume stats;
	bool detailed;
	struct csv_stats_disk *disks; /* without `detailed`, they have no counters */
	size_t ndisks;
};

struct csv_sample {
	int64_t time;    /* Unix time, s */
	uint64_t now_ns; /* CLOCK_MONOTONIC */
	bool lockd_up;
	char node[64], cluster[64]; /* empty: not known */
	char version[CSV_VERSION_SIZE]; /* as csvlockd reports it; see csv_version_reported() */
	bool quorate;
	bool has_nodes, has_counters;
	unsigned members, recovering, out; /* nodes of the cluster */
	unsigned drained;                  /* of those, as far as they have said so */
	bool is_drained;                   /* this node */
	bool has_votes;
	struct csv_votes votes;
	struct csv_stats_node counters;
	struct csv_sample_volume *volumes; /* sorted by name and mount point, no two of which are equal */
	size_t nvolumes;
};

/*
 * Asks each csvfs, then csvlockd, and then looks for mounts that neither has reported.  It never touches a mount, and a
 * program that does not answer within a few seconds is left out.  The only error is a lack of permission.  The caller
 * frees the sample in either case.
 */
enum csv_err csv_sample_take(struct csv_call *c, struct csv_sample *s);
void csv_sample_free(struct csv_sample *s);

/* ---- for the sources of a sample ---- */

/* NULL: the sample has no such volume. */
struct csv_sample_volume *csv_sample_find(const struct csv_sample *s, const struct csv_msg_volume *status);
/*
 * Returns the volume to fill, which is zero but for its status and now_ns.  NULL: the sample has that volume on that
 * mount point already.  A working mount replaces a fenced or failed one, which may linger after a rejoin.
 */
struct csv_sample_volume *csv_sample_add(struct csv_sample *s, const struct csv_msg_volume *status);
void csv_sample_add_disk(struct csv_sample_volume *v, const struct csv_stats_disk *disk);

/* ask_csvfs.c. Errors: ACCESS, PERM. */
enum csv_err csv_sample_ask_csvfs(struct csv_sample *s, const char *run_dir, int timeout_ms);
/* ask_lockd.c. Errors: ACCESS, PERM. */
enum csv_err csv_sample_ask_lockd(struct csv_sample *s, const char *run_dir, int timeout_ms);

#endif
