/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/mount/names.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/disk/keys.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/mount/mount_helper.h"

#define FSCK_USAGE 16 /* fsck(8) */

static int as(const char *verb, int argc, char **argv)
{
	char **words = calloc((size_t)argc + 2, sizeof(*words));
	int code;

	if (!words)
		return csv_err_exit(CSV_NOMEM);
	words[0] = argv[0];
	words[1] = strdup(verb);
	memcpy(words + 2, argv + 1, (size_t)(argc - 1) * sizeof(*words));
	code = csv_csvadm_main(argc + 1, words);
	free(words[1]);
	free(words);
	return code;
}

/* What options of fsck.csvfs ask for. */
struct fsck_wish {
	const char *fd; /* what stands behind -C: "" if it is the next word; NULL: no -C */
	bool look;	/* -n */
	bool mend;	/* -a, -p, -y */
	bool boot;	/* -a, -p */
};

/* One option word, maybe of several letters: 0, or the exit code with a line on standard error. */
static int fsck_option(const char *word, struct fsck_wish *wish)
{
	for (const char *p = word + 1; *p; p++) {
		if (*p == 'C') {
			wish->fd = p + 1;
			return 0;
		}
		wish->look |= *p == 'n';
		wish->mend |= strchr("apy", *p) != NULL;
		wish->boot |= strchr("ap", *p) != NULL;
		if (strchr("apynfv", *p))
			continue;
		if (*p == 'r')
			fprintf(stderr, "fsck.csvfs: -r: no questions are asked; use -n or -y\n");
		else
			fprintf(stderr, "fsck.csvfs: unknown option -%c; use -n, -y, -a, -p, -f, -v, -C FD\n", *p);
		return FSCK_USAGE;
	}
	return 0;
}

/* A node that boots normally finds its volumes in use by the others. Any error is left for the check to report. */
static bool cluster_uses(const char *lun)
{
	struct csv_bdev *dev;
	struct csv_super sb;
	struct csv_why why;
	bool used;

	csv_why_init(&why);
	if (csv_bdev_open(lun, CSV_BDEV_RDONLY, &dev, &why))
		return false;
	used = !csv_super_read(dev, &sb, &why) && *sb.cluster && csv_keys_refuse(dev, &sb, 0, &why) == CSV_BUSY;
	csv_bdev_close(dev);
	if (used)
		printf("fsck.csvfs: volume %s is in use by cluster %s; skipping the check\n", sb.name, sb.cluster);
	return used;
}

/*
 * fsck(8) passes its options ahead of the device.  Without one, or with -n, it is a check; -y, and -a or -p at boot,
 * get a repair of what that finds; -f and -v ask for no more.  -C FD wants lines of progress there; 0 is a bar, as
 * without -C, and below 0 nothing.
 */
static int as_fsck(int argc, char **argv)
{
	static char progress[64], repair[] = "--repair";
	struct fsck_wish wish = { 0 };
	int n = 1, code = 0;

	for (int i = 1; i < argc; i++) {
		wish.fd = NULL;
		if (*argv[i] == '-' && argv[i][1] != '-' && argv[i][1])
			code = fsck_option(argv[i], &wish);
		else
			argv[n++] = argv[i];
		if (code)
			return code;
		if (wish.fd && !*wish.fd)
			wish.fd = i + 1 < argc ? argv[++i] : "0";
		if (wish.fd && *wish.fd != '-' && strcmp(wish.fd, "0") != 0) {
			snprintf(progress, sizeof(progress), "--progress-fd=%.40s", wish.fd);
			argv[n++] = progress;
		}
	}
	if (wish.look && wish.mend) {
		fprintf(stderr, "fsck.csvfs: -n and one of -y, -a, -p exclude each other\n");
		return FSCK_USAGE;
	}
	if (wish.boot && n > 1 && cluster_uses(argv[n - 1]))
		return 0;
	/* Each of -y, -a and -p has left its place. */
	if (wish.mend)
		argv[n++] = repair;
	return as("check", n, argv);
}

int csv_other_name(const char *name, int argc, char **argv)
{
	if (!strcmp(name, "mkfs.csvfs"))
		return as("format", argc, argv);
	if (!strcmp(name, "mount.csvfs") || !strcmp(name, "mount.fuse.csvfs"))
		return csv_mount_helper(argc, argv);
	if (!strcmp(name, "umount.fuse.csvfs"))
		return csv_umount_helper(argc, argv);
	if (!strcmp(name, "fsck.csvfs"))
		return as_fsck(argc, argv);
	return -1;
}
