/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvfs.conf.  docs/CONFIGURATION.md describes the keys. */
#ifndef CSV_LIB_CONFIG_H
#define CSV_LIB_CONFIG_H

#include "csv/err.h"
#include "csv/proto.h"

/* A limit for the memory copy of a migration. */
struct csv_bandwidth {
	bool given;
	uint64_t bytes; /* per second; 0: the link's speed */
};

#define CSV_BANDWIDTH_RULE "not 0 or a size of at least 1M, such as 500M"
/* False if the text breaks that rule.  The minimum catches a number whose unit was forgotten. */
bool csv_bandwidth_parse(const char *text, struct csv_bandwidth *limit);

/* An empty string means that the key is not set. */
struct csv_config {
	char node[CSV_NODENAME_MAX + 1];
	char group[64]; /* not looked up */
	bool realtime;
	bool kill_lost_vms;
	unsigned reattach_ms, isolation_ms, watchdog_ms, evict_ms, csvfs_ms;
	char migration_address[64];
	bool migration_tls;
	struct csv_bandwidth migration_bandwidth;
	bool redirect;
};

/* Gets one sentence that names the file and the line. */
typedef void csv_warn_fn(void *arg, const char *text);

/* $CSV_CONFIG, or else /etc/csvfs/csvfs.conf. */
const char *csv_config_path(void);
/*
 * Reads and checks the file (NULL: csv_config_path()).  A missing file gives the defaults.  `warn`, which may be NULL,
 * is called for everything that is ignored: an unknown section or key, a repeated key, a file that cannot be read.
 * INVAL: a line or a value is wrong, or the timeouts contradict each other; NOMEM.
 */
enum csv_err csv_config_read(const char *path, struct csv_config *config, csv_warn_fn *warn, void *arg,
			     struct csv_why *why);

#endif
