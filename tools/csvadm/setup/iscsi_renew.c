/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/iscsi_renew.h"

#include <glob.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/iscsi_login.h"

#define POLL_MS 300
#define VALUE_SIZE 257 /* the longest user or secret, and its line break */

static bool is_old(unsigned session, const struct csv_accounts *accounts)
{
	const char *const wanted[][2] = { { "username", accounts->user },
					  { "password", accounts->secret },
					  { "username_in", accounts->target_user },
					  { "password_in", accounts->target_secret } };
	char value[VALUE_SIZE];
	bool differs = false;

	for (size_t i = 0; i < sizeof(wanted) / sizeof(wanted[0]); i++) {
		csv_read_line(value, sizeof(value), CSV_ISCSI_SESSIONS "/session%u/%s", session, wanted[i][0]);
		differs |= *wanted[i][1] && strcmp(value, wanted[i][1]) != 0;
	}
	explicit_bzero(value, sizeof(value));
	return differs;
}

/* The first session with the portal above `after` that is old, or that is not. 0: there is none. */
static unsigned find(const struct csv_portal *p, const struct csv_accounts *accounts, unsigned after, bool old)
{
	while ((after = csv_iscsi_next_session(p, after)) && is_old(after, accounts) != old)
		;
	return after;
}

bool csv_iscsi_has_old_session(const struct csv_portal *p, const struct csv_accounts *accounts)
{
	return find(p, accounts, 0, true);
}

static bool exists(const char *pattern)
{
	glob_t found;

	if (glob(pattern, 0, NULL, &found))
		return false;
	globfree(&found);
	return true;
}

/* Whether each disk of the session is a path of a multipath device. Unless `other` is 0, that needs a path there too.
 */
static bool has_only_paths(unsigned session, unsigned other)
{
	char pattern[PATH_MAX], map[CSV_DISK_NAME_SIZE];
	bool has = true;
	glob_t disks;

	snprintf(pattern, sizeof(pattern), CSV_ISCSI_DISKS, session);
	if (glob(pattern, 0, NULL, &disks))
		return true;
	for (size_t i = 0; has && i < disks.gl_pathc; i++) {
		has = csv_iscsi_map_of(disks.gl_pathv[i], map);
		snprintf(pattern, sizeof(pattern), CSV_ISCSI_DISKS "/holders/%s", other, map);
		has = has && (!other || exists(pattern));
	}
	globfree(&disks);
	return has;
}

static enum csv_err on_session(unsigned session, const char *word, const char *value, const char *hint,
			       struct csv_why *why)
{
	char id[16];

	snprintf(id, sizeof(id), "%u", session);
	return csv_child_check((const char *[]){ "iscsiadm", "-m", "session", "-r", id, word, value, NULL }, hint, why);
}

/* An interrupted command may have made the new session already. */
static enum csv_err replace(struct csv_call *c, const struct csv_portal *p, const struct csv_accounts *accounts,
			    unsigned old)
{
	unsigned new = 0;

	while ((new = find(p, accounts, new, false)) && !has_only_paths(old, new))
		;
	if (!new) {
		unsigned last = old;

		for (unsigned id = old; (id = csv_iscsi_next_session(p, id));)
			last = id;
		if (on_session(old, "-o", "new", "", NULL) || !(new = find(p, accounts, last, false)))
			return csv_fail(
			    &c->why, CSV_ACCESS,
			    "give the target the new secret, see journalctl -u iscsid, and run the command again",
			    "the login at %s with the new CHAP account has failed, so the old session stays", p->host);
	}
	for (int waited_ms = 0; !has_only_paths(old, new); waited_ms += POLL_MS) {
		if (waited_ms >= c->timeout_ms)
			return csv_fail(&c->why, CSV_TIMEOUT, "see journalctl -u multipathd, and run the command again",
					"multipathd has not added the new paths at %s, so the old session stays",
					p->host);
		poll(NULL, 0, POLL_MS);
	}
	return on_session(old, "--logout", NULL, "see journalctl -u iscsid, and run the command again", &c->why);
}

enum csv_err csv_iscsi_renew(struct csv_call *c, const struct csv_portal *p, const struct csv_accounts *accounts)
{
	for (unsigned old = 0; (old = find(p, accounts, old, true));) {
		if (has_only_paths(old, 0))
			TRY(replace(c, p, accounts, old));
		else
			csv_warning(
			    c,
			    "the session with %s has a disk without dm-multipath, and keeps the old CHAP account; "
			    "drain this node and reboot it",
			    p->host);
	}
	return CSV_OK;
}
