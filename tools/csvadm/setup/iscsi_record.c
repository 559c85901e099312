/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/iscsi_record.h"

#include <ctype.h>
#include <glob.h>
#include <limits.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/try.h"
#include "lib/text/json.h"
#include "lib/text/number.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/etc.h"

#define VALUE_SIZE 256
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:_-"

struct setting {
	const char *key, *value; /* an empty value leaves the key alone */
	unsigned max;		 /* if not 0, any number from 1 to this will do too */
};

enum csv_err csv_portal_resolve(const char *target, const char *given, struct csv_portal *p, struct csv_why *why)
{
	const char *start = given + (*given == '['), *end = start + strcspn(start, *given == '[' ? "]" : ":");
	const char *colon = strchr(end, ':');
	struct addrinfo *found;
	char host[128];
	int error;

	/* open-iscsi makes a directory of the name. */
	if (!isalpha((unsigned char)*target) || target[strspn(target, NAME_CHARACTERS)])
		return csv_fail(why, CSV_USAGE, "check the LUN's name", "%.150s is not an iSCSI name", target);
	snprintf(host, sizeof(host), "%.*s", (int)(end - start), start);
	error = getaddrinfo(host, colon ? colon + 1 : "3260", &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, &found);
	if (!error) {
		error = getnameinfo(found->ai_addr, found->ai_addrlen, p->address, sizeof(p->address), p->port,
				    sizeof(p->port), NI_NUMERICHOST | NI_NUMERICSERV);
		freeaddrinfo(found);
	}
	if (error)
		return csv_fail(why, CSV_UNREACH, "check the LUN's name", "cannot resolve %s: %s", host,
				gai_strerror(error));
	snprintf(p->target, sizeof(p->target), "%s", target);
	snprintf(p->host, sizeof(p->host), strchr(p->address, ':') ? "[%s]:%s" : "%s:%s", p->address, p->port);
	snprintf(p->name, sizeof(p->name), "%s at %s", p->target, p->host);
	return CSV_OK;
}

enum csv_err csv_portal_iscsiadm(const char *target, const char *host, const char *word, const char *value, int *status,
				 struct csv_why *why)
{
	struct csv_child child = { 0 };

	TRY(csv_child_run((const char *[]){ "iscsiadm", "-m", "node", "-T", target, "-p", host, word, value, NULL },
			  &child, why));
	*status = child.status;
	return CSV_OK;
}

/* ---- the text of a record: lines of the form KEY = VALUE, of which the last one counts ---- */

static const char *value_in(const char *line, const char *key)
{
	size_t length = strlen(key);

	if (strncmp(line, key, length) != 0 || !line[length] || !strchr(" \t=", line[length]))
		return NULL;
	line += length + strspn(line + length, " \t");
	return *line == '=' ? line + 1 + strspn(line + 1, " \t") : NULL;
}

static const char *next_line(const char *line)
{
	line = strchrnul(line, '\n');
	return line + (*line == '\n');
}

static void get(const char *text, const char *key, char value[VALUE_SIZE])
{
	*value = 0;
	for (const char *found; text && *text; text = next_line(text))
		if ((found = value_in(text, key)))
			snprintf(value, VALUE_SIZE, "%.*s", (int)strcspn(found, "\n"), found);
}

/* An empty value removes the key. */
static enum csv_err put(const char *file, const char *key, const char *value, struct csv_why *why)
{
	char *old, *text = NULL;
	bool placed = !*value;
	enum csv_err err;
	size_t size = 0;
	FILE *out;

	TRY(csv_etc_read(file, &old, NULL, why));
	out = open_memstream(&text, &size);
	for (const char *line = old; out && line && *line; line = next_line(line)) {
		if (!placed && (value_in(line, key) || !strncmp(line, "# END RECORD", strlen("# END RECORD"))))
			placed = fprintf(out, "%s = %s\n", key, value);
		if (!value_in(line, key))
			fprintf(out, "%.*s\n", (int)strcspn(line, "\n"), line);
	}
	if (out && !placed)
		fprintf(out, "%s = %s\n", key, value);
	err = !out || fclose(out) ? CSV_NOMEM : csv_etc_write(file, text, size, 0600, why);
	free(text);
	free(old);
	return err;
}

/* ---- the settings ---- */

static bool will_do(const struct setting *s, const char *value)
{
	uint64_t number;

	return !*s->value || !strcmp(value, s->value) || (s->max && csv_number(value, 1, s->max, &number)) ||
	       (!strcmp(s->key, "node.startup") && !strcmp(value, "onboot"));
}

/* The question names no values, because some are secrets. */
static enum csv_err ask(struct csv_ledger *l, const struct csv_portal *p, const char *text,
			const struct setting *settings, bool *changed)
{
	char value[VALUE_SIZE], keys[sizeof(l->allowed)] = "", what[400];

	for (const struct setting *s = settings; s->key; s++) {
		get(text, s->key, value);
		if (!will_do(s, value))
			snprintf(keys + strlen(keys), sizeof(keys) - strlen(keys), "%s%s", *keys ? ", " : "",
				 strrchr(s->key, '.') + 1);
	}
	if (!*keys)
		return CSV_OK;
	*changed = true;
	if (!strcmp(keys, l->allowed))
		return CSV_OK;
	snprintf(what, sizeof(what), "csvfs needs to change open-iscsi's records of the target at %s: %s", p->host,
		 keys);
	TRY(csv_ledger_ask(l, what));
	memcpy(l->allowed, keys, sizeof(keys));
	return CSV_OK;
}

