/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/mount/mount_wait.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/text/number.h"

#define NETDEV_WAIT_S 120u /* as long as a foreground NFS mount, see retry= in nfs(5) */
#define WAIT_MAX_S 86400u
#define PAUSE_MAX_S 5u

static enum csv_err parse_value(struct csv_mount_wait *w, const char *name, const char *value, struct csv_why *why)
{
	if (!strcmp(value, "forever"))
		w->seconds = CSV_WAIT_FOREVER;
	else if (!csv_number(value, 0, WAIT_MAX_S, &w->seconds))
		return csv_fail(why, CSV_USAGE, "give whole seconds, or forever",
				"%s=%.40s is not a number from 0 to %u", name, value, WAIT_MAX_S);
	return CSV_OK;
}

enum csv_err csv_mount_wait_init(struct csv_mount_wait *w, char *options, struct csv_why *why)
{
	const char *inherited = getenv("CSV_MOUNT_WAIT");
	char *rest = options, *out = options, *option;
	bool given = false, netdev = false;

	*w = (struct csv_mount_wait){ .began_s = csv_mono_ms() / 1000 };
	while ((option = strsep(&rest, ","))) {
		size_t len = strlen(option);

		if (!strncmp(option, "wait=", 5)) {
			if (parse_value(w, "wait", option + 5, why))
				return CSV_USAGE;
			given = true;
			continue;
		}
		netdev |= !strcmp(option, "_netdev");
		if (out != options)
			*out++ = ',';
		memmove(out, option, len);
		out += len;
	}
	*out = 0;
	if (given)
		return CSV_OK;
	if (inherited && *inherited)
		return parse_value(w, "CSV_MOUNT_WAIT", inherited, why);
	w->seconds = netdev ? NETDEV_WAIT_S : 0;
	return CSV_OK;
}

/*
 * Errors that can pass without anybody's help. A target that is still starting may report that it has no such target or
 * LUN. Nodes that mount at the same moment may take each other's slot or remove each other's key.
 */
static bool may_pass(enum csv_err err)
{
	static const enum csv_err passing[] = { CSV_NOQUORUM, CSV_NOCLUSTER, CSV_NOTCONN,  CSV_UNREACH,
						CSV_TIMEOUT,  CSV_AGAIN,     CSV_NOENT,	   CSV_IO,
						CSV_BUSY,     CSV_FENCED,    CSV_CONFLICT, CSV_WITHDRAWN };

	for (size_t i = 0; i < sizeof(passing) / sizeof(passing[0]); i++)
		if (err == passing[i])
			return true;
	return false;
}

bool csv_mount_wait_retry(struct csv_mount_wait *w, struct csv_call *c, enum csv_err err)
{
	if (!may_pass(err) || csv_mono_ms() / 1000 - w->began_s >= w->seconds)
		return false;
	if (strcmp(w->told, c->why.text) != 0) {
		snprintf(w->told, sizeof(w->told), "%s", c->why.text);
		if (w->seconds == CSV_WAIT_FOREVER)
			csv_warning(c, "%.180s; waiting until the mount succeeds", w->told);
		else
			csv_warning(c, "%.180s; waiting for up to %u s", w->told, (unsigned)w->seconds);
	}
	w->pause_s += w->pause_s < PAUSE_MAX_S;
	sleep(w->pause_s);
	csv_why_init(&c->why);
	return true;
}

int csv_mount_wait_answer_ms(const struct csv_mount_wait *w, const struct csv_call *c)
{
	return w->seconds == CSV_WAIT_FOREVER ? -1 : c->timeout_ms + (int)w->seconds * 1000;
}
