/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The CHAP account of a LUN, from /etc/csvfs/chap/NAME.  docs/DISKS.md describes the formats.
 *
 * A secret may contain any character, so a file can have several readings.  In the oldest format the first line is the
 * secret, whatever it looks like, and the user is NAME.  Quotes and a trailing comment may also be part of a value. The
 * login tries the most literal reading first, and the next one if that is refused.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/bdev/iscsi_impl.h"
#include "lib/text/textfile.h"

#define DIRECTORY "/etc/csvfs/chap"
#define FORM "write two lines into it, user = USER and secret = SECRET, and set mode 0600"
#define BLANKS " \t"
#define ISCSID_PREFIX "node.session.auth."
#define ISCSID_METHOD ISCSID_PREFIX "authmethod"

enum field { USER, SECRET, TARGET_USER, TARGET_SECRET, BARE };

/* One reading of a file's lines. */
struct lines {
	bool literal;	   /* quotes and comments are part of the values */
	char *text;	   /* a copy of the file, in which the strings lie */
	char *value[BARE]; /* behind their keys */
	char *bare[2];	   /* lines without a key */
	unsigned nbare;
	unsigned stray;	  /* number of the first line without a key, or with a key for the second time; 0: none */
	unsigned changed; /* number of the first line that lost quotes or a comment; 0: none */
};

static enum csv_err read_file(const char *path, char **text, struct csv_why *why)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	enum csv_err err;
	struct stat st;

	if (fd < 0 && errno != ELOOP)
		return csv_fail(why, csv_err_from_errno(errno), FORM, "cannot read the CHAP secret %s: %m", path);
	if (fd < 0 || fstat(fd, &st) || !S_ISREG(st.st_mode))
		err = csv_fail(why, CSV_ACCESS, "replace it with a regular file of mode 0600",
			       "the CHAP secret %s is not a regular file", path);
	else if (st.st_mode & 077)
		err = csv_fail(why, CSV_ACCESS, "chmod 0600, and change the secret if others may have read it",
			       "the CHAP secret %s can be read by others", path);
	else
		err = csv_text_read(fd, path, text, why);
	if (fd >= 0)
		close(fd);
	return err;
}

/* "key = value", "key: value" or "key value". */
static enum field field_of(char *line, char **value)
{
	static const char *const keys[BARE][3] = {
		[USER] = { "user", "username" },
		[SECRET] = { "secret", "password" },
		[TARGET_USER] = { "target_user", "username_in", "mutual_user" },
		[TARGET_SECRET] = { "target_secret", "password_in", "mutual_secret" },
	};

	*value = line;
	if (!strncasecmp(line, ISCSID_PREFIX, strlen(ISCSID_PREFIX)))
		line += strlen(ISCSID_PREFIX);
	for (enum field field = USER; field < BARE; field++) {
		for (size_t i = 0; i < 3 && keys[field][i]; i++) {
			size_t len = strlen(keys[field][i]), blanks;

			if (strncasecmp(line, keys[field][i], len) != 0)
				continue;
			blanks = csv_text_blanks(line + len);
			len += blanks;
			if (line[len] == '=' || line[len] == ':')
				len++;
			else if (!blanks)
				continue;
			*value = csv_text_trim(line + len);
			return field;
		}
	}
	return BARE;
}

static char *read_value(struct lines *l, char *value, unsigned number)
{
	size_t len = strlen(value);

	if (!l->literal)
		value = csv_text_unquote(value);
	if (strlen(value) != len && !l->changed)
		l->changed = number;
	return value;
}

static void split(struct lines *l)
{
	char *rest = l->text, *line, *value;

	for (unsigned number = 1; (line = strsep(&rest, "\n")); number++) {
		enum field field;

		line = csv_text_trim(line);
		if (!*line || *line == '#' || (*line == ';' && !l->literal))
			continue;
		if (!strncasecmp(line, ISCSID_METHOD, strlen(ISCSID_METHOD)))
			continue;
		field = field_of(line, &value);
		if (field != BARE && !l->value[field]) {
			l->value[field] = read_value(l, value, number);
		} else {
			if (l->nbare < 2)
				l->bare[l->nbare++] = read_value(l, line, number);
			l->stray = l->stray ? l->stray : number;
		}
	}
}

/* Fills in what has no key: the user comes before the secret, on a line of its own or as the first word. */
static void complete(struct lines *l)
{
	char *first = l->bare[0], **user = &l->value[USER], **secret = &l->value[SECRET];

	if (*user && !*secret) {
		*secret = first;
	} else if (*secret && !*user) {
		*user = first;
	} else if (l->nbare == 2) {
		*user = first;
		*secret = l->bare[1];
	} else if (first && strpbrk(first, BLANKS)) {
		*user = read_value(l, strsep(&first, BLANKS), l->stray);
		*secret = read_value(l, csv_text_trim(first), l->stray);
	} else {
		*secret = first;
	}
}

