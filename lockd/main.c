/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvlockd: one per node. Membership, locks, recovery and handoff of all csvfs volumes of the node. */
#include <getopt.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/host/protect.h"
#include "lib/client/reload.h"
#include "lib/base/thread.h"
#include "lib/base/version.h"
#include "lockd/daemon/daemon.h"
#include "lockd/daemon/dlm.h"
#include "lockd/daemon/paths.h"
#include "lockd/daemon/reload.h"
#include "lockd/daemon/reserve.h"
#include "lockd/vm/handoff.h"
#include "lockd/daemon/supervise.h"
#include "lockd/vm/versions.h"

static const char usage[] = "usage: csvlockd [--foreground] [--config FILE] [--log FILE] [--debug]\n"
			    "  --foreground   do not go into the background\n"
			    "  --config FILE  instead of CSV_CONFIG or /etc/csvfs/csvfs.conf\n"
			    "  --log FILE     append to FILE instead of standard error\n"
			    "  --debug        log every step\n";

struct options {
	bool foreground, debug;
	const char *config, *log;
};

static bool parse(int argc, char **argv, struct options *o)
{
	static const struct option longs[] = {
		{ "foreground", no_argument, NULL, 'f' }, { "config", required_argument, NULL, 'c' },
		{ "log", required_argument, NULL, 'l' },  { "debug", no_argument, NULL, 'd' },
		{ "help", no_argument, NULL, 'h' },	  { 0 },
	};
	int c;

	while ((c = getopt_long(argc, argv, "fc:l:dh", longs, NULL)) >= 0) {
		switch (c) {
		case 'f':
			o->foreground = true;
			break;
		case 'c':
			o->config = optarg;
			break;
		case 'l':
			o->log = optarg;
			break;
		case 'd':
			o->debug = true;
			break;
		case 'h':
			fputs(usage, stdout);
			exit(0);
		default:
			return false;
		}
	}
	return optind == argc;
}

static int32_t on_stop(int32_t sig, void *arg)
{
	struct csv_daemon *d = arg;

	csv_info("signal %d: ending", sig);
	qb_loop_stop(d->loop);
	return 0;
}

static int32_t on_dump(int32_t sig, void *arg)
{
	csv_log_dump(stderr);
	return 0;
}

/* For the supervisor. As late as anything in the loop: what starves it, starves others. */
static void on_beat(void *arg)
{
	struct csv_daemon *d = arg;
	ssize_t n = write(d->beat_fd, "", 1);

	(void)n; /* full: the supervisor does not read, which is no reason to stop */
	csv_watchdog_beat(d);
	csv_history_beat(d);
	csv_handoff_beat(d);
	csv_paths_send(d);
	csv_versions_send();
	csv_blockers_beat(d);
	qb_loop_timer_add(d->loop, QB_LOOP_LOW, CSV_WATCHDOG_BEAT_MS * CSV_NS_PER_MS, d, on_beat, &d->beat);
}

/* Every lock of the node, and the guest's pause in a handoff, waits for this loop. */
static void be_prompt(const struct csv_daemon *d)
{
	int res = d->conf.realtime ? csv_thread_prompt() : 0;

	if (res)
		csv_info("no real-time scheduling: %s", strerror(res));
}

static enum csv_err start(struct csv_daemon *d, struct csv_why *why)
{
	qb_loop_signal_handle h;
	enum csv_err err;

