/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <assert.h>
#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/text/number.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/output/progress.h"
#include "tools/csvadm/output/text.h"

static const struct csv_option *find_option(const struct csv_call *c, const char *name, bool takes_value)
{
	const struct csv_option *o = c->command->options;

	assert(o && c->given && !strncmp(name, "--", 2));
	while (o->name && strcmp(o->name, name + 2) != 0)
		o++;
	assert(o->name && (o->value != NULL) == takes_value);
	return o;
}

static const struct csv_given *last_given(const struct csv_call *c, const struct csv_option *option)
{
	const struct csv_given *last = NULL;

	csv_given_each(c, g)
		if (g->option == option)
			last = g;
	return last;
}

bool csv_flag(const struct csv_call *c, const char *name)
{
	return last_given(c, find_option(c, name, false)) != NULL;
}

const char *csv_value(const struct csv_call *c, const char *name)
{
	const struct csv_given *g = last_given(c, find_option(c, name, true));

	return g ? g->value : NULL;
}

enum csv_err csv_given_number(struct csv_call *c, const struct csv_given *g, uint64_t min, uint64_t max,
			      uint64_t *value)
{
	assert(g->value && min <= max);
	if (csv_number(g->value, min, max, value))
		return CSV_OK;
	return csv_usage(c, "--%s %.40s: not a number from %" PRIu64 " to %" PRIu64, g->option->name, g->value, min,
			 max);
}

enum csv_err csv_number_option(struct csv_call *c, const char *name, uint64_t min, uint64_t max, uint64_t *value)
{
	const struct csv_option *option = find_option(c, name, true);

	csv_given_each(c, g)
		if (g->option == option)
			TRY(csv_given_number(c, g, min, max, value));
	return CSV_OK;
}

enum csv_err csv_check_name(struct csv_call *c, const char *kind, const char *name, size_t max)
{
	char hint[120];

	if (csv_name_ok(name, max))
		return CSV_OK;
	snprintf(hint, sizeof(hint), "use 1 to %zu letters, digits, dots, underscores and dashes", max);
	return csv_fail(&c->why, CSV_USAGE, hint, "'%.80s' is not a valid %s name", name, kind);
}

enum csv_err csv_missing(struct csv_call *c, const char *option)
{
	return csv_usage(c, "the option %s is required", option);
}

enum csv_err csv_usage(struct csv_call *c, const char *fmt, ...)
{
	char text[240], hint[160] = "see csvadm --help";
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	if (c->command)
		snprintf(hint, sizeof(hint), "see csvadm %s --help", c->command->name);
	return csv_fail(&c->why, CSV_USAGE, hint, "%s", text);
}

void csv_warning(struct csv_call *c, const char *fmt, ...)
{
	char text[240];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	csv_progress_clear();
	csv_text_line(stderr, "csvadm: %s: warning: %s", c->what, text);
}

bool csv_has_word(const char *list, const char *word)
{
	size_t len = strlen(word);

	for (const char *p = list; (p = strstr(p, word)); p += len)
		if ((p == list || p[-1] == ',') && (!p[len] || p[len] == ','))
			return true;
	return false;
}

enum csv_err csv_err_by_name(const char *name, enum csv_err otherwise)
{
	for (enum csv_err err = CSV_IO; err < CSV_ERR_COUNT; err++)
		if (!strcmp(csv_err_name(err), name))
			return err;
	return otherwise;
}

bool csv_name_ok(const char *name, size_t max)
{
	size_t len = strlen(name);

	if (!len || len > max || *name == '-' || *name == '.')
		return false;
	for (; *name; name++) {
		if (!isalnum((unsigned char)*name) && !strchr("._-", *name))
			return false;
	}
	return true;
}

enum csv_err csv_lockd(struct csv_call *c, struct csv_client **cl, struct csv_msg_welcome *w)
{
	return csv_client_admin(c->run_dir, c->timeout_ms, cl, w, &c->why);
}

enum csv_err csv_lockd_ask(struct csv_call *c, struct csv_msg *req, void (*fn)(void *arg, const struct csv_msg *msg),
			   void *arg)
{
	struct csv_client *cl;
	enum csv_err err = csv_lockd(c, &cl, NULL);

	if (err)
		return err;
	err = csv_client_call(cl, req, c->timeout_ms, fn, arg, &c->why);
	csv_client_close(cl);
	return err;
}

enum csv_err csv_check_vm_name(struct csv_call *c, const char *name)
{
	if (*name && *name != '.' && !strchr(name, '/') && strlen(name) <= CSV_VMNAME_MAX)
		return CSV_OK;
	return csv_check_name(c, "VM", name, CSV_VMNAME_MAX);
}

bool csv_confirm(const char *fmt, ...)
{
	char line[16] = "";
	va_list ap;

	if (!isatty(STDIN_FILENO))
		return false;
	va_start(ap, fmt);
	vfprintf(stderr, fmt, ap);
	va_end(ap);
	fputs(" [y/N] ", stderr);
	return fgets(line, sizeof(line), stdin) && (line[0] == 'y' || line[0] == 'Y');
}
