/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/client/stats.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/host/rundir.h"

const char *const csv_stats_op_names[CSV_STATS_OPS] = { "read", "write", "flush" };

void csv_io_merge(struct csv_io_counters to[CSV_STATS_OPS], const struct csv_io_counters from[CSV_STATS_OPS])
{
	for (unsigned op = 0; op < CSV_STATS_OPS; op++) {
		csv_histogram_merge(&to[op].latency, &from[op].latency);
		to[op].started += csv_counter_get(&from[op].started);
		to[op].errors += csv_counter_get(&from[op].errors);
		to[op].bytes += csv_counter_get(&from[op].bytes);
	}
}

uint64_t csv_io_pending(const struct csv_io_counters *io)
{
	uint64_t finished = csv_histogram_count(&io->latency);

	return io->started > finished ? io->started - finished : 0; /* the two were not read at one instant */
}

bool csv_stats_address(const char *run_dir, const char *name, struct sockaddr_un *address)
{
	*address = (struct sockaddr_un){ .sun_family = AF_UNIX };
	return snprintf(address->sun_path, sizeof(address->sun_path), "%s/stats/%s", csv_run_dir(run_dir), name) <
	       (int)sizeof(address->sun_path);
}

enum csv_err csv_stats_make_folder(const char *run_dir, struct sockaddr_un *folder)
{
	struct sockaddr_un parent;

	if (!csv_stats_address(run_dir, "", folder))
		return CSV_NAMETOOLONG;
	parent = *folder;
	if (mkdir(dirname(parent.sun_path), 0755) && errno != EEXIST)
		return csv_err_from_errno(errno);
	return mkdir(folder->sun_path, 0700) && errno != EEXIST ? csv_err_from_errno(errno) : CSV_OK;
}

int csv_stats_connect(const struct sockaddr_un *address)
{
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), error;

	if (fd < 0 || !connect(fd, (const struct sockaddr *)address, sizeof(*address)))
		return fd;
	error = errno;
	close(fd);
	errno = error;
	return -1;
}
