/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes the kernel pass a VM's flushes on to its pass-through disk.
 *
 * The kernel asks for the cache mode when it finds the disk.  A reserved LUN may refuse that, and the kernel then
 * assumes write-through and drops every flush.  A rescan would correct it only until the next refusal, so csvfs sets
 * sd's cache_type instead.  With "temporary", that sends no command and outlasts rescans.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/log.h"
#include "lib/scsi/lu.h"
#include "lib/scsi/lun.h"
#include "lib/scsi/scsi.h"

#define WRITE_BACK "temporary write back"
/* multipathd must do it if it runs, because only it passes options such as skip_kpartx to udev. */
#define RELOAD_TABLE                                                                                                   \
	"multipathd show daemon >/dev/null 2>&1 && exec multipathd reload map \"$0\" >/dev/null; "                     \
	"table=$(dmsetup table \"$0\") && dmsetup reload \"$0\" --table \"$table\" && "                                \
	"dmsetup resume --noflush --nolockfs --noudevsync \"$0\""

static bool drops_flushes(const char *sys, const char *disk)
{
	char text[32];

	/* A write-protected disk always shows write-through. */
	if (csv_read_line(text, sizeof(text), "%s/block/%s/ro", sys, disk) && !strcmp(text, "1"))
		return false;
	return csv_read_line(text, sizeof(text), "%s/block/%s/queue/write_cache", sys, disk) &&
	       !strcmp(text, "write through");
}

/* A multipath device has no such setting.  The caller checks the result. */
static void set_write_back(const char *sys, const char *disk)
{
	char path[PATH_MAX];

	csv_dir_each(e, "%s/block/%s/device/scsi_disk", sys, disk) {
		int fd;

		snprintf(path, sizeof(path), "%s/cache_type", e.name);
		fd = e.name[0] == '.' ? -1 : openat(e.fd, path, O_WRONLY | O_TRUNC | O_CLOEXEC);
		if (fd < 0)
			continue;
		if (write(fd, WRITE_BACK, strlen(WRITE_BACK)) < 0)
			csv_warn("cannot set the cache type of %s: %m", disk);
		close(fd);
	}
}

/* A multipath device takes over its paths' setting only when its table is loaded. */
static void reload_table(char *name)
{
	char shell[] = "sh", option[] = "-c", script[] = RELOAD_TABLE, search[] = "PATH=/usr/sbin:/usr/bin:/sbin:/bin";
	posix_spawn_file_actions_t actions;
	posix_spawnattr_t attributes;
	sigset_t none;
	pid_t pid;

	sigemptyset(&none);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
	posix_spawnattr_setsigmask(&attributes, &none);
	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_addclosefrom_np(&actions, 3);
	if (!posix_spawn(&pid, "/bin/sh", &actions, &attributes, (char *[]){ shell, option, script, name, NULL },
			 (char *[]){ search, NULL }))
		TEMP_FAILURE_RETRY(waitpid(pid, NULL, 0));
	posix_spawn_file_actions_destroy(&actions);
	posix_spawnattr_destroy(&attributes);
}

/* NOTSUP: the LUN does not know the command. */
static enum csv_err flush_lun(struct csv_bdev *dev)
{
	struct csv_scsi_cmd cmd = { .cdb = { CSV_OP_SYNC_CACHE10 }, .cdb_len = 10 };
	enum csv_err err = dev->ops->scsi(dev, &cmd);

	if (err || csv_scsi_rule(&cmd)->action == CSV_ACT_DONE)
		return err;
	return csv_scsi_unsupported(&cmd) ? CSV_NOTSUP : CSV_IO;
}

static enum csv_err not_flushed(enum csv_err err, struct csv_why *why)
{
	return csv_fail(why, err, "check the LUN at the target", "the LUN's write cache cannot be flushed: %s",
			csv_err_text(err));
}

enum csv_err csv_lun_enable_flushes(const char *sys, const char *disk, struct csv_bdev *dev, struct csv_why *why)
{
	enum csv_cache_mode mode = drops_flushes(sys, disk) ? csv_lu_cache_mode(dev) : CSV_CACHE_OFF;
	char name[256];
	enum csv_err err;

	if (mode == CSV_CACHE_OFF)
		return CSV_OK;
	/* If the LUN does not know the command, the kernel would fail every flush. */
	err = flush_lun(dev);
	if (err == CSV_NOTSUP && mode != CSV_CACHE_ON)
		return CSV_OK;
	if (err)
		return not_flushed(err, why);
	set_write_back(sys, disk);
	csv_dir_each(e, "%s/block/%s/slaves", sys, disk)
		if (e.name[0] != '.')
			set_write_back(sys, e.name);
	if (csv_read_line(name, sizeof(name), "%s/block/%s/dm/name", sys, disk))
		reload_table(name);
	if (drops_flushes(sys, disk))
		return csv_fail(why, CSV_NOTSUP,
				"write \"write back\" to its queue/write_cache in /sys, or reload its multipath map",
				"the kernel drops the flushes of /dev/%.32s, although the LUN has a write cache", disk);
	csv_warn("the kernel had assumed that /dev/%s has no write cache; it now sends flushes", disk);
	/* A running VM's flush may have been dropped since the first one. */
	err = flush_lun(dev);
	return err ? not_flushed(err, why) : CSV_OK;
}
