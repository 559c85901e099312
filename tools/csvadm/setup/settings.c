/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/settings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/host/config.h"
#include "lib/text/inifile.h"
#include "tools/csvadm/setup/etc.h"

static bool in_migration(const struct csv_ini_line *line)
{
	return line && !strcmp(line->section, "migration");
}

static bool is_key(const struct csv_ini_line *line, const char *key)
{
	return in_migration(line) && line->key && !strcmp(line->key, key);
}

enum csv_err csv_settings_read(struct csv_migration_conf *m, struct csv_why *why)
{
	struct csv_config config;
	struct csv_ini ini;
	enum csv_err err = csv_config_read(NULL, &config, NULL, NULL, why);

	memset(m, 0, sizeof(*m));
	if (err || access(csv_config_path(), F_OK))
		return err;
	snprintf(m->address, sizeof(m->address), "%s", config.migration_address);
	err = csv_ini_load(csv_config_path(), &ini, why);
	for (size_t i = 0; !err && i < ini.n; i++)
		if (is_key(&ini.line[i], "tls"))
			snprintf(m->tls, sizeof(m->tls), "%s", config.migration_tls ? "yes" : "no");
	csv_ini_free(&ini);
	return err;
}

static void print_keys(FILE *out, const struct csv_migration_conf *m)
{
	if (*m->address)
		fprintf(out, "address = %s\n", m->address);
	if (*m->tls)
		fprintf(out, "tls = %s\n", m->tls);
}

/* The two keys go directly below the first [migration] header, and are dropped wherever else they stand. */
static void print_edited(FILE *out, char *text, const struct csv_ini *ini, const struct csv_migration_conf *m)
{
	unsigned drop_until = 0;
	bool placed = false;
	size_t next = 0;

	for (unsigned number = 1; text && *text; number++) {
		const char *line = strsep(&text, "\n");
		const struct csv_ini_line *parsed =
		    next < ini->n && ini->line[next].number == number ? &ini->line[next++] : NULL;

		if (is_key(parsed, "address") || is_key(parsed, "tls"))
			drop_until = parsed->last;
		if (number > drop_until)
			fprintf(out, "%s\n", line);
		if (in_migration(parsed) && !placed) {
			print_keys(out, m);
			placed = true;
		}
	}
	if (!placed) {
		fputs(ftell(out) ? "\n[migration]\n" : "[migration]\n", out);
		print_keys(out, m);
	}
}

enum csv_err csv_settings_write(const struct csv_migration_conf *m, struct csv_why *why)
{
	const char *path = csv_config_path();
	char *old = NULL, *text = NULL;
	struct csv_migration_conf now;
	struct csv_ini ini = { 0 };
	enum csv_err err = csv_settings_read(&now, why);
	size_t size = 0;
	FILE *out;

	if (err || (!strcmp(now.address, m->address) && !strcmp(now.tls, m->tls)))
		return err;
	if (!access(path, F_OK))
		err = csv_text_load(path, &old, why);
	if (old)
		err = csv_ini_load(path, &ini, why);
	if (!err) {
		out = open_memstream(&text, &size);
		if (out)
			print_edited(out, old, &ini, m);
		err = !out || fclose(out) ? CSV_NOMEM : csv_etc_write(path, text, size, CSV_ETC_KEEP_MODE, why);
	}
	csv_ini_free(&ini);
	free(text);
	free(old);
	return err;
}
