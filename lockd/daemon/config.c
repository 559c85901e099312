/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <ini.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/number.h"
#include "lockd/daemon/daemon.h"

#define STATUS_DEFAULT_MS 2000

struct parse {
	struct csv_daemon_conf *conf;
	char group[64];
	char bad[128]; /* first line that was not understood */
};

static bool parse_ms(const char *text, unsigned max, unsigned *ms)
{
	uint64_t v;

	if (!csv_number(text, 0, max, &v))
		return false;
	*ms = (unsigned)v;
	return true;
}

/* A figure of [timeouts]: where it goes and how far; NULL: none of ours. */
static unsigned *timeout_of(struct csv_daemon_conf *c, const char *name, unsigned *max)
{
	*max = CSV_EVICT_MAX_MS;
	if (!strcmp(name, "watchdog_ms"))
		return &c->watchdog_ms;
	if (!strcmp(name, "evict_ms"))
		return &c->evict_ms;
	*max = CSV_FS_SILENT_MAX_MS;
	if (!strcmp(name, "csvfs_ms"))
		return &c->csvfs_ms;
	*max = CSV_REATTACH_MAX_MS;
	return !strcmp(name, "reattach_ms") ? &c->reattach_ms : NULL;
}

static bool parse_yes(const char *value, bool *yes)
{
	*yes = !strcmp(value, "yes");
	return *yes || !strcmp(value, "no");
}

/* inih's call-back: 0 means that the line is wrong. Sections and names of other programs are left alone.
 */
static int on_line(void *arg, const char *section, const char *name, const char *value)
{
	struct parse *p = arg;
	char wanted[48] = "too long";
	unsigned *ms = NULL, max;
	bool good = true;

	if (!strcmp(section, "timeouts"))
		ms = timeout_of(p->conf, name, &max);
	if (ms) {
		good = parse_ms(value, max, ms);
		snprintf(wanted, sizeof(wanted), "not a number from 0 to %u", max);
	} else if (!strcmp(section, "node") && !strcmp(name, "name"))
		good = snprintf(p->conf->node, sizeof(p->conf->node), "%s", value) < (int)sizeof(p->conf->node);
	else if (!strcmp(section, "node") && !strcmp(name, "realtime")) {
		good = parse_yes(value, &p->conf->realtime);
		snprintf(wanted, sizeof(wanted), "not yes or no");
	} else if (!strcmp(section, "node") && !strcmp(name, "group"))
		good = snprintf(p->group, sizeof(p->group), "%s", value) < (int)sizeof(p->group);
	else if (!strcmp(section, "migration") && !strcmp(name, "address"))
		good = snprintf(p->conf->migration_address, sizeof(p->conf->migration_address), "%s", value) <
		       (int)sizeof(p->conf->migration_address);
	if (!good && !*p->bad)
		snprintf(p->bad, sizeof(p->bad), "[%.20s] %.20s = %.30s: %s", section, name, value, wanted);
	return good;
}

/* include/csv/timeouts.h */
static enum csv_err check_timeouts(const struct csv_daemon_conf *c, struct csv_why *why)
{
	if (c->watchdog_ms && c->watchdog_ms < CSV_WATCHDOG_MIN_MS)
		return csv_fail(why, CSV_INVAL, "mend [timeouts] in csvfs.conf",
				"watchdog_ms %u is less than %u: a csvlockd that is only late would be killed",
				c->watchdog_ms, CSV_WATCHDOG_MIN_MS);
	if (c->csvfs_ms && c->csvfs_ms < CSV_WATCHDOG_MIN_MS)
		return csv_fail(why, CSV_INVAL, "mend [timeouts] in csvfs.conf",
				"csvfs_ms %u is less than %u: a csvfs that is only late would be killed", c->csvfs_ms,
				CSV_WATCHDOG_MIN_MS);
	if (c->evict_ms < CSV_EVICT_MIN_MS(c->watchdog_ms))
		return csv_fail(why, CSV_INVAL, "mend [timeouts] in csvfs.conf",
				"evict_ms %u is less than %u: with watchdog_ms %u the others would evict this node "
				"before its watchdog can help",
				c->evict_ms, CSV_EVICT_MIN_MS(c->watchdog_ms), c->watchdog_ms);
	return CSV_OK;
}

enum csv_err csv_conf_load(struct csv_daemon_conf *conf, const char *path, struct csv_why *why)
{
	struct parse p = { .conf = conf };
	const char *run = getenv("CSV_RUN_DIR");
	int line;

	memset(conf, 0, sizeof(*conf));
	conf->reattach_ms = CSV_REATTACH_MS;
	conf->watchdog_ms = CSV_WATCHDOG_MS;
	conf->evict_ms = CSV_EVICT_MS;
	conf->csvfs_ms = CSV_FS_SILENT_MS;
	conf->status_ms = STATUS_DEFAULT_MS;
	if (snprintf(conf->run_dir, sizeof(conf->run_dir), "%s", run && *run ? run : "/run/csvfs") >=
	    (int)sizeof(conf->run_dir))
		return csv_fail(why, CSV_INVAL, "use a shorter path", "run directory: name too long");
	if (!path)
		path = getenv("CSV_CONFIG");
	if (!path)
		path = "/etc/csvfs/csvfs.conf";
	line = ini_parse(path, on_line, &p);
	if (line > 0)
		return csv_fail(why, CSV_INVAL, "mend the line", "%s, line %d: %s", path, line,
				*p.bad ? p.bad : "not understood");
	if (csv_access_group(conf, p.group, why))
		return CSV_INVAL;
	return check_timeouts(conf, why);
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
