/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The trial run before a reload.  It takes what a start needs, while the running csvlockd still has its own share.  The
 * old program would lack the same resources, so falling back to it would not save the node's mounts.
 */
#include <corosync/cpg.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/client/client.h"
#include "lib/client/reload.h"
#include "lockd/daemon/corosync.h"
#include "lockd/daemon/reload.h"

#define GROUPS 2	    /* group.c and lockd/vm/facts.c */
#define RUN_DIR_BYTES 65536 /* the socket, and the names of the VMs */

static enum csv_err try_run_dir(const char *dir, struct csv_why *why)
{
	char path[PATH_MAX];
	int fd, error;

	snprintf(path, sizeof(path), "%s/trial.XXXXXX", dir);
	fd = mkstemp(path);
	error = fd < 0 ? errno : posix_fallocate(fd, 0, RUN_DIR_BYTES);
	if (fd >= 0) {
		unlink(path);
		close(fd);
	}
	return error ? csv_fail(why, CSV_IO, "", "cannot write to %s: %s", dir, strerror(error)) : CSV_OK;
}

/* It joins no group, so the other nodes notice nothing. */
static enum csv_err try_corosync(struct csv_daemon *d, struct csv_why *why)
{
	cpg_model_v1_data_t model = { 0 };
	cpg_handle_t cpg[GROUPS];
	enum csv_err err = csv_nodelist_open(d, why);
	unsigned n = 0;

	if (!err)
		err = csv_verdict_open(d, why);
	while (!err && n < GROUPS) {
		if (cpg_model_initialize(&cpg[n], CPG_MODEL_V1, (cpg_model_data_t *)&model, NULL) == CS_OK)
			n++;
		else
			err = csv_fail(why, CSV_NOCLUSTER, "", "corosync's CPG does not answer");
	}
	while (n)
		cpg_finalize(cpg[--n]);
	csv_verdict_close(d);
	csv_nodelist_close(d);
	return err;
}

/* Such a csvlockd serves no mount, as on a node where corosync is not set up yet. */
static bool runs_without_quorum(const char *run_dir)
{
	struct csv_msg_welcome welcome;

	return !csv_client_welcome(run_dir, CSV_FS_HELLO_MS, &welcome, NULL) && !welcome.quorate;
}

static enum csv_err try_start(struct csv_daemon *d, struct csv_why *why)
{
	struct csv_why refusal;
	enum csv_err err = csv_conf_load(&d->conf, NULL, why);

	if (!err)
		err = try_run_dir(d->conf.run_dir, why);
	if (err)
		return err;
	d->loop = qb_loop_create();
	if (!d->loop)
		return csv_fail(why, CSV_NOMEM, "", "no event loop");
	csv_why_init(&refusal);
	err = try_corosync(d, &refusal);
	qb_loop_destroy(d->loop);
	if (!err || runs_without_quorum(d->conf.run_dir))
		return CSV_OK;
	return csv_fail(why, err, "", "%s (is /dev/shm full?)", refusal.text);
}

int csv_lockd_reload_trial(void)
{
	static struct csv_daemon d;
	struct csv_why why;

	csv_log_set_level(CSV_LOG_ERROR); /* any output fails the trial; the real start logs the warnings */
	signal(SIGPIPE, SIG_IGN);
	csv_why_init(&why);
	return csv_reload_verdict(try_start(&d, &why), &why);
}
