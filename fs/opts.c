/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The command line of csvfs. */
#include "fs/opts.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "lib/number.h"

#define PATH_TIMEOUT_MAX_S 86400u
#define OPTIONS                                                                                                        \
	"lock=auto|cpg|dlm|local, ro, node=NAME, path_timeout=SECONDS, takeover, nodiscard, nosuid, nodev, noexec, "   \
	"noatime, log=FILE, run_dir=DIR, foreground"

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

static enum csv_err seconds_option(struct csv_mount_opts *o, const char *value, struct csv_why *why)
{
	uint64_t s;

	if (!csv_number(value, 1, PATH_TIMEOUT_MAX_S, &s))
		return csv_fail(why, CSV_USAGE, "give whole seconds", "path_timeout=%.40s is not a number from 1 to %u",
				value, PATH_TIMEOUT_MAX_S);
	o->path_timeout_ms = (unsigned)s * 1000;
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
	static const char *const always_so[] = { "async",      "relatime",   "norelatime", "nostrictatime",
						 "diratime",   "nodiratime", "lazytime",   "nolazytime",
						 "nomand",     "noiversion", "symfollow",  "acl",
						 "user_xattr", NULL };

	return listed(for_others, name) || listed(always_so, name) || !strncasecmp(name, "x-", 2);
}

/* Standard options that promise something that csvfs does not do. Even a sloppy mount refuses them. */
static bool unsupported(const char *name)
{
	static const char *const names[] = { "sync",	  "dirsync",	"strictatime",	"nosymfollow", "mand",
					     "iversion",  "noacl",	"nouser_xattr", "remount",     "context",
					     "fscontext", "defcontext", "rootcontext",	NULL };

	return listed(names, name);
}

/* nosuid, suid and the like: the last one counts, as mount(8) puts "user,suid" in this order. */
static bool kernel_option(struct csv_mount_opts *o, const char *name)
{
	bool no = !strncmp(name, "no", 2);

	if (no)
		name += 2;
	if (!strcmp(name, "suid"))
		o->nosuid = no;
	else if (!strcmp(name, "dev"))
		o->nodev = no;
	else if (!strcmp(name, "exec"))
		o->noexec = no;
	else if (!strcmp(name, "atime"))
		o->noatime = no;
	else
		return false;
	return true;
}

static enum csv_err one_option(struct csv_mount_opts *o, char *opt, struct csv_why *why)
{
	char *value = strchr(opt, '=');

	if (value)
		*value++ = 0;
	if (!strcmp(opt, "lock") && value)
		return lock_option(o, value, why);
	if (!strcmp(opt, "path_timeout") && value)
		return seconds_option(o, value, why);
	if (!strcmp(opt, "node") && value) {
		if (!*value || strlen(value) > CSV_NODENAME_MAX)
			return csv_fail(why, CSV_USAGE, "at most 63 bytes", "node name is empty or too long");
		snprintf(o->node, sizeof(o->node), "%s", value);
		o->node_given = true;
	} else if (!strcmp(opt, "log") && value) {
		o->log = value;
	} else if (!strcmp(opt, "run_dir") && value) {
		o->run_dir = value;
	} else if ((!strcmp(opt, "ro") || !strcmp(opt, "rw")) && !value) {
		o->readonly = opt[1] == 'o';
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
	} else if (!ignored(opt) && (value || !kernel_option(o, opt))) {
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

enum csv_err csv_opts_parse(int argc, char **argv, struct csv_mount_opts *o, struct csv_why *why)
{
	enum csv_err err = CSV_OK;
	int c;

	*o = (struct csv_mount_opts){ .lock = CSV_MOUNT_AUTO };
	o->run_dir = getenv("CSV_RUN_DIR");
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
	o->lun = argv[optind];
	if (!realpath(argv[optind + 1], o->dir))
		return csv_fail(why, CSV_NOENT, "make the directory first", "there is no directory %s",
				argv[optind + 1]);
	return CSV_OK;
}
