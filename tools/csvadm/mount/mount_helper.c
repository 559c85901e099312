/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The command lines are those of "External helpers" in mount(8) and umount(8). csvfs itself judges the -o options. */
#include "tools/csvadm/mount/mount_helper.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/version.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/mount/mount_wait.h"
#include "tools/csvadm/mount/remount.h"
#include "tools/csvadm/volume/mounts.h"

/* Exit codes of mount(8). */
#define MOUNT_USAGE 1
#define MOUNT_SYSTEM_ERROR 2
#define MOUNT_FAILED 32

#define TIMEOUT_MS 60000

struct helper {
	const char *name, *letters, *usage;
	int operands;
	enum csv_err (*run)(struct csv_call *c, const struct helper *h);
	/* From the command line: */
	char **operand;
	char options[4096];
	const char *namespace;
	bool given[UCHAR_MAX + 1]; /* by option letter */
};

static enum csv_err parse(struct csv_call *c, struct helper *h, int argc, char **argv)
{
	int opt;

	opterr = 0;
	while ((opt = getopt(argc, argv, h->letters)) >= 0) {
		size_t len = strlen(h->options), room = sizeof(h->options) - len;

		if (opt == '?')
			return csv_fail(&c->why, CSV_USAGE, h->usage, "option -%c is unknown or lacks its value",
					optopt);
		if (opt == 'o' && (size_t)snprintf(h->options + len, room, "%s%s", len ? "," : "", optarg) >= room)
			return csv_fail(&c->why, CSV_USAGE, "give fewer", "the mount options are too long");
		if (opt == 'N')
			h->namespace = optarg;
		h->given[opt] = true;
	}
	h->operand = argv + optind;
	return argc - optind == h->operands ? CSV_OK
					    : csv_fail(&c->why, CSV_USAGE, h->usage, "wrong number of arguments");
}

static enum csv_err enter_namespace(struct csv_call *c, const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	enum csv_err err = CSV_OK;

	if (fd < 0 || setns(fd, CLONE_NEWNS)) {
		err = csv_fail(&c->why, csv_err_from_errno(errno), "", "cannot enter the mount namespace %s: %s", path,
			       strerror(errno));
		c->exit_code = MOUNT_SYSTEM_ERROR;
	}
	if (fd >= 0)
		close(fd);
	return err;
}

static int run_helper(struct helper *h, int argc, char **argv)
{
	struct csv_call c = { .timeout_ms = TIMEOUT_MS, .what = h->name, .exit_code = MOUNT_FAILED };
	enum csv_err err;

	csv_help_option(h->usage, argc, argv);
	csv_why_init(&c.why);
	err = parse(&c, h, argc, argv);
	if (!err && h->namespace)
		err = enter_namespace(&c, h->namespace);
	if (!err)
		err = h->run(&c, h);
	if (!err)
		return 0;
	csv_out_error(c.what, &c.why, false);
	return err == CSV_USAGE ? MOUNT_USAGE : c.exit_code;
}

/* `mount -a` compares names, so it calls us for a volume that `csvadm mount` has mounted through a symbolic link. */
static bool mounted_under_another_name(const char *lun, const char *dir)
{
	char mounted[PATH_MAX];
	struct stat a, b;

	return csv_mount_lun(NULL, dir, mounted, sizeof(mounted)) && strcmp(mounted, lun) && !stat(mounted, &a) &&
	       !stat(lun, &b) && a.st_dev == b.st_dev && a.st_ino == b.st_ino;
}

/*
 * umount(8) takes a mount that is not in libmount's table (utab) for plain FUSE, and does not call our helper.
 * A fake mount adds the entry. If that fails, umount(8) still works, but does not wait for csvfs.
 */
static void add_to_utab(char *lun, char *dir)
{
	char program[] = "/bin/mount", flags[] = "-fic", type[] = "-tcsvfs", option[] = "-ohelper=fuse.csvfs",
	     end[] = "--";
	char *words[] = { program, flags, type, option, end, lun, dir, NULL };
	pid_t pid;

	if (!posix_spawn(&pid, program, NULL, NULL, words, environ))
		waitpid(pid, NULL, 0);
}

static bool asked_to_wait(const struct helper *h)
{
	return getenv("CSV_MOUNT_WAIT") || !strncmp(h->options, "wait=", 5) || strstr(h->options, ",wait=");
}

/* mount(8) passes the options of the fstab line too, and csvfs does not know wait=. */
static enum csv_err run_remount(struct csv_call *c, const struct helper *h)
{
	char options[sizeof(h->options)];
	struct csv_mount_wait unused;
	enum csv_err err;

	memcpy(options, h->options, sizeof(options));
	err = csv_mount_wait_init(&unused, options, &c->why);
	return err ? err : csv_remount(c, h->operand[1], options, h->given['f']);
}

static enum csv_err run_mount(struct csv_call *c, const struct helper *h)
{
	char options[sizeof(h->options) + 8];
	char *lun = h->operand[0], *dir = h->operand[1];
	enum csv_err err;

	if (csv_has_word(h->options, "remount"))
		return run_remount(c, h);
	if (h->given['f'] || mounted_under_another_name(lun, dir))
		return CSV_OK;
	if (csv_has_word(h->options, "nofail") && !asked_to_wait(h) && *lun == '/' && access(lun, F_OK) &&
	    errno == ENOENT) {
		csv_warning(c, "%s does not exist, so %s is not mounted (nofail)", lun, dir);
		return CSV_OK;
	}
	snprintf(options, sizeof(options), "%s%s", h->given['s'] ? "sloppy," : "", h->options);
	err = csv_mount(c, lun, dir, options);
	if (!err && !h->given['n'] && !csv_has_word(h->options, "_netdev")) /* mount(8) records _netdev by itself */
		add_to_utab(lun, dir);
	/* mount(8) always passes -o, and is silent on success. */
	if (!err && c->result && (h->given['v'] || !h->given['o']))
		csv_out_print(c->result, false);
	return err;
}

static enum csv_err run_umount(struct csv_call *c, const struct helper *h)
{
	enum csv_err err =
	    csv_umount(c, h->operand[0], (h->given['l'] ? MNT_DETACH : 0) | (h->given['f'] ? MNT_FORCE : 0));

	if (!err && c->result && h->given['v'])
		csv_out_print(c->result, false);
	return err;
}

int csv_mount_helper(int argc, char **argv)
{
	struct helper h = { .name = "mount.csvfs",
			    .letters = "sfnvo:t:N:",
			    .usage = "usage: mount.csvfs LUN DIR [-sfnv] [-o OPTIONS] [-t TYPE] [-N NAMESPACE]",
			    .operands = 2,
			    .run = run_mount };

	return run_helper(&h, argc, argv);
}

int csv_umount_helper(int argc, char **argv)
{
	struct helper h = { .name = "umount.fuse.csvfs",
			    .letters = "flnrvt:N:",
			    .usage = "usage: umount.fuse.csvfs DIR [-flnrv] [-t TYPE] [-N NAMESPACE]",
			    .operands = 1,
			    .run = run_umount };

	return run_helper(&h, argc, argv);
}
