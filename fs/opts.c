/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The command line of csvfs. */
#include "fs/opts.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/mount.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/host/rundir.h"
#include "lib/text/number.h"

#define PATH_TIMEOUT_MAX_S 86400u
#define FENCE_WAIT_MAX_S 600u
#define COPIES_MIN_MIB 16u
#define COPIES_MAX_MIB 16384u
#define OPTIONS                                                                                                        \
	"lock, ro, node, path_timeout, fence_wait, takeover, nodiscard, write_copies, write_cache, nosuid, nodev, "    \
	"noexec, sync, log, run_dir, foreground"

/* The options that every filesystem has. The last one counts, as mount(8) puts "user,suid" in this order. */
static const struct {
	const char *set, *clear;
	unsigned long flag;
} generic[] = {
	{ "ro", "rw", MS_RDONLY },
	{ "nosuid", "suid", MS_NOSUID },
	{ "nodev", "dev", MS_NODEV },
	{ "noexec", "exec", MS_NOEXEC },
	{ "nosymfollow", "symfollow", MS_NOSYMFOLLOW },
	{ "sync", "async", MS_SYNCHRONOUS },
	{ "dirsync", NULL, MS_DIRSYNC },
	{ "noatime", "atime", MS_NOATIME },
	{ "nodiratime", "diratime", MS_NODIRATIME },
	{ "strictatime", "nostrictatime", MS_STRICTATIME },
	{ "lazytime", "nolazytime", MS_LAZYTIME },
};
#define GENERIC_COUNT (sizeof(generic) / sizeof(generic[0]))

static enum csv_err lock_option(struct csv_mount_opts *o, const char *value, struct csv_why *why)
{
	if (!strcmp(value, "local"))
		o->lock = CSV_MOUNT_LOCAL;
	else if (!strcmp(value, "cpg"))
		o->lock = CSV_MOUNT_CPG;
	else if (!strcmp(value, "dlm"))
		o->lock = CSV_MOUNT_DLM;
	else if (!strcmp(value, "auto"))
		o->lock = CSV_MOUNT_AUTO;
	else
		return csv_fail(why, CSV_USAGE, "use lock=local, lock=cpg, lock=dlm or lock=auto",
				"unknown lock engine %s", value);
	return CSV_OK;
}

static enum csv_err seconds_option(const char *name, const char *value, unsigned least, unsigned most, unsigned *ms,
				   struct csv_why *why)
{
	uint64_t s;

	if (!csv_number(value, least, most, &s))
		return csv_fail(why, CSV_USAGE, "give whole seconds", "%s=%.40s is not a number from %u to %u", name,
				value, least, most);
	*ms = (unsigned)s * 1000;
	return CSV_OK;
}

static enum csv_err copies_option(struct csv_mount_opts *o, const char *value, struct csv_why *why)
{
	uint64_t mib;

	if (!csv_number(value, COPIES_MIN_MIB, COPIES_MAX_MIB, &mib))
		return csv_fail(why, CSV_USAGE, "give whole MiB, without a unit",
				"write_copies=%.40s is not a number from %u to %u", value, COPIES_MIN_MIB,
				COPIES_MAX_MIB);
	o->copies_mib = (unsigned)mib;
	return CSV_OK;
}

static enum csv_err cache_option(struct csv_mount_opts *o, const char *value, struct csv_why *why)
{
	o->nonvolatile = !strcmp(value, "nonvolatile");
	if (!o->nonvolatile && strcmp(value, "auto") != 0)
		return csv_fail(why, CSV_USAGE, "use write_cache=auto or write_cache=nonvolatile",
				"unknown kind of write cache %.40s", value);
	return CSV_OK;
}

static bool listed(const char *const *names, const char *name)
{
	while (*names && strcmp(*names, name))
		names++;
	return *names != NULL;
}

/* Options that are meant for mount(8) or systemd, and options that ask for what csvfs does anyway. */
static bool ignored(const char *name)
{
	static const char *const for_others[] = { "_netdev", "defaults", "auto",   "noauto",  "nofail",
						  "comment", "user",	 "nouser", "users",   "nousers",
						  "owner",   "noowner",	 "group",  "nogroup", "helper",
						  "uhelper", "silent",	 "loud",   NULL };
	static const char *const always_so[] = { "relatime",   "norelatime",  "nomand",
						 "iversion",   "noiversion",  "acl",
						 "user_xattr", "allow_other", "default_permissions",
						 NULL };

	return listed(for_others, name) || listed(always_so, name) || !strncasecmp(name, "x-", 2);
}

static bool needs_value(const char *name)
{
	static const char *const names[] = { "lock",	     "path_timeout", "fence_wait",
					     "write_copies", "write_cache",  "node",
					     "log",	     "run_dir",	     NULL };

	return listed(names, name);
}

