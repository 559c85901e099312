/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/config.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "lib/text/inifile.h"
#include "lib/text/nearest.h"
#include "lib/text/number.h"
#include "lib/text/size.h"

#define DEFAULT_PATH "/etc/csvfs/csvfs.conf"
#define PLATFORM_PATH "/usr/share/csvfs/defaults.conf"
#define FIX_TIMEOUTS "correct [timeouts] in csvfs.conf"

enum type { TEXT, BOOLEAN, MILLISECONDS, BANDWIDTH };

#define AT(member) offsetof(struct csv_config, member)
#define TEXT_AT(member) TEXT, AT(member), sizeof(((struct csv_config *)0)->member) - 1

static const struct key {
	const char *section, *name;
	enum type type;
	size_t offset;
	unsigned max; /* the value, or the length of a text */
} keys[] = {
	{ "migration", "address", TEXT_AT(migration_address) },
	{ "migration", "tls", BOOLEAN, AT(migration_tls) },
	{ "migration", "bandwidth", BANDWIDTH, AT(migration_bandwidth) },
	{ "migration", "redirect", BOOLEAN, AT(redirect) },
	{ "node", "group", TEXT_AT(group) },
	{ "node", "kill_lost_vms", BOOLEAN, AT(kill_lost_vms) },
	{ "node", "name", TEXT_AT(node) },
	{ "node", "realtime", BOOLEAN, AT(realtime) },
	{ "timeouts", "reattach_ms", MILLISECONDS, AT(reattach_ms), CSV_REATTACH_MAX_MS },
	{ "timeouts", "isolation_ms", MILLISECONDS, AT(isolation_ms), CSV_ISOLATION_MAX_MS },
	{ "timeouts", "watchdog_ms", MILLISECONDS, AT(watchdog_ms), CSV_EVICT_MAX_MS },
	{ "timeouts", "evict_ms", MILLISECONDS, AT(evict_ms), CSV_EVICT_MAX_MS },
	{ "timeouts", "csvfs_ms", MILLISECONDS, AT(csvfs_ms), CSV_FS_SILENT_MAX_MS },
};
#define KEYS (sizeof(keys) / sizeof(keys[0]))

struct reader {
	const char *path;
	struct csv_config *config;
	csv_warn_fn *warn;
	void *arg;
	unsigned set_in[KEYS]; /* the line that set each key */
};

static __attribute__((format(printf, 3, 4))) void warn_at(const struct reader *r, unsigned line, const char *fmt, ...)
{
	char text[512];
	int len = snprintf(text, sizeof(text), "%.200s, line %u: ", r->path, line);
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text + len, sizeof(text) - (size_t)len, fmt, ap);
	va_end(ap);
	if (r->warn)
		r->warn(r->arg, text);
}

static const struct key *find_key(const char *name)
{
	for (size_t i = 0; name && i < KEYS; i++) {
		if (!strcmp(keys[i].name, name))
			return &keys[i];
	}
	return NULL;
}

static void check_header(const struct reader *r, const struct csv_ini_line *l)
{
	struct csv_nearest nearest = { .word = l->section };

	if (*l->value)
		warn_at(r, l->number, "the text after [%.40s] is ignored. Put each setting on its own line",
			l->section);
	for (size_t i = 0; i < KEYS; i++) {
		if (!strcmp(keys[i].section, l->section))
			return;
		csv_nearest_offer(&nearest, keys[i].section);
	}
	if (nearest.best)
		warn_at(r, l->number, "unknown section [%.40s] is ignored. Did you mean [%s]?", l->section,
			nearest.best);
	else
		warn_at(r, l->number, "unknown section [%.40s] is ignored. The sections are %s", l->section,
			"[migration], [node] and [timeouts]");
}

static void warn_unknown_key(const struct reader *r, const struct csv_ini_line *l)
{
	struct csv_nearest nearest = { .word = l->key };
	const struct key *k;

	for (size_t i = 0; i < KEYS; i++)
		csv_nearest_offer(&nearest, keys[i].name);
	k = find_key(nearest.best);
	/* Such as `evict`, `watchdog_timeout` or `migration_address`. */
	for (size_t i = 0; !k && i < KEYS; i++) {
		if (memmem(l->key, strlen(l->key), keys[i].name, strcspn(keys[i].name, "_")))
			k = &keys[i];
	}
	if (k)
		warn_at(r, l->number, "unknown key %.40s is ignored. Did you mean %s in [%s]?", l->key, k->name,
			k->section);
	else
		warn_at(r, l->number, "unknown key %.40s is ignored. See csvfs.conf(5) for the keys", l->key);
}

bool csv_bandwidth_parse(const char *text, struct csv_bandwidth *limit)
{
	uint64_t bytes;

	if (!csv_size(text, &bytes) || (bytes && bytes < 1 << 20))
		return false;
	*limit = (struct csv_bandwidth){ true, bytes };
	return true;
}

static enum csv_err set(const struct reader *r, const struct key *k, const struct csv_ini_line *l, struct csv_why *why)
{
	void *member = (char *)r->config + k->offset;
	char problem[48] = "not yes or no";
	uint64_t n;

