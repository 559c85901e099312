/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The statistics that csvadm top and csvadm metrics read.
 *
 * Each csvfs listens on a stream socket, RUN_DIR/stats/PID, so that it can be asked while csvlockd is down.  A client
 * sends nothing.  It receives a header, a volume record and the disk records, in host byte order, and then the end of
 * the stream.  A later version may append fields to a record: the header gives the sizes.
 *
 * The folder's group is that of csvfs.conf, if there is one.  csvlockd sets it, and csvfs admits root and that group.
 */
#ifndef CSV_LIB_STATS_H
#define CSV_LIB_STATS_H

#include <stddef.h>
#include <sys/un.h>

#include "csv/proto.h"
#include "lib/base/histogram.h"

#define CSV_STATS_MAGIC 0x31545343u /* "CST1" */

enum csv_stats_op { CSV_STATS_READ, CSV_STATS_WRITE, CSV_STATS_FLUSH, CSV_STATS_OPS };
extern const char *const csv_stats_op_names[CSV_STATS_OPS];

/* Requests of one kind. Every field only grows. */
struct csv_io_counters {
	struct csv_histogram latency; /* of the finished ones, failed or not */
	uint64_t started, errors, bytes;
};

struct csv_stats_header {
	uint32_t magic;
	uint32_t err; /* enum csv_err; unless OK, nothing follows */
	uint32_t volume_size, disk_size; /* bytes of a record */
	uint32_t disks;
	uint32_t reserved;
};

struct csv_stats_volume {
	uint64_t now_ns;                       /* CLOCK_MONOTONIC */
	uint64_t started_ns;                   /* when the mount began; it tells one csvfs from the next */
	struct csv_io_counters io[CSV_STATS_OPS]; /* of all files */
	struct csv_histogram lock_wait;
	uint64_t lock_waiters;
	struct csv_histogram fence, replay;    /* successful steps of recoveries that this mount did for others */
	uint64_t recovery_errors;
	union {
		struct csv_msg_volume status;  /* the fields that csv_mount_status() fills */
		uint8_t status_space[CSV_PROTO_MSG_SIZE];
	};
};

/* What one VM has done to one image. */
struct csv_stats_disk {
	uint64_t ino;
	uint64_t started_ns;                   /* when its counters were zero */
	uint64_t open;                         /* handles; 0: it was closed recently */
	char vm[64];                           /* empty: programs that belong to no VM */
	char path[CSV_PROTO_PATH_MAX];         /* inside the volume; empty: not known */
	struct csv_io_counters io[CSV_STATS_OPS];
	uint64_t waiting;                      /* requests of a direct disk that wait for another try (D4) */
};
#define CSV_STATS_DISK_MIN offsetof(struct csv_stats_disk, waiting) /* the record of release 0.2.0 */

/* The body (`raw`) of csvlockd's answer to CSV_MSG_COUNTERS: migrations away from this node. */
struct csv_stats_node {
	struct csv_histogram handoff, blackout;
};
static_assert(sizeof(struct csv_stats_node) <= sizeof(((struct csv_msg *)0)->raw), "it fits a record");

/* Adds the current values of `from` to `to`, which only the caller uses. */
void csv_io_merge(struct csv_io_counters to[CSV_STATS_OPS], const struct csv_io_counters from[CSV_STATS_OPS]);
/* Requests that have started and not finished. */
uint64_t csv_io_pending(const struct csv_io_counters *io);

/*
 * The address of the socket `name`; for an empty name, sun_path is the folder.  run_dir NULL: CSV_RUN_DIR or /run/csvfs.
 * False: the path is too long.
 */
bool csv_stats_address(const char *run_dir, const char *name, struct sockaddr_un *address);
/* Creates the folder for its owner alone, and the run directory, unless they exist. */
enum csv_err csv_stats_make_folder(const char *run_dir, struct sockaddr_un *folder);
/* Returns a non-blocking connection, or -1 with errno. ECONNREFUSED: the socket's csvfs has died. */
int csv_stats_connect(const struct sockaddr_un *address);

#endif