static void add(struct iscsi_chap *chap, const char *user, const char *secret, size_t secret_len)
{
	struct iscsi_account a;
	unsigned i = 0;

	snprintf(a.user, sizeof(a.user), "%s", user);
	snprintf(a.secret, sizeof(a.secret), "%.*s", (int)secret_len, secret);
	while (i < chap->n && (strcmp(a.user, chap->account[i].user) || strcmp(a.secret, chap->account[i].secret)))
		i++;
	if (i == chap->n && *a.secret)
		chap->account[chap->n++] = a;
	explicit_bzero(&a, sizeof(a));
}

static bool fits(const char *value)
{
	return value && *value && strlen(value) < ISCSI_CHAP_SIZE;
}

static enum csv_err parse_keyed(const struct lines *literal, const struct lines *plain, const char *path,
				struct iscsi_chap *chap, struct csv_why *why)
{
	const struct lines *const readings[][2] = { { literal, literal }, { plain, plain }, { plain, literal } };
	const char *user = literal->value[USER], *secret = literal->value[SECRET];

	if (plain->stray)
		return csv_fail(why, CSV_INVAL, FORM, "line %u of %s is unknown or repeats a key", plain->stray, path);
	if (!*user || !*secret)
		return csv_fail(why, CSV_INVAL, FORM, "the CHAP %s in %s is empty", *user ? "secret" : "user", path);
	for (size_t i = 0; i < sizeof(readings) / sizeof(readings[0]); i++) {
		user = readings[i][0]->value[USER];
		secret = readings[i][1]->value[SECRET];
		if (fits(user) && fits(secret))
			add(chap, user, secret, strlen(secret));
	}
	if (!chap->n)
		return csv_fail(why, CSV_INVAL, "use a shorter one",
				"the CHAP user or secret in %s has more than %d bytes", path, ISCSI_CHAP_SIZE - 1);
	return CSV_OK;
}

static enum csv_err parse_bare(const char *text, struct lines reading[2], const char *name, const char *path,
			       struct iscsi_chap *chap, struct csv_why *why)
{
	bool only_user = !strncmp(text, "user =", 6) || !strncmp(text, "user=", 5);
	const char *whole_line = reading[1].nbare == 1 && !reading[1].value[USER] ? reading[1].bare[0] : NULL;

	add(chap, name, text, strcspn(text, "\n"));
	if (whole_line && reading[1].changed)
		add(chap, name, whole_line, strlen(whole_line));
	for (struct lines *l = reading; l < reading + 2; l++) {
		complete(l);
		if (l->value[SECRET] && *l->value[SECRET]) {
			add(chap, l->value[USER] ? l->value[USER] : name, l->value[SECRET], strlen(l->value[SECRET]));
			only_user = false;
		}
	}
	if (only_user || !chap->n)
		return csv_fail(why, CSV_INVAL, FORM, "there is no CHAP secret in %s", path);
	return CSV_OK;
}

/* The target's account has one reading, in which quotes and comments are not part of a value. */
static enum csv_err parse_target(const struct lines *plain, const char *path, struct iscsi_chap *chap,
				 struct csv_why *why)
{
	const char *user = plain->value[TARGET_USER], *secret = plain->value[TARGET_SECRET];

	if (!user && !secret)
		return CSV_OK;
	if (!fits(user) || !fits(secret) || !plain->value[USER] || !plain->value[SECRET])
		return csv_fail(why, CSV_INVAL, "set each to 1 to 255 bytes, in quotes if it starts with # or ;",
				"mutual CHAP needs user, secret, target_user and target_secret in %s", path);
	snprintf(chap->target.user, sizeof(chap->target.user), "%s", user);
	snprintf(chap->target.secret, sizeof(chap->target.secret), "%s", secret);
	return CSV_OK;
}

static enum csv_err parse(const char *text, struct lines reading[2], const char *name, const char *path,
			  struct iscsi_chap *chap, struct csv_why *why)
{
	struct lines *plain = &reading[1];
	enum csv_err err;

	split(&reading[0]);
	split(plain);
	err = parse_target(plain, path, chap, why);
	if (!err && plain->value[USER] && plain->value[SECRET])
		err = parse_keyed(&reading[0], plain, path, chap, why);
	else if (!err)
		err = parse_bare(text, reading, name, path, chap, why);
	chap->ambiguous_line = plain->changed;
	return err;
}

static void wipe(char *text, size_t len)
{
	if (text)
		explicit_bzero(text, len);
	free(text);
}

enum csv_err csv_iscsi_chap_read(const char *name, struct iscsi_chap *chap, struct csv_why *why)
{
	struct lines reading[2] = { { .literal = true }, { .literal = false } };
	const char *dir = getenv("CSV_CHAP_DIR");
	char path[PATH_MAX], *text = NULL;
	enum csv_err err;
	size_t len;

	snprintf(path, sizeof(path), "%s/%.63s", dir ? dir : DIRECTORY, name);
	err = read_file(path, &text, why);
	if (!text)
		return err;
	len = strlen(text);
	reading[0].text = strdup(text);
	reading[1].text = strdup(text);
	if (reading[0].text && reading[1].text)
		err = parse(text, reading, name, path, chap, why);
	else
		err = csv_fail(why, CSV_NOMEM, "", "out of memory");
	wipe(reading[0].text, len);
	wipe(reading[1].text, len);
	wipe(text, len);
	return err;
}
