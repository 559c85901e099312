/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What has happened to the paths of a kernel disk (F3, F6).
 *
 * Linux repeats a write whose connection has broken, in the next session or on another path, and reports only the result
 * of the second copy.  The first may still wait in the target or the network.  So each completed write is compared with
 * the paths' history before it is acknowledged.
 *
 * A path is *lost* when its iSCSI connection ends.  While that stands, the kernel gives a command up only after the target
 * has answered or aborted it.  On other transports, every failure that dm-multipath counts is a loss.
 *
 * Time is counted in readings of the paths.  A request notes the number of the last one when it is sent, and an event gets
 * the number of the reading that has found it.  So an event after the request always has the higher number.
 */
#ifndef CSV_LIB_DISK_SURVEY_H
#define CSV_LIB_DISK_SURVEY_H

#include <pthread.h>
#include <stdint.h>
#include <sys/types.h>

#define DISK_PATHS 32
#define DISK_WRITES_UNKNOWN UINT64_MAX

struct disk_path_facts {
	/* from list(): */
	dev_t rdev;
	bool active;
	unsigned failures;
	/* from describe(): */
	bool iscsi;
	unsigned connection; /* its local port; 0: there is none */
	uint64_t writes;     /* and discards, that have ended on this path, with or without an error */
};

/* The source of the facts.  Any thread may call it, and it sends no command. */
struct disk_surveyor {
	/* Returns the number of paths.  It must be cheap, because it runs after each write.  NULL: nothing is known. */
	unsigned (*list)(void *data, struct disk_path_facts paths[DISK_PATHS]);
	void (*describe)(void *data, struct disk_path_facts *path);
	/* How many commands have not ended with GOOD on a path, or 0.  It must be cheap too: it runs after each request. */
	uint64_t (*errors)(void *data, dev_t rdev);
	void *data;
};

struct disk_survey {
	struct disk_surveyor from;
	_Atomic uint64_t reading; /* the last one's number */
	pthread_mutex_t lock;     /* covers all below; taken last */
	unsigned n;
	struct disk_path_history {
		struct disk_path_facts facts;
		uint64_t lost, wrote; /* the last readings that found that; 0: none has */
	} path[DISK_PATHS], gone;     /* `gone` sums up the paths that have left the map */
	bool changed;
};

enum disk_doubt {
	DISK_NO_DOUBT,
	DISK_PATH_LOST,       /* a first copy of the write may still be executed */
	DISK_CONNECTION_LOST, /* the same, in an iSCSI session that has ended */
};

void csv_survey_init(struct disk_survey *s, const struct disk_surveyor *from);
void csv_survey_destroy(struct disk_survey *s);
/* Reads all facts.  True: since the last call, a path has been added, has been removed or has come back. */
bool csv_survey_update(struct disk_survey *s);
/*
 * Judges a write that has just ended, and was sent after reading number `sent`.  Without `thorough`, it trusts that no
 * connection has ended unless list() shows a change.
 */
enum disk_doubt csv_survey_judge(struct disk_survey *s, uint64_t sent, bool thorough);
/* A number that changes with each unit attention or error on any path, also if the kernel then repeats the command (F9). */
uint64_t csv_survey_errors(struct disk_survey *s);
/* A number that changes with each loss, also between two processes. */
uint32_t csv_survey_signature(struct disk_survey *s);

/* ---- disk_facts.c: the kernel's facts ---- */

struct disk_kernel_map {
	dev_t rdev;
	bool multipath;
	int control; /* device-mapper's; -1: none */
	struct disk_counter {
		dev_t rdev; /* 0: not used */
		int fd;     /* of its ioerr_cnt; -1: none */
	} counter[DISK_PATHS];
	unsigned opened; /* so far; the oldest makes room */
};

/* *map must outlive the surveyor.  csv_kernel_map_close() frees what this opens. */
struct disk_surveyor csv_kernel_map_open(struct disk_kernel_map *map, dev_t rdev, bool multipath);
void csv_kernel_map_close(struct disk_kernel_map *map);
/* Parses the status line of a multipath target. */
unsigned csv_multipath_parse(const char *status, struct disk_path_facts paths[DISK_PATHS]);

#endif
