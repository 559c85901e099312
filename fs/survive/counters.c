/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Saves and restores what csvadm status, top and metrics count, so that no counter starts again. */
#include "fs/data/data_int.h"
#include "fs/lock/cache_int.h"
#include "fs/survive/parts.h"

#define ROW struct csv_stats
CSV_TABLE(stats, CSV_COLUMN(started_ns), CSV_COLUMN(other), CSV_COLUMN(fence), CSV_COLUMN(replay),
	  CSV_COLUMN(recovery_errors), CSV_COLUMN(forgotten));
#undef ROW

struct saved_disk {
	struct csv_stats_disk record;
	uint64_t closed_ns;
};

#define ROW struct saved_disk
CSV_TABLE(disk_stats, CSV_COLUMN(record), CSV_COLUMN(closed_ns));
#undef ROW

#define ROW struct csv_data
CSV_TABLE(data_stats, CSV_COLUMN(reads), CSV_COLUMN(writes), CSV_COLUMN(bytes_read), CSV_COLUMN(bytes_written),
	  CSV_COLUMN(converted), CSV_COLUMN(zeroed), CSV_COLUMN(flushes));
#undef ROW

#define ROW struct csv_bdev_stats
CSV_TABLE(device_stats, CSV_COLUMN(reads), CSV_COLUMN(writes), CSV_COLUMN(flushes), CSV_COLUMN(discards),
	  CSV_COLUMN(bytes_read), CSV_COLUMN(bytes_written));
#undef ROW

#define ROW struct csv_locks_stats
CSV_TABLE(lock_stats, CSV_COLUMN(requests), CSV_COLUMN(basts), CSV_COLUMN(demotions), CSV_COLUMN(wait));
#undef ROW

static void save_disk(void *arg, const struct csv_stats_disk *record, uint64_t closed_ns)
{
	csv_state_put(arg, &disk_stats_table, &(struct saved_disk){ *record, closed_ns });
}

void reload_counters_save(struct csv_mount *m, struct csv_state *s)
{
	csv_state_put(s, &stats_table, &m->stats);
	csv_stats_each_disk(&m->stats, save_disk, s);
	csv_state_put(s, &data_stats_table, m->data);
	csv_state_put(s, &device_stats_table, &m->dev->stats);
	csv_state_put(s, &lock_stats_table, &m->locks->st);
}

static enum csv_err restore_disk(void *arg, void *row)
{
	const struct saved_disk *saved = row;

	return csv_stats_add_disk(arg, &saved->record, saved->closed_ns);
}

enum csv_err reload_counters_restore(struct csv_mount *m, struct csv_state *s)
{
	TRY(csv_state_get(s, &stats_table, &m->stats));
	TRY(csv_state_each(s, &disk_stats_table, restore_disk, &m->stats));
	TRY(csv_state_get(s, &data_stats_table, m->data));
	TRY(csv_state_get(s, &device_stats_table, &m->dev->stats));
	return csv_state_get(s, &lock_stats_table, &m->locks->st);
}