static enum csv_err adjust(struct csv_ledger *l, const struct csv_portal *p, const char *file,
			   const struct setting *settings, bool created, bool *changed)
{
	char value[VALUE_SIZE], *text;
	enum csv_err err = csv_etc_read(file, &text, NULL, &l->call->why);

	if (!err && !created)
		err = ask(l, p, text, settings, changed);
	for (const struct setting *s = settings; !err && s->key; s++) {
		get(text, s->key, value);
		if (will_do(s, value))
			continue;
		if (!created)
			err = csv_ledger_note(l, json_pack("{ss ss ss ss ss ss}", "kind", "setting", "serves", p->name,
							   "file", file, "key", s->key, "old", value, "new", s->value));
		if (!err)
			err = put(file, s->key, s->value, &l->call->why);
	}
	free(text);
	return err;
}

/*
 * idbm_rec_write() of open-iscsi makes a file for a portal without a group tag, and otherwise a directory with a file
 * for each interface. Debian 12 has the records below /etc, and Debian 13 below /var/lib.
 */
static bool find_files(const struct csv_portal *p, glob_t *files)
{
	char pattern[PATH_MAX];

	snprintf(pattern, sizeof(pattern), "{/etc,/var/lib}/iscsi/nodes/%s/%s\\,%s{,\\,*/*}", p->target, p->address,
		 p->port);
	return !glob(pattern, GLOB_BRACE, NULL, files);
}

static enum csv_err create(struct csv_ledger *l, const struct csv_portal *p)
{
	TRY(csv_ledger_note(
	    l, json_pack("{ss ss ss ss}", "kind", "record", "serves", p->name, "target", p->target, "host", p->host)));
	return csv_child_check(
	    (const char *[]){ "iscsiadm", "-m", "node", "-T", p->target, "-p", p->host, "-o", "new", NULL }, "",
	    &l->call->why);
}

static const struct setting timing[] = {
	{ "node.startup", "automatic", 0 },
	/* The boot waits 15 s for each try at a dead portal. dist/iscsi-login goes on afterwards. */
	{ "node.session.initial_login_retry_max", "2", 2 },
	/* The kernel must notice a dead path, and give its requests back long before path_timeout. */
	{ "node.session.timeo.replacement_timeout", "30", 60 },
	{ "node.conn[0].timeo.noop_out_interval", "5", 15 },
	{ "node.conn[0].timeo.noop_out_timeout", "5", 15 },
};
#define TIMING (sizeof(timing) / sizeof(timing[0]))
#define ACCOUNTS 6 /* with the end of the list */

static void list_accounts(const struct csv_accounts *accounts, struct setting list[static ACCOUNTS])
{
	const struct setting settings[ACCOUNTS] = {
		{ "node.session.auth.authmethod", *accounts->user ? "CHAP" : "", 0 },
		{ "node.session.auth.username", accounts->user, 0 },
		{ "node.session.auth.password", accounts->secret, 0 },
		{ "node.session.auth.username_in", accounts->target_user, 0 },
		{ "node.session.auth.password_in", accounts->target_secret, 0 },
	};

	memcpy(list, settings, sizeof(settings));
}

bool csv_iscsi_record_has(const struct csv_portal *p, const struct csv_accounts *accounts)
{
	struct setting settings[ACCOUNTS];
	char value[VALUE_SIZE], *text;
	bool has = true;
	glob_t files;

	if (!find_files(p, &files))
		return false;
	list_accounts(accounts, settings);
	for (size_t i = 0; i < files.gl_pathc; i++) {
		csv_etc_read(files.gl_pathv[i], &text, NULL, NULL);
		for (const struct setting *s = settings; s->key; s++) {
			get(text, s->key, value);
			has &= will_do(s, value);
		}
		free(text);
	}
	globfree(&files);
	return has;
}

enum csv_err csv_iscsi_record_set(struct csv_ledger *l, const struct csv_portal *p, const struct csv_accounts *accounts,
				  bool *changed)
{
	struct setting settings[TIMING + ACCOUNTS];
	enum csv_err err = CSV_OK;
	glob_t files;
	int status;

	memcpy(settings, timing, sizeof(timing));
	list_accounts(accounts, settings + TIMING);
	TRY(csv_portal_iscsiadm(p->target, p->host, NULL, NULL, &status, &l->call->why));
	if (status == CSV_ISCSIADM_NOT_FOUND)
		TRY(create(l, p));
	if (!find_files(p, &files))
		return csv_fail(&l->call->why, CSV_NOENT,
				"log in with iscsiadm, and give volume add the disk instead of the URL",
				"cannot find the file of open-iscsi's record for %s", p->host);
	for (size_t i = 0; !err && i < files.gl_pathc; i++)
		err = adjust(l, p, files.gl_pathv[i], settings, status == CSV_ISCSIADM_NOT_FOUND, changed);
	globfree(&files);
	return err;
}

enum csv_err csv_iscsi_record_delete(struct csv_call *c, const json_t *change)
{
	const char *host = csv_json_text(change, "host");
	int status;

	TRY(csv_portal_iscsiadm(csv_json_text(change, "target"), host, "-o", "delete", &status, &c->why));
	if (!status || status == CSV_ISCSIADM_NOT_FOUND)
		return CSV_OK;
	return csv_fail(&c->why, CSV_IO, "log out with iscsiadm, and run the command again",
			"iscsiadm cannot delete the record for %s (exit code %d)", host, status);
}

enum csv_err csv_iscsi_record_restore(struct csv_call *c, const json_t *change)
{
	const char *file = csv_json_text(change, "file"), *key = csv_json_text(change, "key");
	char value[VALUE_SIZE], *text;

	TRY(csv_etc_read(file, &text, NULL, &c->why));
	get(text, key, value);
	free(text);
	return csv_json_is(change, "new", value) ? put(file, key, csv_json_text(change, "old"), &c->why) : CSV_OK;
}
