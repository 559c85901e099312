/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A thread takes csvadm's requests and does all that needs no pause.  The main thread does the rest. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/fuse/rx.h"
#include "fs/fuse/sync.h"
#include "fs/survive/parts.h"
#include "lib/base/bug.h"
#include "lib/bdev/progress.h"
#include "lib/client/reload.h"
#include "fs/lock/volume.h"
#include "lib/base/clock.h"

#define RETRY_US 10000
#define CHECKS 100u	  /* one every RETRY_US */
#define TRIES 3u	  /* while a path pauses */
#define SLOW_READ_MS 250u /* the pause has about 25 commands in a row, and the successor must not take 8 s */
#define SLOW_READS 12u	  /* a LUN that is only busy for a moment answers one of so many in time */
#define SLOW_FLUSH_MS 2000u
#define SLOW_HINT "run the command again when the storage is back to its normal speed"

char **reload_argv;

void csv_reload_init(int argc, char **argv)
{
	reload_argv = calloc((size_t)argc + 1, sizeof(*argv));
	CSV_ASSERT(reload_argv);
	for (int i = 0; i < argc; i++) {
		reload_argv[i] = strdup(argv[i]);
		CSV_ASSERT(reload_argv[i]);
	}
}

/* ---- the thread ---- */

static enum csv_err try_program(struct csv_reload *r, const char *path, struct csv_why *why)
{
	struct csv_state s = { 0 };
	enum csv_err err;
	int input;

	reload_head_save(&r->head, &s);
	err = csv_state_to_file(&s, &input);
	csv_state_free(&s);
	if (err)
		return csv_fail(why, err, "", "cannot describe the mount: %s", csv_err_text(err));
	err = csv_reload_try(path, input, &r->program, why);
	close(input);
	return err;
}

#define VOLUME_WAIT_NS 2000000000ull

/* The flush only shortens the pause, which flushes again and reports any error. */
static void flush_ahead(struct csv_mount *m)
{
	struct csv_freq *sync = m->fs.readonly ? NULL : freq_new_own(m, sync_volume_body);

	if (sync && freq_run(sync) == CSV_OK)
		(void)csv_journal_checkpoint(&m->fs);
	/* An idle node may have given the volume's lock away, and the pause has to write the journal's head. */
	if (sync && m->fs.stale && csv_volume_pin(m->locks, csv_mono_ns() + VOLUME_WAIT_NS) == CSV_OK)
		csv_volume_unpin(m->locks);
}

/* The first flush may be long because much was written.  If the next ones are too, so is the one in the pause. */
static enum csv_err flush_until_quick(struct csv_mount *m, struct csv_why *why)
{
	for (unsigned i = 0; i < TRIES; i++) {
		uint64_t began = csv_mono_ms();

		flush_ahead(m);
		if (csv_mono_ms() - began < SLOW_FLUSH_MS)
			return CSV_OK;
	}
	return csv_fail(why, CSV_BUSY, SLOW_HINT,
			"the LUN is too slow: a flush takes more than %u s, and VMs would pause for long",
			SLOW_FLUSH_MS / 1000);
}

/* On tgt, the other nodes pause for a part of the reload too. */
static enum csv_err check_speed(struct csv_mount *m, struct csv_why *why)
{
	if (!csv_bdev_is_slow(m->dev, SLOW_READ_MS, SLOW_READS))
		return CSV_OK;
	return csv_fail(why, CSV_BUSY, SLOW_HINT,
			"the LUN is too slow: a read takes more than %u ms, and VMs would pause for long",
			SLOW_READ_MS);
}

/* Returns only if the mount goes on in this program. */
static void hand_to_main_thread(struct csv_reload *r, struct csv_why *why)
{
	pthread_mutex_lock(&r->lock);
	csv_why_init(&r->outcome);
	r->due = true;
	eventfd_write(r->wake, 1);
	while (r->due && !r->closing)
		pthread_cond_wait(&r->done, &r->lock);
	*why = r->outcome;
	pthread_mutex_unlock(&r->lock);
	csv_fail(why, CSV_BUSY, "", "the volume is being unmounted");
}

/* A path may pause for a moment. At tgtd, every node's does so after a reload of another node (iscsi_pr.c). */
static enum csv_err check_patiently(struct csv_mount *m, struct csv_why *why)
{
	for (unsigned i = 1; reload_check(m, NULL) && i < (m->reload->path_paused ? TRIES * CHECKS : CHECKS); i++)
		usleep(RETRY_US);
	return reload_check(m, why);
}

/*
 * Reloads this mount, and retries if the pause of a path has interrupted it.  After an earlier reload, each node's
 * path pauses only at its next I/O, which may come after our check has passed.
 */
static void replace(struct csv_reload *r, const char *program, struct csv_why *why)
{
	for (unsigned tries = 1; check_patiently(r->m, why) == CSV_OK; tries++) {
		csv_info("reloading with %s", program);
		if (flush_until_quick(r->m, why) != CSV_OK)
			return;
		CSV_STOP("RELOAD", "prepared");
		hand_to_main_thread(r, why);
		if (!r->path_paused || tries == TRIES)
			return;
		CSV_STOP("RELOAD", "retried");
		csv_why_init(why);
	}
}

