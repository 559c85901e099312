/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The facts of disk_survey.h, from device-mapper and sysfs.
 *
 * dm-multipath marks a path as failed before it repeats a request, but raises its event later.  So only the map's
 * status is certain to show the failure when the request ends.  That is one ioctl, which waits for no I/O.
 */
#include <fcntl.h>
#include <linux/dm-ioctl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/bdev/disk_session.h"
#include "lib/bdev/disk_survey.h"

#define STATUS_SIZE 3072 /* for DISK_PATHS paths, each in a group of its own */

/* Each path is "MAJOR:MINOR A|F FAILURES", and no other word has a colon. */
unsigned csv_multipath_parse(const char *status, struct disk_path_facts paths[DISK_PATHS])
{
	unsigned n = 0, major, minor, failures;
	char state;

	for (const char *colon = status; n < DISK_PATHS && (colon = strchr(colon, ':')); colon++) {
		const char *word = colon;

		while (word > status && word[-1] != ' ')
			word--;
		if (sscanf(word, "%u:%u %c %u", &major, &minor, &state, &failures) == 4)
			paths[n++] = (struct disk_path_facts){ makedev(major, minor), state == 'A', failures };
	}
	return n;
}

static unsigned list_by_status(const struct disk_kernel_map *map, struct disk_path_facts paths[DISK_PATHS])
{
	struct {
		struct dm_ioctl head;
		struct dm_target_spec target;
		char status[STATUS_SIZE];
	} io;

	io.head = (struct dm_ioctl){ .version = { DM_VERSION_MAJOR },
				     .data_size = sizeof(io),
				     .data_start = sizeof(io.head),
				     .flags = DM_NOFLUSH_FLAG,
				     .dev = map->rdev };
	if (ioctl(map->control, DM_TABLE_STATUS, &io) || !io.head.target_count || io.head.flags & DM_BUFFER_FULL_FLAG)
		return 0;
	return csv_multipath_parse(io.status, paths);
}

/* Without the status, a loss shows only in the connections. */
static unsigned list_by_sysfs(const struct disk_kernel_map *map, struct disk_path_facts paths[DISK_PATHS])
{
	unsigned n = 0, major, minor;
	char text[32];

	csv_dir_each(e, "/sys/dev/block/%u:%u/slaves", major(map->rdev), minor(map->rdev))
		if (n < DISK_PATHS && csv_read_line(text, sizeof(text), "/sys/block/%s/dev", e.name) &&
		    sscanf(text, "%u:%u", &major, &minor) == 2)
			paths[n++] = (struct disk_path_facts){ .rdev = makedev(major, minor), .active = true };
	return n;
}

static unsigned list(void *data, struct disk_path_facts paths[DISK_PATHS])
{
	const struct disk_kernel_map *map = data;

	if (map->multipath)
		return list_by_status(map, paths) ?: list_by_sysfs(map, paths);
	paths[0] = (struct disk_path_facts){ .rdev = map->rdev, .active = true };
	return 1;
}

/* The fields 5 and 12 of Linux's Documentation/block/stat.rst. */
static uint64_t count_writes(dev_t rdev)
{
	unsigned long long writes, discards;
	char text[512];

	if (!csv_read_line(text, sizeof(text), "/sys/dev/block/%u:%u/queue/iostats", major(rdev), minor(rdev)) ||
	    *text != '1' || !csv_read_line(text, sizeof(text), "/sys/dev/block/%u:%u/stat", major(rdev), minor(rdev)) ||
	    sscanf(text, "%*u %*u %*u %*u %llu %*u %*u %*u %*u %*u %*u %llu", &writes, &discards) != 2)
		return DISK_WRITES_UNKNOWN;
	return writes + discards;
}

static void describe(void *data, struct disk_path_facts *path)
{
	struct disk_session sessions[DISK_SESSIONS];

	path->iscsi = csv_disk_sessions(path->rdev, sessions) > 0;
	path->connection = path->iscsi ? csv_disk_session_port(&sessions[0]) : 0;
	path->writes = count_writes(path->rdev);
}

static void close_counter(struct disk_counter *c)
{
	if (c->rdev && c->fd >= 0)
		close(c->fd);
	c->rdev = 0;
}

static struct disk_counter *counter_of(struct disk_kernel_map *map, dev_t rdev)
{
	struct disk_counter *c = &map->counter[map->opened % DISK_PATHS];
	char path[80];

	for (unsigned i = 0; i < DISK_PATHS; i++)
		if (map->counter[i].rdev == rdev)
			return &map->counter[i];
	map->opened++;
	close_counter(c);
	snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/device/ioerr_cnt", major(rdev), minor(rdev));
	*c = (struct disk_counter){ rdev, open(path, O_RDONLY | O_CLOEXEC) };
	return c;
}

/* The file of a deleted disk fails, and another disk may get its number. */
static uint64_t count_errors(void *data, dev_t rdev)
{
	struct disk_counter *c = counter_of(data, rdev);
	char text[24] = "";

	if (pread(c->fd, text, sizeof(text) - 1, 0) <= 0)
		close_counter(c);
	return strtoull(text, NULL, 16);
}

struct disk_surveyor csv_kernel_map_open(struct disk_kernel_map *map, dev_t rdev, bool multipath)
{
	*map = (struct disk_kernel_map){ rdev, multipath,
					 multipath ? open("/dev/mapper/control", O_RDWR | O_CLOEXEC) : -1 };
	return (struct disk_surveyor){ list, describe, count_errors, map };
}

void csv_kernel_map_close(struct disk_kernel_map *map)
{
	if (map->control >= 0)
		close(map->control);
	for (unsigned i = 0; i < DISK_PATHS; i++)
		close_counter(&map->counter[i]);
}
