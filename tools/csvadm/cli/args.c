/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <assert.h>
#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/number.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/output/progress.h"
#include "tools/csvadm/output/text.h"

int csv_next_option(struct csv_call *c)
{
	struct option longs[CSV_OPTIONS_MAX + 1] = { 0 }, *next = longs;
	char letters[2 * CSV_OPTIONS_MAX + 1] = "", *letter = letters;

	for (const struct csv_option *o = c->command->options; o && o->name; o++) {
		assert(next < longs + CSV_OPTIONS_MAX);
		*next++ = (struct option){ o->name, o->value ? required_argument : no_argument, NULL, o->key };
		if (o->flags & CSV_OPTION_SHORT)
			letter += sprintf(letter, "%c%s", o->key, o->value ? ":" : "");
	}
	if (next == longs) {
		optind = 1;
		return -1;
	}
	return getopt_long(c->argc, c->argv, letters, longs, NULL);
}

enum csv_err csv_number_option(struct csv_call *c, const char *option, uint64_t min, uint64_t max, uint64_t *value)
{
	if (csv_number(optarg, min, max, value))
		return CSV_OK;
	return csv_usage(c, "%s %.40s: not a number from %" PRIu64 " to %" PRIu64, option, optarg, min, max);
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