static void serve_request(struct csv_reload *r, const struct csv_reload_request *request)
{
	struct csv_why why;

	csv_why_init(&why);
	if (check_patiently(r->m, &why) == CSV_OK && check_speed(r->m, &why) == CSV_OK &&
	    try_program(r, request->program, &why) == CSV_OK) {
		if (request->op == CSV_RELOAD_REPLACE)
			replace(r, request->program, &why);
		close(r->program);
	}
	if (why.err && request->op == CSV_RELOAD_REPLACE)
		csv_warn("not reloaded: %s", why.text);
	csv_reload_answer(r->client, &why, 0);
}

static bool is_closing(struct csv_reload *r)
{
	bool closing;

	pthread_mutex_lock(&r->lock);
	closing = r->closing;
	pthread_mutex_unlock(&r->lock);
	return closing;
}

static void *listen_for_requests(void *arg)
{
	struct csv_reload *r = arg;
	struct csv_reload_request request;

	while (!is_closing(r)) {
		r->client = csv_reload_accept(r->listener, &request);
		if (r->client >= 0)
			serve_request(r, &request);
		else if (!is_closing(r))
			usleep(RETRY_US);
	}
	return NULL;
}

/* ---- the main thread ---- */

static void warn_unreachable(int error)
{
	csv_warn("csvadm node reload will not reach this mount: %s", strerror(error));
}

static void open_socket(struct csv_reload *r)
{
	r->listener = csv_reload_listen(r->m->opts.run_dir, r->head.device);
	if (r->listener < 0)
		warn_unreachable(errno);
}

static void start_listening(struct csv_reload *r)
{
	int error = r->listener < 0 ? 0 : csv_thread_start(&r->thread, listen_for_requests, r);

	r->started = r->listener >= 0 && !error;
	if (error)
		warn_unreachable(error);
}

enum csv_err csv_reload_serve(struct csv_mount *m, void (*tick)(void *arg, bool on), void *arg)
{
	struct csv_reload *r = m->reload;
	struct csv_why why;
	eventfd_t count;

	if (!r)
		return rx_run(m->se, NULL, -1);
	if (r->head.crashed || r->resumed)
		open_socket(r); /* the next request waits there until this one is answered */
	if (r->head.crashed)
		crash_finish(r);
	else if (r->resumed)
		reload_finish(r);
	start_listening(r);
	for (;;) {
		TRY(rx_run(m->se, &r->due, r->wake));
		if (!r->due)
			return CSV_OK;
		csv_why_init(&why);
		tick(arg, false);
		reload_replace(r, &why);
		tick(arg, true);
		pthread_mutex_lock(&r->lock);
		eventfd_read(r->wake, &count);
		r->outcome = why;
		r->due = false;
		pthread_cond_signal(&r->done);
		pthread_mutex_unlock(&r->lock);
	}
}

enum csv_err reload_new(struct csv_mount *m, struct csv_reload **out)
{
	struct csv_reload *r = calloc(1, sizeof(*r));

	if (!r || (r->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) < 0) {
		free(r);
		return CSV_NOMEM;
	}
	r->m = m;
	r->listener = -1;
	pthread_mutex_init(&r->lock, NULL);
	pthread_cond_init(&r->done, NULL);
	*out = r;
	return CSV_OK;
}

/* A successor starts in another working directory.  Symbolic links stay, because their targets may change. */
static void make_absolute(const char *path, char to[PATH_MAX])
{
	size_t len = 0;

	if (path && *path && *path != '/' && !strstr(path, "://") && getcwd(to, PATH_MAX - 1)) {
		len = strlen(to);
		to[len++] = '/';
	}
	snprintf(to + len, PATH_MAX - len, "%s", path ? path : "");
}

void reload_head_identify(const struct csv_mount *m, struct reload_head *head)
{
	memcpy(head->lun_id, m->dev->lun_id, sizeof(head->lun_id));
	csv_initiator_name(head->initiator, sizeof(head->initiator));
}

void csv_reload_open(struct csv_mount *m)
{
	struct reload_head *head;
	struct statx st;

	if (statx(AT_FDCWD, m->opts.dir, AT_STATX_DONT_SYNC, 0, &st) || reload_new(m, &m->reload)) {
		warn_unreachable(errno);
		return;
	}
	head = &m->reload->head;
	head->opts = m->opts;
	make_absolute(m->opts.lun, head->lun);
	make_absolute(m->opts.run_dir, head->run_dir);
	make_absolute(m->opts.log, head->log);
	snprintf(head->device, sizeof(head->device), "%u:%u", st.stx_dev_major, st.stx_dev_minor);
	memcpy(head->uuid, m->sb.volume_uuid, sizeof(head->uuid));
	reload_head_identify(m, head);
	/* Already now, because a command may follow as soon as the mount is announced. */
	open_socket(m->reload);
}

/* The socket's name stays: the kernel may already have given the device number to another mount. */
void csv_reload_close(struct csv_mount *m)
{
	struct csv_reload *r = m->reload;

	if (!r)
		return;
	pthread_mutex_lock(&r->lock);
	r->closing = true;
	pthread_cond_signal(&r->done);
	pthread_mutex_unlock(&r->lock);
	if (r->started) {
		shutdown(r->listener, SHUT_RDWR); /* ends accept() */
		pthread_join(r->thread, NULL);
		r->started = false;
	}
	if (r->listener >= 0)
		close(r->listener);
	r->listener = -1;
}
