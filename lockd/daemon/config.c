/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/host/config.h"
#include "lib/host/rundir.h"
#include "lockd/daemon/daemon.h"

#define STATUS_DEFAULT_MS 2000

static void warn(void *arg, const char *text)
{
	csv_warn("%s", text);
}

enum csv_err csv_conf_load(struct csv_daemon_conf *conf, const char *path, struct csv_why *why)
{
	struct csv_config file;
	enum csv_err err = csv_config_read(path, &file, warn, NULL, why);

	if (err)
		return err;
	*conf = (struct csv_daemon_conf){ .realtime = file.realtime,
					  .redirect = file.redirect,
					  .reattach_ms = file.reattach_ms,
					  .isolation_ms = file.isolation_ms,
					  .watchdog_ms = file.watchdog_ms,
					  .evict_ms = file.evict_ms,
					  .csvfs_ms = file.csvfs_ms,
					  .status_ms = STATUS_DEFAULT_MS };
	snprintf(conf->node, sizeof(conf->node), "%s", file.node);
	snprintf(conf->migration_address, sizeof(conf->migration_address), "%s", file.migration_address);
	if (snprintf(conf->run_dir, sizeof(conf->run_dir), "%s", csv_run_dir(NULL)) >= (int)sizeof(conf->run_dir))
		return csv_fail(why, CSV_INVAL, "use a shorter path", "run directory: name too long");
	return csv_access_group(conf, file.group, why);
}

enum csv_err csv_conf_detect(uint32_t token, uint32_t consensus, unsigned *ms, struct csv_why *why)
{
	if ((uint64_t)token + consensus > CSV_DETECT_MAX_MS)
		return csv_fail(why, CSV_INVAL, "lower totem.token or totem.token_coefficient in corosync.conf",
				"corosync would notice a death after %" PRIu64
				" ms only (token %u, consensus %u), csvfs waits for %u at most",
				(uint64_t)token + consensus, token, consensus, CSV_DETECT_MAX_MS);
	*ms = token + consensus;
	return CSV_OK;
}