	d->loop = qb_loop_create();
	if (!d->loop)
		return csv_fail(why, CSV_NOMEM, "", "no event loop");
	csv_list_init(&d->peers);
	csv_list_init(&d->timers);
	csv_registry_init(d);
	csv_registry_load_names(d);
	csv_list_init(&d->nodes);
	d->listen_fd = -1;
	signal(SIGPIPE, SIG_IGN);
	qb_loop_signal_add(d->loop, QB_LOOP_HIGH, SIGTERM, d, on_stop, &h);
	qb_loop_signal_add(d->loop, QB_LOOP_HIGH, SIGINT, d, on_stop, &h);
	qb_loop_signal_add(d->loop, QB_LOOP_LOW, SIGUSR1, d, on_dump, &h);
	csv_dlm_found(d);
	csv_driver_connect(d);
	err = csv_server_open(d, why);
	if (err)
		return err;
	on_beat(d);
	csv_remount_look(d);
	csv_incoming_open(d);
	return CSV_OK;
}

static int complain(enum csv_err err, const struct csv_why *why)
{
	fprintf(stderr, "csvlockd: cannot start: %s%s%s\n", why->text, *why->hint ? "; " : "", why->hint);
	return csv_err_exit(err);
}

struct service {
	const struct options *o;
	struct csv_daemon *d;
};

/* The supervisor's child. */
static int serve(int beat_fd, const char *news, void *arg)
{
	const struct service *s = arg;
	struct csv_daemon *d = s->d;
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	csv_lockd_reload_forget();
	csv_log_open("csvlockd", s->o->log, s->o->debug ? CSV_LOG_DEBUG : CSV_LOG_INFO);
	if (*news)
		csv_error("%s", news);
	d->beat_fd = beat_fd;
	be_prompt(d);
	err = start(d, &why);
	if (err)
		return complain(err, &why);
	qb_loop_run(d->loop);
	csv_registry_store_names(d);
	/* Leave the group first. A csvfs whose connection closes before that is reported as dead, and gets fenced. */
	csv_driver_stop(d);
	csv_server_close(d);
	csv_dlm_fit_free(d);
	csv_dlm_release_free();
	csv_dlm_free(d);
	csv_launch_free(d);
	csv_incoming_close(d);
	csv_history_close();
	csv_remount_free(d);
	csv_registry_free(d);
	qb_loop_destroy(d->loop);
	return 0;
}

/* `reloaded`: the program before this one has set CSV_CONFIG, and has gone into the background. */
static int run(int argc, char **argv, bool reloaded)
{
	struct options o = { 0 };
	struct csv_daemon d = { 0 };
	struct service service = { &o, &d };
	struct csv_supervised supervised = { .rest_ms = CSV_WATCHDOG_RESTART_MS, .serve = serve, .arg = &service };
	char config[PATH_MAX];
	struct csv_why why;
	enum csv_err err;

	if (!parse(argc, argv, &o)) {
		fputs(usage, stderr);
		return csv_err_exit(CSV_USAGE);
	}
	if (reloaded)
		o.config = NULL;
	csv_why_init(&why);
	err = csv_conf_load(&d.conf, o.config, &why);
	if (err)
		return complain(err, &why);
	/* [migration] tls is read again for each migration, also by the hook vm-launch. */
	if (o.config && realpath(o.config, config))
		setenv("CSV_CONFIG", config, 1);
	if (!o.foreground && !reloaded && daemon(0, o.log ? 0 : 1)) {
		err = csv_fail(&why, CSV_IO, "use --foreground", "cannot go into the background");
		return complain(err, &why);
	}
	(void)csv_protect_self(); /* where permitted; the child inherits it */
	supervised.hang_ms = d.conf.watchdog_ms;
	if (d.conf.realtime)
		(void)csv_thread_prompt(); /* or a child that hangs in a loop could keep the only processor from us */
	csv_reserve_open();
	csv_lockd_reload_offer(&supervised, d.conf.run_dir, d.conf.reattach_ms);
	return csv_supervise(&supervised);
}

int main(int argc, char **argv)
{
	csv_version_option("csvlockd", argc, argv);
	if (argc == 2 && !strcmp(argv[1], CSV_RELOAD_TRIAL))
		return csv_lockd_reload_trial();
	return csv_lockd_reload_end(run(argc, argv, csv_lockd_reload_begin()), argv);
}