/* Standard options that promise something that csvfs does not do. Even a sloppy mount refuses them. */
static bool unsupported(const char *name)
{
	static const char *const names[] = { "mand",	  "noacl",	"nouser_xattr", "remount", "context",
					     "fscontext", "defcontext", "rootcontext",	NULL };

	return listed(names, name);
}

static bool generic_option(struct csv_mount_opts *o, const char *name)
{
	for (size_t i = 0; i < GENERIC_COUNT; i++) {
		if (!strcmp(name, generic[i].set))
			o->flags |= generic[i].flag;
		else if (generic[i].clear && !strcmp(name, generic[i].clear))
			o->flags &= ~generic[i].flag;
		else
			continue;
		return true;
	}
	return false;
}

void csv_opts_append_flags(unsigned long flags, char *text, size_t size)
{
	for (size_t i = 0; i < GENERIC_COUNT; i++) {
		const char *name = flags & generic[i].flag ? generic[i].set : generic[i].clear;
		size_t len = strlen(text);

		if (name)
			snprintf(text + len, size - len, "%s%s", len ? "," : "", name);
	}
}

static enum csv_err one_option(struct csv_mount_opts *o, char *opt, struct csv_why *why)
{
	char *value = strchr(opt, '=');

	if (value)
		*value++ = 0;
	if (!strcmp(opt, "lock") && value)
		return lock_option(o, value, why);
	if (!strcmp(opt, "path_timeout") && value) {
		o->outage_ms = 0;
		return seconds_option(opt, value, 1, PATH_TIMEOUT_MAX_S, &o->path_timeout_ms, why);
	}
	if (!strcmp(opt, "fence_wait") && value)
		return seconds_option(opt, value, 0, FENCE_WAIT_MAX_S, &o->fence_wait_ms, why);
	if (!strcmp(opt, "write_copies") && value)
		return copies_option(o, value, why);
	if (!strcmp(opt, "write_cache") && value)
		return cache_option(o, value, why);
	if (!strcmp(opt, "node") && value) {
		if (!*value || strlen(value) > CSV_NODENAME_MAX)
			return csv_fail(why, CSV_USAGE, "at most 63 bytes", "node name is empty or too long");
		snprintf(o->node, sizeof(o->node), "%s", value);
		o->node_given = true;
	} else if (!strcmp(opt, "log") && value) {
		o->log = value;
	} else if (!strcmp(opt, "run_dir") && value) {
		o->run_dir = value;
	} else if (!strcmp(opt, "sloppy") && !value) {
		o->sloppy = true;
	} else if ((!strcmp(opt, "discard") || !strcmp(opt, "nodiscard")) && !value) {
		o->no_discard = *opt == 'n';
	} else if (!strcmp(opt, "takeover") && !value) {
		o->takeover = !getenv("CSV_REMOUNT"); /* said of one moment, by who mounted it then */
	} else if (!strcmp(opt, "foreground") && !value) {
		o->foreground = true;
	} else if (unsupported(opt)) {
		return csv_fail(why, CSV_USAGE, "mount without it", "csvfs does not support the mount option %s", opt);
	} else if (!ignored(opt) && (value || !generic_option(o, opt))) {
		if (!o->sloppy && needs_value(opt))
			return csv_fail(why, CSV_USAGE, "see mount.csvfs(8)", "the mount option %s needs a value", opt);
		if (!o->sloppy)
			return csv_fail(why, CSV_USAGE, "known are " OPTIONS, "unknown mount option %.80s%s", opt,
					value ? "=" : "");
		fprintf(stderr, "csvfs: warning: ignoring the unknown mount option %.80s\n", opt);
	}
	return CSV_OK;
}

static enum csv_err options(struct csv_mount_opts *o, char *list, struct csv_why *why)
{
	char *save = NULL;

	for (char *p = strtok_r(list, ",", &save); p; p = strtok_r(NULL, ",", &save)) {
		enum csv_err err = one_option(o, p, why);

		if (err != CSV_OK)
			return err;
	}
	return CSV_OK;
}

/* options() takes the text apart. */
static enum csv_err keep_given(struct csv_mount_opts *o, const char *list, struct csv_why *why)
{
	size_t len = strlen(o->given);

	if (snprintf(o->given + len, sizeof(o->given) - len, "%s%s", len ? "," : "", list) >=
	    (int)(sizeof(o->given) - len))
		return csv_fail(why, CSV_USAGE, "give fewer", "the mount options are too long");
	return CSV_OK;
}