	switch (k->type) {
	case TEXT:
		if (snprintf(member, k->max + 1, "%s", l->value) <= (int)k->max)
			return CSV_OK;
		snprintf(problem, sizeof(problem), "too long (at most %u bytes)", k->max);
		break;
	case BOOLEAN:
		if (csv_ini_bool(l->value, member))
			return CSV_OK;
		break;
	case BANDWIDTH:
		if (csv_bandwidth_parse(l->value, member))
			return CSV_OK;
		snprintf(problem, sizeof(problem), CSV_BANDWIDTH_RULE);
		break;
	case MILLISECONDS:
		if (csv_number(l->value, 0, k->max, &n)) {
			*(unsigned *)member = (unsigned)n;
			return CSV_OK;
		}
		snprintf(problem, sizeof(problem), "not a number from 0 to %u", k->max);
		break;
	}
	return csv_fail(why, CSV_INVAL, "correct the line", "%.100s, line %u: [%s] %s = %.30s: %s", r->path, l->number,
			k->section, k->name, l->value, problem);
}

static enum csv_err read_line(struct reader *r, const struct csv_ini_line *l, struct csv_why *why)
{
	const struct key *k = find_key(l->key);

	if (!l->key) {
		check_header(r, l);
	} else if (!k) {
		warn_unknown_key(r, l);
	} else if (strcmp(k->section, l->section) != 0) {
		warn_at(r, l->number, "%s is ignored here. It belongs in [%s]", k->name, k->section);
	} else {
		if (r->set_in[k - keys])
			warn_at(r, l->number, "%s is also set in line %u. The later value is used", k->name,
				r->set_in[k - keys]);
		r->set_in[k - keys] = l->number;
		return set(r, k, l, why);
	}
	return CSV_OK;
}

/* include/csv/timeouts.h */
static enum csv_err check_timeouts(const struct csv_config *c, struct csv_why *why)
{
	if (c->watchdog_ms && c->watchdog_ms < CSV_WATCHDOG_MIN_MS)
		return csv_fail(why, CSV_INVAL, FIX_TIMEOUTS,
				"watchdog_ms %u is less than %u: a csvlockd that is only late would be killed",
				c->watchdog_ms, CSV_WATCHDOG_MIN_MS);
	if (c->csvfs_ms && c->csvfs_ms < CSV_WATCHDOG_MIN_MS)
		return csv_fail(why, CSV_INVAL, FIX_TIMEOUTS,
				"csvfs_ms %u is less than %u: a csvfs that is only late would be killed", c->csvfs_ms,
				CSV_WATCHDOG_MIN_MS);
	if (c->isolation_ms && c->isolation_ms < CSV_HEARTBEAT_FIRST_MS)
		return csv_fail(why, CSV_INVAL, FIX_TIMEOUTS,
				"isolation_ms %u is less than %u: the unit is milliseconds, and 0 turns the wait off",
				c->isolation_ms, CSV_HEARTBEAT_FIRST_MS);
	if (c->evict_ms < CSV_EVICT_MIN_MS(c->watchdog_ms))
		return csv_fail(why, CSV_INVAL, FIX_TIMEOUTS,
				"evict_ms %u is less than %u: with watchdog_ms %u the others would evict this node "
				"before its watchdog can help",
				c->evict_ms, CSV_EVICT_MIN_MS(c->watchdog_ms), c->watchdog_ms);
	return CSV_OK;
}

const char *csv_config_path(void)
{
	const char *path = getenv("CSV_CONFIG");

	return path ? path : DEFAULT_PATH;
}

/* A file that cannot be read gives a warning, unless it is optional and does not exist. */
static enum csv_err read_file(struct reader r, bool optional, struct csv_why *why)
{
	struct csv_why unread;
	struct csv_ini ini;
	enum csv_err err;

	csv_why_init(&unread);
	err = csv_ini_load(r.path, &ini, &unread);
	if (err == CSV_INVAL || err == CSV_NOMEM)
		return csv_fail(why, err, unread.hint, "%s", unread.text);
	if (err && r.warn && (err != CSV_NOENT || !optional)) {
		char text[sizeof(unread.text) + 32];

		snprintf(text, sizeof(text), "%s. The defaults are used", unread.text);
		r.warn(r.arg, text);
	}
	err = CSV_OK;
	for (size_t i = 0; !err && i < ini.n; i++)
		err = read_line(&r, &ini.line[i], why);
	csv_ini_free(&ini);
	return err;
}

/* A platform's package, such as csvfs-pve, changes defaults with a file of its own, and so leaves csvfs.conf alone. */
enum csv_err csv_config_read(const char *path, struct csv_config *config, csv_warn_fn *warn, void *arg,
			     struct csv_why *why)
{
	struct reader r = {
		.path = getenv("CSV_DEFAULTS") ?: PLATFORM_PATH, .config = config, .warn = warn, .arg = arg
	};
	enum csv_err err;

	*config = (struct csv_config){ .redirect = true,
				       .reattach_ms = CSV_REATTACH_MS,
				       .isolation_ms = CSV_ISOLATION_MS,
				       .watchdog_ms = CSV_WATCHDOG_MS,
				       .evict_ms = CSV_EVICT_MS,
				       .csvfs_ms = CSV_FS_SILENT_MS };
	err = read_file(r, true, why);
	r.path = path ? path : csv_config_path();
	if (!err)
		err = read_file(r, !strcmp(r.path, DEFAULT_PATH), why);
	return err ? err : check_timeouts(config, why);
}
