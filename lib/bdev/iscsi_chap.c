/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The CHAP account of a LUN, from /etc/csvfs/chap/NAME.  docs/DISKS.md describes the formats.
 *
 * In the oldest format the first line is the secret, whatever it looks like, and the user is NAME.  A file without both
 * keys can therefore mean two accounts.  The login tries the oldest meaning first, and the other one if that is
 * refused.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/bdev/iscsi_impl.h"

#define DIRECTORY "/etc/csvfs/chap"
#define FORM "write two lines into it, user = USER and secret = SECRET, and set mode 0600"
#define FILE_MAX 4096
#define BLANKS " \t\r"

enum field { USER, SECRET, BARE };

/* What the lines of a file say; the strings lie in its text. */
struct lines {
	char *user, *secret; /* behind their keys */
	char *bare[2];	     /* lines without a key */
	unsigned nbare;
	unsigned stray; /* number of the first line without a key, or with a key for the second time; 0: none */
};

static enum csv_err read_file(const char *path, char text[FILE_MAX], struct csv_why *why)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	enum csv_err err = CSV_OK;
	struct stat st;
	ssize_t n = 0;

	if (fd < 0 && errno != ELOOP)
		return csv_fail(why, csv_err_from_errno(errno), FORM, "cannot read the CHAP secret %s: %m", path);
	if (fd < 0 || fstat(fd, &st) || !S_ISREG(st.st_mode))
		err = csv_fail(why, CSV_ACCESS, "replace it with a regular file of mode 0600",
			       "the CHAP secret %s is not a regular file", path);
	else if (st.st_mode & 077)
		err = csv_fail(why, CSV_ACCESS, "chmod 0600, and change the secret if others may have read it",
			       "the CHAP secret %s can be read by others", path);
	else if ((n = read(fd, text, FILE_MAX - 1)) < 0)
		err = csv_fail(why, CSV_IO, NULL, "cannot read the CHAP secret %s: %m", path);
	if (fd >= 0)
		close(fd);
	text[n > 0 ? n : 0] = 0;
	return err;
}

static char *trim(char *s)
{
	size_t len;

	s += strspn(s, BLANKS);
	for (len = strlen(s); len > 0 && strchr(BLANKS, s[len - 1]); len--)
		s[len - 1] = 0;
	return s;
}

/* "key = value", "key: value" or "key value". */
static enum field field_of(char *line, char **value)
{
	static const struct {
		const char *key;
		enum field field;
	} keys[] = { { "user", USER }, { "username", USER }, { "secret", SECRET }, { "password", SECRET } };
	size_t len = strcspn(line, BLANKS "=:");

	*value = line;
	for (size_t i = 0; line[len] && i < sizeof(keys) / sizeof(keys[0]); i++) {
		if (strlen(keys[i].key) != len || strncasecmp(line, keys[i].key, len) != 0)
			continue;
		line = trim(line + len);
		*value = trim(line + (*line == '=' || *line == ':'));
		return keys[i].field;
	}
	return BARE;
}

static void split(char *text, struct lines *l)
{
	char *line, *value;

	for (unsigned number = 1; (line = strsep(&text, "\n")); number++) {
		enum field field;

		line = trim(line);
		if (!*line || *line == '#')
			continue;
		field = field_of(line, &value);
		if (field == USER && !l->user) {
			l->user = value;
		} else if (field == SECRET && !l->secret) {
			l->secret = value;
		} else {
			if (l->nbare < 2)
				l->bare[l->nbare++] = line;
			l->stray = l->stray ? l->stray : number;
		}
	}
}

/* Fills in what has no key: the user comes before the secret, on a line of its own or as the first word. */
static void complete(struct lines *l)
{
	char *first = l->bare[0];

	if (l->user && !l->secret) {
		l->secret = first;
	} else if (l->secret && !l->user) {
		l->user = first;
	} else if (l->nbare == 2) {
		l->user = first;
		l->secret = l->bare[1];
	} else if (first && strpbrk(first, BLANKS)) {
		l->user = strsep(&first, BLANKS);
		l->secret = trim(first);
	} else {
		l->secret = first;
	}
}

static void add(struct iscsi_chap *chap, const char *user, const char *secret, size_t secret_len)
{
	struct iscsi_account *a = &chap->account[chap->n];

	snprintf(a->user, sizeof(a->user), "%s", user);
	snprintf(a->secret, sizeof(a->secret), "%.*s", (int)secret_len, secret);
	if (chap->n == 0 || strcmp(a->user, a[-1].user) != 0 || strcmp(a->secret, a[-1].secret) != 0)
		chap->n++;
}

static enum csv_err parse_keyed(const struct lines *l, const char *path, struct iscsi_chap *chap, struct csv_why *why)
{
	if (l->stray)
		return csv_fail(why, CSV_INVAL, FORM, "line %u of %s is unknown or repeats a key", l->stray, path);
	if (!*l->user || !*l->secret)
		return csv_fail(why, CSV_INVAL, FORM, "the CHAP %s in %s is empty", *l->user ? "secret" : "user", path);
	if (strlen(l->user) >= ISCSI_CHAP_SIZE || strlen(l->secret) >= ISCSI_CHAP_SIZE)
		return csv_fail(why, CSV_INVAL, "use a shorter one",
				"the CHAP user or secret in %s has more than %d bytes", path, ISCSI_CHAP_SIZE - 1);
	chap->n = 0;
	add(chap, l->user, l->secret, strlen(l->secret));
	return CSV_OK;
}

static enum csv_err parse(char *text, const char *name, const char *path, struct iscsi_chap *chap, struct csv_why *why)
{
	size_t first_line = strcspn(text, "\r\n");
	bool only_user = !strncmp(text, "user =", 6) || !strncmp(text, "user=", 5);
	struct lines l = { 0 };

	if (first_line > 0)
		add(chap, name, text, first_line);
	split(text, &l);
	if (l.user && l.secret)
		return parse_keyed(&l, path, chap, why);
	complete(&l);
	if (l.secret && *l.secret)
		add(chap, l.user ? l.user : name, l.secret, strlen(l.secret));
	else if (only_user || chap->n == 0)
		return csv_fail(why, CSV_INVAL, FORM, "there is no CHAP secret in %s", path);
	return CSV_OK;
}

enum csv_err csv_iscsi_chap_read(const char *name, struct iscsi_chap *chap, struct csv_why *why)
{
	char path[96], text[FILE_MAX];
	enum csv_err err;

	snprintf(path, sizeof(path), DIRECTORY "/%.63s", name);
	err = read_file(path, text, why);
	if (err == CSV_OK)
		err = parse(text, name, path, chap, why);
	explicit_bzero(text, sizeof(text));
	return err;
}
