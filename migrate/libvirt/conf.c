/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/libvirt/conf.h"

#include <stdio.h>
#include <string.h>

#include "lib/text/inifile.h"
#include "lib/text/number.h"

static enum csv_err read_line(const char *path, const struct csv_ini_line *l, struct csv_domain_conf *conf,
			      struct csv_why *why)
{
	const char *problem = "is not known here; the keys are run_dir and decide_seconds, outside any section";
	uint64_t s;

	if (!*l->section && !strcmp(l->key, "run_dir")) {
		if (snprintf(conf->run_dir, sizeof(conf->run_dir), "%s", l->value) < (int)sizeof(conf->run_dir) &&
		    *l->value == '/')
			return CSV_OK;
		problem = *l->value == '/' ? "is too long" : "is not an absolute path";
	} else if (!*l->section && !strcmp(l->key, "decide_seconds")) {
		if (csv_number(l->value, 1, 3600, &s)) {
			conf->decide_ms = (int)s * 1000;
			return CSV_OK;
		}
		problem = "is not a number from 1 to 3600";
	}
	return csv_fail(why, CSV_INVAL, "correct the line", "%.80s, line %u: %.30s = %.40s %s", path, l->number, l->key,
			l->value, problem);
}

enum csv_err csv_domain_conf_read(const char *path, struct csv_domain_conf *conf, struct csv_why *why)
{
	struct csv_why unread;
	struct csv_ini ini;
	enum csv_err err;

	memset(conf, 0, sizeof(*conf));
	conf->decide_ms = (int)CSV_DECIDE_S * 1000;
	csv_why_init(&unread);
	err = csv_ini_load(path, &ini, &unread);
	if (err)
		return err == CSV_NOENT ? CSV_OK : csv_fail(why, err, unread.hint, "%s", unread.text);
	for (size_t i = 0; !err && i < ini.n; i++) {
		if (ini.line[i].key)
			err = read_line(path, &ini.line[i], conf, why);
	}
	csv_ini_free(&ini);
	return err;
}