/* Release 0.2.0 refuses a saved state with columns that it does not know, so these are not saved. */
void csv_opts_restore_unsaved(struct csv_mount_opts *o)
{
	char list[sizeof(o->given)], *save = NULL;

	o->outage_ms = CSV_OUTAGE_MS;
	o->fence_wait_ms = CSV_FENCE_WAIT_MS;
	snprintf(list, sizeof(list), "%s", o->given);
	for (char *p = strtok_r(list, ",", &save); p; p = strtok_r(NULL, ",", &save))
		if (!strncmp(p, "path_timeout=", 13) || !strncmp(p, "fence_wait=", 11) ||
		    !strncmp(p, "write_copies=", 13) || !strncmp(p, "write_cache=", 12))
			one_option(o, p, NULL);
}

enum csv_err csv_opts_parse(int argc, char **argv, struct csv_mount_opts *o, struct csv_why *why)
{
	enum csv_err err = CSV_OK;
	int c;

	*o = (struct csv_mount_opts){ .lock = CSV_MOUNT_AUTO,
				      .outage_ms = CSV_OUTAGE_MS,
				      .fence_wait_ms = CSV_FENCE_WAIT_MS };
	o->run_dir = csv_run_dir_setting();
	gethostname(o->node, sizeof(o->node) - 1);
	while (err == CSV_OK && (c = getopt(argc, argv, "o:f")) != -1) {
		if (c == 'o') {
			err = keep_given(o, optarg, why);
			if (err == CSV_OK)
				err = options(o, optarg, why);
		} else if (c == 'f') {
			o->foreground = true;
		} else {
			err = csv_fail(why, CSV_USAGE, "csvfs LUN DIR [-f] [-o OPTIONS]", "wrong usage");
		}
	}
	if (err != CSV_OK)
		return err;
	if (argc - optind != 2)
		return csv_fail(why, CSV_USAGE, "csvfs LUN DIR [-f] [-o OPTIONS]", "LUN and directory are wanted");
	o->readonly = o->flags & MS_RDONLY;
	o->lun = argv[optind];
	if (!realpath(argv[optind + 1], o->dir))
		return csv_fail(why, CSV_NOENT, "make the directory first", "there is no directory %s",
				argv[optind + 1]);
	return CSV_OK;
}

/* ---- remount --------------------------------------------------------------------------- */

/* mount(8) repeats these from the kernel's mount table or from fstab. They mean nothing to a mounted volume. */
static bool repeated_by_mount(const char *option)
{
	static const char *const names[] = { "remount", "user_id", "group_id", "max_read", "seclabel", "wait", NULL };
	char name[16];

	snprintf(name, sizeof(name), "%.*s", (int)strcspn(option, "="), option);
	return listed(names, name);
}

static bool same_text(const char *a, const char *b)
{
	return a == b || (a && b && !strcmp(a, b));
}

/* The first option that differs and cannot change while the volume is mounted; NULL: none. */
static const char *fixed_change(const struct csv_mount_opts *now, const struct csv_mount_opts *to)
{
	if (to->lock != now->lock && to->lock != CSV_MOUNT_AUTO)
		return "lock";
	if (to->path_timeout_ms != now->path_timeout_ms)
		return "path_timeout";
	if (to->fence_wait_ms != now->fence_wait_ms)
		return "fence_wait";
	if (to->copies_mib != now->copies_mib)
		return "write_copies";
	if (to->nonvolatile != now->nonvolatile)
		return "write_cache";
	if (to->no_discard != now->no_discard)
		return "discard";
	if (strcmp(to->node, now->node))
		return "node";
	if (!same_text(to->log, now->log))
		return "log";
	return same_text(to->run_dir, now->run_dir) ? NULL : "run_dir";
}

enum csv_err csv_opts_remount(const struct csv_mount_opts *mounted, const char *engine, char *list,
			      unsigned long *flags, struct csv_why *why)
{
	struct csv_mount_opts now = *mounted, to;
	enum csv_err err = lock_option(&now, engine, why);
	const char *fixed;
	char *save = NULL;

	to = now;
	to.flags = 0;
	to.sloppy = false;
	for (char *p = strtok_r(list, ",", &save); p && err == CSV_OK; p = strtok_r(NULL, ",", &save))
		err = repeated_by_mount(p) ? CSV_OK : one_option(&to, p, why);
	if (err != CSV_OK)
		return err;
	fixed = fixed_change(&now, &to);
	if (fixed)
		return csv_fail(why, CSV_NOTSUP, "unmount the volume and mount it again with the new options",
				"a remount cannot change the option %s", fixed);
	if (now.readonly && !(to.flags & MS_RDONLY))
		return csv_fail(why, CSV_ROFS, "unmount the volume and mount it again without ro",
				"a volume that was mounted read-only with lock=local cannot become writable");
	*flags = to.flags;
	return CSV_OK;
}
